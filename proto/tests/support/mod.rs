//! Random ledger values from a seed: every variant, edge values of every number, absent and present options.

mod labels;
mod neighbours;
mod shards;
mod traffic;

use std::str::FromStr;
use std::sync::Arc;

use holdfast_ledger::adjust::{AdjustmentReceipt, AdjustmentRow, Boost, Operated, Standing};
use holdfast_ledger::answer::{
    Answer, Correction, Estimate, Extras, Hold, LegReceipt, Reason, Receipt, Refusal, Rejection, State, Tier,
};
use holdfast_ledger::capacity::BudgetHold;
use holdfast_ledger::command::{
    AdvanceWebhook, Correct, EpochBounds, Freeze, PublishPlan, Release, RemoveCredential, Renew,
    ReportUnknown, Request, Reserve, ResolveUnknown, RollBack, SetCredential, SetTenant, SetWebhook, Settle,
    Start, Unfreeze,
};
use holdfast_ledger::credential::{Credential, CredentialRow, Holder, SecretHash};
use holdfast_ledger::event::CredentialChange;
use holdfast_ledger::event::{Event, EventKind, Progress, Statement};
use holdfast_ledger::ids::{IdError, TenantId};
use holdfast_ledger::loss::{LimitLoss, LossyChange};
use holdfast_ledger::member::{RetireMember, RetiredMember};
use holdfast_ledger::plan::{
    Calendar, Ladder, Level, Notify, Override, Overrides, Period, Plan, Rule, TenantRecord, UtcTime,
};
use holdfast_ledger::query::{PublishedPlan, QuotaLine, RolledBack, TenantVersion};
use holdfast_ledger::record::FreezeKind;
use holdfast_ledger::record::{
    Account, CalendarRow, ClosedAccount, Columns, Credits, Freeze as FreezeRow, FreezeCause, FreezeScope,
    Header, Lane, Leg, LimitKind, Lineage, LineageKey, Phase, Record, ReservationEnd, ReservationRow,
    Subject, Tombstone,
};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::shadow::{ShadowCounts, ShadowDecision, Undecided};
use holdfast_ledger::webhook::{Webhook, WebhookRow, WebhookSecret, WebhookUrl};
use holdfast_ledger::{Adjust, Adjustment, AdjustmentId, Amounts, Command, ReservationId, Unit};
use holdfast_proto::v1;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

pub const STATES: [State; 8] = [
    State::Reserved,
    State::Started,
    State::Expiring,
    State::Expired,
    State::Released,
    State::UsageUnknown,
    State::Settled,
    State::SettledWithDebt,
];
pub const TIERS: [Tier; 3] = [Tier::Normal, Tier::DegradedLight, Tier::DegradedHeavy];
pub const LEVELS: [Level; 3] = [Level::Global, Level::Tenant, Level::User];
pub const REASONS: [Reason; 5] =
    [Reason::Frozen, Reason::NeverFits, Reason::Debt, Reason::Held, Reason::Spent];

pub const UNDECIDED: [Undecided; 4] =
    [Undecided::ReservationMax, Undecided::LegsMax, Undecided::AccountsMax, Undecided::EpochBounds];

/// A valid plan document.
pub const PLAN: &str = include_str!("../../../scripts/plans/three-level.yaml");

pub struct Random(pub ChaCha8Rng);

impl Random {
    pub fn new(seed: u64) -> Self {
        Random(ChaCha8Rng::seed_from_u64(seed))
    }

    pub fn number(&mut self) -> u64 {
        match self.0.random_range(0..6) {
            0 => 0,
            1 => 1,
            2 => u64::MAX,
            3 => self.0.random_range(0..1000),
            _ => self.0.random(),
        }
    }

    pub fn wide(&mut self) -> u128 {
        match self.0.random_range(0..4) {
            0 => 0,
            1 => u128::MAX,
            2 => self.number().into(),
            _ => self.0.random(),
        }
    }

    pub fn flip(&mut self) -> bool {
        self.0.random()
    }

    pub fn maybe<T>(&mut self, value: impl FnOnce(&mut Self) -> T) -> Option<T> {
        if self.flip() { Some(value(self)) } else { None }
    }

    pub fn list<T>(&mut self, max: usize, mut value: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let count = self.0.random_range(0..=max);
        (0..count).map(|_| value(self)).collect()
    }

    pub fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        *values.choose(&mut self.0).unwrap()
    }

    /// Any text that may be a name. Some types only take a part of them.
    fn outside_name(&mut self) -> String {
        const ENDS: [char; 12] = ['a', 'Z', '7', '_', '-', '/', '@', '|', '"', '\\', 'é', '元'];
        const REST: [char; 12] = ['a', ' ', '=', ',', ':', '#', '%', '*', '{', '\'', '\u{a0}', '😀'];
        let mut text = self.one_of(&ENDS).to_string();
        text.extend(self.list(60, |random| random.one_of(&REST)));
        text.push(self.one_of(&ENDS));
        text
    }

    /// A name or an id.
    pub fn name<T: FromStr<Err = IdError>>(&mut self) -> T {
        if self.flip()
            && let Ok(name) = self.outside_name().parse()
        {
            return name;
        }
        const FIRST: &[u8] = b"ABCXYZabcxyz0189";
        const REST: &[u8] = b"ABCXYZabcxyz0189._:@/+-";
        let length = self.one_of(&[1, 2, 7, 26, 128]);
        let mut text = String::new();
        text.push(self.one_of(FIRST).into());
        while text.len() < length {
            text.push(self.one_of(REST).into());
        }
        text.parse().unwrap()
    }

    pub fn text(&mut self) -> String {
        self.list(20, |random| random.one_of(&['a', ' ', '"', 'é', '\n', '元'])).into_iter().collect()
    }

    pub fn id(&mut self) -> ReservationId {
        ReservationId(self.wide())
    }

    pub fn digest(&mut self) -> [u8; 32] {
        self.0.random()
    }

    pub fn unit(&mut self) -> Unit {
        self.one_of(&Unit::ALL)
    }

    /// Any amounts, including 0.
    pub fn amounts(&mut self) -> Amounts {
        let mut amounts = Amounts::NONE;
        for unit in Unit::ALL {
            let amount = self.maybe(Random::number);
            amounts.set(unit, amount);
        }
        amounts
    }

    /// Valid amounts for a reserve.
    pub fn asked(&mut self) -> Amounts {
        let mut amounts = self.amounts();
        for unit in [Unit::Requests, Unit::Tokens, Unit::Slots] {
            if amounts.get(unit) == Some(0) {
                amounts.set(unit, Some(1));
            }
        }
        amounts
    }

    pub fn request(&mut self) -> Request {
        Request {
            tenant: self.name(),
            user: self.maybe(Random::name),
            route: self.name(),
            model: self.maybe(Random::name),
            region: self.maybe(Random::name),
            other_names: Default::default(),
            labels: Default::default(),
            amounts: self.asked(),
            minimum: if self.flip() { Amounts::NONE } else { self.asked() },
            hold_ttl_ms: self.maybe(|random| random.number().max(1)),
        }
    }

    pub fn reserve(&mut self) -> Reserve {
        let mut request = self.request();
        if self.flip() {
            (request.labels, request.other_names) = (self.sent_labels(), self.other_names());
        }
        let request_digest = request.digest();
        let attempt = self.0.random_range(1..=u32::MAX);
        Reserve { attempt, key: self.maybe(Random::name), ..Reserve::new(self.id(), request_digest, request) }
    }

    /// A command that the batched stream supports.
    pub fn batched(&mut self) -> Command {
        match self.0.random_range(0..7) {
            0 => Command::Reserve(self.reserve()),
            1 => Command::Start(Start::new(self.id(), self.name())),
            2 => Command::Settle(Settle {
                estimated: self.flip(),
                ..Settle::new(self.id(), self.name(), self.amounts())
            }),
            6 => Command::Correct(Correct::new(self.id(), self.name(), self.amounts())),
            3 => Command::Release(Release::new(self.id())),
            4 => Command::Renew(Renew::new(self.id(), self.number().max(1))),
            _ => Command::ReportUnknown(ReportUnknown::new(self.id(), self.name())),
        }
    }

    pub fn publish(&mut self) -> PublishPlan {
        PublishPlan {
            expected_generation: self.maybe(Random::number),
            force: self.flip(),
            document: PLAN.into(),
            plan: Arc::new(Plan::parse(PLAN).unwrap()),
            actor: self.name(),
        }
    }

    pub fn set_tenant(&mut self) -> SetTenant {
        SetTenant {
            tenant: self.name(),
            record: self.maybe(|random| Arc::new(random.tenant_record())),
            expected_generation: self.maybe(Random::number),
            actor: self.name(),
        }
    }

    fn freeze_scope(&mut self) -> FreezeScope {
        FreezeScope {
            tenant: self.name(),
            user: self.maybe(Random::name),
            route: self.name(),
            model: self.maybe(Random::name),
            region: self.maybe(Random::name),
            kind: self.one_of(&[FreezeKind::Ordinary, FreezeKind::Close, FreezeKind::Person]),
        }
    }

    pub fn unfreeze(&mut self) -> Unfreeze {
        let reason = format!("because {}", self.text());
        Unfreeze { scope: self.freeze_scope(), actor: self.name(), reason, labels: Default::default() }
    }

    pub fn freeze(&mut self) -> Freeze {
        let Unfreeze { scope, actor, reason, .. } = self.unfreeze();
        Freeze { scope, actor, reason, labels: Default::default() }
    }

    pub fn resolve_unknown(&mut self) -> ResolveUnknown {
        ResolveUnknown {
            id: self.id(),
            actual: self.amounts(),
            actor: self.name(),
            reason: format!("because {}", self.text()),
        }
    }

    /// The key of an enforced lineage.
    pub fn enforced_key(&mut self) -> LineageKey {
        LineageKey { lane: Lane::Enforced, ..self.lineage_key() }
    }

    pub fn adjustment_id(&mut self) -> AdjustmentId {
        AdjustmentId(self.id().0)
    }

    pub fn adjust(&mut self) -> Adjust {
        let what = match self.0.random_range(0..9) {
            0 => Adjustment::Grant(self.number()),
            1 => Adjustment::Take(self.number()),
            2 => Adjustment::Charge(self.number()),
            3 => Adjustment::Correct(self.number()),
            4 => Adjustment::SetUsed(self.number()),
            5 => Adjustment::Boost { amount: self.number(), until_ms: self.number() },
            7 => Adjustment::GrantLasting(self.number()),
            8 => Adjustment::TakeLasting(self.number()),
            _ => Adjustment::EndBoost { boost: self.adjustment_id() },
        };
        Adjust {
            id: self.adjustment_id(),
            lineage: Arc::new(self.enforced_key()),
            epoch_start_ms: self.maybe(Random::number),
            what,
            actor: self.name(),
            reason: format!("because {}", self.text()),
            labels: Default::default(),
        }
    }

    pub fn standing(&mut self) -> Standing {
        Standing {
            lasting: self.number(),
            used: self.number(),
            held: self.number(),
            limit_amount: self.maybe(Random::number),
            remaining: self.maybe(Random::number),
            debt: self.number(),
        }
    }

    pub fn adjustment_receipt(&mut self) -> Arc<AdjustmentReceipt> {
        Arc::new(AdjustmentReceipt {
            command: Adjust { labels: self.labels(), ..self.adjust() },
            unit: self.unit(),
            at_ms: self.number(),
            revision: self.number(),
            generation: self.number(),
            epoch_start_ms: self.maybe(Random::number),
            before: self.standing(),
            after: self.standing(),
        })
    }

    fn boost(&mut self) -> Boost {
        Boost { id: self.adjustment_id(), amount: self.number(), until_ms: self.number() }
    }

    fn operated(&mut self) -> Option<Box<Operated>> {
        let operated = Operated { net: self.signed(), boosts: self.list(2, Random::boost) };
        (operated != Operated::default()).then(|| Box::new(operated))
    }

    pub fn set_webhook(&mut self) -> SetWebhook {
        SetWebhook { tenant: self.owner(), webhook: self.maybe(Random::webhook), actor: self.name() }
    }

    fn owner(&mut self) -> TenantId {
        if self.flip() { TenantId::platform() } else { self.name() }
    }

    fn notify(&mut self) -> Notify {
        let percents: Vec<u8> =
            (0..self.0.random_range(0..=8)).map(|_| self.0.random_range(1..=100)).collect();
        Notify::new(percents, self.flip()).unwrap()
    }

    fn progress(&mut self) -> Box<Progress> {
        Box::new(Progress {
            unit: self.unit(),
            currency: self.flip().then(|| "EUR".to_owned()),
            used: self.number(),
            allowed: self.number(),
            epoch_end_ms: self.maybe(Random::number),
            runs_out_ms: self.maybe(Random::number),
        })
    }

    fn webhook(&mut self) -> Webhook {
        let key: Vec<u8> = (0..self.0.random_range(24..=64)).map(|_| self.0.random()).collect();
        let url = format!("https://{}.example/{}", self.0.random::<u32>(), self.0.random::<u32>());
        let url = WebhookUrl::new(&url).unwrap();
        Webhook {
            url: if self.flip() { url.for_slack() } else { url },
            secret: WebhookSecret::new(&key).unwrap(),
        }
    }

    pub fn set_credential(&mut self) -> SetCredential {
        SetCredential { id: self.name(), credential: self.credential(), actor: self.name() }
    }

    fn credential(&mut self) -> Credential {
        let holder = match self.0.random_range(0..5) {
            0 => Holder::Operator,
            1 => Holder::Gateway,
            2 => Holder::Observer,
            3 => Holder::Admin,
            _ => Holder::Tenant { tenant: self.name(), user: self.maybe(Random::name) },
        };
        Credential {
            secret_hash: SecretHash(self.0.random()),
            holder,
            label: self.text(),
            expires_at_ms: self.maybe(Random::number),
        }
    }

    /// Any command.
    pub fn command(&mut self) -> Command {
        match self.0.random_range(0..25) {
            22.. => self.neighbours_command(),
            21 => Command::RetireMember(RetireMember { node_id: self.number(), disk_id: self.wide() }),
            20 => self.traffic_command(),
            19 => self.shard_command(),
            17 => Command::SetCredential(self.set_credential()),
            18 => Command::RemoveCredential(RemoveCredential { id: self.name(), actor: self.name() }),
            15 => Command::SetWebhook(self.set_webhook()),
            16 => Command::AdvanceWebhook(AdvanceWebhook { tenant: self.owner(), cursor: self.number() }),
            0 => Command::PublishPlan(self.publish()),
            1 => Command::SetTenant(self.set_tenant()),
            2 => Command::Unfreeze(self.unfreeze()),
            3 => Command::Tick,
            4 => Command::RollBack(RollBack {
                to: self.number(),
                expected_generation: self.maybe(Random::number),
                actor: self.name(),
            }),
            5 => Command::RaiseRules {
                rules_version: self.0.random_range(0..=RULES_VERSION_MAX),
                actor: self.maybe(Self::name),
            },
            6 => Command::Adjust(Box::new(self.adjust())),
            7 => Command::Freeze(self.freeze()),
            8 => Command::ResolveUnknown(self.resolve_unknown()),
            _ => self.batched(),
        }
    }

    pub fn overrides(&mut self) -> Overrides {
        let one = |random: &mut Self| {
            let rule = if random.flip() {
                Override::Unlimited
            } else {
                Override::Amount { amount: random.number(), burst: random.maybe(Random::number) }
            };
            (random.name(), rule)
        };
        self.list(3, one).into_iter().collect()
    }

    pub fn tenant_record(&mut self) -> TenantRecord {
        TenantRecord {
            anchor: self.maybe(|random| UtcTime::from_unix_ms(random.0.random_range(0..1 << 47)).unwrap()),
            tier: self.maybe(Random::name),
            overrides: self.overrides(),
            users: self.list(3, |random| (random.name(), random.overrides())).into_iter().collect(),
        }
    }

    pub fn calendar(&mut self) -> Calendar {
        let period = match self.0.random_range(0..9) {
            0 => Period::Seconds(self.0.random()),
            1 => Period::Hour,
            2 => Period::Day,
            3 => Period::Week(self.0.random()),
            4 => Period::Month(self.0.random()),
            5 => Period::Year(self.0.random()),
            6 => Period::Days(self.0.random()),
            7 => Period::Anchored { months: self.0.random(), anchor_ms: self.number() },
            _ => Period::Lifetime,
        };
        Calendar { period, zone: self.one_of(&["UTC", "Asia/Tokyo", "Europe/Amsterdam"]).to_owned() }
    }

    pub fn epoch_bounds(&mut self) -> EpochBounds {
        EpochBounds { calendar: Arc::new(self.calendar()), bounds_ms: self.list(4, Random::number) }
    }

    pub fn receipt(&mut self) -> Receipt {
        Receipt {
            id: self.id(),
            state: self.one_of(&STATES),
            hold: self.hold().into(),
            request_digest: self.digest(),
            generation: self.number(),
            tier: self.one_of(&TIERS),
            reserved: self.amounts(),
            reserved_at_ms: self.number(),
            reserved_revision: self.number(),
            expires_at_ms: self.number(),
            operation: self.maybe(Random::name),
            started_at_ms: self.maybe(Random::number),
            actual: self.maybe(Random::amounts),
            ended_at_ms: self.maybe(Random::number),
            ended_revision: self.maybe(Random::number),
            debt: self.amounts(),
            shadow: self.maybe(Random::shadow_decision).map(Arc::new),
            extras: self.maybe(|random| Arc::new(random.extras())),
        }
    }

    pub fn extras(&mut self) -> Extras {
        Extras {
            asked: self.amounts(),
            key: self.maybe(Random::name),
            resolved_by: self.maybe(Random::name),
            estimate: self.maybe(|random| Estimate { correction: random.maybe(Random::correction) }),
            by_gateway: self.flip(),
            reported: self.flip(),
            slots_returned: self.flip(),
            budget_hold: self.flip().then(|| BudgetHold {
                amounts: self.amounts(),
                needs_maximum: self.flip(),
                may_be_exceeded: self.flip(),
            }),
            settled_as_held: self.flip(),
            disputed: self.maybe(|random| Box::new(random.excess())),
        }
    }

    pub fn correction(&mut self) -> Correction {
        Correction {
            at_ms: self.number(),
            revision: self.number(),
            actual: self.amounts(),
            debt: self.amounts(),
        }
    }

    pub fn shadow_decision(&mut self) -> ShadowDecision {
        match self.0.random_range(0..3) {
            0 => ShadowDecision::Admitted { tier: self.one_of(&TIERS) },
            1 => ShadowDecision::Rejected(self.rejection()),
            _ => ShadowDecision::Undecided(self.one_of(&UNDECIDED)),
        }
    }

    fn hold(&mut self) -> Hold {
        let subject = Subject { tenant: self.name(), user: self.maybe(Random::name), route: self.name() };
        Hold::new(subject, self.list(7, Random::leg_receipt).into()).with_labels(self.labels())
    }

    pub fn leg_receipt(&mut self) -> LegReceipt {
        LegReceipt {
            limit: self.name(),
            level: self.one_of(&LEVELS),
            unit: self.unit(),
            amount: self.number(),
            generation: self.number(),
            epoch_start_ms: self.maybe(Random::number),
            epoch_end_ms: self.maybe(Random::number),
        }
    }

    pub fn rejection(&mut self) -> Rejection {
        Rejection {
            generation: self.number(),
            limit: self.name(),
            level: self.one_of(&LEVELS),
            unit: self.unit(),
            reason: self.one_of(&REASONS),
            reset_at_ms: self.maybe(Random::number),
            // A status has it as a google.protobuf.Duration, which allows at most 315 576 000 000 s.
            retry_after_ms: self.maybe(|random| random.number().min(315_576_000_000_000)),
            may_degrade: false,
        }
    }

    pub fn refusal(&mut self) -> Refusal {
        match self.0.random_range(0..13) {
            12 => Refusal::Fenced { boot_epoch: self.number() },
            0 => Refusal::Invalid { field: "request.amounts.tokens", problem: self.text() },
            1 => Refusal::Conflict { state: self.one_of(&STATES) },
            2 => Refusal::WrongState { state: self.one_of(&STATES) },
            3 => Refusal::NotFound,
            4 => Refusal::IdTooOld { floor_ms: self.number() },
            5 => Refusal::IdInFuture { latest_ms: self.number() },
            6 => Refusal::GenerationMismatch { generation: self.number() },
            7 => Refusal::Destructive { losses: vec![self.limit_loss()] },
            8 => Refusal::Overloaded { ceiling: "accounts" },
            9 => Refusal::AdjustmentConflict,
            10 => Refusal::EpochClosed { running_start_ms: self.maybe(Random::number) },
            _ => Refusal::Rejected(self.rejection()),
        }
    }

    pub fn limit_loss(&mut self) -> LimitLoss {
        let change = match self.0.random_range(0..5) {
            0 => LossyChange::Removed,
            1 => LossyChange::Rescoped,
            2 => LossyChange::KindChanged,
            3 => LossyChange::UnitChanged { to: self.unit() },
            _ => LossyChange::CurrencyChanged,
        };
        LimitLoss {
            credits: self.number().into(),
            limit: self.name(),
            unit: self.unit(),
            change,
            reservations: self.number(),
            held: self.wide(),
            debt: self.wide(),
        }
    }

    /// The answer to a command of the `Ledger` service.
    pub fn answer(&mut self) -> Answer {
        match self.0.random_range(0..3) {
            0 => Answer::Reservation(self.receipt().into()),
            1 => Answer::Tombstone { id: self.id() },
            _ => Answer::Refused(self.refusal()),
        }
    }

    pub fn lineage_key(&mut self) -> LineageKey {
        LineageKey {
            limit: self.name(),
            tenant: self.maybe(Random::name),
            user: self.maybe(Random::name),
            route: self.maybe(Random::name),
            model: self.maybe(Random::name),
            region: self.maybe(Random::name),
            lane: self.one_of(&[Lane::Enforced, Lane::Shadow]),
        }
    }

    pub fn signed(&mut self) -> i128 {
        match self.0.random_range(0..4) {
            0 => 0,
            1 => i128::MIN,
            2 => i128::MAX,
            _ => self.0.random(),
        }
    }

    pub fn columns(&mut self) -> Columns {
        Columns {
            opening: self.wide(),
            refilled: self.wide(),
            granted: self.wide(),
            corrected: self.wide(),
            shards_back: self.wide(),
            moved_in: self.wide(),
            rule_raise: self.wide(),
            forgiven: self.wide(),
            overdraft_issued: self.wide(),
            available: self.wide(),
            reserved: self.wide(),
            spent: self.wide(),
            to_shards: self.wide(),
            carried_forward: self.wide(),
            forfeited: self.wide(),
            overdraft_repaid: self.wide(),
            disputed: self.wide(),
            confirmed: self.wide(),
            voided: self.wide(),
        }
    }

    pub fn account(&mut self) -> Account {
        Account {
            number: self.0.random(),
            generation: self.number(),
            epoch_start_ms: self.maybe(Random::number),
            columns: self.columns(),
            legs: self.0.random(),
            shards_past: self.wide(),
        }
    }

    pub fn rule(&mut self) -> Rule {
        match self.0.random_range(0..4) {
            0 => Rule::Bucket { amount: self.number(), per_ms: self.number(), burst: self.number() },
            1 => Rule::Period {
                limit: self.number(),
                calendar: Arc::new(self.calendar()),
                carry_over: self.number(),
                carry_debt: self.flip(),
            },
            2 => Rule::Concurrency { limit: self.number() },
            _ => Rule::Unlimited { calendar: self.maybe(|random| Arc::new(random.calendar())) },
        }
    }

    fn credits(&mut self) -> Credits {
        let phase = |random: &mut Self| Phase {
            until_ms: random.number(),
            allowance: random.0.random(),
            used: random.0.random(),
        };
        Credits {
            amount: self.0.random(),
            phases: self.list(3, phase),
            held_before: self.0.random(),
            previous: self.list(3, phase),
            previous_start_ms: self.number(),
            previous_taken: self.0.random(),
        }
    }

    pub fn lineage(&mut self) -> Lineage {
        Lineage {
            credits: self.maybe(|random| Box::new(random.credits())),
            key: self.lineage_id(),
            unit: self.unit(),
            kind: self.one_of(&[LimitKind::Bucket, LimitKind::Concurrency, LimitKind::Total]),
            rule: self.maybe(Random::rule),
            ladder: self.maybe(|random| Ladder {
                alert_percent: random.0.random(),
                degrade_percent: random.0.random(),
                notify: random.notify(),
            }),
            overdraft_max: self.maybe(Random::number),
            seen_generation: self.number(),
            replayed_ms: self.number(),
            refill_remainder: self.number(),
            epoch_first: self.0.random(),
            epoch_end_ms: self.maybe(Random::number),
            current: self.account(),
            debt: self.wide(),
            debt_generation: self.number(),
            carried_in: self.wide(),
            earlier_repaid: self.wide(),
            past_used: self.signed(),
            past_debt: self.signed(),
            crossed: self.0.random::<u128>() & ((1 << 102) - 1),
            held_full_since_ms: self.0.random(),
            shortfall: self.0.random_bool(0.5).then(|| {
                Box::new(holdfast_ledger::record::Shortfall {
                    amount: self.0.random(),
                    refill_ms: self.0.random(),
                    full_ms: self.0.random(),
                })
            }),
            archived_debt: self.signed(),
            archived_used: self.signed(),
            legs: self.0.random(),
            drop_at_ms: self.maybe(Random::number),
            operated: self.operated(),
            in_shards: self.wide(),
        }
    }

    pub fn reservation_row(&mut self) -> ReservationRow {
        ReservationRow {
            labels: self.labels(),
            id: self.id(),
            request_digest: self.digest(),
            subject: Arc::new(Subject {
                tenant: self.name(),
                user: self.maybe(Random::name),
                route: self.name(),
            }),
            generation: self.number(),
            tier: self.one_of(&TIERS),
            state: self.one_of(&STATES),
            reserved: self.amounts(),
            legs: self
                .list(6, |random| Leg {
                    lineage: random.0.random(),
                    account: random.0.random(),
                    amount: random.number(),
                })
                .into(),
            reserved_at_ms: self.number(),
            reserved_revision: self.number(),
            expires_at_ms: self.number(),
            grace_ms: self.number(),
            operation: self.maybe(Random::name),
            started_at_ms: self.number(),
            unknown_at_ms: self.number(),
            shadow: self.maybe(Random::shadow_decision).map(Arc::new),
            ended: self.maybe(|random| {
                Box::new(ReservationEnd {
                    at_ms: random.number(),
                    revision: random.number(),
                    forget_at_ms: random.number(),
                    actual: random.amounts(),
                    debt: random.amounts(),
                })
            }),
            extras: self.maybe(|random| Arc::new(random.extras())),
            named: holdfast_ledger::usage::Named::default().with_other_names(&self.other_names()),
            rate_lineages: self.list(2, |random| random.0.random::<u32>()).into(),
        }
    }

    pub fn event_kind(&mut self) -> EventKind {
        let lineage = self.lineage_id();
        match self.0.random_range(0..17) {
            16 => self.neighbours_event(),
            15 => self.shard_event(),
            13 => EventKind::CredentialSet {
                id: self.name(),
                tenant: self.maybe(Random::name),
                removed: self.flip(),
                change: self.one_of(&[None, Some(CredentialChange::Created), Some(CredentialChange::Expiry)]),
                expires_at_ms: self.maybe(Random::number),
                actor: self.name(),
            },
            12 => EventKind::BoostEnded { lineage, boost: self.adjustment_id() },
            11 => EventKind::WebhookSet { tenant: self.owner(), removed: self.flip(), actor: self.name() },
            10 => EventKind::Adjusted(self.adjustment_receipt()),
            0 => EventKind::Crossed {
                lineage,
                epoch_start_ms: self.maybe(Random::number),
                percent: self.0.random(),
                tier: self.one_of(&TIERS),
                progress: self.maybe(Random::progress),
            },
            1 => EventKind::Indebted { lineage, reservation: self.maybe(Random::id) },
            2 => EventKind::Repaid { lineage },
            3 => EventKind::Forgiven { lineage, amount: self.wide() },
            4 => EventKind::Breached {
                labels: self.labels(),
                reservation: self.id(),
                scope: self.freeze_scope(),
                lane: self.one_of(&[Lane::Enforced, Lane::Shadow]),
                unit: self.unit(),
                limit: self.maybe(Random::name),
                frozen: self.one_of(&LEVELS),
            },
            8 => EventKind::UnknownResolved {
                reservation: self.id(),
                tenant: self.name(),
                user: self.maybe(Random::name),
                route: self.name(),
                actor: self.name(),
                reason: self.text(),
            },
            9 => EventKind::Frozen {
                labels: self.labels(),
                scope: self.freeze_scope(),
                actor: self.name(),
                reason: self.text(),
            },
            5 => EventKind::Unfrozen {
                labels: self.labels(),
                scope: self.freeze_scope(),
                actor: self.name(),
                reason: self.text(),
            },
            6 => EventKind::PlanPublished {
                generation: self.number(),
                forced: self.flip(),
                actor: self.name(),
            },
            7 => EventKind::RolledBack {
                generation: self.number(),
                restored: self.number(),
                first: self.number(),
                actor: self.name(),
            },
            _ => EventKind::TenantSet { generation: self.number(), tenant: self.name(), actor: self.name() },
        }
    }

    pub fn quota_line(&mut self) -> QuotaLine {
        QuotaLine {
            lasting: self.number(),
            labels: self.labels(),
            limit: self.name(),
            level: self.one_of(&LEVELS),
            unit: self.unit(),
            user: self.maybe(Random::name),
            route: self.maybe(Random::name),
            model: self.maybe(Random::name),
            region: self.maybe(Random::name),
            lane: self.one_of(&[Lane::Enforced, Lane::Shadow]),
            used: self.number(),
            held: self.number(),
            in_shards: self.number(),
            disputed: self.number(),
            limit_amount: self.maybe(Random::number),
            remaining: self.maybe(Random::number),
            ratio_ppm: self.number(),
            tier: self.one_of(&TIERS),
            debt: self.number(),
            suspended: self.flip(),
            frozen: self.flip(),
            closed: self.flip(),
            stopped: self.flip(),
            refusing: self.flip(),
            amount: self.maybe(Random::number),
            reset_at_ms: self.maybe(Random::number),
            generation: self.number(),
            epoch_start_ms: self.maybe(Random::number),
            boosts: self.list(2, Random::boost),
        }
    }

    /// Any row of a snapshot.
    pub fn record(&mut self) -> Record {
        let slot = self.0.random();
        match self.0.random_range(0..21) {
            20 => Record::Entry(Box::new(self.entry_row())),
            19 => Record::ReversedBooking(self.reversed_booking()),
            18 => {
                if self.flip() {
                    Record::Dispute(self.dispute())
                } else {
                    self.labels_record()
                }
            }
            17 => Record::RetiredMember(RetiredMember {
                node_id: self.number(),
                disk_id: self.wide(),
                at_ms: self.number(),
            }),
            16 => self.traffic_record(),
            15 => self.shard_record(slot),
            13 => Record::Credential(CredentialRow {
                id: self.name(),
                credential: self.credential(),
                created_at_ms: self.number(),
                options: self.key_options(),
                set_at_ms: self.number(),
                actor: self.name(),
            }),
            12 => Record::Webhook(WebhookRow {
                tenant: self.owner(),
                webhook: self.webhook(),
                cursor: self.number(),
                set_at_ms: self.number(),
                actor: self.name(),
            }),
            0 => Record::Header(Header {
                index: self.number(),
                term: self.number(),
                revision: self.number(),
                clock_ms: self.number(),
                id_floor_ms: self.number(),
                generation: self.number(),
                rules_version: self.0.random(),
                event_sequence: self.number(),
                statements_from_ms: self.number(),
                digest: self.wide(),
                records: self.number(),
                last_row: 0,
                record_began_ms: 0,
                earlier_generations: 0,
                unarming_generations: self.0.random(),
                refilling_generations: self.0.random(),
                quiet_generations: self.number(),
            }),
            1 => Record::Plan(PublishedPlan {
                generation: self.number(),
                document: PLAN.into(),
                plan: Arc::new(Plan::parse(PLAN).unwrap()),
                published_at_ms: self.number(),
                actor: self.name(),
                roll_back: self
                    .maybe(|random| RolledBack { restored: random.number(), first: random.number().max(1) }),
            }),
            2 => Record::Tenant(TenantVersion {
                tenant: self.name(),
                generation: self.number(),
                record: self.maybe(|random| Arc::new(random.tenant_record())),
                set_at_ms: self.number(),
                actor: self.name(),
            }),
            3 => Record::Calendar(CalendarRow {
                calendar: Arc::new(self.calendar()),
                bounds_ms: self.list(5, Random::number),
            }),
            4 => Record::Lineage(slot, Box::new(self.lineage())),
            5 => Record::ClosedAccount(
                slot,
                Box::new(ClosedAccount {
                    lineage: self.0.random(),
                    account: self.account(),
                    epoch_end_ms: self.maybe(Random::number),
                }),
            ),
            6 => Record::Reservation(slot, self.reservation_row()),
            7 => Record::Tombstone(
                slot,
                Tombstone {
                    id: self.id(),
                    tenant: self.maybe(Random::name),
                    at_ms: self.number(),
                    forget_at_ms: self.number(),
                },
            ),
            8 => Record::Freeze(FreezeRow {
                labels: self.labels(),
                scope: self.freeze_scope(),
                at_ms: self.number(),
                cause: if self.flip() {
                    FreezeCause::Operator { actor: self.name(), reason: self.text() }
                } else {
                    FreezeCause::Breach {
                        used: self.number(),
                        reservation: self.id(),
                        limit: self.name(),
                        level: self.one_of(&LEVELS),
                        unit: self.unit(),
                    }
                },
            }),
            9 => Record::Shadow(ShadowCounts {
                route: self.name(),
                since_ms: self.number(),
                admitted: [self.number(), self.number(), self.number()],
                rejected: self.list(3, |random| (random.name(), random.number())).into_iter().collect(),
                undecided: self.number(),
                tenants: self
                    .list(3, |random| ((random.name(), random.name()), random.number()))
                    .into_iter()
                    .collect(),
            }),
            10 => Record::Adjustment(AdjustmentRow {
                receipt: self.adjustment_receipt(),
                forget_at_ms: self.number(),
            }),
            11 => Record::Statement(Arc::new(Statement {
                lineage: self.lineage_id(),
                unit: self.unit(),
                generation: self.number(),
                epoch_start_ms: self.maybe(Random::number),
                columns: self.columns(),
                at_ms: self.number(),
            })),
            _ => Record::Event(Arc::new(Event {
                sequence: self.number(),
                at_ms: self.number(),
                revision: self.number(),
                kind: self.event_kind(),
            })),
        }
    }
}

/// A command as a message of a batch.
pub fn batched(command: &Command) -> v1::batch_command::Command {
    use holdfast_proto::v1::batch_command::Command as Wire;
    match command {
        Command::Reserve(command) => Wire::Reserve(command.into()),
        Command::Start(command) => Wire::Start(command.into()),
        Command::Settle(command) => Wire::Settle(command.into()),
        Command::Correct(command) => Wire::Correct(command.into()),
        Command::Renew(command) => Wire::Renew(command.into()),
        Command::Release(command) => Wire::Release(command.into()),
        Command::ReportUnknown(command) => Wire::ReportUnknown(command.into()),
        other => panic!("{other:?} is not sent in batches"),
    }
}

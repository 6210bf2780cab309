//! Scripts: lists of steps. Each step can be left out.

mod labelled;
mod priced;
mod rates;
mod subscriptions;

use std::sync::Arc;

use holdfast_ledger::answer::{Reason, State};
use holdfast_ledger::command::{
    Command, Correct, Freeze, LowerHold, PublishPlan, Release, RemoveCredential, Renew, Report,
    ReportUnknown, Request, Reserve, ResolveUnknown, RollBack, SetCredential, SetTenant, SetWebhook, Settle,
    Start, Unfreeze,
};
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_ledger::dispute::{ResolveDispute, Verdict};
use holdfast_ledger::ids::{
    ActorName, CredentialId, IdempotencyKey, ModelName, OperationId, RegionName, RouteName, TenantId, UserId,
};
use holdfast_ledger::plan::{Level, Limit, Override, Plan, TenantRecord};
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_ledger::traffic::{AnsweredKey, AnsweredSums, RefusedKey, ReportTraffic};
use holdfast_ledger::usage::reversal::Reverse;
use holdfast_ledger::webhook::{Webhook, WebhookSecret, WebhookUrl};
use holdfast_ledger::{
    Adjust, Adjustment, AdjustmentId, Amounts, OtherNames, ReservationId, SentLabels, Unit,
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

pub use labelled::Marks;

use crate::epochs::BEGIN_MS;
use crate::naive::Model;
use crate::plans::{self, RECORDS, Scale, VARIANTS, record};
use crate::reverse;
use crate::traffic::gateway;

/// A whole script.
#[derive(Clone, Debug)]
pub struct Script {
    /// The plans that the script may publish, by number.
    pub documents: Vec<String>,
    pub shape: u64,
    pub scale: Scale,
    /// Whether a gateway sends its reserves and settlements, with `rate_tokens`.
    pub has_rates: bool,
    pub steps: Vec<Step>,
}

/// What a generated script has beyond the usual commands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Variety {
    Plain,
    Labels,
    Rates,
    Subscriptions,
}

/// One command with its time stamp.
#[derive(Clone, Debug)]
pub struct Step {
    /// Time since the stamp before. May be negative.
    pub after_ms: i64,
    /// Whether it is in the same entry as the step before.
    pub joins: bool,
    /// Whether the twin is restored from a snapshot after it.
    pub restores: bool,
    pub act: Act,
}

/// The command of a step.
#[derive(Clone, Debug)]
pub enum Act {
    Reserve {
        id: Id,
        subject: Caller,
        amounts: Amounts,
        minimum: Amounts,
        key: Option<u8>,
        ttl_ms: Option<u64>,
    },
    Start {
        id: Id,
        operation: u8,
    },
    Settle {
        id: Id,
        operation: u8,
        actual: Amounts,
        estimated: bool,
    },
    Correct {
        id: Id,
        operation: u8,
        actual: Amounts,
    },
    Release {
        id: Id,
    },
    Renew {
        id: Id,
        extend_ms: u64,
    },
    Lower {
        id: Id,
        operation: u8,
        amounts: Amounts,
    },
    Unknown {
        id: Id,
        operation: u8,
    },
    Report {
        id: Id,
        subject: Caller,
        used: Amounts,
    },
    /// On disputed usage. `bookings`: confirm so many; `None`: void.
    Decide {
        id: Id,
        bookings: Option<u64>,
    },
    /// `act`: the number of the reversal's own id.
    Reverse {
        id: Id,
        act: u8,
        amounts: Amounts,
    },
    Publish {
        variant: u8,
        expected: Option<u64>,
        force: bool,
    },
    RollBack {
        to: u64,
        expected: Option<u64>,
    },
    SetTenant {
        tenant: u8,
        number: u8,
    },
    /// Number 0 removes it.
    SetWebhook {
        tenant: u8,
        number: u8,
    },
    /// Number 0 removes it.
    SetCredential {
        id: u8,
        number: u8,
        ends: bool,
    },
    Resolve {
        id: Id,
        actual: Amounts,
    },
    Freeze {
        subject: Caller,
        of_user: bool,
    },
    Unfreeze {
        subject: Caller,
        of_user: bool,
    },
    Adjust {
        id: Id,
        limit: &'static str,
        subject: Caller,
        old_epoch: bool,
        what: Adjustment,
    },
    ReportTraffic {
        gateway: u8,
        sequence: u64,
    },
    /// Sets or removes the department of a tenant.
    Move {
        tenant: u8,
        department: Option<u8>,
    },
    SetAmount {
        limit: &'static str,
        subject: Caller,
        left_out: [bool; 2],
        amount: Option<Override>,
    },
    Tick,
}

/// A reservation's id by its time and number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Id {
    pub at_ms: u64,
    pub number: u32,
}

/// The subject of a request, by the numbers in its names.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    pub tenant: u8,
    pub user: Option<u8>,
    pub route: u8,
    pub model: Option<u8>,
    pub region: Option<u8>,
    pub marks: Marks,
}

impl Id {
    pub fn ulid(self) -> ReservationId {
        ReservationId::from_parts(self.at_ms, u128::from(self.number))
    }

    /// The other names of the model of a request with this id. So the requests of one subject differ in them.
    fn other_names(self) -> OtherNames {
        let lists: [&[&str]; 6] = [&[], &["m1"], &[], &["m0", "m10"], &[], &["m10"]];
        OtherNames::new(lists[self.number as usize % lists.len()]).unwrap()
    }

    pub fn adjustment(self) -> AdjustmentId {
        AdjustmentId::from_parts(self.at_ms, u128::from(self.number))
    }
}

impl Caller {
    fn request(self, amounts: Amounts) -> Request {
        Request {
            tenant: self.tenant_id(),
            user: self.user_id(),
            route: self.route_name(),
            model: self.model_name(),
            region: self.region_name(),
            other_names: Default::default(),
            labels: Default::default(),
            amounts,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        }
    }

    pub fn tenant_id(self) -> TenantId {
        TenantId::new(format!("t{}", self.tenant)).unwrap()
    }

    pub fn user_id(self) -> Option<UserId> {
        self.user.map(|user| UserId::new(format!("u{user}")).unwrap())
    }

    pub fn route_name(self) -> RouteName {
        RouteName::new(format!("r{}", self.route)).unwrap()
    }

    /// The plan's route for it. Only plans with prices have the last one.
    fn plans_route(self) -> RouteName {
        ["r0", "other", "big"][usize::from(self.route)].parse().unwrap()
    }

    fn model_name(self) -> Option<ModelName> {
        self.model.map(|model| ModelName::new(format!("m{model}")).unwrap())
    }

    fn region_name(self) -> Option<RegionName> {
        self.region.map(|region| RegionName::new(format!("g{region}")).unwrap())
    }
}

impl Script {
    /// Generates the script of a seed.
    pub fn generate(seed: u64) -> Script {
        Script::write(seed, Variety::Plain)
    }

    /// The same with labels.
    pub fn with_labels(seed: u64) -> Script {
        Script::write(seed, Variety::Labels)
    }

    /// The same with `rate_tokens`.
    pub fn with_rates(seed: u64) -> Script {
        Script::write(seed, Variety::Rates)
    }

    /// The same with anchors and lasting credits.
    pub fn with_subscriptions(seed: u64) -> Script {
        Script::write(seed, Variety::Subscriptions)
    }

    fn write(seed: u64, variety: Variety) -> Script {
        let has_subscriptions = variety == Variety::Subscriptions;
        let has_labels = variety == Variety::Labels;
        let has_rates = variety == Variety::Rates;
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let scale = if random.random_ratio(1, 8) { Scale::Edge } else { Scale::Small };
        let shape = random.random_range(0..1 << 40);
        // The long log has the same plans under earlier rules, so this key is added here.
        let ends = if random.random_bool(0.5) {
            "name: r0, settle_unknown_after: 20s,"
        } else {
            "name: r0, settle_unknown_after: never,"
        };
        let has_prices = seed % 3 == 2 && !has_subscriptions;
        let document = if has_prices { priced::document } else { plans::document };
        let document = |variant| {
            let text = document(shape, variant, scale).replace("name: r0,", ends);
            let text = if has_labels { labelled::add_to(&text, shape, variant, scale) } else { text };
            let text = if has_rates { rates::add_to(&text, shape, variant, scale) } else { text };
            let text = if has_subscriptions {
                subscriptions::replace_limits(&text, shape, variant, scale)
            } else {
                text
            };
            if (seed + u64::from(variant)).is_multiple_of(2) { with_notify(&text) } else { text }
        };
        let documents = (0..VARIANTS).map(document).collect();
        let mut script = Script { documents, shape, scale, has_rates, steps: Vec::new() };
        let model = Model::default();
        let mut writer = Writer {
            random,
            scale,
            has_prices,
            has_labels,
            has_subscriptions,
            has_months: has_subscriptions && subscriptions::has_months(shape),
            amount_set: None,
            raised: None,
            now: BEGIN_MS,
            ids: Vec::new(),
            adjustments: Vec::new(),
            next: 0,
            last: None,
            reserved: None,
            model,
        };
        let first = Act::Publish { variant: 0, expected: None, force: false };
        writer.play(&script, &first);
        script.steps.push(Step { after_ms: 0, joins: false, restores: false, act: first });
        let mut reversals = ChaCha8Rng::seed_from_u64(!seed);
        let mut lowerings = ChaCha8Rng::seed_from_u64(!seed ^ (1 << 62));
        for _ in 0..writer.random.random_range(20..120) {
            let step = writer.step();
            writer.play(&script, &step.act);
            script.steps.push(step);
            if let Some(step) = writer.lowering(&mut lowerings) {
                writer.play(&script, &step.act);
                script.steps.push(step);
            }
            for step in writer.reversals(&mut reversals) {
                writer.play(&script, &step.act);
                script.steps.push(step);
            }
        }
        script
    }

    /// The command of a step. `plan`: the active plan, which tenant records and adjustments depend on.
    pub fn command(&self, act: &Act, plan: Option<&Plan>) -> Option<Command> {
        let actor = ActorName::new("tester").unwrap();
        let operation = |number: &u8| OperationId::new(format!("op{number}")).unwrap();
        let labels = match act {
            Act::Reserve { subject, .. } | Act::Report { subject, .. } => subject.marks.sent(),
            Act::Freeze { subject, .. } | Act::Unfreeze { subject, .. } => {
                subject.marks.labels(|_| true).into()
            }
            Act::Adjust { limit, subject, .. } => subject.marks.of_limit(limit, plan).into(),
            _ => SentLabels::NONE,
        };
        let command = match act {
            Act::Reserve { id, subject, amounts, minimum, key, ttl_ms } => {
                let request =
                    Request { minimum: *minimum, hold_ttl_ms: *ttl_ms, ..subject.request(*amounts) };
                let request_digest = request.digest();
                let key = key.map(|key| IdempotencyKey::new(format!("key{key}")).unwrap());
                Command::Reserve(Reserve {
                    attempt: 2,
                    key,
                    ..Reserve::new(id.ulid(), request_digest, request)
                })
            }
            Act::Start { id, operation: number } => Command::Start(Start::new(id.ulid(), operation(number))),
            Act::Settle { id, operation: number, actual, estimated } => {
                let (actual, estimated) = (*actual, *estimated);
                Command::Settle(Settle { estimated, ..Settle::new(id.ulid(), operation(number), actual) })
            }
            Act::Correct { id, operation: number, actual } => {
                Command::Correct(Correct::new(id.ulid(), operation(number), *actual))
            }
            Act::Lower { id, operation: number, amounts } => Command::LowerHold(LowerHold {
                on_budgets: Amounts::NONE,
                id: id.ulid(),
                operation: operation(number),
                amounts: *amounts,
                caller: None,
            }),
            Act::Release { id } => Command::Release(Release::new(id.ulid())),
            Act::Renew { id, extend_ms } => Command::Renew(Renew::new(id.ulid(), *extend_ms)),
            Act::Report { id, subject, used } => {
                Command::Report(Box::new(Report::new(id.ulid(), subject.request(*used))))
            }
            Act::Decide { id, bookings } => Command::ResolveDispute(ResolveDispute {
                id: id.ulid(),
                verdict: bookings.map_or(Verdict::Void, |bookings| Verdict::Confirm { bookings }),
                actor,
                reason: "test".to_owned(),
            }),
            Act::Reverse { id, act, amounts } => Command::Reverse(Box::new(Reverse {
                id: AdjustmentId((*act).into()),
                amounts: *amounts,
                actor,
                reason: "test".to_owned(),
                booking: reverse::blank(id.ulid()),
            })),
            Act::Unknown { id, operation: number } => {
                Command::ReportUnknown(ReportUnknown::new(id.ulid(), operation(number)))
            }
            Act::Publish { variant, expected, force } => {
                let text = self.documents[usize::from(*variant)].as_str();
                let plan = Plan::parse(text).unwrap_or_else(|problems| panic!("{problems:#?} in\n{text}"));
                let (document, plan) = (Arc::from(text), Arc::new(plan));
                let (expected_generation, force) = (*expected, *force);
                Command::PublishPlan(PublishPlan { expected_generation, force, document, plan, actor })
            }
            Act::RollBack { to, expected } => {
                Command::RollBack(RollBack { to: *to, expected_generation: *expected, actor })
            }
            Act::SetTenant { tenant, number } => {
                let plan = plan?;
                let text = record(self.shape, plan, *tenant, *number, self.scale);
                let anchor = subscriptions::anchor(*tenant, *number)
                    .filter(|_| plan.limits.iter().any(Limit::is_anchored));
                let read = |text: String| {
                    let text = anchor.iter().fold(text, |text, anchor| format!("{text}anchor: {anchor}\n"));
                    let record = TenantRecord::parse(&text, plan);
                    Arc::new(record.unwrap_or_else(|problems| panic!("{problems:#?} in\n{text}")))
                };
                let tenant = TenantId::new(format!("t{tenant}")).unwrap();
                Command::SetTenant(SetTenant {
                    tenant,
                    record: text.map(read),
                    expected_generation: None,
                    actor,
                })
            }
            Act::SetWebhook { tenant, number } => {
                let webhook = (*number > 0).then(|| Webhook {
                    url: WebhookUrl::new(&format!("https://t{tenant}.example/{number}")).unwrap(),
                    secret: WebhookSecret::new(&[*number; 32]).unwrap(),
                });
                let tenant = TenantId::new(format!("t{tenant}")).unwrap();
                Command::SetWebhook(SetWebhook { tenant, webhook, actor })
            }
            Act::SetCredential { id, number, ends } => {
                let (id, tenant) =
                    (CredentialId::new(format!("k{id}")).unwrap(), TenantId::new("t0").unwrap());
                if *number == 0 {
                    return Some(Command::RemoveCredential(RemoveCredential { id, actor }));
                }
                let credential = Credential {
                    secret_hash: SecretHash([*number; 32]),
                    holder: Holder::Tenant { tenant, user: None },
                    label: String::new(),
                    expires_at_ms: ends.then_some(BEGIN_MS + 60_000),
                };
                Command::SetCredential(SetCredential { id, credential, actor })
            }
            Act::Resolve { id, actual } => Command::ResolveUnknown(ResolveUnknown {
                id: id.ulid(),
                actual: *actual,
                actor,
                reason: "test".to_owned(),
            }),
            Act::Freeze { subject, of_user } => Command::Freeze(Freeze {
                scope: scope_of(subject, *of_user),
                actor,
                reason: "test".to_owned(),
                labels: Default::default(),
            }),
            Act::Unfreeze { subject, of_user } => Command::Unfreeze(Unfreeze {
                scope: scope_of(subject, *of_user),
                actor,
                reason: "test".to_owned(),
                labels: Default::default(),
            }),
            Act::Adjust { id, limit, subject, old_epoch, what } => Command::Adjust(Box::new(Adjust {
                id: id.adjustment(),
                lineage: Arc::new(key_of(limit, *subject, plan)),
                epoch_start_ms: old_epoch.then_some(1),
                what: *what,
                actor,
                reason: "test".to_owned(),
                labels: Default::default(),
            })),
            Act::ReportTraffic { gateway: number, sequence } => {
                let tenant = Some(TenantId::new(format!("t{}", number % 2)).unwrap());
                let model = Some(ModelName::new(format!("m{}", sequence % 2)).unwrap());
                let refused = RefusedKey { tenant: tenant.clone(), limit: None, reason: Reason::Frozen };
                let sums = AnsweredSums { requests: 1, tokens: sequence % 100, ..AnsweredSums::default() };
                Command::ReportTraffic(ReportTraffic {
                    gateway: gateway(*number),
                    sequence: *sequence,
                    answered: vec![(AnsweredKey { tenant, model }, sums)],
                    refused: vec![(refused, 1)],
                    named: Vec::new(),
                })
            }
            Act::Move { tenant, department } => labelled::move_command(*tenant, *department),
            Act::SetAmount { limit, subject, left_out, amount } => {
                labelled::amount_command(limit, *subject, *left_out, *amount, plan)
            }
            Act::Tick => Command::Tick,
        };
        let other_names = match act {
            Act::Reserve { id, subject, .. } | Act::Report { id, subject, .. } if subject.model.is_some() => {
                id.other_names()
            }
            _ => OtherNames::NONE,
        };
        let command = command.with_labels(labels).with_other_names(other_names);
        Some(if self.has_rates { rates::send_as_gateway(command, act) } else { command })
    }
}

/// The lineage of a limit for a subject, keyed by the limit's scope in the active plan. Without such a limit it is a global
/// one.
fn key_of(limit: &str, subject: Caller, plan: Option<&Plan>) -> LineageKey {
    let id = limit.parse().unwrap();
    let scope = plan.and_then(|plan| plan.limit(&id)).map(|limit| limit.scope).unwrap_or_default();
    LineageKey {
        limit: id,
        tenant: (scope.level != Level::Global).then(|| subject.tenant_id()),
        // Without a user in the subject, the key does not fit the limit.
        user: subject.user_id().filter(|_| scope.level == Level::User),
        route: scope.route.then(|| subject.plans_route()),
        model: subject.model_name().filter(|_| scope.model),
        region: subject.region_name().filter(|_| scope.region),
        lane: Lane::Enforced,
    }
}

/// Generates random steps that refer to each other.
struct Writer {
    random: ChaCha8Rng,
    scale: Scale,
    /// Whether the plans are those of [`priced`]. Most requests then name money and a model.
    has_prices: bool,
    has_labels: bool,
    has_subscriptions: bool,
    has_months: bool,
    /// The last step that set an amount for some values.
    amount_set: Option<Act>,
    /// A reserve that comes again, since the cap that refused it was raised.
    raised: Option<Act>,
    now: u64,
    ids: Vec<Id>,
    adjustments: Vec<Id>,
    next: u32,
    /// The last command on an id, for repeats.
    last: Option<Act>,
    /// The last reserve that had a key.
    reserved: Option<Act>,
    /// Knows the states of the reservations, so that most commands meet a reservation in the right state.
    model: Model,
}

impl Writer {
    fn play(&mut self, script: &Script, act: &Act) {
        self.model.begin_entry(self.now);
        let plan = self.model.plan().cloned();
        if let Some(command) = script.command(act, plan.as_deref()) {
            self.model.apply(&command);
        }
    }

    /// Usually one of the last ids in this state, else any id.
    fn id_in(&mut self, state: State) -> Id {
        let model = &self.model;
        let now = self.now;
        let fits = |id: &&Id| model.reservation(id.ulid(), now).is_some_and(|sketch| sketch.state == state);
        let fitting: Vec<Id> = self.ids.iter().rev().filter(fits).take(4).copied().collect();
        if fitting.is_empty() || self.random.random_ratio(1, 6) {
            return self.id();
        }
        fitting[self.random.random_range(0..fitting.len())]
    }

    fn step(&mut self) -> Step {
        let after_ms = self.after_ms();
        self.now = self.now.saturating_add_signed(after_ms);
        let joins = self.random.random_ratio(1, 6);
        let restores = self.random.random_ratio(1, 8);
        let act = match &self.last {
            Some(last) if self.random.random_ratio(1, 10) => last.clone(),
            _ => self.act(),
        };
        if !matches!(
            act,
            Act::Tick
                | Act::Publish { .. }
                | Act::RollBack { .. }
                | Act::SetTenant { .. }
                | Act::SetWebhook { .. }
                | Act::SetCredential { .. }
                | Act::Decide { .. }
                | Act::Freeze { .. }
                | Act::Unfreeze { .. }
                | Act::ReportTraffic { .. }
                | Act::Move { .. }
                | Act::SetAmount { .. }
        ) {
            self.last = Some(act.clone());
        }
        Step { after_ms, joins, restores, act }
    }

    fn after_ms(&mut self) -> i64 {
        // The book forgets a reservation 65 s after its end. Only then can its values end.
        if self.has_labels && self.random.random_ratio(1, 20) {
            return self.random.random_range(20_000..90_000);
        }
        if self.has_months && self.random.random_ratio(1, 12) {
            return self.random.random_range(1..40) * 86_400_000;
        }
        match self.random.random_range(0..100) {
            0..45 => 0,
            45..70 => self.random.random_range(1..50),
            70..90 => self.random.random_range(1..1_200),
            90..95 => self.random.random_range(1..12_000),
            95 => self.random.random_range(1..300_000),
            96 if self.random.random_ratio(1, 4) => self.random.random_range(1..40_000_000),
            96 => self.random.random_range(1..100_000),
            _ => -self.random.random_range(1..20_000),
        }
    }

    fn act(&mut self) -> Act {
        // Publishes more often during a freeze. Otherwise a freeze would rarely last until its route is in shadow.
        if !self.model.frozen.is_empty() && self.random.random_ratio(1, 12) {
            return self.publish();
        }
        if let Some(act) = self.decide().or_else(|| self.labelled_act()).or_else(|| self.subscription_act()) {
            return act;
        }
        match self.random.random_range(0..100) {
            0..29 => self.reserve(),
            29..32 => Act::Report { id: self.new_id(), subject: self.subject(), used: self.actual() },
            32..36 => self.adjust(),
            36..54 => Act::Start { id: self.id_in(State::Reserved), operation: self.operation() },
            54..72 => {
                let from = if self.random.random_ratio(1, 5) { State::UsageUnknown } else { State::Started };
                let estimated = self.random.random_ratio(1, 4);
                let id = self.id_in(from);
                Act::Settle { id, operation: self.operation(), actual: self.actual(), estimated }
            }
            72..76 => {
                let states = [State::Settled, State::SettledWithDebt];
                let state = states[self.random.random_range(0..2)];
                let id = self.id_in(state);
                Act::Correct { id, operation: self.operation(), actual: self.actual() }
            }
            76..80 => Act::Release { id: self.id_in(State::Reserved) },
            80..84 => {
                let from = if self.random.random_bool(0.5) { State::Reserved } else { State::Started };
                Act::Renew { id: self.id_in(from), extend_ms: self.random.random_range(0..25_000) }
            }
            84 => Act::Resolve { id: self.id_in(State::UsageUnknown), actual: self.actual() },
            85..87 => Act::Unknown { id: self.id_in(State::Started), operation: self.operation() },
            87..92 => self.publish(),
            92..94 => Act::SetTenant {
                tenant: self.random.random_range(0..2),
                number: self.random.random_range(0..RECORDS),
            },
            94..96 => Act::Unfreeze { subject: self.frozen(), of_user: self.random.random_bool(0.5) },
            96 => self.adjust(),
            97 if self.has_prices || self.random.random_ratio(1, 3) => {
                Act::Freeze { subject: self.frozen(), of_user: self.random.random_bool(0.5) }
            }
            98 if self.random.random_ratio(1, 3) => Act::SetWebhook {
                tenant: self.random.random_range(0..2),
                number: self.random.random_range(0..3),
            },
            99 if self.random.random_ratio(1, 3) => Act::SetCredential {
                id: self.random.random_range(0..2),
                number: self.random.random_range(0..4),
                ends: self.random.random_ratio(1, 3),
            },
            _ if self.now.is_multiple_of(2) => {
                // Several reports within two seconds have the same number, so some are repeated.
                Act::ReportTraffic { gateway: (self.now % 3) as u8, sequence: self.now / 2_000 }
            }
            _ => Act::Tick,
        }
    }

    /// Sometimes up to three reversals of one booking, whole or in part.
    fn reversals(&self, random: &mut ChaCha8Rng) -> Vec<Step> {
        let booked: Vec<&Id> =
            self.ids.iter().filter(|id| self.model.booked.contains_key(&id.ulid())).collect();
        if booked.is_empty() || !random.random_ratio(1, 16) {
            return Vec::new();
        }
        let id = *booked[random.random_range(0..booked.len())];
        let (used, count) = (self.model.booked[&id.ulid()].1, random.random_range(1..4));
        let step = |_| {
            let unit = [Unit::Tokens, Unit::Micros, Unit::Requests][random.random_range(0..3)];
            let part = used
                .get(unit)
                .filter(|_| random.random_ratio(3, 4))
                .map(|used| random.random_range(0..=used));
            let amounts = part.map_or(Amounts::NONE, |part| Amounts::NONE.with(unit, part));
            let act = Act::Reverse { id, act: random.random_range(0..4), amounts };
            Step { after_ms: 0, joins: random.random_bool(0.5), restores: random.random_ratio(1, 4), act }
        };
        (0..count).map(step).collect()
    }

    /// Sometimes lowers a hold, usually that of a started reservation. An amount may be 0, or more than is held.
    fn lowering(&self, random: &mut ChaCha8Rng) -> Option<Step> {
        if !random.random_ratio(1, 12) {
            return None;
        }
        let takes_any_state = random.random_ratio(1, 6);
        let known: Vec<_> = self
            .ids
            .iter()
            .filter_map(|id| Some((*id, self.model.reservation(id.ulid(), self.now)?)))
            .filter(|(_, sketch)| takes_any_state || sketch.state == State::Started)
            .collect();
        let (id, sketch) = known.get(random.random_range(0..known.len().max(1)))?;
        let mut amounts = Amounts::NONE;
        for unit in Unit::ALL {
            if random.random_bool(0.5) {
                let most = sketch.reserved.get(unit).unwrap_or(0).saturating_add(1);
                amounts.set(unit, Some(random.random_range(0..=most)));
            }
        }
        let act = Act::Lower { id: *id, operation: u8::from(random.random_ratio(1, 12)), amounts };
        Some(Step { after_ms: 0, joins: random.random_bool(0.5), restores: random.random_ratio(1, 4), act })
    }

    /// Sometimes decides on the newest dispute. A corrected one may have two bookings, so it is always voided.
    fn decide(&mut self) -> Option<Act> {
        let open = self
            .model
            .disputed
            .iter()
            .rfind(|part| !part.is_void)
            // With labels, some disputes must outlast their reservations.
            .filter(|_| self.random.random_ratio(1, if self.has_labels { 50 } else { 10 }))?;
        let id = *self.ids.iter().find(|id| id.ulid() == open.id)?;
        let is_single = self.model.reservation(open.id, self.now).is_some_and(|found| !found.estimated);
        Some(Act::Decide { id, bookings: (is_single && self.random.random_ratio(2, 3)).then_some(1) })
    }

    fn publish(&mut self) -> Act {
        let expected =
            if self.random.random_ratio(1, 5) { Some(self.random.random_range(0..4)) } else { None };
        if self.random.random_ratio(1, 5) {
            let to = self.random.random_range(0..self.model.generation() + 2);
            return Act::RollBack { to, expected };
        }
        let (variant, force) = (self.random.random_range(0..VARIANTS), self.random.random_bool(0.5));
        Act::Publish { variant, expected, force }
    }

    fn reserve(&mut self) -> Act {
        let known = self.random.random_ratio(1, 8);
        let id = if known { self.id() } else { self.new_id() };
        let ttl_ms = match self.random.random_range(0..10) {
            0 => Some(self.random.random_range(0..30_000)),
            _ => None,
        };
        let (subject, amounts) = (self.subject(), self.amounts());
        let minimum = if self.random.random_ratio(1, 4) { self.minimum(&amounts) } else { Amounts::NONE };
        let key = match self.random.random_range(0..6) {
            0 => Some(self.random.random_range(0..4)),
            _ => None,
        };
        match &self.reserved {
            // Repeats a request with the same key under another id.
            Some(Act::Reserve { subject, amounts, minimum, key: Some(key), ttl_ms, .. })
                if self.random.random_ratio(1, 10) =>
            {
                let (amounts, minimum, key) = (*amounts, *minimum, Some(*key));
                Act::Reserve { id, subject: *subject, amounts, minimum, key, ttl_ms: *ttl_ms }
            }
            _ => {
                let act = Act::Reserve { id, subject, amounts, minimum, key, ttl_ms };
                if key.is_some() {
                    self.reserved = Some(act.clone());
                }
                act
            }
        }
    }

    /// Sometimes invalid: more than is asked, 0, or of a unit that is not asked for.
    fn minimum(&mut self, amounts: &Amounts) -> Amounts {
        let mut minimum = Amounts::NONE;
        for unit in Unit::ALL {
            let Some(requested) = amounts.get(unit) else {
                if self.random.random_ratio(1, 40) {
                    minimum.set(unit, Some(self.random.random_range(0..2)));
                }
                continue;
            };
            if self.random.random_ratio(3, 4) {
                let most = requested.saturating_add(u64::from(self.random.random_ratio(1, 20)));
                minimum.set(unit, Some(self.random.random_range(0..=most.min(requested / 2 + 2))));
            }
        }
        minimum
    }

    fn adjust(&mut self) -> Act {
        let amount = self.scale.amount(&mut self.random, 60);
        let what = match self.random.random_range(0..16) {
            0..3 => Adjustment::Grant(amount),
            3..5 => Adjustment::Take(self.random.random_range(0..30)),
            5..7 => Adjustment::Charge(amount),
            7..9 => Adjustment::Correct(self.random.random_range(0..12)),
            9..11 => Adjustment::SetUsed(amount),
            11..15 => {
                let length_ms = match self.random.random_range(0..4) {
                    0 => self.random.random_range(0..3_000),
                    // Ends together with an epoch.
                    1 => 20_000 - self.now % 20_000,
                    2 => self.random.random_range(1..60_000),
                    _ => self.random.random_range(1..400_000),
                };
                Adjustment::Boost { amount, until_ms: self.now + length_ms }
            }
            _ => Adjustment::EndBoost { boost: self.adjustment().adjustment() },
        };
        let id = if self.random.random_ratio(1, 10) { self.adjustment() } else { self.new_adjustment() };
        let old_epoch = self.random.random_ratio(1, 12);
        let mut subject = self.subject();
        if self.random.random_ratio(9, 10) {
            subject.user = Some(self.random.random_range(0..2));
        }
        Act::Adjust { id, limit: self.limit(), subject, old_epoch, what }
    }

    /// Usually a limit of the active plan.
    fn limit(&mut self) -> &'static str {
        let more = if self.has_labels { &labelled::LIMITS[..] } else { &[] };
        let all = || plans::LIMITS.iter().chain(&priced::LIMITS).chain(more).map(|(id, ..)| *id);
        let any = all().nth(self.random.random_range(0..all().count())).unwrap();
        let Some(plan) = self.model.plan() else { return any };
        let known: Vec<_> =
            all().filter(|id| plan.limits.iter().any(|limit| limit.id.as_str() == *id)).collect();
        if known.is_empty() || self.random.random_ratio(1, 20) {
            return any;
        }
        known[self.random.random_range(0..known.len())]
    }

    fn new_adjustment(&mut self) -> Id {
        let Id { at_ms, number } = self.new_id();
        self.ids.pop();
        let id = Id { at_ms, number };
        self.adjustments.push(id);
        id
    }

    /// One of the last few adjustments.
    fn adjustment(&mut self) -> Id {
        if self.adjustments.is_empty() {
            return self.new_adjustment();
        }
        let reach = self.adjustments.len().min(6);
        self.adjustments[self.adjustments.len() - 1 - self.random.random_range(0..reach)]
    }

    fn new_id(&mut self) -> Id {
        let at_ms = match self.random.random_range(0..12) {
            0 => self.now + self.random.random_range(0..8_000),
            1 => self.now - self.random.random_range(0..90_000),
            2 => self.now - self.random.random_range(0..15_000),
            _ => self.now - self.random.random_range(0..500),
        };
        let id = Id { at_ms, number: self.next };
        self.next += 1;
        self.ids.push(id);
        id
    }

    /// One of the last few ids, or a new one.
    fn id(&mut self) -> Id {
        if self.ids.is_empty() || self.random.random_ratio(1, 25) {
            return self.new_id();
        }
        let reach = if self.random.random_ratio(1, 6) { self.ids.len() } else { self.ids.len().min(5) };
        self.ids[self.ids.len() - 1 - self.random.random_range(0..reach)]
    }

    fn operation(&mut self) -> u8 {
        u8::from(self.random.random_ratio(1, 12))
    }

    fn subject(&mut self) -> Caller {
        let mut subject = Caller {
            tenant: self.random.random_range(0..2),
            user: if self.random.random_ratio(2, 3) { Some(self.random.random_range(0..2)) } else { None },
            route: self.random.random_range(0..2),
            model: if self.random.random_ratio(1, 2) { Some(self.random.random_range(0..2)) } else { None },
            region: None,
            marks: Marks::NONE,
        };
        if self.has_labels {
            subject.tenant &= self.random.random_range(0..2);
            subject.marks = self.marks();
        }
        if self.has_prices {
            // Mostly one tenant and one model, so that requests meet on the many lineages.
            subject.tenant &= self.random.random_range(0..2);
            subject.route += subject.route * self.random.random_range(0..2);
            subject.model =
                priced::MODELS.get(self.random.random_range(0..6usize).saturating_sub(2)).copied();
            subject.region = [Some(0), Some(0), Some(1), None][self.random.random_range(0..4)];
        }
        subject
    }

    /// The subject of a freeze, or of its end. Usually it names no region.
    fn frozen(&mut self) -> Caller {
        let mut subject = self.subject();
        self.thin_out(&mut subject, 0.25);
        Caller { region: subject.region.filter(|_| self.random.random_ratio(1, 4)), ..subject }
    }

    /// Usually close to what is asked, sometimes far more.
    fn actual(&mut self) -> Amounts {
        let mut actual = self.amounts();
        if self.random.random_ratio(1, 4) {
            actual.set(Unit::Tokens, Some(self.scale.amount(&mut self.random, 150)));
            actual.set(Unit::Requests, Some(self.random.random_range(0..15)));
        }
        if self.has_prices && self.random.random_ratio(1, 4) {
            actual.set(Unit::Micros, Some(self.scale.amount(&mut self.random, 150)));
        }
        actual
    }

    fn amounts(&mut self) -> Amounts {
        let mut amounts = Amounts::NONE;
        let most = if self.random.random_ratio(1, 5) { 90 } else { 12 };
        if self.random.random_ratio(4, 5) {
            amounts.set(Unit::Tokens, Some(self.scale.amount(&mut self.random, most).max(1)));
        }
        if self.random.random_ratio(if self.has_prices { 8 } else { 3 }, 9) {
            let is_free = self.has_prices && self.random.random_ratio(1, 6);
            amounts
                .set(Unit::Micros, Some(if is_free { 0 } else { self.scale.amount(&mut self.random, most) }));
        }
        if self.random.random_ratio(1, 6) {
            amounts.set(Unit::Requests, Some(self.random.random_range(1..4)));
        }
        if self.random.random_ratio(1, 60) {
            amounts.set(Unit::Tokens, Some(0));
        }
        if self.random.random_ratio(1, 12) {
            amounts.set(Unit::Slots, Some(self.random.random_range(1..3)));
        }
        amounts
    }
}

/// The scope of an operator's freeze: the subject's user or its whole tenant, and its model and region if it has them.
fn scope_of(subject: &Caller, of_user: bool) -> FreezeScope {
    FreezeScope {
        tenant: subject.tenant_id(),
        user: if of_user { subject.user_id() } else { None },
        // `r1` is no route of any plan.
        route: match (subject.model, subject.region) {
            (_, Some(_)) if of_user => "*".parse().unwrap(),
            (Some(_), _) => subject.plans_route(),
            (None, _) => subject.route_name(),
        },
        model: subject.model_name(),
        region: subject.region_name(),
        kind: Default::default(),
    }
}

/// The plan with further events for each total that resets. They must change no decision.
fn with_notify(document: &str) -> String {
    let line = |line: &str| {
        if line.contains("lifetime") {
            line.to_owned()
        } else {
            line.replace(" period: {", " ladder: { notify: [10%, 80%, 100%, forecast] }, period: {")
        }
    };
    document.split_inclusive('\n').map(line).collect()
}

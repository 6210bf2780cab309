//! Predicts emergency shards: which are issued, their amounts, and what returns to the limits.

use std::collections::BTreeMap;

use holdfast_ledger::answer::{Answer, Reason, Refusal};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{GatewayName, ShardId};
use holdfast_ledger::record::Lane;
use holdfast_ledger::shard::{
    CloseShard, Fence, IssueShard, RegisterGateway, SetShardKey, Shard, ShardCloser, ShardHolder, ShardKeyId,
    ShardRun, ShardState, ShardStep, ShardSubject,
};
use holdfast_ledger::{Amounts, Unit};

use super::news::{ChangeCause, EventContent};
use super::{AHEAD_MS, CORRECTION_MS, Leg, Tally};
use crate::facts::{DAY_MS, Emergency, SHARD_GRACE_MS};
use crate::found::Kind;
use crate::plans::{TENANTS, unit_of_limit};
use crate::subject::Subject;

/// The tally's data about shards.
#[derive(Clone, Debug, Default)]
pub(super) struct Shards {
    /// The latest registration of each gateway.
    registered: BTreeMap<GatewayName, TalliedRegistration>,
    keys: Vec<ShardKeyId>,
    rows: BTreeMap<ShardId, TalliedShard>,
    last_fence: Fence,
}

/// A registered start of a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TalliedRegistration {
    /// The hash of the secret that identifies this process of the gateway.
    boot: SecretHash,
    /// The boot epoch: the revision at which the process was registered.
    epoch: u64,
    forget_at_ms: u64,
}

/// How long a registration is kept. A request for shards in its second half extends it.
const REGISTERED_MS: u64 = 30 * DAY_MS;

/// One shard.
#[derive(Clone, Debug)]
struct TalliedShard {
    holder: ShardHolder,
    subject: ShardSubject,
    state: ShardState,
    amounts: Amounts,
    legs: Vec<Leg>,
    /// A token that must grow with each issue or extension of a shard.
    fence: Fence,
    expires_at_ms: u64,
    /// When its slots return if it is still open.
    slots_return_ms: u64,
    reported: ReportedUsage,
    /// Whether an operator closed it.
    by_operator: bool,
    /// The usage after an operator's correction.
    corrected: Option<Amounts>,
    /// The amounts that returned to the limits at the shard's end, or at its correction.
    returned: Amounts,
    /// When it has last ended.
    ended_at_ms: u64,
    /// `None`: it is open.
    forget_at_ms: Option<u64>,
}

/// The usage that was reported at a shard's end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ReportedUsage {
    spent: Amounts,
    unknown: Amounts,
    runs: Vec<ShardRun>,
}

/// Why a command on shards must be refused.
#[derive(Debug)]
enum ExpectedRefusal {
    NotRegistered,
    /// Another process has registered under the gateway's name.
    Fenced,
    Foreign,
    NotThere,
    Conflict(ShardState),
    TooOld,
    InFuture,
    Invalid,
    /// The signing key is not registered.
    Unsigned,
    /// The subject is frozen, a limit is in debt, or too little capacity is left.
    Rejected,
    EpochClosed,
}

impl ExpectedRefusal {
    fn matches(&self, refusal: &Refusal) -> bool {
        match (self, refusal) {
            (ExpectedRefusal::NotRegistered, Refusal::NotRegistered)
            | (ExpectedRefusal::Fenced, Refusal::Fenced { .. })
            | (ExpectedRefusal::Foreign, Refusal::ForeignShard)
            | (ExpectedRefusal::NotThere, Refusal::NoShard)
            | (ExpectedRefusal::TooOld, Refusal::IdTooOld { .. })
            | (ExpectedRefusal::InFuture, Refusal::IdInFuture { .. })
            | (ExpectedRefusal::Invalid | ExpectedRefusal::Unsigned, Refusal::Invalid { .. })
            | (ExpectedRefusal::EpochClosed, Refusal::EpochClosed { .. }) => true,
            (ExpectedRefusal::Rejected, _) => {
                refusal.rejection().is_some_and(|answered| answered.reason != Reason::NeverFits)
            }
            (ExpectedRefusal::Conflict(state), Refusal::ShardConflict { state: answered }) => {
                state == answered
            }
            _ => false,
        }
    }
}

impl Tally {
    pub(super) fn on_set_shard_key(&mut self, set: &SetShardKey, answer: &Answer) {
        if let Answer::ShardKey { changed: true } = answer {
            self.shards.keys.retain(|known| *known != set.id);
            self.shards.keys.extend(set.public.map(|_| set.id));
            self.expect_event(EventContent::ShardKey(set.id));
        }
    }

    pub(super) fn on_register(&mut self, register: &RegisterGateway, answer: &Answer, revision: u64) {
        // The same process keeps its boot epoch. A new process must name the current epoch, or it is refused (`Err`).
        let expected = match self.find_registration(&register.name) {
            Some(known) if known.boot == register.boot => Ok(known.epoch),
            Some(known) if known.epoch != register.before => Err(known.epoch),
            _ => Ok(revision),
        };
        let is_correct = match (answer, expected) {
            (Answer::Gateway(row), Ok(epoch)) => (row.boot, row.boot_epoch) == (register.boot, epoch),
            (Answer::Refused(Refusal::Fenced { boot_epoch }), Err(epoch)) => *boot_epoch == epoch,
            _ => false,
        };
        if !is_correct {
            let name = &register.name;
            self.report_violation(Kind::Lifecycle, || {
                format!("register {name}: {answer:?}, expected {expected:?}")
            });
        }
        if expected == Ok(revision) {
            let forget_at_ms = self.clock_ms + REGISTERED_MS;
            let start = TalliedRegistration { boot: register.boot, epoch: revision, forget_at_ms };
            self.shards.registered.insert(register.name.clone(), start);
            self.expect_event(EventContent::Registered(revision));
        }
    }

    fn find_registration(&self, name: &GatewayName) -> Option<TalliedRegistration> {
        self.shards.registered.get(name).filter(|start| start.forget_at_ms > self.clock_ms).copied()
    }

    pub(super) fn on_issue_shard(&mut self, issue: &IssueShard, answer: &Answer) {
        let expected = self.expect_shard(issue);
        if !matches!(
            expected,
            Err(ExpectedRefusal::NotRegistered | ExpectedRefusal::Fenced | ExpectedRefusal::Unsigned)
        ) {
            self.keep_registered(issue.holder.name());
        }
        match (expected, answer) {
            (Ok(more), Answer::Shard(row)) => self.lend(issue, &more, row),
            (Err(expected_refusal), Answer::Refused(refusal)) if expected_refusal.matches(refusal) => {}
            (expected, _) => {
                let kind = if expected.is_ok() { Kind::WrongRefusal } else { Kind::OverIssue };
                let id = issue.id;
                self.report_violation(kind, || {
                    format!("issue shard {id}: {answer:?}, expected {expected:?}")
                });
            }
        }
    }

    fn keep_registered(&mut self, name: &GatewayName) {
        let clock_ms = self.clock_ms;
        if let Some(start) = self.shards.registered.get_mut(name)
            && start.forget_at_ms < clock_ms + REGISTERED_MS / 2
        {
            start.forget_at_ms = clock_ms + REGISTERED_MS;
        }
    }

    /// The amounts that a shard must get in addition to its current ones.
    fn expect_shard(&self, issue: &IssueShard) -> Result<Amounts, ExpectedRefusal> {
        let ShardHolder::Gateway { name, boot } = &issue.holder else { return Err(ExpectedRefusal::Invalid) };
        match self.find_registration(name) {
            None => return Err(ExpectedRefusal::NotRegistered),
            Some(last) if last.boot != *boot => return Err(ExpectedRefusal::Fenced),
            Some(_) if !issue.key.is_some_and(|key| self.shards.keys.contains(&key)) => {
                return Err(ExpectedRefusal::Unsigned);
            }
            Some(_) => {}
        }
        let known = self.shard(issue.id);
        match known {
            Some(known) => {
                let units = |amounts: &Amounts| Unit::ALL.map(|unit| amounts.get(unit).is_some());
                let same = known.holder == issue.holder
                    && known.subject == issue.subject
                    && units(&known.amounts) == units(&issue.amounts);
                if !same || known.state != ShardState::Issued {
                    return Err(ExpectedRefusal::Conflict(known.state));
                }
            }
            None if issue.id.time_ms() < self.floor_ms => return Err(ExpectedRefusal::TooOld),
            None if issue.id.time_ms() > self.clock_ms + AHEAD_MS => return Err(ExpectedRefusal::InFuture),
            None => {}
        }
        let subject = self.subject_of_shard(&issue.subject).ok_or(ExpectedRefusal::Invalid)?;
        let route =
            self.plan.as_ref().and_then(|plan| plan.route_of(&subject)).ok_or(ExpectedRefusal::Invalid)?;
        let is_enforced = route.rollout.enforces(&subject);
        let emergency = route.emergency.filter(|_| is_enforced).ok_or(ExpectedRefusal::Invalid)?;
        self.check_subject(&subject)?;
        if let Some(known) = known {
            self.check_extension(&subject, known, name, &emergency)?;
        }
        self.share(issue, &subject, known.map_or(Amounts::NONE, |known| known.amounts), &emergency)
    }

    /// Checks that the subject is neither frozen nor in debt, since it must not get shards then.
    fn check_subject(&self, subject: &Subject) -> Result<(), ExpectedRefusal> {
        let refuses = |(index, _)| {
            let balance = self.lineages.at(index).balance.as_ref();
            balance.is_some_and(|balance| balance.judge(None).is_err())
        };
        if self.is_frozen(subject)
            || self.list_requested_amounts(subject, Lane::Enforced, &Amounts::NONE).any(refuses)
        {
            return Err(ExpectedRefusal::Rejected);
        }
        Ok(())
    }

    /// A shard can be extended only if the same balances apply, with unchanged rules and periods, and if the issued
    /// shards are still within the plan's bounds.
    fn check_extension(
        &self,
        subject: &Subject,
        known: &TalliedShard,
        gateway: &GatewayName,
        emergency: &Emergency,
    ) -> Result<(), ExpectedRefusal> {
        let mut current_stretches: Vec<_> = self
            .list_requested_amounts(subject, Lane::Enforced, &known.amounts)
            .filter(|(_, amount)| amount.is_some())
            .filter_map(|(index, _)| Some((index, self.lineages.at(index).balance.as_ref()?.stretch())))
            .collect();
        let mut issued_stretches: Vec<_> =
            known.legs.iter().map(|leg| (leg.lineage_index, leg.stretch)).collect();
        current_stretches.sort_unstable();
        issued_stretches.sort_unstable();
        if current_stretches != issued_stretches {
            return Err(ExpectedRefusal::EpochClosed);
        }
        let is_over_share = |leg: &Leg| {
            let balance = self.lineages.at(leg.lineage_index).balance.as_ref();
            balance.is_some_and(|balance| balance.is_over_lent(emergency.share))
        };
        let (of_gateway, of_all) = self.tokens_out(&known.subject, gateway);
        let exceeds_token_caps = of_gateway > emergency.gateway_tokens || of_all > emergency.all_tokens;
        if exceeds_token_caps || known.legs.iter().any(is_over_share) {
            Err(ExpectedRefusal::Rejected)
        } else {
            Ok(())
        }
    }

    /// Tokens that can still be spent in a route's shards: of one gateway, and of all.
    fn tokens_out(&self, subject: &ShardSubject, gateway: &GatewayName) -> (u64, u64) {
        let out = |row: &&TalliedShard| row.state == ShardState::Issued && row.subject.route == subject.route;
        let mut of_gateway = 0;
        let mut of_all = 0;
        for row in self.shards.rows.values().filter(out) {
            let tokens = row.amounts.get(Unit::Tokens).unwrap_or(0);
            of_all += tokens;
            of_gateway += if row.holder.name() == gateway { tokens } else { 0 };
        }
        (of_gateway, of_all)
    }

    /// For each unit, the smallest amount that any limit allows.
    fn share(
        &self,
        issue: &IssueShard,
        subject: &Subject,
        issued: Amounts,
        emergency: &Emergency,
    ) -> Result<Amounts, ExpectedRefusal> {
        let mut more = Amounts::NONE;
        for (unit, wanted) in issue.amounts.iter() {
            let issued = issued.get(unit).unwrap_or(0);
            let mut additional = wanted.saturating_sub(issued);
            if unit == Unit::Tokens {
                let (of_gateway, of_all) = self.tokens_out(&issue.subject, issue.holder.name());
                let left = emergency.gateway_tokens.saturating_sub(of_gateway);
                additional = additional.min(left).min(emergency.all_tokens.saturating_sub(of_all));
            }
            let one = Amounts::NONE.with(unit, 1);
            for (index, _) in self
                .list_requested_amounts(subject, Lane::Enforced, &one)
                .filter(|(_, amount)| amount.is_some())
            {
                let balance = self.lineages.at(index).balance.as_ref();
                additional =
                    additional.min(balance.map_or(0, |balance| balance.most_for_shard(emergency.share)));
            }
            if issued + additional < issue.minimum.get(unit).unwrap_or(1) {
                return Err(ExpectedRefusal::Rejected);
            }
            more.set(unit, Some(additional));
        }
        Ok(more)
    }

    /// Adds `more` to a new or existing shard, and compares the result with the ledger's `row`.
    fn lend(&mut self, issue: &IssueShard, more: &Amounts, row: &Shard) {
        let Some(subject) = self.subject_of_shard(&issue.subject) else { return };
        let route = self.plan.as_ref().and_then(|plan| plan.route_of(&subject));
        let ttl_ms = route.and_then(|route| route.emergency).map_or(0, |emergency| emergency.ttl_ms);
        let slots_return_ms = self.clock_ms + ttl_ms + 2 * route.map_or(0, |route| route.usage_deadline_ms);
        let legs = self.lend_from_balances(&subject, more);
        self.count_shard(&legs);
        let expires_at_ms = self.clock_ms + ttl_ms;
        let known = self.shards.rows.entry(issue.id).or_insert_with(|| TalliedShard {
            holder: issue.holder.clone(),
            subject: issue.subject.clone(),
            state: ShardState::Issued,
            amounts: Amounts::NONE,
            legs: Vec::new(),
            fence: Fence::default(),
            expires_at_ms,
            slots_return_ms,
            reported: ReportedUsage::default(),
            by_operator: false,
            corrected: None,
            ended_at_ms: 0,
            returned: Amounts::NONE,
            forget_at_ms: None,
        });
        for (unit, amount) in more.iter() {
            known.amounts.set(unit, Some(known.amounts.get(unit).unwrap_or(0) + amount));
        }
        for leg in legs {
            match known.legs.iter_mut().find(|known| known.lineage_index == leg.lineage_index) {
                Some(known) => known.amount += leg.amount,
                None => known.legs.push(leg),
            }
        }
        known.fence = row.fence;
        known.expires_at_ms = expires_at_ms;
        known.slots_return_ms = slots_return_ms;

        let has_fence_grown = row.fence > self.shards.last_fence;
        self.shards.last_fence = row.fence;
        if !has_fence_grown || (row.amounts, row.expires_at_ms) != (known.amounts, expires_at_ms) {
            let counted = known.clone();
            self.report_violation(Kind::OverIssue, || format!("issue shard: {row:?}, expected {counted:?}"));
        }
    }

    /// Takes the amounts from every balance that applies to the subject.
    fn lend_from_balances(&mut self, subject: &Subject, amounts: &Amounts) -> Vec<Leg> {
        let requested: Vec<_> = self.list_requested_amounts(subject, Lane::Enforced, amounts).collect();
        let mut legs = Vec::new();
        for (index, amount) in requested {
            let unit = self.unit_at(index);
            let (Some(amount), Some(balance)) = (amount, self.lineages.balance(index)) else { continue };
            legs.push(Leg::new(index, unit, amount, balance.stretch()));
            balance.lend(amount);
        }
        legs
    }

    /// A shard that the ledger still has.
    fn shard(&self, id: ShardId) -> Option<&TalliedShard> {
        let row = self.shards.rows.get(&id)?;
        row.forget_at_ms.is_none_or(|at_ms| at_ms > self.clock_ms).then_some(row)
    }

    /// Expires shards at the start of an entry.
    pub(super) fn expire_shards(&mut self) {
        let clock_ms = self.clock_ms;
        let mut lost = Vec::new();
        let mut has_returned_slots = false;
        for (id, row) in self.shards.rows.iter_mut().filter(|(_, row)| row.state.is_open()) {
            if row.expires_at_ms <= clock_ms {
                row.state = ShardState::Expired;
            }
            if row.slots_return_ms <= clock_ms {
                for leg in row.legs.extract_if(.., |leg| leg.unit == Unit::Slots) {
                    if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                        balance.end_lent(leg.stretch, leg.amount, 0);
                    }
                    has_returned_slots = true;
                }
            }
            if row.expires_at_ms + SHARD_GRACE_MS <= clock_ms {
                lost.push((row.expires_at_ms, *id, row.amounts));
            }
        }
        if has_returned_slots {
            self.predict_events(ChangeCause::Booked);
        }
        lost.sort_unstable_by_key(|(at_ms, id, _)| (*at_ms, *id));
        for (_, id, amounts) in lost {
            let mut unknown = amounts;
            unknown.set(Unit::Slots, None);
            self.end_shard(id, ShardState::Lost, ReportedUsage { unknown, ..ReportedUsage::default() });
            self.expect_event(EventContent::Shard(id, ShardStep::Lost));
            self.predict_events(ChangeCause::Booked);
        }
    }

    /// Ends a shard. Amounts that were not reported as used return; usage over the shard's amount is charged.
    fn end_shard(&mut self, id: ShardId, state: ShardState, reported: ReportedUsage) {
        let clock_ms = self.clock_ms;
        let forget_at_ms = self.forget_at_ms(id.time_ms());
        let Some(row) = self.shards.rows.get_mut(&id) else { return };
        let corrected_until_ms = if reported.unknown.is_empty() { 0 } else { clock_ms + CORRECTION_MS };
        row.forget_at_ms = row.forget_at_ms.max(Some(forget_at_ms.max(corrected_until_ms)));
        let used = |unit| reported.spent.get(unit).unwrap_or(0) + reported.unknown.get(unit).unwrap_or(0);
        for (unit, amount) in row.amounts.iter() {
            row.returned.set(unit, amount.checked_sub(used(unit)).filter(|rest| *rest > 0));
        }
        let legs = row.legs.clone();
        for leg in &legs {
            let unit = unit_of_limit(self.lineages.at(leg.lineage_index).limit);
            let used = used(unit);
            self.charged[unit as usize] += u128::from(used.saturating_sub(leg.amount));
            if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                if row.state.is_open() {
                    balance.end_lent(leg.stretch, leg.amount, used);
                } else if unit != Unit::Slots {
                    // The shard was lost: its slots are back, and the rest has counted as used.
                    balance.correct(leg.stretch, leg.amount, used, row.ended_at_ms);
                }
            }
        }
        row.state = state;
        row.ended_at_ms = clock_ms;
        row.reported = reported;
    }

    pub(super) fn on_close_shard(&mut self, close: &CloseShard, answer: &Answer) {
        match (self.close_shard(close), answer) {
            (Ok(()), Answer::Shard(row)) => {
                let known = self.shards.rows.get(&close.id);
                let returned = row.end.as_ref().map(|end| match &end.correction {
                    Some(correction) => correction.back,
                    None => end.back,
                });
                if known.map(|known| (known.state, known.returned))
                    != returned.map(|returned| (row.state, returned))
                {
                    let known = known.cloned();
                    self.report_violation(Kind::Conservation, || {
                        format!("close shard: {row:?}, expected {known:?}")
                    });
                }
            }
            (Err(expected_refusal), Answer::Refused(refusal)) if expected_refusal.matches(refusal) => {}
            (expected, _) => {
                self.report_violation(Kind::Lifecycle, || {
                    format!("{close:?}: {answer:?}, expected {expected:?}")
                });
            }
        }
    }

    fn close_shard(&mut self, close: &CloseShard) -> Result<(), ExpectedRefusal> {
        let row = self.shard(close.id).ok_or(ExpectedRefusal::NotThere)?;
        let is_operator = matches!(close.by, ShardCloser::Operator { .. });
        check_closing_gateway(row, close)?;
        if is_operator && row.state == ShardState::Issued {
            return Err(ExpectedRefusal::Invalid);
        }
        let reported = read_reported_usage(row, close, is_operator);
        let is_late = row.state == ShardState::Lost && !is_operator;
        if row.state.is_open() || is_late {
            let tenant = row.subject.tenant.clone();
            let needs_event = is_operator || !reported.spent.is_empty() || !reported.unknown.is_empty();
            self.end_shard(close.id, ShardState::Closed, reported);
            for run in &close.runs {
                if let Some(reservation) = self.find_by_key(&tenant, &run.key) {
                    self.expect_event(EventContent::RunTwice(close.id, reservation));
                }
            }
            if is_late {
                self.expect_event(EventContent::Shard(close.id, ShardStep::Corrected));
            } else if needs_event {
                self.expect_event(EventContent::Shard(close.id, ShardStep::Closed));
            }
            if let Some(row) = self.shards.rows.get_mut(&close.id) {
                row.by_operator = is_operator;
            }
            return Ok(());
        }
        // The shard has already ended. An identical close is a repeat. Otherwise only an operator can replace unknown
        // usage with known usage, and only once.
        let conflict = ExpectedRefusal::Conflict(row.state);
        if row.reported == reported && row.by_operator == is_operator && row.state != ShardState::Lost {
            return Ok(());
        }
        match row.corrected {
            _ if !is_operator || !close.unknown.is_empty() => Err(conflict),
            Some(known) if known == close.spent => Ok(()),
            None if !row.reported.unknown.is_empty() => self.correct_shard(close.id, &close.spent),
            _ => Err(conflict),
        }
    }

    /// An operator corrects the usage.
    fn correct_shard(&mut self, id: ShardId, spent: &Amounts) -> Result<(), ExpectedRefusal> {
        let Some(row) = self.shards.rows.get_mut(&id) else { return Err(ExpectedRefusal::NotThere) };
        let amount_of = |amounts: &Amounts, unit| amounts.get(unit).unwrap_or(0);
        if spent.iter().any(|(unit, spent)| spent < amount_of(&row.reported.spent, unit)) {
            return Err(ExpectedRefusal::Invalid);
        }
        row.returned = Amounts::NONE;
        let legs = row.legs.clone();
        for (unit, spent) in spent.iter() {
            let before = amount_of(&row.reported.spent, unit) + amount_of(&row.reported.unknown, unit);
            row.returned.set(unit, before.checked_sub(spent).filter(|rest| *rest > 0));
            for leg in &legs {
                if unit_of_limit(self.lineages.at(leg.lineage_index).limit) != unit {
                    continue;
                }
                self.charged[unit as usize] += u128::from(spent.saturating_sub(before));
                if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                    balance.correct(leg.stretch, before, spent, row.ended_at_ms);
                }
            }
        }
        row.corrected = Some(*spent);
        row.state = ShardState::Corrected;
        self.expect_event(EventContent::Shard(id, ShardStep::Corrected));
        Ok(())
    }

    pub(super) fn has_open_shard(&self, tenant: usize) -> bool {
        self.shards
            .rows
            .values()
            .any(|row| row.state.is_open() && row.subject.tenant.as_str() == TENANTS[tenant])
    }

    /// Shards that are not closed yet.
    pub fn open_shards(&self) -> impl Iterator<Item = (ShardId, Amounts)> {
        self.shards.rows.iter().filter(|(_, row)| row.state.is_open()).map(|(id, row)| (*id, row.amounts))
    }

    /// Shards whose usage an operator can still correct, with the unknown amounts.
    pub fn unknown_shards(&self) -> impl Iterator<Item = (ShardId, Amounts)> {
        let open = |row: &TalliedShard| row.corrected.is_none() && !row.reported.unknown.is_empty();
        self.shards.rows.iter().filter(move |(_, row)| open(row)).map(|(id, row)| (*id, row.amounts))
    }

    /// Whether a shard may be spent: it has neither expired nor ended.
    pub fn may_be_spent(&self, id: ShardId) -> bool {
        self.shards.rows.get(&id).is_none_or(|row| row.state == ShardState::Issued)
    }

    /// Whether some capacity of a shard was used according to `truth`, and also returned to the limits.
    pub fn is_used_twice(&self, id: ShardId, truth: &Amounts) -> bool {
        self.shards.rows.get(&id).is_some_and(|row| !row.state.is_open() && row.is_used_twice(truth))
    }
}

/// A gateway may close only a shard of its own process. If it closes from a journal, that must have the shard's current fence.
fn check_closing_gateway(row: &TalliedShard, close: &CloseShard) -> Result<(), ExpectedRefusal> {
    if let ShardCloser::Gateway { boot, journal } = &close.by {
        let ShardHolder::Gateway { boot: holder, .. } = &row.holder else {
            return Err(ExpectedRefusal::Foreign);
        };
        if holder != boot {
            return Err(ExpectedRefusal::Foreign);
        }
        if journal.is_some_and(|fence| fence != row.fence) {
            return Err(ExpectedRefusal::Conflict(row.state));
        }
    }
    Ok(())
}

fn read_reported_usage(row: &TalliedShard, close: &CloseShard, is_operator: bool) -> ReportedUsage {
    let mut reported = ReportedUsage {
        spent: without_slots(&close.spent),
        unknown: without_slots(&close.unknown),
        runs: close.runs.clone(),
    };
    // An operator who does not know all usage gets nothing back.
    if is_operator && !reported.unknown.is_empty() {
        for (unit, given) in without_slots(&row.amounts).iter() {
            let rest = given.checked_sub(reported.spent.get(unit).unwrap_or(0)).filter(|rest| *rest > 0);
            reported.unknown.set(unit, reported.unknown.get(unit).max(rest));
        }
    }
    reported
}

impl TalliedShard {
    fn is_used_twice(&self, truth: &Amounts) -> bool {
        let reported =
            |unit| self.reported.spent.get(unit).unwrap_or(0) + self.reported.unknown.get(unit).unwrap_or(0);
        let kept = |unit| self.corrected.and_then(|spent| spent.get(unit)).unwrap_or_else(|| reported(unit));
        let mut given = without_slots(&self.amounts).iter().collect::<Vec<_>>().into_iter();
        given.any(|(unit, given)| kept(unit) < truth.get(unit).unwrap_or(0).min(given))
    }
}

/// The amounts without slots, which are never used up.
fn without_slots(amounts: &Amounts) -> Amounts {
    let mut used = Amounts::NONE;
    for (unit, amount) in amounts.iter().filter(|(unit, amount)| *unit != Unit::Slots && *amount > 0) {
        used.set(unit, Some(amount));
    }
    used
}

//! Predicts the ledger's events, such as a new debt or a budget that reaches a threshold. Each event must occur once
//! and in time, and their numbers must have no gap.
//!
//! An event is *owed* while the tally still expects it.

use holdfast_ledger::answer::{Reason, Tier};
use holdfast_ledger::dispute::DisputeStep;
use holdfast_ledger::event::{Event, EventKind, REFUSING};
use holdfast_ledger::ids::{AdjustmentId, ShardId};
use holdfast_ledger::shard::{ShardKeyId, ShardStep};
use holdfast_ledger::usage::refund::{REVERSED, Refund};
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::balance::Balance;
use super::balance::TimedChange;
use super::decisions::LADDER;
use super::{LineageIndex, Tally};
use crate::found::Kind;
use crate::subject::{Dimension, Named, Subject};

/// The contents of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EventContent {
    Indebted(LineageIndex),
    Repaid(LineageIndex),
    Forgiven(LineageIndex, u128),
    BoostEnded(LineageIndex, AdjustmentId),
    Breached(ReservationId),
    /// With the largest amount of each unit on one lineage.
    Dispute(ReservationId, DisputeStep, Amounts),
    Frozen(Subject),
    Unfrozen(Subject),
    Resolved(ReservationId),
    Adjusted(AdjustmentId),
    Reversed(ReservationId),
    Published(u64),
    /// The new generation, and the one that is active again.
    RolledBack(u64, u64),
    TenantSet(u64),
    AmountSet(u64),
    /// The new generation, and the department that the tenant has in it.
    DepartmentSet(u64, Option<&'static str>),
    /// A gateway was registered with this boot epoch.
    Registered(u64),
    ShardKey(ShardKeyId),
    Shard(ShardId, ShardStep),
    /// A request ran on a shard, and this reservation has the same idempotency key.
    RunTwice(ShardId, ReservationId),
}

/// The threshold events of one lineage. Thresholds are bits, in ascending order.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ThresholdEvents {
    in_debt: bool,
    /// Identifies the budget period (epoch) that these bits are for. It is the balance's `epoch_first`.
    epoch: u32,
    /// Thresholds whose event the ledger has emitted.
    emitted: u8,
    /// Thresholds that were reached in the epoch.
    reached: u8,
    /// Thresholds that were reached by a booking or by time, and whose event must follow at once.
    owed: u8,
    /// Thresholds that the running command arms.
    armed: u8,
    /// Whether time alone has changed the lineage in this entry.
    woken: bool,
    /// Whether the ledger has emitted the event for refusals, and it was not armed again.
    refusing: bool,
    /// Whether the current command was refused in a way that needs an event. No event is needed if `refusing` is
    /// already set.
    refuses: bool,
    /// Since when it has refused requests, and holds have kept it nearly full.
    held_since_ms: Option<u64>,
}

impl ThresholdEvents {
    /// Arms the thresholds that the balance is now below, after a reversal or an increase of the limit. This takes
    /// effect after the command's own events, because these may include a threshold that an earlier change of the rules
    /// has reached.
    pub(super) fn arm(&mut self, balance: &Balance, unit: Unit) {
        self.armed = !thresholds_of(balance, unit);
        self.arm_refusal();
    }

    pub(super) fn arm_refusal(&mut self) {
        self.refusing = false;
        self.held_since_ms = None;
    }

    /// Notes that the lineage refuses a request. `patience_ms`: how long holds may fill it without an event.
    pub(super) fn refuse(
        &mut self,
        balance: &Balance,
        unit: Unit,
        reason: Reason,
        now_ms: u64,
        patience_ms: u64,
    ) {
        let Some(spent) = balance.percent_used(counts_holds(unit)) else { return };
        // A refusal needs an event if the budget is nearly spent, or fully spent for a request that never fits. If only
        // holds fill the budget, the event is due after `patience_ms`.
        self.refuses = match reason {
            Reason::NeverFits => spent >= 100,
            _ if spent >= NEARLY_FULL => true,
            _ if !is_nearly_full(balance) => false,
            _ if self.refusing && self.held_since_ms.is_none() => false,
            _ => now_ms - *self.held_since_ms.get_or_insert(now_ms) >= patience_ms,
        };
    }
}

/// The percentage from which a budget counts as nearly full.
const NEARLY_FULL: i128 = 80;

fn is_nearly_full(balance: &Balance) -> bool {
    balance.percent_used(true).is_some_and(|percent| percent >= NEARLY_FULL)
}

pub(super) fn counts_holds(unit: Unit) -> bool {
    !matches!(unit, Unit::Tokens | Unit::Micros)
}

/// A bit for each threshold that a balance has reached.
fn thresholds_of(balance: &Balance, unit: Unit) -> u8 {
    let used = balance.percent_used(counts_holds(unit)).unwrap_or(0);
    LADDER.iter().enumerate().map(|(at, (percent, _))| u8::from(used >= i128::from(*percent)) << at).sum()
}

/// The events so far, and the expected ones.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpectedEvents {
    last_sequence: u64,
    /// Expected events. True: the event may come with the next entry.
    owed: Vec<(EventContent, bool)>,
}

/// What may have changed lineages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeCause {
    /// Time has passed for all lineages.
    Time,
    /// There were bookings on some lineages.
    Booked,
    /// Also check lineages that only time has changed.
    Woken,
    /// Rules may have changed. Their events follow at the lineage's next check.
    Rules,
}

impl Tally {
    pub(super) fn expect_event(&mut self, content: EventContent) {
        self.events.owed.push((content, false));
    }

    /// Adds the events that must follow from the current balances.
    pub(super) fn predict_events(&mut self, cause: ChangeCause) {
        let owed = &mut self.events.owed;
        for (index, row) in self.lineages.iter_mut() {
            let is_rate = row.is_rate();
            let thresholds = &mut row.announced;
            let touched =
                std::mem::take(&mut row.touched) || (cause == ChangeCause::Woken && thresholds.woken);
            if !touched && matches!(cause, ChangeCause::Booked | ChangeCause::Woken) {
                continue;
            }
            let Some(balance) = &mut row.balance else { continue };
            let may_wait = cause == ChangeCause::Rules && !touched;

            // Take the changes that time has caused.
            let mut forgiven = None;
            thresholds.woken = cause == ChangeCause::Time && !balance.passed.is_empty();
            for passed in balance.passed.drain(..) {
                match passed {
                    TimedChange::BoostEnded(id) => owed.push((EventContent::BoostEnded(index, id), may_wait)),
                    TimedChange::Forgiven(amount) => forgiven = Some(amount.unsigned_abs()),
                    TimedChange::EpochInDebt => {}
                }
            }

            // Expect an event if a debt has begun or ended. The debt of a rate makes none.
            let in_debt = balance.debt > 0 && !is_rate;
            if in_debt != std::mem::replace(&mut thresholds.in_debt, in_debt) {
                let event = match (in_debt, forgiven) {
                    (true, _) => EventContent::Indebted(index),
                    (false, Some(amount)) => EventContent::Forgiven(index, amount),
                    (false, None) => EventContent::Repaid(index),
                };
                owed.push((event, may_wait));
            }
            update_thresholds(thresholds, balance, row.unit, touched);
        }
    }

    /// Checks the events of one revision and reports missing ones. `are_all_due`: no event may come later.
    pub(super) fn check_events<'a>(&mut self, events: impl Iterator<Item = &'a Event>, are_all_due: bool) {
        for event in events {
            let expected = self.events.last_sequence + 1;
            self.events.last_sequence = event.sequence;
            let is_expected = match &event.kind {
                EventKind::Crossed { lineage, percent, tier, .. } => {
                    self.check_threshold_event(lineage.as_ref().into(), *percent, *tier)
                }
                kind => self.convert_event(kind).is_some_and(|content| self.remove_expected_event(&content)),
            };
            if !is_expected || event.sequence != expected || event.at_ms != self.clock_ms {
                let clock_ms = self.clock_ms;
                self.report_violation(Kind::Events, || {
                    format!("wrong event; its number must be {expected}, its time {clock_ms} ms: {event:?}")
                });
            }
        }
        let due = self.events.owed.extract_if(.., |(_, may_wait)| are_all_due || !*may_wait);
        let missing: Vec<_> = due.map(|(content, _)| content).collect();
        if !missing.is_empty() {
            self.report_violation(Kind::Events, || format!("missing events: {missing:?}"));
        }
        self.check_missing_thresholds();
    }

    /// Reports a missing event for a threshold or a refusal. Then lets the armed thresholds occur again.
    fn check_missing_thresholds(&mut self) {
        let mut without_event = None;
        for (index, row) in self.lineages.iter_mut() {
            let thresholds = &mut row.announced;
            // An event is missing if an owed threshold was not emitted, or if a refusal needed an event and got none.
            if thresholds.owed & !thresholds.emitted != 0
                || (std::mem::take(&mut thresholds.refuses) && !thresholds.refusing)
            {
                without_event = Some(index);
            }
            let kept = !std::mem::take(&mut thresholds.armed);
            thresholds.owed = 0;
            thresholds.emitted &= kept;
            thresholds.reached &= kept;
        }
        if let Some(row) = without_event.map(|index| self.lineages.at(index)) {
            let what = format!("{} of {:?}: a threshold or a refusal", row.limit, row.subject);
            self.report_violation(Kind::Events, || format!("missing event: {what}"));
        }
    }

    /// Removes an event from the expected ones. Debt events of one lineage must be in order.
    fn remove_expected_event(&mut self, content: &EventContent) -> bool {
        let owed = &mut self.events.owed;
        let Some(at) = owed.iter().position(|(known, _)| known == content) else { return false };
        let in_order = debt_of(content)
            .is_none_or(|index| owed[..at].iter().all(|(earlier, _)| debt_of(earlier) != Some(index)));
        owed.remove(at);
        in_order
    }

    /// Checks a threshold event, which occurs at most once in an epoch and only if the threshold was reached.
    fn check_threshold_event(&mut self, lineage: Named<'_>, percent: u8, tier: Tier) -> bool {
        let Some(index) = self.lineages.find(lineage) else { return false };
        let Some((_, row)) = self.lineages.iter_mut().nth(index) else { return false };
        let thresholds = &mut row.announced;
        let was_refusing = std::mem::replace(&mut thresholds.refusing, percent == REFUSING);
        if percent == REFUSING {
            return thresholds.refuses && !was_refusing;
        }
        let Some(at) = LADDER.iter().position(|step| *step == (percent, tier)) else { return false };
        let bit = 1 << at;
        let is_expected = thresholds.reached & bit != 0 && thresholds.emitted & bit == 0;
        thresholds.emitted |= bit;
        is_expected
    }

    /// The contents of an event; `None`: an event that worlds never cause.
    fn convert_event(&self, kind: &EventKind) -> Option<EventContent> {
        let index_of = |lineage: Named<'_>| self.lineages.find(lineage);
        Some(match kind {
            EventKind::Indebted { lineage, .. } => EventContent::Indebted(index_of(lineage.as_ref().into())?),
            EventKind::Repaid { lineage } => EventContent::Repaid(index_of(lineage.as_ref().into())?),
            EventKind::Forgiven { lineage, amount } => {
                EventContent::Forgiven(index_of(lineage.as_ref().into())?, *amount)
            }
            EventKind::BoostEnded { lineage, boost } => {
                EventContent::BoostEnded(index_of(lineage.as_ref().into())?, *boost)
            }
            EventKind::Breached { reservation, .. } => EventContent::Breached(*reservation),
            EventKind::Dispute(event) => EventContent::Dispute(event.id, event.step, event.amounts),
            EventKind::Frozen { scope, labels, .. } => {
                EventContent::Frozen(Subject::of_freeze(scope, labels)?)
            }
            EventKind::Unfrozen { scope, labels, .. } => {
                EventContent::Unfrozen(Subject::of_freeze(scope, labels)?)
            }
            EventKind::UnknownResolved { reservation, .. } => EventContent::Resolved(*reservation),
            EventKind::Adjusted(receipt) => EventContent::Adjusted(receipt.command.id),
            EventKind::Acted(act) if act.kind == REVERSED => EventContent::Reversed(Refund::of(kind)?.id),
            EventKind::PlanPublished { generation, .. } => EventContent::Published(*generation),
            EventKind::RolledBack { generation, restored, .. } => {
                EventContent::RolledBack(*generation, *restored)
            }
            EventKind::TenantSet { generation, .. } => EventContent::TenantSet(*generation),
            EventKind::AmountSet(version) => EventContent::AmountSet(version.generation),
            EventKind::TenantLabelsSet { generation, labels, .. } => EventContent::DepartmentSet(
                *generation,
                Subject::default().with_labels(labels)?.get(Dimension::Department),
            ),
            EventKind::GatewayRegistered { boot_epoch, .. } => EventContent::Registered(*boot_epoch),
            EventKind::ShardKeySet { id, .. } => EventContent::ShardKey(*id),
            EventKind::Shard(event) => EventContent::Shard(event.id, event.step),
            EventKind::ShardRunTwice(twice) => EventContent::RunTwice(twice.shard, twice.reservation),
            EventKind::Crossed { .. }
            | EventKind::WebhookSet { .. }
            | EventKind::CredentialSet { .. }
            | EventKind::Acted(_)
            | EventKind::RulesRaised { .. } => return None,
        })
    }
}

/// Records the thresholds that a balance has reached in its current epoch. With `are_due`, their events must follow at once.
fn update_thresholds(thresholds: &mut ThresholdEvents, balance: &Balance, unit: Unit, are_due: bool) {
    if thresholds.epoch != balance.epoch_first {
        thresholds.epoch = balance.epoch_first;
        thresholds.emitted = 0;
        thresholds.reached = 0;
        thresholds.owed = 0;
        thresholds.refusing = false;
        thresholds.held_since_ms = None;
    }
    if thresholds.held_since_ms.is_some() && !is_nearly_full(balance) {
        thresholds.held_since_ms = None;
    }
    let reached = thresholds_of(balance, unit);
    thresholds.reached |= reached;
    if are_due {
        thresholds.owed |= reached;
    }
}

/// The lineage of a debt event.
fn debt_of(content: &EventContent) -> Option<LineageIndex> {
    match content {
        EventContent::Indebted(index) | EventContent::Repaid(index) | EventContent::Forgiven(index, _) => {
            Some(*index)
        }
        _ => None,
    }
}

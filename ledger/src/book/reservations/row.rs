//! One reservation in the unpacked form that commands work with. This file computes its state at a given time, its legs
//! and its receipt. It also writes the bytes from which the row is hashed.
//!
//! A `Hold` names the reservation's subject and accounts. It lists each leg twice: by name in `legs`, and by row index
//! in `indexed_legs`.

use std::ops::Deref;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::answer::{Correction, Estimate, Extras, Hold, LegReceipt, Receipt, State, Tier};
use crate::book::Book;
use crate::book::store::bytes::{RowBytes, pack_pair};
use crate::book::store::hashing::write_labels;
use crate::book::store::table::Row;
use crate::capacity::BudgetHold;
use crate::dispute::Excess;
use crate::exact::Exact;
use crate::ids::{ActorName, IdempotencyKey, OperationId, ReservationId, UserId};
use crate::labels::Labels;
use crate::record::{Account, Lane, Leg, ReservationEnd, ReservationRow, Subject, Tombstone};
use crate::shadow::ShadowDecision;
use crate::unit::{Amounts, Unit};
use crate::usage::Named;

/// The legs of a reservation.
pub(crate) type Legs = SmallVec<Leg, 8>;

/// A reservation as commands work with it: its record, but with a subject and legs that it shares with others. The book keeps it
/// [packed](crate::book::reservations::packed::Packed). Readers on other threads borrow the hold, so that they do not write its reference count.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BookReservation<H = Arc<Hold>> {
    pub(crate) id: ReservationId,
    pub(crate) request_digest: [u8; 32],
    /// The subject, the accounts and their data for receipts. Reservations on the same accounts share this hold even if their
    /// amounts differ. So the amounts in the hold may belong to another reservation.
    pub(crate) hold: H,
    pub(crate) generation: u64,
    pub(crate) tier: Tier,
    pub(crate) state: State,
    pub(crate) reserved: Amounts,
    /// What each of the hold's `rate_lineages` holds; 0 if there are none.
    pub(crate) rate_tokens: u64,
    pub(crate) reserved_at_ms: u64,
    pub(crate) reserved_revision: u64,
    pub(crate) expires_at_ms: u64,
    /// How long the amounts stay held after `expires_at_ms`, if the reservation was not started.
    pub(crate) grace_ms: u64,
    pub(crate) operation: Option<OperationId>,
    /// 0: not started.
    pub(crate) started_at_ms: u64,
    /// When its usage became unknown; 0: it never did.
    pub(crate) unknown_at_ms: u64,
    pub(crate) shadow: Option<Arc<ShadowDecision>>,
    pub(crate) ended: Option<Box<ReservationEnd>>,
    /// Rare values; `None` for most reservations.
    pub(crate) extras: Option<Arc<Extras>>,
}

/// Whether a reservation with these legs can share a hold: if it is on the same accounts, and the same ones hold
/// `rate_tokens`. In the shadow lane, the amounts must also be the same.
pub(crate) fn can_share(hold: &Hold, in_shadow: bool, legs: &[Leg], rate_lineages: &[u32]) -> bool {
    if !hold.rate_lineages.iter().eq(rate_lineages) {
        return false;
    }
    let account = |leg: &Leg| (leg.lineage, leg.account);
    if in_shadow {
        hold.indexed_legs.as_slice() == legs
    } else {
        hold.indexed_legs.iter().map(account).eq(legs.iter().map(account))
    }
}

impl<H: Deref<Target = Hold>> BookReservation<H> {
    #[inline]
    pub(crate) fn legs(&self) -> Legs {
        let mut legs = Legs::new();
        for leg in self.each_leg() {
            legs.push(leg);
        }
        legs
    }

    /// The legs that hold their amounts while the reservation is open. Legs on concurrency caps are left out once their
    /// slots have returned, which happens if the usage stays unknown.
    #[inline]
    pub(crate) fn held_legs(&self) -> Legs {
        if !self.has_returned_slots() {
            return self.legs();
        }
        self.each_leg()
            .zip(&self.hold.legs)
            .filter(|(_, leg_receipt)| leg_receipt.unit != Unit::Slots)
            .map(|(leg, _)| leg)
            .collect()
    }

    /// The amounts that it holds while it is open.
    #[inline]
    pub(crate) fn held(&self) -> Amounts {
        let mut held = self.reserved;
        if self.has_returned_slots() {
            held.set(Unit::Slots, None);
        }
        held
    }

    #[inline]
    pub(crate) fn has_returned_slots(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.slots_returned)
    }

    #[inline]
    pub(crate) fn budget_hold(&self) -> Option<&BudgetHold> {
        self.extras.as_ref()?.budget_hold.as_ref()
    }

    /// The row indexes of the budgets on which it may use more than it holds.
    pub(crate) fn list_budgets_it_may_exceed(&self) -> impl Iterator<Item = u32> {
        let hold = self.budget_hold().filter(|hold| hold.may_be_exceeded && self.ended.is_none());
        hold.into_iter().flat_map(|hold| {
            let legs = self.hold.legs.iter().zip(&self.hold.indexed_legs);
            legs.filter(|(leg, _)| hold.find_amount_on(leg).is_some()).map(|(_, indexed)| indexed.lineage)
        })
    }

    /// As [`BookReservation::legs`], without a list.
    pub(crate) fn each_leg(&self) -> impl ExactSizeIterator<Item = Leg> {
        let legs = self.hold.legs.iter().zip(&self.hold.indexed_legs);
        legs.map(|(leg, indexed)| Leg { amount: self.amount_on(leg, indexed), ..*indexed })
    }

    /// The amount that the reservation holds on an account. This is the whole reserved amount of the unit. In the shadow lane it
    /// is less if a limit would have granted less. In that lane, only reservations that were granted equal amounts
    /// share a hold, and `reserved` may have been lowered since. A rate leg has its own amount in both lanes, and a
    /// budget may have one in the enforced lane.
    #[inline]
    fn amount_on(&self, leg: &LegReceipt, indexed: &Leg) -> u64 {
        if self.hold.is_rate_leg(indexed) {
            return self.rate_tokens;
        }
        if let Some(amount) = self.budget_hold().and_then(|hold| hold.find_amount_on(leg)) {
            return amount;
        }
        let reserved = self.reserved.get(leg.unit).unwrap_or(leg.amount);
        match self.shadow {
            Some(_) => leg.amount.min(reserved),
            None => reserved,
        }
    }

    pub(crate) fn into_record(self) -> ReservationRow {
        ReservationRow {
            id: self.id,
            request_digest: self.request_digest,
            subject: Arc::clone(&self.hold.subject),
            labels: self.hold.labels.clone(),
            named: self.hold.named.clone(),
            generation: self.generation,
            tier: self.tier,
            state: self.state,
            reserved: self.reserved,
            legs: self.each_leg().collect(),
            rate_lineages: self.hold.rate_lineages.clone(),
            reserved_at_ms: self.reserved_at_ms,
            reserved_revision: self.reserved_revision,
            expires_at_ms: self.expires_at_ms,
            grace_ms: self.grace_ms,
            operation: self.operation,
            started_at_ms: self.started_at_ms,
            unknown_at_ms: self.unknown_at_ms,
            shadow: self.shadow,
            ended: self.ended,
            extras: self.extras,
        }
    }
}

impl BookReservation {
    /// Builds a reservation from its record and a shared hold.
    pub(crate) fn from_record(record: ReservationRow, hold: Arc<Hold>) -> BookReservation {
        let rate_tokens = record.legs.iter().find(|leg| hold.is_rate_leg(leg)).map_or(0, |leg| leg.amount);
        BookReservation {
            id: record.id,
            request_digest: record.request_digest,
            hold,
            generation: record.generation,
            tier: record.tier,
            state: record.state,
            reserved: record.reserved,
            rate_tokens,
            reserved_at_ms: record.reserved_at_ms,
            reserved_revision: record.reserved_revision,
            expires_at_ms: record.expires_at_ms,
            grace_ms: record.grace_ms,
            operation: record.operation,
            started_at_ms: record.started_at_ms,
            unknown_at_ms: record.unknown_at_ms,
            shadow: record.shadow,
            ended: record.ended,
            extras: record.extras,
        }
    }

    /// The hold with the amounts of this reservation, as receipts show it.
    fn own_hold(&self) -> Arc<Hold> {
        let pairs = || self.hold.legs.iter().zip(self.each_leg());
        if pairs().all(|(shared, own)| shared.amount == own.amount) {
            return Arc::clone(&self.hold);
        }
        let legs = pairs().map(|(shared, own)| LegReceipt { amount: own.amount, ..shared.clone() });
        let subject = Arc::clone(&self.hold.subject);
        let labels = self.hold.labels.clone();
        Arc::new(Hold {
            subject,
            labels,
            named: self.hold.named.clone(),
            legs: legs.collect(),
            indexed_legs: self.legs(),
            rate_lineages: self.hold.rate_lineages.clone(),
        })
    }

    /// The receipt of a reservation, with its state at an instant.
    pub(crate) fn receipt(&self, at_ms: u64) -> Receipt {
        let ended = self.ended.as_deref();
        Receipt {
            id: self.id,
            state: self.state_at(at_ms),
            hold: self.own_hold(),
            request_digest: self.request_digest,
            generation: self.generation,
            tier: self.tier,
            reserved: self.reserved,
            reserved_at_ms: self.reserved_at_ms,
            reserved_revision: self.reserved_revision,
            expires_at_ms: self.expires_at_ms,
            operation: self.operation.clone(),
            started_at_ms: (self.started_at_ms != 0).then_some(self.started_at_ms),
            actual: ended.filter(|ended| !ended.actual.is_empty()).map(|ended| ended.actual),
            ended_at_ms: ended.map(|ended| ended.at_ms),
            ended_revision: ended.map(|ended| ended.revision),
            debt: ended.map(|ended| ended.debt).unwrap_or_default(),
            shadow: self.shadow.clone(),
            extras: self.extras.clone(),
        }
    }

    /// The lane that it was admitted in.
    pub(crate) fn lane(&self) -> Lane {
        if self.shadow.is_some() { Lane::Shadow } else { Lane::Enforced }
    }

    /// The state at an instant, also if the timer that stores it has not run yet.
    pub(crate) fn state_at(&self, at_ms: u64) -> State {
        match self.state {
            State::Reserved if at_ms >= self.expires_at_ms.saturating_add(self.grace_ms) => State::Expired,
            State::Reserved if at_ms >= self.expires_at_ms => State::Expiring,
            State::Started if at_ms >= self.expires_at_ms => State::UsageUnknown,
            state => state,
        }
    }

    /// Whether the reservation still needs the terms that it was admitted under. True if it is open, or has an uncorrected
    /// estimate.
    pub(crate) fn needs_terms(&self) -> bool {
        let corrected = |estimate: &Estimate| estimate.correction.is_some();
        self.ended.is_none() || self.estimate().is_some_and(|estimate| !corrected(estimate))
    }

    /// Its estimated settlement, if it had one.
    pub(crate) fn estimate(&self) -> Option<&Estimate> {
        self.extras.as_ref()?.estimate.as_ref()
    }

    /// Whether a gateway runs or has measured it itself.
    pub(crate) fn is_run_by_gateway(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.by_gateway)
    }

    /// What shared limits have booked as disputed.
    pub(crate) fn excess(&self) -> Excess {
        self.extras.as_ref().and_then(|extras| extras.disputed.as_deref().copied()).unwrap_or(Excess::NONE)
    }

    /// Its extras for writing; creates them if there are none.
    pub(crate) fn extras_mut(&mut self) -> &mut Extras {
        Arc::make_mut(self.extras.get_or_insert_default())
    }

    /// The idempotency key it was made with.
    pub(crate) fn key(&self) -> Option<&IdempotencyKey> {
        self.extras.as_ref()?.key.as_ref()
    }

    /// When its next timer work is due, ms.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        match (&self.ended, self.state) {
            (Some(ended), _) => Some(ended.forget_at_ms),
            (None, State::Reserved) => Some(self.expires_at_ms.saturating_add(self.grace_ms)),
            (None, State::Started) => Some(self.expires_at_ms),
            (None, _) => None,
        }
    }
}

impl Book {
    /// The account of a leg, open or closed, and the end of its epoch, ms.
    pub(crate) fn account(&self, leg: &Leg) -> (&Account, Option<u64>) {
        let lineage = self.lineages.get(leg.lineage);
        if lineage.current.number == leg.account {
            return (&lineage.current, lineage.epoch_end_ms);
        }
        match self.derived.closed_index(leg.lineage, leg.account) {
            Some(row_index) => {
                let closed = self.closed.get(row_index);
                (&closed.account, closed.epoch_end_ms)
            }
            None => panic!("{} has no account {}", lineage.key, leg.account),
        }
    }

    /// What a receipt says of a leg.
    fn leg_receipt(&self, leg: &Leg) -> LegReceipt {
        let lineage = self.lineages.get(leg.lineage);
        let (account, epoch_end_ms) = self.account(leg);
        LegReceipt {
            limit: lineage.key.limit.clone(),
            level: lineage.key.level(),
            unit: lineage.unit,
            amount: leg.amount,
            generation: account.generation,
            epoch_start_ms: account.epoch_start_ms,
            epoch_end_ms,
        }
    }

    /// The hold of these legs: what receipts say of them.
    pub(crate) fn build_hold(
        &self,
        subject: &Arc<Subject>,
        labels: &Labels,
        named: Named,
        indexed_legs: Legs,
        rate_lineages: Box<[u32]>,
    ) -> Hold {
        let legs = indexed_legs.iter().map(|leg| self.leg_receipt(leg)).collect();
        Hold {
            subject: Arc::clone(subject),
            labels: labels.clone(),
            named,
            legs,
            indexed_legs,
            rate_lineages,
        }
    }

    pub(crate) fn build_receipt(&self, row_index: u32) -> Arc<Receipt> {
        Arc::new(self.reservations.get(row_index).receipt(self.header.clock_ms))
    }
}

#[inline]
fn write_amounts(amounts: &Amounts, out: &mut RowBytes) {
    out.put_u8(amounts.unit_bits());
    for (_, amount) in amounts.iter() {
        out.put_u64(amount);
    }
}

/// Tag of the fixed extras. It differs from the tags of shadow decisions, which may stand at the same offset.
const FIXED_EXTRAS: u8 = 16;

/// Tag of the model and the region.
const NAMED: u8 = 30;

/// Tag before each lineage that holds `rate_tokens`.
const RATE_LINEAGE: u8 = 31;

/// The tag before the boolean flags of a reservation. Without flags, an optional text is at that position, so the tag
/// must differ from its first byte.
const MARKS: u8 = 17;

/// The tag before a hold on budgets, which comes before the flags.
const BUDGET_HOLD: u8 = 18;

/// Writes the part of the extras that never changes, as the last of the fixed fields. Writes nothing if that part is empty, so
/// that adding other extras later leaves this hash unchanged.
fn write_fixed_extras(extras: &Extras, out: &mut RowBytes) {
    let Extras { asked, key, .. } = extras;
    if asked.is_empty() && key.is_none() {
        return;
    }
    out.put_u8(FIXED_EXTRAS);
    write_amounts(asked, out);
    out.put_optional_text(key.as_ref().map(IdempotencyKey::as_str));
}

/// Writes the part of the extras that changes, as the last of all fields: an estimate is written without its length.
fn write_extras(extras: &Extras, out: &mut RowBytes) {
    let Extras {
        asked: _,
        key: _,
        estimate: _,
        resolved_by: _,
        by_gateway,
        reported,
        slots_returned,
        settled_as_held,
        disputed,
        budget_hold,
    } = extras;
    if let Some(BudgetHold { amounts, needs_maximum, may_be_exceeded }) = budget_hold {
        out.put_raw(&[BUDGET_HOLD, u8::from(*needs_maximum), u8::from(*may_be_exceeded)]);
        write_amounts(amounts, out);
    }
    let marks = [*by_gateway, *reported, *slots_returned, *settled_as_held, disputed.is_some()];
    // Nothing is written without a mark, as under earlier rules versions.
    if marks.contains(&true) {
        out.put_u8(MARKS);
        out.put_raw(&marks.map(u8::from));
    }
    if let Some(Excess { global, tenant }) = disputed.as_deref() {
        write_amounts(global, out);
        write_amounts(tenant, out);
    }
    out.put_optional_text(extras.resolved_by.as_ref().map(ActorName::as_str));
    let Some(Estimate { correction }) = &extras.estimate else { return };
    out.put_u8(u8::from(correction.is_some()).plus(1));
    if let Some(Correction { at_ms, revision, actual, debt }) = correction {
        out.put_u64(*at_ms);
        out.put_u64(*revision);
        write_amounts(actual, out);
        write_amounts(debt, out);
    }
}

fn write_decision(decision: &ShadowDecision, out: &mut RowBytes) {
    match decision {
        ShadowDecision::Admitted { tier } => {
            out.put_u8(1);
            out.put_u8(*tier as u8);
        }
        ShadowDecision::Rejected(rejection) => {
            out.put_u8(2);
            out.put_u64(rejection.generation);
            out.put_text(rejection.limit.as_str());
            out.put_u8(rejection.level as u8);
            out.put_u8(rejection.unit as u8);
            out.put_u8(rejection.reason as u8);
            out.put_option(rejection.reset_at_ms);
            out.put_option(rejection.retry_after_ms);
        }
        ShadowDecision::Undecided(why) => {
            out.put_u8(3);
            out.put_u8(*why as u8);
        }
    }
}

impl Row for BookReservation {
    const TAG: u8 = 3;

    fn write_fixed(&self, out: &mut RowBytes) {
        out.put_raw(&self.request_digest);
        write_amounts(&self.reserved, out);
        let legs = self.each_leg();
        out.put_words([
            self.id.0 as u64,
            (self.id.0 >> 64) as u64,
            self.generation,
            self.reserved_at_ms,
            self.reserved_revision,
            self.grace_ms,
            pack_pair(self.tier as u32, legs.len() as u32),
        ]);
        for leg in legs {
            out.put_words([pack_pair(leg.lineage, leg.account), leg.amount]);
        }
        out.put_text(self.hold.subject.tenant.as_str());
        out.put_optional_text(self.hold.subject.user.as_ref().map(UserId::as_str));
        out.put_text(self.hold.subject.route.as_str());
        write_labels(&self.hold.labels, out);
        if !self.hold.named.0.is_empty() {
            out.put_u8(NAMED);
            out.put_text(self.hold.named.0.as_text());
        }
        for lineage in self.hold.rate_lineages.iter() {
            out.put_u8(RATE_LINEAGE);
            out.put_u32(*lineage);
        }
        if let Some(decision) = &self.shadow {
            write_decision(decision, out);
        }
        if let Some(extras) = self.extras.as_deref() {
            write_fixed_extras(extras, out);
        }
    }

    fn write(&self, out: &mut RowBytes) {
        out.put_words([
            pack_pair(self.state as u32, u32::from(self.ended.is_some())),
            self.expires_at_ms,
            self.started_at_ms,
            self.unknown_at_ms,
        ]);
        if let Some(ended) = &self.ended {
            out.put_words([ended.at_ms, ended.revision, ended.forget_at_ms]);
            write_amounts(&ended.actual, out);
            write_amounts(&ended.debt, out);
        }
        out.put_optional_text(self.operation.as_ref().map(OperationId::as_str));
        if let Some(extras) = self.extras.as_deref() {
            write_extras(extras, out);
        }
    }
}

impl Row for Tombstone {
    const TAG: u8 = 4;

    fn write_fixed(&self, _out: &mut RowBytes) {}

    fn write(&self, out: &mut RowBytes) {
        out.put_u128(self.id.0);
        out.put_words([self.at_ms, self.forget_at_ms]);
        if let Some(tenant) = &self.tenant {
            out.put_text(tenant.as_str());
        }
    }
}

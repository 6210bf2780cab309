//! Touches lineages: epochs end, debt is repaid, buckets refill. Every command touches the lineages that it uses. This
//! file also ends and corrects the legs of a reservation.

use std::sync::Arc;

use crate::book::accounts::lineage::LineageOutput;
use crate::book::accounts::lineage::lasting::LATEST_MS;
use crate::book::plans::calendars::MissingEpochBounds;
use crate::book::store::derived::IdRow;
use crate::book::{Book, BookReservation, CountChange, Legs};
use crate::event::{Effect, EventKind};
use crate::exact::{Exact, ExactSum};
use crate::ids::{IdempotencyKey, ReservationId, TenantId};
use crate::plan::Limit;
use crate::record::{ClosedAccount, Leg, LimitKind, Lineage};
use crate::rules::RATE_TOKENS;
use crate::unit::{Amounts, Unit};
use crate::usage::Content;

impl Book {
    /// Brings a lineage to the book's clock. If this fails, the lineage is unchanged.
    pub(crate) fn touch(&mut self, row_index: u32) -> Result<(), MissingEpochBounds> {
        let now_ms = self.header.clock_ms;
        let generation = self.header.generation;
        if self.note_lineage(row_index).is_behind(now_ms, generation) {
            self.bring_to_now(row_index)
        } else {
            Ok(())
        }
    }

    #[inline(never)]
    fn bring_to_now(&mut self, row_index: u32) -> Result<(), MissingEpochBounds> {
        let now_ms = self.header.clock_ms;
        let generation = self.header.generation;
        let row = self.lineages.get(row_index);
        let held_before =
            if row.seen_generation == generation { 0 } else { self.held_on_earlier_accounts(row_index, row) };
        let sink = &mut self.entry.sink;
        let kept_values = row.keeps_its_values();
        // A refill cannot fail, so it changes the row directly. Any other update works on a copy, because the dates of
        // a period may be missing.
        if row.needs_only_refill(now_ms, generation) {
            let row = self.lineages.get_mut(row_index);
            row.replay(now_ms, held_before, &self.header, &self.generations, &self.calendars, sink)?;
        } else {
            let seen = row.seen_generation;
            let mut copy = row.clone();
            let mut fresh = LineageOutput::default();
            copy.replay(now_ms, held_before, &self.header, &self.generations, &self.calendars, &mut fresh)?;
            *self.lineages.get_mut(row_index) = copy;
            *sink = fresh;
            // `derived.seen` orders the lineages by the last generation that they have applied.
            if seen != generation {
                self.derived.seen.cancel(seen, row_index, row_index);
                self.derived.seen.schedule(generation, row_index, row_index, |row_index| row_index);
            }
        }
        self.store_lineage_output(row_index);
        // Debt or a boost kept the lineage's label values from expiring. Now they can expire.
        if kept_values && !self.lineages.get(row_index).keeps_its_values() {
            self.schedule_check_at_value_end(row_index);
        }
        Ok(())
    }

    /// Stores the closed accounts, statements and events that a change of a lineage has left in the sink.
    #[inline]
    pub(crate) fn store_lineage_output(&mut self, lineage: u32) {
        let LineageOutput { events, closed, statements } = &self.entry.sink;
        if !(events.is_empty() && closed.is_empty() && statements.is_empty()) {
            self.drain_lineage_output(lineage);
        }
    }

    #[cold]
    fn drain_lineage_output(&mut self, lineage: u32) {
        if !self.entry.sink.closed.is_empty() {
            for (account, epoch_end_ms) in std::mem::take(&mut self.entry.sink.closed) {
                let row_index = self.closed.insert(ClosedAccount { lineage, account, epoch_end_ms });
                self.derived.add_closed(self.closed.get(row_index), row_index);
                self.count_account(lineage, CountChange::Added);
            }
        }
        if !self.entry.sink.statements.is_empty() {
            let statements = std::mem::take(&mut self.entry.sink.statements);
            for statement in statements.into_iter().map(Arc::new) {
                self.entry.effects.push(Effect::Statement(Arc::clone(&statement)));
                // A statement goes to the usage record, if its limit has periods.
                // Without a usage record, the book keeps it.
                if !self.is_recording() {
                    self.keep_statement(statement);
                } else if statement.epoch_start_ms.is_some() {
                    self.add_note(Content::Statement(statement));
                }
            }
        }
        if !self.entry.sink.events.is_empty() {
            for kind in std::mem::take(&mut self.entry.sink.events) {
                if !self.is_normal_debt(lineage, &kind) {
                    self.push_event(kind);
                }
            }
        }
    }

    /// Whether an event of the lineage at this row index is about debt on a provider's quota or on a rate. Such debt is
    /// normal, since a response may count for more tokens than were held.
    fn is_normal_debt(&self, row_index: u32, event: &EventKind) -> bool {
        let (EventKind::Indebted { lineage, .. } | EventKind::Repaid { lineage }) = event else {
            return false;
        };
        let limit = self.plan().and_then(|active| active.plan.limit(&lineage.limit));
        let row = self.lineages.get(row_index);
        // A bucket of tokens that has left the plan may have been a rate.
        let is_rate =
            row.unit == Unit::Tokens && row.kind == LimitKind::Bucket && limit.is_none_or(Limit::is_rate);
        limit.is_some_and(Limit::is_upstream_limit) || (is_rate && self.header.rules_version >= RATE_TOKENS)
    }

    /// The amounts that open reservations of the current epoch hold on earlier accounts of a lineage.
    pub(crate) fn held_on_earlier_accounts(&self, row_index: u32, lineage: &Lineage) -> u128 {
        if lineage.legs == lineage.current.legs {
            return 0;
        }
        let closed = self.derived.closed_indexes(row_index, lineage.epoch_first);
        closed.map(|closed| self.closed.get(closed).account.columns.reserved).exact_sum()
    }

    pub(crate) fn find_by_id(&self, id: ReservationId) -> Option<IdRow> {
        self.derived.find_id(&self.reservations, &self.tombstones, id)
    }

    /// The reservation that a tenant made with an idempotency key.
    pub(crate) fn find_key(&self, tenant: &TenantId, key: &IdempotencyKey) -> Option<u32> {
        self.derived.keys.find(&self.reservations, tenant, key)
    }

    /// Touches the lineages on which a reservation holds something, and returns these legs.
    /// If this fails, the command must be refused.
    pub(crate) fn touch_legs(&mut self, row: &BookReservation) -> Result<Legs, MissingEpochBounds> {
        let legs = row.held_legs();
        legs.iter().try_for_each(|leg| self.touch(leg.lineage))?;
        Ok(legs)
    }

    /// Ends the legs of a reservation whose lineages were touched. `actual` has the spent amount of each unit. Returns the
    /// largest remaining debt of each unit.
    pub(crate) fn end_legs(&mut self, id: ReservationId, legs: &[Leg], actual: &Amounts) -> Amounts {
        let mut debts = Amounts::NONE;
        for leg in legs {
            let debt = self.end_leg(leg, actual, id);
            if debt > 0 {
                keep_largest_debt(&mut debts, self.lineages.get(leg.lineage).unit, debt);
            }
        }
        debts
    }

    /// Returns an amount of a leg whose lineage was touched, as a settlement returns an unused amount. The leg stays open.
    pub(crate) fn return_part_of_leg(&mut self, id: ReservationId, leg: &Leg, amount: u64) {
        // The part counts as a leg of its own, so that its end leaves the number of open legs as it was.
        self.derived.sums.hold(self.lineages.tag(leg.lineage), 0);
        self.end_leg(&Leg { amount, ..*leg }, &Amounts::NONE, id);
    }

    fn end_leg(&mut self, leg: &Leg, actual: &Amounts, id: ReservationId) -> u128 {
        let (row, tag) = self.lineages.get_mut_with_tag(leg.lineage);
        self.derived.sums.give_back(tag, leg.amount);
        let unit = row.unit;
        let debt_before = row.debt;
        // Slots are held while the operation runs and never spent.
        let spent = if unit == Unit::Slots { 0 } else { actual.get(unit).unwrap_or(0) };
        self.derived.tally.held_by_legs[unit as usize].decrease(u128::from(leg.amount));
        let debt = if row.current.number == leg.account {
            row.settle_current(leg.amount, spent, id, &mut self.entry.sink);
            row.debt
        } else {
            self.end_closed_leg(leg, spent, id)
        };
        if debt > 0 {
            self.note_debt(leg, debt_before, id);
        }
        self.store_lineage_output(leg.lineage);
        debt
    }

    /// Records which reservation caused new debt.
    fn note_debt(&mut self, leg: &Leg, debt_before: u128, id: ReservationId) {
        if self.lineages.get(leg.lineage).debt <= debt_before {
            return;
        }
        // This is rare, so the generation is looked up here.
        let generation = match self.find_by_id(id) {
            Some(IdRow::Reservation(row_index)) => self.reservations.get(row_index).generation,
            _ => self.header.generation,
        };
        self.lineages.get_mut(leg.lineage).note_debt(debt_before, generation);
    }

    /// Books the difference between an estimate and the real usage on a leg of a settled reservation, whose lineage was touched.
    /// Returns the remaining debt.
    pub(crate) fn correct_leg(&mut self, leg: &Leg, before: u64, actual: u64, row: &BookReservation) -> u128 {
        let booking = (row.id, row.ended.as_ref().map_or(LATEST_MS, |ended| ended.at_ms));
        let id = row.id;
        let debt_before = self.lineages.get(leg.lineage).debt;
        if self.lineages.get(leg.lineage).current.number == leg.account {
            let row = self.lineages.get_mut(leg.lineage);
            row.correct_current(before, actual, booking, &mut self.entry.sink);
        } else {
            let closed = self.find_closed_index(leg);
            self.note_closed(closed);
            let row = self.lineages.get_mut(leg.lineage);
            let account = &mut self.closed.get_mut(closed).account;
            row.correct_closed(account, before, actual, booking, &mut self.entry.sink);
        }
        self.note_debt(leg, debt_before, id);
        self.store_lineage_output(leg.lineage);
        self.lineages.get(leg.lineage).debt
    }

    fn end_closed_leg(&mut self, leg: &Leg, spent: u64, id: ReservationId) -> u128 {
        let closed = self.find_closed_index(leg);
        self.note_closed(closed);
        let row = self.lineages.get_mut(leg.lineage);
        let account = &mut self.closed.get_mut(closed).account;
        row.settle_closed(account, leg.amount, spent, id, &mut self.entry.sink);
        row.debt
    }

    /// The row index of a leg's closed account.
    pub(crate) fn find_closed_index(&self, leg: &Leg) -> u32 {
        match self.derived.closed_index(leg.lineage, leg.account) {
            Some(closed) => closed,
            None => panic!("a leg is on no account: lineage {} has no {}", leg.lineage, leg.account),
        }
    }
}

/// Keeps the largest debt of each unit.
pub(crate) fn keep_largest_debt(debts: &mut Amounts, unit: Unit, debt: u128) {
    let debt = u64::try_from(debt).unwrap_or(u64::MAX);
    debts.set(unit, Some(debt.max(debts.get(unit).unwrap_or(0))));
}

//! Holds and settles the legs of reservations on a lineage. A leg is settled on the account that holds it, even if that
//! account was closed meanwhile.
//!
//! `past_used` and `past_debt` are sums over the closed accounts of the running epoch, so they change with these
//! accounts.

use crate::book::accounts::lineage::credit::Source;
use crate::book::accounts::lineage::lasting::LATEST_MS;
use crate::book::accounts::lineage::{LineageOutput, take};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::ids::ReservationId;
use crate::record::{Account, Lineage};

impl Lineage {
    /// Holds an amount. The caller has checked that it fits.
    pub(crate) fn hold(&mut self, amount: u64) {
        let amount = u128::from(amount);
        self.take_available(amount);
        self.current.columns.reserved.increase(amount);
        self.add_leg();
    }

    /// Counts a new leg on the current account. A lineage with legs is never dropped.
    pub(crate) fn add_leg(&mut self) {
        self.current.legs.increase(1);
        self.legs.increase(1);
        self.drop_at_ms = None;
    }

    /// Takes an amount from `available`. The caller has checked that it fits. An unlimited lineage grants the amount instead.
    pub(crate) fn take_available(&mut self, amount: u128) {
        if self.is_unlimited() {
            self.current.columns.granted.increase(amount);
        } else {
            take(&mut self.current.columns.available, amount, "available");
        }
    }

    /// Ends a leg on the current account. `spent` is booked as used. What is left of `held` is credited; usage beyond `held` is
    /// an overrun.
    pub(crate) fn settle_current(
        &mut self,
        held: u64,
        spent: u64,
        reservation: ReservationId,
        sink: &mut LineageOutput,
    ) {
        let held = u128::from(held);
        let spent = u128::from(spent);
        take(&mut self.current.columns.reserved, held, "reserved");
        self.current.columns.spent.increase(spent);
        if spent <= held {
            self.credit(held.minus(spent), Source::Refund, sink);
            return;
        }
        self.book_overrun(spent.minus(held), Some(reservation), sink);
    }

    /// Books usage without a hold, as an operator's charge does.
    pub(crate) fn charge(&mut self, amount: u128, sink: &mut LineageOutput) {
        self.current.columns.spent.increase(amount);
        self.book_overrun(amount, None, sink);
    }

    /// As [`Lineage::charge`], on a closed account of the lineage.
    pub(crate) fn charge_closed(&mut self, closed: &mut Account, amount: u128, sink: &mut LineageOutput) {
        closed.columns.spent.increase(amount);
        if self.is_in_running_epoch(closed.number) {
            self.past_used.increase(amount as i128);
        }
        self.book_overrun_on_closed(closed, amount, None, sink);
    }

    /// Covers usage that was not held: from `available` first, the rest becomes debt.
    fn book_overrun(&mut self, overrun: u128, reservation: Option<ReservationId>, sink: &mut LineageOutput) {
        if self.is_unlimited() {
            self.current.columns.granted.increase(overrun);
            return;
        }
        let taken = overrun.min(self.current.columns.available);
        take(&mut self.current.columns.available, taken, "available");
        self.current.columns.overdraft_issued.increase(overrun.minus(taken));
        self.raise_debt(overrun.minus(taken), reservation, sink);
    }

    /// Ends a leg on a closed account of the lineage.
    pub(crate) fn settle_closed(
        &mut self,
        closed: &mut Account,
        held: u64,
        spent: u64,
        reservation: ReservationId,
        sink: &mut LineageOutput,
    ) {
        let held = u128::from(held);
        let spent = u128::from(spent);
        take(&mut closed.columns.reserved, held, "reserved");
        closed.columns.spent.increase(spent);
        let same_epoch = self.is_in_running_epoch(closed.number);
        if same_epoch {
            self.past_used.increase((spent as i128).minus(held as i128));
            if let Some(credits) = &mut self.credits {
                credits.held_before.decrease(held);
            }
        }
        if spent <= held {
            self.credit_closed(closed, held.minus(spent), LATEST_MS, sink);
            return;
        }
        self.book_overrun_on_closed(closed, spent.minus(held), Some(reservation), sink);
    }

    /// Covers an overrun on a closed account: from `available` of the current account first, the rest becomes debt.
    pub(crate) fn book_overrun_on_closed(
        &mut self,
        closed: &mut Account,
        overrun: u128,
        reservation: Option<ReservationId>,
        sink: &mut LineageOutput,
    ) {
        closed.columns.overdraft_issued.increase(overrun);
        if self.is_in_running_epoch(closed.number) {
            self.past_debt.increase(overrun as i128);
        }
        self.debt.increase(overrun);
        let indebted_before = self.debt > overrun;
        self.repay_from_current(overrun);
        if self.debt > 0 && !indebted_before {
            sink.events.push(EventKind::Indebted { lineage: self.key.clone(), reservation });
        }
    }

    /// Corrects an estimated settlement on the current account from `before` to `actual`. If less was used, the difference is
    /// credited; if more, the difference is an overrun.
    pub(crate) fn correct_current(
        &mut self,
        before: u64,
        actual: u64,
        (reservation, booked_at_ms): (ReservationId, u64),
        sink: &mut LineageOutput,
    ) {
        match before.checked_sub(actual) {
            Some(too_much) => self.refund(too_much.into(), booked_at_ms, sink),
            None => self.settle_current(0, actual.minus(before), reservation, sink),
        }
    }

    /// Like `correct_current`, on a closed account of the lineage.
    pub(crate) fn correct_closed(
        &mut self,
        closed: &mut Account,
        before: u64,
        actual: u64,
        (reservation, booked_at_ms): (ReservationId, u64),
        sink: &mut LineageOutput,
    ) {
        match before.checked_sub(actual) {
            Some(too_much) => {
                let too_much = u128::from(too_much);
                let paid_before = self.paid_usage();
                closed.columns.corrected.increase(too_much);
                if self.is_in_running_epoch(closed.number) {
                    self.past_used.decrease(too_much as i128);
                }
                self.credit_closed(closed, too_much, booked_at_ms, sink);
                self.return_credits(paid_before, booked_at_ms);
            }
            None => self.settle_closed(closed, 0, actual.minus(before), reservation, sink),
        }
    }

    /// Repays a closed account's overrun from the current account, as far as possible.
    fn repay_from_current(&mut self, overrun: u128) {
        if self.is_unlimited() {
            self.earlier_repaid.increase(overrun.min(self.earlier_debt()));
            self.current.columns.granted.increase(overrun);
            self.current.columns.overdraft_repaid.increase(overrun);
            take(&mut self.debt, overrun, "debt");
            return;
        }
        let repaid = overrun.min(self.current.columns.available);
        self.earlier_repaid.increase(repaid.min(self.earlier_debt()));
        take(&mut self.current.columns.available, repaid, "available");
        self.current.columns.overdraft_repaid.increase(repaid);
        // No event: this same command made the debt.
        take(&mut self.debt, repaid, "debt");
    }

    /// Records which generation new debt belongs to. `generation`: the one that admitted the reservation, or the active one
    /// at an operator's charge. `before`: the debt before the booking.
    pub(crate) fn note_debt(&mut self, before: u128, generation: u64) {
        if self.debt > before {
            // Debt from several generations (versions of the configuration) belongs to the oldest of them.
            let previous_generation = if before == 0 { generation } else { self.debt_generation };
            self.debt_generation = previous_generation.min(generation);
        }
    }

    fn raise_debt(&mut self, amount: u128, reservation: Option<ReservationId>, sink: &mut LineageOutput) {
        if amount > 0 && self.debt == 0 {
            sink.events.push(EventKind::Indebted { lineage: self.key.clone(), reservation });
        }
        self.debt.increase(amount);
    }
}

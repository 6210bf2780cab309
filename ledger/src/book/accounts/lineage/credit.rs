//! Adds capacity to a lineage, for example by a refill, a grant or a refund. Such a credit repays debt first, and then
//! fills the column `available` up to its maximum.

use crate::book::accounts::lineage::{LineageOutput, take};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::record::{Account, Lineage};

/// Where a credit comes from. The source decides what happens to the part that does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A bucket's rate. The part that does not fit is not booked at all.
    Refill,
    /// An epoch's grant, a bucket's first fill, or an operator's grant. The part that does not fit is not booked at
    /// all.
    Grant,
    /// A changed rule.
    RuleRaise,
    /// A closed account of the same epoch.
    MovedIn,
    /// Amounts that were held or used here; what does not fit is forfeited.
    Refund,
}

impl Lineage {
    /// Credits the current account: repays the lineage's debt, then fills `available` up to the cap.
    pub(crate) fn credit(&mut self, amount: u128, source: Source, sink: &mut LineageOutput) {
        let left = self.repay_on_current(amount, sink);
        let filled = left.min(self.room());
        let bucket = self.bucket();
        let columns = &mut self.current.columns;
        columns.available.increase(filled);
        if bucket.is_some_and(|bucket| columns.available >= u128::from(bucket.burst)) {
            // A full bucket keeps no fraction of the next unit. Otherwise it would have more than its burst (invariant
            // C8).
            self.refill_remainder = 0;
        }
        let credited = amount.minus(left).plus(filled);
        // Books where the amount came from. A refund is no new capacity, so only its lost part is booked here.
        match source {
            Source::Refill => columns.refilled.increase(credited),
            Source::Grant => columns.granted.increase(credited),
            Source::RuleRaise => columns.rule_raise.increase(credited),
            Source::MovedIn => columns.moved_in.increase(credited),
            Source::Refund => columns.forfeited.increase(left.minus(filled)),
        }
    }

    /// Lowers the usage of the running epoch, and credits the amount.
    pub(crate) fn refund(&mut self, amount: u128, booked_at_ms: u64, sink: &mut LineageOutput) {
        let paid_before = self.paid_usage();
        self.current.columns.corrected.increase(amount);
        self.credit(amount, Source::Refund, sink);
        self.return_credits(paid_before, booked_at_ms);
    }

    /// Credits usage of an epoch that has ended. Its account may be archived, and its statement is final. So the amount only repays
    /// debt and returns lasting credits, as in [`Lineage::credit_closed`]. The repaid debt counts in the sum of the archived accounts.
    pub(crate) fn refund_after_epoch(
        &mut self,
        epoch_start_ms: u64,
        amount: u128,
        booked_at_ms: u64,
        sink: &mut LineageOutput,
    ) {
        let repaid = amount.min(self.debt);
        self.archived_debt.decrease(repaid as i128);
        self.lower_debt(repaid, sink);
        self.return_earlier_credits(Some(epoch_start_ms), booked_at_ms, amount.minus(repaid), sink);
    }

    /// Repays debt on the current account. Returns what is left of the amount.
    fn repay_on_current(&mut self, amount: u128, sink: &mut LineageOutput) -> u128 {
        if self.debt == 0 {
            return amount;
        }
        let repaid = amount.min(self.debt);
        self.earlier_repaid.increase(repaid.min(self.earlier_debt()));
        self.current.columns.overdraft_repaid.increase(repaid);
        self.lower_debt(repaid, sink);
        amount.minus(repaid)
    }

    pub(crate) fn lower_debt(&mut self, amount: u128, sink: &mut LineageOutput) {
        take(&mut self.debt, amount, "debt");
        if self.debt == 0 && amount > 0 {
            sink.events.push(EventKind::Repaid { lineage: self.key.clone() });
        }
    }

    /// Credits an amount that was held on a closed account. It repays debt first. Within the same epoch, what fits then moves
    /// to the current account. The rest is forfeited on the closed account.
    pub(crate) fn credit_closed(
        &mut self,
        closed: &mut Account,
        amount: u128,
        booked_at_ms: u64,
        sink: &mut LineageOutput,
    ) {
        let same_epoch = self.is_in_running_epoch(closed.number);
        let repaid = amount.min(self.debt);
        if repaid > 0 {
            closed.columns.overdraft_repaid.increase(repaid);
            if same_epoch {
                self.past_debt.decrease(repaid as i128);
            }
            self.lower_debt(repaid, sink);
        }
        let left = amount.minus(repaid);
        let moved = if same_epoch { left.min(self.room()) } else { 0 };
        closed.columns.carried_forward.increase(moved);
        closed.columns.forfeited.increase(left.minus(moved));
        if moved > 0 {
            self.credit(moved, Source::MovedIn, sink);
        }
        if !same_epoch {
            self.return_earlier_credits(closed.epoch_start_ms, booked_at_ms, left, sink);
        }
    }
}

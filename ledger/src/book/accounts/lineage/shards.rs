//! Moves amounts between a lineage and emergency shards.

use crate::answer::{Reason, Tier};
use crate::book::accounts::lineage::credit::Source;
use crate::book::accounts::lineage::{LineageOutput, take};
use crate::book::reservations::judge::tier_after_using;
use crate::exact::Exact;
use crate::record::{Account, LimitKind, Lineage};

/// How one leg of a shard ends: `allocated` + `over` = `back` + what stays used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ShardLegEnd {
    /// The amount of the leg.
    pub(crate) allocated: u128,
    /// The part that comes back.
    pub(crate) back: u128,
    /// What was used beyond `allocated`.
    pub(crate) over: u128,
    /// When the shard's usage was booked, if it has ended before, ms.
    pub(crate) booked_at_ms: u64,
}

impl Lineage {
    /// What open shards hold of the running epoch. 0 for a bucket, where a shard's amount counts as used.
    pub(crate) fn in_open_shards(&self) -> u128 {
        if self.kind == LimitKind::Bucket { 0 } else { self.in_shards }
    }

    /// The largest amount that the lineage can give to a gateway's shard now, and the reason for this bound.
    ///
    /// A total or a cap gives all shards together `share_percent` of what is left; a bucket gives half of what is available. A
    /// limit past its degrade threshold gives nothing: current requests go first.
    pub(crate) fn max_shard_amount(&self, share_percent: u8) -> (u128, Reason) {
        if self.is_unlimited() {
            return (u128::MAX, Reason::Spent);
        }
        let available = self.current.columns.available;
        if self.debt > 0 {
            return (0, Reason::Debt);
        }
        if tier_after_using(self, 0) == Tier::DegradedHeavy {
            return (0, Reason::Spent);
        }
        match self.kind {
            LimitKind::Bucket => (available.div_ceil(2), Reason::Spent),
            LimitKind::Concurrency | LimitKind::Total => {
                let share = available.plus(self.in_shards).times(u128::from(share_percent)) / 100;
                (share.saturating_sub(self.in_shards).min(available), Reason::Held)
            }
        }
    }

    /// Whether shards hold more than twice their share of what is left. Then no shard is extended.
    pub(crate) fn is_over_shared(&self, share_percent: u8) -> bool {
        let counts = self.kind != LimitKind::Bucket && !self.is_unlimited();
        counts && crate::shard::is_over_shared(self.in_shards, self.current.columns.available, share_percent)
    }

    /// Moves an amount to a shard. The caller has checked that it fits. `is_lent`: it may come back.
    pub(crate) fn move_to_shard(&mut self, amount: u128, is_lent: bool) {
        self.take_available(amount);
        self.current.columns.to_shards.increase(amount);
        if is_lent {
            self.in_shards.increase(amount);
        }
    }

    /// Books the end of a leg on the current account.
    pub(crate) fn end_shard_current(&mut self, end: ShardLegEnd, sink: &mut LineageOutput) {
        let ShardLegEnd { allocated, back, over, booked_at_ms } = end;
        let paid_before = self.paid_usage();
        take(&mut self.in_shards, allocated, "in_shards");
        self.current.columns.shards_back.increase(back);
        self.credit(back, Source::Refund, sink);
        self.return_credits(paid_before, booked_at_ms);
        if over > 0 {
            self.charge(over, sink);
        }
    }

    /// Books the end of a leg on a closed account of the lineage. What comes back is credited like a late refund.
    pub(crate) fn end_shard_closed(
        &mut self,
        closed: &mut Account,
        end: ShardLegEnd,
        sink: &mut LineageOutput,
    ) {
        let ShardLegEnd { allocated, back, over, booked_at_ms } = end;
        let paid_before = self.paid_usage();
        if self.is_in_running_epoch(closed.number) {
            take(&mut self.in_shards, allocated, "in_shards");
            self.past_used.decrease(back as i128);
        }
        closed.columns.shards_back.increase(back);
        self.credit_closed(closed, back, booked_at_ms, sink);
        self.return_credits(paid_before, booked_at_ms);
        if over > 0 {
            self.charge_closed(closed, over, sink);
        }
    }
}

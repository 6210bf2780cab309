//! How reservations, emergency shards and operators change one balance in the tally.

use holdfast_ledger::answer::Tier;
use holdfast_ledger::ids::AdjustmentId;

use super::Balance;
use super::balance::{Boost, Shape};
use crate::facts::Rule;

impl Balance {
    /// Holds an amount.
    pub fn hold(&mut self, amount: u64) {
        let amount = i128::from(amount);
        self.take_level(amount);
        self.used += amount;
        self.held += amount;
    }

    /// Ends a hold from `stretch`, of which `spent` was used.
    pub fn end(&mut self, stretch: u32, held: u64, spent: u64) {
        let before = self.available();
        if stretch >= self.epoch_first {
            self.held -= i128::from(held);
        }
        self.book(stretch, i128::from(held), i128::from(spent), before, u64::MAX);
    }

    /// The amount in shards that may still return. For a bucket this is 0, since it counts as used and refills.
    pub(super) fn in_shards(&self) -> i128 {
        if self.shape == Shape::Bucket { 0 } else { self.lent }
    }

    /// The most that a shard can get now, from the plan's share of the remaining capacity.
    pub(super) fn most_for_shard(&self, share: u8) -> u64 {
        if self.is_unlimited() {
            return u64::MAX;
        }
        let available = self.available();
        // A balance that is in debt or nearly used up lends nothing. A bucket lends half of its level. For other
        // limits, all shards together get at most `share` percent of the remaining capacity.
        let most = match self.shape {
            _ if self.debt > 0 || self.find_tier(true, 0) == Tier::DegradedHeavy => 0,
            Shape::Bucket => (available + 1) / 2,
            Shape::Slots | Shape::Total => {
                let share = (available + self.lent) * i128::from(share) / 100;
                (share - self.lent).clamp(0, available)
            }
        };
        u64::try_from(most).unwrap_or(0)
    }

    /// Whether shards have more than twice the plan's share of the remaining capacity.
    pub(super) fn is_over_lent(&self, share: u8) -> bool {
        let left = self.available() + self.lent;
        self.shape != Shape::Bucket && !self.is_unlimited() && self.lent * 100 > 2 * i128::from(share) * left
    }

    /// Gives an amount to a shard.
    pub(super) fn lend(&mut self, amount: u64) {
        let amount = i128::from(amount);
        self.take_level(amount);
        self.used += amount;
        self.lent += amount;
    }

    /// Ends a shard's amount from `stretch`, of which `used` does not return.
    pub(super) fn end_lent(&mut self, stretch: u32, lent: u64, used: u64) {
        let before = self.available();
        if stretch >= self.epoch_first {
            self.lent -= i128::from(lent);
        }
        self.book(stretch, i128::from(lent), i128::from(used), before, u64::MAX);
    }

    /// Corrects the usage of a hold from `stretch`, from `before` to `actual`. A total's usage does not fall below 0.
    pub fn correct(&mut self, stretch: u32, before: u64, actual: u64, booked_ms: u64) {
        let paid_before = self.paid();
        let before = i128::from(before);
        let is_running_total = self.shape == Shape::Total && stretch >= self.epoch_first;
        let least = if is_running_total { before - self.settled_usage() } else { 0 };
        let available = self.available();
        self.book(stretch, before, i128::from(actual).max(least), available, booked_ms);
        self.unpay(paid_before, booked_ms);
    }

    /// Replaces the amount `held` with the amount `spent`. `before` is what was available before this change.
    fn book(&mut self, stretch: u32, held: i128, spent: i128, before: i128, booked_ms: u64) {
        let same_epoch = stretch >= self.epoch_first;
        if same_epoch {
            self.used += spent - held;
        }
        if spent <= held {
            self.give_back(held - spent, stretch, same_epoch, booked_ms);
        } else {
            self.overrun(spent - held, before, stretch, same_epoch);
        }
    }

    /// Returns an unused amount. If its epoch has ended, the amount can only repay debt and return credits.
    fn give_back(&mut self, amount: i128, stretch: u32, same_epoch: bool, booked_ms: u64) {
        if stretch == self.stretch {
            self.credit(amount);
            return;
        }
        // The debt of the hold's own lineage is repaid first.
        let repaid = amount.min(self.debt);
        self.debt -= repaid;
        if same_epoch {
            self.epoch_debt -= repaid;
            self.credit(amount - repaid);
        } else {
            self.unpay_earlier(|_, first| stretch >= first, amount - repaid, booked_ms);
        }
    }

    /// Books usage beyond a hold. The available capacity pays first, and the rest stays as debt.
    fn overrun(&mut self, over: i128, available: i128, stretch: u32, same_epoch: bool) {
        if stretch == self.stretch {
            if self.is_unlimited() {
                return;
            }
            let taken = over.min(available);
            self.take_level(taken);
            self.debt += over - taken;
            self.epoch_debt += over - taken;
            return;
        }
        self.debt += over;
        if same_epoch {
            self.epoch_debt += over;
        }
        let pays = if self.is_unlimited() { over } else { over.min(available) };
        self.take_level(pays);
        self.repay(pays);
    }

    /// An operator grants capacity in the current epoch. False: the limit does not support grants.
    pub fn grant_more(&mut self, amount: u64) -> bool {
        match self.rule {
            Some(Rule::Bucket { .. }) => self.credit(i128::from(amount)),
            Some(Rule::Period { .. } | Rule::Slots { .. }) => {
                self.net += i128::from(amount);
                self.repay(i128::from(amount));
            }
            Some(Rule::Unlimited { .. }) | None => return false,
        }
        true
    }

    /// An operator takes capacity from the current epoch. False: it has less, or the limit does not support this.
    pub fn take_away(&mut self, amount: u64) -> bool {
        let amount = i128::from(amount);
        match self.boosted_rule() {
            Some(Rule::Bucket { .. }) => self.level -= amount.min(self.level),
            Some(Rule::Period { limit, .. } | Rule::Slots { limit }) => {
                if amount > self.plain_allowance(limit) {
                    return false;
                }
                self.net -= amount;
            }
            Some(Rule::Unlimited { .. }) | None => return false,
        }
        true
    }

    /// An operator charges usage. False: the limit counts slots, which are never used up.
    pub fn charge(&mut self, amount: u64) -> bool {
        if self.rule.is_none() || self.shape == Shape::Slots {
            return false;
        }
        let before = self.available();
        self.book(self.stretch, 0, i128::from(amount), before, u64::MAX);
        true
    }

    /// An operator corrects usage. False: less was used, or the limit is not a total.
    pub fn take_back(&mut self, amount: u64) -> bool {
        let amount = i128::from(amount);
        if self.rule.is_none() || self.shape != Shape::Total || amount > self.settled_usage() {
            return false;
        }
        let paid_before = self.paid();
        self.used -= amount;
        self.credit(amount);
        self.unpay(paid_before, u64::MAX);
        true
    }

    /// An operator takes back usage of the epoch with this start. After the epoch, it only repays debt. False: nothing changes.
    pub(super) fn reverse(&mut self, epoch_start_ms: u64, amount: u64, booked_ms: u64, now_ms: u64) -> bool {
        let paid_before = self.paid();
        let whole = i128::from(amount);
        let runs =
            self.epoch_start_ms == epoch_start_ms && self.epoch_end_ms.is_none_or(|end_ms| now_ms < end_ms);
        let is_running = runs && self.shape == Shape::Total;
        let amount = i128::from(amount).min(if is_running { self.settled_usage().max(0) } else { self.debt });
        if is_running {
            self.used -= amount;
            self.credit(amount);
            self.unpay(paid_before, booked_ms);
        } else {
            self.debt -= amount;
            self.unpay_earlier(|start_ms, _| start_ms == epoch_start_ms, whole - amount, booked_ms);
        }
        amount > 0
    }

    /// An operator sets the usage of the current epoch. Returns the amount that was charged for it; `None`: the limit is not a total.
    pub fn set_used(&mut self, used: u64) -> Option<u64> {
        if self.rule.is_none() || self.shape != Shape::Total {
            return None;
        }
        let more = i128::from(used) - self.settled_usage();
        match u64::try_from(more) {
            Ok(more) => self.charge(more).then_some(more),
            Err(_) => self.take_back(u64::try_from(-more).ok()?).then_some(0),
        }
    }

    /// An operator's boost begins. False: its end has passed, or the limit does not support boosts.
    pub fn begin_boost(&mut self, id: AdjustmentId, amount: u64, until_ms: u64, now_ms: u64) -> bool {
        if until_ms <= now_ms || self.is_unlimited() || self.rule.is_none() {
            return false;
        }
        self.boosts.push(Boost { id, amount, until_ms });
        if self.shape != Shape::Bucket {
            self.repay(i128::from(amount));
        }
        true
    }

    /// An operator ends a boost. False: the boost is not active, or its limit is removed.
    pub fn end_boost(&mut self, id: AdjustmentId) -> bool {
        if self.rule.is_none() {
            return false;
        }
        let running = self.boosts.len();
        let before = self.before_boosts_end();
        self.boosts.retain(|boost| boost.id != id);
        self.remove_boost_capacity(before);
        self.boosts.len() < running
    }

    /// The settled usage of the current epoch.
    pub(super) fn settled_usage(&self) -> i128 {
        self.used - self.held - self.in_shards()
    }

    fn take_level(&mut self, amount: i128) {
        if let Some(Rule::Bucket { .. }) = self.rule {
            self.level -= amount;
        }
    }
}

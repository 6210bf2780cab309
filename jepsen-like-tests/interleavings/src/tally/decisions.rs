//! Predicts whether one balance of the tally admits a request, and in which quota tier.

use holdfast_ledger::answer::{Reason, Tier};

use super::Balance;
use crate::facts::Rule;

/// Default thresholds of a total, in percent, with the tier that begins at each.
pub(super) const LADDER: [(u8, Tier); 2] = [(80, Tier::DegradedLight), (95, Tier::DegradedHeavy)];

impl Balance {
    /// The decision on a request for an amount; `None`: the request does not have this unit.
    pub fn judge(&self, amount: Option<u64>) -> Result<(), Reason> {
        let requested = i128::from(amount.unwrap_or(0));
        let available = self.available();
        let capacity_max = match self.boosted_rule() {
            Some(Rule::Bucket { burst, .. }) => i128::from(burst),
            Some(Rule::Period { limit, carry_over, .. }) => {
                (i128::from(limit) + i128::from(carry_over) + self.lasting()).max(self.allowance(limit))
            }
            Some(Rule::Slots { limit }) => i128::from(limit).max(self.allowance(limit)),
            Some(Rule::Unlimited { .. }) | None => return Ok(()),
        };
        if requested > available && requested > capacity_max {
            return Err(Reason::NeverFits);
        }
        if self.debt > 0 {
            return Err(Reason::Debt);
        }
        if requested <= available {
            return Ok(());
        }
        // The reason is `Held` if the request would fit after all holds and emergency shards have returned.
        Err(if requested <= available + self.held + self.in_shards() { Reason::Held } else { Reason::Spent })
    }

    /// Whether the request would be admitted at a later time, if nothing else happened before.
    pub(super) fn fits_at(&self, amount: Option<u64>, at_ms: u64) -> bool {
        let mut later = self.clone();
        later.advance(at_ms);
        later.judge(amount).is_ok()
    }

    /// A limit that is removed, unlimited or 0 has no thresholds.
    pub(super) fn has_thresholds(&self) -> bool {
        matches!(self.boosted_rule(), Some(Rule::Period { limit, .. }) if self.allowance(limit) > 0)
    }

    /// How much of a total is used, in whole percent. `None`: it has no thresholds.
    pub(super) fn percent_used(&self, with_holds: bool) -> Option<i128> {
        if !self.has_thresholds() {
            return None;
        }
        let Some(Rule::Period { limit, .. }) = self.boosted_rule() else { return None };
        let used = self.used - self.in_shards() - if with_holds { 0 } else { self.held };
        Some((used.max(0) + self.earlier_repaid) * 100 / self.allowance(limit))
    }

    /// The capacity of a total in its current period.
    pub(super) fn epoch_capacity(&self) -> i128 {
        match self.boosted_rule() {
            Some(Rule::Period { limit, .. }) => self.allowance(limit).max(0),
            Some(Rule::Unlimited { .. }) => i128::MAX,
            _ => 0,
        }
    }

    /// The tier after an additional amount.
    pub(super) fn find_tier(&self, with_holds: bool, more: i128) -> Tier {
        let Some(Rule::Period { limit, .. }) = self.boosted_rule() else { return Tier::Normal };
        // A total that gives nothing counts as used up.
        let allowance = self.allowance(limit).max(0);
        let used = self.used - self.in_shards() - if with_holds { 0 } else { self.held };
        let used = (used.max(0) + more + self.earlier_repaid) * 100;
        let reached = LADDER.iter().rev().find(|(percent, _)| used >= allowance * i128::from(*percent));
        reached.map_or(Tier::Normal, |(_, tier)| *tier)
    }
}

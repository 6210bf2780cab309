//! Predicts what rates hold if a gateway sends `rate_tokens`. In the worlds, every bucket of tokens is fast enough to be a
//! rate.

use holdfast_ledger::Unit;

use super::balance::Shape;
use super::lineages::Lineage;
use super::{LineageIndex, Tally};
use crate::facts::Rule;

impl Lineage {
    pub(super) fn is_rate(&self) -> bool {
        self.unit == Unit::Tokens
            && self.balance.as_ref().is_some_and(|balance| balance.shape == Shape::Bucket)
    }
}

impl Tally {
    /// Whether a lineage takes the `rate_tokens` of the command that is being judged.
    pub(super) fn takes_rate_tokens(&self, index: LineageIndex) -> bool {
        self.options.rate_tokens.is_some() && self.lineages.at(index).is_rate()
    }

    /// What each rate among the lineages of a request holds. `None`: the command has no `rate_tokens`.
    pub(super) fn predict_rate_hold(&self, indexes: impl Iterator<Item = LineageIndex>) -> Option<u64> {
        let mut held = self.options.rate_tokens?;
        for row in indexes.map(|index| self.lineages.at(index)).filter(|row| row.is_rate()) {
            if let Some(Rule::Bucket { burst, .. }) =
                row.balance.as_ref().and_then(|balance| balance.boosted_rule())
            {
                held = held.min(burst);
            }
        }
        Some(held.max(1))
    }
}

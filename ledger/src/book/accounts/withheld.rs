//! Keeps a budget from getting the same usage back twice.
//!
//! An operator may remove usage that a correction, or the late report of a shard, returns once more. The book cannot tell whose usage
//! the operator has removed. So it *withholds* only the part that would take the usage of the running epoch below 0.

use crate::book::Book;
use crate::exact::Exact;
use crate::record::{Leg, LimitKind};
use crate::rules::WITHHELD_RETURNS;

/// What one command has withheld: the row index of each lineage, and the amount.
pub(crate) struct Withheld(Vec<(u32, u64)>);

impl Withheld {
    pub(crate) const NONE: Withheld = Withheld(Vec::new());

    /// The amount that was withheld from a leg.
    pub(crate) fn on(&self, leg: &Leg) -> u64 {
        self.0.iter().find(|(lineage, _)| *lineage == leg.lineage).map_or(0, |(_, amount)| *amount)
    }
}

impl Book {
    /// The part of an amount that the settled usage of a budget's running epoch can be lowered by.
    pub(crate) fn clamp_to_settled(&self, row_index: u32, amount: u64) -> u64 {
        let lineage = self.lineages.get(row_index);
        let settled = lineage.settled_usage(self.held_on_earlier_accounts(row_index, lineage));
        settled.clamp(0, amount.into()) as u64
    }

    /// Decides what to withhold of the settled usage that returns to a leg. Adds it to `withheld`, and returns it.
    pub(crate) fn withhold(&self, leg: &Leg, returned: u64, withheld: &mut Withheld) -> u64 {
        let lineage = self.lineages.get(leg.lineage);
        let is_running_budget = lineage.kind == LimitKind::Total && lineage.is_in_running_epoch(leg.account);
        if !is_running_budget || self.header.rules_version < WITHHELD_RETURNS {
            return 0;
        }
        let amount = returned.minus(self.clamp_to_settled(leg.lineage, returned));
        if amount > 0 {
            withheld.0.push((leg.lineage, amount));
        }
        amount
    }
}

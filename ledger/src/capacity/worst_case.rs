//! What a gateway says about a request of unknown size, and what the request's budgets then hold.
//!
//! Such a request states no maximum for its answer, or links to a prompt that the gateway cannot measure. Its own amounts are only
//! an estimate. `book/reservations/budgets.rs` has the rule.

use crate::answer::LegReceipt;
use crate::unit::Amounts;

/// The most that a request may use. Each case is at least the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorstCase {
    /// With its longest prompt, and the estimated answer.
    pub prompt: Amounts,
    /// With that prompt, and the longest answer if the gateway adds a maximum.
    pub capped: Amounts,
    /// With that prompt, and the longest answer if it is sent unchanged.
    pub uncapped: Amounts,
    /// Whether the request has waited for a budget. Others probably wait behind it.
    pub has_waited: bool,
}

/// What the budgets of a running request hold in place of its reserved amounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BudgetHold {
    /// For each unit that a finite budget counts. Never less than what is reserved.
    pub amounts: Amounts,
    /// Whether the gateway must add a maximum that keeps the request within `amounts`.
    pub needs_maximum: bool,
    /// Whether the request runs unchanged although its worst case is more than `amounts`.
    pub may_be_exceeded: bool,
}

impl BudgetHold {
    /// What a leg holds. `None`: it is on no budget, and holds what is reserved.
    pub fn find_amount_on(&self, leg: &LegReceipt) -> Option<u64> {
        leg.epoch_start_ms.and(self.amounts.get(leg.unit))
    }

    /// The hold with at most these amounts. `None` if the request then runs like one of known size.
    pub(crate) fn lower_to(self, most: &Amounts, reserved: &Amounts) -> Option<BudgetHold> {
        let amounts = self.amounts.capped_at(most);
        (self.may_be_exceeded || amounts.capped_at(reserved) != amounts)
            .then_some(BudgetHold { amounts, ..self })
    }
}

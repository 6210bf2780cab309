//! The command `LowerHold` returns a part of what a started reservation holds, without ending it. Afterwards the
//! reservation behaves as if it had been reserved with the lower amounts.

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::book::{Book, BookReservation, MissingEpochBounds};
use crate::capacity::BudgetHold;
use crate::exact::Exact;
use crate::ids::{OperationId, ReservationId, TenantId};
use crate::rules::{BUDGET_HOLDS, LOWERED_HOLDS, Need, needs_version};
use crate::unit::{Amounts, Unit};

/// See [`Command::LowerHold`](crate::Command::LowerHold).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LowerHold {
    /// The reservation.
    pub id: ReservationId,
    /// The operation that was bound at start.
    pub operation: OperationId,
    /// The most that stays held, per unit; 0 is allowed. A unit that is absent here, or was not reserved, does not change.
    pub amounts: Amounts,
    /// What a [`BudgetHold`] may keep, in the units in which that is more than `amounts`.
    pub on_budgets: Amounts,
    /// See [`Command::caller`](crate::Command::caller).
    pub caller: Option<TenantId>,
}

impl LowerHold {
    pub(super) fn need(&self) -> Option<Need> {
        if self.on_budgets.is_empty() {
            needs_version(LOWERED_HOLDS, "lowering a hold")
        } else {
            needs_version(BUDGET_HOLDS, "a lowered hold with `on_budgets`")
        }
    }
}

impl Book {
    pub(super) fn apply_lower_hold(&mut self, lower: &LowerHold) -> Result<CommandOutcome, Refusal> {
        let (row_index, mut row) = self.require_reservation(lower.id)?;
        self.check_operation(&row, &lower.operation)?;
        let state = self.current_state(&row);
        if state != State::Started {
            return Err(Refusal::WrongState { state });
        }
        let lowered = row.reserved.capped_at(&lower.amounts);
        let on_budgets = lower.amounts.raised_to(&lower.on_budgets);
        let budget_hold = row.budget_hold().and_then(|hold| hold.lower_to(&on_budgets, &lowered));
        self.lower_legs(row_index, &mut row, lowered, budget_hold)?;
        Ok(CommandOutcome::Reservation(row_index))
    }

    /// Makes the budgets of an open reservation hold only what is reserved.
    pub(crate) fn end_budget_hold(
        &mut self,
        row_index: u32,
        row: &mut BookReservation,
    ) -> Result<(), MissingEpochBounds> {
        self.lower_legs(row_index, row, row.reserved, None)
    }

    fn lower_legs(
        &mut self,
        row_index: u32,
        row: &mut BookReservation,
        lowered: Amounts,
        budget_hold: Option<BudgetHold>,
    ) -> Result<(), MissingEpochBounds> {
        if lowered == row.reserved && budget_hold.as_ref() == row.budget_hold() {
            return Ok(());
        }
        let legs_before = self.touch_legs(row)?;
        self.derived.sums.remove_reservation(row);
        if row.budget_hold().is_some() {
            row.extras_mut().budget_hold = budget_hold;
        }
        // The amounts of the legs follow from `reserved`, `rate_tokens` and the hold on budgets.
        if let Some(tokens) = lowered.get(Unit::Tokens)
            && Some(tokens) < row.reserved.get(Unit::Tokens)
        {
            row.rate_tokens = row.rate_tokens.min(tokens);
        }
        row.reserved = lowered;
        self.derived.sums.add_reservation(row);
        for (before, after) in legs_before.iter().zip(row.held_legs()) {
            if after.amount < before.amount {
                self.return_part_of_leg(row.id, before, before.amount.minus(after.amount));
            }
        }
        self.reservations.replace_open(row_index, row);
        Ok(())
    }
}

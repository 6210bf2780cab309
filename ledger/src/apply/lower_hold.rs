//! The command `LowerHold` returns a part of what a started reservation holds, without ending it. Afterwards the
//! reservation behaves as if it had been reserved with the lower amounts.

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::book::Book;
use crate::exact::Exact;
use crate::ids::{OperationId, ReservationId};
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
        if lowered == row.reserved {
            return Ok(CommandOutcome::Reservation(row_index));
        }
        let legs_before = self.touch_legs(&row)?;
        self.derived.sums.remove_reservation(&row);
        // The amounts of the legs follow from `reserved` and `rate_tokens`.
        if let Some(tokens) = lowered.get(Unit::Tokens)
            && Some(tokens) < row.reserved.get(Unit::Tokens)
        {
            row.rate_tokens = row.rate_tokens.min(tokens);
        }
        row.reserved = lowered;
        self.derived.sums.add_reservation(&row);
        for (before, after) in legs_before.iter().zip(row.held_legs()) {
            if after.amount < before.amount {
                self.return_part_of_leg(row.id, before, before.amount.minus(after.amount));
            }
        }
        self.reservations.replace_open(row_index, &row);
        Ok(CommandOutcome::Reservation(row_index))
    }
}

//! The command `Start` records that the work of a reservation begins: RESERVED → STARTED. It stores the id of the
//! operation, which the settlement must name too.

use crate::answer::{Refusal, State};
use crate::apply::CommandOutcome;
use crate::apply::shortcuts::Shortcuts;
use crate::book::{Book, BookReservation};
use crate::command::Start;
use crate::limits::ATTEMPT_DEADLINE_MS;
use crate::plan::Level;
use crate::rules::ATTEMPT_DEADLINES;
use crate::unit::Unit;

impl Book {
    pub(super) fn apply_start(
        &mut self,
        start: &Start,
        shortcuts: &mut Shortcuts,
    ) -> Result<CommandOutcome, Refusal> {
        // The previous command was the reserve for this id. It left its row here, so that the row is stored only once.
        if let Some(mut row) = shortcuts.unstored.take() {
            self.bind_operation(&mut row, start);
            self.store_new_reservation(&row);
            return Ok(shortcuts.answer_with_receipt(&row, self.header.clock_ms));
        }
        let (row_index, mut row) = self.require_reservation(start.id)?;
        let state = self.current_state(&row);
        if let Some(bound) = &row.operation {
            if *bound == start.operation {
                return Ok(CommandOutcome::Reservation(row_index));
            }
            return Err(Refusal::Conflict { state });
        }
        if state != State::Reserved {
            return Err(Refusal::WrongState { state });
        }
        self.cancel_reservation_timer(row_index, &row);
        self.derived.sums.remove_reservation(&row);
        self.bind_operation(&mut row, start);
        self.derived.sums.add_reservation(&row);
        self.derived.tally.decrement(State::Reserved);
        self.derived.tally.increment(State::Started);
        self.reservations.put(row_index, &row);
        self.schedule_reservation_timer(row_index, &row);
        Ok(shortcuts.answer_with_receipt(&row, self.header.clock_ms))
    }

    fn bind_operation(&self, row: &mut BookReservation, start: &Start) {
        let now_ms = self.header.clock_ms;
        let mut deadline_ms = self.find_admitted_route(row).map_or(0, |route| route.usage_deadline_ms);
        if self.has_attempt_deadline(row) {
            deadline_ms = deadline_ms.min(ATTEMPT_DEADLINE_MS);
        }
        row.operation = Some(start.operation.clone());
        row.started_at_ms = now_ms;
        row.expires_at_ms = now_ms.saturating_add(deadline_ms);
        row.state = State::Started;
    }

    /// Whether [`ATTEMPT_DEADLINE_MS`] bounds the usage deadline of a reservation.
    pub(super) fn has_attempt_deadline(&self, row: &BookReservation) -> bool {
        // All limits of upstreams are global, so the legs rule out most other reservations before their names are read.
        self.header.rules_version >= ATTEMPT_DEADLINES
            && row.hold.legs.iter().any(|leg| leg.unit == Unit::Slots && leg.level == Level::Global)
            && row.hold.named.upstream().is_some()
    }
}

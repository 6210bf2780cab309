//! Renew: extend the hold TTL of a RESERVED reservation or the usage deadline of a STARTED one.

use crate::answer::{Refusal, State};
use crate::apply::{CommandOutcome, invalid};
use crate::book::Book;
use crate::command::Renew;
use crate::limits::ATTEMPT_DEADLINE_MS;

impl Book {
    pub(super) fn apply_renew(&mut self, renew: &Renew) -> Result<CommandOutcome, Refusal> {
        let (row_index, mut row) = self.require_reservation(renew.id)?;
        if renew.extend_ms == 0 {
            return Err(invalid("extend_ms", "must be at least 1"));
        }
        let state = self.current_state(&row);
        let route = self.find_admitted_route(&row);
        let mut extend_ms = renew.extend_ms;
        let most_ms = match state {
            State::Reserved => route.map(|route| route.hold_ttl_ms_max),
            // The route's maximum does not bind such an attempt. A refused renewal would free slots that are in use.
            State::Started if self.has_attempt_deadline(&row) => {
                extend_ms = extend_ms.min(ATTEMPT_DEADLINE_MS);
                None
            }
            State::Started => route.map(|route| route.usage_deadline_ms_max),
            state => return Err(Refusal::WrongState { state }),
        };
        if let Some(most_ms) = most_ms.filter(|most_ms| extend_ms > *most_ms) {
            return Err(invalid("extend_ms", format!("is over the route's maximum of {most_ms} ms")));
        }
        let until_ms = self.header.clock_ms.saturating_add(extend_ms);
        if until_ms > row.expires_at_ms {
            self.cancel_reservation_timer(row_index, &row);
            row.expires_at_ms = until_ms;
            self.reservations.put(row_index, &row);
            self.schedule_reservation_timer(row_index, &row);
        }
        Ok(CommandOutcome::Reservation(row_index))
    }
}

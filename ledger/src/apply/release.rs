//! The command `Release` cancels a reservation that has not started, and returns its amounts. A release can arrive
//! before its reserve. The ledger then stores a tombstone for the id, so that the late reserve holds nothing.

use crate::answer::{Answer, Refusal, State};
use crate::apply::CommandOutcome;
use crate::book::{Book, Ceiling, IdRow};
use crate::command::Release;
use crate::ids::{ReservationId, TenantId};
use crate::record::Tombstone;
use crate::unit::Amounts;
use crate::usage::Details;

impl Book {
    pub(super) fn apply_release(&mut self, release: &Release) -> Result<CommandOutcome, Refusal> {
        let row_index = match self.find_by_id(release.id) {
            Some(IdRow::Reservation(row_index)) => row_index,
            Some(IdRow::Tombstone(_)) => return Ok(Answer::Tombstone { id: release.id }.into()),
            None => return self.leave_tombstone(release.id, release.caller.as_ref()),
        };
        let mut row = self.reservations.get(row_index);
        match self.current_state(&row) {
            State::Reserved | State::Expiring => {
                let legs = self.touch_legs(&row)?;
                self.end_legs(release.id, &legs, &Amounts::NONE);
                Ok(self.end_reservation(
                    row_index,
                    &mut row,
                    State::Released,
                    Amounts::NONE,
                    Amounts::NONE,
                    &Details::NONE,
                ))
            }
            State::Released => Ok(CommandOutcome::Reservation(row_index)),
            state => Err(Refusal::WrongState { state }),
        }
    }

    /// Leaves a tombstone, so that a reserve that arrives later is answered with RELEASED.
    fn leave_tombstone(
        &mut self,
        id: ReservationId,
        tenant: Option<&TenantId>,
    ) -> Result<CommandOutcome, Refusal> {
        self.check_id_is_fresh(id)?;
        self.check_ceiling(Ceiling::Reservations, tenant)?;
        let forget_at_ms = self.forget_at_ms(id.time_ms());
        let row_index = self.tombstones.insert(Tombstone {
            id,
            tenant: tenant.cloned(),
            at_ms: self.header.clock_ms,
            forget_at_ms,
        });
        self.index_tombstone(row_index);
        Ok(Answer::Tombstone { id }.into())
    }
}

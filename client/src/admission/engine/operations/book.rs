//! Settles requests that run elsewhere. Envoy asks whether a request may run and never reports its end, so its usage is booked
//! when it is admitted.

use holdfast_proto::ledger::ids::OperationId;

use super::record::Record;
use super::{JournalEntry, Operations};
use crate::admission::engine::reports::envoy_operation;
use crate::core::OperationEnd;
use crate::usage::Details;
use crate::{Amounts, Reservation, ReservationId};

impl Operations {
    /// Settles a reservation with the used amounts, which may be more than it holds. If the ledger does not confirm this in time,
    /// the journal keeps it and the reconciler repeats it.
    pub async fn book(
        &self,
        reservation: Reservation,
        operation: OperationId,
        used: Amounts,
        details: Details,
    ) {
        // From here on the journal ensures that the reservation ends, so dropping it must not release it.
        let id = reservation.detach().id;
        let record = Record { details, ..Record::new(&operation, Some(OperationEnd::used(used))) };
        self.write_and_end(self.track(id, record)).await;
    }

    /// Ends a hold that Envoy has never learned of, whether its start has arrived or not.
    pub async fn cancel_envoy_hold(&self, id: ReservationId) {
        let Some(operation) = envoy_operation() else { return };
        self.write_and_end(self.track(id, Record::new(&operation, Some(OperationEnd::unused())))).await;
    }

    /// Writes a record that has its end already, and tells the ledger.
    pub(super) async fn write_and_end(&self, mut entry: JournalEntry) {
        // Tell the ledger even if the journal fails: the gateway then stops, and nothing else would report this usage.
        let written = self.journal.put(entry.id, &entry.record).await;
        if self.try_to_end(entry.id, &mut entry.record).await.is_over() && written.is_ok() {
            self.remove_entry(&mut entry).await;
        }
    }
}

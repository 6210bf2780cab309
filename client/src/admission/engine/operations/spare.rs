//! Keeps one *spare* operation written to the journal in advance. Every operation must be on disk before it starts, so
//! the request that takes the spare one does not wait for a disk sync.
//!
//! The first record of an operation has only an id and a name, which do not depend on the request. After a crash, the reconciler
//! closes the spare id, as it does with every announced id whose reserve was not sent.

use std::sync::Arc;

use holdfast_proto::ledger::ids::OperationId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Operations;
use super::record::Record;
use crate::ReservationId;
use crate::admission::engine::limits::SPARE_OPERATION_AGE_MAX;
use crate::admission::engine::settings::operation_id;

#[derive(Default)]
pub(super) struct SpareOperation {
    /// The spare operation, once its record is synced to disk.
    ready: Mutex<Option<(ReservationId, OperationId)>>,
    /// Wakes `keep_spare` when it should write a spare operation.
    on_wanted: Notify,
    /// Wakes `keep_spare` when a request has taken the spare operation.
    on_taken: Notify,
}

impl SpareOperation {
    pub(super) fn take(&self) -> Option<(ReservationId, OperationId)> {
        self.ready.lock().take().inspect(|_| self.on_taken.notify_one())
    }
}

impl Operations {
    /// A new id, and the name of its operation.
    pub(super) fn new_operation(&self, gateway: &str) -> Option<(ReservationId, OperationId)> {
        let id = ReservationId::from_parts(self.client.ledger_ms(), rand::random());
        Some((id, operation_id(gateway, id).ok()?))
    }

    /// Asks for a spare operation for the next request.
    pub(crate) fn request_spare(&self) {
        self.spare.on_wanted.notify_one();
    }

    /// Writes a spare operation whenever one is wanted, until `stop` is cancelled. Removes one that no request takes in time.
    pub(crate) async fn keep_spare(self: Arc<Self>, gateway: String, stop: CancellationToken) {
        while stop.run_until_cancelled(self.spare.on_wanted.notified()).await.is_some() {
            let Some((id, name)) = self.new_operation(&gateway) else { return };
            if self.journal.put(id, &Record::new(&name, None)).await.is_err() {
                return;
            }
            *self.spare.ready.lock() = Some((id, name));
            stop.run_until_cancelled(timeout(SPARE_OPERATION_AGE_MAX, self.spare.on_taken.notified())).await;
            if self.spare.ready.lock().take().is_some() {
                self.journal.forget(id).await;
            }
        }
    }
}

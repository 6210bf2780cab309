//! Keeps *spare* operations written to the journal in advance. Every operation must be on disk before it starts, so
//! a request that takes a spare one does not wait for a disk sync. If requests come often, one sync writes several spares.
//!
//! The first record of an operation has only an id and a name, which do not depend on the request. After a crash, the reconciler
//! closes each spare id, as it does with every announced id whose reserve was not sent.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::ledger::ids::OperationId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::Operations;
use super::record::Record;
use crate::ReservationId;
use crate::admission::engine::limits::{SPARE_OPERATION_AGE_MAX, SPARE_OPERATIONS_MAX};
use crate::admission::engine::settings::operation_id;

#[derive(Default)]
pub(super) struct SpareOperations {
    /// Those whose records are synced to disk. The lowest id is last, so that later requests get higher ids.
    ready: Mutex<Vec<(ReservationId, OperationId)>>,
    /// Wakes `keep_spares` when it should write spare operations.
    on_wanted: Notify,
    /// Wakes `keep_spares` when a request has taken the last one.
    on_used_up: Notify,
}

impl SpareOperations {
    pub(super) fn take(&self) -> Option<(ReservationId, OperationId)> {
        let mut ready = self.ready.lock();
        let spare = ready.pop()?;
        if ready.is_empty() {
            self.on_used_up.notify_one();
        }
        Some(spare)
    }
}

/// How many spares to write, after `count` of them have lasted for this long. They should be used up well before they are too old.
fn choose_next_count(count: usize, lasted: Duration) -> usize {
    let next = if lasted < SPARE_OPERATION_AGE_MAX / 4 { count * 2 } else { count / 2 };
    next.clamp(1, SPARE_OPERATIONS_MAX)
}

impl Operations {
    /// A new id, and the name of its operation.
    pub(super) fn new_operation(&self, gateway: &str) -> Option<(ReservationId, OperationId)> {
        let id = ReservationId::from_parts(self.client.ledger_ms(), rand::random());
        Some((id, operation_id(gateway, id).ok()?))
    }

    /// Asks for a spare operation for the next request.
    pub(crate) fn request_spare(&self) {
        if self.spares.ready.lock().is_empty() {
            self.spares.on_wanted.notify_one();
        }
    }

    /// Writes spare operations whenever one is wanted, until `stop` is cancelled. Removes those that no request takes in time.
    pub(crate) async fn keep_spares(self: Arc<Self>, gateway: String, stop: CancellationToken) {
        let mut count = 1;
        while stop.run_until_cancelled(self.spares.on_wanted.notified()).await.is_some() {
            let Some(written) = self.write_spares(&gateway, count).await else { return };
            *self.spares.ready.lock() = written;
            let began = Instant::now();
            stop.run_until_cancelled(timeout(SPARE_OPERATION_AGE_MAX, self.spares.on_used_up.notified()))
                .await;

            let unused = std::mem::take(&mut *self.spares.ready.lock());
            // Requests still come, only less often.
            if (1..count).contains(&unused.len()) {
                self.request_spare();
            }
            for (id, _) in unused {
                self.journal.forget(id).await;
            }
            count = choose_next_count(count, began.elapsed());
        }
    }

    /// Returns when all are synced to disk. `None` if the journal has failed or is closed.
    async fn write_spares(&self, gateway: &str, count: usize) -> Option<Vec<(ReservationId, OperationId)>> {
        let mut spares = Vec::with_capacity(count);
        for _ in 0..count {
            let (id, name) = self.new_operation(gateway)?;
            self.journal.queue_put(id, &Record::new(&name, None)).await.ok()?;
            spares.push((id, name));
        }
        self.journal.0.flush().await.ok()?;
        spares.sort_unstable_by_key(|(id, _)| std::cmp::Reverse(*id));
        Some(spares)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_requests_use_up_their_spares_in_time() {
        for (pause_ms, most) in
            [(1, SPARE_OPERATIONS_MAX), (33, SPARE_OPERATIONS_MAX), (200, 4), (499, 2), (1_900, 1)]
        {
            let mut counts = vec![1];
            for round in 0..10 {
                let lasted = Duration::from_millis(pause_ms * counts[round] as u64);
                assert!(lasted < SPARE_OPERATION_AGE_MAX, "{pause_ms} ms: {counts:?}");
                counts.push(choose_next_count(counts[round], lasted));
            }
            assert_eq!(counts.iter().max(), Some(&most), "{pause_ms} ms");
        }
    }
}

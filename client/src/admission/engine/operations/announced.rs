//! An operation is *announced* if the gateway writes it to its journal before it asks for the reservation. The ledger
//! can then reserve and start it in one call, and the gateway can still end it after a crash.
//!
//! `Operations::announce` makes an `AnnouncedOperation`. Its owner sends the reserve, and then does one of these:
//!
//! - `begin`: the request runs now, and its usage is settled later.
//! - `book`: the usage is already known, and is settled now.
//! - `cancel`, or drop: the request does not run. A dropped operation is *given up* by a background task.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_proto::ledger::ids::OperationId;

use super::record::Record;
use super::{JournalEntry, OperationStartError, Operations, RunningOperation};
use crate::admission::engine::limits::UNUSED_ENDINGS_MAX;
use crate::core::{Operation, OperationEnd, OperationStep};
use crate::usage::Details;
use crate::{Amounts, ReservationId, State};

/// An operation that has not run. If this is dropped, a task ends its reservation as unused. If the reserve has not
/// arrived yet, the task blocks its id in the ledger.
pub struct AnnouncedOperation {
    operations: Arc<Operations>,
    name: OperationId,
    entry: JournalEntry,
    /// Whether the ledger may have started the reservation, or may still do so.
    pub(crate) may_be_held: bool,
}

impl Operations {
    /// Whether [`Operations::announce`] will probably take less than `timeout`, and few announced operations are being given up.
    pub(crate) fn can_announce(&self, timeout: Duration) -> bool {
        // Allow for two writes, since a record may have to wait for a write that is already running.
        let is_journal_fast_enough = 2 * self.journal.0.write_time() <= timeout;
        is_journal_fast_enough && self.giving_up.load(Ordering::Relaxed) < UNUSED_ENDINGS_MAX
    }

    /// Takes a spare operation, which was written to the journal in advance, or writes a new one. `None`: there is no
    /// operation, so no reserve may be sent.
    pub async fn announce(self: &Arc<Self>, gateway: &str) -> Option<AnnouncedOperation> {
        let spare = self.spares.take();
        let is_written = spare.is_some();
        let (id, name) = spare.or_else(|| self.new_operation(gateway))?;
        let entry = self.track(id, Record::new(&name, None));
        let announced = AnnouncedOperation { operations: Arc::clone(self), name, entry, may_be_held: false };
        if !is_written {
            self.journal.put(id, &announced.entry.record).await.ok()?;
        }
        Some(announced)
    }
}

impl AnnouncedOperation {
    /// The id of its reservation.
    pub fn id(&self) -> ReservationId {
        self.entry.id
    }

    /// The id of its reservation, and the name of the operation.
    pub fn ids(&self) -> (ReservationId, OperationId) {
        (self.entry.id, self.name.clone())
    }

    /// Makes this a running operation, so that the request may run. Starts the reservation if the reserve has not done so.
    /// `state` is the state of the reservation in the ledger's answer to the reserve.
    pub async fn begin(
        mut self,
        state: State,
        usage_deadline_ms: u64,
    ) -> Result<Box<RunningOperation>, OperationStartError> {
        let (operation, step) = Operation::reserved(self.entry.id, self.name.clone(), state);
        let mut running =
            Box::new(RunningOperation { operation, usage_deadline_ms, entry: self.entry.take() });
        if step == OperationStep::Run {
            return Ok(running);
        }
        let (step, _) =
            self.operations.drive(&mut running, step).await.map_err(OperationStartError::Journal)?;
        running.check_started(step)
    }

    /// Ends the reservation as unused.
    pub(crate) async fn cancel(mut self) {
        let mut entry = self.entry.take();
        entry.record.ended = Some(OperationEnd::unused().into());
        self.operations.write_and_end(entry).await;
    }

    /// Books usage that is already known. `state` is the state of the reservation in the ledger's answer to the reserve.
    pub async fn book(mut self, state: State, used: Amounts, details: Details) {
        let mut entry = self.entry.take();
        let used = OperationEnd::used(used);
        entry.record.details = details;
        // If the reserve has started the reservation, only the settlement is missing.
        if let (operation, OperationStep::Run) = Operation::reserved(entry.id, self.name.clone(), state) {
            // The operation ends at once, so it needs no deadline for renewals.
            let running = Box::new(RunningOperation { operation, usage_deadline_ms: 0, entry });
            self.operations.write_and_settle(running, used).await;
        } else {
            entry.record.ended = Some(used.into());
            self.operations.write_and_end(entry).await;
        }
    }
}

impl Drop for AnnouncedOperation {
    fn drop(&mut self) {
        // `begin`, `book` or `cancel` has taken the entry, so nothing is left to end.
        if self.entry.is_over {
            return;
        }
        let operations = Arc::clone(&self.operations);
        let mut entry = self.entry.take();
        let may_be_held = self.may_be_held;
        entry.record.ended = Some(OperationEnd::unused().into());
        if may_be_held {
            // Queue the end now, so that a flush of the journal right after this drop includes it. The task below
            // writes it too, but may come too late for that flush.
            operations.journal.put_soon(entry.id, &entry.record);
        }
        // Without a runtime the gateway has ended, and its next start reads the journal.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        operations.giving_up.fetch_add(1, Ordering::Relaxed);
        let give_up = async move {
            if may_be_held {
                operations.write_and_end(entry).await;
            } else {
                operations.remove_entry(&mut entry).await;
            }
            operations.giving_up.fetch_sub(1, Ordering::Relaxed);
        };
        self.operations.tasks.spawn_on(give_up, &runtime);
    }
}

//! Operations that are in the journal before their reserve. So the ledger can admit and start them in one step.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_proto::ledger::ids::OperationId;

use super::record::Record;
use super::{Journaled, NotBegun, Operations, Running};
use crate::admission::parts::limits::UNUSED_ENDINGS_MAX;
use crate::core::{Operation, OperationEnd, OperationStep};
use crate::usage::Details;
use crate::{Amounts, ReservationId, State};

/// An operation that has not run. If this is dropped, a task ends the reservation as unused, or closes its id.
pub struct Announced {
    operations: Arc<Operations>,
    name: OperationId,
    kept: Journaled,
    /// Whether the ledger may have started the reservation, or may still do so.
    pub(crate) may_be_held: bool,
}

impl Operations {
    /// Whether [`Operations::announce`] will probably take less than `timeout`, and few announced operations are being given up.
    pub(crate) fn can_announce(&self, timeout: Duration) -> bool {
        // A record may have to wait for the write before its own.
        2 * self.journal.0.write_time() <= timeout
            && self.giving_up.load(Ordering::Relaxed) < UNUSED_ENDINGS_MAX
    }

    /// Takes the spare operation, or writes a new one to the journal. `None`: there is no operation, so no reserve may be sent.
    pub async fn announce(self: &Arc<Self>, gateway: &str) -> Option<Announced> {
        let spare = self.spare.take();
        let is_written = spare.is_some();
        let (id, name) = spare.or_else(|| self.new_operation(gateway))?;
        let kept = self.keep(id, Record::new(&name, None));
        let announced = Announced { operations: Arc::clone(self), name, kept, may_be_held: false };
        if !is_written {
            self.journal.put(id, &announced.kept.record).await.ok()?;
        }
        Some(announced)
    }
}

impl Announced {
    /// The id of its reservation.
    pub fn id(&self) -> ReservationId {
        self.kept.id
    }

    /// The id of its reservation, and its own name.
    pub fn ids(&self) -> (ReservationId, OperationId) {
        (self.kept.id, self.name.clone())
    }

    /// As [`Operations::begin`]. `state`: the state in the answer to the reserve.
    pub async fn begin(mut self, state: State, usage_deadline_ms: u64) -> Result<Box<Running>, NotBegun> {
        let (operation, step) = Operation::reserved(self.kept.id, self.name.clone(), state);
        let mut running = Box::new(Running { operation, usage_deadline_ms, kept: self.kept.take() });
        if step == OperationStep::Run {
            return Ok(running);
        }
        let (step, _) = self.operations.drive(&mut running, step).await.map_err(NotBegun::Journal)?;
        running.unless_refused(step)
    }

    /// Ends the reservation as unused.
    pub(crate) async fn cancel(mut self) {
        let mut kept = self.kept.take();
        kept.record.ended = Some(OperationEnd::unused().into());
        self.operations.write_and_end(kept).await;
    }

    /// As [`Operations::book`]. `state`: the state in the answer to the reserve.
    pub async fn book(mut self, state: State, used: Amounts, details: Details) {
        let (mut kept, used) = (self.kept.take(), OperationEnd::used(used));
        kept.record.details = details;
        if let (operation, OperationStep::Run) = Operation::reserved(kept.id, self.name.clone(), state) {
            self.operations
                .end_to_end(Box::new(Running { operation, usage_deadline_ms: 0, kept }), used)
                .await;
        } else {
            kept.record.ended = Some(used.into());
            self.operations.write_and_end(kept).await;
        }
    }
}

impl Drop for Announced {
    fn drop(&mut self) {
        if self.kept.is_over {
            return;
        }
        let (operations, mut kept, may_be_held) =
            (Arc::clone(&self.operations), self.kept.take(), self.may_be_held);
        kept.record.ended = Some(OperationEnd::unused().into());
        if may_be_held {
            // The task writes this too, but perhaps after the caller's flush.
            operations.journal.put_soon(kept.id, &kept.record);
        }
        // Without a runtime the gateway has ended, and its next start reads the journal.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        operations.giving_up.fetch_add(1, Ordering::Relaxed);
        let give_up = async move {
            match may_be_held {
                true => operations.write_and_end(kept).await,
                false => operations.over(&mut kept).await,
            }
            operations.giving_up.fetch_sub(1, Ordering::Relaxed);
        };
        self.operations.tasks.spawn_on(give_up, &runtime);
    }
}

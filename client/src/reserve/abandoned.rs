//! Ends dropped reservations in the background, best effort.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::answer::State;
use holdfast_proto::ledger::command::{Release, Settle};
use holdfast_proto::ledger::ids::OperationId;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::Command;
use crate::client::{Client, Core};
use crate::core::OperationEnd;
use crate::error::CallError;
use crate::limits::{ABANDONED_AT_ONCE_MAX, ABANDONED_MAX, ABANDONED_PAUSE};
use crate::options::CallOptions;
use crate::reserve::selection::AnswerSelection;

/// The background task of a client. It ends when the last handle is gone and its queue is empty.
#[derive(Debug)]
pub(crate) struct CleanupTask {
    queue: mpsc::Sender<DroppedReservation>,
    /// Dropping this sender stops the retries. The channel carries no values.
    open: watch::Sender<()>,
    task: JoinHandle<()>,
}

/// An id whose reservation nobody will use.
#[derive(Debug)]
struct DroppedReservation {
    id: ReservationId,
    /// The operation that may have been started with the reserve.
    operation: Option<OperationId>,
    /// How that operation has ended.
    end: OperationEnd,
}

impl CleanupTask {
    pub(crate) fn spawn(core: Arc<Core>, options: CallOptions) -> Self {
        let (queue, dropped) = mpsc::channel(ABANDONED_MAX);
        let (open, is_open) = watch::channel(());
        CleanupTask { queue, open, task: tokio::spawn(end_all(core, options, dropped, is_open)) }
    }

    /// Returns false if the queue is full; the hold TTL then ends the reservation if it was not started.
    pub(crate) fn end(&self, id: ReservationId, operation: Option<OperationId>, end: OperationEnd) -> bool {
        self.queue.try_send(DroppedReservation { id, operation, end }).is_ok()
    }

    /// Waits until everything queued is ended.
    pub(crate) async fn close(self) {
        let CleanupTask { queue, open, task } = self;
        drop((queue, open));
        if let Err(error) = task.await {
            tracing::warn!(%error, "the task that releases dropped reservations failed");
        }
    }
}

async fn end_all(
    core: Arc<Core>,
    options: CallOptions,
    mut queue: mpsc::Receiver<DroppedReservation>,
    is_open: watch::Receiver<()>,
) {
    let mut running = FuturesUnordered::new();
    let mut open = true;
    while open || !running.is_empty() {
        tokio::select! {
            dropped = queue.recv(), if open && running.len() < ABANDONED_AT_ONCE_MAX => match dropped {
                Some(dropped) => running.push(end(&core, &options, dropped, is_open.clone())),
                None => open = false,
            },
            Some(()) = running.next() => {}
        }
    }
}

/// Ends a reservation. No TTL ends one that was started, so this is repeated until the ledger answers.
async fn end(
    core: &Core,
    options: &CallOptions,
    dropped: DroppedReservation,
    mut is_open: watch::Receiver<()>,
) {
    // Fails if the client is being closed.
    let mut is_last = is_open.has_changed().is_err();
    loop {
        let error = match try_to_end(core, options, &dropped).await.map_err(CallError::without_access) {
            // The reservation has already ended.
            Ok(()) | Err(CallError::Rejected(_)) => return,
            Err(error) => error,
        };
        let may_succeed_later = matches!(error, CallError::Unavailable(_) | CallError::Unknown(_));
        if dropped.operation.is_none() || !may_succeed_later || is_last {
            let id = dropped.id;
            tracing::warn!(%id, %error, "a dropped reservation could not be ended; if it was not started, its hold TTL ends it");
            return;
        }
        // If the client is closed meanwhile, there is one more attempt.
        is_last = timeout(ABANDONED_PAUSE, is_open.changed()).await.is_ok();
    }
}

/// Releases the reservation. If the ledger refuses because it has started, settles it instead.
async fn try_to_end(
    core: &Core,
    options: &CallOptions,
    dropped: &DroppedReservation,
) -> Result<(), CallError> {
    let id = dropped.id;
    let released = core
        .run(options, None, Command::Release(Release::new(id)).into(), 0, AnswerSelection::changes_only())
        .await;
    if !released.as_ref().is_err_and(is_started) {
        return released.map(drop);
    }
    let Some(operation) = dropped.operation.clone() else { return released.map(drop) };
    let OperationEnd { actual, estimated } = dropped.end;
    let settle = Command::Settle(Settle { estimated, ..Settle::new(id, operation, actual) });
    core.run(options, None, settle.into(), 0, AnswerSelection::changes_only()).await.map(drop)
}

/// Whether a release was refused because the reservation is started, also if its usage deadline has passed since.
fn is_started(error: &CallError) -> bool {
    error
        .failure()
        .is_some_and(|failure| matches!(failure.facts.state, Some(State::Started | State::UsageUnknown)))
}

/// Ends the reservation of an id when it is dropped, unless the call that used the id has ended.
pub(crate) struct UndoGuard<'a> {
    client: &'a Client,
    id: ReservationId,
    /// The operation that the call starts.
    operation: Option<OperationId>,
    armed: bool,
}

impl<'a> UndoGuard<'a> {
    pub(crate) fn new(client: &'a Client, id: ReservationId, operation: Option<OperationId>) -> Self {
        UndoGuard { client, id, operation, armed: true }
    }

    pub(crate) fn disarm(mut self) {
        self.armed = false;
    }
}

impl Drop for UndoGuard<'_> {
    fn drop(&mut self) {
        if self.armed && !self.client.end_later(self.id, self.operation.take()) {
            tracing::warn!(
                id = %self.id,
                "a reserve was dropped before its answer, and the queue of releases is full; its hold TTL ends it if it was not \
                 started"
            );
        }
    }
}

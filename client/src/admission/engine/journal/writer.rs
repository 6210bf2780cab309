//! The thread that writes the journal, in groups of changes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};

use super::JournalError;
use super::entries::Change;
use super::store::Store;
use crate::admission::engine::limits::{JOURNAL_BUSY_INTERVAL, JOURNAL_FORGET_DELAY};

/// Changes for one frame, and the caller that waits for them, if there is one.
pub(super) struct QueuedWrite {
    /// Without any, the caller only waits for the changes before.
    pub(super) changes: [Option<Change>; 2],
    pub(super) written: Option<oneshot::Sender<()>>,
}

/// How fast the disk is.
#[derive(Clone, Copy, Default)]
pub(super) struct WriteTime {
    last: Duration,
    running_since: Option<Instant>,
}

impl WriteTime {
    pub(super) fn longest(self) -> Duration {
        self.running_since.map_or(self.last, |since| self.last.max(since.elapsed()))
    }
}

pub(super) struct Writer {
    store: Store,
    queue: mpsc::Receiver<QueuedWrite>,
    /// The callers whose changes are in the next frame.
    waiting: Vec<oneshot::Sender<()>>,
    write_time: Arc<Mutex<WriteTime>>,
}

impl Writer {
    pub(super) fn new(
        store: Store,
        queue: mpsc::Receiver<QueuedWrite>,
        write_time: Arc<Mutex<WriteTime>>,
    ) -> Self {
        Writer { store, queue, waiting: Vec::new(), write_time }
    }

    /// Writes queued changes until the queue is closed or a write fails.
    pub(super) fn run(mut self, failed: &watch::Sender<Option<JournalError>>) {
        // Only needed for the timeout in `take_group`.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        if let Err(error) = runtime.and_then(|runtime| runtime.block_on(self.write_all())) {
            tracing::error!(%error, "the journal of operations cannot be written; the gateway stops. Check the disk, then start it again");
            // Set before `self` is dropped: the drop wakes the waiting callers, and they read this.
            failed.send_replace(Some(error.into()));
        }
    }

    async fn write_all(&mut self) -> io::Result<()> {
        while self.take_group().await {
            let began = Instant::now();
            let is_busy = self.waiting.len() > 1;
            self.write_time.lock().running_since = Some(began);
            self.store.write()?;
            for written in self.waiting.drain(..) {
                // Fails if the caller has gone, which is fine.
                let _ = written.send(());
            }
            self.store.compact_if_needed()?;
            *self.write_time.lock() = WriteTime { last: began.elapsed(), running_since: None };
            if is_busy {
                // The runtime's timers count whole milliseconds, and this thread has no other task.
                std::thread::sleep(JOURNAL_BUSY_INTERVAL.saturating_sub(began.elapsed()));
            }
        }
        // An empty frame ends the log: see `Store::write`.
        self.store.write()
    }

    /// Takes all changes that have come. If no caller waits for them, waits a moment for others to write together. Returns
    /// false when the queue is closed.
    async fn take_group(&mut self) -> bool {
        let mut next = self.queue.recv().await;
        let is_open = next.is_some();
        let until = Instant::now() + JOURNAL_FORGET_DELAY;
        while let Some(QueuedWrite { changes, written }) = next {
            for change in changes.into_iter().flatten() {
                self.store.add(change);
            }
            self.waiting.extend(written);
            next = if self.store.is_full() {
                None
            } else if self.waiting.is_empty() {
                timeout_at(until, self.queue.recv()).await.ok().flatten()
            } else {
                self.queue.try_recv().ok()
            };
        }
        is_open
    }
}

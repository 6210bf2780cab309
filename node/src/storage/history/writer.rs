//! The thread of the history index. It writes queued batches at a limited rate, and rebuilds a damaged index.
//!
//! After records were lost, the thread refills the index with those that the book still remembers.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread;
use std::time::Instant;

use super::guard::{HistoryError, mark_panics, unmark_panics};
use super::index::{Index, Paths};
use super::pace::WriteRateLimiter;
use super::thread::{HistoryBatch, HistoryConfig, MakeBatch, Message, SharedIndex, TellRetained};
use crate::storage::limits::{HISTORY_RETAINED_INTERVAL, HISTORY_WRITE_RECORDS};

pub(super) struct Writer {
    paths: Paths,
    config: HistoryConfig,
    shared: Arc<SharedIndex>,
    read_retained: TellRetained,
    /// Limits the records written per second.
    pace: WriteRateLimiter,
    /// Whether records are missing that the book may still remember.
    needs_refill: bool,
    /// The earliest time for the next read of the book.
    next_refill_at: Instant,
}

impl Writer {
    pub(super) fn new(
        dir: &Path,
        config: HistoryConfig,
        shared: Arc<SharedIndex>,
        read_retained: TellRetained,
    ) -> Self {
        let pace = WriteRateLimiter::new(config.records_per_second_max, Instant::now());
        Self {
            paths: Paths::new(dir),
            config,
            shared,
            read_retained,
            pace,
            needs_refill: false,
            next_refill_at: Instant::now(),
        }
    }

    pub(super) fn run(mut self, receiver: &Receiver<Message>) {
        // The index is opened only when the first message arrives.
        let Ok(mut message) = receiver.recv() else { return };
        if matches!(message, Message::Stop) {
            return;
        }
        mark_panics(&self.paths.suspect);
        match Index::open(&self.paths, self.config.disk_id) {
            Ok(index) => drop(self.replace_index(Ok(index))),
            // The node replays the log, so records that are still in it come again.
            Err(error) => self.rebuild(&error),
        }

        loop {
            match message {
                Message::Batch { .. } => {
                    if let Some(other) = self.write_queued_batches(message, receiver) {
                        message = other;
                        continue;
                    }
                }
                // `life` is the number of rebuilds at the time of the failure. A failure of an earlier index is
                // ignored.
                Message::Failed { life, error } if life == self.shared.dropped.load(Ordering::Relaxed) => {
                    self.rebuild(&error);
                    self.needs_refill = true;
                }
                Message::Failed { .. } | Message::Wake => {}
                Message::Remove => self.remove_index(),
                Message::Stop => break,
            }
            match self.next(receiver) {
                Some(next) => message = next,
                None => break,
            }
        }

        let last = self.replace_index(Err(HistoryError::Unavailable("the node is stopping".into())));
        if let Ok(index) = last {
            let _ = index.flush();
        }
        unmark_panics(&self.paths.suspect);
    }

    /// Closes the index and deletes its directory, because all its records are too old.
    fn remove_index(&self) {
        drop(self.replace_index(Err(HistoryError::Unavailable("all its records are too old".into()))));
        match std::fs::remove_dir_all(&self.paths.dir) {
            Ok(()) => tracing::info!(
                "the history index is removed, since all its records are older than history.retention_ms"
            ),
            Err(error) => {
                tracing::warn!(%error, "cannot remove the history index, which is no longer needed")
            }
        }
    }

    /// Waits for the next message. If records are missing and nothing is queued, reads them from the book. Does that only
    /// once per [`HISTORY_RETAINED_INTERVAL`], because under a high load the index keeps skipping records.
    fn next(&mut self, receiver: &Receiver<Message>) -> Option<Message> {
        loop {
            self.needs_refill |= self.is_behind_restore();
            if !self.needs_refill {
                return receiver.recv().ok();
            }
            match receiver.recv_timeout(self.next_refill_at.saturating_duration_since(Instant::now())) {
                Ok(message) => return Some(message),
                Err(RecvTimeoutError::Timeout) => self.refill_from_book(),
                Err(RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    /// Whether a snapshot that is ahead of the index has replaced the book since the last call.
    fn is_behind_restore(&self) -> bool {
        let restored = self.shared.restored_index.swap(0, Ordering::Relaxed);
        self.applied_index().is_some_and(|applied| applied < restored)
    }

    /// The last log index whose effects are in the index. `None` if there is no index.
    fn applied_index(&self) -> Option<u64> {
        let index = self.shared.index.read();
        index.as_ref().ok().map(|index| index.meta.applied_index)
    }

    /// Reads the records that the book still remembers.
    fn refill_from_book(&mut self) {
        self.next_refill_at = Instant::now() + HISTORY_RETAINED_INTERVAL;
        self.needs_refill = false;
        let taken =
            (self.read_retained)(&mut |part| self.write(|index| index.add_retained(&part, &self.config)));
        self.handle_write_result(taken.map(|()| true));
    }

    fn write<T>(&self, write: impl FnOnce(&mut Index) -> Result<T, HistoryError>) -> Result<T, HistoryError> {
        match self.shared.index.write().as_mut() {
            Ok(index) => write(index),
            Err(error) => Err(error.clone()),
        }
    }

    /// Handles the result of a write. `Ok(false)` means that records are missing.
    fn handle_write_result(&mut self, whole: Result<bool, HistoryError>) {
        match whole {
            Ok(whole) => self.needs_refill |= !whole,
            // There is no index until the next start.
            Err(HistoryError::Unavailable(_)) => {}
            Err(error) => {
                self.rebuild(&error);
                self.needs_refill = true;
            }
        }
    }

    /// Writes a batch together with the next ones of the queue. Returns a message of another kind, if it meets one.
    fn write_queued_batches(&mut self, first: Message, receiver: &Receiver<Message>) -> Option<Message> {
        let mut batches = Vec::new();
        let mut taken = 0;
        let mut next = Some(first);
        while let Some(Message::Batch { index, records, make }) = next {
            batches.extend(self.make_batch(index, records, make));
            taken += records;
            next = if taken < HISTORY_WRITE_RECORDS { receiver.try_recv().ok() } else { None };
        }
        if !batches.is_empty() {
            let written = self.write(|index| index.add_batches(&batches, &self.config));
            self.handle_write_result(written);
        }
        self.shared.queued.fetch_sub(taken, Ordering::Relaxed);
        self.pace.note_written(batches.iter().map(|batch| batch.records.len()).sum());
        // A refill runs only when the queue is empty. Under steady traffic, that is only now, before the pause.
        if next.is_none() && taken < HISTORY_WRITE_RECORDS {
            self.needs_refill |= self.is_behind_restore();
            if self.needs_refill
                && Instant::now() >= self.next_refill_at
                && !self.shared.stopping.load(Ordering::Relaxed)
            {
                self.refill_from_book();
            }
        }
        while !self.shared.stopping.load(Ordering::Relaxed)
            && let Some(pause) = self.pace.pause(Instant::now(), self.shared.offered.load(Ordering::Relaxed))
        {
            thread::sleep(pause);
        }
        next
    }

    /// Makes a batch, unless the index does not need it or cannot take it.
    fn make_batch(&self, index: u64, records: usize, make: MakeBatch) -> Option<HistoryBatch> {
        match self.applied_index() {
            // The node replays entries that are already in the index.
            Some(applied) if index <= applied => None,
            Some(_) if !self.shared.stopping.load(Ordering::Relaxed) => Some(make()),
            _ => {
                self.shared.left_out.fetch_add(records as u64, Ordering::Relaxed);
                None
            }
        }
    }

    fn replace_index(&self, index: Result<Index, HistoryError>) -> Result<Index, HistoryError> {
        std::mem::replace(&mut *self.shared.index.write(), index)
    }

    /// Drops the index and creates a new one. If that fails, there is no index until the next start.
    fn rebuild(&self, error: &HistoryError) {
        tracing::warn!(%error, "the history index is dropped and begun anew; older history may be missing on this node");
        drop(self.replace_index(Err(HistoryError::Unavailable(
            "the node is rebuilding it; try again later".into(),
        ))));
        let fresh = self.paths.drop_index().and_then(|()| Index::open(&self.paths, self.config.disk_id));
        let fresh = fresh.map_err(|error| {
            tracing::error!(%error, "cannot create a new history index; this node has no history until it is restarted");
            HistoryError::Unavailable(error.to_string())
        });
        // Counted before the new index can be read, so that readers report faults with the right number.
        self.shared.dropped.fetch_add(1, Ordering::Relaxed);
        drop(self.replace_index(fresh));
    }
}

//! The journal: a small key-value store on disk for what a gateway needs after it was killed or the machine lost power,
//! such as the requests that are not settled yet. Each entry belongs to a *space*, which says what kind of entry it is.
//!
//! A write is confirmed when it is on the device. One thread writes all waiting changes as a group, and syncs once for the
//! group. node/FORMATS.md describes the bytes.
//!
//! # Architecture invariants
//!
//! - An entry is confirmed only after the sync that covers it has succeeded.
//! - Nothing is written after a write or sync that failed. The gateway stops.
//! - If synced data is damaged, the journal is moved aside and the log says so. Damage is never skipped.
//! - The journal does not know what it stores.

mod entries;
mod error;
mod format;
mod log_file;
mod store;
#[cfg(test)]
mod tests;
mod writer;

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};

pub use entries::Change;
pub use error::JournalError;
pub use store::{put_aside, sync_dir};

use store::Store;
use writer::{QueuedWrite, WriteTime, Writer};

use crate::admission::engine::limits::{JOURNAL_KEY_BYTES_MAX, JOURNAL_QUEUE_MAX};

/// The kind of an entry. Entries of unknown spaces are kept for a later release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Space(pub u8);

impl Space {
    /// Operations that have not ended, by reservation id.
    pub const OPERATIONS: Space = Space(1);
    /// Emergency shards that are not closed, by shard id.
    pub const SHARDS: Space = Space(2);
    /// Runs that these shards have admitted, by shard id and run number.
    pub(crate) const SHARD_RUNS: Space = Space(3);
    /// Reports about closed shards that the ledger has not confirmed, by shard id.
    pub(crate) const SHARD_CLOSES: Space = Space(4);
    /// Usage that Envoy reported before rules version 10, and that the ledger has not charged yet, by a number.
    pub(crate) const ENVOY_CHARGES: Space = Space(5);
    /// The same for usage that came over the JSON API.
    pub(crate) const API_CHARGES: Space = Space(6);
    /// Reports that the ledger has not booked yet, by a number.
    pub(crate) const REPORTS: Space = Space(7);
    /// Requests that ran without the ledger and have no row yet, by boot epoch and sequence number.
    pub(crate) const RUNS: Space = Space(8);
    /// Requests that an `open` route let pass and that have not ended, by id.
    pub(crate) const OPEN_RUNS: Space = Space(9);
    /// Settlements of callers that the ledger has not taken yet, by a number.
    pub(crate) const SETTLEMENTS: Space = Space(10);
    /// Reports about closed shards that the ledger has confirmed, by shard id. They are kept for a restore.
    pub(crate) const CONFIRMED_SHARD_CLOSES: Space = Space(11);
}

/// An entry that an earlier incarnation of the gateway left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub space: Space,
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

/// How to take over the entries of a journal in another format. Both functions get the journal's directory while it is locked.
#[derive(Clone, Copy)]
pub struct JournalMigration {
    pub read: fn(&Path) -> Result<Vec<Change>, JournalError>,
    /// Called when the entries are on the device in the new format.
    pub remove: fn(&Path) -> std::io::Result<()>,
}

pub struct Journal {
    queue: Mutex<Option<mpsc::Sender<QueuedWrite>>>,
    writer: Mutex<Option<JoinHandle<()>>>,
    failed: watch::Receiver<Option<JournalError>>,
    write_time: Arc<Mutex<WriteTime>>,
}

/// A change that is queued for the next sync.
pub struct PendingSync<'a> {
    journal: &'a Journal,
    confirmed: oneshot::Receiver<()>,
}

impl PendingSync<'_> {
    /// Returns when the change is on the device.
    pub async fn wait(self) -> Result<(), JournalError> {
        self.confirmed.await.map_err(|_| self.journal.failure())
    }
}

impl Journal {
    /// Opens the journal in `dir`, or makes a new one. Returns its entries, ordered by space and key. A journal that cannot be
    /// read is moved aside, and the log says so. Blocks.
    pub fn open(dir: &Path, take_over: Option<JournalMigration>) -> Result<(Self, Vec<Entry>), JournalError> {
        store::create_dir(dir)?;
        let lock = File::create(dir.join("lock"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(JournalError(format!(
                    "{} is in use by another gateway; give each gateway its own data_dir",
                    dir.display()
                )));
            }
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
        let store = Store::open(dir, take_over)?;
        let left = store.entries().to_vec();
        Ok((Journal::start(store, lock)?, left))
    }

    /// Starts the writing thread, which holds the lock until it ends.
    fn start(store: Store, lock: File) -> std::io::Result<Self> {
        let (queue, changes) = mpsc::channel(JOURNAL_QUEUE_MAX);
        let (fail, failed) = watch::channel(None);
        let write_time = Arc::default();
        let writer = Writer::new(store, changes, Arc::clone(&write_time));
        let writer = std::thread::Builder::new().name("holdfast-journal".to_owned()).spawn(move || {
            writer.run(&fail);
            drop(lock);
        })?;
        Ok(Journal { queue: Mutex::new(Some(queue)), writer: Mutex::new(Some(writer)), failed, write_time })
    }

    /// A journal that confirms every change and stores none. It has no file and no thread.
    #[cfg(feature = "test-util")]
    pub(crate) fn without_file() -> Journal {
        let (queue, mut changes) = mpsc::channel::<QueuedWrite>(JOURNAL_QUEUE_MAX);
        tokio::spawn(async move {
            while let Some(change) = changes.recv().await {
                if let Some(written) = change.written {
                    let _ = written.send(());
                }
            }
        });
        Journal {
            queue: Mutex::new(Some(queue)),
            writer: Mutex::new(None),
            failed: watch::channel(None).1,
            write_time: Arc::default(),
        }
    }

    /// How long the last write took with its sync, or the running write so far, whichever is longer.
    pub(crate) fn write_time(&self) -> Duration {
        self.write_time.lock().longest()
    }

    /// Sets an entry. Returns when it is on the device.
    pub async fn put(&self, space: Space, key: &[u8], value: Vec<u8>) -> Result<(), JournalError> {
        self.begin_put(space, key, value).await?.wait().await
    }

    /// As [`Journal::put`], but returns when the entry is queued.
    pub(crate) async fn begin_put(
        &self,
        space: Space,
        key: &[u8],
        value: Vec<u8>,
    ) -> Result<PendingSync<'_>, JournalError> {
        self.send_confirmed(Some(Change::put(space, key, value)?)).await
    }

    /// Sets an entry soon, without waiting. After a crash, the entry may have its earlier value. Returns false if too many changes
    /// wait to be written; this one is dropped then.
    pub(crate) fn put_soon(&self, space: Space, key: &[u8], value: Vec<u8>) -> bool {
        let queue = self.queue.lock();
        // Callers of `put` get all other errors.
        let (Some(queue), Ok(change)) = (queue.as_ref(), Change::put(space, key, value)) else { return true };
        let queued = QueuedWrite { changes: [Some(change), None], written: None };
        !matches!(queue.try_send(queued), Err(TrySendError::Full(_)))
    }

    /// Queues changes that are written together: after a crash, the journal has both or neither.
    pub async fn change(&self, changes: [Option<Change>; 2]) -> Result<(), JournalError> {
        self.send(QueuedWrite { changes, written: None }).await
    }

    /// As [`Journal::change`], but the write begins at once, and the caller never waits.
    ///
    /// # Errors
    /// Gives the changes back if too many wait to be written, or the journal is closed.
    pub(crate) fn change_now(&self, changes: [Option<Change>; 2]) -> Result<(), Box<[Option<Change>; 2]>> {
        let queue = self.queue.lock();
        let Some(queue) = queue.as_ref() else { return Err(Box::new(changes)) };
        let queued = QueuedWrite { changes, written: Some(oneshot::channel().0) };
        queue.try_send(queued).map_err(|refused| Box::new(refused.into_inner().changes))
    }

    /// Returns when all changes that were made before are on the device.
    pub async fn flush(&self) -> Result<(), JournalError> {
        self.send_confirmed(None).await?.wait().await
    }

    /// Removes an entry soon. After a crash, the entry may still exist.
    pub async fn forget(&self, space: Space, key: &[u8]) {
        // No entry has a longer key. Callers of `put` get the error.
        if key.len() <= JOURNAL_KEY_BYTES_MAX {
            let _ = self.change([Some(Change::forget(space, key)), None]).await;
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed.borrow().is_some()
    }

    /// Waits until the journal fails. Never returns if it does not.
    pub async fn wait_for_failure(&self) -> JournalError {
        let mut failed = self.failed.clone();
        let failure = failed.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
        match failure {
            Some(failure) => failure,
            // The journal was closed without a failure.
            None => std::future::pending().await,
        }
    }

    /// Writes all waiting changes and ends the thread.
    pub async fn close(&self) {
        drop(self.queue.lock().take());
        let writer = self.writer.lock().take();
        if let Some(writer) = writer {
            let joined = tokio::task::spawn_blocking(move || writer.join()).await;
            if !matches!(joined, Ok(Ok(()))) {
                tracing::error!(
                    "the thread of the journal of operations has panicked; the next start ends what it left"
                );
            }
        }
    }

    async fn send_confirmed(&self, change: Option<Change>) -> Result<PendingSync<'_>, JournalError> {
        let (written, confirmed) = oneshot::channel();
        self.send(QueuedWrite { changes: [change, None], written: Some(written) }).await?;
        Ok(PendingSync { journal: self, confirmed })
    }

    async fn send(&self, queued: QueuedWrite) -> Result<(), JournalError> {
        let (queue, queued) = {
            let queue = self.queue.lock();
            let Some(queue) = queue.as_ref() else { return Err(self.failure()) };
            let Err(refused) = queue.try_send(queued) else { return Ok(()) };
            (queue.clone(), refused.into_inner())
        };
        Box::pin(queue.send(queued)).await.map_err(|_| self.failure())
    }

    fn failure(&self) -> JournalError {
        self.failed.borrow().clone().unwrap_or_else(|| JournalError("the journal is closed".to_owned()))
    }
}

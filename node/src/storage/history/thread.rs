//! Starts the thread of the history index, and defines the handles to it. The *feed* queues new records for the thread
//! to write, and the *reader* looks records up.
//!
//! *Retained* records are those that the book still remembers. The index refills itself from them after it has lost
//! records.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use parking_lot::RwLock;

use super::guard::HistoryError;
use super::index::{Index, Meta};
use super::keys;
use super::record::{HistoryId, HistoryRecord};
use super::writer::Writer;
use crate::storage::limits::{
    HISTORY_BYTES_MAX, HISTORY_PAGE_BYTES_MAX, HISTORY_PAGE_RECORDS_MAX, HISTORY_QUEUE_RECORDS_MAX,
    HISTORY_RECORDS_PER_SECOND_MAX,
};

/// The index's settings.
#[derive(Clone, Debug)]
pub struct HistoryConfig {
    /// The disk of the node that the index belongs to. An index of another disk is dropped.
    pub disk_id: [u8; 16],
    /// The index removes records older than this, by book time, ms.
    pub retention_ms: u64,
    /// The index removes its oldest records when keys and values take more bytes than this.
    pub bytes_max: u64,
    /// Most records that wait to be written. The index skips further ones.
    pub queue_max: usize,
    /// Most records written per second. Each costs sled tens of µs of CPU, which a busy node needs for other work.
    pub records_per_second_max: u32,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self {
            disk_id: [0; 16],
            retention_ms: 90 * 24 * 3_600_000,
            bytes_max: HISTORY_BYTES_MAX,
            queue_max: HISTORY_QUEUE_RECORDS_MAX,
            records_per_second_max: HISTORY_RECORDS_PER_SECOND_MAX,
        }
    }
}

/// The records of the log entries after `since_index` up to `index`.
#[derive(Clone, Debug, Default)]
pub struct HistoryBatch {
    /// The batch contains all records after this log index.
    pub since_index: u64,
    /// The last log index that the batch covers.
    pub index: u64,
    /// The batch contains all records from this revision on.
    pub first_revision: u64,
    /// The book's revision after `index`.
    pub last_revision: u64,
    /// Book time after `index`, ms.
    pub clock_ms: u64,
    /// The records, in the order in which they happened.
    pub records: Vec<HistoryRecord>,
}

/// A part of the records that the book still remembers at the batch's `index`. All parts together contain everything from
/// `first_revision` on, except for statements. They may contain records that the index already has.
#[derive(Clone, Debug)]
pub struct RetainedPart {
    /// The part's records. The other fields describe all parts together.
    pub batch: HistoryBatch,
    /// The number of the part's first record. Numbers go on over all parts, from [`RETAINED_NUMBER`].
    pub first_number: u32,
    /// Whether this is the last part.
    pub is_last: bool,
}

/// The first number of records that come from the book. The records of one log entry never have such high numbers.
pub const RETAINED_NUMBER: u32 = 1 << 31;

/// A function that takes one part after the other.
pub type TakeRetained<'a> = &'a mut dyn FnMut(RetainedPart) -> Result<(), HistoryError>;

/// Reads the records that the book still remembers, in parts. Gives nothing if there is no book yet. The index's thread
/// calls it after the index lost records: because it was dropped, fell behind, or a snapshot replaced the book.
pub type TellRetained = Box<dyn Fn(TakeRetained<'_>) -> Result<(), HistoryError> + Send>;

/// Makes a batch. Runs on the index's thread, so that apply need not do this work.
pub type MakeBatch = Box<dyn FnOnce() -> HistoryBatch + Send>;

pub(super) enum Message {
    /// A batch with `records` records of one log index.
    Batch {
        index: u64,
        records: usize,
        make: MakeBatch,
    },
    /// A reader found a fault in the index. `life` is the value of `SharedIndex::dropped` at that time, so that the
    /// thread ignores the message if it has replaced the index since.
    Failed {
        life: u64,
        error: HistoryError,
    },
    /// Wakes the thread for other work.
    Wake,
    /// Removes the index for good.
    Remove,
    Stop,
}

pub(super) struct SharedIndex {
    pub(super) dir: PathBuf,
    pub(super) index: RwLock<Result<Index, HistoryError>>,
    /// Number of queued records.
    pub(super) queued: AtomicUsize,
    /// All records that the ledger has offered.
    pub(super) offered: AtomicU64,
    pub(super) left_out: AtomicU64,
    /// How often an index was dropped. Also identifies the current index.
    pub(super) dropped: AtomicU64,
    /// The log index of the snapshot that last replaced the book. 0 after the thread has handled it.
    pub(super) restored_index: AtomicU64,
    pub(super) stopping: AtomicBool,
}

/// Queues batches for the index, without ever waiting. Only one thread at a time may use it.
pub struct HistoryFeed {
    sender: SyncSender<Message>,
    shared: Arc<SharedIndex>,
    queue_max: usize,
    /// The last log index that was queued, skipped or restored from a snapshot.
    covered_index: AtomicU64,
}

impl HistoryFeed {
    /// Notes that a snapshot at `index` replaced the book. The next batch follows it. If the index lacks earlier records,
    /// it reads them from the book.
    pub fn start_after(&self, index: u64) {
        self.covered_index.store(index, Ordering::Relaxed);
        self.shared.restored_index.fetch_max(index, Ordering::Relaxed);
        // If the queue is full, the thread is awake and will check this before the next message.
        let _ = self.sender.try_send(Message::Wake);
    }

    /// Queues the `records` records of the entry at `index`. `make` makes the batch, and this function sets its
    /// `since_index`. If the queue is full, the index skips the batch, and is then complete only from a later revision on.
    pub fn offer(&self, index: u64, records: usize, make: MakeBatch) {
        if records == 0 {
            return;
        }
        if !self.has_room(records) {
            return self.skip(index, records);
        }
        self.shared.offered.fetch_add(records as u64, Ordering::Relaxed);
        let since_index = self.covered_index.swap(index, Ordering::Relaxed);
        let make: MakeBatch = Box::new(move || HistoryBatch { since_index, index, ..make() });
        self.shared.queued.fetch_add(records, Ordering::Relaxed);
        if self.sender.try_send(Message::Batch { index, records, make }).is_err() {
            self.shared.queued.fetch_sub(records, Ordering::Relaxed);
            self.shared.left_out.fetch_add(records as u64, Ordering::Relaxed);
        }
    }

    /// Removes the index from the disk, if it is there. Returns false if the call has to be repeated.
    pub fn remove(&self) -> bool {
        !self.shared.dir.exists() || self.sender.try_send(Message::Remove).is_ok()
    }

    /// Whether the queue would take a batch of so many records.
    pub fn has_room(&self, records: usize) -> bool {
        let queued = self.shared.queued.load(Ordering::Relaxed);
        queued == 0 || queued.saturating_add(records) <= self.queue_max
    }

    /// Notes that the index does not get the `records` records of the entry at `index`.
    pub fn skip(&self, index: u64, records: usize) {
        self.shared.offered.fetch_add(records as u64, Ordering::Relaxed);
        self.covered_index.store(index, Ordering::Relaxed);
        self.shared.left_out.fetch_add(records as u64, Ordering::Relaxed);
    }
}

/// A page of records from the index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryPage {
    /// The records, oldest first.
    pub records: Vec<HistoryRecord>,
    /// Whether there are more records after the last one.
    pub more: bool,
    /// From this revision on the index is complete, except for statements. 0 if it is not known to be complete.
    pub complete_from_revision: u64,
    /// From this revision on the index has all statements. 0 if it is not known to be complete.
    pub statements_from_revision: u64,
    /// The last revision in the index.
    pub indexed_revision: u64,
}

/// Reads the index. Cheap to clone.
#[derive(Clone)]
pub struct HistoryReader {
    sender: SyncSender<Message>,
    shared: Arc<SharedIndex>,
}

impl HistoryReader {
    /// Number of records that the index skipped because it was too far behind or not available.
    pub fn left_out(&self) -> u64 {
        self.shared.left_out.load(Ordering::Relaxed)
    }

    /// Whether the index is on the disk. A node that never ran under an earlier rules version has none.
    pub fn exists(&self) -> bool {
        self.shared.dir.exists()
    }

    /// How often the node dropped the index since its start.
    pub fn dropped(&self) -> u64 {
        self.shared.dropped.load(Ordering::Relaxed)
    }

    /// The record of an ended reservation, and the record of its correction if there is one.
    pub fn reservation(&self, id: [u8; 16]) -> Result<HistoryPage, HistoryError> {
        self.read(|index| {
            let ended = index.find_by_identity(&keys::identity(&HistoryId::Reservation(id)))?;
            let corrected = index.find_by_identity(&keys::identity(&HistoryId::Correction(id)))?;
            Ok((ended.into_iter().chain(corrected).collect(), 2))
        })
    }

    /// At most `records_max` records of a tenant, and as many as fit in an answer, from a revision and a time on. A page
    /// contains all records of its last revision, unless that revision alone does not fit. So the next page begins at the
    /// last revision + 1.
    pub fn tenant(
        &self,
        tenant: &str,
        from_revision: u64,
        since_ms: u64,
        records_max: usize,
    ) -> Result<HistoryPage, HistoryError> {
        let records_max = records_max.clamp(1, HISTORY_PAGE_RECORDS_MAX);
        self.read(|index| {
            Ok((index.list_by_tenant(tenant, from_revision, since_ms, records_max)?, records_max))
        })
    }

    /// Makes a page. The closure returns the records, and the most that the page may have.
    fn read(
        &self,
        read: impl FnOnce(&Index) -> Result<(Vec<HistoryRecord>, usize), HistoryError>,
    ) -> Result<HistoryPage, HistoryError> {
        let guard = self.shared.index.read();
        let index = guard.as_ref().map_err(Clone::clone)?;
        let life = self.dropped();
        let (mut records, records_max) = read(index).inspect_err(|error| {
            // If the queue is full, the next reader reports the fault again.
            let _ = self.sender.try_send(Message::Failed { life, error: error.clone() });
        })?;
        let records_max = records_max.min(count_fitting(&records));
        let more = records.len() > records_max;
        if more {
            end_at_a_revision(&mut records, records_max);
        }
        let Meta { complete_from_revision, statements_from_revision, indexed_revision, .. } = index.meta;
        Ok(HistoryPage { records, more, complete_from_revision, statements_from_revision, indexed_revision })
    }
}

/// How many of the first records fit in an answer; at least 1.
fn count_fitting(records: &[HistoryRecord]) -> usize {
    let sums = records.iter().scan(0, |sum, record| {
        *sum += record.body.len();
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= HISTORY_PAGE_BYTES_MAX).count().max(1)
}

/// Keeps at most `records_max` records. Also drops an incomplete last revision, unless it is the only one.
fn end_at_a_revision(records: &mut Vec<HistoryRecord>, records_max: usize) {
    let next = records.get(records_max).map(|record| record.revision);
    records.truncate(records_max);
    let whole = records.iter().take_while(|record| Some(record.revision) != next).count();
    if whole > 0 {
        records.truncate(whole);
    }
}

/// The running thread of the index. Its owner must stop it.
pub struct HistoryThread {
    handle: JoinHandle<()>,
    sender: SyncSender<Message>,
    shared: Arc<SharedIndex>,
}

impl HistoryThread {
    /// Opens the index. The first queued batch also opens it. Before that the thread changes nothing on the disk, because
    /// a node that cannot start must not change anything.
    pub fn begin(&self) {
        // If the queue is full, the thread has already begun.
        let _ = self.sender.try_send(Message::Wake);
    }

    /// Closes the index and waits for the end of the thread. Skips queued batches: they come again when the node replays
    /// the log.
    pub fn stop(self) {
        self.shared.stopping.store(true, Ordering::Relaxed);
        let _ = self.sender.send(Message::Stop);
        let _ = self.handle.join();
    }
}

/// Starts the thread of the index in `dir`. The thread opens and checks the index after [`HistoryThread::begin`]. Until
/// that is done, readers get [`HistoryError::Unavailable`] at once.
///
/// # Errors
/// The thread cannot be started.
pub fn spawn_history(
    dir: &Path,
    config: HistoryConfig,
    read_retained: TellRetained,
) -> std::io::Result<(HistoryFeed, HistoryReader, HistoryThread)> {
    let (sender, receiver) = sync_channel(config.queue_max.max(1));
    let opening = Err(HistoryError::Unavailable("the node is opening it; try again later".into()));
    let shared = Arc::new(SharedIndex {
        dir: dir.to_owned(),
        index: RwLock::new(opening),
        queued: AtomicUsize::new(0),
        offered: AtomicU64::new(0),
        left_out: AtomicU64::new(0),
        dropped: AtomicU64::new(0),
        restored_index: AtomicU64::new(0),
        stopping: AtomicBool::new(false),
    });
    let queue_max = config.queue_max;
    let writer = Writer::new(dir, config, Arc::clone(&shared), read_retained);
    let handle = thread::Builder::new().name("history".into()).spawn(move || writer.run(&receiver))?;
    let feed = HistoryFeed {
        sender: sender.clone(),
        shared: Arc::clone(&shared),
        queue_max,
        covered_index: AtomicU64::new(0),
    };
    let reader = HistoryReader { sender: sender.clone(), shared: Arc::clone(&shared) };
    Ok((feed, reader, HistoryThread { handle, sender, shared }))
}

//! The handle to the history index. It opens the index at its first use, and replaces a damaged one with an empty one.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::guard::{HistoryError, mark_panics, unmark_panics};
use super::index::{Index, Meta, Paths};
use super::keys;
use super::record::{HistoryId, HistoryRecord};
use crate::storage::limits::{HISTORY_BYTES_MAX, HISTORY_PAGE_BYTES_MAX, HISTORY_PAGE_RECORDS_MAX};

/// The index's settings.
#[derive(Clone, Debug)]
pub struct HistoryConfig {
    /// The disk of the node that the index belongs to. An index of another disk is dropped.
    pub disk_id: [u8; 16],
    /// The index removes records older than this, by book time, ms.
    pub retention_ms: u64,
    /// The index removes its oldest records when keys and values take more bytes than this.
    pub bytes_max: u64,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self { disk_id: [0; 16], retention_ms: 90 * 24 * 3_600_000, bytes_max: HISTORY_BYTES_MAX }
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

/// The history index of a node. All calls may wait for the disk.
pub struct HistoryArchive {
    paths: Paths,
    config: HistoryConfig,
    /// `None`: it has not been used yet.
    index: Mutex<Option<Result<Index, HistoryError>>>,
    dropped: AtomicU64,
}

impl HistoryArchive {
    /// Changes nothing on the disk.
    pub fn new(dir: &Path, config: HistoryConfig) -> Self {
        HistoryArchive { paths: Paths::new(dir), config, index: Mutex::new(None), dropped: AtomicU64::new(0) }
    }

    /// Whether the index is on the disk. A node that has always had the usage record has none.
    pub fn exists(&self) -> bool {
        self.paths.dir.exists()
    }

    /// How often the node dropped the index since its start.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Adds a batch, unless the index has it. If that fails, the index is complete only from a later batch on.
    pub fn add(&self, batch: &HistoryBatch) {
        drop(self.with_index(|index| index.add_batch(batch, &self.config)));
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

    /// Removes the index from the disk for good. False: it is in use, so the call has to be repeated.
    pub fn remove(&self) -> bool {
        let Some(mut index) = self.index.try_lock() else { return false };
        *index = Some(Err(HistoryError::Unavailable("all its records are too old".into())));
        if self.exists() {
            match std::fs::remove_dir_all(&self.paths.dir) {
                Ok(()) => tracing::info!(
                    "the history index is removed, since all its records are older than history.retention_ms"
                ),
                Err(error) => {
                    tracing::warn!(%error, "cannot remove the history index, which is no longer needed")
                }
            }
        }
        true
    }

    /// Writes the index to the disk, and refuses all later calls.
    pub fn close(&self) {
        let stopping = Err(HistoryError::Unavailable("the node is stopping".into()));
        if let Some(Ok(index)) = self.index.lock().replace(stopping) {
            drop(index.flush());
        }
        unmark_panics(&self.paths.suspect);
    }

    /// Makes a page. The closure returns the records, and the most that the page may have.
    fn read(
        &self,
        read: impl FnOnce(&Index) -> Result<(Vec<HistoryRecord>, usize), HistoryError>,
    ) -> Result<HistoryPage, HistoryError> {
        let ((mut records, records_max), meta) = self.with_index(|index| Ok((read(index)?, index.meta)))?;
        let records_max = records_max.min(count_fitting(&records));
        let more = records.len() > records_max;
        if more {
            end_at_a_revision(&mut records, records_max);
        }
        let Meta { complete_from_revision, statements_from_revision, indexed_revision, .. } = meta;
        Ok(HistoryPage { records, more, complete_from_revision, statements_from_revision, indexed_revision })
    }

    fn with_index<T>(
        &self,
        work: impl FnOnce(&mut Index) -> Result<T, HistoryError>,
    ) -> Result<T, HistoryError> {
        let mut slot = self.index.lock();
        let index = slot.get_or_insert_with(|| {
            mark_panics(&self.paths.suspect);
            Index::open(&self.paths, self.config.disk_id).or_else(|error| self.begin_anew(&error))
        });
        work(index.as_mut().map_err(|error| error.clone())?).inspect_err(|error| {
            // sled must close its files first.
            *slot = None;
            *slot = Some(self.begin_anew(error));
        })
    }

    /// Drops the index and creates a new one. If that fails, there is no index until the next start.
    fn begin_anew(&self, error: &HistoryError) -> Result<Index, HistoryError> {
        tracing::warn!(%error, "the history index is dropped and begun anew; older history may be missing on this node");
        self.dropped.fetch_add(1, Ordering::Relaxed);
        let fresh = self.paths.drop_index().and_then(|()| Index::open(&self.paths, self.config.disk_id));
        fresh.map_err(|error| {
            tracing::error!(%error, "cannot create a new history index; this node has no history until it is restarted");
            HistoryError::Unavailable(error.to_string())
        })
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

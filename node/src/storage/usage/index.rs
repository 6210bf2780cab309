//! Stores the index that speeds up reads of the usage record. Each key names a range of rows. Its value is
//! either a Bloom filter, with which a search can skip these rows, or their sums for reports.
//!
//! It is a cache. Readers that get nothing from it read the rows themselves. After any fault it is dropped and built again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use super::Numbers;
use super::index_files::{IndexFiles, Key};
use crate::storage::history::{HistoryError, Paths};
use crate::storage::limits::USAGE_INDEX_VALUE_BYTES_MAX;

/// The kind of a value in the index. A changed format gets a new number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tree {
    /// Which tenants, users and kinds a block has.
    Names = 1,
    /// Which ids a block has.
    Ids = 2,
    /// Sums of rows of one hour.
    Hours = 3,
    /// Sums of rows of one day.
    Days = 4,
}

/// The index.
pub struct UsageIndex {
    dir: PathBuf,
    files: RwLock<Option<IndexFiles>>,
    has_failed: AtomicBool,
    /// Whether the usage record was read since the last `take_read_flag`.
    was_read: AtomicBool,
}

fn key(tree: Tree, numbers: &Numbers) -> Key {
    Key { kind: tree as u8, start: numbers.start, end: numbers.end }
}

/// The value at level 1, and then its original length.
fn compress(value: &[u8]) -> io::Result<Vec<u8>> {
    let mut stored = zstd::bulk::compress(value, 1)?;
    stored.extend_from_slice(&(value.len() as u32).to_le_bytes());
    Ok(stored)
}

fn decompress(stored: &[u8]) -> io::Result<Vec<u8>> {
    let (body, length) = stored.split_last_chunk().ok_or(io::ErrorKind::InvalidData)?;
    zstd::bulk::decompress(body, (u32::from_le_bytes(*length) as usize).min(USAGE_INDEX_VALUE_BYTES_MAX))
}

impl UsageIndex {
    /// The index in `dir`. It is empty until [`UsageIndex::open`].
    pub fn new(dir: &Path) -> UsageIndex {
        UsageIndex {
            dir: dir.to_owned(),
            files: RwLock::new(None),
            has_failed: AtomicBool::new(false),
            was_read: AtomicBool::new(false),
        }
    }

    /// Notes that somebody reads the record on this node.
    pub(crate) fn note_read(&self) {
        self.was_read.store(true, Ordering::Relaxed);
    }

    /// Whether somebody has read the record since the last call.
    pub(crate) fn take_read_flag(&self) -> bool {
        self.was_read.swap(false, Ordering::Relaxed)
    }

    /// Opens the index unless it is open, and begins a new one after a fault. Returns whether it was opened now.
    pub fn open(&self) -> Result<bool, HistoryError> {
        if self.files.read().is_some() && !self.has_failed.load(Ordering::Relaxed) {
            return Ok(false);
        }
        self.close();
        let values = self.dir.join("values-2");
        // The sums of releases before 0.10 lack the price generation. Releases before 0.8 have their index in sled.
        let earlier_values = self.dir.join("values");
        let earlier = Paths::new(&self.dir);
        // `has_failed` stays set until this opening has succeeded.
        if self.has_failed.swap(true, Ordering::Relaxed) || earlier_values.exists() || earlier.db.exists() {
            tracing::warn!(
                "the index of the usage record is built again; reports and searches are slower meanwhile"
            );
            for folder in [&values, &earlier_values].into_iter().filter(|folder| folder.exists()) {
                std::fs::remove_dir_all(folder)?;
            }
            earlier.drop_index()?;
        }
        let files = IndexFiles::open(&values)?;
        *self.files.write() = Some(files);
        self.has_failed.store(false, Ordering::Relaxed);
        Ok(true)
    }

    /// Closes the index.
    pub fn close(&self) {
        self.files.write().take();
    }

    /// Does nothing if the index has failed. An error makes it fail.
    fn run<T>(&self, work: impl FnOnce() -> io::Result<T>) -> Option<T> {
        if self.has_failed.load(Ordering::Relaxed) {
            return None;
        }
        let note_failure = |error: &io::Error| {
            tracing::warn!(%error, "the index of the usage record has failed");
            self.has_failed.store(true, Ordering::Relaxed);
        };
        work().inspect_err(note_failure).ok()
    }

    /// Stores a value.
    pub fn put(&self, tree: Tree, numbers: &Numbers, value: &[u8]) {
        if let Some(stored) = self.run(|| compress(value))
            && let Some(files) = self.files.write().as_mut()
        {
            self.run(|| files.put(key(tree, numbers), &stored));
        }
    }

    /// The value of exactly this range.
    pub fn get(&self, tree: Tree, numbers: &Numbers) -> Option<Vec<u8>> {
        let stored =
            self.files.read().as_ref().and_then(|files| self.run(|| files.get(key(tree, numbers))))??;
        self.run(|| decompress(&stored))
    }

    /// The indexed range that contains the row `number`, or else the first range after that row.
    pub fn range_from(&self, tree: Tree, number: u64) -> Option<Numbers> {
        if self.has_failed.load(Ordering::Relaxed) {
            return None;
        }
        let [before, after] = self.files.read().as_ref()?.find_neighbours(key(tree, &(number..u64::MAX)));
        before.filter(|key| key.end > number).or(after).map(|key| key.start..key.end)
    }

    /// Removes the values that are only about rows before a number.
    pub fn remove_before(&self, number: u64) {
        if let Some(files) = self.files.write().as_mut() {
            self.run(|| files.remove_before(number));
        }
    }
}

//! Stores the index that speeds up reads of the usage record, in sled. Each key names a range of rows. Its value is
//! either a Bloom filter, with which a search can skip these rows, or their sums for reports.
//!
//! It is a cache. Readers that get nothing from it read the rows themselves. After any fault it is dropped and built again.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use super::Numbers;
use crate::storage::history::{HistoryError, Paths, catch_panics, mark_panics, unmark_panics};
use crate::storage::limits::{USAGE_INDEX_CACHE_BYTES, USAGE_INDEX_VALUE_BYTES_MAX};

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
    paths: Paths,
    db: RwLock<Option<sled::Db>>,
    has_failed: AtomicBool,
    /// Whether the usage record was read since the last `take_read_flag`.
    was_read: AtomicBool,
}

/// A database key: one byte for the tree, then the start and the end of the range in 8 bytes each. They are big-endian,
/// so that the keys of a tree sort by their first row.
fn key(tree: Tree, numbers: &Numbers) -> Vec<u8> {
    [&[tree as u8][..], &numbers.start.to_be_bytes(), &numbers.end.to_be_bytes()].concat()
}

fn decode_key(key: &[u8]) -> Result<Numbers, HistoryError> {
    let number = |at: usize| Some(u64::from_be_bytes(key.get(at..at + 8)?.try_into().ok()?));
    number(1)
        .zip(number(9))
        .map(|(start, end)| start..end)
        .filter(|numbers| !numbers.is_empty())
        .ok_or_else(damage_error)
}

fn damage_error() -> HistoryError {
    HistoryError::Failed("an entry is damaged".to_owned())
}

impl UsageIndex {
    /// The index in `dir`. It is empty until [`UsageIndex::open`].
    pub fn new(dir: &Path) -> UsageIndex {
        UsageIndex {
            paths: Paths::new(dir),
            db: RwLock::new(None),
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
        if self.db.read().is_some() && !self.has_failed.load(Ordering::Relaxed) {
            return Ok(false);
        }
        self.close();
        let Paths { dir, db, opening, suspect } = &self.paths;
        // Marker files tell of earlier faults: `opening` remains if an opening did not finish, and `suspect` is written
        // after a panic. `has_failed` stays set until this opening has succeeded.
        if self.has_failed.swap(true, Ordering::Relaxed) || opening.exists() || suspect.exists() {
            tracing::warn!(
                "the index of the usage record is built again; reports and searches are slower meanwhile"
            );
            self.paths.drop_index()?;
        }
        std::fs::create_dir_all(dir)?;
        std::fs::write(opening, b"opening\n")?;
        mark_panics(suspect);
        let opened = catch_panics(|| {
            Ok(sled::Config::new().path(db).cache_capacity(USAGE_INDEX_CACHE_BYTES).open()?)
        })?;
        std::fs::remove_file(opening)?;
        *self.db.write() = Some(opened);
        self.has_failed.store(false, Ordering::Relaxed);
        Ok(true)
    }

    /// Closes the index.
    pub fn close(&self) {
        let db = self.db.write().take();
        let _ = catch_panics(|| Ok(db.map(|db| db.flush())));
        unmark_panics(&self.paths.suspect);
    }

    fn with_database<T>(&self, run: impl FnOnce(&sled::Db) -> Result<Option<T>, HistoryError>) -> Option<T> {
        let db = self.db.read();
        if self.has_failed.load(Ordering::Relaxed) {
            return None;
        }
        let db = db.as_ref()?;
        catch_panics(|| run(db)).unwrap_or_else(|error| {
            tracing::warn!(%error, "the index of the usage record has failed");
            self.has_failed.store(true, Ordering::Relaxed);
            None
        })
    }

    /// Stores a value.
    pub fn put(&self, tree: Tree, numbers: &Numbers, value: &[u8]) {
        self.with_database(|db| {
            let key = key(tree, numbers);
            // Layout: the value compressed at level 1, its original length, and a checksum that also covers the key.
            let mut stored = zstd::bulk::compress(value, 1)?;
            stored.extend_from_slice(&(value.len() as u32).to_le_bytes());
            stored.extend_from_slice(&crc32c::crc32c_append(crc32c::crc32c(&key), &stored).to_le_bytes());
            Ok(db.insert(key, stored)?)
        });
    }

    /// The value of exactly this range.
    pub fn get(&self, tree: Tree, numbers: &Numbers) -> Option<Vec<u8>> {
        self.with_database(|db| {
            let key = key(tree, numbers);
            let Some(stored) = db.get(&key)? else { return Ok(None) };
            let (body_and_length, checksum) = stored.split_last_chunk().ok_or_else(damage_error)?;
            let (body, length) = body_and_length.split_last_chunk().ok_or_else(damage_error)?;
            if crc32c::crc32c_append(crc32c::crc32c(&key), body_and_length) != u32::from_le_bytes(*checksum) {
                return Err(damage_error());
            }
            let length = (u32::from_le_bytes(*length) as usize).min(USAGE_INDEX_VALUE_BYTES_MAX);
            Ok(Some(zstd::bulk::decompress(body, length)?))
        })
    }

    /// The indexed range that contains the row `number`, or else the first range after that row.
    pub fn range_from(&self, tree: Tree, number: u64) -> Option<Numbers> {
        self.with_database(|db| {
            let tree_start = key(tree, &(0..0));
            let search_key = key(tree, &(number..u64::MAX));
            let tree_end = key(tree, &(u64::MAX..u64::MAX));
            let previous_key = db.range(tree_start..search_key.clone()).keys().next_back().transpose()?;
            match previous_key.map(|key| decode_key(&key)).transpose()? {
                Some(numbers) if numbers.contains(&number) => Ok(Some(numbers)),
                _ => db
                    .range(search_key..tree_end)
                    .keys()
                    .next()
                    .transpose()?
                    .map(|key| decode_key(&key))
                    .transpose(),
            }
        })
    }

    /// Removes the values that are only about rows before a number.
    pub fn remove_before(&self, number: u64) {
        self.with_database(|db| {
            for tree in [Tree::Names, Tree::Ids, Tree::Hours, Tree::Days] {
                for key in db.range(key(tree, &(0..0))..key(tree, &(number..number))).keys() {
                    let key = key?;
                    if decode_key(&key)?.end <= number {
                        db.remove(key)?;
                    }
                }
            }
            Ok(Some(()))
        });
    }
}

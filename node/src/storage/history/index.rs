//! Stores and finds the records of the history index: ended reservations, events and statements. They are in one tree
//! of sled. Each log entry changes that tree with one atomic batch.
//!
//! A record is stored under its *location*: its revision, its log index and its number in the entry. Two more keys point
//! to the location, one from the record's id and one from its tenant.

use std::path::{Path, PathBuf};

use sled::{Batch, Db, IVec};

use super::archive::{HistoryBatch, HistoryConfig};
use super::guard::{HistoryError, catch_panics, panic_if_asked};
use super::keys::{self, RecordLocation};
use super::record::HistoryRecord;
use crate::storage::codec::Cursor;
use crate::storage::limits::{HISTORY_CACHE_BYTES, HISTORY_REMOVALS_PER_BATCH};

/// The version of the format of keys, metadata and records. The node drops an index with another version.
const VERSION: u8 = 3;

/// The index's metadata. Every batch writes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Meta {
    /// The disk of the node that the index belongs to.
    pub(super) disk_id: [u8; 16],
    /// The last log index whose effects are in the index.
    pub(super) applied_index: u64,
    /// From this revision on the index is complete, except for statements. 0 if it is not known to be complete.
    pub(super) complete_from_revision: u64,
    /// From this revision on the index has all statements. 0 if it is not known to be complete.
    pub(super) statements_from_revision: u64,
    /// The last revision in the index.
    pub(super) indexed_revision: u64,
    /// Bytes of keys and values of all records.
    pub(super) bytes: u64,
    /// Book time of the last batch, ms.
    pub(super) clock_ms: u64,
}

impl Meta {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&self.disk_id);
        let numbers = [
            self.applied_index,
            self.complete_from_revision,
            self.statements_from_revision,
            self.indexed_revision,
            self.bytes,
            self.clock_ms,
        ];
        for number in &numbers {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor(bytes);
        if cursor.u8()? != VERSION {
            return None;
        }
        let meta = Self {
            disk_id: cursor.array()?,
            applied_index: cursor.u64()?,
            complete_from_revision: cursor.u64()?,
            statements_from_revision: cursor.u64()?,
            indexed_revision: cursor.u64()?,
            bytes: cursor.u64()?,
            clock_ms: cursor.u64()?,
        };
        cursor.is_empty().then_some(meta)
    }
}

pub(super) struct Index {
    db: Db,
    pub(super) meta: Meta,
}

/// The paths of an index and its marker files.
pub(in crate::storage) struct Paths {
    pub(in crate::storage) dir: PathBuf,
    pub(in crate::storage) db: PathBuf,
    /// A marker that exists while the node opens and checks the index.
    pub(in crate::storage) opening: PathBuf,
    /// A marker that the panic hook writes.
    pub(in crate::storage) suspect: PathBuf,
}

impl Paths {
    pub(in crate::storage) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            db: dir.join("db"),
            opening: dir.join("opening"),
            suspect: dir.join("suspect"),
        }
    }

    /// Removes the index and its markers.
    pub(in crate::storage) fn drop_index(&self) -> Result<(), HistoryError> {
        if self.db.exists() {
            std::fs::remove_dir_all(&self.db)?;
        }
        for marker in [&self.opening, &self.suspect] {
            if marker.exists() {
                std::fs::remove_file(marker)?;
            }
        }
        Ok(())
    }
}

fn index_error(what: &str) -> HistoryError {
    HistoryError::Failed(what.to_owned())
}

impl Index {
    /// Opens and checks the index, or creates it. After an error the caller must drop the index.
    pub(super) fn open(paths: &Paths, disk_id: [u8; 16]) -> Result<Self, HistoryError> {
        if paths.opening.exists() {
            return Err(index_error("the process ended while it opened the index"));
        }
        if paths.suspect.exists() {
            return Err(index_error("sled panicked"));
        }
        std::fs::create_dir_all(&paths.dir)?;
        std::fs::write(&paths.opening, b"opening\n")?;
        std::fs::File::open(&paths.dir)?.sync_all()?;
        let existed = paths.db.exists();
        let index = catch_panics(|| {
            let db = sled::Config::new()
                .path(&paths.db)
                .cache_capacity(HISTORY_CACHE_BYTES)
                .flush_every_ms(Some(1_000))
                .open()?;
            let mut index = Self { db, meta: Meta { disk_id, ..Meta::default() } };
            index.check(existed)?;
            Ok(index)
        })?;
        std::fs::remove_file(&paths.opening)?;
        Ok(index)
    }

    /// Reads and checks the whole index, if it existed. Each record must be intact, at its location, and found by its
    /// keys. The sums must match.
    fn check(&mut self, existed: bool) -> Result<(), HistoryError> {
        let Some(meta) = self.db.get(keys::META)? else {
            // After some kinds of damage sled opens an empty database without an error.
            if existed {
                return Err(index_error("all its records are lost"));
            }
            // Metadata in a new, empty index distinguishes it from such a damaged one.
            self.db.insert(keys::META, self.meta.encode())?;
            self.db.flush()?;
            return Ok(());
        };
        let meta = Meta::decode(&meta).ok_or_else(|| index_error("its metadata cannot be read"))?;
        if meta.disk_id != self.meta.disk_id {
            return Err(index_error("it belongs to another disk"));
        }
        self.meta = meta;
        self.check_records()
    }

    /// Checks each record with its keys, and compares their total size with the metadata.
    fn check_records(&self) -> Result<(), HistoryError> {
        let mut bytes = 0;
        // The metadata has one key. Each record has two, and a third if it has a tenant.
        let mut keys_expected = 1;
        for item in self.db.scan_prefix(keys::RECORDS) {
            let (key, value) = item?;
            let record = HistoryRecord::decode(&value).map_err(index_error)?;
            let record_keys = RecordKeys::new(&record, &key, &value)
                .ok_or_else(|| index_error("a key has a wrong length"))?;
            // After its one-byte prefix, the key begins with the revision.
            if key.get(1..9) != Some(record.revision.to_be_bytes().as_slice()) {
                return Err(index_error("a record has a wrong key"));
            }
            if self.db.get(&record_keys.identity)?.as_deref() != key.get(1..) {
                return Err(index_error("the key from an id to its record is missing"));
            }
            if let Some(tenant) = &record_keys.tenant
                && self.db.get(tenant)?.is_none()
            {
                return Err(index_error("the key from a tenant to its record is missing"));
            }
            bytes += record_keys.bytes;
            keys_expected += 2 + u64::from(record_keys.tenant.is_some());
        }
        if bytes != self.meta.bytes || keys_expected != self.db.len() as u64 {
            return Err(index_error("records are missing"));
        }
        Ok(())
    }

    /// Adds a batch in one write, and removes old records. Ignores a batch that was added before.
    pub(super) fn add_batch(
        &mut self,
        batch: &HistoryBatch,
        config: &HistoryConfig,
    ) -> Result<(), HistoryError> {
        let mut meta = self.meta;
        if meta.applied_index != 0 && batch.index <= meta.applied_index {
            return Ok(());
        }
        let first_revision = batch.first_revision.max(1);
        let began = meta.complete_from_revision != 0;
        // Nothing is missing before the batch if it follows the index without a gap, by log index or by revision.
        // After a gap, the index is complete only from this batch on.
        let continues = batch.since_index <= meta.applied_index
            || began && first_revision <= meta.indexed_revision.saturating_add(1);
        if !began || !continues {
            meta.complete_from_revision = first_revision;
            meta.statements_from_revision = first_revision;
        }
        advance(&mut meta, batch);
        let locate = |number, record: &HistoryRecord| RecordLocation {
            revision: record.revision,
            index: batch.index,
            number,
        };
        self.write(
            &Vec::from_iter(
                (0..).zip(&batch.records).map(|(number, record)| (locate(number, record), record)),
            ),
            meta,
            config,
        )
    }

    /// Adds records and stores `meta`. Then removes old records, which may be among the added ones.
    fn write(
        &mut self,
        records: &[(RecordLocation, &HistoryRecord)],
        mut meta: Meta,
        config: &HistoryConfig,
    ) -> Result<(), HistoryError> {
        let mut changes = Batch::default();
        let added = self.add(records, &mut meta, &mut changes)?;
        self.store(changes, meta)?;
        catch_panics(|| {
            for (_, record) in records {
                panic_if_asked(record);
            }
            Ok(())
        })?;
        let mut removals = Batch::default();
        self.remove_old(config, added + HISTORY_REMOVALS_PER_BATCH, &mut meta, &mut removals)?;
        if meta.bytes == self.meta.bytes { Ok(()) } else { self.store(removals, meta) }
    }

    /// Stores changes together with the metadata that describes them, atomically.
    fn store(&mut self, mut changes: Batch, meta: Meta) -> Result<(), HistoryError> {
        changes.insert(keys::META, meta.encode());
        catch_panics(|| Ok(self.db.apply_batch(changes)?))?;
        self.meta = meta;
        Ok(())
    }

    fn add(
        &self,
        records: &[(RecordLocation, &HistoryRecord)],
        meta: &mut Meta,
        changes: &mut Batch,
    ) -> Result<usize, HistoryError> {
        let mut added = 0;
        let mut seen = std::collections::BTreeSet::new();
        for (location, record) in records {
            let Some(value) = record.encode() else {
                tracing::warn!(
                    revision = record.revision,
                    "a record is too large for the history index and will be missing there"
                );
                continue;
            };
            let key = keys::record(&location.bytes());
            let Some(record_keys) = RecordKeys::new(record, &key, &value) else { continue };
            let is_stored = catch_panics(|| Ok(self.db.contains_key(&record_keys.identity)?))?;
            if is_stored || !seen.insert(record_keys.identity.clone()) {
                continue;
            }
            changes.insert(record_keys.identity, &location.bytes());
            if let Some(tenant) = record_keys.tenant {
                changes.insert(tenant, &record.at_ms.to_be_bytes());
            }
            changes.insert(key, value);
            meta.bytes += record_keys.bytes;
            added += 1;
        }
        Ok(added)
    }

    /// Removes the oldest records while they are past the retention time or the index is too large.
    fn remove_old(
        &self,
        config: &HistoryConfig,
        removals_max: usize,
        meta: &mut Meta,
        changes: &mut Batch,
    ) -> Result<(), HistoryError> {
        let oldest_ms = meta.clock_ms.saturating_sub(config.retention_ms);

        // Find the records to remove.
        let oldest = catch_panics(|| {
            let mut oldest = Vec::new();
            let mut bytes = meta.bytes;
            for item in self.db.scan_prefix(keys::RECORDS).take(removals_max) {
                let (key, value) = item?;
                let record = HistoryRecord::decode(&value).map_err(index_error)?;
                if bytes <= config.bytes_max && record.at_ms >= oldest_ms {
                    break;
                }
                let record_keys = RecordKeys::new(&record, &key, &value)
                    .ok_or_else(|| index_error("a key has a wrong length"))?;
                bytes = bytes.saturating_sub(record_keys.bytes);
                oldest.push((key, record.revision, record_keys));
            }
            Ok(oldest)
        })?;

        // Remove each with its keys. The index is then complete only after its revision.
        for (key, revision, record_keys) in oldest {
            changes.remove(record_keys.identity);
            if let Some(tenant) = record_keys.tenant {
                changes.remove(tenant);
            }
            changes.remove(key);
            meta.bytes = meta.bytes.saturating_sub(record_keys.bytes);
            for from_revision in [&mut meta.complete_from_revision, &mut meta.statements_from_revision] {
                // 0 means that the index is not known to be complete. Removing records does not change that.
                if *from_revision != 0 {
                    *from_revision = (*from_revision).max(revision + 1);
                }
            }
        }
        Ok(())
    }

    pub(super) fn find_by_identity(&self, identity: &[u8]) -> Result<Option<HistoryRecord>, HistoryError> {
        catch_panics(|| self.db.get(identity)?.map(|location| self.load(&location)).transpose())
    }

    /// Records of a tenant in order, from a revision and a time on. Returns one record more than `records_max` if there
    /// are more.
    pub(super) fn list_by_tenant(
        &self,
        tenant: &str,
        from_revision: u64,
        since_ms: u64,
        records_max: usize,
    ) -> Result<Vec<HistoryRecord>, HistoryError> {
        let prefix = keys::tenant(tenant);
        let mut from = prefix.clone();
        from.extend_from_slice(&from_revision.to_be_bytes());
        catch_panics(|| {
            let mut records = Vec::new();
            for item in self.db.range(from..) {
                let (key, at_ms) = item?;
                let Some(location) = key.strip_prefix(prefix.as_slice()) else { break };
                if location.len() != keys::LOCATION_BYTES
                    || at_ms.as_ref() < since_ms.to_be_bytes().as_slice()
                {
                    continue;
                }
                records.push(self.load(location)?);
                if records.len() > records_max {
                    break;
                }
            }
            Ok(records)
        })
    }

    fn load(&self, location: &[u8]) -> Result<HistoryRecord, HistoryError> {
        let value: IVec = self
            .db
            .get(keys::record(location))?
            .ok_or_else(|| index_error("the record of a key is missing"))?;
        HistoryRecord::decode(&value).map_err(index_error)
    }

    /// Writes the data in memory to the operating system. It need not be durable.
    pub(super) fn flush(&self) -> Result<(), HistoryError> {
        catch_panics(|| Ok(self.db.flush().map(|_| ())?))
    }
}

/// Updates `meta` to the end of a batch.
fn advance(meta: &mut Meta, batch: &HistoryBatch) {
    meta.applied_index = meta.applied_index.max(batch.index);
    meta.indexed_revision = meta.indexed_revision.max(batch.last_revision);
    meta.clock_ms = meta.clock_ms.max(batch.clock_ms);
}

/// The keys that point to a record, and the bytes of all its keys and values.
struct RecordKeys {
    identity: Vec<u8>,
    tenant: Option<Vec<u8>>,
    bytes: u64,
}

impl RecordKeys {
    fn new(record: &HistoryRecord, key: &[u8], value: &[u8]) -> Option<Self> {
        let location = key.get(1..).filter(|location| location.len() == keys::LOCATION_BYTES)?;
        let identity = keys::identity(&record.id);
        let tenant = keys::tenant_location(record, location);
        // The value of a tenant's key is a time of 8 bytes.
        let tenant_bytes = tenant.as_ref().map_or(0, |key| key.len() + 8);
        let bytes = key.len() + value.len() + identity.len() + location.len() + tenant_bytes;
        Some(Self { identity, tenant, bytes: bytes as u64 })
    }
}

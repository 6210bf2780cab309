//! Reads a backup file.
//!
//! The file has a head, a snapshot of the book, and perhaps the rows of the usage record. Rows may also be in separate
//! files in the same directory.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Book, Record, RestoreError};
use holdfast_proto::records::decode_record;
use holdfast_proto::v1;

use super::error::BackupError;
use super::head::read_head;
use super::row_files::RowFiles;
use super::rows::Blocks;
use crate::storage::snapshot::{SnapshotError, SnapshotReader};
use crate::storage::usage::{Numbers, without};
use crate::storage::{DiskFile, open_to_read};

/// What is in a backup.
#[derive(Clone, Debug, PartialEq)]
pub struct Contents {
    /// The backup's cluster, its time, and the members at that time.
    pub head: v1::BackupHead,
    /// Length of the file, bytes.
    pub bytes: u64,
    /// The book's revision.
    pub revision: u64,
    /// Log index of the last entry with commands.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The book's clock, ms.
    pub book_ms: u64,
    /// The active rules version.
    pub rules_version: u32,
    /// The plan generation in force; 0: there is no plan.
    pub generation: u64,
    /// The digest of the book.
    pub digest: u128,
    /// Tenants with a record or a balance.
    pub tenants: u64,
    /// Reservations, open and remembered.
    pub reservations: u64,
    /// Reservations that have not ended.
    pub reservations_open: u64,
    /// Emergency shards, open and remembered.
    pub shards: u64,
    /// Emergency shards whose usage was not reported yet.
    pub shards_open: u64,
    /// The rows of the usage record, in the file or beside it. `None`: it has none of them.
    pub usage_rows: Option<Numbers>,
    /// Those of these rows that are missing.
    pub usage_gaps: Vec<Numbers>,
}

/// Checks all checksums of a file, in constant memory. Returns the rows of the usage record in the file itself.
///
/// # Errors
/// Why it is not a whole backup.
pub fn verify(path: &Path) -> Result<Option<Numbers>, BackupError> {
    verify_with_gaps(path).map(|(rows, _)| rows)
}

/// As [`verify`], and also returns the gaps among these rows.
///
/// # Errors
/// Why it is not a whole backup.
pub fn verify_with_gaps(path: &Path) -> Result<(Option<Numbers>, Vec<Numbers>), BackupError> {
    let OpenBackup { name, from, reader, blocks, .. } = OpenBackup::open(path)?;
    reader.verify().map_err(|error| BackupError::from_snapshot_error(&name, from, error))?;
    check_rows(blocks)
}

fn check_rows(blocks: Option<Blocks>) -> Result<(Option<Numbers>, Vec<Numbers>), BackupError> {
    let numbers = blocks.as_ref().map(|blocks| blocks.numbers.clone());
    blocks.map_or(Ok(Vec::new()), Blocks::check).map(|gaps| (numbers, gaps))
}

/// Checks every byte of a file, and that its records are a whole ledger. Needs as much memory as a member.
///
/// # Errors
/// Why the backup could not be restored.
pub fn inspect(path: &Path) -> Result<Contents, BackupError> {
    OpenBackup::open(path)?.read().map(|(_, contents)| contents)
}

/// A backup file whose head was read.
pub(super) struct OpenBackup {
    /// Its path, for errors.
    name: String,
    pub(super) head: v1::BackupHead,
    /// Where the snapshot begins, bytes.
    from: u64,
    bytes: u64,
    reader: SnapshotReader,
    /// The usage record, if the file has it.
    pub(super) blocks: Option<Blocks>,
    /// The files with rows in the backup's directory.
    pub(super) beside: RowFiles,
}

impl OpenBackup {
    pub(super) fn open(path: &Path) -> Result<Self, BackupError> {
        let name = path.display().to_string();
        let file = open_to_read(path)?;
        let (head, usage, from) = read_head(file.as_ref(), &name)?;
        let bytes = file.size()?;
        let until =
            usage.as_ref().map_or(bytes, |usage| from.saturating_add(usage.snapshot_bytes).min(bytes));
        let blocks = usage.map(|usage| Blocks {
            file: Arc::clone(&file),
            name: name.clone(),
            offset: until,
            numbers: usage.numbers,
        });
        let snapshot = Arc::new(FileSlice { file, from, bytes: until.saturating_sub(from) });
        let reader = SnapshotReader::open(snapshot, name.clone())
            .map_err(|error| BackupError::from_snapshot_error(&name, from, error))?;
        let beside = RowFiles::new(path.parent().unwrap_or(path), &head);
        Ok(OpenBackup { name, head, from, bytes, reader, blocks, beside })
    }

    /// Reads the whole file.
    pub(super) fn read(self) -> Result<(Book, Contents), BackupError> {
        let OpenBackup { name, head, from, bytes, reader, blocks, beside } = self;
        let mut counts = Counts::default();
        let book = read_book(reader, &name, from, &mut counts)?;

        // The separate files fill the gaps of the backup file, or supply all rows if it has none.
        let (usage_rows, usage_gaps) = match check_rows(blocks)? {
            (Some(rows), gaps) => (Some(rows), beside.read(&gaps, |_| Ok(()))?),
            (None, _) => {
                let all = without(beside.wanted.clone(), []);
                let gaps = beside.read(&all, |_| Ok(()))?;
                if gaps == all { (None, Vec::new()) } else { (Some(beside.wanted), gaps) }
            }
        };
        if let Some(last) =
            usage_rows.as_ref().map(|rows| rows.end - 1).filter(|last| *last != book.last_row())
        {
            let what =
                format!("its usage record ends with row {last}, and its book with row {}", book.last_row());
            return Err(BackupError::Unusable { file: name, what });
        }

        let (index, term) = book.applied();
        let contents = Contents {
            head,
            bytes,
            revision: book.revision(),
            index,
            term,
            book_ms: book.clock_ms(),
            rules_version: book.rules_version(),
            generation: book.generation(),
            digest: book.digest(),
            tenants: counts.tenants.len() as u64,
            reservations: counts.reservations,
            reservations_open: counts.reservations_open,
            shards: counts.shards,
            shards_open: counts.shards_open,
            usage_rows,
            usage_gaps,
        };
        Ok((book, contents))
    }
}

/// Restores the book from the snapshot that begins at byte `from` of the file `name`, and counts its records.
fn read_book(
    mut reader: SnapshotReader,
    name: &str,
    from: u64,
    counts: &mut Counts,
) -> Result<Book, BackupError> {
    let mut failure = None;
    let records = std::iter::from_fn(|| match next_record(&mut reader, name, from)? {
        Ok(record) => {
            counts.add(&record);
            Some(record)
        }
        Err(error) => {
            failure = Some(error);
            None
        }
    });
    let book = Book::restore(records);
    if let Some(error) = failure {
        return Err(error);
    }
    // The book is valid only if the file is intact up to its end.
    for rest in reader {
        rest.map_err(|error| BackupError::from_snapshot_error(name, from, error))?;
    }
    book.map_err(|error| to_backup_error(name.to_owned(), error))
}

fn next_record(reader: &mut SnapshotReader, name: &str, from: u64) -> Option<Result<Record, BackupError>> {
    let bytes: Result<_, SnapshotError> = reader.next()?;
    let bytes = match bytes {
        Ok(bytes) => bytes,
        Err(error) => return Some(Err(BackupError::from_snapshot_error(name, from, error))),
    };
    let unreadable = |what: String| BackupError::Unusable { file: name.to_owned(), what };
    Some(decode_record(&bytes).map_err(|error| unreadable(format!("a record cannot be read: {error}"))))
}

fn to_backup_error(file: String, error: RestoreError) -> BackupError {
    match error {
        RestoreError::RulesVersion(found) => {
            BackupError::Newer { file, what: "rules", found, supported: RULES_VERSION_MAX }
        }
        other => BackupError::Unusable { file, what: other.to_string() },
    }
}

#[derive(Default)]
struct Counts {
    tenants: BTreeSet<TenantId>,
    reservations: u64,
    reservations_open: u64,
    shards: u64,
    shards_open: u64,
}

impl Counts {
    fn add(&mut self, record: &Record) {
        match record {
            Record::Tenant(version) => self.add_tenant(&version.tenant),
            Record::Lineage(_, row) => {
                if let Some(tenant) = &row.key.tenant {
                    self.add_tenant(tenant);
                }
            }
            Record::Reservation(_, row) => {
                self.reservations += 1;
                self.reservations_open += u64::from(row.ended.is_none());
            }
            Record::Shard(_, row) => {
                self.shards += 1;
                self.shards_open += u64::from(row.state.is_open());
            }
            _ => {}
        }
    }

    fn add_tenant(&mut self, tenant: &TenantId) {
        if !self.tenants.contains(tenant) {
            self.tenants.insert(tenant.clone());
        }
    }
}

/// A part of a file.
pub(super) struct FileSlice {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) from: u64,
    /// Reading ends here.
    pub(super) bytes: u64,
}

impl DiskFile for FileSlice {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(self.from.saturating_add(offset), bytes)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.bytes.saturating_sub(offset).min(buffer.len() as u64) as usize;
        self.file.read_at(self.from.saturating_add(offset), &mut buffer[..length])
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.bytes)
    }

    fn truncate(&self, _size: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

//! Backs up the usage record as separate files in `backup.dir`. Each file has consecutive rows. All backups and all
//! nodes of a cluster share these files.
//!
//! A row never changes, so the names say what the directory has, and files may overlap. A restored cluster uses row numbers again, so
//! each name and each file has the id of its record.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_proto::v1;
use rand::seq::SliceRandom;

use super::folder::{Folder, escape_cluster_id, load_all_heads};
use super::rows::Piece;
use crate::limits::{BACKUP_ROW_FILE_BYTES, BACKUP_ROW_FILES_CHECKED};
use crate::storage::disk::read_up_to;
use crate::storage::usage::{Block, Numbers, intact_blocks, overlap, without};
use crate::storage::{Disk, RealDisk, open_to_read};
use crate::usage::UsageRecord;

/// The last byte is the version of the format.
const MAGIC: [u8; 4] = *b"HBR\x01";

const ROWS_ENDING: &str = ".rows";

/// The files for one backup. Every method waits for the disk.
#[derive(Clone)]
pub(crate) struct RowFiles {
    pub(super) directory: PathBuf,
    prefix: String,
    record: u64,
    /// The rows that the backup needs.
    pub(super) wanted: Numbers,
}

impl RowFiles {
    pub(crate) fn new(directory: &Path, head: &v1::BackupHead) -> RowFiles {
        RowFiles {
            // The parent of a bare file name is empty.
            directory: Path::new(".").join(directory),
            prefix: format!("{}-{:016x}-", escape_cluster_id(&head.cluster_id), head.record),
            record: head.record,
            wanted: head.first_row.max(1)..head.last_row.saturating_add(1),
        }
    }

    fn name(&self, rows: &Numbers) -> String {
        self.name_with_ending(rows, ROWS_ENDING)
    }

    pub(super) fn name_with_ending(&self, rows: &Numbers, ending: &str) -> String {
        format!("{}{:012}-{:012}{ending}", self.prefix, rows.start, rows.end - 1)
    }

    fn first_bytes(&self) -> Vec<u8> {
        [&MAGIC[..], &self.record.to_le_bytes()].concat()
    }

    /// The row ranges in the names of the files, oldest first.
    fn list(&self) -> io::Result<Vec<Numbers>> {
        self.list_with_ending(ROWS_ENDING)
    }

    pub(super) fn list_with_ending(&self, ending: &str) -> io::Result<Vec<Numbers>> {
        let rows_of = |name: &String| {
            let (first, last) = name.strip_prefix(&self.prefix)?.strip_suffix(ending)?.split_once('-')?;
            let rows = first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
            (self.name_with_ending(&rows, ending) == *name).then_some(rows)
        };
        Ok(RealDisk::new(&self.directory)?.list("")?.iter().filter_map(rows_of).collect())
    }

    /// Passes the intact blocks of a file to `take`. A file of another record has none.
    fn read_file(&self, name: &str, mut take: impl FnMut(Block) -> io::Result<()>) -> io::Result<()> {
        let file = open_to_read(&self.directory.join(name))?;
        let expected_start = self.first_bytes();
        if read_up_to(file.as_ref(), 0, expected_start.len())? != expected_start {
            return Ok(());
        }
        for block in intact_blocks(file.as_ref())? {
            take(block?)?;
        }
        Ok(())
    }

    fn is_whole(&self, name: &str, rows: &Numbers) -> io::Result<bool> {
        let mut found = Vec::new();
        self.read_file(name, |block| {
            found.push(block.numbers());
            Ok(())
        })?;
        Ok(without(rows.clone(), found).is_empty())
    }

    /// Passes what the files have of these rows to `take`, perhaps twice. Returns the rows that they lack.
    pub(super) fn read(
        &self,
        ranges: &[Numbers],
        mut take: impl FnMut(&Block) -> io::Result<()>,
    ) -> io::Result<Vec<Numbers>> {
        let files = if ranges.is_empty() { Vec::new() } else { self.list()? };
        let mut lacking = Vec::new();
        for range in ranges {
            let mut found = Vec::new();
            for file in files.iter().filter(|file| overlap(file, range)) {
                self.read_file(&self.name(file), |block| {
                    found.push(block.numbers());
                    if overlap(&block.numbers(), range) { take(&block.part(range.clone())?) } else { Ok(()) }
                })?;
            }
            lacking.extend(without(range.clone(), found));
        }
        Ok(lacking)
    }

    /// Whether the node has rows that the backup needs and no file has. Looks only at the names of the files.
    pub(crate) fn lack_rows_of(&self, record: &UsageRecord) -> bool {
        let wanted = self.wanted.start.max(record.kept().start)..self.wanted.end;
        !without(wanted.clone(), self.list().unwrap_or_default().into_iter().chain(record.missing(wanted)))
            .is_empty()
    }

    /// Writes the rows that the directory lacks and this node has. Rows are written only once, so it also reads some old files, and
    /// writes the rows of a damaged file again.
    pub(crate) fn write_missing_rows(
        &self,
        folder: &Folder,
        record: &UsageRecord,
        free_bytes_min: u64,
        should_stop: impl Fn() -> bool,
    ) -> io::Result<()> {
        let files = self.list_without_damaged()?;
        for mut unwritten in without(self.wanted.clone(), files) {
            while !unwritten.is_empty() && !should_stop() {
                let mut bytes = self.first_bytes();
                let mut rows = unwritten.start..unwritten.start;
                while bytes.len() < BACKUP_ROW_FILE_BYTES
                    && let Some(Piece::Rows(block)) = Piece::take(record, &mut unwritten)?
                {
                    bytes.extend_from_slice(&block.encode()?);
                    rows.end = block.numbers().end;
                }
                let check = |partial: &str, _| {
                    if self.is_whole(partial, &rows)? {
                        Ok(())
                    } else {
                        Err(io::Error::other("a new file of rows cannot be read back"))
                    }
                };
                if !rows.is_empty() {
                    folder.write_file(
                        &self.name(&rows),
                        "rows",
                        [Ok(bytes.into())].into_iter(),
                        free_bytes_min,
                        check,
                    )?;
                }
            }
        }
        self.write_day_sums(folder, record, free_bytes_min, should_stop)
    }

    /// The row ranges of the files. Reads a random sample of the files, and leaves out those that it finds damaged.
    fn list_without_damaged(&self) -> io::Result<Vec<Numbers>> {
        let mut files = self.list()?;
        files.shuffle(&mut rand::rng());
        let sample = ..files.len().min(BACKUP_ROW_FILES_CHECKED);
        for damaged in
            files.extract_if(sample, |rows| !self.is_whole(&self.name(rows), rows).unwrap_or(false))
        {
            tracing::warn!(
                file = self.name(&damaged),
                "a file in backup.dir is damaged; its rows are written again if no other file has them"
            );
        }
        Ok(files)
    }

    /// Removes the files whose rows this node no longer keeps. A file stays if any backup in the directory needs it: an
    /// older one, a renamed one, or one from a node that keeps rows longer. Retention has ended for the time before `expired_before_ms`.
    pub(crate) fn prune(&self, expired_before_ms: u64) -> io::Result<()> {
        let heads = load_all_heads(&self.directory)?.into_iter().filter_map(|(_, head)| head.ok());
        let needed = heads
            .filter(|head| head.record == self.record)
            .map(|head| RowFiles::new(&self.directory, &head).wanted);
        let needed = Vec::from_iter(needed);
        for file in self.list()? {
            if file.end <= self.wanted.start && !needed.iter().any(|rows| overlap(rows, &file)) {
                self.remove(&self.name(&file))?;
            }
        }
        self.prune_day_sums(&needed, expired_before_ms)
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        match RealDisk::new(&self.directory)?.remove(name) {
            // Another node may do the same.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

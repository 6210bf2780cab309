//! Makes a backup from the data directory of one stopped member, without a quorum.
//!
//! The book is that of the member's newest snapshot and of its whole log. The entries that the member did not know to be committed
//! are applied too, as they would be if it were elected: a member learns of a commit later than the caller does, so leaving them out
//! could lose acknowledged commands. If one was never committed, its caller was told that the outcome is unknown.
//!
//! The file is an ordinary backup, so a restore fences the old cluster as it does for any other.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Book, BookSnapshot};
use holdfast_proto::records::{decode_record, encode_record};
use holdfast_proto::v1;
use prost::Message;

use super::error::BackupError;
use super::file::FileSlice;
use super::head::{UsagePart, encode_head, encode_head_with_usage, make_head, snapshot_meta};
use super::rows::Piece;
use crate::limits::{BACKUP_BLOCK_BYTES, BACKUP_RECORDS_PER_LOOK};
use crate::raft::types::GROUP;
use crate::replica::{NoEffects, Replica};
use crate::storage::log::{EntryKind, Log, LogConfig, LogPosition};
use crate::storage::snapshot::{SnapshotReader, SnapshotStore, SnapshotWriter};
use crate::storage::usage::Numbers;
use crate::storage::{Disk, Identity, LockError, ReadOnlyDisk, acknowledgements, open_to_write};
use crate::usage::{Retention, UsageRecord};

/// What a backup from one member has, and what it may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Salvaged {
    /// The member.
    pub identity: Identity,
    /// The book's revision.
    pub revision: u64,
    /// Length of the file, bytes.
    pub bytes: u64,
    /// The member's last log entry. The backup has all entries up to it.
    pub last: LogPosition,
    /// The time of the last entry with commands, ms.
    pub last_ms: u64,
    /// How many of the last entries the member did not know to be committed.
    pub entries_unconfirmed: u64,
    /// How many commands these have.
    pub commands_unconfirmed: u64,
    /// A member that is known to have had later entries, with the index of its last one.
    pub ahead: Option<(u64, u64)>,
    /// The rows of the usage record that the member lacks.
    pub usage_gaps: Vec<Numbers>,
    /// The gap before the first row of the backup.
    pub usage_left_out: Numbers,
}

/// Is told what is being done, how much of it is done, and how much there is.
pub type Progress<'a> = &'a dyn Fn(&'static str, u64, u64);

type Problem = Box<dyn Error>;

/// Writes a backup of the member in `data_dir` into the empty file at `path`, with its usage record. Changes nothing in the
/// directory. Needs as much memory as the member. The caller must sync the file.
///
/// # Errors
/// The member runs, its data cannot be read, or the file cannot be written.
pub fn save_stopped(data_dir: &Path, path: &Path, progress: Progress<'_>) -> Result<Salvaged, BackupError> {
    let refused = |why: &dyn std::fmt::Display| {
        BackupError::Refused(format!("data directory {}: {why}", data_dir.display()))
    };
    let disk: Arc<dyn Disk> = Arc::new(ReadOnlyDisk::open(data_dir).map_err(|error| match error {
        LockError::InUse { holder, .. } => refused(&format!(
            "its node runs ({holder}). Stop it first. If the cluster has a quorum, leave out --data-dir instead"
        )),
        LockError::Io { error, .. } => refused(&error),
    })?);
    let member = StoppedMember::read(disk, progress).map_err(|why| refused(&why))?;
    member
        .write(path, progress)
        .map_err(|why| BackupError::Refused(format!("cannot write the backup: {why}")))
}

/// A member's data, with its whole log applied.
struct StoppedMember {
    disk: Arc<dyn Disk>,
    replica: Replica,
    record: Arc<UsageRecord>,
    membership: v1::Membership,
    summary: Salvaged,
}

impl StoppedMember {
    fn read(disk: Arc<dyn Disk>, progress: Progress<'_>) -> Result<StoppedMember, Problem> {
        let identity = Identity::load(disk.as_ref())?.ok_or("it is empty")?;
        let record = UsageRecord::open(Arc::clone(&disk), &identity.cluster_id, Retention::default())?;
        let record = Arc::new(record);
        let replica = Replica::new(Box::new(NoEffects), RULES_VERSION_MAX).with_record(Arc::clone(&record));
        let summary = Salvaged {
            identity,
            revision: 0,
            bytes: 0,
            last: LogPosition { term: 0, leader_node: 0, index: 0 },
            last_ms: 0,
            entries_unconfirmed: 0,
            commands_unconfirmed: 0,
            ahead: None,
            usage_gaps: Vec::new(),
            usage_left_out: 0..0,
        };
        let mut member =
            StoppedMember { disk, replica, record, membership: v1::Membership::default(), summary };
        progress("reading the snapshot", 0, 0);
        let snapshot_last = member.load_snapshot()?;
        member.replay(snapshot_last, progress)?;
        let summary = &mut member.summary;
        summary.revision = member.replica.revision();
        summary.last_ms = member.replica.clock_ms();
        if summary.revision == 0 {
            return Err("its node has never had a ledger. Use the directory of another node".into());
        }
        let newest = acknowledgements::load(member.disk.as_ref())?.into_iter().max_by_key(|(_, at)| *at);
        summary.ahead = newest.filter(|(_, at)| *at > summary.last).map(|(node_id, at)| (node_id, at.index));
        Ok(member)
    }

    /// Loads the newest snapshot. Returns its last entry.
    fn load_snapshot(&mut self) -> Result<Option<LogPosition>, Problem> {
        let Some(reader) = SnapshotStore::open(Arc::clone(&self.disk))?.newest()? else { return Ok(None) };
        let Some(last) = reader.meta().last else { return Ok(None) };
        let entry = v1::Entry::decode(reader.meta().membership.clone())?;
        if let Some(v1::entry::Payload::Membership(membership)) = entry.payload {
            self.membership = membership;
        }
        drop(self.replica.restore(read_book(reader)?, last.index));
        self.summary.last = last;
        Ok(Some(last))
    }

    /// Applies the log after the snapshot's last entry.
    fn replay(&mut self, snapshot_last: Option<LogPosition>, progress: Progress<'_>) -> Result<(), Problem> {
        let config = LogConfig { group: GROUP, ..LogConfig::default() };
        let (log, _worker) = Log::open(Arc::clone(&self.disk), config)?;
        // After a crash, a log may still be there that a snapshot from the leader has replaced. It ends before that snapshot, by
        // term and index.
        let Some(last) = log.bounds()?.last.filter(|last| Some(*last) > snapshot_last) else { return Ok(()) };
        let committed = log.committed()?.map(|at| at.index);
        let first = snapshot_last.map_or(0, |at| at.index + 1);
        let mut next = first;
        while next <= last.index {
            progress("applying the log", next - first, last.index + 1 - first);
            let entries = log.read_limited(next..last.index + 1, BACKUP_BLOCK_BYTES)?;
            if entries.first().is_none_or(|entry| entry.index() != next) {
                return Err(format!("neither its newest snapshot nor its log has entry {next}").into());
            }
            for entry in entries {
                let LogPosition { term, index, .. } = entry.position;
                let command_count = match entry.kind {
                    EntryKind::Blank => 0,
                    EntryKind::Membership => {
                        self.membership = v1::Membership::decode(entry.payload)?;
                        0
                    }
                    EntryKind::Normal => self.replica.apply_quietly(index, term, entry.payload).map_err(|error| {
                        format!("log entry {index} cannot be read: {error}. Use a program at least as new as the node's")
                    })?,
                };
                if Some(index) > committed {
                    self.summary.entries_unconfirmed += 1;
                    self.summary.commands_unconfirmed += command_count as u64;
                }
                self.summary.last = entry.position;
                next = index + 1;
            }
        }
        Ok(())
    }

    fn head(&self, book: &BookSnapshot) -> v1::BackupHead {
        let v1::Membership { configs, nodes } = &self.membership;
        let member = |node: &v1::MembershipNode| v1::BackupMember {
            id: node.id,
            client_address: node.client_address.clone(),
            peer_address: node.peer_address.clone(),
            voter: configs.iter().any(|voters| voters.ids.contains(&node.id)),
        };
        v1::BackupHead {
            cluster_id: self.summary.identity.cluster_id.clone(),
            // The backup knows nothing of the time since then.
            taken_at_ms: self.summary.last_ms,
            members: nodes.iter().map(member).collect(),
            ..make_head(book, &self.record)
        }
    }

    fn write(self, path: &Path, progress: Progress<'_>) -> Result<Salvaged, Problem> {
        let rows = self.record.kept();
        let book = self.replica.begin_snapshot();
        let head = self.head(&book);
        let head = |snapshot_bytes| match rows.end {
            // The record has not begun, and releases without one can read this form.
            1 => encode_head(&head),
            _ => encode_head_with_usage(&head, &UsagePart { snapshot_bytes, numbers: rows.clone() }),
        };
        let file = open_to_write(path)?;
        // The length of the head does not depend on that of the snapshot.
        let from = head(0).len() as u64;
        let after_head = Arc::new(FileSlice { file: Arc::clone(&file), from, bytes: 0 });
        let writer = SnapshotWriter::from_file(&self.disk, after_head, snapshot_meta(&book))?;
        let snapshot_bytes = write_book(&book, writer, progress)?;
        file.write_at(0, &head(snapshot_bytes))?;
        let mut left = rows.clone();
        let mut bytes = from + snapshot_bytes;
        while let Some(piece) = Piece::take(&self.record, &mut left)? {
            progress("writing the usage record", left.start - rows.start, rows.end - rows.start);
            let stored = piece.encode()?;
            file.write_at(bytes, &stored)?;
            bytes += stored.len() as u64;
        }
        let usage_gaps = self.record.missing(rows.clone());
        let usage_left_out =
            usage_gaps.first().filter(|gap| gap.start == rows.start).cloned().unwrap_or_default();
        Ok(Salvaged { bytes, usage_gaps, usage_left_out, ..self.summary })
    }
}

fn read_book(mut reader: SnapshotReader) -> Result<Book, Problem> {
    let mut failure: Option<Problem> = None;
    let records = reader.by_ref().map(|bytes| -> Result<_, Problem> { Ok(decode_record(&bytes?)?) });
    let book = Book::restore(records.map_while(|record| record.map_err(|error| failure = Some(error)).ok()));
    failure.map_or(Ok(()), Err)?;
    // The book is valid only if the file is intact up to its end.
    reader.try_for_each(|rest| rest.map(drop))?;
    Ok(book.map_err(|error| format!("its newest snapshot cannot be used: {error}"))?)
}

/// Returns the length of the snapshot, bytes.
fn write_book(
    book: &BookSnapshot,
    mut writer: SnapshotWriter,
    progress: Progress<'_>,
) -> Result<u64, Problem> {
    let mut bytes = Vec::new();
    for (done, record) in (0_u64..).zip(book.records()) {
        if done.is_multiple_of(BACKUP_RECORDS_PER_LOOK) {
            progress("writing the ledger", done, book.header().records);
        }
        bytes.clear();
        encode_record(&record, &mut bytes);
        writer.push(&bytes)?;
    }
    Ok(writer.finish_unnamed()?.1)
}

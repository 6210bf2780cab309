//! The types in the log's interface.

use std::io;

use bytes::Bytes;

use crate::storage::limits;

/// The kind of an entry, for the layer above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// The payload has commands.
    Normal = 1,
    /// There is no payload: a new leader's first entry.
    Blank = 2,
    /// The payload is a membership.
    Membership = 3,
}

impl EntryKind {
    pub(super) fn from_u8(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Normal),
            2 => Some(Self::Blank),
            3 => Some(Self::Membership),
            _ => None,
        }
    }
}

/// A position in the replicated log, with the leader of its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The term in which the entry was proposed.
    pub term: u64,
    /// The leader of that term. 0 if the layer above does not set it.
    pub leader_node: u64,
    /// The index. There are no gaps.
    pub index: u64,
}

/// One entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position.
    pub position: LogPosition,
    /// The entry's kind.
    pub kind: EntryKind,
    /// The payload. The log does not decode it.
    pub payload: Bytes,
}

impl LogEntry {
    /// The index.
    pub fn index(&self) -> u64 {
        self.position.index
    }
}

/// A vote, or the leader that this node has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogVote {
    /// The term.
    pub term: u64,
    /// The node that gets the vote.
    pub node: u64,
    /// Whether that node has certainly won the election.
    pub committed: bool,
}

/// The ends of the log. Its entries are those after `purged`, up to and including `last`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The last purged position.
    pub purged: Option<LogPosition>,
    /// The last position. Equal to `purged` if there is no entry.
    pub last: Option<LogPosition>,
}

/// The committed position after a truncation. `None` if it was after the new end. Raft never removes a committed entry, but
/// the position may be written before the entries, which can then be lost.
pub(super) fn committed_within(
    committed: Option<LogPosition>,
    last: Option<LogPosition>,
) -> Option<LogPosition> {
    let last = last.map(|last| last.index);
    committed.filter(|committed| Some(committed.index) <= last)
}

/// A completion. The sync worker calls it once: when the change is durable, or with the error that ended the log. It must
/// not block.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The log's settings.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// The Raft group that this log belongs to.
    pub group: u64,
    /// A segment ends with the frame that reaches this many bytes.
    pub segment_bytes: u64,
    /// Payload bytes of written entries that stay in memory for readers. Entries that are not written yet always do.
    pub cache_bytes: usize,
    /// Most appended bytes that wait for a sync. With more the log fails.
    pub unsynced_bytes_max: usize,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            group: 0,
            segment_bytes: limits::LOG_SEGMENT_BYTES,
            cache_bytes: limits::LOG_CACHE_BYTES,
            unsynced_bytes_max: limits::LOG_UNSYNCED_BYTES_MAX,
        }
    }
}

/// Counters for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Number of segment files.
    pub segments: u64,
    /// Bytes in all segment files.
    pub bytes: u64,
    /// Bytes that were appended but not synced yet.
    pub unsynced_bytes: u64,
    /// Payload bytes in the cache.
    pub cache_bytes: u64,
    /// Number of entries in the cache.
    pub cache_entries: u64,
    /// Number of syncs so far.
    pub syncs: u64,
}

/// An index of the log in a message.
pub(super) fn entry_text(index: Option<u64>) -> String {
    index.map_or_else(|| "no entry".to_owned(), |index| format!("entry {index}"))
}

//! The log's state in memory: the newest entries, the locations of the others, and the queue of changes to write.
//!
//! Callers queue changes here, and one worker writes all queued changes as a *group* to the segments. Each change gets
//! a *ticket*, a number that counts up. Tickets show which cached entries are already written and may leave the cache.

use std::collections::VecDeque;
use std::io;

use super::spans::Span;
use super::types::{
    Done, LogBounds, LogConfig, LogEntry, LogPosition, LogStats, LogVote, committed_within, entry_text,
};

/// A change to write, in the order of the calls.
pub(super) enum Op {
    Entries(Vec<LogEntry>),
    Vote(LogVote),
    Truncate(Option<LogPosition>),
    Purge(LogPosition),
}

pub(super) struct QueuedChange {
    pub(super) op: Op,
    pub(super) done: Option<Done>,
    pub(super) bytes: usize,
}

/// Changes that the worker writes as one group.
pub(super) struct ChangeGroup {
    pub(super) ops: Vec<QueuedChange>,
    /// The committed position, if it has changed since the last write.
    pub(super) committed: Option<Option<LogPosition>>,
    /// Changes with a ticket up to this one are in this group or in an earlier one.
    pub(super) ticket: u64,
}

/// The error that ended the log. Every later call returns it.
#[derive(Clone, Debug)]
pub(super) struct Poison {
    kind: io::ErrorKind,
    message: String,
}

impl Poison {
    pub(super) fn new(error: &io::Error) -> Self {
        Self {
            kind: error.kind(),
            message: format!("the log has failed and accepts no more changes: {error}"),
        }
    }

    pub(super) fn error(&self) -> io::Error {
        io::Error::new(self.kind, self.message.clone())
    }
}

struct CachedEntry {
    entry: LogEntry,
    /// After the group with this ticket was written, the entry can be read from its segment.
    ticket: u64,
}

/// The state that the handles and the worker share.
pub(super) struct LogState {
    pub(super) vote: Option<LogVote>,
    pub(super) committed: Option<LogPosition>,
    pub(super) bounds: LogBounds,
    /// The highest position that was removed by a truncation before the log was opened.
    pub(super) dropped: Option<LogPosition>,
    /// The newest entries, without gaps up to `bounds.last`. The locations of all others are in `spans`.
    cache: VecDeque<CachedEntry>,
    cache_bytes: usize,
    /// The locations of written entries. Only the worker changes them, in the order of the calls, so they may still
    /// contain removed entries. Only entries within `bounds` are valid.
    pub(super) spans: VecDeque<Span>,
    queue: Vec<QueuedChange>,
    committed_unwritten: bool,
    ticket: u64,
    written_ticket: u64,
    unsynced_bytes: usize,
    pub(super) stats: LogStats,
    /// The highest index and the size of each segment, oldest first. Empty until the worker has written something.
    pub(super) segments: Vec<(Option<u64>, u64)>,
    pub(super) poison: Option<Poison>,
    pub(super) closed: bool,
    config: LogConfig,
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}

impl LogState {
    pub(super) fn new(
        config: LogConfig,
        vote: Option<LogVote>,
        committed: Option<LogPosition>,
        bounds: LogBounds,
        spans: VecDeque<Span>,
        stats: LogStats,
    ) -> Self {
        Self {
            vote,
            committed,
            bounds,
            dropped: None,
            cache: VecDeque::new(),
            cache_bytes: 0,
            spans,
            queue: Vec::new(),
            committed_unwritten: false,
            ticket: 0,
            written_ticket: 0,
            unsynced_bytes: 0,
            stats,
            segments: Vec::new(),
            poison: None,
            closed: false,
            config,
        }
    }

    pub(super) fn check(&self) -> io::Result<()> {
        match &self.poison {
            Some(poison) => Err(poison.error()),
            None => Ok(()),
        }
    }

    fn check_open(&self) -> io::Result<()> {
        self.check()?;
        if self.closed { Err(io::Error::other("the log is closed")) } else { Ok(()) }
    }

    fn push(&mut self, op: Op, bytes: usize, done: Option<Done>) {
        self.ticket += 1;
        self.unsynced_bytes += bytes;
        self.queue.push(QueuedChange { op, done, bytes });
    }

    /// Appends entries. The first one must follow the last entry.
    pub(super) fn append(&mut self, entries: Vec<LogEntry>, done: Option<Done>) -> io::Result<()> {
        self.check_open()?;
        self.check_new_entries(&entries)?;
        let bytes: usize =
            entries.iter().map(|entry| entry.payload.len() + super::record::ENTRY_OVERHEAD_BYTES).sum();
        if self.unsynced_bytes.saturating_add(bytes) > self.config.unsynced_bytes_max {
            return Err(io::Error::other(format!(
                "the disk is too slow: {} bytes wait to be synced, and at most {} may",
                self.unsynced_bytes, self.config.unsynced_bytes_max
            )));
        }
        let ticket = self.ticket + 1;
        for entry in &entries {
            self.cache_bytes += entry.payload.len();
            self.cache.push_back(CachedEntry { entry: entry.clone(), ticket });
        }
        if let Some(last) = entries.last() {
            self.bounds.last = Some(last.position);
        }
        self.push(Op::Entries(entries), bytes, done);
        Ok(())
    }

    /// Checks that the entries follow the end of the log without a gap, and that none is too large.
    fn check_new_entries(&self, entries: &[LogEntry]) -> io::Result<()> {
        let mut expected = self.bounds.last.map(|last| last.index + 1);
        for entry in entries {
            if expected.is_some_and(|expected| expected != entry.index()) {
                return Err(invalid(format!(
                    "entry {} does not follow the end of the log at {}",
                    entry.index(),
                    entry_text(self.bounds.last.map(|last| last.index))
                )));
            }
            if entry.payload.len() > crate::storage::limits::LOG_ENTRY_PAYLOAD_BYTES_MAX {
                return Err(invalid(format!("entry {} has {} bytes", entry.index(), entry.payload.len())));
            }
            expected = Some(entry.index() + 1);
        }
        Ok(())
    }

    /// Removes entries after `keep`.
    pub(super) fn truncate_after(&mut self, keep: Option<LogPosition>, done: Option<Done>) -> io::Result<()> {
        self.check_open()?;
        let last_purged_index = self.bounds.purged.map(|purged| purged.index);
        let last_kept_index = keep.map(|keep| keep.index);
        // `None` means "no entry", and compares as less than every index.
        if last_kept_index < last_purged_index {
            return Err(invalid(format!(
                "cannot truncate after {}, because the log is purged up to {}",
                entry_text(last_kept_index),
                entry_text(last_purged_index)
            )));
        }
        if last_kept_index >= self.bounds.last.map(|last| last.index) {
            // There is nothing to remove, but the caller may wait for earlier changes.
            self.push(Op::Entries(Vec::new()), 0, done);
            return Ok(());
        }
        while self.cache.back().is_some_and(|cached| Some(cached.entry.index()) > last_kept_index) {
            if let Some(cached) = self.cache.pop_back() {
                self.cache_bytes -= cached.entry.payload.len();
            }
        }
        self.bounds.last = keep;
        self.committed = committed_within(self.committed, keep);
        self.push(Op::Truncate(keep), 0, done);
        Ok(())
    }

    /// Removes entries up to `upto`, which may be after the end.
    pub(super) fn purge(&mut self, upto: LogPosition, done: Option<Done>) -> io::Result<()> {
        self.check_open()?;
        if self.bounds.purged.is_some_and(|purged| upto.index <= purged.index) {
            self.push(Op::Entries(Vec::new()), 0, done);
            return Ok(());
        }
        while self.cache.front().is_some_and(|cached| cached.entry.index() <= upto.index) {
            self.pop_cached();
        }
        self.bounds.purged = Some(upto);
        if self.bounds.last.is_none_or(|last| last.index <= upto.index) {
            self.bounds.last = Some(upto);
        }
        self.push(Op::Purge(upto), 0, done);
        Ok(())
    }

    pub(super) fn save_vote(&mut self, vote: LogVote, done: Option<Done>) -> io::Result<()> {
        self.check_open()?;
        self.vote = Some(vote);
        self.push(Op::Vote(vote), 0, done);
        Ok(())
    }

    /// Takes effect in memory at once. The worker writes it with the next group.
    pub(super) fn save_committed(&mut self, committed: Option<LogPosition>) -> io::Result<()> {
        self.check_open()?;
        self.committed_unwritten |= self.committed != committed;
        self.committed = committed;
        Ok(())
    }

    pub(super) fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Takes everything queued as one group. With `closing`, a new committed position alone also makes a group.
    pub(super) fn take_group(&mut self, closing: bool) -> Option<ChangeGroup> {
        if self.queue.is_empty() && !(closing && self.committed_unwritten) {
            return None;
        }
        let committed = std::mem::take(&mut self.committed_unwritten).then_some(self.committed);
        Some(ChangeGroup { ops: std::mem::take(&mut self.queue), committed, ticket: self.ticket })
    }

    /// Notes that the group with this ticket can be read from its segments.
    pub(super) fn note_written(&mut self, ticket: u64) {
        self.written_ticket = ticket;
        while self.cache_bytes > self.config.cache_bytes
            && self.cache.front().is_some_and(|cached| cached.ticket <= self.written_ticket)
        {
            self.pop_cached();
        }
    }

    fn pop_cached(&mut self) {
        if let Some(cached) = self.cache.pop_front() {
            self.cache_bytes -= cached.entry.payload.len();
        }
    }

    pub(super) fn note_synced(&mut self, bytes: usize) {
        self.unsynced_bytes = self.unsynced_bytes.saturating_sub(bytes);
        self.stats.syncs += 1;
    }

    /// Ends the log. Returns the queued completions, which the caller must call.
    pub(super) fn fail(&mut self, error: &io::Error) -> (Poison, Vec<Done>) {
        let poison = self.poison.get_or_insert_with(|| Poison::new(error)).clone();
        let waiting = std::mem::take(&mut self.queue).into_iter().filter_map(|queued| queued.done).collect();
        (poison, waiting)
    }

    /// The first index in memory. Earlier entries are in segments.
    pub(super) fn cache_start(&self) -> u64 {
        match self.cache.front() {
            Some(cached) => cached.entry.index(),
            None => self.bounds.last.map_or(0, |last| last.index + 1),
        }
    }

    /// Cached entries from `start` up to but not including `end`, with at most `bytes_max` bytes of payload. Always returns
    /// the first entry. `start` must not be before the cache.
    pub(super) fn read_cached(&self, start: u64, end: u64, bytes_max: usize) -> Vec<LogEntry> {
        let skip = usize::try_from(start.saturating_sub(self.cache_start())).unwrap_or(usize::MAX);
        let mut bytes = 0usize;
        let mut first = true;
        self.cache
            .range(skip.min(self.cache.len())..)
            .map(|cached| &cached.entry)
            .take_while(|entry| {
                bytes = bytes.saturating_add(entry.payload.len());
                entry.index() < end && (std::mem::take(&mut first) || bytes <= bytes_max)
            })
            .cloned()
            .collect()
    }

    /// Finds the newest segments that together have at least `bytes`, and returns the last index before them.
    pub(super) fn index_before_newest_segments(&self, bytes: u64) -> Option<u64> {
        let mut newer_bytes = 0;
        self.segments.iter().rev().find_map(|(highest, size)| {
            let is_before = newer_bytes >= bytes;
            newer_bytes += size;
            if is_before { *highest } else { None }
        })
    }

    pub(super) fn stats(&self) -> LogStats {
        LogStats {
            unsynced_bytes: self.unsynced_bytes as u64,
            cache_bytes: self.cache_bytes as u64,
            cache_entries: self.cache.len() as u64,
            ..self.stats
        }
    }
}

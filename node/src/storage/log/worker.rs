//! The worker that writes the log: it writes everything queued, syncs once, and calls the completions in order.
//!
//! To *stage* a change is to encode it as frames in the worker's buffer. A *completion* is the callback that tells a
//! caller that its change is durable. The *poison* is the first error, after which the log accepts no more changes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use super::record::{ENTRY_OVERHEAD_BYTES, Record};
use super::segment::{self, Head, StoredSegment};
use super::spans::{Span, SpanChange};
use super::state::{ChangeGroup, Op};
use super::types::{Done, LogConfig, committed_within};
use super::{SharedLog, frame};
use crate::failpoints::{self, Point};
use crate::storage::disk::Disk;
use crate::storage::limits::LOG_FRAME_PAYLOAD_BYTES;

/// The state after recovery, where writing continues.
pub(super) struct RecoveredLog {
    /// The segments, oldest first. The worker writes to the last one.
    pub(super) segments: VecDeque<StoredSegment>,
    /// The number of the last frame, which is durable.
    pub(super) seq: u64,
    pub(super) head: Head,
}

/// Writes the log's queue. Each log has exactly one worker.
pub struct SyncWorker {
    shared: Arc<SharedLog>,
    disk: Arc<dyn Disk>,
    config: LogConfig,
    /// The segments, oldest first. `buffer` will be written to the end of the last one.
    segments: VecDeque<StoredSegment>,
    /// The number of the last complete frame.
    seq: u64,
    /// The number of the last durable frame.
    synced_seq: u64,
    /// The vote and the log positions after all staged changes. A new segment begins with them.
    head: Head,
    /// Frames that are not written yet.
    buffer: Vec<u8>,
    /// Changes to the file positions of entries that readers do not see yet.
    changes: Vec<SpanChange>,
    /// Completions of changes that are written but not synced yet.
    waiting: Vec<Done>,
    waiting_bytes: usize,
    unsynced: bool,
    purge_due: bool,
}

/// An incomplete frame in the buffer.
struct OpenFrame {
    start: usize,
    /// The index of the frame's first entry, and the index after its last one.
    entries: Option<(u64, u64)>,
}

impl SyncWorker {
    pub(super) fn new(
        shared: Arc<SharedLog>,
        disk: Arc<dyn Disk>,
        config: LogConfig,
        start: RecoveredLog,
    ) -> Self {
        Self {
            shared,
            disk,
            config,
            segments: start.segments,
            seq: start.seq,
            synced_seq: start.seq,
            head: start.head,
            buffer: Vec::new(),
            changes: Vec::new(),
            waiting: Vec::new(),
            waiting_bytes: 0,
            unsynced: false,
            // The process may have ended before it deleted all purged segments.
            purge_due: true,
        }
    }

    pub(super) fn shared(&self) -> &SharedLog {
        &self.shared
    }

    /// Writes and syncs everything queued, then calls the completions in order. Returns false if nothing was queued.
    ///
    /// After an error, all waiting completions have been called with it, and every later call returns it again.
    pub fn run_once(&mut self) -> io::Result<bool> {
        let wrote = self.write_group()?;
        self.finish_group()?;
        Ok(wrote)
    }

    /// The first half of [`SyncWorker::run_once`]: writes everything queued, without a sync. Returns false if nothing was
    /// queued.
    pub fn write_group(&mut self) -> io::Result<bool> {
        self.run_step(|worker| {
            let Some(group) = worker.shared.lock().take_group(false) else { return Ok(false) };
            worker.write(group).map(|()| true)
        })
    }

    /// The second half of [`SyncWorker::run_once`]: syncs once, calls the completions, and deletes purged segments.
    pub fn finish_group(&mut self) -> io::Result<()> {
        self.run_step(|worker| {
            worker.sync()?;
            if worker.purge_due {
                worker.delete_purged()?;
            }
            Ok(())
        })
    }

    /// Writes everything queued, and then an empty frame: its `synced_seq` says that all frames before it are durable.
    pub fn close(&mut self) -> io::Result<()> {
        self.run_once()?;
        self.run_step(|worker| {
            // `true` also takes a new committed position if nothing else is queued.
            let group = worker.shared.lock().take_group(true);
            if let Some(group) = group {
                worker.write(group)?;
                worker.sync()?;
            }
            let open = worker.open_frame();
            worker.close_frame(open);
            worker.write_buffer()?;
            worker.sync()
        })
    }

    /// Runs a step if the log has not failed. Ends the log if the step fails.
    fn run_step<T>(&mut self, step: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        let poison = self.shared.lock().poison.clone();
        let result = match poison {
            Some(poison) => Err(poison.error()),
            None => step(self),
        };
        result.map_err(|error| self.fail(&error))
    }

    fn fail(&mut self, error: &io::Error) -> io::Error {
        // Completions of written changes come first, to keep the order.
        let poison =
            self.shared.lock().poison.get_or_insert_with(|| super::state::Poison::new(error)).clone();
        for done in self.waiting.drain(..) {
            done(Err(poison.error()));
        }
        self.shared.fail(error)
    }

    fn write(&mut self, group: ChangeGroup) -> io::Result<()> {
        // Keep collecting the completions after an error, so that each of them is called with it.
        let mut staging_result = Ok(());
        for queued in group.ops {
            if staging_result.is_ok() {
                staging_result = self.stage(&queued.op);
            }
            self.waiting.extend(queued.done);
            self.waiting_bytes += queued.bytes;
        }
        staging_result?;
        failpoints::hit(Point::LogWrite)?;
        if let Some(committed) = group.committed {
            self.head.committed = committed;
            self.stage_single_record(&Record::Committed(committed));
        }
        self.write_buffer()?;
        self.publish(Some(group.ticket));
        Ok(())
    }

    /// Encodes one change into the buffer.
    fn stage(&mut self, op: &Op) -> io::Result<()> {
        self.rotate_if_full()?;
        match op {
            Op::Entries(entries) => {
                let mut rest = entries.as_slice();
                while !rest.is_empty() {
                    rest = self.stage_entries(rest);
                    self.rotate_if_full()?;
                }
            }
            Op::Vote(vote) => {
                self.head.vote = Some(*vote);
                self.stage_single_record(&Record::Vote(*vote));
            }
            Op::Truncate(keep) => {
                self.head.last = *keep;
                self.head.committed = committed_within(self.head.committed, *keep);
                self.stage_single_record(&Record::Truncate(*keep));
                self.changes.push(SpanChange::Truncate(keep.map(|keep| keep.index)));
            }
            Op::Purge(upto) => {
                self.head.purged = Some(*upto);
                if self.head.last.is_none_or(|last| last.index <= upto.index) {
                    self.head.last = Some(*upto);
                }
                self.stage_single_record(&Record::Purge(*upto));
                self.changes.push(SpanChange::Purge(upto.index));
                self.purge_due = true;
            }
        }
        Ok(())
    }

    /// Encodes one frame of entries. Returns the entries that did not fit.
    fn stage_entries<'a>(&mut self, entries: &'a [super::LogEntry]) -> &'a [super::LogEntry] {
        let mut open = self.open_frame();
        let mut taken = 0;
        for entry in entries {
            let payload = self.buffer.len() - open.start - frame::HEADER_BYTES;
            if taken > 0 && payload + ENTRY_OVERHEAD_BYTES + entry.payload.len() > LOG_FRAME_PAYLOAD_BYTES {
                break;
            }
            let record =
                Record::Entry { position: entry.position, kind: entry.kind, payload: &entry.payload };
            record.encode(&mut self.buffer);
            let first = open.entries.map_or(entry.index(), |(first, _)| first);
            open.entries = Some((first, entry.index() + 1));
            self.head.last = Some(entry.position);
            taken += 1;
        }
        self.close_frame(open);
        &entries[taken..]
    }

    fn stage_single_record(&mut self, record: &Record<'_>) {
        let open = self.open_frame();
        record.encode(&mut self.buffer);
        self.close_frame(open);
    }

    fn open_frame(&mut self) -> OpenFrame {
        OpenFrame { start: frame::open(&mut self.buffer), entries: None }
    }

    fn close_frame(&mut self, open: OpenFrame) {
        self.seq += 1;
        frame::close(&mut self.buffer, open.start, self.seq, self.config.group, self.synced_seq);
        let (Some((first, end)), Some(current)) = (open.entries, self.segments.back_mut()) else { return };
        current.highest = current.highest.max(Some(end - 1));
        self.changes.push(SpanChange::Add(Span {
            first,
            end,
            segment: Arc::clone(&current.segment),
            // A segment is always below 4 GiB: see the assertion in limits.rs and the check of `LogConfig` at open.
            offset: (current.bytes + open.start as u64) as u32,
            length: (self.buffer.len() - open.start) as u32,
        }));
    }

    fn current_segment(&mut self) -> io::Result<&mut StoredSegment> {
        self.segments.back_mut().ok_or_else(|| io::Error::other("the log has no segment"))
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let buffer = std::mem::take(&mut self.buffer);
        let current = self.current_segment()?;
        current.segment.file.write_at(current.bytes, &buffer)?;
        current.bytes += buffer.len() as u64;
        self.buffer = buffer;
        self.buffer.clear();
        self.buffer.shrink_to(8 * LOG_FRAME_PAYLOAD_BYTES);
        self.unsynced = true;
        Ok(())
    }

    /// Publishes the locations of written entries to readers.
    fn publish(&mut self, ticket: Option<u64>) {
        let mut state = self.shared.lock();
        for change in self.changes.drain(..) {
            change.apply(&mut state.spans);
        }
        state.stats.segments = self.segments.len() as u64;
        state.stats.bytes = self.segments.iter().map(|stored| stored.bytes).sum();
        state.segments.clear();
        state.segments.extend(self.segments.iter().map(|stored| (stored.highest, stored.bytes)));
        if let Some(ticket) = ticket {
            state.note_written(ticket);
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.unsynced {
            failpoints::hit(Point::LogSync)?;
            self.current_segment()?.segment.file.sync()?;
            failpoints::hit(Point::LogSynced)?;
            self.unsynced = false;
        }
        self.synced_seq = self.seq;
        let bytes = std::mem::take(&mut self.waiting_bytes);
        self.shared.lock().note_synced(bytes);
        for done in self.waiting.drain(..) {
            done(Ok(()));
        }
        Ok(())
    }

    fn rotate_if_full(&mut self) -> io::Result<()> {
        let buffered = self.buffer.len() as u64;
        if self.current_segment()?.bytes + buffered < self.config.segment_bytes {
            return Ok(());
        }
        self.write_buffer()?;
        self.current_segment()?.segment.file.sync()?;
        self.unsynced = false;
        self.synced_seq = self.seq;
        failpoints::hit(Point::LogRotate)?;
        let number = self.current_segment()?.segment.number + 1;
        let (segment, bytes) =
            segment::create(self.disk.as_ref(), number, self.seq + 1, self.config.group, &self.head)?;
        self.segments.push_back(StoredSegment { segment, highest: None, bytes });
        self.seq += 1;
        self.synced_seq = self.seq;
        Ok(())
    }

    /// Deletes segments whose entries are all purged. The purge point must be durable before.
    fn delete_purged(&mut self) -> io::Result<()> {
        self.purge_due = false;
        let purged = self.head.purged.map(|purged| purged.index);
        let mut deleted = false;
        while self.segments.len() > 1 && self.segments.front().is_some_and(|oldest| oldest.highest <= purged)
        {
            if let Some(oldest) = self.segments.pop_front() {
                failpoints::hit(Point::SegmentRemove)?;
                self.disk.remove(&oldest.segment.path())?;
                deleted = true;
            }
        }
        if deleted {
            failpoints::hit(Point::SegmentRemoved)?;
            self.disk.sync_dir(segment::DIR)?;
            self.publish(None);
        }
        Ok(())
    }
}

impl Drop for SyncWorker {
    /// Calls waiting completions with an error, because nothing writes the log any more.
    fn drop(&mut self) {
        let gone = io::Error::other("the log's sync worker has ended");
        let mut state = self.shared.lock();
        if state.closed && !state.has_work() && self.waiting.is_empty() {
            return;
        }
        state.poison.get_or_insert_with(|| super::state::Poison::new(&gone));
        drop(state);
        self.fail(&gone);
    }
}

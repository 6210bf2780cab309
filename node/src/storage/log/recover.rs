//! Opens a log. Keeps intact frames, removes a damaged end that was never synced, and fails on any other damage.
//!
//! Each frame says up to which frame the log was durable when it was written (`synced_seq`). So a later intact frame
//! can prove that a damaged one had been synced.

use std::io;
use std::sync::Arc;

use super::error::LogOpenError;
use super::frame::{self, FrameError};
use super::replay::{LocatedFrame, Replay};
use super::segment::{self, CREATED, CREATED_TEXT, DIR, Head, Segment, StoredSegment, create, parse_number};
use super::state::LogState;
use super::types::{LogBounds, LogConfig, LogStats};
use super::worker::RecoveredLog;
use crate::failpoints::{self, Point};
use crate::storage::disk::{Disk, DiskFile};
use crate::storage::limits::{
    LOG_ENTRY_PAYLOAD_BYTES_MAX, LOG_FRAME_PAYLOAD_BYTES, LOG_SEGMENT_FILE_BYTES_MAX,
};

pub(super) fn recover(disk: &dyn Disk, config: &LogConfig) -> Result<(LogState, RecoveredLog), LogOpenError> {
    check_config(config)?;
    disk.create_dir(DIR)?;
    disk.sync_dir("")?;
    // This marker file shows that the log has existed before. Without it, a lost log would look like a new one.
    let created = disk.list("")?.iter().any(|name| name == CREATED);
    let names = disk.list(DIR)?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| parse_number(name)).collect();
    numbers.sort_unstable();
    if let Some(pair) = numbers.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        return Err(LogOpenError::Missing {
            what: format!("{} of the log is missing", segment::path(pair[0] + 1)),
        });
    }
    let mut scan = Scan::new(disk, config, created);
    scan.run(&numbers)?;
    scan.replay.finish().map_err(|what| LogOpenError::Missing { what })?;
    if scan.kept.is_empty() {
        if created {
            return Err(LogOpenError::Missing {
                what: format!("all segments of the log in {DIR} are missing"),
            });
        }
        scan.begin()?;
    } else {
        scan.make_durable()?;
    }
    if !created {
        mark_created(disk)?;
    }
    Ok(scan.into_parts())
}

fn check_config(config: &LogConfig) -> io::Result<()> {
    let largest_frame = (LOG_FRAME_PAYLOAD_BYTES + LOG_ENTRY_PAYLOAD_BYTES_MAX) as u64;
    if config.segment_bytes.saturating_add(largest_frame) > LOG_SEGMENT_FILE_BYTES_MAX {
        let text = format!("log segments of {} bytes are too large", config.segment_bytes);
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    Ok(())
}

fn mark_created(disk: &dyn Disk) -> io::Result<()> {
    let file = disk.create(CREATED)?;
    file.write_at(0, CREATED_TEXT)?;
    file.sync()?;
    disk.sync_dir("")
}

/// The first position without an intact frame.
struct Stop {
    offset: u64,
    problem: String,
}

struct Scan<'a> {
    disk: &'a dyn Disk,
    config: &'a LogConfig,
    created: bool,
    replay: Replay,
    kept: Vec<StoredSegment>,
    /// The number of the last intact frame. 0 before the first.
    seq: u64,
    /// The highest `synced_seq` of the intact frames: all frames up to it were certainly durable.
    synced_seq: u64,
    buffer: Vec<u8>,
}

impl<'a> Scan<'a> {
    fn new(disk: &'a dyn Disk, config: &'a LogConfig, created: bool) -> Self {
        Self {
            disk,
            config,
            created,
            replay: Replay::default(),
            kept: Vec::new(),
            seq: 0,
            synced_seq: 0,
            buffer: Vec::new(),
        }
    }

    fn run(&mut self, numbers: &[u64]) -> Result<(), LogOpenError> {
        for (nth, number) in numbers.iter().enumerate() {
            let segment = self.load(*number)?;
            self.kept.push(StoredSegment { segment: Arc::clone(&segment), highest: None, bytes: 0 });
            if let Some(stop) = self.replay_frames(&segment)? {
                return self.cut_unsynced_end(&segment, &stop, &numbers[nth + 1..]);
            }
        }
        Ok(())
    }

    /// Reads a segment into the buffer.
    fn load(&mut self, number: u64) -> io::Result<Arc<Segment>> {
        let file = self.disk.open(&segment::path(number))?;
        read_into(file.as_ref(), &mut self.buffer)?;
        Ok(Arc::new(Segment { number, file }))
    }

    /// Replays the intact frames of the segment in the buffer. Returns the first position that has no intact frame.
    fn replay_frames(&mut self, segment: &Arc<Segment>) -> Result<Option<Stop>, LogOpenError> {
        let buffer = std::mem::take(&mut self.buffer);
        let mut offset = 0;
        let stop = loop {
            match frame::read(&buffer[offset..]) {
                Ok((header, payload)) => {
                    if let Some(what) = self.replay_frame(segment, header, (offset as u64, payload))? {
                        break Some(what);
                    }
                    offset += frame::HEADER_BYTES + header.length;
                }
                Err(FrameError::End) if offset > 0 => break None,
                Err(FrameError::Version(found)) => {
                    return Err(LogOpenError::NewerFormat {
                        file: segment.path(),
                        offset: offset as u64,
                        found,
                        supported: frame::VERSION,
                    });
                }
                Err(error) => break Some(error.describe().to_owned()),
            }
        };
        self.buffer = buffer;
        Ok(stop.map(|problem| Stop { offset: offset as u64, problem }))
    }

    /// Replays one intact frame. Returns the problem if the frame does not belong at this position.
    fn replay_frame(
        &mut self,
        segment: &Arc<Segment>,
        header: frame::Header,
        (offset, payload): (u64, &[u8]),
    ) -> Result<Option<String>, LogOpenError> {
        let contradiction = |what| LogOpenError::Contradiction { file: segment.path(), offset, what };
        let first_of_all = self.seq == 0;
        if !first_of_all && header.seq != self.seq + 1 {
            return Ok(Some(format!("the frame there has the number {}", header.seq)));
        }
        if header.group != self.config.group {
            let what =
                format!("the log of group {} has a frame of group {}", self.config.group, header.group);
            return Err(contradiction(what));
        }
        if header.synced_seq >= header.seq {
            return Err(contradiction(format!(
                "frame {} claims to be synced up to {}",
                header.seq, header.synced_seq
            )));
        }
        let length = frame::HEADER_BYTES + header.length;
        let highest = self
            .replay
            .apply_frame(&LocatedFrame { segment, offset, length, payload })
            .map_err(contradiction)?;
        self.seq = header.seq;
        self.synced_seq = self.synced_seq.max(header.synced_seq);
        if let Some(kept) = self.kept.last_mut() {
            kept.highest = kept.highest.max(highest);
            kept.bytes = offset + length as u64;
        }
        Ok(None)
    }

    /// Removes the rest of the log from `stop` on if it was never synced. Otherwise it is damage, and this fails.
    fn cut_unsynced_end(
        &mut self,
        segment: &Arc<Segment>,
        stop: &Stop,
        later: &[u64],
    ) -> Result<(), LogOpenError> {
        let expected = self.seq + 1;
        let damaged = self.damage_error(segment, stop, expected);
        let mut synced = frame::highest_synced_seq(&self.buffer[stop.offset as usize..]);
        for number in later {
            self.load(*number)?;
            synced = synced.max(frame::highest_synced_seq(&self.buffer));
        }
        // The head of the oldest segment was durable before the log deleted older segments or accepted entries.
        let lost_head = self.seq == 0 && (segment.number > 1 || self.created);
        if lost_head || synced.is_some_and(|synced| synced >= expected) {
            return Err(damaged);
        }
        tracing::warn!(
            file = segment.path(),
            offset = stop.offset,
            later = later.len(),
            what = stop.problem,
            "removing the end of the log, which was never synced; no acknowledged command is lost"
        );
        self.remove_from(segment, stop, later)
    }

    /// Removes the `later` segments, the newest first, and then the end of `segment` from `stop` on.
    fn remove_from(&mut self, segment: &Segment, stop: &Stop, later: &[u64]) -> Result<(), LogOpenError> {
        for number in later.iter().rev() {
            self.disk.remove(&segment::path(*number))?;
            self.disk.sync_dir(DIR)?;
        }
        if stop.offset == 0 {
            self.kept.pop();
            self.disk.remove(&segment.path())?;
            self.disk.sync_dir(DIR)?;
        } else {
            segment.file.truncate(stop.offset)?;
            segment.file.sync()?;
        }
        self.buffer.clear();
        Ok(())
    }

    /// The error in case of damage. The buffer must contain the segment.
    fn damage_error(&self, segment: &Segment, stop: &Stop, seq: u64) -> LogOpenError {
        // If a segment begins with an intact frame that has a higher number, the end of the previous segment is missing.
        let (file, offset) = match self.kept.len().checked_sub(2).and_then(|before| self.kept.get(before)) {
            Some(before) if stop.offset == 0 && frame::read(&self.buffer).is_ok() => {
                (before.segment.path(), before.bytes)
            }
            _ => (segment.path(), stop.offset),
        };
        LogOpenError::Damaged { file, offset, seq, what: stop.problem.clone() }
    }

    /// Creates the first segment of a new log.
    fn begin(&mut self) -> io::Result<()> {
        let head = Head::default();
        // Both segments and frames are numbered from 1.
        let (segment, bytes) = create(self.disk, 1, 1, self.config.group, &head)?;
        self.kept.push(StoredSegment { segment, highest: None, bytes });
        self.seq = 1;
        Ok(())
    }

    /// Makes all kept frames durable. After a failed sync before the restart, the operating system may wrongly treat pages
    /// as written. So this writes all frames after `synced_seq` again before it syncs the file.
    fn make_durable(&mut self) -> io::Result<()> {
        failpoints::hit(Point::LogRecover)?;
        let Some(last) = self.kept.last() else { return Ok(()) };
        // The buffer still has the last segment, unless the end of the log was removed.
        if self.buffer.is_empty() {
            read_into(last.segment.file.as_ref(), &mut self.buffer)?;
        }
        let mut offset = 0;
        while let Ok((header, _)) = frame::peek(&self.buffer[offset..]) {
            if header.seq > self.synced_seq {
                break;
            }
            offset += frame::HEADER_BYTES + header.length;
        }
        if offset < self.buffer.len() {
            last.segment.file.write_at(offset as u64, &self.buffer[offset..])?;
        }
        last.segment.file.sync()?;
        self.disk.sync_dir(DIR)
    }

    fn into_parts(self) -> (LogState, RecoveredLog) {
        let head = self.replay.head;
        let stats = LogStats {
            segments: self.kept.len() as u64,
            bytes: self.kept.iter().map(|kept| kept.bytes).sum(),
            ..LogStats::default()
        };
        let bounds = LogBounds { purged: head.purged, last: head.last };
        let mut state =
            LogState::new(self.config.clone(), head.vote, head.committed, bounds, self.replay.spans, stats);
        state.dropped = self.replay.dropped;
        (state, RecoveredLog { segments: self.kept.into(), seq: self.seq, head })
    }
}

fn read_into(file: &dyn DiskFile, buffer: &mut Vec<u8>) -> io::Result<()> {
    let size = file.size()?;
    if size > LOG_SEGMENT_FILE_BYTES_MAX {
        let text =
            format!("a log segment has {size} bytes; at most {LOG_SEGMENT_FILE_BYTES_MAX} are allowed");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    buffer.resize(usize::try_from(size).map_err(|_| io::ErrorKind::FileTooLarge)?, 0);
    let read = file.read_at(0, buffer)?;
    buffer.truncate(read);
    Ok(())
}

//! Names and creates the segments of the Raft log.

use std::io;
use std::sync::Arc;

use super::frame;
use super::record::Record;
use super::types::{LogPosition, LogVote};
use crate::storage::disk::{Disk, DiskFile};

pub(super) const DIR: &str = "log";

/// A marker file that exists after the first segment became durable: from then on an empty log means lost data. It is not
/// in the log's directory, because that may be lost as a whole.
pub(super) const CREATED: &str = "log.created";

pub(super) const CREATED_TEXT: &[u8] = b"holdfast log 1\n";

/// An open segment. Readers can still read it after it was deleted.
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) file: Arc<dyn DiskFile>,
}

impl Segment {
    pub(super) fn path(&self) -> String {
        path(self.number)
    }
}

pub(super) fn path(number: u64) -> String {
    format!("{DIR}/{number:020}.seg")
}

/// The number in a segment's file name. `None` for other names.
pub(super) fn parse_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".seg")?;
    (digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok())?
}

/// A segment and its content.
pub(super) struct StoredSegment {
    pub(super) segment: Arc<Segment>,
    /// The highest index of its entries.
    pub(super) highest: Option<u64>,
    /// Number of written bytes.
    pub(super) bytes: u64,
}

/// The state at the start of a segment. Each segment begins with it, because older segments may be deleted.
#[derive(Clone, Copy, Default)]
pub(super) struct Head {
    pub(super) vote: Option<LogVote>,
    pub(super) purged: Option<LogPosition>,
    pub(super) committed: Option<LogPosition>,
    pub(super) last: Option<LogPosition>,
}

/// Creates a segment durably, with `head` as its first frame. `seq` is the number of that frame, and `group` is the
/// Raft group. Returns the segment and its length in bytes.
pub(super) fn create(
    disk: &dyn Disk,
    number: u64,
    seq: u64,
    group: u64,
    head: &Head,
) -> io::Result<(Arc<Segment>, u64)> {
    let mut buffer = Vec::new();
    let start = frame::open(&mut buffer);
    Record::SegmentHead { number, last: head.last }.encode(&mut buffer);
    if let Some(vote) = head.vote {
        Record::Vote(vote).encode(&mut buffer);
    }
    if let Some(purged) = head.purged {
        Record::Purge(purged).encode(&mut buffer);
    }
    if head.committed.is_some() {
        Record::Committed(head.committed).encode(&mut buffer);
    }
    // The last argument records that all earlier frames are already synced.
    frame::close(&mut buffer, start, seq, group, seq - 1);
    let file = disk.create(&path(number))?;
    file.write_at(0, &buffer)?;
    file.sync()?;
    disk.sync_dir(DIR)?;
    Ok((Arc::new(Segment { number, file }), buffer.len() as u64))
}

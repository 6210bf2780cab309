//! Reads entries: the newest from memory, older ones from their segments.

use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::record::{Record, decode_all};
use super::spans::Span;
use super::state::LogState;
use super::types::LogEntry;
use super::{SharedLog, frame};
use crate::storage::disk::read_up_to;

pub(super) fn read(shared: &SharedLog, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
    let (start, disk_end, spans, cached) = {
        let state = shared.lock();
        state.check()?;

        // Narrow the range to the entries that the log has.
        let first = state.bounds.purged.map_or(0, |purged| purged.index + 1);
        let after_last = state.bounds.last.map_or(0, |last| last.index + 1);
        let mut start = range.start.max(first);
        let end = range.end.min(after_last);
        let cache_start = state.cache_start();
        if let (None, Some(front)) = (state.bounds.purged, state.spans.front()) {
            // A log that was never purged may begin at any index.
            start = start.max(front.first.min(cache_start));
        } else if state.spans.is_empty() {
            start = start.max(cache_start);
        }
        if start >= end {
            return Ok(Vec::new());
        }

        // Entries from `cache_start` on are in memory, and earlier ones only on disk.
        if start >= cache_start {
            return Ok(state.read_cached(start, end, bytes_max));
        }
        let disk_end = end.min(cache_start);
        let spans = find_spans(&state, start..disk_end, bytes_max);
        // Read under the same lock, so that all entries are from the same moment.
        let reaches_cache = spans.last().is_some_and(|span| span.end >= disk_end);
        let cached = if reaches_cache { state.read_cached(disk_end, end, bytes_max) } else { Vec::new() };
        (start, disk_end, spans, cached)
    };

    // Read the disk without the lock.
    let mut entries = Vec::new();
    for span in &spans {
        read_span(span, start..disk_end, &mut entries).map_err(|error| shared.fail_and_wake(&error))?;
    }
    check_no_gaps(&entries, start).map_err(|error| shared.fail_and_wake(&error))?;
    entries.extend(cached);
    limit(&mut entries, bytes_max);
    Ok(entries)
}

/// The spans with the entries of `range`: the first one, and further ones until they have `bytes_max` bytes together.
fn find_spans(state: &LogState, range: Range<u64>, bytes_max: usize) -> Vec<Span> {
    let skip = state.spans.partition_point(|span| span.end <= range.start);
    let mut bytes = 0usize;
    state
        .spans
        .range(skip..)
        .take_while(|span| {
            let is_needed = span.first < range.end && (bytes == 0 || bytes < bytes_max);
            bytes = bytes.saturating_add(span.length as usize);
            is_needed
        })
        .cloned()
        .collect()
}

/// Keeps the first entry, and the next ones while they fit.
fn limit(entries: &mut Vec<LogEntry>, bytes_max: usize) {
    let mut bytes = 0usize;
    let fits = entries.iter().take_while(|entry| {
        bytes = bytes.saturating_add(entry.payload.len());
        bytes <= bytes_max
    });
    let fits = fits.count().max(1);
    entries.truncate(fits);
}

fn check_no_gaps(entries: &[LogEntry], start: u64) -> io::Result<()> {
    let dense =
        !entries.is_empty() && entries.iter().zip(start..).all(|(entry, index)| entry.index() == index);
    if dense {
        Ok(())
    } else {
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the log has a gap at or after entry {start}"),
        ))
    }
}

/// Adds the valid entries of a frame that are in `range`.
fn read_span(span: &Span, range: Range<u64>, entries: &mut Vec<LogEntry>) -> io::Result<()> {
    let bytes = read_up_to(span.segment.file.as_ref(), u64::from(span.offset), span.length as usize)?;
    let damaged = |what: &str| {
        let message = format!("{} is damaged at byte {}: {what}", span.segment.path(), span.offset);
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    let bytes = Bytes::from(bytes);
    let (_, payload) = frame::read(&bytes).map_err(|error| damaged(error.describe()))?;
    let wanted = range.start.max(span.first)..range.end.min(span.end);
    for record in decode_all(payload) {
        match record.ok_or_else(|| damaged("a record cannot be read"))? {
            Record::Entry { position, kind, payload } if wanted.contains(&position.index) => {
                entries.push(LogEntry { position, kind, payload: bytes.slice_ref(payload) });
            }
            _ => {}
        }
    }
    Ok(())
}

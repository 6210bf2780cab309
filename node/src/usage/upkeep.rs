//! Maintenance of the usage record: removes old rows, looks for damaged blocks, and reads blocks for another member
//! that lacks them.

use std::io;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_proto::limits::MESSAGE_BYTES_MAX;
use holdfast_proto::v1;

use super::UsageRecord;
use crate::limits::USAGE_COPY_BYTES;
use crate::storage::limits::USAGE_BLOCK_BYTES_MAX;
use crate::storage::usage::Numbers;

const _: () = assert!(USAGE_COPY_BYTES + USAGE_BLOCK_BYTES_MAX < MESSAGE_BYTES_MAX);

/// Encodes this node's blocks with rows in `numbers`, for another member. Skips missing rows, and stops after about
/// `USAGE_COPY_BYTES`.
pub(crate) fn blocks_to_copy(record: &UsageRecord, numbers: Numbers) -> io::Result<Vec<Bytes>> {
    let kept = record.kept();
    let mut blocks = Vec::new();
    let mut bytes = 0;
    let mut next = numbers.start.max(kept.start);
    let end = numbers.end.min(kept.end);
    while next < end && bytes < USAGE_COPY_BYTES {
        match record.block(next)? {
            Some(block) => {
                let stored = block.encode()?;
                next = block.numbers().end;
                bytes += stored.len();
                blocks.push(stored);
            }
            None => next = record.missing(next..end).first().map_or(next + 1, |missing| missing.end),
        }
    }
    Ok(blocks)
}

/// A part of the first daily sums that end after a row, for another member. Empty if there are none.
pub(crate) fn day_sums_to_copy(record: &UsageRecord, wanted: &v1::WantedSums) -> io::Result<Bytes> {
    for head in record.day_sums.list().into_iter().filter(|head| head.numbers.end > wanted.row) {
        if let Some(sums) = record.day_sums.read(head.numbers.start)? {
            let rest = sums.stored.slice(sums.stored.len().min(wanted.offset as usize)..);
            return Ok(rest.slice(..rest.len().min(USAGE_COPY_BYTES)));
        }
    }
    Ok(Bytes::new())
}

impl UsageRecord {
    /// Lets the record's maximum size follow the free space. `needed_bytes`: what the log and the next snapshot need of that.
    pub(crate) fn fit_to_disk(&self, needed_bytes: u64) {
        // After an error, the last size stays. A write will get the same error.
        if let Ok(space) = self.disk.space() {
            let bytes_max = self.retention.compute_bytes_max(space, self.bytes(), needed_bytes);
            self.bytes_max.store(bytes_max, Ordering::Relaxed);
        }
    }

    /// Removes the oldest segments while they are too old at `now_ms`, or the record is too large.
    pub fn remove_old(&self, now_ms: u64) -> io::Result<()> {
        while let Some(oldest) = self.segments.oldest() {
            let is_too_large = self.bytes() > self.bytes_max();
            // A segment is as old as its last row. If that row is missing, use the first row after the gap.
            let row_after_gap = self
                .missing(oldest.end - 1..u64::MAX)
                .first()
                .filter(|missing| missing.start < oldest.end)
                .map(|missing| missing.end);
            let at_ms = self.segments.time_of(row_after_gap.unwrap_or(oldest.end - 1));
            let is_old = at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) > self.retention.age_ms);
            if !(is_old || is_too_large || oldest.end <= self.segments.first_kept()) {
                break;
            }
            // Count every early removal, but warn only about the first one.
            if !is_old && is_too_large && self.removed_early.fetch_add(1, Ordering::Relaxed) == 0 {
                tracing::warn!(
                    bytes_max = self.bytes_max(),
                    "the usage record is full, so rows are removed before usage.retention_ms ends; see docs/operate/alerts.md#holdfastusagerecordfull"
                );
            }
            if is_old {
                self.segments.remove_before(oldest.end)?;
            } else {
                self.replace_with_day_sums(oldest.end)?;
            }
            self.remove_old_day_sums(now_ms)?;
        }
        self.remove_old_day_sums(now_ms)
    }

    /// Daily sums may take half of the record, so that it still has recent rows.
    fn remove_old_day_sums(&self, now_ms: u64) -> io::Result<()> {
        for oldest in self.day_sums.list() {
            let is_old = now_ms.saturating_sub(oldest.times.1) > self.retention.age_ms;
            if !is_old && self.day_sums.bytes() <= self.bytes_max() / 2 {
                break;
            }
            if !is_old {
                tracing::warn!(
                    bytes_max = self.bytes_max(),
                    "the usage record is so full that it removes daily sums too"
                );
            }
            self.day_sums.remove(&oldest)?;
        }
        Ok(())
    }

    /// Reads the block with a row, so that damage is noticed in rows that nobody asks for. Returns the row to read next.
    pub(crate) fn check_next(&self, number: u64) -> u64 {
        let kept = self.kept();
        let number = if kept.contains(&number) { number } else { kept.start };
        match self.segments.read(number) {
            Ok(Some(block)) => block.numbers().end,
            _ => self.segments.missing(number..kept.end).first().map_or(kept.start, |missing| missing.end),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use super::*;
    use crate::storage::usage::{Appender, Block};
    use crate::testing::SimDisk;
    use crate::usage::Retention;

    const DAY_MS: u64 = 24 * 3_600_000;

    /// One row a day, for 20 days.
    fn record(retention: Retention) -> UsageRecord {
        let record = UsageRecord::open(Arc::new(SimDisk::new()), "test", retention).unwrap();
        let mut appender = Appender::new(Arc::clone(&record.segments), record.bounds);
        for day in 1..=20 {
            let mut block = Block::at(day);
            block.push(day * DAY_MS, |_| {});
            appender.append(&block).unwrap();
        }
        record
    }

    #[test]
    fn the_record_takes_the_disk_except_what_the_log_needs() {
        let bytes_max = |bytes, free_bytes| {
            let space = crate::storage::DiskSpace { free_bytes, total_bytes: 20_000 };
            Retention::default().compute_bytes_max(Some(space), bytes, 500)
        };
        assert_eq!(bytes_max(13_000, 6_500), 17_500, "a third of the disk is free");
        assert_eq!(bytes_max(17_000, 1_500), 16_500, "the log has grown");
        assert_eq!(bytes_max(6_000, 0), 5_000, "another program has filled the disk");
    }

    #[test]
    fn age_or_size_ends_rows_and_only_size_is_counted() {
        let by_age = record(Retention { age_ms: 16 * DAY_MS, bytes_max: 1 << 20 });
        for (today, first_kept) in [(17, 1), (18, 2), (25, 9), (100, 20)] {
            by_age.remove_old(today * DAY_MS).unwrap();
            assert_eq!(by_age.segments.first_kept(), first_kept, "on day {today}");
        }
        assert_eq!(by_age.removed_early.load(Ordering::Relaxed), 0);

        assert_eq!(by_age.day_sums.bytes(), 0);

        let bytes_max = 10 * by_age.bytes();
        let by_size = record(Retention { age_ms: 400 * DAY_MS, bytes_max });
        by_size.remove_old(20 * DAY_MS).unwrap();
        let first_kept = by_size.segments.first_kept();
        assert_eq!(by_size.removed_early.load(Ordering::Relaxed), first_kept - 1);
        assert!((11..=16).contains(&first_kept) && by_size.bytes() <= bytes_max, "{first_kept}");
        assert!((1..=bytes_max / 2).contains(&by_size.day_sums.bytes()));
        assert_eq!(by_size.day_sums.list().last().unwrap().numbers.end, first_kept);
        by_size.remove_old(1_000 * DAY_MS).unwrap();
        assert_eq!(by_size.day_sums.bytes(), 0);
    }
}

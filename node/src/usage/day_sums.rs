//! Lets a bill outlive its rows. Before a full record removes rows early, it adds them to daily sums by tenant, user, key and model.
//! A report uses these sums only if they give exactly what the rows would have given.

use std::io;

use holdfast_ledger::labels::KEY;
use holdfast_proto::usage::{Field, FieldSet, read_row};
use prost::Message;

use super::block_sums::BlockSums;
use super::index::DAY_MS;
use super::sums::{OpenSums, StoredSums};
use super::{Reader, RowsError, UsageRecord};
use crate::limits::USAGE_DAY_KEYS_MAX;
use crate::storage::disk::is_full;
use crate::storage::usage::{Block, DaySums, Numbers, SumsHead, overlap, without};

/// The columns that the sums keep. After the first four come those with few values, which tell what is summed.
const KEPT_COLUMNS: [&str; 11] = [
    "tenant",
    "user",
    "key",
    "model",
    "answered_model",
    "kind",
    "source",
    "lane",
    "currency",
    "limit",
    "reason",
];

/// Whether daily sums can be grouped and filtered by this column.
pub(super) fn is_kept(field: &Field) -> bool {
    matches!(field, Field::Column(column) if KEPT_COLUMNS.contains(&column.name))
}

/// Sums while rows are added to them.
#[derive(Default)]
struct Summing {
    open: OpenSums,
    done: Vec<DaySums>,
}

impl Summing {
    /// Goes on with stored sums, so that a day has few files.
    fn resume(&mut self, stored: &DaySums) -> io::Result<()> {
        if let Some(earlier) = StoredSums::decode(&stored.decompress()?) {
            self.open.extend(stored.head.numbers.clone(), stored.head.times);
            for (key, sums) in &earlier.sums {
                self.open.add(key, sums);
            }
        }
        Ok(())
    }

    /// Malformed rows are in no sums, like missing ones.
    fn add_block(&mut self, block: &Block, numbers: Numbers) -> io::Result<()> {
        let kept = KEPT_COLUMNS.iter().filter_map(|name| Field::named("by", name).ok());
        let Ok(mut rows) =
            BlockSums::new(block, kept.map(|field| field.stored_fields()).collect::<FieldSet>())
        else {
            return Ok(());
        };
        let listed = Vec::from_iter(numbers);
        let mut left = listed.as_slice();
        let mut bytes = Vec::new();
        while !left.is_empty() {
            let (of_day, later) = left.split_at(rows.count_in_first_span(left, DAY_MS));
            left = later;
            let (first, last) = (of_day[0], of_day[of_day.len() - 1]);
            let mut keyed = Vec::new();
            for group in rows.add_up(of_day).into_iter().filter(|group| group.is_summed()) {
                let Ok(mut key) = read_row(rows.keys.encode_row(group.first, &mut bytes), 0, true) else {
                    return Ok(());
                };
                key.labels.retain(|label| label.name == KEY);
                keyed.push((key.encode_to_vec(), group.sums));
            }
            let goes_on =
                self.open.numbers.end == first && self.open.times.0 / DAY_MS == rows.time_of(first) / DAY_MS;
            if !goes_on || self.open.key_count() >= USAGE_DAY_KEYS_MAX {
                self.end_open()?;
            }
            self.open.extend(first..last + 1, (rows.time_of(first), rows.time_of(last)));
            for (key, sums) in keyed {
                self.open.add(&key, &sums);
            }
        }
        Ok(())
    }

    fn end_open(&mut self) -> io::Result<()> {
        if !self.open.numbers.is_empty() {
            let plain = self.open.encode().map_err(io::Error::other)?;
            self.done.push(DaySums::encode(&self.open.numbers, self.open.times, &plain)?);
        }
        self.open.clear();
        Ok(())
    }
}

impl UsageRecord {
    /// Removes the rows before a number, and keeps their sums.
    pub(super) fn replace_with_day_sums(&self, end: u64) -> io::Result<()> {
        // After an operator has lowered the maximum, this repeats for minutes.
        tracing::info!(
            last = end - 1,
            bytes = self.bytes(),
            "replaces the oldest usage rows with daily sums"
        );
        let sums = self.add_up_days(end)?;
        let store = || sums.iter().try_for_each(|sums| self.day_sums.put(sums));
        let has_no_room = |error: &io::Error| is_full(error.kind());
        match store() {
            Err(error) if has_no_room(&error) => self.segments.remove_before(end)?,
            stored => return stored.and_then(|()| self.segments.remove_before(end)),
        }
        // The rows have made room.
        match store() {
            Err(error) if has_no_room(&error) => {
                tracing::warn!(
                    last = end - 1,
                    "the disk has no room for the daily sums of the removed usage rows"
                );
                Ok(())
            }
            stored => stored,
        }
    }

    /// The sums of the kept rows before a number that have none yet.
    fn add_up_days(&self, end: u64) -> io::Result<Vec<DaySums>> {
        // The first row of an upgraded cluster says that earlier usage is unknown. Without sums for it, no report claims that time.
        let follows_upgrade = Reader::new(self, None).row(1).is_ok_and(|row| row.generation > 0);
        let first = if follows_upgrade { 2 } else { self.segments.first_kept() };
        let mut summing = Summing::default();
        for mut numbers in self.day_sums.missing(first..end) {
            summing.end_open()?;
            if let Some(before) = self.day_sums.list().iter().find(|head| head.numbers.end == numbers.start)
                && let Some(stored) = self.day_sums.read(before.numbers.start)?
            {
                summing.resume(&stored)?;
            }
            while !numbers.is_empty() {
                numbers.start = match self.segments.read(numbers.start)? {
                    Some(block) => {
                        summing.add_block(&block, numbers.start..numbers.end.min(block.numbers().end))?;
                        block.numbers().end
                    }
                    None => self
                        .segments
                        .missing(numbers.clone())
                        .first()
                        .map_or(numbers.end, |missing| missing.end),
                };
            }
        }
        summing.end_open()?;
        Ok(summing.done)
    }
}

/// Daily sums, and then rows, that together have all usage of a time range.
pub(super) struct SummedRange {
    pub(super) sums: Vec<SumsHead>,
    /// From the first row of the range.
    pub(super) first: u64,
    pub(super) rows: Numbers,
}

impl Reader<'_> {
    /// Whether some removed rows have daily sums.
    pub(crate) fn has_day_sums(&self) -> bool {
        self.record.day_sums.bytes() > 0
    }

    /// `None`: the kept rows are enough, or sums cannot replace the removed ones. 0 stands for an open end. If both are open, the
    /// range begins with the oldest sums.
    pub(super) fn find_day_sums(
        &mut self,
        from_ms: u64,
        until_ms: u64,
    ) -> Result<Option<SummedRange>, RowsError> {
        let mut all = self.record.day_sums.list();
        // A member that was away may have older rows, and then lack those that the others have removed meanwhile.
        let mut lacking = self.record.missing(self.kept.clone()).into_iter();
        let summed_gap = lacking.rfind(|gap| all.iter().any(|head| overlap(&head.numbers, gap)));
        let rows_from = summed_gap.map_or(self.kept.start, |gap| gap.end);
        all.retain(|head| head.numbers.start < rows_from);
        let (Some(oldest), Some(newest)) = (all.first(), all.last()) else { return Ok(None) };
        let kept = self.kept_between(from_ms, until_ms)?;
        let is_later = |at_ms: u64| until_ms != 0 && at_ms >= until_ms;
        let (earlier, rest) = all.split_at(all.partition_point(|head| head.times.1 < from_ms));
        let (sums, later) = rest.split_at(rest.partition_point(|head| !is_later(head.times.0)));
        if kept.start > rows_from || sums.iter().any(|head| head.times.0 < from_ms || is_later(head.times.1))
        {
            return Ok(None);
        }
        let first = match earlier.last() {
            Some(before) => before.numbers.end,
            None if (from_ms, until_ms) == (0, 0) => oldest.numbers.start.min(self.kept.start),
            None => 1,
        };
        let rows = match later.first() {
            Some(after) => after.numbers.start..after.numbers.start,
            None => {
                let start = newest.numbers.end.max(rows_from);
                start..kept.end.max(start)
            }
        };
        let known = sums.iter().map(|head| head.numbers.clone()).chain(self.accepted.iter().cloned());
        let is_complete = without(first..rows.start, known).is_empty();
        Ok(is_complete.then(|| SummedRange { sums: sums.to_vec(), first, rows }))
    }
}

//! Reads rows of the usage record: by number, or by time.
//!
//! Rows are *removed* when their retention ends, and *missing* if this member should have them but does not.

use std::io;

use holdfast_proto::usage::{FieldSet, field};
use holdfast_proto::{FieldError, v1};

use super::UsageRecord;
use crate::storage::usage::{Block, Numbers, UsageIndex, View};

/// Why rows cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RowsError {
    /// Retention has removed the rows before this number.
    #[error("the usage record no longer has these rows; the first one that is kept is {0}")]
    Gone(u64),
    /// This member lacks these rows.
    #[error(
        "this node lacks rows {} to {} of the usage record, and copies them if another node has them; \
         `holdfast usage verify` shows what each node has",
        .0.start, .0.end - 1
    )]
    Lacks(Numbers),
    /// The disk failed.
    #[error("cannot read the usage record: {0}")]
    Io(#[from] io::Error),
    /// A row has a right checksum and a wrong content. A later release may have written it.
    #[error("a row of the usage record {}", .0.problem)]
    Row(#[from] FieldError),
}

/// Reads the rows that the record had when the reader was made.
pub struct Reader<'a> {
    /// The rows that are not removed.
    pub kept: Numbers,
    pub(super) record: &'a UsageRecord,
    pub(super) index: Option<&'a UsageIndex>,
    /// The gaps that [`Reader::step`] passes without an error.
    pub(crate) accepted: Vec<Numbers>,
    /// The block that was read last.
    block: Block,
    /// The stamps of its rows, if one was read.
    stamps: Option<View>,
}

/// Where a row stands in the record.
#[derive(Clone, Copy, Debug)]
pub struct RowStamp {
    /// Its number.
    pub number: u64,
    /// The id of the record that it was written to.
    pub record: u64,
    /// The book's revision.
    pub revision: u64,
    /// When it was booked, ms.
    pub at_ms: u64,
    /// The configuration version, if the row has one.
    pub generation: u64,
}

const STAMP_FIELDS: [u32; 4] = [field::RECORD, field::REVISION, field::AT_MS, field::GENERATION];

impl<'a> Reader<'a> {
    /// Without an index, it gives the same answers more slowly.
    pub fn new(record: &'a UsageRecord, index: Option<&'a UsageIndex>) -> Reader<'a> {
        index.inspect(|index| index.note_read());
        Reader {
            kept: record.kept(),
            record,
            index,
            accepted: Vec::new(),
            block: Block::default(),
            stamps: None,
        }
    }

    /// The block with a row.
    pub fn block(&mut self, number: u64) -> Result<&Block, RowsError> {
        if !self.block.numbers().contains(&number) {
            let found = self.record.block(number)?;
            let first_kept = self.record.kept().start;
            self.stamps = None;
            self.block = match found {
                _ if number < first_kept => return Err(RowsError::Gone(first_kept)),
                Some(block) => block,
                None => {
                    let missing = self
                        .record
                        .missing(self.kept.clone())
                        .into_iter()
                        .find(|missing| missing.contains(&number));
                    return Err(RowsError::Lacks(missing.unwrap_or(number..number + 1)));
                }
            };
        }
        Ok(&self.block)
    }

    /// Reads the stamp of a row.
    pub fn row(&mut self, number: u64) -> Result<RowStamp, RowsError> {
        self.block(number)?;
        let stamps = match &mut self.stamps {
            Some(stamps) => stamps,
            none => none.insert(self.block.view(FieldSet::of(&STAMP_FIELDS))?),
        };
        let [record, revision, at_ms, generation] = STAMP_FIELDS.map(|field| stamps.value(number, field));
        Ok(RowStamp { number, record, revision, at_ms, generation })
    }

    /// The first row from a number on that this member has.
    pub fn first_from(&mut self, mut number: u64) -> Result<Option<RowStamp>, RowsError> {
        while number < self.kept.end {
            number = match self.row(number) {
                Err(RowsError::Lacks(missing)) => missing.end,
                Err(RowsError::Gone(first_kept)) => first_kept,
                row => return row.map(Some),
            };
        }
        Ok(None)
    }

    /// A binary search for the first row that may pass a test. If a row passes the test, all later rows must pass it
    /// too. The row with the returned number may be missing.
    pub fn search(&mut self, passes: impl Fn(&RowStamp) -> bool) -> Result<u64, RowsError> {
        self.search_in(self.kept.clone(), passes)
    }

    fn search_in(&mut self, numbers: Numbers, passes: impl Fn(&RowStamp) -> bool) -> Result<u64, RowsError> {
        let Numbers { start: mut low, end: mut high } = numbers;
        while low < high {
            let middle = low + (high - low) / 2;
            match self.first_from(middle)? {
                Some(row) if !passes(&row) => low = row.number + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// The first number whose row may have been booked at an instant or later. Each page of an export asks this, so the heads of
    /// the blocks narrow the search first.
    pub fn search_time(&mut self, at_ms: u64) -> Result<u64, RowsError> {
        let Numbers { start: mut low, end: mut high } = self.kept.clone();
        while low < high {
            let middle = low + (high - low) / 2;
            if self.record.segments.time_of(middle).is_some_and(|last_ms| last_ms < at_ms) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        // Search the rows of that block first, and the later rows only if none of them is late enough.
        let block_end = self.block(low).map_or(low, |block| block.numbers().end).min(self.kept.end);
        let passes = |row: &RowStamp| row.at_ms >= at_ms;
        match self.search_in(low..block_end, passes)? {
            found if found < block_end => Ok(found),
            found => self.search_in(found..self.kept.end, passes),
        }
    }

    /// The rows that may have been booked in a time range. 0 stands for an open end.
    ///
    /// # Errors
    /// Also if some of them may be removed, unless both ends are open.
    pub fn between(&mut self, from_ms: u64, until_ms: u64) -> Result<Numbers, RowsError> {
        match self.kept_between(from_ms, until_ms)? {
            Numbers { start, .. }
                if (from_ms, until_ms) != (0, 0) && start == self.kept.start && start > 1 =>
            {
                Err(RowsError::Gone(start))
            }
            numbers => Ok(numbers),
        }
    }

    /// The part of a time range for which the record keeps its rows.
    pub(crate) fn coverage(
        &mut self,
        from_ms: u64,
        until_ms: u64,
        now_ms: u64,
    ) -> Result<v1::UsageCoverage, RowsError> {
        let first = self.first_from(0)?;
        // Find the time from which the record is complete, and the reason why it has nothing earlier.
        let (complete_from_ms, cause) = if self.kept.start > 1 {
            let is_lost = self.kept.start <= self.record.segments.lost_before();
            // Removed rows may have the same time as the first row.
            (
                first.map_or(now_ms, |row| row.at_ms + 1),
                if is_lost { v1::UsageCoverage::RESTORE } else { v1::UsageCoverage::RETENTION },
            )
        } else {
            // Generation 0 means that no plan existed before the first row. Then there was no earlier usage, and the
            // record is complete from time 0.
            (
                first.filter(|row| row.number == 1 && row.generation > 0).map_or(0, |row| row.at_ms),
                v1::UsageCoverage::BEGINNING,
            )
        };
        let (from_ms, cause) =
            if from_ms < complete_from_ms { (complete_from_ms, cause) } else { (from_ms, "") };
        let until_ms = if until_ms == 0 { now_ms } else { until_ms.min(now_ms) };
        Ok(v1::UsageCoverage {
            from_ms,
            until_ms: until_ms.max(from_ms),
            cause: cause.to_owned(),
            ..Default::default()
        })
    }

    /// How many of these rows are in accepted gaps.
    pub(crate) fn count_in_accepted_gaps(&self, numbers: &Numbers) -> u64 {
        self.accepted
            .iter()
            .map(|gap| gap.end.min(numbers.end).saturating_sub(gap.start.max(numbers.start)))
            .sum()
    }

    /// As [`Reader::between`], without the removed rows.
    pub(crate) fn kept_between(&mut self, from_ms: u64, until_ms: u64) -> Result<Numbers, RowsError> {
        let start = if from_ms == 0 { self.kept.start } else { self.search_time(from_ms)? };
        let later = if until_ms == 0 { self.kept.end } else { self.search_time(until_ms)? };
        let end = self.first_from(later)?.map_or(self.kept.end, |row| row.number);
        Ok(start..end.max(start))
    }
}

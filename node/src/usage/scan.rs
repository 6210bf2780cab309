//! Scans the usage record, one block after the other. A filter reads only its own columns, and is tested once for all rows of a block
//! that are equal in them.

use hashbrown::HashMap;
use holdfast_proto::FieldError;
use holdfast_proto::usage::{FieldSet, Selector, field, read_row};

use super::{Needle, Reader, RowsError};
use crate::limits::USAGE_KEYS_REMEMBERED_MAX;
use crate::storage::usage::{Block, Numbers};

/// Which rows [`Reader::step`] has still to read.
#[derive(Debug)]
pub struct Scan {
    /// The rows that are left.
    pub numbers: Numbers,
    /// Whether to begin at their end.
    newest_first: bool,
    /// Only the rows that pass are read.
    pub(super) selector: Selector,
    /// The values that the scan looks for. A block may be skipped if the index shows that it fails to match one of
    /// these needles.
    pub needles: Vec<Needle>,
    /// Whether rows with these encoded names pass. The same names come again in the next block.
    verdicts: HashMap<Vec<u8>, bool>,
}

impl Scan {
    /// Reads those of these rows that pass a selector, from the first one on.
    pub fn of(numbers: Numbers, selector: &Selector) -> Scan {
        Scan {
            numbers,
            newest_first: false,
            selector: selector.clone(),
            needles: Needle::of(selector),
            verdicts: HashMap::new(),
        }
    }

    /// Reads all these rows from the first one on.
    pub fn of_all(numbers: Numbers) -> Scan {
        Scan::of(numbers, &Selector::default())
    }

    /// Begins at the last row if `newest_first` is set.
    #[must_use]
    pub fn with_order(self, newest_first: bool) -> Scan {
        Scan { newest_first, ..self }
    }

    /// Goes on behind these rows.
    pub(crate) fn advance_past(&mut self, passed: Numbers) {
        if self.newest_first {
            self.numbers.end = passed.start.max(self.numbers.start);
        } else {
            self.numbers.start = passed.end.min(self.numbers.end);
        }
    }

    /// The rows of a block that are left, in the order of the scan.
    pub(super) fn list_rows(&self, block: &Block) -> Vec<u64> {
        let left = self.numbers.start.max(block.numbers().start)..self.numbers.end.min(block.numbers().end);
        if self.newest_first { left.rev().collect() } else { left.collect() }
    }

    /// Those of them that pass the selector.
    pub(crate) fn select_rows(&mut self, block: &Block) -> Result<Vec<u64>, FieldError> {
        let numbers = self.list_rows(block);
        let fields = self.selector.stored_fields();
        if fields == FieldSet::default() {
            return Ok(numbers);
        }
        let view = block.view(fields)?;
        let mut bytes = Vec::new();
        let test = |number: &u64| self.test(view.encode_row(*number, &mut bytes), *number);
        // No column has a row's number, so rows that are equal in the view differ in it.
        let verdicts: Vec<bool> = if fields.has(field::NUMBER) {
            numbers.iter().map(test).collect::<Result<_, _>>()?
        } else {
            let groups = view.group(&numbers);
            let of_groups: Vec<bool> = groups.firsts.iter().map(test).collect::<Result<_, _>>()?;
            groups.of_rows.iter().map(|group| of_groups[*group as usize]).collect()
        };
        Ok(numbers
            .into_iter()
            .zip(verdicts)
            .filter_map(|(number, passes)| passes.then_some(number))
            .collect())
    }

    /// Whether a row passes. It has only the selector's fields.
    fn test(&mut self, row: &[u8], number: u64) -> Result<bool, FieldError> {
        if let Some(passes) = self.verdicts.get(row) {
            return Ok(*passes);
        }
        let passes = self.selector.admits(&read_row(row, number, true)?);
        if self.selector.fits_sums() && self.verdicts.len() < USAGE_KEYS_REMEMBERED_MAX {
            self.verdicts.insert(row.to_vec(), passes);
        }
        Ok(passes)
    }
}

impl Reader<'_> {
    /// The block with the next row of a scan. `None`: no row is left, or the scan has skipped some rows instead.
    pub(crate) fn next_block(&mut self, scan: &mut Scan) -> Result<Option<Block>, RowsError> {
        if scan.numbers.is_empty() {
            return Ok(None);
        }
        let next = if scan.newest_first { scan.numbers.end - 1 } else { scan.numbers.start };
        let skipped = self
            .index
            .and_then(|index| scan.needles.iter().find_map(|needle| needle.find_skippable_rows(index, next)));
        if let Some(skipped) = skipped {
            scan.advance_past(skipped);
            return Ok(None);
        }
        if let Some(accepted) = self.accepted.iter().find(|gap| gap.contains(&next)).cloned()
            && let Err(RowsError::Lacks(missing)) = self.block(next)
        {
            scan.advance_past(missing.start.max(accepted.start)..missing.end.min(accepted.end));
            return Ok(None);
        }
        Ok(Some(self.block(next)?.clone()))
    }

    /// Passes the selected rows of one block to `visit`, with at least these fields, or skips a block. Stops after a row for which
    /// `visit` returns false. Returns whether to go on.
    pub fn step(
        &mut self,
        scan: &mut Scan,
        fields: FieldSet,
        mut visit: impl FnMut(u64, &[u8]) -> Result<bool, RowsError>,
    ) -> Result<bool, RowsError> {
        let Some(block) = self.next_block(scan)? else { return Ok(!scan.numbers.is_empty()) };
        let selected = scan.select_rows(&block)?;
        if !selected.is_empty() {
            let mut rows = block.read_rows(fields)?;
            for number in selected {
                scan.advance_past(number..number + 1);
                if !visit(number, rows.get(number))? {
                    return Ok(false);
                }
            }
        }
        scan.advance_past(block.numbers());
        Ok(true)
    }
}

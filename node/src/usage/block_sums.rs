//! Adds up the rows of one block of the usage record, for reports and for the index. Rows are added by their *key*: some of the fields
//! by which a report can group. It reads only the columns of the key and of the amounts.

use holdfast_proto::FieldError;
use holdfast_proto::usage::{
    CLASSES, FIRST_CLASS, FIRST_UNIT, FieldSet, KIND_OF_ROW, REFUSED_COUNT, ROW_COUNT, Sums, detail, field,
};
use holdfast_proto::v1::{Unit, UsageKind};

use crate::storage::usage::{Block, View};

const AMOUNT_FIELDS: FieldSet = FieldSet::of(&[field::USED, field::RETURNED, field::REFUSED])
    .and(FieldSet::of_details(&[detail::TOKENS]));

/// What a column means for the sums.
#[derive(Clone, Copy)]
enum Role {
    None,
    Refused,
    /// Begins an element of a list, whose unit or class tells the sum that it belongs to.
    Element,
    Unit,
    /// With the last text of this column and its sum, so that texts are seldom compared.
    Class(u64, Option<usize>),
    Added,
    Subtracted,
}

impl Role {
    fn of_path(path: &[u32]) -> Role {
        match path {
            [field::REFUSED] => Role::Refused,
            [field::USED | field::RETURNED, 1] | [field::DETAILS, detail::TOKENS] => Role::Element,
            [field::USED | field::RETURNED, 1, 1] => Role::Unit,
            [field::DETAILS, detail::TOKENS, 1] => Role::Class(0, None),
            [field::USED, 1, 2] | [field::DETAILS, detail::TOKENS, 2] => Role::Added,
            [field::RETURNED, 1, 2] => Role::Subtracted,
            _ => Role::None,
        }
    }
}

/// The sums of the rows with one key.
pub(super) struct KeySums {
    /// The number of the first of these rows.
    pub(super) first: u64,
    pub(super) kind: UsageKind,
    pub(super) sums: Sums,
}

impl KeySums {
    /// Whether reports count the rows. Events and statements are in no sum.
    pub(super) fn is_summed(&self) -> bool {
        !matches!(self.kind, UsageKind::Event | UsageKind::Statement | UsageKind::Beginning)
    }
}

pub(super) struct BlockSums {
    pub(super) keys: View,
    times: View,
    amounts: View,
    /// For each column of `amounts`.
    roles: Vec<Role>,
}

impl BlockSums {
    /// A key has these fields, and those of the row's kind.
    pub(super) fn new(block: &Block, key_fields: FieldSet) -> Result<BlockSums, FieldError> {
        let [keys, times, amounts] =
            block.views([key_fields.and(KIND_OF_ROW), FieldSet::of(&[field::AT_MS]), AMOUNT_FIELDS])?;
        let roles = amounts.list_paths().iter().map(|path| Role::of_path(path)).collect();
        Ok(BlockSums { keys, times, amounts, roles })
    }

    /// When a row was booked, ms.
    pub(super) fn time_of(&self, number: u64) -> u64 {
        self.times.value(number, field::AT_MS)
    }

    /// How many of these rows were booked in the same minute, hour or day as the first one. Rows come in the order of their time.
    pub(super) fn count_in_first_span(&self, numbers: &[u64], span_ms: u64) -> usize {
        let first_span = numbers.first().map(|first| self.time_of(*first) / span_ms);
        numbers.partition_point(|number| Some(self.time_of(*number) / span_ms) == first_span)
    }

    /// Adds up these rows. A key may come more than once.
    pub(super) fn add_up(&mut self, numbers: &[u64]) -> Vec<KeySums> {
        let groups = self.keys.group(numbers);
        let begin = |first: u64| {
            let kind = UsageKind::try_from(self.keys.value(first, field::KIND) as i32).unwrap_or_default();
            KeySums { first, kind, sums: Sums::default() }
        };
        let mut all: Vec<KeySums> = groups.firsts.into_iter().map(begin).collect();
        for (number, group) in numbers.iter().zip(groups.of_rows) {
            self.add_row(*number, &mut all[group as usize].sums);
        }
        for KeySums { first, kind, sums } in &mut all {
            match kind {
                // The correction of an estimate has the tokens of the whole request.
                UsageKind::Estimate => sums[FIRST_CLASS..].fill(0),
                // A correction with a reason is an operator's refund (see `is_reversal`), so its tokens are subtracted.
                UsageKind::Correction if self.keys.value(*first, field::REASON) != 0 => {
                    for sum in &mut sums[FIRST_CLASS..] {
                        *sum = -*sum;
                    }
                }
                _ => {}
            }
        }
        all
    }

    fn add_row(&mut self, number: u64, sums: &mut Sums) {
        sums[ROW_COUNT] += 1;
        let mut target = None;
        for (cell, value) in self.amounts.cells(number) {
            match (&mut self.roles[cell.column()], target) {
                (Role::Refused, _) => sums[REFUSED_COUNT] += i128::from(value),
                (Role::Element, _) => target = None,
                (Role::Unit, _) => {
                    let mut units = [Unit::Requests, Unit::Tokens, Unit::Micros].into_iter();
                    target = units.position(|unit| unit as u64 == value).map(|index| FIRST_UNIT + index);
                }
                (Role::Class(known_text, sum), _) => {
                    if *known_text != value {
                        let name = self.amounts.text(value);
                        let index = CLASSES.iter().position(|class| class.as_bytes() == name);
                        *known_text = value;
                        *sum = index.map(|index| FIRST_CLASS + index);
                    }
                    target = *sum;
                }
                (Role::Added, Some(target)) => sums[target] += i128::from(value),
                (Role::Subtracted, Some(target)) => sums[target] -= i128::from(value),
                _ => {}
            }
        }
    }
}

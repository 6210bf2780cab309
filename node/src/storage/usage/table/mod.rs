//! Holds rows of the usage record as values of columns. A table knows only protobuf's structure, and gives each row back in the
//! wire format.
//!
//! A *column* is one place in a row, such as the amount of its second leg. A row's *shape* lists the columns that it has, in order.
//! Every value is a number: a text has its number in the table's list of texts.

mod bases;
mod packing;
mod stored;
#[cfg(test)]
mod tests;
mod view;
mod writer;

use std::ops::Range;

pub use view::{Cell, Groups, View};
pub use writer::RowWriter;

/// The parent of the row's own fields. It is no real column.
const ROOT: u32 = 0;

/// What a column holds. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// No value: the columns with this parent follow.
    Message = 0,
    Varint = 1,
    Fixed64 = 2,
    Text = 3,
    /// The text before an id in the same field.
    IdPrefix = 4,
    /// An id is three numbers: its time, and the upper 16 and the lower 64 of its random bits.
    IdTime = 5,
    IdHigh = 6,
    IdLow = 7,
}

impl Form {
    /// In the order of their numbers.
    const ALL: [Form; 8] = [
        Form::Message,
        Form::Varint,
        Form::Fixed64,
        Form::Text,
        Form::IdPrefix,
        Form::IdTime,
        Form::IdHigh,
        Form::IdLow,
    ];

    fn is_text(self) -> bool {
        matches!(self, Form::Text | Form::IdPrefix)
    }
}

/// A field number with a form, as `field << 3 | form`. No field has the number 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Key(u32);

impl Key {
    fn new(field: u32, form: Form) -> Key {
        Key(field << 3 | form as u32)
    }

    fn field(self) -> u32 {
        self.0 >> 3
    }

    fn form(self) -> Form {
        Form::ALL[self.0 as usize & 7]
    }
}

#[derive(Clone, Copy, Debug)]
struct Column {
    /// The column of the message that it lies in. It has a lower number.
    parent: u32,
    key: Key,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    shape: u32,
    /// Where its values begin.
    start: u32,
}

/// Texts by number. The first has the number 1.
#[derive(Clone, Debug)]
struct Texts {
    bytes: Vec<u8>,
    /// Where each text ends, after a 0.
    ends: Vec<u32>,
}

impl Texts {
    fn push(&mut self, text: &[u8]) -> u32 {
        self.bytes.extend_from_slice(text);
        self.ends.push(self.bytes.len() as u32);
        self.ends.len() as u32 - 1
    }

    /// Empty for a number without a text.
    fn get(&self, number: u64) -> &[u8] {
        match self.ends.get((number as usize).wrapping_sub(1)..) {
            Some([start, end, ..]) => &self.bytes[*start as usize..*end as usize],
            _ => &[],
        }
    }
}

/// Consecutive rows.
#[derive(Clone, Debug)]
pub struct Table {
    columns: Vec<Column>,
    shapes: Vec<Vec<u32>>,
    rows: Vec<Row>,
    /// The values of all rows, one row after the other.
    values: Vec<u64>,
    texts: Texts,
    /// The length of all texts, each as often as rows have it.
    text_bytes: usize,
    lookups: writer::Lookups,
}

impl Default for Table {
    fn default() -> Table {
        Table {
            columns: vec![Column { parent: ROOT, key: Key::new(0, Form::Message) }],
            shapes: Vec::new(),
            rows: Vec::new(),
            values: Vec::new(),
            texts: Texts { bytes: Vec::new(), ends: vec![0] },
            text_bytes: 0,
            lookups: writer::Lookups::default(),
        }
    }
}

impl Table {
    /// An empty table, with room for a little more than this one has.
    pub(super) fn with_same_room(&self) -> Table {
        let room = |used: usize| used + used / 16;
        let mut table = Table { lookups: self.lookups.with_same_room(), ..Table::default() };
        table.rows.reserve_exact(room(self.rows.len()));
        table.values.reserve_exact(room(self.values.len()));
        table.texts.bytes.reserve_exact(room(self.texts.bytes.len()));
        table.texts.ends.reserve_exact(room(self.texts.ends.len()));
        table
    }

    pub(super) fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Its stored form is not larger than this, whatever the rows are.
    pub(super) fn bytes(&self) -> usize {
        8 * (self.values.len() + self.rows.len()) + self.text_bytes + self.lookups.layout_bytes
    }

    /// Drops all other rows.
    pub(super) fn keep_rows(&mut self, kept: Range<usize>) {
        self.rows.truncate(kept.end);
        self.rows.drain(..kept.start);
    }

    fn form(&self, column: u32) -> Form {
        self.columns[column as usize].key.form()
    }

    /// For each shape, those of its columns that have a value.
    fn list_value_columns(&self) -> Vec<Vec<u32>> {
        let has_value = |column: &u32| self.form(*column) != Form::Message;
        self.shapes.iter().map(|shape| shape.iter().copied().filter(has_value).collect()).collect()
    }

    /// The values of a row, and those of all later rows.
    fn values_from(&self, row: Row) -> &[u64] {
        &self.values[row.start as usize..]
    }
}

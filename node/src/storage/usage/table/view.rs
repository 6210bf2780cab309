//! Reads some fields of a table's rows: as messages, or value by value.

use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use holdfast_ledger::ReservationId;
use holdfast_proto::field_writer::FieldWriter;
use holdfast_proto::usage::{FieldSet, field};

use super::{Column, Form, Key, ROOT, Table};

impl Table {
    /// For each column, whether it belongs to one of these fields.
    pub(super) fn mark_columns(&self, fields: FieldSet) -> Vec<bool> {
        let mut marks = vec![true];
        for Column { parent, key } in &self.columns[1..] {
            let outer = self.columns[*parent as usize];
            marks.push(match *parent {
                ROOT => fields.has(key.field()),
                _ if outer.parent == ROOT && outer.key.field() == field::DETAILS => {
                    fields.has_detail(key.field())
                }
                _ => marks[*parent as usize],
            });
        }
        marks
    }
}

/// One column in the rows of one shape.
#[derive(Clone, Copy, Debug)]
pub struct Cell {
    column: u32,
    parent: u32,
    key: Key,
    /// Where its value is among those of the row. `None` for a message.
    position: Option<u32>,
}

impl Cell {
    /// The number of its column in this view.
    pub fn column(self) -> usize {
        self.column as usize
    }

    /// Whether it is this field of the row itself.
    pub fn is_row_field(self, field: u32) -> bool {
        self.parent == ROOT && self.key.field() == field
    }

    /// Its field number in the message that it lies in.
    pub fn field(self) -> u32 {
        self.key.field()
    }
}

/// What a view has of one shape.
#[derive(Debug)]
struct ViewedShape {
    cells: Vec<Cell>,
    /// The positions of the cells that have values.
    positions: Vec<u32>,
    /// The first shape that has the same columns in this view.
    first_alike: u32,
}

/// Some fields of the rows of a block. Its methods take the numbers of rows in the usage record, and panic at any other number.
#[derive(Debug)]
pub struct View {
    table: Arc<Table>,
    /// The number of the table's first row.
    first: u64,
    shapes: Vec<ViewedShape>,
}

/// Rows sorted into groups, whose rows have equal values.
pub struct Groups {
    /// The number of each group's first row.
    pub firsts: Vec<u64>,
    /// The group of each row that was given.
    pub of_rows: Vec<u32>,
}

/// The parts of an id that its earlier cells have given.
#[derive(Default)]
struct IdParts<'a> {
    prefix: &'a [u8],
    time_ms: u64,
    high: u64,
}

impl View {
    pub(in crate::storage::usage) fn new(table: Arc<Table>, first: u64, fields: FieldSet) -> View {
        let marks = table.mark_columns(fields);
        let mut by_columns: HashMap<Vec<u32>, u32> = HashMap::new();
        let mut shapes = Vec::new();
        for (number, shape) in (0..).zip(&table.shapes) {
            let mut cells = Vec::new();
            let mut positions = 0..;
            for column in shape.iter().copied() {
                let Column { parent, key } = table.columns[column as usize];
                let position = if key.form() == Form::Message { None } else { positions.next() };
                if marks[column as usize] {
                    cells.push(Cell { column, parent, key, position });
                }
            }
            shapes.push(ViewedShape {
                first_alike: *by_columns
                    .entry(cells.iter().map(|cell| cell.column).collect())
                    .or_insert(number),
                positions: cells.iter().filter_map(|cell| cell.position).collect(),
                cells,
            });
        }
        View { table, first, shapes }
    }

    fn find_row(&self, number: u64) -> (&ViewedShape, &[u64]) {
        let row = self.table.rows[(number - self.first) as usize];
        (&self.shapes[row.shape as usize], self.table.values_from(row))
    }

    /// For each column, the field numbers that lead to it from the row.
    pub fn list_paths(&self) -> Vec<Vec<u32>> {
        let mut paths = vec![Vec::new()];
        for Column { parent, key } in &self.table.columns[1..] {
            paths.push([&paths[*parent as usize][..], &[key.field()]].concat());
        }
        paths
    }

    /// The cells of a row in order, with their values. A message has the value 0, and a text its number for [`View::text`].
    pub fn cells(&self, number: u64) -> impl Iterator<Item = (Cell, u64)> {
        let (shape, values) = self.find_row(number);
        shape.cells.iter().map(|cell| (*cell, cell.position.map_or(0, |position| values[position as usize])))
    }

    /// The text that a value stands for.
    pub fn text(&self, value: u64) -> &[u8] {
        self.table.texts.get(value)
    }

    /// The value of a field of the row itself, or 0.
    pub fn value(&self, number: u64, field: u32) -> u64 {
        self.cells(number).find(|(cell, _)| cell.is_row_field(field)).map_or(0, |(_, value)| value)
    }

    /// Passes each text and each id of a row to `visit`.
    pub fn visit_texts(&self, number: u64, mut visit: impl FnMut(Cell, &[u8])) {
        let mut id = IdParts::default();
        for (cell, value) in self.cells(number) {
            self.take_text(cell, value, &mut id, |text| visit(cell, text));
        }
    }

    /// Calls `take` if this cell is a text, or completes one.
    fn take_text<'a>(&'a self, cell: Cell, value: u64, id: &mut IdParts<'a>, take: impl FnOnce(&[u8])) {
        match cell.key.form() {
            Form::Text => take(self.text(value)),
            Form::IdPrefix => id.prefix = self.text(value),
            Form::IdTime => id.time_ms = value,
            Form::IdHigh => id.high = value,
            Form::IdLow => {
                let IdParts { prefix, time_ms, high } = std::mem::take(id);
                let text =
                    ReservationId::from_parts(time_ms, u128::from(high) << 64 | u128::from(value)).text();
                if prefix.is_empty() { take(&text) } else { take(&[prefix, &text].concat()) }
            }
            Form::Message | Form::Varint | Form::Fixed64 => {}
        }
    }

    /// Overwrites `out` with a row in the wire format, and returns it.
    pub fn encode_row<'a>(&self, number: u64, out: &'a mut Vec<u8>) -> &'a [u8] {
        let (shape, values) = self.find_row(number);
        out.clear();
        self.put_fields(ROOT, &mut shape.cells.as_slice(), values, out);
        out
    }

    /// Takes the cells that lie in one message.
    fn put_fields(&self, message: u32, cells: &mut &[Cell], values: &[u64], out: &mut Vec<u8>) {
        let mut id = IdParts::default();
        while let [cell, rest @ ..] = *cells
            && cell.parent == message
        {
            *cells = rest;
            let value = cell.position.map_or(0, |position| values[position as usize]);
            match cell.key.form() {
                Form::Message => {
                    out.put_message(cell.field(), |out| self.put_fields(cell.column, cells, values, out))
                }
                Form::Varint => out.put_varint(cell.field(), value),
                Form::Fixed64 => out.put_fixed64(cell.field(), value),
                _ => self.take_text(*cell, value, &mut id, |text| out.put_bytes(cell.field(), text)),
            }
        }
    }

    /// Groups rows by the numbers of their values, without reading any text. Equal rows may end up in more than one group.
    pub fn group(&self, numbers: &[u64]) -> Groups {
        let read = |number: u64| {
            let (shape, values) = self.find_row(number);
            (shape.first_alike, shape.positions.iter().map(|position| values[*position as usize]))
        };
        let hashing = DefaultHashBuilder::default();
        let mut known: HashTable<(u64, u32)> = HashTable::new();
        let mut groups = Groups { firsts: Vec::new(), of_rows: Vec::with_capacity(numbers.len()) };
        for number in numbers.iter().copied() {
            let (shape, values) = read(number);
            let mut hasher = hashing.build_hasher();
            hasher.write_u32(shape);
            for value in values.clone() {
                hasher.write_u64(value);
            }
            let hash = hasher.finish();
            let is_equal = |(_, group): &(u64, u32)| {
                let (other_shape, other_values) = read(groups.firsts[*group as usize]);
                other_shape == shape && other_values.eq(values.clone())
            };
            let entry = known.entry(hash, is_equal, |(hash, _)| *hash).or_insert_with(|| {
                groups.firsts.push(number);
                (hash, groups.firsts.len() as u32 - 1)
            });
            groups.of_rows.push(entry.get().1);
        }
        groups
    }
}

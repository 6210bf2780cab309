//! Adds rows to a table. Every node does this for every row, so a field costs little more than two pushes. Only a row with a new shape
//! has its columns looked up.

use std::hash::BuildHasher;

use hashbrown::hash_table::Entry;
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use holdfast_ledger::ReservationId;
use holdfast_proto::field_writer::{FieldWriter, Nesting};
use holdfast_proto::usage::{FieldSet, ROW_NESTING, field};
use prost::encoding::{WireType, decode_key, decode_varint};

use super::{Column, Form, Key, ROOT, Row, Table};

/// Ends a message in a list of keys.
const END: Key = Key(0);

/// The most bytes that the stored layout needs for one column of a shape, and that a column needs beside its values.
const SHAPE_COLUMN_BYTES: usize = 8;
const COLUMN_BYTES: usize = 80;

/// The length of a text, with its first and its last bytes. Most texts are short names, for which this is all. They are then looked up
/// without reading the table's texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Sketch {
    length: u32,
    ends: (u64, u64),
}

impl Sketch {
    fn of(text: &[u8]) -> Sketch {
        let ends = if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
            (u64::from_le_bytes(*first), u64::from_le_bytes(*last))
        } else if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
            (u32::from_le_bytes(*first).into(), u32::from_le_bytes(*last).into())
        } else {
            (text.iter().fold(0, |bytes, byte| bytes << 8 | u64::from(*byte)), 0)
        };
        Sketch { length: text.len() as u32, ends }
    }

    fn is_whole(self) -> bool {
        self.length <= 16
    }
}

/// What a table needs only while rows are added.
#[derive(Clone, Debug, Default)]
pub(super) struct Lookups {
    /// The numbers of the texts.
    texts: HashTable<(Sketch, u32)>,
    hasher: DefaultHashBuilder,
    /// The keys of the row that is being written.
    keys: Vec<Key>,
    /// The keys and the shape of the row before it.
    previous: (Vec<Key>, u32),
    shapes: HashMap<Vec<Key>, u32>,
    /// By parent, key, and the number of earlier fields with that key in the same message.
    columns: HashMap<(u32, Key, u32), u32>,
    pub(super) layout_bytes: usize,
}

impl Lookups {
    pub(super) fn with_same_room(&self) -> Lookups {
        Lookups { texts: HashTable::with_capacity(self.texts.len()), ..Lookups::default() }
    }
}

impl Table {
    /// Adds the row whose fields `write` gives.
    pub(in crate::storage::usage) fn push(&mut self, write: impl FnOnce(&mut RowWriter<'_>)) {
        let start = self.values.len() as u32;
        write(&mut RowWriter(self));
        if self.rows.is_empty() || self.lookups.keys != self.lookups.previous.0 {
            let known = self.lookups.shapes.get(&self.lookups.keys).copied();
            let shape = known.unwrap_or_else(|| self.add_shape());
            std::mem::swap(&mut self.lookups.keys, &mut self.lookups.previous.0);
            self.lookups.previous.1 = shape;
        }
        self.lookups.keys.clear();
        self.rows.push(Row { shape: self.lookups.previous.1, start });
    }

    /// Adds some fields of a row that is in the wire format. `None`: it is malformed.
    pub(in crate::storage::usage) fn push_encoded(&mut self, row: &[u8], fields: FieldSet) -> Option<()> {
        let mut copied = None;
        self.push(|out| copied = out.copy_fields(row, ROW_NESTING, Wanted::OfRow(fields)));
        copied
    }

    #[cold]
    fn add_shape(&mut self) -> u32 {
        let Lookups { keys, shapes, columns, layout_bytes, .. } = &mut self.lookups;
        let mut shape = Vec::new();
        let mut parent = ROOT;
        let mut counts: HashMap<(u32, Key), u32> = HashMap::new();
        for key in keys.iter().copied() {
            if key == END {
                parent = self.columns[parent as usize].parent;
                continue;
            }
            let count = counts.entry((parent, key)).or_default();
            let column = *columns.entry((parent, key, *count)).or_insert_with(|| {
                *layout_bytes += COLUMN_BYTES;
                self.columns.push(Column { parent, key });
                self.columns.len() as u32 - 1
            });
            *count += 1;
            shape.push(column);
            if key.form() == Form::Message {
                parent = column;
            }
        }
        *layout_bytes += SHAPE_COLUMN_BYTES * (shape.len() + 1);
        let number = self.shapes.len() as u32;
        self.shapes.push(shape);
        shapes.insert(keys.clone(), number);
        number
    }
}

/// Takes the fields of one row.
pub struct RowWriter<'a>(&'a mut Table);

impl RowWriter<'_> {
    #[inline]
    fn put_value(&mut self, field: u32, form: Form, value: u64) {
        self.0.lookups.keys.push(Key::new(field, form));
        self.0.values.push(value);
    }

    fn put_text(&mut self, field: u32, form: Form, text: &[u8]) {
        let Table { texts, text_bytes, lookups: Lookups { texts: numbers, hasher, .. }, .. } = &mut *self.0;
        let sketch = Sketch::of(text);
        let hash = |sketch: Sketch, text: &[u8]| {
            if sketch.is_whole() { hasher.hash_one(sketch) } else { hasher.hash_one(text) }
        };
        let entry = numbers.entry(
            hash(sketch, text),
            |(known, number)| *known == sketch && (sketch.is_whole() || texts.get((*number).into()) == text),
            |(known, number)| hash(*known, texts.get((*number).into())),
        );
        let (_, number) = match entry {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(place) => *place.insert((sketch, texts.push(text))).get(),
        };
        *text_bytes += text.len();
        self.put_value(field, form, number.into());
    }

    /// Takes fields from the wire format. `None`: the bytes are malformed, or have a wire type that no row uses.
    fn copy_fields(&mut self, mut bytes: &[u8], nesting: Nesting, wanted: Wanted) -> Option<()> {
        while !bytes.is_empty() {
            let (field, wire_type) = decode_key(&mut bytes).ok()?;
            let (number, text) = match wire_type {
                WireType::Varint => (decode_varint(&mut bytes).ok()?, &[][..]),
                WireType::SixtyFourBit => {
                    (u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?), &[][..])
                }
                WireType::LengthDelimited => {
                    let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                    (0, bytes.split_off(..length)?)
                }
                _ => return None,
            };
            match wire_type {
                _ if !wanted.has(field) => {}
                WireType::Varint => self.put_varint(field, number),
                WireType::SixtyFourBit => self.put_fixed64(field, number),
                _ => match nesting.of_field(field) {
                    Some(nesting) => self.copy_message(field, text, nesting, wanted.within(field)),
                    None => self.put_bytes(field, text),
                },
            }
        }
        Some(())
    }

    fn copy_message(&mut self, field: u32, message: &[u8], nesting: Nesting, wanted: Wanted) {
        let keys_before = self.0.lookups.keys.len();
        let values_before = self.0.values.len();
        let mut copied = None;
        self.put_message(field, |out| copied = out.copy_fields(message, nesting, wanted));
        // What has no columns is kept as it is.
        if copied.is_none() {
            self.0.lookups.keys.truncate(keys_before);
            self.0.values.truncate(values_before);
            self.put_bytes(field, message);
        }
    }
}

/// Which fields of a message are copied.
#[derive(Clone, Copy)]
enum Wanted {
    OfRow(FieldSet),
    OfDetails(FieldSet),
    All,
}

impl Wanted {
    fn has(self, field: u32) -> bool {
        match self {
            Wanted::OfRow(fields) => fields.has(field),
            Wanted::OfDetails(fields) => fields.has_detail(field),
            Wanted::All => true,
        }
    }

    /// The same for the message in a field.
    fn within(self, field: u32) -> Wanted {
        match self {
            Wanted::OfRow(fields) if field == field::DETAILS => Wanted::OfDetails(fields),
            _ => Wanted::All,
        }
    }
}

impl FieldWriter for RowWriter<'_> {
    #[inline]
    fn put_varint(&mut self, field: u32, value: u64) {
        self.put_value(field, Form::Varint, value);
    }

    fn put_fixed64(&mut self, field: u32, value: u64) {
        self.put_value(field, Form::Fixed64, value);
    }

    fn put_bytes(&mut self, field: u32, bytes: &[u8]) {
        self.put_text(field, Form::Text, bytes);
    }

    fn put_id(&mut self, field: u32, id: ReservationId) {
        self.put_value(field, Form::IdTime, id.time_ms());
        self.put_value(field, Form::IdHigh, ((id.0 >> 64) as u16).into());
        self.put_value(field, Form::IdLow, id.0 as u64);
    }

    fn put_text_with_id(&mut self, field: u32, text: &[u8], id: ReservationId) {
        let Some(prefix) = text.strip_suffix(&id.text()) else { return self.put_bytes(field, text) };
        self.put_text(field, Form::IdPrefix, prefix);
        self.put_id(field, id);
    }

    #[inline]
    fn put_message(&mut self, field: u32, write: impl FnOnce(&mut Self)) {
        self.0.lookups.keys.push(Key::new(field, Form::Message));
        write(self);
        self.0.lookups.keys.push(END);
    }

    fn put_encoded(&mut self, field: u32, message: &[u8], nesting: Nesting) {
        self.copy_message(field, message, nesting, Wanted::All);
    }
}

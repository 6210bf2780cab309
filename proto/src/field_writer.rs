//! Lets one function write a message either in protobuf's wire format, or into the columns of the usage record.

use holdfast_ledger::{Amounts, ReservationId};
use prost::Message;
use prost::encoding::{WireType, fixed64, message};

use crate::convert::amount_list;
use crate::raw_fields::put_number;
use crate::varint::{push_field, push_varint};
use crate::words::Word;

/// The fields of a message that are messages too, each with its own such fields. The wire format does not tell them from texts.
#[derive(Clone, Copy, Debug)]
pub struct Nesting(pub &'static [(u32, Nesting)]);

impl Nesting {
    /// That of a message whose fields all count as numbers or texts.
    pub const FLAT: Nesting = Nesting(&[]);
    /// That of `Amounts`.
    pub const AMOUNTS: Nesting = Nesting(&[(1, Nesting::FLAT)]);

    /// `None`: the field is no message.
    pub fn of_field(self, field: u32) -> Option<Nesting> {
        self.0.iter().find(|(nested, _)| *nested == field).map(|(_, nesting)| *nesting)
    }
}

/// Takes the fields of a message in order. `Vec<u8>` writes the wire format.
pub trait FieldWriter: Sized {
    /// Writes a number, also if it is 0.
    fn put_varint(&mut self, field: u32, value: u64);

    /// Writes a number of the type `fixed64`.
    fn put_fixed64(&mut self, field: u32, value: u64);

    /// Writes a text or bytes.
    fn put_bytes(&mut self, field: u32, bytes: &[u8]);

    /// Writes the text of an id.
    fn put_id(&mut self, field: u32, id: ReservationId) {
        self.put_bytes(field, &id.text());
    }

    /// Writes a text that often ends with the text of this id.
    fn put_text_with_id(&mut self, field: u32, text: &[u8], _: ReservationId) {
        self.put_bytes(field, text);
    }

    /// Writes a message whose fields `write` gives.
    fn put_message(&mut self, field: u32, write: impl FnOnce(&mut Self));

    /// Writes a message that is in the wire format.
    fn put_encoded(&mut self, field: u32, message: &[u8], _: Nesting) {
        self.put_bytes(field, message);
    }

    /// Writes a generated struct.
    fn put_generated(&mut self, field: u32, message: &impl Message, nesting: Nesting) {
        self.put_encoded(field, &message.encode_to_vec(), nesting);
    }

    /// Writes amounts, also if there are none.
    fn put_amounts(&mut self, field: u32, amounts: &Amounts) {
        self.put_message(field, |out| {
            for (unit, amount) in amounts.iter() {
                out.put_message(1, |out| {
                    out.put_varint(1, unit.number() as u64);
                    put_number(out, 2, amount);
                });
            }
        });
    }
}

const fn key(field: u32, wire_type: WireType) -> u32 {
    field << 3 | wire_type as u32
}

impl FieldWriter for Vec<u8> {
    #[inline]
    fn put_varint(&mut self, field: u32, value: u64) {
        push_field(self, key(field, WireType::Varint), value);
    }

    fn put_fixed64(&mut self, field: u32, value: u64) {
        fixed64::encode(field, &value, self);
    }

    #[inline]
    fn put_bytes(&mut self, field: u32, bytes: &[u8]) {
        push_field(self, key(field, WireType::LengthDelimited), bytes.len() as u64);
        self.extend_from_slice(bytes);
    }

    fn put_message(&mut self, field: u32, write: impl FnOnce(&mut Self)) {
        // Most messages are shorter than 128 bytes. Then their length takes one byte.
        push_field(self, key(field, WireType::LengthDelimited), 0);
        let start = self.len() - 1;
        write(self);
        let len = self.len() - start - 1;
        if len < 0x80 {
            self[start] = len as u8;
        } else {
            // The length needs more bytes. Append them, then rotate them in front of the message's body.
            self[start] = len as u8 | 0x80;
            push_varint(self, len as u64 >> 7);
            self[start + 1..].rotate_left(len);
        }
    }

    fn put_generated(&mut self, field: u32, message: &impl Message, _: Nesting) {
        message::encode(field, message, self);
    }

    fn put_amounts(&mut self, field: u32, amounts: &Amounts) {
        self.put_message(field, |out| amount_list::put(out, amounts));
    }
}

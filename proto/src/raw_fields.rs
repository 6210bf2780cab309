//! Reads single fields, for messages that are too frequent for the generated code. A `FieldWriter` writes them.
//!
//! The format is protobuf's wire format. Each field begins with a *key*: the field number shifted left by 3 bits, plus
//! the wire type. Keys and lengths are varints, which take one byte for values below 0x80.

use std::str::FromStr;

use holdfast_ledger::ids::IdError;
use holdfast_ledger::{Amounts, Unit};
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use prost::{DecodeError, Message};

use crate::convert::amount_list;
use crate::field::{FieldError, name};
use crate::field_writer::FieldWriter;
use crate::varint::take_varint;
use crate::words::word;

/// Writes a number. Leaves out 0, as proto3 does.
#[inline]
pub(crate) fn put_number(out: &mut impl FieldWriter, field: u32, value: u64) {
    if value != 0 {
        out.put_varint(field, value);
    }
}

/// The bytes are not a protobuf message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MalformedMessage;

impl From<DecodeError> for MalformedMessage {
    fn from(_: DecodeError) -> Self {
        MalformedMessage
    }
}

impl From<MalformedMessage> for FieldError {
    fn from(_: MalformedMessage) -> Self {
        FieldError::new("message", "cannot be read: it is not a protobuf message of the expected type")
    }
}

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Number(u64),
    /// A text, bytes or a message.
    Bytes(&'a [u8]),
    /// Of a type that no field of these messages has.
    Other,
}

/// The remaining fields of a message.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    /// The next field with its number; `None` at the end.
    #[inline]
    pub(crate) fn next_field(&mut self) -> Result<Option<(u32, Value<'a>)>, MalformedMessage> {
        match self.0 {
            [] => Ok(None),
            // The usual field: its key takes one byte, and so does its length.
            [key @ 8..0x80, rest @ ..] if key & 7 == WireType::Varint as u8 => {
                self.0 = rest;
                Ok(Some((
                    (key >> 3).into(),
                    Value::Number(take_varint(&mut self.0).ok_or(MalformedMessage)?),
                )))
            }
            [key @ 8..0x80, len @ 0..0x80, rest @ ..] if key & 7 == WireType::LengthDelimited as u8 => {
                let (bytes, rest) = rest.split_at_checked((*len).into()).ok_or(MalformedMessage)?;
                self.0 = rest;
                Ok(Some(((key >> 3).into(), Value::Bytes(bytes))))
            }
            _ => self.read_any_field().map(Some),
        }
    }

    #[inline(never)]
    fn read_any_field(&mut self) -> Result<(u32, Value<'a>), MalformedMessage> {
        let (number, wire_type) = decode_key(&mut self.0)?;
        let value = match wire_type {
            WireType::Varint => Value::Number(take_varint(&mut self.0).ok_or(MalformedMessage)?),
            WireType::LengthDelimited => {
                let len = usize::try_from(take_varint(&mut self.0).ok_or(MalformedMessage)?)
                    .map_err(|_| MalformedMessage)?;
                let (bytes, rest) = self.0.split_at_checked(len).ok_or(MalformedMessage)?;
                self.0 = rest;
                Value::Bytes(bytes)
            }
            other => {
                skip_field(other, number, &mut self.0, DecodeContext::default())?;
                Value::Other
            }
        };
        Ok((number, value))
    }
}

/// Reads a name or an id.
pub(crate) fn read_name<T: FromStr<Err = IdError>>(field: &str, bytes: &[u8]) -> Result<T, FieldError> {
    let text = std::str::from_utf8(bytes).map_err(|_| FieldError::new(field, "is not UTF-8 text"))?;
    name(field, text)
}

/// Reads amounts. Refuses the same as the conversion from the generated struct.
#[inline]
pub(crate) fn read_amounts(bytes: &[u8]) -> Result<Amounts, FieldError> {
    amount_list::read(bytes).map_or_else(|| read_any_amounts(bytes), Ok)
}

#[cold]
fn read_any_amounts(bytes: &[u8]) -> Result<Amounts, FieldError> {
    let mut amounts = Amounts::NONE;
    let mut list = Fields(bytes);
    while let Some(element) = list.next_field()? {
        let element = match element {
            (1, Value::Bytes(element)) => element,
            (1, _) => return Err(MalformedMessage.into()),
            _ => continue,
        };
        let mut unit = 0;
        let mut amount = 0;
        let mut fields = Fields(element);
        while let Some(field) = fields.next_field()? {
            match field {
                (1, Value::Number(number)) => unit = number,
                (2, Value::Number(number)) => amount = number,
                (1 | 2, _) => return Err(MalformedMessage.into()),
                _ => {}
            }
        }
        let unit: Unit = word("unit", unit as i32)?;
        if amounts.get(unit).is_some() {
            return Err(FieldError::new(unit.as_str(), "is named twice"));
        }
        amounts.set(unit, Some(amount));
    }
    Ok(amounts)
}

/// Reads a message with the generated code.
pub(crate) fn decode<M: Message + Default>(bytes: &[u8]) -> Result<M, MalformedMessage> {
    M::decode(bytes).map_err(MalformedMessage::from)
}

//! The messages of `FastLedger`, written and read without generated structs. So each name is allocated once, and no message is
//! measured before it is written. Tests compare the bytes with those of the generated code.

mod answer;
mod codec;
mod command;
mod receipt;

pub use answer::{
    Decision, Detail, FastAnswer, FastDone, Heard, Reply, decided_for, read_answer, write_answers,
};
pub use codec::BytesCodec;
pub use command::{DecodedCommand, Head, Want, find_streamed_id, put_command, read_command};
pub use receipt::Changes;
pub(crate) use receipt::put_receipt;

use crate::field::FieldError;
use crate::limits::MESSAGE_PARTS_MAX;
use crate::raw_fields::{Fields, MalformedMessage, Value};

/// The full name of the service.
pub const SERVICE: &str = "holdfast.v1.FastLedger";

/// The path of its only call.
pub const COMMANDS_PATH: &str = "/holdfast.v1.FastLedger/Commands";

/// The commands of a `FastRequest` or a `BatchRequest`, or the answers of a `FastResponse`. Each is still encoded.
///
/// # Errors
/// The message is not of such a type, or has more than [`MESSAGE_PARTS_MAX`] parts.
pub fn split(message: &[u8]) -> Result<Vec<&[u8]>, FieldError> {
    let mut parts = Vec::new();
    let mut fields = Fields(message);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Bytes(_)) if parts.len() == MESSAGE_PARTS_MAX => {
                return Err(FieldError::new("message", format!("has more than {MESSAGE_PARTS_MAX} parts")));
            }
            (1, Value::Bytes(part)) => parts.push(part),
            (1, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }
    Ok(parts)
}

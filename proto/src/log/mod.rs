//! The payload of a log entry: time stamp, epoch bounds and commands. The proposer encodes it once; replication, log and cache
//! share the bytes.
//!
//! Decoding skips unknown fields of a newer writer, as protobuf always does. That is safe because new behaviour starts only
//! with a new rules version, which all members must support.

mod bounds;
mod command;
mod hot;

pub(crate) use command::unreadable_plan;

use bytes::Bytes;
use holdfast_ledger::command::EpochBounds;
use holdfast_ledger::{Command, EntryHeader};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::convert::plans::{PlanParser, parse_plan};
use crate::field::FieldError;
use crate::limits::BATCH_COMMANDS_MAX;
use crate::v1;
use crate::varint::take_varint;
use command::{check_rules_supported, decode_command};

/// An entry's payload cannot be decoded. The member must stop: if it skipped the entry, its state would differ from the
/// others'.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The bytes are not a `LogEntry`.
    #[error("not an encoded log entry: {0}")]
    Encoding(#[from] prost::DecodeError),
    /// A field is missing or wrong. A newer version may have written it.
    #[error(transparent)]
    Field(#[from] FieldError),
}

/// Encodes the payload of an entry. Index and term are in the frame around it.
pub fn encode_entry<'a>(
    stamp_ms: u64,
    epoch_bounds: &[EpochBounds],
    commands: impl IntoIterator<Item = &'a Command>,
) -> Bytes {
    let head = v1::LogEntry {
        stamp_ms,
        epoch_bounds: epoch_bounds.iter().map(v1::EpochBounds::from).collect(),
        commands: Vec::new(),
        rules_version: None,
    };
    let mut out = head.encode_to_vec();
    let commands = commands.into_iter();
    out.reserve(commands.size_hint().0 * 2 * COMMAND_BYTES_USUAL_MIN);
    for command in commands {
        out.push(COMMAND_TAG);
        if !hot::encode(command, &mut out) {
            let wire = v1::LogCommand::from(command).encode_length_delimited_to_vec();
            out.extend_from_slice(&wire);
        }
    }
    out.into()
}

/// Few encoded commands are shorter than this. It is used to size the list of commands in advance, since a growing list
/// copies them.
const COMMAND_BYTES_USUAL_MIN: usize = 32;

/// Field 3 of a `LogEntry`, length-delimited.
const COMMAND_TAG: u8 = 3 << 3 | 2;

/// Decodes the header and commands of the payload at `index`, written in `term`.
pub fn decode_entry(
    payload: Bytes,
    index: u64,
    term: u64,
) -> Result<(EntryHeader, Vec<Command>), EntryError> {
    decode_entry_with(payload, index, term, &mut parse_plan)
}

/// As [`decode_entry`]. `parse` reads the plans that the entry publishes.
pub fn decode_entry_with(
    payload: Bytes,
    index: u64,
    term: u64,
    parse: &mut PlanParser<'_>,
) -> Result<(EntryHeader, Vec<Command>), EntryError> {
    match decode_fast(&payload, index, term, parse) {
        Some(entry) => Ok(entry),
        // Not in the form that this version writes, or wrong. The generated code accepts it or names the error.
        None => decode_generated(payload, index, term, parse),
    }
}

/// Whether a command of the payload takes at least `bytes_min` bytes. It reads only the lengths, and stops at damaged bytes.
pub fn has_large_command(payload: &[u8], bytes_min: usize) -> bool {
    let mut rest = payload;
    while rest.len() >= bytes_min {
        let bytes_before = rest.len();
        let Ok((number, wire_type)) = decode_key(&mut rest) else { break };
        if skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_err() {
            break;
        }
        if number == u32::from(COMMAND_TAG >> 3) && bytes_before - rest.len() >= bytes_min {
            return true;
        }
    }
    false
}

/// Decodes an entry without the generated structs. `None` if the bytes are not exactly as [`encode_entry`] writes them.
fn decode_fast(
    payload: &[u8],
    index: u64,
    term: u64,
    parse: &mut PlanParser<'_>,
) -> Option<(EntryHeader, Vec<Command>)> {
    // The fields before the first command are small, mostly only the time stamp.
    let mut rest = payload;
    while let Some(&tag) = rest.first()
        && tag != COMMAND_TAG
    {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
    }
    let head = v1::LogEntry::decode(&payload[..payload.len() - rest.len()]).ok()?;
    let epoch_bounds =
        head.epoch_bounds.into_iter().map(EpochBounds::try_from).collect::<Result<_, _>>().ok()?;
    // Round the capacity to a power of two. The allocator then reuses the same memory, which is still in the
    // processor's cache.
    let room = (rest.len() / COMMAND_BYTES_USUAL_MIN).next_power_of_two();
    let mut commands = Vec::with_capacity(room.min(BATCH_COMMANDS_MAX));
    while let Some((&tag, after)) = rest.split_first() {
        if tag != COMMAND_TAG {
            return None;
        }
        rest = after;
        let len = usize::try_from(take_varint(&mut rest)?).ok()?;
        let (bytes, after) = rest.split_at_checked(len)?;
        rest = after;
        if hot::decode(bytes, &mut commands).is_none() {
            commands.push(decode_command(&v1::LogCommand::decode(bytes).ok()?, parse).ok()?);
        }
    }
    let rules_version = head.rules_version.map(check_rules_supported).transpose().ok()?;
    Some((EntryHeader { index, term, stamp_ms: head.stamp_ms, epoch_bounds, rules_version }, commands))
}

fn decode_generated(
    payload: Bytes,
    index: u64,
    term: u64,
    parse: &mut PlanParser<'_>,
) -> Result<(EntryHeader, Vec<Command>), EntryError> {
    let entry = v1::LogEntry::decode(payload)?;
    let mut epoch_bounds = Vec::with_capacity(entry.epoch_bounds.len());
    for (at, bounds) in entry.epoch_bounds.into_iter().enumerate() {
        let within = |error: FieldError| error.inside(&format!("epoch_bounds[{at}]"));
        epoch_bounds.push(EpochBounds::try_from(bounds).map_err(within)?);
    }
    let mut commands = Vec::with_capacity(entry.commands.len());
    for (at, command) in entry.commands.iter().enumerate() {
        let within = |error: FieldError| error.inside(&format!("commands[{at}]"));
        commands.push(decode_command(command, parse).map_err(within)?);
    }
    let rules_version = entry.rules_version.map(check_rules_supported).transpose()?;
    Ok((EntryHeader { index, term, stamp_ms: entry.stamp_ms, epoch_bounds, rules_version }, commands))
}

//! The head of a backup file: magic, version, length, checksum, and a protobuf message. In version 2, the location of
//! the usage record is before the message.

use bytes::Bytes;
use holdfast_ledger::BookSnapshot;
use holdfast_proto::v1;
use prost::Message;

use super::error::BackupError;
use crate::storage::codec::Cursor;
use crate::storage::disk::{DiskFile, read_up_to};
use crate::storage::log::LogPosition;
use crate::storage::snapshot::SnapshotMeta;
use crate::storage::usage::Numbers;
use crate::usage::UsageRecord;

const MAGIC: [u8; 4] = *b"HBAK";
/// The version of a file without the usage record, which earlier releases can read.
const VERSION_PLAIN: u16 = 1;
const VERSION_WITH_USAGE: u16 = 2;
/// Magic, version, reserved, length of the message, checksum.
const PREFIX_BYTES: usize = 16;
/// Position of the checksum, which covers all other bytes of the head.
const CHECKSUM_AT: usize = 12;
/// Largest message: enough for hundreds of members with long addresses.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The magic of a node's own snapshots.
const SNAPSHOT_MAGIC: [u8; 4] = *b"HSNP";

/// Where a file has the usage record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UsagePart {
    /// The length of the snapshot before it.
    pub(super) snapshot_bytes: u64,
    /// Its rows.
    pub(super) numbers: Numbers,
}

/// What a head says about the program and the usage record.
pub(crate) fn make_head(book: &BookSnapshot, record: &UsageRecord) -> v1::BackupHead {
    let header = book.header();
    v1::BackupHead {
        program: env!("CARGO_PKG_VERSION").to_owned(),
        record: record.id_from_start_time(header.record_began_ms),
        first_row: record.kept().start.min(header.last_row + 1),
        last_row: header.last_row,
        lost_before: record.segments.lost_before(),
        ..Default::default()
    }
}

/// The first bytes of a backup file without the usage record.
pub fn encode_head(head: &v1::BackupHead) -> Vec<u8> {
    frame(VERSION_PLAIN, &head.encode_to_vec())
}

/// The first bytes of a backup file with the usage record.
pub(super) fn encode_head_with_usage(head: &v1::BackupHead, usage: &UsagePart) -> Vec<u8> {
    let part = [usage.snapshot_bytes, usage.numbers.start, usage.numbers.end].map(u64::to_le_bytes);
    frame(VERSION_WITH_USAGE, &[part.as_flattened(), &head.encode_to_vec()].concat())
}

/// The header of the snapshot that follows the head.
pub(super) fn snapshot_meta(book: &BookSnapshot) -> SnapshotMeta {
    let header = book.header();
    SnapshotMeta {
        group: 0,
        last: Some(LogPosition { term: header.term, leader_node: 0, index: header.index }),
        revision: header.revision,
        // A new cluster has other members.
        membership: Bytes::new(),
    }
}

fn read_usage_part(cursor: &mut Cursor<'_>) -> Option<UsagePart> {
    let part = UsagePart { snapshot_bytes: cursor.u64()?, numbers: cursor.u64()?..cursor.u64()? };
    (1..=part.numbers.end).contains(&part.numbers.start).then_some(part)
}

fn frame(version: u16, message: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + message.len());
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&version.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend_from_slice(&(message.len() as u32).to_le_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&bytes), message);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.extend_from_slice(message);
    bytes
}

/// Reads the head of the file `name`. Returns it with its length in the file, bytes.
pub(super) fn read_head(
    file: &dyn DiskFile,
    name: &str,
) -> Result<(v1::BackupHead, Option<UsagePart>, u64), BackupError> {
    let damaged =
        |what: &str| BackupError::Damaged { file: name.to_owned(), offset: 0, what: what.to_owned() };
    let prefix = read_up_to(file, 0, PREFIX_BYTES)?;
    check_magic(&prefix, name)?;

    // Read the whole head, whose length is in the prefix.
    let Some(length) = prefix.get(8..CHECKSUM_AT).and_then(|bytes| bytes.first_chunk::<4>()) else {
        return Err(damaged("the file ends too early"));
    };
    let length = u32::from_le_bytes(*length) as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(damaged("its head is too long"));
    }
    let bytes = read_up_to(file, 0, PREFIX_BYTES + length)?;
    let (Some(message), Some(checksum)) =
        (bytes.get(PREFIX_BYTES..), bytes.get(CHECKSUM_AT..).and_then(|bytes| bytes.first_chunk::<4>()))
    else {
        return Err(damaged("the file ends too early"));
    };
    if message.len() < length {
        return Err(damaged("the file ends too early"));
    }

    // The checksum comes before the version, so that damage does not look like a newer format.
    let computed = crc32c::crc32c_append(crc32c::crc32c(&bytes[..CHECKSUM_AT]), message);
    if computed != u32::from_le_bytes(*checksum) {
        return Err(damaged("the checksum of its head does not match"));
    }
    let version = u16::from_le_bytes([bytes[4], bytes[5]]);
    if !matches!(version, VERSION_PLAIN | VERSION_WITH_USAGE) {
        return Err(BackupError::Newer {
            file: name.to_owned(),
            what: "backup format",
            found: version.into(),
            supported: VERSION_WITH_USAGE.into(),
        });
    }

    let mut rest = Cursor(message);
    let usage = (version == VERSION_WITH_USAGE)
        .then(|| read_usage_part(&mut rest).ok_or_else(|| damaged("its head names no rows")));
    let head = v1::BackupHead::decode(rest.0).map_err(|error| damaged(&error.to_string()))?;
    Ok((head, usage.transpose()?, bytes.len() as u64))
}

/// Fails unless the file `name` begins like a backup.
fn check_magic(prefix: &[u8], name: &str) -> Result<(), BackupError> {
    let not_a_backup = |what| BackupError::NotABackup { file: name.to_owned(), what };
    let magic = prefix.first_chunk::<4>();
    match magic {
        Some(&MAGIC) => {}
        Some(&SNAPSHOT_MAGIC) => {
            return Err(not_a_backup("it is a node's own snapshot. `holdfast snapshot save` takes a backup"));
        }
        Some(_) => return Err(not_a_backup("it does not begin as one")),
        None => return Err(not_a_backup("it is too short")),
    }
    Ok(())
}

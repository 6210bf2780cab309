//! The bytes of the file: a header, then frames of changes. Layout: node/FORMATS.md.
//!
//! The file header has the magic (4 bytes), the version (2), padding (2), the file id (8) and a checksum (4). A frame
//! header has the magic (4), the length of the payload (4) and a checksum (4). Numbers are little-endian.
//!
//! A frame is written only after the one before it was synced. So a broken frame at the end was never confirmed, and is cut
//! off. A broken frame with a whole one after it is damage.

use super::Space;
use super::entries::{Change, Entries};

pub(super) const VERSION: u16 = 2;
const MAGIC: [u8; 4] = *b"HJNL";
const FRAME_MAGIC: [u8; 4] = *b"HJFR";

pub(super) const HEADER_BYTES: usize = 20;
const CHECKED_HEADER_BYTES: usize = 16;
pub(super) const FRAME_HEADER_BYTES: usize = 12;

const PUT: u8 = 1;
const FORGET: u8 = 2;
/// Bytes of a `PUT` without its key and value: tag, space and two lengths.
const PUT_BYTES: usize = 7;

/// A random number for each file. The checksum of a frame covers this number and the frame's offset. So neither a value that
/// looks like a frame, nor old data in a reused block, is taken for a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileId(pub(super) u64);

/// Why a file cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReadError {
    /// The file has a format that this program does not know.
    Format(u16),
    /// Bytes that had been synced have changed.
    Damaged(String),
}

/// The contents of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) entries: Entries,
    /// Bytes at the end that are not a whole frame. They were never confirmed.
    pub(super) torn_bytes: usize,
}

pub(super) fn encode_header(id: FileId) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(&MAGIC);
    header[4..6].copy_from_slice(&VERSION.to_le_bytes());
    header[8..CHECKED_HEADER_BYTES].copy_from_slice(&id.0.to_le_bytes());
    let checksum = crc32c::crc32c(&header[..CHECKED_HEADER_BYTES]);
    header[CHECKED_HEADER_BYTES..].copy_from_slice(&checksum.to_le_bytes());
    header
}

/// How many bytes an entry takes in a frame.
pub(super) fn entry_bytes(key: &[u8], value: &[u8]) -> u64 {
    (PUT_BYTES + key.len() + value.len()) as u64
}

/// Appends a change to a frame. A `value` of `None` removes the entry. The caller has checked the sizes.
pub(super) fn encode_change(frame: &mut Vec<u8>, space: Space, key: &[u8], value: Option<&[u8]>) {
    let tag = if value.is_some() { PUT } else { FORGET };
    frame.extend([tag, space.0, key.len() as u8]);
    frame.extend(key);
    if let Some(value) = value {
        frame.extend((value.len() as u32).to_le_bytes());
        frame.extend(value);
    }
}

/// Fills in the header of a frame, in the first bytes that were left for it. `offset` is where the frame will begin in the
/// file.
pub(super) fn close_frame(frame: &mut [u8], id: FileId, offset: u64) {
    let (header, payload) = frame.split_at_mut(FRAME_HEADER_BYTES);
    header[..4].copy_from_slice(&FRAME_MAGIC);
    header[4..8].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    header[8..].copy_from_slice(&checksum(payload, id, offset).to_le_bytes());
}

fn checksum(payload: &[u8], id: FileId, offset: u64) -> u32 {
    let mut prefix = [0; 20];
    prefix[..8].copy_from_slice(&id.0.to_le_bytes());
    prefix[8..16].copy_from_slice(&offset.to_le_bytes());
    prefix[16..].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&prefix), payload)
}

/// Reads a whole file.
pub(super) fn read(file: &[u8]) -> Result<Contents, ReadError> {
    let id = read_header(file)?;
    let mut entries = Entries::default();
    let mut offset = HEADER_BYTES;
    while let Some(mut payload) = frame_at(file, offset, id) {
        let next = offset + FRAME_HEADER_BYTES + payload.len();
        while !payload.is_empty() {
            let change = read_change(&mut payload);
            let what = || ReadError::Damaged(format!("the frame at byte {offset} has an unknown content"));
            entries.apply(change.ok_or_else(what)?);
        }
        offset = next;
    }
    if let Some(later) = (offset + 1..file.len()).find(|later| frame_at(file, *later, id).is_some()) {
        let what = format!("the frame at byte {offset} is broken, and a whole one follows at byte {later}");
        return Err(ReadError::Damaged(what));
    }
    Ok(Contents { entries, torn_bytes: file.len() - offset })
}

fn read_header(file: &[u8]) -> Result<FileId, ReadError> {
    let is_whole = |header: &&[u8; HEADER_BYTES]| {
        let (checked, checksum) = header.split_at(CHECKED_HEADER_BYTES);
        checked.starts_with(&MAGIC) && checksum == crc32c::crc32c(checked).to_le_bytes()
    };
    let header = file.first_chunk().filter(is_whole);
    let header = header.ok_or_else(|| ReadError::Damaged("its header is broken".to_owned()))?;
    let [_, _, _, _, low, high, _, _, id @ .., _, _, _, _] = header;
    match u16::from_le_bytes([*low, *high]) {
        VERSION => Ok(FileId(u64::from_le_bytes(*id))),
        version => Err(ReadError::Format(version)),
    }
}

/// The payload of the frame at `offset`, if there is a whole one.
fn frame_at(file: &[u8], offset: usize, id: FileId) -> Option<&[u8]> {
    let mut rest = file.get(offset..)?;
    if take(&mut rest)? != FRAME_MAGIC {
        return None;
    }
    let length = u32::from_le_bytes(take(&mut rest)?);
    let stored_checksum = u32::from_le_bytes(take(&mut rest)?);
    let payload = rest.get(..usize::try_from(length).ok()?)?;
    (checksum(payload, id, offset as u64) == stored_checksum).then_some(payload)
}

fn read_change(payload: &mut &[u8]) -> Option<Change> {
    let [tag, space, key_bytes] = take(payload)?;
    let key = take_slice(payload, usize::from(key_bytes))?.to_vec();
    let value = match tag {
        PUT => {
            let length = u32::from_le_bytes(take(payload)?);
            Some(take_slice(payload, usize::try_from(length).ok()?)?.to_vec())
        }
        FORGET => None,
        _ => return None,
    };
    Some(Change { space: Space(space), key, value })
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

fn take_slice<'a>(bytes: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
}

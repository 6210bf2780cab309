//! The frame: the smallest unit that the log writes and checks. Layout: node/FORMATS.md.

use crate::storage::codec::Cursor;

pub(super) const MAGIC: [u8; 4] = *b"HLOG";
pub(super) const VERSION: u16 = 1;
pub(super) const HEADER_BYTES: usize = 40;
const CRC_AT: std::ops::Range<usize> = 12..16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// The frame's number: from 1, without gaps over all segments.
    pub(super) seq: u64,
    pub(super) group: u64,
    /// All frames up to this number were durable when this frame was written.
    pub(super) synced_seq: u64,
    /// Bytes of payload.
    pub(super) length: usize,
}

/// Why there is no valid frame at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameError {
    /// The file ends here.
    End,
    /// The file has fewer bytes than the frame.
    Short,
    /// The bytes are not a frame.
    Magic,
    /// The frame is damaged.
    Checksum,
    /// The frame is intact, but this program does not know its version.
    Version(u16),
}

impl FrameError {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::End => "the file ends",
            Self::Short => "the file ends within a frame",
            Self::Magic => "no frame begins here",
            Self::Checksum => "the checksum does not match",
            Self::Version(_) => "unknown format version",
        }
    }
}

/// Appends space for a header. [`close`] fills it.
pub(super) fn open(buffer: &mut Vec<u8>) -> usize {
    let start = buffer.len();
    buffer.resize(start + HEADER_BYTES, 0);
    start
}

/// Completes the frame that began at `start` and ends with the buffer.
pub(super) fn close(buffer: &mut [u8], start: usize, seq: u64, group: u64, synced_seq: u64) {
    let frame = &mut buffer[start..];
    let length = (frame.len() - HEADER_BYTES) as u32;
    frame[0..4].copy_from_slice(&MAGIC);
    frame[4..6].copy_from_slice(&VERSION.to_le_bytes());
    frame[6..8].copy_from_slice(&[0; 2]);
    frame[8..12].copy_from_slice(&length.to_le_bytes());
    frame[16..24].copy_from_slice(&seq.to_le_bytes());
    frame[24..32].copy_from_slice(&group.to_le_bytes());
    frame[32..40].copy_from_slice(&synced_seq.to_le_bytes());
    let crc = checksum(frame);
    frame[CRC_AT].copy_from_slice(&crc.to_le_bytes());
}

/// CRC32C of a frame without its checksum field.
fn checksum(frame: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&frame[..CRC_AT.start]), &frame[CRC_AT.end..])
}

/// Checks the frame at the start of `bytes`. Returns its header and payload.
pub(super) fn read(bytes: &[u8]) -> Result<(Header, &[u8]), FrameError> {
    if bytes.is_empty() {
        return Err(FrameError::End);
    }
    let Some(header_bytes) = bytes.first_chunk::<HEADER_BYTES>() else { return Err(FrameError::Short) };
    let (version, crc, header) = parse(header_bytes).ok_or(FrameError::Magic)?;
    let frame = bytes.get(..HEADER_BYTES + header.length).ok_or(FrameError::Short)?;
    if checksum(frame) != crc {
        return Err(FrameError::Checksum);
    }
    if version != VERSION {
        return Err(FrameError::Version(version));
    }
    Ok((header, &frame[HEADER_BYTES..]))
}

/// The header at the start of `bytes`. Does not check the frame.
pub(super) fn peek(bytes: &[u8]) -> Result<(Header, u16), FrameError> {
    let header_bytes = bytes.first_chunk::<HEADER_BYTES>().ok_or(FrameError::Short)?;
    let (version, _, header) = parse(header_bytes).ok_or(FrameError::Magic)?;
    Ok((header, version))
}

fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<(u16, u32, Header)> {
    let mut cursor = Cursor(bytes);
    if cursor.array::<4>()? != MAGIC {
        return None;
    }
    let version = cursor.u16()?;
    cursor.u16()?;
    let length = usize::try_from(cursor.u32()?).ok()?;
    let crc = cursor.u32()?;
    let header = Header { seq: cursor.u64()?, group: cursor.u64()?, synced_seq: cursor.u64()?, length };
    Some((version, crc, header))
}

/// The highest `synced_seq` of all intact frames of any version in `bytes`. Frames up to it had been durable.
pub(super) fn highest_synced_seq(bytes: &[u8]) -> Option<u64> {
    let mut highest = None;
    let mut at = 0;
    while let Some(found) = bytes[at..].windows(MAGIC.len()).position(|window| window == MAGIC) {
        at += found;
        let step = match read(&bytes[at..]) {
            Ok((header, _)) => {
                highest = highest.max(Some(header.synced_seq));
                HEADER_BYTES + header.length
            }
            // Magic, length, checksum and `synced_seq` are at the same offsets in every version.
            Err(FrameError::Version(_)) => {
                highest = highest.max(peek(&bytes[at..]).ok().map(|(header, _)| header.synced_seq));
                MAGIC.len()
            }
            Err(_) => 1,
        };
        at += step;
    }
    highest
}

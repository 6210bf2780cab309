//! Encodes and decodes the blocks of the usage record.

use std::cell::Cell;
use std::io;

use bytes::Bytes;
use zstd::bulk::Compressor;

use super::Numbers;
use crate::storage::codec::Cursor;
use crate::storage::disk::{DiskFile, read_up_to};
use crate::storage::limits::USAGE_BLOCK_BYTES_MAX;

/// The first bytes of a stored block. The last one is the version of the format.
pub(super) const MAGIC: [u8; 4] = *b"HFU\x01";

/// The length of a stored block's head.
pub(super) const HEAD_BYTES: usize = 40;

/// The fastest level of zstd that codes entropy.
const LEVEL: i32 = 1;

/// Consecutive rows.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// The number of the first row. Rows are numbered across the whole usage record.
    first: u64,
    /// No row is later than this, ms.
    at_ms: u64,
    /// The encoded rows. Each begins with its length in 4 bytes.
    rows: Vec<u8>,
    /// For each row, the offset in `rows` at which it ends.
    ends: Vec<u32>,
    /// The bytes that it was read from, so that it is not compressed again.
    stored: Option<Bytes>,
}

/// The head of a stored block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) numbers: Numbers,
    pub(super) at_ms: u64,
    /// The length of the block with its head.
    pub(super) bytes: usize,
    /// The length of the rows without compression.
    rows_bytes: usize,
    /// The CRC32C of the compressed rows.
    body_sum: u32,
}

impl Head {
    /// `None`: the bytes do not begin with an intact head.
    pub(super) fn read(bytes: &[u8]) -> Option<Head> {
        let (head, checksum) = bytes.get(..HEAD_BYTES)?.split_at(HEAD_BYTES - 4);
        let mut cursor = Cursor(head);
        if cursor.array()? != MAGIC || crc32c::crc32c(head).to_le_bytes() != checksum {
            return None;
        }
        let first = cursor.u64()?;
        let at_ms = cursor.u64()?;
        let count = cursor.u32()?;
        let rows_bytes = cursor.u32()? as usize;
        let body_bytes = cursor.u32()? as usize;
        let body_sum = cursor.u32()?;
        let numbers = first..first.checked_add(count.into())?;
        let has_valid_sizes = count > 0 && rows_bytes.max(body_bytes) <= USAGE_BLOCK_BYTES_MAX;
        has_valid_sizes.then_some(Head {
            numbers,
            at_ms,
            bytes: HEAD_BYTES + body_bytes,
            rows_bytes,
            body_sum,
        })
    }
}

impl Block {
    /// An empty block, whose first row will have this number.
    pub fn at(first: u64) -> Block {
        Block { first, ..Block::default() }
    }

    /// As [`Block::at`], with room for a little more than this block has.
    pub(crate) fn with_same_room(&self, first: u64) -> Block {
        let room = |used: usize| used + used / 16;
        let rows = Vec::with_capacity(room(self.rows.len()));
        let ends = Vec::with_capacity(room(self.ends.len()));
        Block { rows, ends, ..Block::at(first) }
    }

    /// The numbers of its rows.
    pub fn numbers(&self) -> Numbers {
        self.first..self.first + self.ends.len() as u64
    }

    /// No row is later than this, ms.
    pub fn at_ms(&self) -> u64 {
        self.at_ms
    }

    /// Its size without compression.
    pub fn bytes(&self) -> usize {
        self.rows.len()
    }

    /// Adds the row that `write` appends.
    pub fn push(&mut self, at_ms: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.rows.len();
        self.rows.extend_from_slice(&[0; 4]);
        write(&mut self.rows);
        let length = (self.rows.len() - start - 4) as u32;
        self.rows[start..start + 4].copy_from_slice(&length.to_le_bytes());
        self.ends.push(self.rows.len() as u32);
        self.at_ms = at_ms;
        self.stored = None;
    }

    /// Those of its rows that are in a range, with their numbers.
    pub fn rows(&self, numbers: Numbers) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        (numbers.start.max(self.first)..numbers.end.min(self.numbers().end)).map(|number| {
            let index = (number - self.first) as usize;
            let start = index.checked_sub(1).map_or(0, |previous| self.ends[previous]) as usize;
            (number, &self.rows[start + 4..self.ends[index] as usize])
        })
    }

    /// A block with those of its rows that are in a range.
    pub fn part(&self, numbers: Numbers) -> Block {
        if numbers.start <= self.first && numbers.end >= self.numbers().end {
            return self.clone();
        }
        let mut part = Block::at(numbers.start.max(self.first));
        for (_, row) in self.rows(numbers) {
            part.push(self.at_ms, |out| out.extend_from_slice(row));
        }
        part
    }

    /// The block as segments store it.
    pub fn encode(&self) -> io::Result<Bytes> {
        if let Some(stored) = &self.stored {
            return Ok(stored.clone());
        }
        let body = compress(&self.rows)?;
        let mut out = Vec::with_capacity(HEAD_BYTES + body.len());
        out.extend_from_slice(&MAGIC);
        for number in [self.first, self.at_ms] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        for number in
            [self.ends.len() as u32, self.rows.len() as u32, body.len() as u32, crc32c::crc32c(&body)]
        {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
        out.extend_from_slice(&body);
        Ok(out.into())
    }

    /// Reads the stored block at an offset. Returns it with its length in the file. `None`: it is damaged.
    pub fn read_at(file: &dyn DiskFile, offset: u64) -> io::Result<Option<(Block, u64)>> {
        let Some(head) = Head::read(&read_up_to(file, offset, HEAD_BYTES)?) else { return Ok(None) };
        Ok(Block::decode(read_up_to(file, offset, head.bytes)?.into())
            .map(|block| (block, head.bytes as u64)))
    }

    /// Reads a stored block. `None`: it is damaged.
    pub fn decode(stored: Bytes) -> Option<Block> {
        let head = Head::read(&stored).filter(|head| head.bytes == stored.len())?;
        let body = Some(&stored[HEAD_BYTES..]).filter(|body| crc32c::crc32c(body) == head.body_sum)?;
        let rows = zstd::bulk::decompress(body, head.rows_bytes).ok()?;
        let mut ends = Vec::new();
        let mut end = 0;
        while end < rows.len() {
            end += 4 + Cursor(&rows[end..]).u32()? as usize;
            ends.push(end as u32);
        }
        let is_whole = end == rows.len();
        let block = Block { first: head.numbers.start, at_ms: head.at_ms, rows, ends, stored: Some(stored) };
        (is_whole && block.numbers() == head.numbers).then_some(block)
    }
}

/// Each thread reuses one zstd compressor, because a new one would allocate memory again.
fn compress(rows: &[u8]) -> io::Result<Vec<u8>> {
    thread_local!(static KEPT: Cell<Option<Compressor<'static>>> = const { Cell::new(None) });
    let mut compressor = KEPT.take().map_or_else(|| Compressor::new(LEVEL), Ok)?;
    let body = compressor.compress(rows)?;
    KEPT.set(Some(compressor));
    Ok(body)
}

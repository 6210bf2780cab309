//! Encodes and decodes the blocks of the usage record.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::FieldError;
use holdfast_proto::usage::FieldSet;

use super::Numbers;
use super::messages::Messages;
use super::table::{RowWriter, Table, View};
use crate::storage::codec::Cursor;
use crate::storage::disk::{DiskFile, read_up_to};
use crate::storage::limits::USAGE_BLOCK_BYTES_MAX;

/// The first bytes of a stored block. The number of its [`Format`] follows.
pub(super) const MAGIC: [u8; 3] = *b"HFU";

/// The length of a stored block's head.
pub(super) const HEAD_BYTES: usize = 40;

/// How a block stores its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// As one protobuf message after the other.
    Messages = 1,
    /// In columns.
    Columns = 2,
}

/// Consecutive rows. A clone shares them.
#[derive(Clone, Debug)]
pub struct Block {
    /// The number of the first row. Rows are numbered across the whole usage record.
    first: u64,
    /// No row is later than this, ms.
    at_ms: u64,
    rows: Rows,
    /// The bytes that it was read from, so that it is not compressed again.
    stored: Option<Bytes>,
}

#[derive(Clone, Debug)]
enum Rows {
    Messages(Arc<Messages>),
    /// Columns in memory, which may take more rows.
    Table(Arc<Table>),
    /// Columns that are decoded only as far as a reader needs them.
    Encoded {
        head: Head,
        body: Bytes,
    },
}

/// The head of a stored block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Head {
    format: Format,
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
        let [version] = cursor.array()?;
        let format =
            [Format::Messages, Format::Columns].into_iter().find(|format| *format as u8 == version)?;
        let first = cursor.u64()?;
        let at_ms = cursor.u64()?;
        let count = cursor.u32()?;
        let rows_bytes = cursor.u32()? as usize;
        let body_bytes = cursor.u32()? as usize;
        let body_sum = cursor.u32()?;
        let numbers = first..first.checked_add(count.into())?;
        let has_valid_sizes = count > 0 && rows_bytes.max(body_bytes) <= USAGE_BLOCK_BYTES_MAX;
        has_valid_sizes.then_some(Head {
            format,
            numbers,
            at_ms,
            bytes: HEAD_BYTES + body_bytes,
            rows_bytes,
            body_sum,
        })
    }
}

impl Default for Block {
    fn default() -> Block {
        Block::at(0)
    }
}

impl Block {
    /// An empty block, whose first row will have this number. That row decides its format.
    pub fn at(first: u64) -> Block {
        Block { first, at_ms: 0, rows: Rows::Table(Arc::default()), stored: None }
    }

    /// As [`Block::at`], with room for a little more than this block has.
    pub(crate) fn with_same_room(&self, first: u64) -> Block {
        let Rows::Table(table) = &self.rows else { return Block::at(first) };
        Block { first, at_ms: 0, rows: Rows::Table(Arc::new(table.with_same_room())), stored: None }
    }

    /// How it stores its rows.
    pub fn format(&self) -> Format {
        if let Rows::Messages(_) = self.rows { Format::Messages } else { Format::Columns }
    }

    fn row_count(&self) -> usize {
        match &self.rows {
            Rows::Messages(messages) => messages.row_count(),
            Rows::Table(table) => table.row_count(),
            Rows::Encoded { head, .. } => (head.numbers.end - head.numbers.start) as usize,
        }
    }

    /// The numbers of its rows.
    pub fn numbers(&self) -> Numbers {
        self.first..self.first + self.row_count() as u64
    }

    /// No row is later than this, ms.
    pub fn at_ms(&self) -> u64 {
        self.at_ms
    }

    /// Its size without compression.
    pub fn bytes(&self) -> usize {
        match &self.rows {
            Rows::Messages(messages) => messages.bytes(),
            Rows::Table(table) => table.bytes(),
            Rows::Encoded { head, .. } => head.rows_bytes,
        }
    }

    /// Adds the row whose fields `write` gives. The block must come from [`Block::at`], and have no messages.
    pub fn push(&mut self, at_ms: u64, write: impl FnOnce(&mut RowWriter<'_>)) {
        let Rows::Table(table) = &mut self.rows else { panic!("this block takes no row in columns") };
        Arc::make_mut(table).push(write);
        self.at_ms = at_ms;
    }

    /// Adds the message that `write` appends. The block must come from [`Block::at`], and have no columns.
    pub fn push_message(&mut self, at_ms: u64, write: impl FnOnce(&mut Vec<u8>)) {
        if self.row_count() == 0 {
            self.rows = Rows::Messages(Arc::default());
        }
        let Rows::Messages(messages) = &mut self.rows else { panic!("this block takes no message") };
        Arc::make_mut(messages).push(write);
        self.at_ms = at_ms;
    }

    /// A table that has at least these fields.
    fn read_table(&self, fields: FieldSet) -> Result<Arc<Table>, FieldError> {
        let table = match &self.rows {
            Rows::Messages(messages) => messages.to_table(fields).map(Arc::new),
            Rows::Table(table) => Some(Arc::clone(table)),
            Rows::Encoded { body, .. } => Table::decode(body, fields).map(Arc::new),
        };
        let problem =
            || format!("cannot be read: the block that begins with row {} is malformed", self.first);
        table
            .filter(|table| table.row_count() == self.row_count())
            .ok_or_else(|| FieldError::new("row", problem()))
    }

    /// These fields of its rows.
    pub fn view(&self, fields: FieldSet) -> Result<View, FieldError> {
        Ok(View::new(self.read_table(fields)?, self.first, fields))
    }

    /// Several views, for which the block is decoded once.
    pub fn views<const N: usize>(&self, fields: [FieldSet; N]) -> Result<[View; N], FieldError> {
        let table = self.read_table(fields.into_iter().collect())?;
        Ok(fields.map(|fields| View::new(Arc::clone(&table), self.first, fields)))
    }

    /// Reads rows as messages that have at least these fields.
    pub fn read_rows(&self, fields: FieldSet) -> Result<RowMessages, FieldError> {
        Ok(RowMessages(match &self.rows {
            Rows::Messages(messages) => {
                RowSource::Stored { messages: Arc::clone(messages), first: self.first }
            }
            _ => RowSource::Rebuilt { view: self.view(fields)?, row: Vec::new() },
        }))
    }

    /// A block with those of its rows that are in a range.
    pub fn part(&self, numbers: Numbers) -> io::Result<Block> {
        let own = self.numbers();
        let first = numbers.start.clamp(own.start, own.end);
        let indexes = (first - own.start) as usize..(numbers.end.clamp(first, own.end) - own.start) as usize;
        let rows = match &self.rows {
            _ if indexes.len() == self.row_count() => return Ok(self.clone()),
            Rows::Messages(messages) => Rows::Messages(Arc::new(messages.part(indexes))),
            _ => {
                let mut table = self.read_table(FieldSet::ALL).map_err(io::Error::other)?;
                Arc::make_mut(&mut table).keep_rows(indexes);
                Rows::Table(table)
            }
        };
        Ok(Block { first, at_ms: self.at_ms, rows, stored: None })
    }

    /// The block as segments store it.
    pub fn encode(&self) -> io::Result<Bytes> {
        if let Some(stored) = &self.stored {
            return Ok(stored.clone());
        }
        let body = match &self.rows {
            Rows::Messages(messages) => messages.encode()?.into(),
            Rows::Table(table) => table.encode()?.into(),
            Rows::Encoded { body, .. } => body.clone(),
        };
        let mut out = Vec::with_capacity(HEAD_BYTES + body.len());
        out.extend_from_slice(&MAGIC);
        out.push(self.format() as u8);
        for number in [self.first, self.at_ms] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        for number in [self.row_count() as u32, self.bytes() as u32, body.len() as u32, crc32c::crc32c(&body)]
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
        let body = Some(stored.slice(HEAD_BYTES..)).filter(|body| crc32c::crc32c(body) == head.body_sum)?;
        let rows = match head.format {
            Format::Messages => Rows::Messages(Arc::new(Messages::decode(&body, head.rows_bytes)?)),
            Format::Columns => Rows::Encoded { head: head.clone(), body },
        };
        let block = Block { first: head.numbers.start, at_ms: head.at_ms, rows, stored: Some(stored) };
        (block.numbers() == head.numbers).then_some(block)
    }
}

/// The rows of a block as protobuf messages.
pub struct RowMessages(RowSource);

enum RowSource {
    Stored { messages: Arc<Messages>, first: u64 },
    Rebuilt { view: View, row: Vec<u8> },
}

impl RowMessages {
    /// The row with this number, which the block must have.
    pub fn get(&mut self, number: u64) -> &[u8] {
        match &mut self.0 {
            RowSource::Stored { messages, first } => messages.row((number - *first) as usize),
            RowSource::Rebuilt { view, row } => view.encode_row(number, row),
        }
    }
}

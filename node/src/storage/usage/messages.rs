//! The rows of a block of version 1: one protobuf message after the other. Nodes write it until the rules allow columns. Readers get
//! such rows as a table too.

use std::io;
use std::ops::Range;

use holdfast_proto::usage::FieldSet;

use super::compression::{compress, decompress};
use super::table::Table;
use crate::storage::codec::Cursor;

#[derive(Clone, Debug, Default)]
pub(super) struct Messages {
    /// Each row begins with its length in 4 bytes.
    bytes: Vec<u8>,
    /// For each row, the offset in `bytes` at which it ends.
    ends: Vec<u32>,
}

impl Messages {
    pub(super) fn row_count(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Adds the row that `write` appends.
    pub(super) fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
        write(&mut self.bytes);
        let length = (self.bytes.len() - start - 4) as u32;
        self.bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
        self.ends.push(self.bytes.len() as u32);
    }

    pub(super) fn row(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |previous| self.ends[previous]) as usize;
        &self.bytes[start + 4..self.ends[index] as usize]
    }

    pub(super) fn part(&self, indexes: Range<usize>) -> Messages {
        let mut part = Messages::default();
        for index in indexes {
            part.push(|out| out.extend_from_slice(self.row(index)));
        }
        part
    }

    /// `None`: a row is malformed.
    pub(super) fn to_table(&self, fields: FieldSet) -> Option<Table> {
        let mut table = Table::default();
        for index in 0..self.row_count() {
            table.push_encoded(self.row(index), fields)?;
        }
        Some(table)
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        compress(&self.bytes)
    }

    /// `None`: the body is damaged.
    pub(super) fn decode(body: &[u8], plain_bytes: usize) -> Option<Messages> {
        let bytes = decompress(body, plain_bytes).ok()?;
        let mut ends = Vec::new();
        let mut end = 0;
        while end < bytes.len() {
            end += 4 + Cursor(&bytes[end..]).u32()? as usize;
            ends.push(end as u32);
        }
        (end == bytes.len()).then_some(Messages { bytes, ends })
    }
}

//! The rows of the usage record in a backup file: stored blocks and marks of gaps, from the end of the snapshot to the end of the file.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::error::BackupError;
use crate::storage::DiskFile;
use crate::storage::codec::Cursor;
use crate::storage::disk::read_up_to;
use crate::storage::usage::{Block, DaySums, Numbers};
use crate::usage::UsageRecord;

/// The first bytes of the mark of a gap. The last one is the version of the format.
const GAP_MAGIC: [u8; 4] = *b"HFG\x01";
const GAP_BYTES: usize = 24;

/// Consecutive rows, which a member has or lacks.
pub(super) enum Piece {
    Rows(Block),
    Gap(Numbers),
}

impl Piece {
    /// Takes the first rows of a range from a record. Damage is found only by reading, so any piece may be a gap.
    pub(super) fn take(record: &UsageRecord, left: &mut Numbers) -> io::Result<Option<Piece>> {
        while !left.is_empty() {
            let piece = match (record.block(left.start)?, record.kept().start) {
                (Some(block), _) => Piece::Rows(block.part(left.clone())?),
                // Retention has removed them meanwhile.
                (None, first) if left.start < first => Piece::Gap(left.start..first.min(left.end)),
                (None, _) => {
                    match record.missing(left.clone()).into_iter().find(|gap| gap.start == left.start) {
                        Some(gap) => Piece::Gap(gap),
                        // Another member has just sent them.
                        None => continue,
                    }
                }
            };
            left.start = piece.numbers().end;
            return Ok(Some(piece));
        }
        Ok(None)
    }

    pub(super) fn numbers(&self) -> Numbers {
        match self {
            Piece::Rows(block) => block.numbers(),
            Piece::Gap(numbers) => numbers.clone(),
        }
    }

    pub(super) fn encode(&self) -> io::Result<Bytes> {
        let gap = match self {
            Piece::Rows(block) => return block.encode(),
            Piece::Gap(gap) => gap,
        };
        let mut mark = [&GAP_MAGIC[..], &gap.start.to_le_bytes(), &gap.end.to_le_bytes()].concat();
        mark.extend(crc32c::crc32c(&mark).to_le_bytes());
        Ok(mark.into())
    }

    /// Returns it with its length in the file. `None`: it is damaged.
    fn read_at(file: &dyn DiskFile, offset: u64) -> io::Result<Option<(Piece, u64)>> {
        let mark = read_up_to(file, offset, GAP_BYTES)?;
        let gap =
            mark.strip_prefix(&GAP_MAGIC).map(Cursor).and_then(|mut rest| Some(rest.u64()?..rest.u64()?));
        match gap.filter(|gap| !gap.is_empty()).map(Piece::Gap) {
            Some(gap) => Ok((gap.encode()? == mark).then_some((gap, GAP_BYTES as u64))),
            None => Ok(Block::read_at(file, offset)?.map(|(block, bytes)| (Piece::Rows(block), bytes))),
        }
    }
}

/// Reads the blocks one after the other. It ends without an error only if the file has or marks exactly the rows that its head names.
#[derive(Clone)]
pub(super) struct Blocks {
    pub(super) file: Arc<dyn DiskFile>,
    /// The file's path, for errors.
    pub(super) name: String,
    /// Where the next block begins, bytes.
    pub(super) offset: u64,
    /// The rows that are left.
    pub(super) numbers: Numbers,
}

impl Blocks {
    /// The next of the daily sums, which come before all rows; `None` after the last ones.
    pub(super) fn next_day_sums(&mut self) -> io::Result<Option<DaySums>> {
        let sums = DaySums::read_at(self.file.as_ref(), self.offset)?;
        self.offset += sums.as_ref().map_or(0, |sums| sums.head.bytes as u64);
        Ok(sums)
    }

    /// The next piece; `None` after the last one.
    pub(super) fn next(&mut self) -> Result<Option<Piece>, BackupError> {
        let Numbers { start, end } = self.numbers;
        let what = match (start == end, self.offset >= self.file.size()?) {
            (true, true) => return Ok(None),
            (true, false) => "bytes follow its last row".to_owned(),
            (false, true) => format!("the file ends before row {start} of the usage record"),
            (false, false) => match Piece::read_at(self.file.as_ref(), self.offset)? {
                Some((block, bytes)) if block.numbers().start == start && block.numbers().end <= end => {
                    self.offset += bytes;
                    self.numbers.start = block.numbers().end;
                    return Ok(Some(block));
                }
                _ => format!("the block with row {start} of the usage record is not intact"),
            },
        };
        Err(BackupError::Damaged { file: self.name.clone(), offset: self.offset, what })
    }

    /// Reads all blocks. Returns the gaps.
    pub(super) fn check(mut self) -> Result<Vec<Numbers>, BackupError> {
        let mut gaps: Vec<Numbers> = Vec::new();
        while self.next_day_sums()?.is_some() {}
        while let Some(piece) = self.next()? {
            match (piece, gaps.last_mut()) {
                (Piece::Gap(gap), Some(last)) if last.end == gap.start => last.end = gap.end,
                (Piece::Gap(gap), _) => gaps.push(gap),
                (Piece::Rows(_), _) => {}
            }
        }
        Ok(gaps)
    }
}

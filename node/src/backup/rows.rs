//! The rows of the usage record in a backup file: stored blocks, from the end of the snapshot to the end of the file.

use std::sync::Arc;

use super::error::BackupError;
use crate::storage::DiskFile;
use crate::storage::usage::{Block, Numbers};

/// Reads the blocks one after the other. It ends without an error only if the file has exactly the rows that its head names.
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
    /// The next block; `None` after the last one.
    pub(super) fn next(&mut self) -> Result<Option<Block>, BackupError> {
        let Numbers { start, end } = self.numbers;
        let what = match (start == end, self.offset >= self.file.size()?) {
            (true, true) => return Ok(None),
            (true, false) => "bytes follow its last row".to_owned(),
            (false, true) => format!("the file ends before row {start} of the usage record"),
            (false, false) => match Block::read_at(self.file.as_ref(), self.offset)? {
                Some((block, bytes)) if block.numbers().start == start && block.numbers().end <= end => {
                    (self.offset, self.numbers.start) = (self.offset + bytes, block.numbers().end);
                    return Ok(Some(block));
                }
                _ => format!("the block with row {start} of the usage record is not intact"),
            },
        };
        Err(BackupError::Damaged { file: self.name.clone(), offset: self.offset, what })
    }

    /// Reads all blocks.
    pub(super) fn check(mut self) -> Result<(), BackupError> {
        while self.next()?.is_some() {}
        Ok(())
    }
}

//! One segment of the usage record. This module names the file, finds its blocks, and tracks which rows are damaged.

use std::io;

use super::block::{HEAD_BYTES, Head, MAGIC};
use super::{Numbers, without};
use crate::storage::disk::{DiskFile, read_up_to};
use crate::storage::limits::USAGE_BLOCK_BYTES_MAX;

/// The directory of the segments.
pub(super) const DIR: &str = "usage";

/// What is known of a segment.
#[derive(Debug)]
pub(super) struct Segment {
    /// Makes its name unique.
    pub(super) serial: u64,
    pub(super) numbers: Numbers,
    /// Whether blocks are still appended.
    pub(super) is_open: bool,
    pub(super) bytes: u64,
    /// Its blocks with their offsets; `None` until the first read.
    pub(super) blocks: Option<Vec<(u64, Head)>>,
    /// Rows that cannot be read.
    pub(super) damaged: Vec<Numbers>,
}

impl Segment {
    pub(super) fn new(serial: u64, numbers: Numbers, is_open: bool) -> Segment {
        Segment { serial, numbers, is_open, bytes: 0, blocks: None, damaged: Vec::new() }
    }

    /// The segment with this file name. An open one does not say where it ends.
    pub(super) fn from_file_name(name: &str) -> Option<Segment> {
        let segment = match name.split('.').collect::<Vec<_>>()[..] {
            [first, serial, "open"] => {
                Segment::new(serial.parse().ok()?, first.parse().ok().map(|first| first..first)?, true)
            }
            [numbers, serial, "rows"] => {
                let (first, last) = numbers.split_once('-')?;
                Segment::new(
                    serial.parse().ok()?,
                    first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?,
                    false,
                )
            }
            _ => return None,
        };
        (segment.path() == format!("{DIR}/{name}")).then_some(segment)
    }

    pub(super) fn path(&self) -> String {
        let Segment { serial, numbers: Numbers { start, end }, .. } = self;
        if self.is_open {
            format!("{DIR}/{start:020}.{serial}.open")
        } else {
            format!("{DIR}/{start:020}-{:020}.{serial}.rows", end - 1)
        }
    }

    /// The rows that it has, as far as is known.
    pub(super) fn intact_rows(&self) -> Vec<Numbers> {
        without(self.numbers.clone(), self.damaged.iter().cloned())
    }

    pub(super) fn has(&self, number: u64) -> bool {
        self.numbers.contains(&number) && !self.damaged.iter().any(|damaged| damaged.contains(&number))
    }

    /// Takes what [`find_blocks`] has found.
    pub(super) fn set_blocks(&mut self, blocks: Vec<(u64, Head)>) {
        for lost in without(self.numbers.clone(), blocks.iter().map(|(_, head)| head.numbers.clone())) {
            self.note_damage(lost);
        }
        self.blocks = Some(blocks);
    }

    pub(super) fn note_damage(&mut self, numbers: Numbers) {
        let file = self.path();
        let first = numbers.start;
        let last = numbers.end - 1;
        tracing::warn!(
            file,
            first,
            last,
            "rows of the usage record are damaged; this node copies them from another node"
        );
        self.damaged.push(numbers);
    }
}

/// The blocks of a file whose heads are intact, with their offsets. After damage it searches for the next head.
pub(super) fn find_blocks(file: &dyn DiskFile) -> io::Result<Vec<(u64, Head)>> {
    let size = file.size()?;
    let mut offset = 0;
    let mut blocks = Vec::new();
    while offset < size {
        match Head::read(&read_up_to(file, offset, HEAD_BYTES)?) {
            Some(head) if offset + head.bytes as u64 <= size => {
                let bytes = head.bytes as u64;
                blocks.push((offset, head));
                offset += bytes;
            }
            _ => {
                let rest =
                    read_up_to(file, offset + 1, (size - offset).min(USAGE_BLOCK_BYTES_MAX as u64) as usize)?;
                let found = rest.windows(MAGIC.len()).position(|bytes| bytes == MAGIC);
                offset += 1 + found.unwrap_or(rest.len().saturating_sub(MAGIC.len())) as u64;
            }
        }
    }
    Ok(blocks)
}

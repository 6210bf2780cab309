//! The files of the usage record: segments with compressed blocks of rows, and an index that can be rebuilt from them.
//! node/FORMATS.md describes the bytes.
//!
//! A row never changes, and is the same on every member. So segments may overlap, and whatever is lost or damaged is simply a range
//! of numbers that this member lacks.

mod block;
mod compression;
mod day_sums;
mod index;
mod index_files;
mod messages;
mod ranges;
mod segment;
mod segments;
mod table;

pub use block::{Block, Format, RowMessages};
pub use day_sums::{DaySumFiles, DaySums, SumsHead};
pub use index::{Tree, UsageIndex};
pub use ranges::{Numbers, overlap, without};
pub(crate) use segments::intact_blocks;
pub use segments::{Appender, SegmentBounds, Segments};
pub use table::{Cell, Groups, RowWriter, View};

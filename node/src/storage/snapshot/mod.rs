//! Snapshot files: a header, blocks of records with checksums, and an end with totals and a checksum of the whole file.
//!
//! A snapshot gets its final name after all of it is durable. So a file with such a name is never incomplete, unless it was
//! damaged later. Layout: node/FORMATS.md.

mod error;
mod format;
mod reader;
mod receiver;
mod store;
mod writer;

pub use error::SnapshotError;
pub use format::SnapshotMeta;
pub use reader::SnapshotReader;
pub use receiver::SnapshotReceiver;
pub use store::{SnapshotFile, SnapshotStore};
pub use writer::SnapshotWriter;

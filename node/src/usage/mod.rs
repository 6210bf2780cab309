//! This node's copy of the usage record. The book produces the rows when it applies log entries.
//! docs/reference/usage-record.md has the rules.
//!
//! # Architecture invariants
//!
//! - The record gets the rows of an entry before anybody can see the book after it.
//! - A row is never dropped. If too many wait for the disk, apply waits.
//! - Rows are synced before the node publishes a snapshot that covers them. Later rows come again from the log after a crash.
//! - Rows that are removed before their time are first added to durable daily sums, if the disk has room for these.
//! - A reader gets all rows that it asks for, or an error. Only gaps that an admin has accepted are passed.
//! - No reader holds a lock that apply needs while it reads a file.

mod block_sums;
mod day_sums;
mod index;
mod read;
mod record;
mod report;
mod scan;
mod sums;
mod upkeep;
mod verify;

pub use index::{Indexer, Needle};
pub use read::{Reader, RowStamp, RowsError};
pub use record::{Retention, UsageRecord};
pub use report::{Grouping, Lines};
pub use scan::Scan;
pub(crate) use upkeep::{blocks_to_copy, day_sums_to_copy};
pub use verify::Verifier;

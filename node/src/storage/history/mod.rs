//! The history index: ended reservations, events and statements that are no longer in the book.
//!
//! It is an archive of the time before the usage record, and is removed when its newest record is too old. It takes records only
//! while the node replays log entries from that time.
//!
//! The index is stored in sled, which may lose or damage data. So no decision uses it. A damaged index is dropped, and gets only
//! what the log still has. The index always knows from which revision on it is complete.
//!
//! # When sled panics
//!
//! The node is built with `panic = "abort"`, so a panic inside sled ends the process. The node then recovers at its next
//! start. A marker file exists while the index is opened and checked. A panic hook writes another marker if the panicking
//! thread was inside the index. A start that finds one of them drops the index and creates a new one. In tests panics
//! unwind: the index catches them and is replaced at once.

mod archive;
mod guard;
mod index;
mod keys;
mod record;

pub use archive::{HistoryArchive, HistoryBatch, HistoryConfig, HistoryPage};
pub use guard::HistoryError;
pub(super) use index::Paths;
pub use record::{HistoryId, HistoryRecord};

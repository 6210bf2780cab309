//! The history index: ended reservations, events and statements that are no longer in the book.
//!
//! It is written only under rules versions before the usage record. From then on it is an archive, which is removed when its newest
//! record is too old.
//!
//! The index is stored in sled, which may lose or damage data. So the index never holds the
//! only copy of important data, and no decision uses it. Its own thread writes it after apply. An error, a panic or a full queue
//! may lose history, but never stops the node. The index always knows from which revision on it is complete.
//!
//! # When records are lost
//!
//! Records are missing after the index was dropped, after it fell behind, and after a snapshot replaced the book. The
//! index then reads the reservations and events that the book still remembers, and the book says from which revision on
//! they are complete. Statements do not contain the revision that archived them, so the book cannot give them: they are
//! complete from a later revision on, which the index stores separately. Entries that are still in the log come again
//! when the node replays it.
//!
//! # When sled panics
//!
//! The node is built with `panic = "abort"`, so a panic inside sled ends the process. The node then recovers at its next
//! start. A marker file exists while the index is opened and checked. A panic hook writes another marker if the panicking
//! thread was inside the index. A start that finds one of them drops the index and creates a new one. In tests panics
//! unwind: the index catches them and is replaced at once.

mod guard;
mod index;
mod keys;
mod pace;
mod record;
mod thread;
mod writer;

pub use guard::HistoryError;
pub(super) use index::Paths;
pub use record::{HistoryId, HistoryRecord};
pub use thread::{
    HistoryBatch, HistoryConfig, HistoryFeed, HistoryPage, HistoryReader, HistoryThread, MakeBatch,
    RETAINED_NUMBER, RetainedPart, TakeRetained, TellRetained, spawn_history,
};

//! Tests that need the inside of the book.

mod amounts;
mod bounded;
mod corruption;
pub(super) mod crowd;

//! Tests that need the inside of the book.

mod amounts;
mod bounded;
mod children;
mod corruption;
pub(super) mod crowd;

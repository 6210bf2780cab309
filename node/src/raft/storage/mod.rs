//! openraft's storage traits, on the node's log and its replica of the book.

#[cfg(test)]
mod suite;

pub(super) mod log_store;
pub(super) mod purge;
pub(super) mod state_machine;
pub(crate) mod sync;

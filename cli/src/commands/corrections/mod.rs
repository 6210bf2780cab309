//! Commands by which an operator decides on usage, or changes an account by hand.

pub mod adjust;
pub mod disputed;
pub mod unknown;

/// Calls that a command on many entries has under way. They share log entries, and leave room for other clients.
const CALLS_AT_ONCE: usize = 64;

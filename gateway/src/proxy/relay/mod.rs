//! One attempt at one upstream, and the reply to the caller.

pub(super) mod attempt;
mod failure;
mod media;
pub(super) mod outcome;
pub(super) mod outgoing;
pub(super) mod reply;
pub(super) mod stream;
mod upstream_errors;

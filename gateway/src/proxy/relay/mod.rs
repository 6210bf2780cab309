//! Sends a request once to one upstream, and passes the response on to the caller. `dispatch` decides whether another
//! attempt follows.

pub(super) mod attempt;
mod failure;
mod media;
pub(super) mod outcome;
pub(super) mod outgoing;
pub(super) mod reply;
pub(super) mod stream;
mod upstream_errors;

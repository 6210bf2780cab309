//! What a request holds, and what it has used.

pub(super) mod batch_hold;
pub(super) mod hold;
mod media;
pub(super) mod tally;
pub(super) mod trail;

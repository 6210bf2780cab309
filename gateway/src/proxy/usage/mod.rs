//! The accounting of a forwarded request: its hold, and the tokens and money that it has really used.

pub(super) mod batch_hold;
pub(super) mod hold;
mod media;
pub(super) mod stream_charge;
pub(super) mod tally;
pub(super) mod trail;

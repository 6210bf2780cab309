//! The batched streams, which carry many commands in one message.

mod batch;
pub(super) mod fast;
mod groups;
mod quota_lines;
mod starts;
mod wire;

//! The batched streams, which carry many commands in one message.

mod batch;
pub(super) mod fast;
mod groups;
mod quotas;
mod starts;
mod wire;

//! How calls reach a member: the choice of the member, its connection, and its batched stream.

pub(crate) mod dial;
pub(crate) mod link;
pub(crate) mod peer;
pub(crate) mod router;
pub(crate) mod unary;

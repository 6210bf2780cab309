//! Calls between members: their transport, their addresses, and who was heard.

pub(crate) mod addresses;
pub mod grpc;
pub(crate) mod heard;
pub(crate) mod member;
pub mod transport;

//! Calls between cluster members: the transport, the members' addresses, and when each member was last heard from.

pub(crate) mod addresses;
pub mod grpc;
pub(crate) mod heard;
pub(crate) mod member;
pub(crate) mod round_trips;
pub mod transport;

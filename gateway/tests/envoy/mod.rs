//! Tests of the gateway's port for Envoy, with a real node.

mod at_once;
pub mod client;
pub mod holds;
mod limits;
mod neighbours;
mod outages;
pub mod reports;
mod shards;
mod traffic;

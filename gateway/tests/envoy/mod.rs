//! Tests of the gateway's port for Envoy, with a real node.

pub mod asking;
mod at_once;
mod limits;
mod neighbours;
mod outages;
mod reports;
mod shards;
mod traffic;

//! Tests of the gateway's port for Envoy, with a real node.

mod asking;
mod limits;
mod outages;
mod reports;
mod shards;
mod traffic;

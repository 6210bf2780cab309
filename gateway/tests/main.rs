//! Tests of the gateway. They are one program, so that their shared code is compiled once.
#![allow(clippy::unwrap_used)]

mod client;
#[path = "../../node/tests/api/cluster.rs"]
#[allow(dead_code)]
mod cluster;
mod config;
mod door;
mod envoy;
#[path = "../../node/tests/api/held_port.rs"]
mod held_port;
mod relay;
mod shares;
mod stand_in;
mod world;

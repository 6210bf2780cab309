//! Tests of the gateway. They are one program, so that their shared code is compiled once.
#![allow(clippy::unwrap_used)]

mod admin;
mod admission;
mod agents;
mod api;
mod capacity;
mod client;
#[path = "../../node/tests/api/cluster.rs"]
#[allow(dead_code)]
mod cluster;
mod config;
mod cost;
mod envoy;
mod faults;
mod floors;
mod http;
mod labels;
mod limiter;
mod media;
mod models;
mod people;
mod proxy;
mod record;
mod relay;
mod running;
mod shares;
mod stand_in;
mod world;

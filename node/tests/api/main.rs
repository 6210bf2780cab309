//! Tests of nodes in this process through their ports: every service call, wrong input, start and stop.
#![allow(clippy::unwrap_used)]

mod access;
mod adjusting;
mod backup;
mod bad_input;
mod bad_operations;
mod client;
mod cluster;
mod credentials;
mod events;
mod fast;
mod held_port;
mod history;
mod lifecycle;
mod limits;
mod lists;
mod members;
mod neighbours;
mod quota_lines;
mod refusals;
mod reservations;
mod services;
mod stopping;
mod stream;
mod tls;
mod usage;
mod webhooks;

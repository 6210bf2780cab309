//! Tests of nodes in this process through their ports: every service call, wrong input, configuration, start and stop.
#![allow(clippy::unwrap_used)]

mod access;
mod bad_input;
mod bad_operations;
mod calls;
mod client;
mod cluster;
mod config;
mod http;
mod labels;
mod lifecycle;
mod limits;
mod neighbours;
mod next_attempt;
mod other_names;
mod rates;
mod refusals;
mod stopping;
mod streams;
mod tls;

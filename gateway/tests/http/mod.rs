//! Tests of the HTTP port: its connections and paths, and who may use them.

mod access;
mod callers;
mod clocks;
mod connections;
mod ids;
mod paths;
mod tls;

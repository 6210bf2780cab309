//! Tests of messages and stored records. They are one program, so that their shared code is compiled once.
#![allow(clippy::unwrap_used)]

mod errors_doc;
mod fast;
mod golden_bytes;
mod golden_records;
mod hot_commands;
mod long_log;
mod round_trip;
mod support;
mod tables;
mod usage;

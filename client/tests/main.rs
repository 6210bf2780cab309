//! Tests of the client crate. They are one program, so that their shared code is compiled once.
#![allow(clippy::unwrap_used)]

mod admin_calls;
mod backups;
mod by_id;
mod cases;
mod fairness;
mod floors;
mod following_events;
mod layer;
#[cfg(feature = "test-util")]
mod limiter;
mod reserving;
mod scheduling;
mod silent_leader;
mod streams;
mod support;
#[cfg(feature = "test-util")]
mod waiting;

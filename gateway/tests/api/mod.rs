//! Tests of the JSON API.

mod console;
pub mod on_shards;
pub mod reservations;
pub mod schemas;
mod usage;

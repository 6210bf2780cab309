//! Tests of the JSON API.

pub mod on_shards;
pub mod reservations;
pub mod schemas;
mod usage;

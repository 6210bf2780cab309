//! Tests of the JSON API.

mod console;
mod console_types;
mod ladder;
mod lists;
pub mod on_shards;
mod outages;
pub mod reservations;
pub mod schemas;
mod usage;

//! Runs golden scripts.

mod labels;
pub mod run;
mod script;
mod shards;
mod show;
mod time;
mod traffic;

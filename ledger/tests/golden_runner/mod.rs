//! Runs golden scripts.

mod labels;
#[path = "../model/reverse/recorded.rs"]
mod recorded;
mod registry;
pub mod run;
mod script;
mod shards;
mod show;
mod time;
mod traffic;

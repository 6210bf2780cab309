//! Runs golden scripts.

mod labels;
#[path = "../model/reverse/recorded.rs"]
mod recorded;
pub mod run;
mod script;
mod shards;
mod show;
mod time;
mod traffic;

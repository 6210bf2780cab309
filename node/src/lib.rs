//! One member of a Holdfast cluster: propose, Raft, durable storage, timers, services.

mod api;
mod audit;
pub mod backup;
pub mod calendar;
pub mod clock;
pub mod config;
pub mod events;
pub mod failpoints;
mod guards;
pub mod history;
pub mod http;
pub mod limits;
mod membership;
pub mod metrics;
mod moved;
pub mod peers;
pub mod propose;
pub mod raft;
pub mod recording;
pub mod replica;
pub mod serve;
mod signer;
pub mod storage;
pub mod testing;
mod timers;
pub mod usage;
mod webhooks;

#[doc(hidden)]
pub use crate::moved::root::*;

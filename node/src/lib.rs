//! One member of a Holdfast cluster: propose, Raft, durable storage, timers, services.
//!
//! # Floors
//!
//! A module imports only from the floors below its own. `tests/architecture/floors.rs` checks this.
//!
//! | floor | |
//! | --- | --- |
//! | [`serve`] | the process: makes the parts, starts and stops them |
//! | `api` | the client port |
//! | [`backup`], `webhooks`, [`testing`] | what needs a whole member; simulated machines, whose disk the tests of any floor may use |
//! | [`start`] | starts Raft, then the tasks |
//! | [`membership`], `tasks`, `on_tokio` | changes of the members; background work; the types of a real process |
//! | [`handle`] | what callers can ask of a running member |
//! | [`propose`] | commands become log entries |
//! | [`raft`] | the adapter for openraft |
//! | `guards` | full, copied and rolled-back disks; books that diverge |
//! | [`peers`], `audit`, [`events`], [`history`], [`recording`] | calls between members; readers of the book and of its effects |
//! | [`config`], [`replica`] | what operators set; entries are applied to the book |
//! | [`clock`], `signer`, [`usage`] | the ledger's time; the member's key; the usage record |
//! | [`storage`], [`calendar`], [`http`], [`metrics`] | files; epochs; the HTTP port; figures |
//! | [`limits`], [`failpoints`] | fixed maxima and timeouts; places where a test can stop the node |

mod api;
mod audit;
pub mod backup;
pub mod calendar;
pub mod clock;
pub mod config;
pub mod events;
pub mod failpoints;
mod guards;
pub mod handle;
pub mod history;
pub mod http;
pub mod limits;
pub mod membership;
pub mod metrics;
mod moved;
mod on_tokio;
pub mod peers;
pub mod propose;
pub mod raft;
pub mod recording;
pub mod replica;
pub mod serve;
mod signer;
pub mod start;
pub mod storage;
mod tasks;
pub mod testing;
pub mod usage;
mod webhooks;

#[doc(hidden)]
pub use crate::moved::root::*;

//! Admits the requests of a gateway, also through crashes and outages.
//!
//! A [`Limiter`] writes each request to a journal on disk before it runs. So every request is settled exactly once, even if the
//! process is killed or the ledger is away at its end. While the ledger is unreachable, the plan's `on_unavailable` decides: the
//! `Limiter` refuses requests, admits them from its emergency shards, or lets them pass uncounted.
//!
//! ```no_run
//! use holdfast_client::{Amounts, Client, Limiter, LimiterOptions, Request, Unit};
//!
//! # async fn run(key: String) -> Result<(), Box<dyn std::error::Error>> {
//! let nodes = Client::builder(["127.0.0.1:8081"]).token(key);
//! let limiter = Limiter::open(nodes, LimiterOptions::new("search-1", "/var/lib/search/limiter")).await?;
//!
//! let admitted = limiter.admit(Request::new("acme", "chat.generate").tokens(600)).await?;
//! let used = 212; // do the work here
//! admitted.settle(Amounts::NONE.with(Unit::Tokens, used)).await;
//!
//! limiter.close().await;
//! # Ok(())
//! # }
//! ```

mod admitted;
// `engine` is public only for Holdfast's own gateway, and `memory` for tests.
#[doc(hidden)]
pub mod engine;
mod limiter;
#[cfg(feature = "test-util")]
#[doc(hidden)]
pub mod memory;
mod options;
mod request;
mod state;
mod task;

pub use admitted::Admitted;
pub use engine::receipts::{NoReceipts, OperationReceipts};
pub use limiter::Limiter;
pub use options::{LimiterError, LimiterOptions};

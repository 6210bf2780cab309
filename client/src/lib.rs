//! Rate limits and budgets for your gateway or service, from a Holdfast cluster.
//!
//! A request *reserves* its estimated cost on all its limits at once, and is *settled* with its real usage exactly once. This example
//! needs no cluster:
//!
//! ```
//! use holdfast_client::{Limiter, Request, Usage};
//!
//! const PLAN: &str = "
//! schema: admissionBudget.v1
//! currency: USD
//! routes: [{ name: chat }]
//! limits:
//!   budget: { scope: tenant, unit: micros, period: { limit: 1 USD, every: month } }
//! prices:
//!   models: { large: { input: 2 USD, output: 10 USD } } # for a million tokens
//! ";
//!
//! # #[cfg(not(feature = "test-util"))] fn main() {}
//! # #[cfg(feature = "test-util")]
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let limiter = Limiter::in_memory(PLAN).await?; // in production: `Limiter::open`
//!     let chat = || Request::new("acme", "chat").model("large").estimate(50_000, 50_000);
//!
//!     let admitted = limiter.admit(chat()).await?; // holds 0.60 USD
//!     assert!(limiter.admit(chat()).await.is_err()); // so a second one does not fit
//!
//!     admitted.meter().record(Usage::new("large", 50_000, 1_000));
//!     admitted.finish().await; // books 0.11 USD, and frees the rest
//!     assert_eq!(limiter.client().quota("acme", None).await?.lines[0].used, 110_000);
//!     Ok(())
//! }
//! ```
//!
//! The crate needs Rust 1.100 or later and Tokio. It is not published, so add it by its path. Only `in_memory` needs the feature
//! `test-util`, so a real program turns that on under `[dev-dependencies]`.
//!
//! ```toml
//! holdfast-client = { path = "../holdfast/client", features = ["test-util"] }
//! ```
//!
//! # Test a handler
//!
//! With Tokio's clock paused, the test does not wait for the next day:
//!
//! ```
//! use axum::http::HeaderMap;
//! use axum::response::Response;
//! use holdfast_client::{Limiter, Request, Usage};
//!
//! /// Answers with the name of the model that it has used.
//! async fn chat(limiter: &Limiter, tokens: u64) -> Response<String> {
//!     let request = Request::new("acme", "chat").model("large").estimate(0, tokens);
//!     let admitted = match limiter.admit(request).await {
//!         Ok(admitted) => admitted,
//!         Err(error) => return limiter.refusal(&error, &HeaderMap::new()),
//!     };
//!     let meter = admitted.meter();
//!     let model = meter.degrade().model.as_deref().unwrap_or("large");
//!     meter.record(Usage::new(model, 0, tokens));
//!     admitted.finish().await;
//!     Response::new(model.to_owned())
//! }
//!
//! const PLAN: &str = "
//! schema: admissionBudget.v1
//! routes: [{ name: chat, degrade: { heavy: { model: { large: small } } } }]
//! limits:
//!   day: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }
//! ";
//!
//! # #[cfg(not(feature = "test-util"))] fn main() {}
//! # #[cfg(feature = "test-util")] fn main() { it_degrades_and_then_refuses_until_the_next_day() }
//! # /*
//! #[tokio::test(start_paused = true)]
//! # */
//! # #[cfg(feature = "test-util")]
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! async fn it_degrades_and_then_refuses_until_the_next_day() {
//!     let limiter = Limiter::in_memory(PLAN).await.unwrap();
//!     assert_eq!(chat(&limiter, 900).await.body(), "large");
//!     assert_eq!(chat(&limiter, 60).await.body(), "small");
//!     assert_eq!(chat(&limiter, 60).await.status(), 429);
//!
//!     tokio::time::advance(std::time::Duration::from_hours(24)).await;
//!     assert_eq!(chat(&limiter, 60).await.body(), "large");
//! }
//! ```
//!
//! # What to use
//!
//! | you write | use | after a crash | while the ledger is unreachable |
//! | --- | --- | --- | --- |
//! | an LLM gateway, or a worker | `Limiter` | the next start books the holds | emergency shards admit requests, and usage waits on disk |
//! | a `tower` server that needs only the headers for its estimate | `ReserveLayer::with_limiter` | the same | the same |
//! | a program without a disk, or with a tenant's key | [`Client`], or [`ReserveLayer::new`] | holds stay until the route's `settle_unknown_after` | calls fail |
//!
//! `Limiter` is behind the default feature `admission`. Without it, the crate has fewer dependencies.
//!
//! TLS and signatures use the library of the default feature `aws-lc-rs`, or that of the feature `ring`. One of them must be on.
//! If your program has rustls too, choose the same library for both: with two, rustls needs you to install one as its default.
//!
//! # A gateway on axum
//!
//! This is `examples/axum_service.rs`. It needs `axum`, `futures-util`, `http-body-util`, `hyper-util` with the features
//! `client-legacy`, `http1` and `tokio`, `serde` with `derive`, `serde_json`, `tokio` with `full`, and `tracing-subscriber`.
//!
#![cfg_attr(all(doc, not(doctest)), doc = concat!("```rust\n", include_str!("../examples/axum_service.rs"), "```"))]
//!
//! # A service on tonic
//!
//! This is `examples/tonic_service/`. To limit only one service of a server, wrap it: `limits.streaming().layer(service)`.
//!
#![cfg_attr(all(doc, not(doctest)), doc = concat!("```rust\n", include_str!("../examples/tonic_service/main.rs"), "```"))]
//!
//! # Each step by itself
//!
//! A [`Client`] has one call for each step of a reservation.
//!
//! ```no_run
//! use holdfast_client::{Amounts, CallError, Client, Request, Unit};
//!
//! # async fn run() -> Result<(), CallError> {
//! // One member is enough: it tells the client the others and the leader.
//! let client = Client::connect(["127.0.0.1:8081"]).await?;
//!
//! // Holds the whole amount on every limit that applies, or holds nothing.
//! let request = Request::new("acme", "chat.generate").user("u1").model("large").tokens(600);
//! let mut reservation = match client.reserve(request).await {
//!     Ok(reservation) => reservation,
//!     // A limit refused. Nothing is held. `retry_after_ms` is set if waiting helps.
//!     Err(CallError::Rejected(failure)) => {
//!         println!("refused: {failure}, retry after {:?} ms", failure.facts.retry_after_ms);
//!         return Ok(());
//!     }
//!     // No answer: the amount may be held. Ask again by the same id; never reserve again under a new one.
//!     Err(CallError::Unknown(unknown)) => {
//!         let decided = client.resolve(*unknown).await?;
//!         client.adopt(decided)?
//!     }
//!     // Nothing is held: the request was malformed, or no member could be reached.
//!     Err(error) => return Err(error),
//! };
//! println!("admitted as {} at tier {}", reservation.id(), reservation.tier().as_str());
//!
//! // Start the reservation before the work begins. Settle it with what the work used.
//! reservation.start("op-7f3a").await?;
//! let used = 212;
//! reservation.settle(Amounts::NONE.with(Unit::Tokens, used)).await?;
//!
//! // Waits for background releases and closes the connections.
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! - **One stream.** Calls of many tasks share one batched stream per member. A [`Client`] is cheap to clone.
//! - **Retries by the same id.** Until the call's deadline, the client retries after a lost connection, an election or
//!   overload. It numbers the attempts, so that the ledger recognizes a repeated one.
//! - **Four kinds of errors**: see [`CallError`]. *Unavailable* always means that no attempt had an effect.
//! - **Nothing left after a refusal.** If a reserve is refused while an earlier attempt is unanswered, the client releases the
//!   id before it reports the refusal. So the earlier attempt cannot hold anything.
//! - **A guard.** Dropping a [`Reservation`] that was not started releases it in the background.
//! - **Order.** If more requests are admitted than may run at once, a [`Scheduler`] shares the slots among tenants by weight
//!   and priority, and starts a reservation in the ledger when it has a slot.
//!
//! # Administration
//!
//! [`Client`] also has the calls of operators: plans, limits, [API keys](Key), [events](Events), the [usage record](UsageRows) and
//! [backups](Backup). Their messages are in [`v1`].
//!
//! # Floors
//!
//! For those who change this crate: in `admission/`, a module imports only from the floors below its own. `tests/floors.rs` checks this.
//!
//! | floor | |
//! | --- | --- |
//! | `memory` | the ledger of `Limiter::in_memory` |
//! | `limiter` | the front for users |
//! | `task` | the task of one request, from its admission to its end |
//! | `request` | checks and prices a request |
//! | `admitted`, `options`, `state` | what a program gets and sets; what the requests share |
//! | `engine/admit` | the admission: asks the ledger, or decides without it |
//! | `engine/operations`, `engine/shards` | requests that run on a reservation; capacity for outages, and the requests on it |
//! | `engine/reports` | what the ledger is told later: usage without a reservation, runs without the ledger, refusals |
//! | `engine/journal`, `engine/policy` | what survives a crash; the copy of the plan |
//! | `engine/link` | the link to the ledger: its members, and whether they answer |
//! | `engine/settings` | what a gateway sets |
//! | `engine/metrics`, `engine/receipts`, `engine/tools` | figures; usage from an outside source; small tools |
//! | `engine/limits` | fixed maxima and timeouts |
//!
//! # Architecture invariants
//!
//! - [`core`] makes the decisions. It has no I/O, no clock and no randomness.
//! - No lock is held across an await. Every queue is bounded; every task has an owner that awaits it
//!   ([`Client::close`]).
//! - This crate knows no Raft. Only its module `admission` writes to a disk.

mod admin;
#[cfg(feature = "admission")]
pub mod admission;
mod client;
pub mod core;
mod error;
mod layer;
pub mod limits;
mod metering;
mod options;
mod reserve;
mod scheduler;
mod transport;
mod verify;

pub use crate::core::{QueueFull, Turn};
pub use admin::backup::Backup;
pub use admin::closing::CloseError;
pub use admin::events::Events;
pub use admin::key_use::LastUse;
pub use admin::keys::KeyStop;
pub use admin::keys::{IssuedKey, Key, KeyError, new_secret};
pub use admin::usage::record::{UsageRows, Verified};
pub use admin::webhooks::{new_webhook, new_webhook_secret, read_webhook_secret};
#[cfg(feature = "admission")]
pub use admission::{Admitted, Limiter, LimiterError, LimiterOptions};
pub use client::Client;
pub use error::{CallError, Unknown};
pub use holdfast_proto::convert::answers::{Decided, DigestAt, Done};
pub use holdfast_proto::ledger::answer::{Receipt, Rejection, State, Tier};
pub use holdfast_proto::ledger::ids::TenantId;
pub use holdfast_proto::ledger::{Amounts, Command, Details, Labels, ReservationId, SentLabels, Unit};
pub use holdfast_proto::{ErrorReason, Failure, FieldError, LeaderHint, usage, v1};
pub use holdfast_tls::{Certificates, Mode as TlsMode, Settings as TlsSettings, TlsError};
pub use layer::{ReserveLayer, Reserving, ReservingStream, Settling, StreamingLayer, Used};
pub use metering::{Degrade, Meter, Usage};
pub use options::ClientBuilder;
pub use reserve::brief::Brief;
pub use reserve::by_id::operation_of;
pub use reserve::guard::Reservation;
pub use reserve::request::Request;
pub use scheduler::{KeptSlot, Scheduler, Slot, Waited, Waiting};
pub use verify::{NotGood, ShardKeys};

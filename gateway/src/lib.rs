//! The gateway that a platform puts in front of its LLM or API traffic.
//!
//! The gateway identifies the caller by a credential and estimates the request. Then it **reserves** the amounts in the ledger,
//! **starts** the reservation, forwards the request, and **settles** with what the provider counted. Callers see in each answer
//! how much of their quota is used, and get a cheaper model before they are refused. A refusal names the limit and when to come
//! back. docs/guides/gateway.md says how to run a gateway.
//!
//! # Floors
//!
//! A module imports only from the floors below its own. So no entry point imports another. `tests/floors.rs` checks this.
//!
//! All entry points admit requests through [`holdfast_client::admission`], which also has the journal and the emergency shards.
//! Other calls go directly to the ledger, with a [`holdfast_client::Client`]:
//!
//! - `api` uses it for the admin API, sign-in, quotas and usage. It also starts, renews and ends the reservations of the JSON API,
//!   and moves them from a shard to the ledger.
//! - `envoy` probes whether the ledger answers.
//! - `identity` looks up credentials and people.
//! - `registry` reads and writes its entries.
//! - `review` reads tenants, keys and balances for its warnings.
//!
//! | floor | |
//! | --- | --- |
//! | `serve` | makes the parts, starts, reloads and stops them |
//! | `http` | the HTTP port: connections, access, and the router that joins two entry points |
//! | `proxy`, `api`, `envoy` | the entry points, each with its own state: forwarded requests, the gateway's own paths, Envoy's calls |
//! | `identity`, `upstream` | who calls; the servers that requests go to |
//! | `answer`, `registry` | errors and quota headers; stored work that all gateways know |
//! | `config`, `metrics`, `review` | what operators set, what they see, and what cannot work in their plans |
//! | [`llm`] | the providers' APIs, without I/O |
//! | `spans` | the stages of a request, for the access log and for traces |
//! | `lazy_timeout`, `trace_id` | small tools |
//! | [`limits`] | fixed maxima and timeouts |
//!
//! # Architecture invariants
//!
//! - Before a request runs upstream, it is in the journal, synced to disk, and started in the ledger. The exception is a request
//!   without the ledger: an `open` route or a dry run needs neither, and an emergency shard needs only the journal.
//! - The credential decides who is charged; on the port for Envoy, Envoy does. Never anything else in a request.
//! - An exchange outlives its caller: what ran is settled even if the caller has hung up.
//! - No lock is held across an await, every queue is bounded, no stream is buffered whole.
//! - This crate knows neither Raft nor the internals of the book.

mod answer;
mod api;
mod config;
mod envoy;
mod http;
mod identity;
mod lazy_timeout;
pub mod limits;
pub mod llm;
mod metrics;
mod moved;
mod proxy;
mod registry;
#[doc(hidden)]
pub mod review;
mod serve;
#[doc(hidden)]
pub mod spans;
mod trace_id;
mod upstream;

#[doc(hidden)]
pub use api::openapi;
pub use config::{
    Access, AccessMode, CompletionBound, ConfigProblem, Envoy, EnvoyCount, EnvoyUnit, GatewayConfig, Hosting,
    IdentitySettings, IdentitySource, Ledger, Method, PathRule, Problem, Requests, Sdk, Upstream,
};
use holdfast_client::admission::parts::unix_ms;
pub use holdfast_client::admission::{NoReceipts, OperationReceipts};
pub use llm::{Dialect, estimator_digest, satisfies_estimator};
#[doc(hidden)]
pub use moved::{openai, stand_in};
pub use serve::{Gateway, JournalError, Readiness, Reloader, ServeError};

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
//! - `explain` asks what it would decide.
//! - `identity` looks up credentials and people.
//! - `registry` reads and writes its entries.
//!
//! | floor | |
//! | --- | --- |
//! | `serve` | makes the parts, starts, reloads and stops them |
//! | `http` | the HTTP port: connections, access, and the router that joins two entry points |
//! | `proxy`, `api`, `envoy` | the entry points, each with its own state: forwarded requests, the gateway's own paths, Envoy's calls |
//! | `explain` | what would become of a request, for the admin API and the command line |
//! | `identity`, `upstream` | who calls; the servers that requests go to |
//! | `answer`, `forecast`, `registry` | errors and quota headers; the likely tokens of a request; stored work that all gateways know |
//! | `config`, `metrics` | what operators set, and what they see |
//! | [`llm`] | the providers' APIs, without I/O |
//! | `spans` | the stages of a request, for the access log and for traces |
//! | `idempotency_key`, `large_work`, `lazy_timeout`, `trace_id` | small tools |
//! | [`limits`] | fixed maxima and timeouts |
//!
//! # Terms
//!
//! The glossary (docs/concepts/glossary.md) has the terms of the whole project. This crate adds:
//!
//! | term | meaning |
//! | --- | --- |
//! | seat | The permit for one HTTP connection. |
//! | visitor | A caller of the gateway's own paths. It is a *person* if it has signed in with SSO. |
//! | standing | Whether a subject's chat request would be admitted now. |
//! | keyed | A limit is keyed by a label if it has a separate balance for each value of that label. |
//! | dialect | Which APIs a provider's server offers. |
//! | form | The format of a request body, such as that of a chat or of embeddings. |
//! | medium | A kind of media request: images, speech, transcription, rerank or moderation. |
//! | bound | A request's limit on output tokens: `max_completion_tokens` or `max_tokens`. |
//! | option | A setting of a request that changes its price, such as a service tier. |
//! | provider's quota | A rate limit that a provider sets for the platform. |
//! | candidate | One model at one upstream that may answer a request. |
//! | group of candidates | Candidates that share a reservation. The ledger counts them under the same model name. |
//! | round | The part of a forwarded request that is under one reservation. |
//! | payer | An earlier round, which pays unless another model answers. |
//! | tally, trail | The tally collects a request's usage. The trail has its details for the usage record. |
//! | batch | A list of requests that a provider runs later, at a lower price. Each is a line of the batch's file. |
//! | work | A batch or a background response. It runs at the provider after its request has ended. |
//! | follow, claim | To follow work is to poll it. The claim in its registry entry says which gateway does so, and until when. |
//! | adopt | To take over work that this process has not begun. |
//! | tag | A signature that the gateway adds to the id of a stored object. It shows which tenant owns the object. |
//! | descriptor | A list of keys and values with which Envoy describes a request. Its *hits* are the amount to count. |
//! | Envoy's question | A call with 0 hits. It only asks whether a request could be admitted now. |
//! | Envoy's report | A call with the hits of a request that Envoy has already served. |
//! | Envoy's hold | Two calls for one request: first with an estimate, and at the end with the actual usage. |
//!
//! The macro `documents!` of `holdfast_proto` declares structs that are sent as JSON.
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
pub mod explain;
mod forecast;
mod http;
mod idempotency_key;
mod identity;
mod large_work;
mod lazy_timeout;
pub mod limits;
pub mod llm;
mod metrics;
mod proxy;
mod registry;
mod serve;
pub mod spans;
mod trace_id;
mod upstream;

pub use api::openapi;
pub use config::{
    Access, AccessMode, CompletionBound, ConfigProblem, Envoy, EnvoyCount, EnvoyUnit, GatewayConfig, Hosting,
    IdentitySettings, IdentitySource, Ledger, Method, PathRule, Requests, Sdk, Upstream,
};
use holdfast_client::admission::engine::tools::clock::unix_ms;
pub use holdfast_client::admission::{NoReceipts, OperationReceipts};
pub use llm::{Dialect, describe_for_review, estimator_digest, satisfies_estimator};
pub use serve::{Gateway, JournalError, Readiness, Reloader, ServeError};

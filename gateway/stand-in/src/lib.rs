//! A mock provider of models, called the *stand-in*. Tests, `holdfast dev` and benchmarks put it behind the gateway.
//!
//! It answers `POST /v1/chat/completions`, `/v1/completions` and `/v1/responses` (each as JSON, or as server-sent events with
//! `stream: true`), `POST /v1/embeddings` and `GET /v1/models` in OpenAI's formats, and `POST /v1/messages` and
//! `/v1/messages/count_tokens` in Anthropic's, for any model. The same request always gets exactly the same answer. The answer
//! names the requested model and then counts its own tokens, up to the request's `max_tokens` (or `max_completion_tokens`,
//! `max_output_tokens`), or up to 20. Claude Code and Codex always allow a very long answer, so theirs ends after 20 tokens.
//! For well-known models, the field `model` of the answer has a dated name, as at OpenAI and Anthropic.
//!
//! `GET` and `DELETE /v1/responses/{id}` and `POST /v1/responses/{id}/cancel` answer with the id and the usage, if it is one of the stand-in.
//! A response with `background: true` is `queued` first, then `in_progress` as long as its last token takes at the ordered pace. It goes
//! on if its stream is cut, and its stream ends if it is cancelled. The same request has the same id.
//!
//! It also makes images, speech, transcripts, ranks and moderations. A model whose name begins with `dall-e` reports no usage, and one
//! with `whisper` in its name reports seconds. In a multipart body, an order is a field such as `metadata[stand_in_status]`.
//!
//! It keeps the last files and batches of both providers. A line of a batch has run after its `stand_in_delay_ms`. With
//! `stand_in_stall_after` it never runs, and with `stand_in_cut_after` it expires. `GET /stand-in/batch-bill` has the input and output
//! tokens of all batches that have ended, by model.
//!
//! `GET /stand-in/requests` shows the requests that have arrived: counts by path, and the last requests with model,
//! `max_tokens`, names of all fields, headers, and how each ended.
//!
//! # Orders
//!
//! These fields in a request's `metadata` change how it is answered, so that one server can play all providers at the same
//! time. Values are numbers or text, as the official clients send them. A name that begins with `stand_in_` and is not in this
//! table is an error, so that a test with a misspelled fault fails.
//!
//! [`StandIn::with_orders`] gives orders for all requests, so that several servers can play different providers for the same
//! request. If the request has the same order, its own counts. A [`Director`] gives orders for each single request.
//!
//! | name | |
//! | --- | --- |
//! | `stand_in_delay_ms` | pause before the first byte |
//! | `stand_in_results_delay_ms` | in a line of a batch: pause between the head and the body of the batch's results |
//! | `stand_in_tokens_per_s` | pace of the answer; an answer without a stream comes when its last token would. Default: no pause |
//! | `stand_in_tokens` | length of the answer, whatever `max_tokens` says: for very long streams, and for overruns |
//! | `stand_in_stop_after` | the answer ends by itself after so many tokens, unless `max_tokens` is lower |
//! | `stand_in_strict` | `1`: refuse what OpenAI and Anthropic refuse, such as a wrong content type or `tool_choice` without tools |
//! | `stand_in_context_tokens` | like vLLM: the answer ends with the context, and a prompt and `max_tokens` that exceed it get 400 |
//! | `stand_in_status` | fail with this status, 400 to 599, before the first byte |
//! | `stand_in_cut_after` | close the connection after so many events; `0`: before the first byte. Without a stream: in the middle |
//! | `stand_in_stall_after` | send nothing more after so many events, and keep the connection; `0`: never begin |
//! | `stand_in_error_after` | end a stream with an error event after so many events |
//! | `stand_in_usage` | `none`, `no_total`, `no_completion` (it is 0), or `apart`: only the total includes the reasoning |
//! | `stand_in_prompt_tokens` | prompt tokens in the usage, instead of a count by the prompt's length |
//! | `stand_in_cached_tokens` | how many of those were cached; default 0 |
//! | `stand_in_cache_write_tokens` | how many of those were written to the cache; default 0 |
//! | `stand_in_cache_write_hour_tokens` | how many of the written ones for the longer time, which costs more; default 0 |
//! | `stand_in_audio_input_tokens`, `stand_in_audio_output_tokens` | tokens of the prompt and of the answer that are sound, in the usage |
//! | `stand_in_reasoning_tokens` | how many tokens of the answer are spent on reasoning and not shown; default 0 |
//! | `stand_in_reasoning_field` | show the reasoning in the events of a chat, in this field of `delta`. Messages always show it |
//! | `stand_in_id` | the number in the answer's id, instead of a hash of the request |
//! | `stand_in_service_tier` | the service tier that the answer reports |
//! | `stand_in_refuses` | names of fields, separated by commas: a request with one of them gets 400, as if the field were unknown |

mod answer;
mod background;
mod batches;
mod chat;
mod completions;
mod connections;
mod director;
mod embeddings;
mod error;
mod events;
mod limits;
mod media;
mod messages;
mod number;
mod orders;
mod request;
mod responses;
mod routes;
mod seen;
mod snapshots;
mod strict;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use serde_json::Value;
use tokio::net::{TcpListener, ToSocketAddrs};

pub use director::Director;
use orders::Orders;
pub use seen::{RequestEnd, Seen, SeenRequest};

/// The server with a bound port. It answers after a call of [`StandIn::run`].
#[derive(Debug)]
pub struct StandIn {
    listener: TcpListener,
    address: SocketAddr,
    seen: Seen,
    default_orders: Orders,
}

impl StandIn {
    /// Binds the address; port 0 means any free port.
    pub async fn bind(address: impl ToSocketAddrs) -> std::io::Result<StandIn> {
        let listener = TcpListener::bind(address).await.and_then(holdfast_ports::raise_backlog)?;
        let address = listener.local_addr()?;
        Ok(StandIn { listener, address, seen: Seen::default(), default_orders: Orders::default() })
    }

    /// Gives orders for all requests, written as in the `metadata` of one.
    ///
    /// # Errors
    /// There is no such order, or its value is wrong.
    pub fn with_orders(mut self, metadata: &Value) -> Result<StandIn, String> {
        self.default_orders = self.default_orders.with(Some(metadata)).map_err(|error| error.message)?;
        Ok(self)
    }

    /// Lets `director` give the orders for each request on which a model answers.
    #[must_use]
    pub fn with_director(self, director: Arc<dyn Director>) -> StandIn {
        self.seen.set_director(director);
        self
    }

    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The requests that arrive, for tests in the same process.
    pub fn seen(&self) -> Seen {
        self.seen.clone()
    }

    /// Answers until `shutdown` completes, then ends at once. Running requests are cut off, as by a provider that dies.
    pub async fn run(self, shutdown: impl Future<Output = ()>) {
        let routes = routes::routes(self.seen, self.default_orders);
        tokio::select! {
            () = connections::serve(self.listener, routes) => {}
            () = shutdown => {}
        }
    }
}

// A small LLM gateway. Run it beside `holdfast dev --port-base 8080`, with its name and address, a node and the provider:
//
//   cargo run --example axum_service -- axum-1 127.0.0.1:3000 127.0.0.1:8081 http://127.0.0.1:8140
//   curl -i localhost:3000/v1/chat/completions -H 'X-Tenant: acme' \
//     --json '{"model": "large", "stream": true, "messages": [{"role": "user", "content": "Hello"}]}'
//! An LLM gateway on axum that keeps budgets in tokens and in money.

use std::error::Error;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{self, HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::{Stream, TryStreamExt};
use holdfast_client::{Amounts, Client, ClientBuilder, Limiter, LimiterOptions, Meter, Request, Usage};
use http_body_util::BodyExt;
use hyper_util::client::legacy::{self, connect::HttpConnector};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

async fn chat(
    State(app): State<App>,
    headers: HeaderMap,
    Json(mut chat): Json<Chat>,
) -> Result<Response, Response> {
    let request = identify(&headers).model(&chat.model).estimate(chat.prompt_tokens(), chat.max_tokens);
    let admitted = app.limiter.admit(request).await;
    let admitted = admitted.map_err(|error| app.limiter.refusal(&error, &headers).into_response())?;
    let meter = admitted.meter();
    chat.model = meter.degrade().model.clone().unwrap_or(chat.model);
    chat.max_tokens = chat.max_tokens.min(meter.degrade().max_tokens.unwrap_or(u64::MAX)).max(1);
    // A caller who leaves before the usage has come pays this. The request is settled when the stream drops the meter.
    meter.record(Usage::new(&chat.model, chat.prompt_tokens(), chat.max_tokens).estimated());
    let chunks =
        app.ask_provider(&chat, &meter).await.ok_or_else(|| StatusCode::BAD_GATEWAY.into_response())?;
    let body = Body::from_stream(chunks.map_ok(move |(bytes, usage)| {
        if let Some(usage) = usage {
            meter.record(usage);
        }
        bytes
    }));
    Ok((admitted.headers(), [("content-type", chat.response_type())], body).into_response())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The limiter logs outages, a refused key, and a name that another process has too.
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let Ok([name, listen, node, provider]) =
        <[String; 4]>::try_from(Vec::from_iter(std::env::args().skip(1)))
    else {
        return Err("the arguments are NAME LISTEN NODE PROVIDER".into());
    };
    // A key from `holdfast key create NAME --gateway`. The demo cluster needs none.
    let nodes =
        std::env::var("HOLDFAST_TOKEN").into_iter().fold(Client::builder([node]), ClientBuilder::token);
    // Each process needs its own name and directory, and keeps both over restarts.
    let limiter = Limiter::open(nodes, LimiterOptions::new(&name, format!("{name}.data"))).await?;

    let router = make_router(&limiter, provider);

    let mut terminate = signal(SignalKind::terminate())?;
    let stop = async move {
        tokio::select! { _ = terminate.recv() => {} _ = tokio::signal::ctrl_c() => {} }
    };
    let server = axum::serve(tokio::net::TcpListener::bind(listen).await?, router);
    tokio::select! {
        served = server.with_graceful_shutdown(stop) => served?,
        error = limiter.failed() => return Err(error.into()),
    }
    limiter.close().await;
    Ok(())
}

/// The routes of the gateway. `provider` is the URL of a server with OpenAI's API.
pub fn make_router(limiter: &Limiter, provider: String) -> Router {
    let ready = async |State(app): State<App>| {
        if app.limiter.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
    };
    let http = legacy::Client::builder(hyper_util::rt::TokioExecutor::new()).build_http();
    Router::new().route("/v1/chat/completions", post(chat)).route("/readyz", get(ready)).with_state(App {
        limiter: limiter.clone(),
        http,
        provider,
    })
}

/// A real gateway takes these names from a credential that it has checked.
fn identify(headers: &HeaderMap) -> Request {
    let header = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let request = Request::new(header("x-tenant").unwrap_or_default(), "chat.generate");
    header("x-user").into_iter().fold(request, Request::user)
}

#[derive(Clone)]
struct App {
    limiter: Limiter,
    http: legacy::Client<HttpConnector, Body>,
    provider: String,
}

/// Only these fields are forwarded, since others may change the cost.
#[derive(serde::Deserialize, serde::Serialize)]
struct Chat {
    model: String,
    messages: Value,
    #[serde(default = "default_max_tokens", alias = "max_completion_tokens")]
    max_tokens: u64,
    #[serde(default)]
    stream: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Value>,
}

fn default_max_tokens() -> u64 {
    540
}

impl Chat {
    /// About three bytes are one token. More usage than the estimate is booked too.
    fn prompt_tokens(&self) -> u64 {
        self.messages.to_string().len() as u64 / 3
    }

    fn response_type(&self) -> &'static str {
        if self.stream { "text/event-stream" } else { "application/json" }
    }
}

impl App {
    /// The chunks of the provider's response, each with the usage that it completes. `None` if it does not serve the chat.
    async fn ask_provider(
        &self,
        chat: &Chat,
        meter: &Meter,
    ) -> Option<impl Stream<Item = Result<(Bytes, Option<Usage>), impl Error + use<>>> + use<>> {
        let mut body = json!(chat);
        if chat.stream {
            body["stream_options"] = json!({"include_usage": true});
        }
        let request = http::Request::post(format!("{}/v1/chat/completions", self.provider))
            .header("content-type", "application/json");
        let response = match self.http.request(request.body(Body::from(body.to_string())).ok()?).await {
            Ok(response) if response.status().is_success() => response,
            // The provider may still work on the chat, so the estimate stays.
            Err(error) if !error.is_connect() => return None,
            failed => {
                eprintln!(
                    "the provider has not served a chat: {:?}",
                    failed.map(|response| response.status())
                );
                meter.used(Amounts::NONE);
                return None;
            }
        };
        let is_stream = chat.stream;
        let mut unread = Vec::new();
        Some(response.into_data_stream().map_ok(move |bytes| {
            unread.extend_from_slice(&bytes);
            let usage = if is_stream { take_events(&mut unread) } else { read_usage(&unread) };
            (bytes, usage)
        }))
    }
}

/// Removes the whole lines of a stream, and returns the last usage in them.
fn take_events(unread: &mut Vec<u8>) -> Option<Usage> {
    let end = unread.iter().rposition(|byte| *byte == b'\n')?;
    let lines: Vec<u8> = unread.drain(..=end).collect();
    lines.rsplit(|byte| *byte == b'\n').find_map(|line| read_usage(line.strip_prefix(b"data:")?))
}

/// The final usage. Some servers also report it in the middle of a stream, or report zeros.
fn read_usage(document: &[u8]) -> Option<Usage> {
    let document: Value = serde_json::from_slice(document).ok()?;
    let is_running = document["choices"].get(0).is_some_and(|choice| choice["finish_reason"].is_null());
    if is_running || document["usage"]["prompt_tokens"] == 0 {
        return None;
    }
    let count = |path: &str| document["usage"].pointer(path)?.as_u64();
    let usage = Usage::new(
        document["model"].as_str().unwrap_or_default(),
        count("/prompt_tokens")?,
        count("/completion_tokens")?,
    );
    let cached = count("/prompt_tokens_details/cached_tokens").unwrap_or(0);
    let written = count("/prompt_tokens_details/cache_write_tokens").unwrap_or(0);
    let reasoning = count("/completion_tokens_details/reasoning_tokens").unwrap_or(0);
    Some(usage.class("cached", cached).class("cache_write", written).class("reasoning", reasoning))
}

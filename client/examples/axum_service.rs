// A small LLM gateway. Run it beside `holdfast dev --port-base 8080`, with its own address, a node and the provider:
//
//   cargo run --example axum_service -- 127.0.0.1:3000 127.0.0.1:8081 http://127.0.0.1:8140
//   curl -i localhost:3000/v1/chat/completions -H 'X-Tenant: acme' \
//     --json '{"model": "large", "stream": true, "messages": [{"role": "user", "content": "Hello"}]}'
//! A gateway on axum that settles at the end of a stream.

use std::error::Error;

use axum::body::Body;
use axum::extract::State;
use axum::http::{self, StatusCode};
use axum::response::Response;
use axum::routing::post;
use axum::{Extension, Json, Router};
use futures_util::{FutureExt, TryStreamExt};
use holdfast_client::{
    Amounts, Client, ClientBuilder, Limiter, LimiterOptions, Meter, Request, ReserveLayer, Tier, Unit,
};
use http_body_util::BodyExt;
use hyper_util::client::legacy::{self, connect::HttpConnector};
use serde_json::{Map, Value, json};

/// The longest answer, in tokens.
const COMPLETION_MAX: u64 = 512;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let Ok([listen, node, provider]) = <[String; 3]>::try_from(Vec::from_iter(std::env::args().skip(1)))
    else {
        return Err("the arguments are LISTEN NODE PROVIDER".into());
    };
    // A key from `holdfast key create NAME --gateway`. The demo cluster needs none.
    let nodes =
        std::env::var("HOLDFAST_TOKEN").into_iter().fold(Client::builder([node]), ClientBuilder::token);
    // Each process needs its own name and directory, and keeps both over restarts.
    let name = format!("axum-{}", listen.replace(':', "-"));
    let limiter = Limiter::open(nodes, LimiterOptions::new(&name, format!("{name}.data"))).await?;

    let limits = ReserveLayer::with_limiter(&limiter, |request| Some(estimate(&request.headers))).streaming();
    let http = legacy::Client::builder(hyper_util::rt::TokioExecutor::new()).build_http();
    let router = Router::new()
        .route("/v1/chat/completions", post(chat))
        .route_layer(limits)
        .with_state((http, provider));

    let server = axum::serve(tokio::net::TcpListener::bind(listen).await?, router);
    tokio::select! {
        served = server.with_graceful_shutdown(tokio::signal::ctrl_c().map(drop)) => served?,
        error = limiter.failed() => return Err(error.into()),
    }
    limiter.close().await;
    Ok(())
}

/// The most that a request may use.
fn estimate(headers: &http::HeaderMap) -> Request {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    // Without a length, assume the largest body that axum accepts.
    let bytes = header("content-length").and_then(|bytes| bytes.parse().ok()).unwrap_or(2_u64 << 20);
    // A real gateway takes these names from a credential that it has checked.
    let request = Request::new(header("x-tenant").unwrap_or("nobody"), "chat.generate");
    header("x-user").into_iter().fold(request, Request::user).tokens(bytes / 3 + COMPLETION_MAX)
}

/// Runs only if all limits had room.
async fn chat(
    State((http, provider)): State<(legacy::Client<HttpConnector, Body>, String)>,
    Extension(meter): Extension<Meter>,
    Json(asked): Json<Map<String, Value>>,
) -> Result<Response, StatusCode> {
    let model = if meter.tier() == Tier::DegradedHeavy { "small" } else { "large" };
    let mut body = json!({"model": model, "messages": asked.get("messages"), "max_tokens": COMPLETION_MAX});
    if asked.get("stream") == Some(&Value::Bool(true)) {
        (body["stream"], body["stream_options"]) = (json!(true), json!({"include_usage": true}));
    }
    let request = http::Request::post(format!("{provider}/v1/chat/completions"))
        .header("content-type", "application/json");
    let request =
        request.body(Body::from(body.to_string())).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    let answer = match http.request(request).await {
        Ok(answer) if answer.status().is_success() => answer,
        _ => {
            meter.used(Amounts::NONE.with(Unit::Tokens, 0));
            return Err(StatusCode::BAD_GATEWAY);
        }
    };

    // The usage comes at the end. A caller that leaves earlier pays its hold.
    let (head, body) = answer.into_parts();
    let mut tail = Vec::new();
    let parts = body.into_data_stream().inspect_ok(move |part| {
        tail.extend_from_slice(part);
        if let Some(tokens) = total_tokens(&String::from_utf8_lossy(&tail)) {
            meter.used(Amounts::NONE.with(Unit::Tokens, tokens));
        }
        tail.drain(..tail.len().saturating_sub(64));
    });
    let mut response = Response::new(Body::from_stream(parts));
    response
        .headers_mut()
        .extend(head.headers.get("content-type").map(|kind| (http::header::CONTENT_TYPE, kind.clone())));
    Ok(response)
}

fn total_tokens(text: &str) -> Option<u64> {
    let (_, after) = text.rsplit_once(r#""total_tokens":"#)?;
    after.split_once([',', '}'])?.0.trim().parse().ok()
}

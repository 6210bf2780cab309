// A small LLM gateway. Run it beside `holdfast dev --port-base 8080`, with its name and address, a node and the provider:
//
//   cargo run --example axum_service -- axum-1 127.0.0.1:3000 127.0.0.1:8081 http://127.0.0.1:8140
//   curl -i localhost:3000/v1/chat/completions -H 'X-Tenant: acme' \
//     --json '{"stream": true, "messages": [{"role": "user", "content": "Hello"}]}'
//! A gateway on axum that settles at the end of a stream.

use std::error::Error;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequest, State};
use axum::http::{self, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use futures_util::TryStreamExt;
use holdfast_client::{
    Amounts, Client, ClientBuilder, Limiter, LimiterOptions, Meter, Request, ReserveLayer, Tier, Unit,
};
use http_body_util::BodyExt;
use hyper_util::client::legacy::{self, connect::HttpConnector};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

/// The longest answer, in tokens.
const COMPLETION_MAX: u64 = 540;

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

    let router = Router::new()
        .route("/v1/chat/completions", post(chat))
        .route_layer(ReserveLayer::with_limiter(&limiter, |request| Some(estimate(request))).streaming())
        .route_layer(middleware::from_fn(read_body))
        .with_state((legacy::Client::builder(hyper_util::rt::TokioExecutor::new()).build_http(), provider));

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

/// Runs before the reservation, so a body that is wrong or never arrives holds nothing and costs nothing.
async fn read_body(request: http::Request<Body>, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let reading = Json::<Value>::from_request(http::Request::from_parts(head.clone(), body), &());
    match tokio::time::timeout(Duration::from_secs(30), reading).await {
        Ok(Ok(Json(asked))) => head.extensions.insert(asked),
        Ok(Err(wrong)) => return wrong.into_response(),
        Err(_) => return StatusCode::REQUEST_TIMEOUT.into_response(),
    };
    next.run(http::Request::from_parts(head, Body::empty())).await
}

/// About three bytes of the prompt are one token. More usage than the estimate becomes debt.
fn estimate(request: &http::request::Parts) -> Request {
    let bytes = request.extensions.get::<Value>().map_or(0, |asked| asked["messages"].to_string().len());
    // A real gateway takes these names from a credential that it has checked.
    let header = |name| request.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let asked = Request::new(header("x-tenant").unwrap_or_default(), "chat.generate");
    header("x-user").into_iter().fold(asked, Request::user).tokens(bytes as u64 / 3 + COMPLETION_MAX)
}

/// Runs only if all limits had room.
async fn chat(
    State((http, provider)): State<(legacy::Client<HttpConnector, Body>, String)>,
    Extension(meter): Extension<Meter>,
    Extension(asked): Extension<Value>,
) -> Result<Response, StatusCode> {
    let model = if meter.tier() == Tier::DegradedHeavy { "small" } else { "large" };
    let mut body = json!({"model": model, "messages": asked["messages"], "max_tokens": COMPLETION_MAX});
    if asked["stream"] == true {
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

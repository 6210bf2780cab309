//! What a forwarded request costs: the provider answers what the request's `metadata` dictates.

mod prices;
mod spent;
mod unknown_size;
mod unpriced;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;
use holdfast_gateway::{Dialect, GatewayConfig};
use serde_json::{Value, json};

use crate::client::Answer;
use crate::world::{RunningGateway, World};

const PLAN: &str = r#"schema: admissionBudget.v1
currency: USD
routes: [{ name: all, match: { route: "*" } }]
limits:
  money: { scope: tenant, unit: micros, period: { limit: 100 USD, every: lifetime } }
tenants:
  poor: { limits: { money: 0.01 USD } }
prices:
  models:
    "tiny:free": { input: 0, output: 0 }
    big: { input: 3 USD, output: 15 USD }
    wise: { input: 5 USD, output: 25 USD }
    small:
      input: 1 USD
      output: 5 USD
      each: { web_search_requests: 0.01 USD, code_execution_requests: 0.003 USD }
      when: { speed=fast: 600% }
    painter: { input: 2 USD, output: 12 USD, per_million: { image_output: 120 USD } }
    vectors: { input: 0.02 USD, output: 0 }
"#;

const CHAT: &str = "/v1/chat/completions";
const MESSAGES: &str = "/v1/messages";

/// A gateway before a provider that answers with `metadata.answer`, or with the events in `metadata.events`.
/// Its container `cntr_4g` has 4 GB, and so on.
async fn before_echo(adjust: impl FnOnce(&mut GatewayConfig)) -> (World, RunningGateway) {
    let echo = async |axum::Json(body): axum::Json<Value>| match body["metadata"]["events"].as_array() {
        Some(events) => {
            let text: String = events.iter().map(|event| format!("data: {event}\n\n")).collect();
            ([("content-type", "text/event-stream")], text).into_response()
        }
        None => axum::Json(body["metadata"]["answer"].clone()).into_response(),
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let container = async |Path(id): Path<String>| match id.strip_prefix("cntr_") {
        Some(memory) => {
            axum::Json(json!({"id": id, "object": "container", "memory_limit": memory})).into_response()
        }
        None => StatusCode::NOT_FOUND.into_response(),
    };
    let router = axum::Router::new()
        .route("/v1/containers/{id}", get(container))
        .fallback(echo)
        .layer(axum::extract::DefaultBodyLimit::disable());
    tokio::spawn(async move { axum::serve(listener, router).await });
    let world = World::new(PLAN).await;
    let gateway = world.gateway("a", |config| {
        (config.upstream.url, config.upstream.dialect) = (url, Dialect::Both);
        adjust(config);
    });
    let gateway = gateway.await;
    (world, gateway)
}

/// Sends a short request with further fields, and dictates its answer.
async fn ask(gateway: &RunningGateway, tenant: &str, path: &str, more: Value, answer: Value) -> Answer {
    let mut body = json!({"messages": [], "max_tokens": 1_000, "metadata": {"answer": answer}});
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    gateway.post(path, &[("x-tenant", tenant)], &body).await
}

fn usage(input: u64, output: u64, more: Value) -> Value {
    let mut usage = json!({"input_tokens": input, "output_tokens": output});
    usage.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    json!({"usage": usage})
}

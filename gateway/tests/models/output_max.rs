//! A model that the caller has not named gets a maximum that it accepts, in the field that it accepts.

use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use holdfast_gateway::{Dialect, GatewayConfig, Upstream};
use serde_json::{Value, json};

use super::{ACME, answered, message};
use crate::client::{chat, read};
use crate::record::rows;
use crate::world::{RunningGateway, World, plan};

/// With `calls`, a tenant's first request is in the light tier.
const LIMITS_AND_PRICES: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }
  calls: { scope: tenant, unit: requests, ladder: { alert: 1%, degrade: 99% }, period: { limit: 10, every: lifetime } }
  of-haiku: { scope: tenant, unit: micros, match: { model: haiku, tenant: tight }, period: { limit: 0.064 EUR, every: lifetime } }
prices:
  models:
    opus: { input: 0 EUR, output: 5 EUR, output_max: 128_000 }
    sonnet: { input: 0 EUR, output: 3 EUR, output_max: 128_000 }
    haiku: { input: 0 EUR, output: 1 EUR, output_max: 64_000 }
    late: { input: 0 EUR, output: 1 EUR, output_max: 64_000 }
    broken: { input: 0 EUR, output: 1 EUR, output_max: 1_000 }
    gpt-4o: { input: 0 EUR, output: 1 EUR }
    o3: { input: 0 EUR, output: 1 EUR, output_max: 100_000 }
";

fn reject(message: &str) -> Response {
    let error = json!({"type": "error", "error": {"type": "invalid_request_error", "message": message}});
    (StatusCode::BAD_REQUEST, axum::Json(error)).into_response()
}

/// Checks a request as the providers do. A response repeats the request under `received`.
async fn respond(uri: Uri, axum::Json(body): axum::Json<Value>) -> Response {
    let model = body["model"].as_str().unwrap();
    let output_max = match model {
        "opus" | "gpt-4o" | "broken" => return StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        "late" => return StatusCode::GATEWAY_TIMEOUT.into_response(),
        "haiku" => 64_000,
        "o3" => 100_000,
        _ => 128_000,
    };
    if model == "o3" && !body["max_tokens"].is_null() {
        return reject(
            "Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead.",
        );
    }
    for field in ["max_tokens", "max_completion_tokens", "max_output_tokens"] {
        let Some(tokens) = body[field].as_u64() else { continue };
        if tokens > output_max {
            return reject(&format!("{field}: {tokens} > {output_max}, which is the maximum for {model}"));
        }
        if body["thinking"]["budget_tokens"].as_u64().is_some_and(|budget| budget >= tokens) {
            return reject("`max_tokens` must be greater than `thinking.budget_tokens`");
        }
    }
    let usage = json!({"input_tokens": 1, "output_tokens": 7});
    let mut answer = match uri.path() {
        "/v1/messages" => {
            json!({"type": "message", "content": [], "stop_reason": "end_turn", "usage": usage})
        }
        "/v1/responses" => {
            json!({"id": "resp_1", "object": "response", "status": "completed", "output": [], "usage": usage})
        }
        _ => {
            json!({"choices": [{"finish_reason": "stop"}], "usage": {"prompt_tokens": 1, "completion_tokens": 7}})
        }
    };
    answer["received"] = body;
    axum::Json(answer).into_response()
}

async fn start_upstream(name: &str, aliases: &[(&str, &str)]) -> Upstream {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router: axum::Router = axum::Router::new().fallback(respond);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let aliases = aliases.iter().map(|(alias, model)| ((*alias).to_owned(), (*model).to_owned())).collect();
    Upstream { name: name.into(), url, dialect: Dialect::Both, aliases, ..Upstream::default() }
}

async fn start_gateway(world: &World) -> RunningGateway {
    let upstream = start_upstream("a", &[("quick", "haiku")]).await;
    let configure = |config: &mut GatewayConfig| {
        config.upstream = Upstream::default();
        config.upstreams = vec![upstream];
        config
            .fallbacks
            .extend([("opus".into(), vec!["haiku".into()]), ("gpt-4o".into(), vec!["o3".into()])]);
    };
    world.gateway("a", configure).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_gets_its_own_maximum_and_a_budget_for_reasoning_that_fits() {
    let world = World::new(&plan("", LIMITS_AND_PRICES)).await;
    let gateway = start_gateway(&world).await;
    let thinking = json!({"type": "enabled", "budget_tokens": 100_000});
    let request = json!({"model": "opus", "max_tokens": 128_000, "thinking": thinking});
    // The limit of this tenant has room only for the lower maximum.
    let answer = answered(&message(&gateway, &[("x-tenant", "tight")], request).await);
    assert_eq!(answer["received"]["max_tokens"], 64_000);
    assert_eq!(answer["received"]["thinking"]["budget_tokens"], 50_000);
    let row = rows(&gateway, "where=marks=shortened", 1).await.remove(0);
    assert_eq!(row["marks"], "fallback shortened");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_model_of_an_alias_gets_its_maximum_in_every_field_and_a_named_model_does_not() {
    let world = World::new(&plan("", LIMITS_AND_PRICES)).await;
    let gateway = start_gateway(&world).await;
    for field in ["max_tokens", "max_completion_tokens"] {
        for (asked, sent) in [(128_000, 64_000), (500, 500)] {
            let answer = answered(&gateway.chat("acme", json!({"model": "quick", field: asked})).await);
            assert_eq!(answer["received"][field], sent);
        }
        assert_eq!(gateway.chat("acme", json!({"model": "haiku", field: 128_000})).await.status, 400);
    }
    let request = json!({"model": "quick", "input": "Hello", "store": false, "max_output_tokens": 128_000});
    let answer = answered(&gateway.post("/v1/responses", &ACME, &request).await);
    assert_eq!(answer["received"]["max_output_tokens"], 64_000);
    rows(&gateway, "where=marks=shortened", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cheaper_model_gets_its_own_maximum() {
    let degrade = "    degrade: { light: { model: { sonnet: haiku } } }\n";
    let world = World::new(&plan(degrade, LIMITS_AND_PRICES)).await;
    let gateway = start_gateway(&world).await;
    let answer = answered(&gateway.chat("acme", json!({"model": "sonnet", "max_tokens": 128_000})).await);
    assert_eq!(answer["received"]["model"], "haiku");
    assert_eq!(answer["received"]["max_tokens"], 64_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn max_tokens_is_renamed_only_for_a_model_that_the_caller_has_not_named() {
    let world = World::new(&plan("", LIMITS_AND_PRICES)).await;
    let gateway = start_gateway(&world).await;
    // The second request uses what the first one has found out.
    for (asked, sent) in [(500, 500), (128_000, 100_000)] {
        let answer = answered(&gateway.chat("acme", json!({"model": "gpt-4o", "max_tokens": asked})).await);
        assert_eq!(answer["received"]["max_completion_tokens"], sent);
    }
    assert_eq!(gateway.chat("acme", json!({"model": "o3", "max_tokens": 500})).await.status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_model_under_one_reservation_has_its_own_maximum_and_pays_for_no_more() {
    let world = World::new(&plan("", LIMITS_AND_PRICES)).await;
    let first = start_upstream("a", &[("smart", "broken"), ("slow", "late")]).await;
    let second = start_upstream("b", &[("smart", "sonnet"), ("slow", "opus")]).await;
    let gateway = super::gateway(&world, "a", vec![first, second]).await;
    // With an idempotency key, all models of an alias share one reservation.
    let key = [("idempotency-key", "one")];

    let body = chat(json!({"model": "smart", "max_tokens": 128_000}));
    let answer = answered(&read(gateway.begin("acme", &key, &body).await).await);
    assert_eq!(answer["received"]["max_tokens"], 128_000);
    let row = rows(&gateway, "where=kind=settlement&tenant=acme", 1).await.remove(0);
    assert!(!row["marks"].to_string().contains("shortened"), "{row}");

    let body = chat(json!({"model": "slow", "max_tokens": 128_000}));
    assert_eq!(read(gateway.begin("beta", &key, &body).await).await.status, 502);
    assert_eq!(world.used("beta", "money").await, 64_000);
}

//! If nobody knows the usage of a request, it pays for the body and the model that were sent, and at most its hold.

use axum::http::StatusCode;
use serde_json::json;

use super::{Provider, gateway};
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::record::rows;
use crate::world::{World, plan};

/// With `calls`, a tenant's first request is in the light tier. Only output and searches have a price.
const LIMITS_AND_PRICES: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000, every: lifetime } }
  calls: { scope: tenant, unit: requests, ladder: { alert: 1%, degrade: 99% }, period: { limit: 10, every: lifetime } }
prices:
  models:
    large: { input: 0 EUR, output: 100 EUR }
    small: { input: 0 EUR, output: 1 EUR, each: { web_search_requests: 0.01 EUR }, when: { service_tier=priority: 200% } }
    tiny: { input: 0 EUR, output: 2 EUR }
";

/// More than the estimate of a short chat's prompt.
const PROMPT_TOKENS_MAX: u64 = 50;

/// A provider behind a proxy that gives up. It may have run the request.
async fn start_late_provider() -> Provider {
    Provider::start(StatusCode::GATEWAY_TIMEOUT, json!({})).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degraded_request_without_an_answer_pays_what_the_sent_body_could_cost() {
    let degrade = "    degrade: { light: { model: { large: small, tiny: large }, max_tokens: 500, without: [tools] } }\n";
    let world = World::new(&plan(degrade, LIMITS_AND_PRICES)).await;
    let provider = start_late_provider().await;
    let gateway = world
        .gateway("a", |config| {
            config.upstream = provider.named("a", &[]);
            // Only `small` has the prices of options, so that each cost shows which model was paid.
            config.requests.refuse_unpriced = false;
        })
        .await;
    let tools = json!([{"type": "function", "function": {"name": "f", "description": "long ".repeat(300)}}]);

    // The tenant, its request, the tokens of the completions, and the micros.
    let cases = [
        ("other-model", json!({"max_tokens": 100}), 100, 100),
        ("lower-maximum", json!({"max_tokens": 1_000}), 500, 500),
        ("no-maximum", json!({}), 500, 500),
        ("choices", json!({"max_tokens": 1_000, "n": 3}), 1_500, 1_500),
        ("option", json!({"max_tokens": 1_000, "service_tier": "priority"}), 500, 1_000),
        ("fee", json!({"max_tokens": 1_000, "web_search_options": {}}), 500, 10_500),
        ("removed-tools", json!({"max_tokens": 1_000, "tools": tools}), 500, 500),
        ("stream", json!({"max_tokens": 1_000, "stream": true}), 500, 500),
        ("above-the-hold", json!({"model": "tiny", "max_tokens": 1_000}), 500, 2_000),
        ("unchanged", json!({"model": "small", "max_tokens": 100, "web_search_options": {}}), 100, 10_100),
    ];
    for (tenant, request, completion, micros) in cases {
        let answer = gateway.chat(tenant, request).await;
        assert_eq!(answer.status, 502, "{tenant}: {}", answer.text);
        assert!(!answer.headers.contains_key("x-holdfast-cost"), "{tenant}");
        assert_eq!(world.used(tenant, "money").await, micros, "{tenant}");
        let tokens = world.used(tenant, "tokens").await;
        assert!((completion..completion + PROMPT_TOKENS_MAX).contains(&tokens), "{tenant}: {tokens}");
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shortened_request_without_an_answer_pays_for_its_shorter_completion() {
    let world = World::new(&plan("", LIMITS_AND_PRICES)).await;
    let provider = start_late_provider().await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let body = chat(json!({"max_tokens": 100_000}));
    let answer = read(gateway.begin("acme", &[("x-quota-min-tokens", "100")], &body).await).await;
    assert_eq!(answer.status, 502, "{}", answer.text);
    let sent_tokens = provider.last().body["max_tokens"].as_u64().unwrap();
    assert!(sent_tokens < 10_000, "{sent_tokens}");
    assert_eq!(world.used("acme", "money").await, 100 * sent_tokens);
    assert_eq!(world.used("acme", "tokens").await, 10_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_reservation_for_two_models_pays_for_the_most_expensive_that_may_have_run() {
    let world = World::new(&plan("", LIMITS_AND_PRICES)).await;
    let late = start_late_provider().await;
    let broken = Provider::start(StatusCode::INTERNAL_SERVER_ERROR, json!({})).await;
    let cases = [
        ("cheap", [(&late, "small"), (&broken, "large")], "a", 100),
        ("expensive-first", [(&late, "large"), (&late, "small")], "a", 10_000),
        ("expensive-last", [(&late, "small"), (&late, "large")], "b", 10_000),
    ];
    for (tenant, [(first, first_model), (second, second_model)], upstream, micros) in cases {
        let upstreams =
            vec![first.named("a", &[("smart", first_model)]), second.named("b", &[("smart", second_model)])];
        let gateway = gateway(&world, tenant, upstreams).await;
        // With an idempotency key, all models of an alias share one reservation.
        let body = chat(json!({"model": "smart", "max_tokens": 100}));
        let answer = read(gateway.begin(tenant, &[("idempotency-key", "one")], &body).await).await;
        assert_eq!(answer.status, 502, "{tenant}: {}", answer.text);
        assert_eq!(world.used(tenant, "money").await, micros, "{tenant}");
        let row = rows(&gateway, &format!("where=kind=estimate&tenant={tenant}"), 1).await.remove(0);
        assert_eq!(row["upstream"], upstream, "{tenant}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degraded_request_counts_under_the_limits_of_the_asked_model() {
    let by_model = ["large", "small"].map(|model| {
        format!(
            "  of-{model}: {{ scope: tenant, unit: requests, match: {{ model: {model} }}, period: {{ limit: 2, every: lifetime }} }}\n"
        )
    });
    let degrade = "    degrade: { light: { model: { large: small } } }\n";
    let world = World::new(&plan(degrade, &(by_model.concat() + LIMITS_AND_PRICES))).await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let mut statuses = Vec::new();
    for model in ["large", "large", "large", "small", "small", "small"] {
        statuses.push(gateway.chat("acme", json!({"model": model, "max_tokens": 100})).await.status.as_u16());
        assert_eq!(provider.last().body["model"], "small");
    }
    assert_eq!(statuses, [200, 200, 429, 200, 200, 429]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degraded_request_of_a_killed_gateway_pays_what_the_sent_body_could_cost() {
    let degrade = "    degrade: { light: { model: { large: small }, max_tokens: 500 } }\n";
    let world = World::new(&plan(degrade, LIMITS_AND_PRICES)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let stalled = json!({"model": "large", "max_tokens": 1_000, "stream": true, "metadata": {"stand_in_stall_after": 2}});
    let running = gateway.begin("acme", &[], &chat(stalled)).await;
    assert_eq!(running.status(), 200);
    assert_eq!(world.line("acme", None, "money").await.held, 500);

    // Ends the gateway as a crash would.
    drop(gateway);
    let config = world.config("a", |_| {});
    let _next =
        eventually("the journal is free again", async || world.serve(config.clone(), None).await).await;
    assert_eq!(world.used("acme", "money").await, 500);
    assert!(world.used("acme", "tokens").await < 500 + PROMPT_TOKENS_MAX);
    world.audit().await;
}

//! The example for axum books what our gateway books, and every entry point notices missing money.

#[path = "../../../client/examples/axum_service.rs"]
#[allow(dead_code)]
mod example;

use serde_json::{Value, json};
use tonic::codegen::Service;

use super::open;
use crate::admission::entry_points::{ENTRY_POINTS, EntryPoint, EntryPoints, Outcome};
use crate::api::reservations::{new_id, post, report, reserve, with};
use crate::client::chat;
use crate::record::rows;
use crate::world::{World, plan};

const PRICED: &str = "  money: { scope: tenant, unit: micros, period: { limit: 1 EUR, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000_000, every: lifetime } }
prices:
  models:
    large: { input: 2 EUR, cached: 0.5 EUR, output: 10 EUR, reasoning: 12 EUR }
    small: { input: 0.1 EUR, output: 0.4 EUR }
";

#[tokio::test(flavor = "multi_thread")]
async fn the_example_and_the_gateway_book_the_same_for_the_same_chats() {
    let route = "    degrade: { heavy: { model: { large: small }, max_tokens: 20 } }\n";
    let world = World::new(&plan(route, PRICED)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut example = example::make_router(&open(&world).await, world.config("a", |_| {}).upstream.url);
    let classes = json!({"stand_in_prompt_tokens": 60, "stand_in_cached_tokens": 20, "stand_in_tokens": 40, "stand_in_reasoning_tokens": 9});
    let chats = [
        (200, json!({"max_tokens": 30})),
        (200, json!({"max_tokens": 90, "metadata": classes})),
        (200, json!({"max_tokens": 90, "metadata": classes, "stream": true})),
        (200, json!({"max_tokens": 30, "model": "small-2026-01-15"})),
        (400, json!({"max_tokens": 30, "model": "unpriced"})),
        (200, json!({"max_tokens": 30, "metadata": {"stand_in_prompt_tokens": 480_000}})),
        (200, json!({"max_tokens": 90, "metadata": {"stand_in_tokens": 90}})),
        // Only the gateway reserves once more for the cheaper model. Debt stops that too.
        (200, json!({"max_tokens": 30, "metadata": {"stand_in_prompt_tokens": 480_000}})),
        (429, json!({"max_tokens": 9_000})),
    ];
    for (status, fields) in chats {
        assert_eq!(gateway.chat("ours", fields.clone()).await.status, status, "{fields}");
        let request = hyper::Request::post("/v1/chat/completions")
            .header("x-tenant", "theirs")
            .header("content-type", "application/json");
        let response = example.call(request.body(chat(fields.clone()).to_string()).unwrap()).await.unwrap();
        assert_eq!(response.status(), status, "{fields}");
        axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        for limit in ["money", "tokens"] {
            assert_eq!(
                world.used("theirs", limit).await,
                world.used("ours", limit).await,
                "{limit} of {fields}"
            );
        }
    }
    let booked = async |tenant: &str| -> Vec<Value> {
        let mut rows = rows(&gateway, &format!("tenant={tenant}&kind=settlement"), 7).await;
        for row in &mut rows {
            row.as_object_mut().unwrap().retain(|name, _| {
                ["model", "token", "price", "cost", "source"].iter().any(|part| name.contains(part))
                    && !name.contains("held")
                    // Only the gateway keeps a trail.
                    && name != "asked_model"
            });
        }
        rows
    };
    let theirs = booked("theirs").await;
    assert_eq!(theirs, booked("ours").await);
    assert_eq!(theirs[1]["cached_tokens"], 20, "{}", theirs[1]);
    assert_eq!(theirs[5]["answered_model"], "small");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_cannot_pass_a_limit_on_money_by_leaving_out_the_money() {
    let free = format!("{PRICED}tenants:\n  free: {{ limits: {{ money: unlimited }} }}\n");
    let world = World::new(&plan("", &free)).await;
    let gateways = world.gateways(|_| {}).await;
    let ask = async |tenant: &str, model: Value| {
        let body = json!({"route": "chat", "model": model, "amounts": {"tokens": 100_000}});
        reserve(&gateways, tenant, new_id(&world), body).await
    };
    let refused = ask("acme", json!("large")).await;
    assert_eq!(refused.status, 400);
    assert!(refused.text.contains("micros is missing"), "{}", refused.text);
    with(200, &ask("free", json!("large")).await);
    with(200, &ask("acme", json!("unpriced")).await);
    with(200, &ask("acme", Value::Null).await);

    // The other gateway gets the settlement.
    for (used, money) in
        [(json!({"tokens": 5}), 45), (json!({"tokens": 0}), 45), (json!({"tokens": 5, "micros": 1}), 46)]
    {
        let id = new_id(&world);
        let body =
            json!({"route": "chat", "model": "large", "amounts": {"tokens": 10, "micros": 90}, "start": {}});
        with(200, &reserve(&gateways, "beta", id, body).await);
        with(200, &post(&gateways, "beta", id, "settle", json!({"used": used})).await);
        assert_eq!(world.used("beta", "money").await, money);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_entry_point_counts_admitted_requests_that_state_no_money() {
    let world = World::new(&plan("", PRICED)).await;
    let entries = EntryPoints::start(&world, &world.cluster.configs[0].client.listen, 30_000).await;
    entries.envoy.until_healthy().await;
    for entry in ENTRY_POINTS {
        // The proxy refuses a model without a price.
        let runs = entries.ask(&world, entry, "acme", "unpriced", 5).await == Outcome::Runs;
        assert_eq!(runs, !matches!(entry, EntryPoint::Proxy), "{entry:?}");
    }
    entries.until_metric("holdfast_gateway_money_unstated_total", 1).await;

    let gateway = &entries.gateway;
    with(200, &report(gateway, "acme", new_id(&world), 5).await);
    assert!(gateway.get("/metrics", &[]).await.text.contains("money_unstated_total 2\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degraded_chat_that_hangs_up_at_the_example_pays_its_degraded_maximum() {
    let route = "    degrade: { heavy: { model: { large: small }, max_tokens: 20 } }\n";
    let world = World::new(&plan(route, &PRICED.replace(", reasoning: 12 EUR", ""))).await;
    let mut example = example::make_router(&open(&world).await, world.config("a", |_| {}).upstream.url);
    let body = json!({"model": "large", "max_tokens": 98_000, "stream": true, "messages": [{"role": "user", "content": "a"}], "metadata": {"stand_in_stall_after": 3}});
    let request = hyper::Request::post("/v1/chat/completions")
        .header("x-tenant", "acme")
        .header("content-type", "application/json");
    assert_eq!(example.call(request.body(body.to_string()).unwrap()).await.unwrap().status(), 200);
    assert_eq!([world.used("acme", "tokens").await, world.used("acme", "money").await], [30, 9]);
}

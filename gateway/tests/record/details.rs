//! Each entry point says what it knows of a request.

use holdfast_client::{usage, v1};
use holdfast_gateway::{Dialect, GatewayConfig};
use serde_json::{Value, json};

use super::{PRICED, TRACE_ID, TRACEPARENT, assert_has, hundred_tokens, rows};
use crate::admission::shards::cut_off_soon;
use crate::api::reservations::{new_id, post, reserve, with};
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient};
use crate::world::{World, plan};

fn named_upstream(config: &mut GatewayConfig) {
    (config.upstream.name, config.upstream.dialect) = ("near".into(), Dialect::Both);
}

/// What the row of a request with [`hundred_tokens`] has.
fn of_hundred_tokens() -> Value {
    json!({
        "kind": "settlement", "tenant": "acme", "gateway": "a", "model": "large", "answered_model": "large", "upstream": "near",
        "status": 200, "trace_id": TRACE_ID, "tokens": 100, "input_tokens": 40, "cached_tokens": 20, "output_tokens": 40,
        "micros": 490, "price_generation": 1,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_request_is_one_row_with_the_arithmetic_of_its_price() {
    let world = World::new(&plan("", PRICED)).await;
    let gateway = world.gateway("a", named_upstream).await;
    let key = world.key("ci", "acme/ada").await;
    let headers = [("authorization", key.as_str()), TRACEPARENT];
    for (path, stream) in
        [("/v1/chat/completions", false), ("/v1/chat/completions", true), ("/v1/messages", true)]
    {
        let body = chat(json!({"max_tokens": 40, "stream": stream, "metadata": hundred_tokens()}));
        let answer = gateway.post(path, &headers, &body).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        let id = answer.headers["x-holdfast-reservation"].to_str().unwrap();
        let row = rows(&gateway, &format!("id={id}"), 1).await.remove(0);
        assert_has(&row, of_hundred_tokens());
        assert_has(&row, json!({"user": "ada", "key": "ci"}));
        match answer.headers.get("request-id") {
            Some(id) => assert_eq!(row["provider_id"], id.to_str().unwrap()),
            None => assert!(answer.text.contains(&format!("\"id\":{}", row["provider_id"])), "{row:#}"),
        }
        assert!(!row.to_string().contains("How are you") && !row.to_string().contains("secret"), "{row:#}");
    }
    let page = world.ledger.usage_page(v1::ListUsageRequest::default()).await.unwrap();
    let costs: Vec<_> = page.rows.iter().filter_map(|row| usage::cost_of(row.details.as_ref()?)).collect();
    assert_eq!(costs, [490; 3]);

    let failing = chat(json!({"max_tokens": 5, "metadata": {"stand_in_status": 503}}));
    assert_eq!(gateway.post("/v1/chat/completions", &headers, &failing).await.status, 502);
    assert_has(&rows(&gateway, "status=503", 1).await[0], json!({"upstream": "near", "input_tokens": null}));
}

#[tokio::test(flavor = "multi_thread")]
async fn details_come_from_the_journal_after_a_kill() {
    let mut world = World::new(&plan("", PRICED)).await;
    let config = world.config("a", |config| {
        named_upstream(config);
        config.response_pause_ms = 3_600_000;
    });
    let gateway = world.serve(config.clone(), None).await.unwrap();
    let headers = [("x-tenant", "acme"), TRACEPARENT];
    let later = json!({"model": "large", "input": "a", "background": true, "metadata": hundred_tokens()});
    with(200, &gateway.post("/v1/responses", &headers, &later).await);
    let mut slowly = hundred_tokens();
    slowly["stand_in_tokens_per_s"] = 20.into();
    let slow = chat(json!({"max_tokens": 40, "stream": true, "metadata": slowly}));
    let slow = gateway.begin("acme", &[TRACEPARENT], &slow).await;
    world.cluster.stop(0);
    assert!(read(slow).await.is_whole);
    let journal = config.data_dir.join("journal/entries.log");
    let has_end = || std::fs::read(&journal).unwrap().windows(8).any(|bytes| bytes == b"chatcmpl");
    eventually("the journal has the end", async || has_end().then_some(())).await;
    drop(gateway);

    world.cluster.start(0);
    let mut config = GatewayConfig { response_pause_ms: 20, ..config };
    cut_off_soon(&mut config);
    let gateway = eventually("the journal is free", async || world.serve(config.clone(), None).await).await;
    for row in rows(&gateway, "tenant=acme", 2).await {
        assert_has(&row, of_hundred_tokens());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_state_details_and_wrong_ones_book_nothing() {
    let world = World::new(&plan("", PRICED)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let id = new_id(&world);
    let held =
        json!({"route": "chat", "model": "large", "amounts": {"tokens": 50, "micros": 500}, "start": {}});
    with(200, &reserve(&gateway, "acme", id, held).await);
    let used = json!({"tokens": 30, "micros": 140});
    for (wrong, named) in [
        (json!({"gateway": "b"}), "gateway"),
        (json!({"status": 7}), "status"),
        (json!({"model": "a\nb"}), "model"),
        (json!({"provider_id": "x".repeat(257)}), "provider_id"),
        (json!({"trace_id": "7"}), "trace_id"),
        (json!({"tokens": {"input": 31}}), "add up to 31"),
        (json!({"tokens": {"prompt": 1}}), "tokens"),
        (json!({"prices": {"input": 1}}), "prices"),
        (json!("large"), "cannot be read"),
    ] {
        let problem =
            with(400, &post(&gateway, "acme", id, "settle", json!({"used": used, "details": wrong})).await);
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.starts_with("details") && detail.contains(named), "{detail}");
    }
    let guess = json!({"used": {}, "estimated": true, "details": {"upstream": "far"}});
    with(200, &post(&gateway, "acme", id, "settle", guess).await);
    let details = json!({
        "model": "large-2", "status": 200, "provider_id": "req_7",
        "tokens": {"input": 20, "output": 10}, "prices": {"input": 2_000_000, "output": 10_000_000},
    });
    with(200, &post(&gateway, "acme", id, "correct", json!({"used": used, "details": details})).await);
    let report = json!({"id": new_id(&world).to_string(), "route": "chat", "used": used, "details": details});
    with(200, &gateway.post("/v1/usage", &[("x-tenant", "acme"), TRACEPARENT], &report).await);

    let rows = rows(&gateway, "tenant=acme", 3).await;
    assert_has(&rows[0], json!({"kind": "estimate", "gateway": "a", "upstream": "far", "tokens": 50}));
    assert_has(
        &rows[1],
        json!({"kind": "correction", "answered_model": "large-2", "tokens": -20, "input_tokens": 20}),
    );
    assert_has(
        &rows[2],
        json!({"kind": "report", "gateway": "a", "provider_id": "req_7", "trace_id": TRACE_ID}),
    );
}

/// The plan has no labels.
#[tokio::test(flavor = "multi_thread")]
async fn requests_of_envoy_name_the_gateway_and_the_key() {
    let limits = "  all: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n";
    let mut world = World::new(&plan("    on_unavailable: open\n", limits)).await;
    let envoy = EnvoyClient::new(&world, |config| {
        (config.envoy.credential_labels, config.envoy.deadline_ms) = (true, 2_000);
    });
    let envoy = envoy.await;
    let ask = async || envoy.ask(&[&[("tenant", "acme"), ("key", "ci")]], 3).await.unwrap().overall_code();
    assert_eq!(ask().await, Code::Ok);
    assert_eq!(world.used("acme", "all").await, 3);
    world.cluster.stop(0);
    assert_eq!(ask().await, Code::Ok);
    world.cluster.start(0);
    let gateway = world.gateway("reader", |_| {}).await;
    for (row, kind) in
        rows(&gateway, "tenant=acme&requests=3", 2).await.iter().zip(["settlement", "open_run"])
    {
        assert_has(row, json!({"kind": kind, "gateway": "a", "key": "ci"}));
    }
}

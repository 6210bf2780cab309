//! Usage without a price, and costs that the provider reports.

use serde_json::json;

use super::{CHAT, MESSAGES, ask, before_echo, usage};
use crate::record::rows;

#[tokio::test(flavor = "multi_thread")]
async fn usage_without_a_price_is_counted_and_marked() {
    let (_world, gateway) = before_echo(|_| {}).await;
    ask(
        &gateway,
        "acme",
        MESSAGES,
        json!({"model": "big"}),
        usage(10, 10, json!({"service_tier": "standard"})),
    )
    .await;
    let more = json!({"server_tool_use": {"web_search_requests": 2}, "speed": "fast"});
    let answer = ask(&gateway, "acme", MESSAGES, json!({"model": "big"}), usage(10, 10, more)).await;
    assert_eq!(answer.headers["x-holdfast-cost"], "0.000180 USD");
    let row = rows(&gateway, "where=unpriced%3E%3D1", 1).await.remove(0);
    assert_eq!(
        (&row["unpriced"], &row["fees"]),
        (&json!(2), &json!({"speed=fast": 1, "web_search_requests": 2}))
    );
    let metrics = gateway.get("/metrics", &[]).await.text;
    for kind in ["quantity", "option"] {
        assert!(
            metrics.contains(&format!("holdfast_gateway_unpriced_total{{kind=\"{kind}\"}} 1")),
            "{metrics}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_refuses_what_has_no_price() {
    let (_world, gateway) = before_echo(|_| {}).await;
    let search = json!([{"type": "web_search_20250305"}]);
    for (request, refused) in [
        (json!({"model": "big", "speed": "fast"}), Some("speed=fast")),
        (json!({"model": "big", "tools": search}), Some("web_search_requests")),
        (json!({"model": "big", "service_tier": "auto"}), None),
        (json!({"model": "small", "speed": "fast", "tools": search}), None),
    ] {
        let answer = ask(&gateway, "acme", MESSAGES, request, usage(1, 1, json!({}))).await;
        assert_eq!(answer.status, if refused.is_some() { 400 } else { 200 }, "{}", answer.text);
        assert!(answer.text.contains(refused.unwrap_or_default()), "{}", answer.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reported_cost_counts_only_for_an_upstream_that_is_set_to_it() {
    for (is_set, wanted) in [(false, 180), (true, 70_000)] {
        let (world, gateway) = before_echo(|config| config.upstream.use_reported_cost = is_set).await;
        ask(&gateway, "acme", CHAT, json!({"model": "big"}), usage(10, 10, json!({"cost": 0.07}))).await;
        assert_eq!(world.used("acme", "money").await, wanted);
        // Without a reported cost, the plan's prices count.
        ask(&gateway, "beta", CHAT, json!({"model": "big"}), usage(10, 10, json!({}))).await;
        assert_eq!(world.used("beta", "money").await, 180);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_models_has_none_that_would_be_refused_for_its_price() {
    let world = crate::world::World::new(&super::PLAN.replace("big:", "large:")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let list = gateway.get("/v1/models", &[("x-tenant", "acme")]).await.document();
    let ids: Vec<_> =
        list["data"].as_array().unwrap().iter().map(|model| model["id"].as_str().unwrap()).collect();
    assert_eq!(ids, ["large", "small"]);
    let refused = gateway.chat("acme", json!({"model": "new"})).await;
    assert!(refused.status == 400 && refused.text.contains("holdfast prices update"), "{}", refused.text);
}

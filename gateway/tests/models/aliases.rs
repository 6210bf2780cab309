//! Names of one's own.

use axum::http::StatusCode;
use serde_json::json;

use super::{ACME, Provider, answered, ask, gateway, message, refusal};
use crate::api::reservations::{new_id, reserve};
use crate::client::chat;
use crate::world::{World, plan};

const MONEY: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: day } }\n";

/// A limit of two requests on these models.
fn twice(id: &str, models: &str) -> String {
    format!(
        "  {id}: {{ scope: tenant, unit: requests, match: {{ model: [{models}] }}, period: {{ limit: 2, every: day }} }}\n"
    )
}

fn priced(plan: &str, models: &[(&str, u32)]) -> String {
    let line = |(model, euros): &(&str, u32)| {
        format!("    {model}: {{ input: {euros} EUR, output: {euros} EUR }}\n")
    };
    format!("{plan}prices:\n  models:\n{}", models.iter().map(line).collect::<String>())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_upstream_gets_its_own_model_and_is_paid_by_its_price() {
    let world = World::new(&priced(&plan("", MONEY), &[("big", 2), ("huge", 7), ("tiny", 1)])).await;
    let (failing, spare) = (
        Provider::start(StatusCode::INTERNAL_SERVER_ERROR, json!({})).await,
        Provider::answering(json!({})).await,
    );
    let upstreams = vec![
        failing.named("a", &[("smart", "huge")]),
        spare.named("b", &[("smart", "big"), ("fast", "tiny")]),
    ];
    let gateway = gateway(&world, "a", upstreams).await;

    answered(&ask(&gateway, "acme", "smart").await);
    assert_eq!((&failing.last().body["model"], &spare.last().body["model"]), (&json!("huge"), &json!("big")));
    assert_eq!(world.used("acme", "money").await, 2 * 1_100);

    // An upstream that takes all models does not take the aliases of another one.
    answered(&gateway.post("/openai/deployments/fast/chat/completions", &ACME, &chat(json!({}))).await);
    assert_eq!((failing.count(), &spare.last().body["model"]), (1, &json!("tiny")));
    assert_eq!(world.used("acme", "money").await, 3 * 1_100);

    answered(&gateway.post("/v1/messages/count_tokens", &ACME, &chat(json!({"model": "fast"}))).await);
    assert_eq!(spare.last().body["model"], "tiny");
    let further = json!({"model": "fast", "fallbacks": [{"model": "smart"}], "tools": [{"model": "smart", "type": "advisor_1"}]});
    answered(&message(&gateway, &ACME, further).await);
    let sent = spare.last().body;
    assert_eq!((&sent["fallbacks"][0]["model"], &sent["tools"][0]["model"]), (&json!("big"), &json!("big")));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hold_pays_for_the_dearest_model_under_its_reservation() {
    let little = MONEY.replace("100 EUR", "5000");
    let world = World::new(&priced(&plan("", &little), &[("big", 1), ("huge", 100)])).await;
    let provider = Provider::answering(json!({})).await;
    let upstreams = vec![provider.named("a", &[("smart", "big")]), provider.named("b", &[("smart", "huge")])];
    let gateway = gateway(&world, "a", upstreams).await;
    refusal(&ask_with_key(&gateway, "k").await, 429, "insufficient_quota");
    answered(&ask(&gateway, "acme", "smart").await);
}

/// Such a request has one reservation for all models of its alias.
async fn ask_with_key(gateway: &crate::world::RunningGateway, key: &str) -> crate::client::Answer {
    let body = json!({"model": "smart", "max_tokens": 100, "messages": []});
    gateway.post("/v1/chat/completions", &[("x-tenant", "acme"), ("idempotency-key", key)], &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_price_and_a_limit_on_either_name_bind_both() {
    let provider = Provider::answering(json!({})).await;
    for known in ["smart", "big"] {
        let limits = format!("{MONEY}{}", twice("dear", known));
        let world = World::new(&priced(&plan("", &limits), &[(known, 3), ("\"*\"", 1)])).await;
        let gateway =
            gateway(&world, "a", vec![provider.named("a", &[("smart", "big"), ("clever", "big")])]).await;
        for model in ["smart", "big"] {
            answered(&ask(&gateway, "acme", model).await);
        }
        assert_eq!(world.used("acme", "money").await, 2 * 3 * 1_100, "{known}");
        for model in ["smart", "big", "clever"] {
            refusal(&ask(&gateway, "acme", model).await, 429, "insufficient_quota");
            let behind_another =
                gateway.chat("acme", json!({"model": "tiny", "models": ["tiny", model]})).await;
            refusal(&behind_another, 429, "insufficient_quota");
            let own = json!({"route": "chat", "model": model, "amounts": {"requests": 1}});
            assert_eq!(reserve(&gateway, "acme", new_id(&world), own).await.status, 429, "{known} {model}");
        }
        answered(&ask(&gateway, "acme", "tiny").await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_names_of_a_model_share_its_balance() {
    let each = "  each: { scope: tenant+model, unit: requests, period: { limit: 2, every: day } }\n";
    let world = World::new(&priced(&plan("", each), &[("big", 3), ("tiny", 1), ("\"*\"", 9)])).await;
    let provider = Provider::answering(json!({})).await;
    let gateway =
        gateway(&world, "a", vec![provider.named("a", &[("smart", "big"), ("clever", "big")])]).await;
    for (model, status) in [("smart", 200), ("clever", 200), ("big", 429), ("tiny", 200)] {
        assert_eq!(ask(&gateway, "acme", model).await.status, status, "{model}");
    }
    assert_eq!(gateway.chat("acme", json!({"model": "tiny", "models": ["big"]})).await.status, 429);
    let with_invented_model = gateway.chat("acme", json!({"model": "big", "models": ["invented"]})).await;
    assert_eq!(with_invented_model.status, 429, "a name without an entry gives no new balance");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_never_runs_past_a_limit_that_its_name_does_not_fit() {
    let limits = [
        twice("of-big", "big"),
        twice("of-huge", "huge"),
        twice("of-fast", "fast"),
        twice("of-tiny", "tiny"),
    ];
    let world = World::new(&plan("", &limits.concat())).await;
    let (failing, spare) = (
        Provider::start(StatusCode::INTERNAL_SERVER_ERROR, json!({})).await,
        Provider::answering(json!({})).await,
    );
    let upstreams = vec![
        failing.named("a", &[("smart", "big")]),
        spare.named("b", &[("smart", "huge"), ("fast", "tiny")]),
    ];
    let gateway = gateway(&world, "a", upstreams).await;
    let two_models = gateway.chat("acme", json!({"model": "huge", "models": ["fast"]})).await;
    let text = refusal(&two_models, 400, "ambiguous_model");
    assert!(text.contains("add \"huge\" to the models of the limit of-fast"), "{text}");

    // With a key, the spare one is asked only when the first is known to fail, and then under its own limit.
    let mut statuses = Vec::new();
    for number in 0..8 {
        let answer = if number == 0 {
            ask(&gateway, "acme", "smart").await
        } else {
            ask_with_key(&gateway, &number.to_string()).await
        };
        statuses.push(answer.status.as_u16());
    }
    // When that limit is spent, the failing one is tried again.
    assert_eq!(statuses, [200, 502, 502, 502, 502, 200, 502, 502]);
    assert_eq!((spare.count(), world.used("acme", "of-huge").await), (2, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_degrades_a_model_by_any_of_its_names() {
    let route = "    degrade: { light: { model: { smart: fast } } }\n";
    let limits =
        format!("{MONEY}  last: {{ scope: tenant, unit: requests, period: {{ limit: 1, every: day }} }}\n");
    let lists = "allowed_models:\n  only-big: { match: { tenant: beta }, models: [big] }\n";
    let world = World::new(&priced(&(plan(route, &limits) + lists), &[("big", 3), ("tiny", 1)])).await;
    let provider = Provider::answering(json!({})).await;
    let gateway =
        gateway(&world, "a", vec![provider.named("a", &[("smart", "big"), ("fast", "tiny")])]).await;
    for (tenant, said, sent, euros) in
        [("acme", "big", "tiny", 1), ("zeta", "smart", "tiny", 1), ("beta", "smart", "big", 3)]
    {
        answered(&ask(&gateway, tenant, said).await);
        assert_eq!(provider.last().body["model"], sent, "{tenant}");
        assert_eq!(world.used(tenant, "money").await, euros * 1_100, "{tenant}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_price_and_the_list_of_an_alias_are_not_those_of_the_model_that_it_hides() {
    let lists = "allowed_models: { few: { match: { tenant: beta }, models: [big] } }\n";
    let world = World::new(&priced(&(plan("", MONEY) + lists), &[("big", 1), ("best", 10)])).await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[("big", "tiny"), ("best", "big")])]).await;
    answered(&ask(&gateway, "acme", "best").await);
    assert_eq!(world.used("acme", "money").await, 11_000);
    answered(&ask(&gateway, "beta", "big").await);
    assert_eq!(world.used("beta", "money").await, 1_100);
    refusal(&ask(&gateway, "beta", "best").await, 403, "model_not_allowed");
}

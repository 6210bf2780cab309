//! Lists of allowed models.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{ACME, Provider, answered, ask, gateway, message, refusal};
use crate::api::reservations::{new_id, reserve};
use crate::client::chat;
use crate::envoy::client::{Code, EnvoyClient};
use crate::world::{World, plan};

const CALLS: &str = "  calls: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";
const LISTS: &str = "tiers: { free: { limits: { calls: 500 } } }
tenants: { acme: { tier: free } }
allowed_models:
  free-tier: { match: { tier: free }, models: [smart, \"tin*\"] }
  ci: { match: { labels: { key: ci } }, models: [tiny, huge] }
";

async fn world() -> World {
    World::new(&(plan("", CALLS) + LISTS)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_counts_also_in_the_query_and_in_headers() {
    let (world, provider) = (world().await, Provider::answering(json!({})).await);
    let gateway = gateway(&world, "a", vec![provider.named("a", &[("smart", "big")])]).await;
    let ask = async |tenant: &str, query: &str, model: &str| {
        let headers = [("x-tenant", tenant), ("azureml-model-deployment", "big"), ("x-model-hint", "a")];
        gateway.post(&format!("/v1/chat/completions?{query}"), &headers, &chat(json!({"model": model}))).await
    };
    for query in
        ["model=big", "a=1&%4Dodel=bi%67", "a=1;model=big", "model=tiny&models[]=big", "deployment_id=big"]
    {
        refusal(&ask("acme", query, "tiny").await, 403, "model_not_allowed");
        // Without a list, the caller would pay for the cheaper model.
        assert!(ask("beta", query, "tiny").await.text.contains("name it only in the body"), "{query}");
    }
    let counted = gateway.post("/v1/messages/count_tokens?model=big", &ACME, &json!({"model": "tiny"})).await;
    refusal(&counted, 403, "model_not_allowed");
    assert_eq!(provider.count(), 0);

    answered(&ask("acme", "a=1&model=smart", "smart").await);
    let arrived = provider.last();
    assert_eq!((arrived.query.as_deref(), &arrived.body["model"]), (Some("a=1"), &json!("big")));
    assert_eq!(
        ["azureml-model-deployment", "x-model-hint"].map(|name| arrived.headers.contains_key(name)),
        [false, true]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_uses_only_what_all_its_lists_have() {
    let (world, provider) = (world().await, Provider::answering(json!({})).await);
    let key = world.key("ci", "acme").await;
    let gateway =
        gateway(&world, "a", vec![provider.named("a", &[("smart", "big"), ("fast", "tiny")])]).await;
    for (tenant, model) in [("acme", "smart"), ("acme", "tiny"), ("acme", "fast"), ("beta", "big")] {
        answered(&ask(&gateway, tenant, model).await);
    }
    let (count, used) = (provider.count(), world.used("acme", "calls").await);

    let text = refusal(&ask(&gateway, "acme", "big").await, 403, "model_not_allowed");
    assert!(
        text.contains("\"big\" is not allowed") && text.contains("free-tier") && text.contains("smart, tin*"),
        "{text}"
    );
    for (model, list) in [("smart", "list ci "), ("huge", "list free-tier ")] {
        let refused = message(&gateway, &[("authorization", &key)], json!({"model": model})).await;
        assert!(refusal(&refused, 403, "model_not_allowed").contains(list), "{}", refused.text);
        assert_eq!(refused.document()["error"]["type"], "permission_error");
    }
    for (path, body) in [
        ("/v1/chat/completions", json!({"model": "tiny", "models": ["tiny", "big"]})),
        ("/v1/messages", json!({"model": "tiny", "max_tokens": 9, "fallbacks": [{"model": "big"}]})),
        ("/v1/messages", json!({"model": "tiny", "max_tokens": 9, "fallbacks": "default"})),
        (
            "/v1/messages",
            json!({"model": "tiny", "max_tokens": 9, "tools": [{"type": "advisor_1", "model": "big"}]}),
        ),
        ("/v1/messages/count_tokens", json!({"model": "big"})),
        ("/v1/responses", json!({"prompt": {"id": "pmpt_1"}})),
        ("/openai/deployments/big/chat/completions", chat(json!({"model": "tiny"}))),
    ] {
        refusal(&gateway.post(path, &ACME, &body).await, 403, "model_not_allowed");
    }
    assert_eq!((provider.count(), world.used("acme", "calls").await), (count, used));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_does_not_reach_a_model_that_is_not_allowed() {
    let world = world().await;
    let (failing, spare) = (
        Provider::start(StatusCode::INTERNAL_SERVER_ERROR, json!({})).await,
        Provider::answering(json!({})).await,
    );
    let gateway = gateway(
        &world,
        "a",
        vec![failing.named("a", &[("fast", "tiny")]), spare.named("b", &[("fast", "big")])],
    )
    .await;
    assert_eq!((ask(&gateway, "acme", "fast").await.status.as_u16(), spare.count()), (502, 0));
    answered(&ask(&gateway, "beta", "fast").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_models_has_aliases_and_only_what_the_caller_may_use() {
    let (world, provider) = (world().await, Provider::answering(json!({})).await);
    let upstream = provider.named("", &[("smart", "big"), ("secret", "unlisted")]);
    let gateway = world.gateway("a", |config| config.upstream = upstream).await;
    let ids = |list: Value| {
        list["data"].as_array().unwrap().iter().map(|model| model["id"].clone()).collect::<Value>()
    };
    assert_eq!(ids(answered(&gateway.get("/v1/models", &ACME).await)), json!(["smart", "tiny"]));
    let beta = [("x-tenant", "beta"), ("anthropic-version", "2023-06-01")];
    assert_eq!(
        ids(answered(&gateway.get("/v1/models", &beta).await)),
        json!(["secret", "smart", "big", "tiny"])
    );
    assert_eq!(answered(&gateway.get("/v1/models/smart", &ACME).await), json!({"id": "smart"}));
    assert_eq!(answered(&gateway.get("/v1/models/secret", &beta).await)["type"], "model");
    for path in ["/v1/models/big", "/v1/models/secret", "/openai/models/b%69g"] {
        refusal(&gateway.get(path, &ACME).await, 403, "model_not_allowed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_entry_points_refuse_a_model_too_but_book_what_it_has_used() {
    let world = world().await;
    let gateway = world.gateway("b", |_| {}).await;
    let of = |model: &str| json!({"route": "chat", "model": model, "amounts": {"requests": 1}});
    let refused = reserve(&gateway, "acme", new_id(&world), of("big")).await;
    let problem = refused.document();
    assert_eq!(
        (refused.status.as_u16(), &problem["code"], &problem["list"]),
        (403, &json!("model_not_allowed"), &json!("free-tier"))
    );
    let used =
        json!({"id": new_id(&world).to_string(), "route": "chat", "model": "big", "used": {"requests": 1}});
    answered(&gateway.post("/v1/usage", &ACME, &used).await);
    assert_eq!(world.used("acme", "calls").await, 1);
    answered(&reserve(&gateway, "acme", new_id(&world), of("tiny")).await);

    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let refused = envoy.ask(&[&[("tenant", "acme"), ("model", "big")]], 1).await.unwrap();
    assert_eq!(refused.overall_code(), Code::OverLimit);
    assert!(String::from_utf8(refused.raw_body).unwrap().contains("model_not_allowed"));
    assert_eq!(
        envoy.ask(&[&[("tenant", "acme"), ("model", "tiny")]], 1).await.unwrap().overall_code(),
        Code::Ok
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_also_binds_models_that_a_request_names_in_other_ways() {
    let (world, provider) = (world().await, Provider::answering(json!({})).await);
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let tools = json!([{"type": "image_generation"}]);
    for (body, model) in [
        (json!({"model": "tiny", "input": "a", "tools": tools}), "gpt-image-1"),
        (json!({"model": "tiny", "input": [{"type": "additional_tools", "tools": tools}]}), "gpt-image-1"),
        (json!({"model": "tiny", "input": "a", "MODEL": "big"}), "big"),
    ] {
        let text = refusal(&gateway.post("/v1/responses", &ACME, &body).await, 403, "model_not_allowed");
        assert!(text.contains(model), "{text}");
    }
    assert_eq!(provider.count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_picture_of_a_tool_is_held_and_paid_also_if_its_tokens_are_not_reported() {
    let money = "  money: { scope: tenant, unit: micros, period: { limit: 0.1 EUR, every: day } }
prices:
  models:
    tiny: { input: 1 EUR, output: 1 EUR }
    gpt-image-1: { input: 5 EUR, output: 40 EUR }
";
    let world = World::new(&plan("", money)).await;
    let made = json!({"output": [{"type": "image_generation_call", "quality": "low"}]});
    let provider = Provider::answering(made).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let ask = async |quality: &str| {
        let added =
            json!({"type": "additional_tools", "tools": [{"type": "image_generation", "quality": quality}]});
        gateway
            .post(
                "/v1/responses",
                &ACME,
                &json!({"model": "tiny", "max_output_tokens": 100, "input": [added]}),
            )
            .await
    };
    refusal(&ask("high").await, 429, "insufficient_quota");
    answered(&ask("low").await);
    assert_eq!(world.used("acme", "money").await, 1_100 + 500 * 40);
}

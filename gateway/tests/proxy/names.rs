//! Names that others gave to users and models.

use serde_json::json;

use crate::world::{World, plan};

const LIMITS: &str = "  tokens: { scope: tenant+user+model, unit: tokens, period: { limit: 100000, every: day } }\n\
                      \x20 money: { scope: tenant, unit: micros, period: { limit: 1000000, every: day } }\n\
                      prices:\n\
                      \x20 models: { \"*\": { input: 1 EUR, output: 1 EUR } }\n";

/// Whatever a provider calls a model is its name. The same for users.
#[tokio::test(flavor = "multi_thread")]
async fn models_have_the_names_of_their_providers() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let key = world.key("gw1", "acme/auth0|5f7c").await;
    for model in ["@cf/meta/llama-3.1-8b-instruct", "~anthropic/claude-sonnet-latest", "/models/qwen"] {
        let answer = gateway.chat("acme/_ada", json!({"model": model})).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        assert!(answer.headers["ratelimit"].to_str().unwrap().contains("\"tokens\""));
        assert_eq!(world.seen.requests().pop().unwrap().model, model);
        let body = crate::client::chat(json!({"model": model}));
        let answer = gateway.post("/v1/chat/completions", &[("authorization", key.as_str())], &body).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
    }
    for user in ["_ada", "auth0%7C5f7c"] {
        let quota = gateway.get(&format!("/api/quota/acme?user={user}"), &[]).await.document();
        let limits = quota["limits"].as_array().unwrap();
        assert_eq!(limits.iter().filter(|limit| limit["id"] == "tokens").count(), 3, "{quota}");
    }
    world.audit().await;
}

/// A stored prompt names the model, so the request has none.
#[tokio::test(flavor = "multi_thread")]
async fn a_stored_prompt_names_the_model() {
    let prices =
        "  models: { large: { input: 9 EUR, output: 9 EUR } }\n  unknown: { input: 2 EUR, output: 2 EUR }\n";
    let limits =
        "  money: { scope: tenant, unit: micros, period: { limit: 1000000, every: day } }\nprices:\n";
    let world = World::new(&plan("", &format!("{limits}{prices}"))).await;
    let gateway = world.gateway("a", |config| config.requests.shared_files = vec!["pmpt_*".into()]).await;
    let body = json!({"prompt": {"id": "pmpt_1"}, "max_output_tokens": 20});
    let answer = gateway.post("/v1/responses", &[("x-tenant", "acme")], &body).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    let total = answer.document()["usage"]["total_tokens"].as_u64().unwrap();
    // 2 EUR per million tokens are 2 millionths per token.
    assert_eq!(world.used("acme", "money").await, 2 * total);
    world.audit().await;
}

//! A prompt goes only to a company that may serve its model.

use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use holdfast_gateway::{Dialect, Sdk, Upstream};
use serde_json::json;
use tokio::net::TcpListener;

use super::{ACME, Provider, answered, ask, gateway, message, refusal};
use crate::world::{World, plan};

const LIMITS: &str = "  calls: { scope: tenant, unit: requests, period: { limit: 99, every: day } }\n";

fn as_azure(provider: &Provider) -> Upstream {
    Upstream { dialect: Dialect::OpenAi, url_of_sdk: Some(Sdk::Azure), ..provider.named("azure", &[]) }
}

fn as_anthropic(upstream: Upstream) -> Upstream {
    Upstream { dialect: Dialect::Anthropic, models_in_openai_api: vec!["claude-*".into()], ..upstream }
}

#[tokio::test(flavor = "multi_thread")]
async fn anthropic_gets_claude_in_both_apis_and_nothing_else_in_openais() {
    let world = World::new(&plan("", LIMITS)).await;
    let azure = Provider::start(StatusCode::INTERNAL_SERVER_ERROR, json!({})).await;
    let anthropic = Provider::answering(json!({})).await;
    let gateway =
        gateway(&world, "a", vec![as_azure(&azure), as_anthropic(anthropic.named("anthropic", &[]))]).await;
    answered(&ask(&gateway, "acme", "claude-haiku-4-5").await);
    answered(&message(&gateway, &ACME, json!({"model": "own-model"})).await);
    assert_eq!((azure.count(), anthropic.count()), (0, 2));

    refusal(&ask(&gateway, "acme", "gpt-5").await, 502, "upstream_failed");
    refusal(&ask(&gateway, "acme", "models/Gemini-2.5-pro").await, 404, "model_not_found");
    assert_eq!((azure.count(), anthropic.count()), (1, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_of_ones_own_or_a_named_model_may_be_another_makers() {
    let world = World::new(&plan("", LIMITS)).await;
    let provider = Provider::answering(json!({})).await;
    let named = Upstream { models: vec!["claude-*".into()], ..as_azure(&provider) };
    for (name, upstream) in [("a", provider.named("own", &[])), ("b", named)] {
        answered(&ask(&gateway(&world, name, vec![upstream]).await, "acme", "claude-haiku-4-5").await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn anthropics_models_are_listed_in_openais_api() {
    let list = async |headers: HeaderMap| {
        let status =
            if headers.contains_key("anthropic-version") { StatusCode::OK } else { StatusCode::BAD_REQUEST };
        (
            status,
            axum::Json(json!({"data": [{"type": "model", "id": "claude-haiku-4-5"}], "has_more": false})),
        )
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().route("/v1/models", get(list))).into_future());

    let world = World::new(&plan("", LIMITS)).await;
    let both = Upstream { name: "anthropic".into(), url, dialect: Dialect::Both, ..Upstream::default() };
    for (name, upstream) in [("a", as_anthropic(both.clone())), ("b", both)] {
        let listed = answered(&gateway(&world, name, vec![upstream]).await.get("/v1/models", &ACME).await);
        assert_eq!([&listed["data"][0]["id"], &listed["data"][0]["object"]], ["claude-haiku-4-5", "model"]);
    }
}

//! Responses that the provider stores. Each belongs to the tenant that made it.

use holdfast_gateway::llm::Form;
use holdfast_gateway::{GatewayConfig, Method, PathRule};
use serde_json::{Value, json};

use crate::client::{Answer, read};
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n\
                      \x20 requests: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";

fn with_stored_responses(config: &mut GatewayConfig) {
    // Any variable that is set can stand for the provider's key, which all gateways share.
    config.upstream.api_key_env = "PATH".into();
    config.paths.push(PathRule {
        path: "/v1/responses/*".into(),
        route: "responses".into(),
        form: Form::Plain,
        methods: vec![Method::Get, Method::Post, Method::Delete],
        min_tokens: 0,
    });
}

async fn ask(gateway: &RunningGateway, tenant: &str, more: Value) -> Answer {
    let mut body = json!({"model": "large", "input": "Hello", "max_output_tokens": 16});
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    gateway.post("/v1/responses", &[("x-tenant", tenant)], &body).await
}

/// Status and text of an answer, with the id left out.
fn without_id(answer: &Answer, id: &str) -> (u16, String) {
    assert!(answer.text.contains(id), "{}", answer.text);
    (answer.status.as_u16(), answer.text.replace(id, "ID"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_belongs_to_the_tenant_that_made_it() {
    let world = World::new(&plan("", TOKENS)).await;
    let first = world.gateway("a", with_stored_responses).await;
    let whole = ask(&first, "acme", json!({})).await.document();
    let stream = ask(&first, "acme", json!({"stream": true})).await;
    let events = stream.events(false);
    let streamed = events[0]["response"]["id"].clone();
    assert_eq!(events.last().unwrap()["response"]["id"], streamed, "every event has the same id");
    first.stop().await;

    // Another gateway knows whose they are, and nothing was stored.
    let gateway = world.gateway("b", with_stored_responses).await;
    for id in [&whole["id"], &streamed] {
        let id = id.as_str().unwrap();
        let next = ask(&gateway, "acme", json!({"previous_response_id": id})).await;
        assert_eq!(next.status, 200, "{}", next.text);
        assert_eq!(next.document()["previous_response_id"], id);
        let path = format!("/v1/responses/{id}");
        for (method, path) in [("GET", &path), ("POST", &format!("{path}/cancel")), ("DELETE", &path)] {
            let own = read(gateway.send(method, path, &[("x-tenant", "acme")], String::new()).await).await;
            assert_eq!((own.status.as_u16(), &own.document()["id"]), (200, &json!(id)), "{method} {path}");
        }
    }

    let count = world.seen.count();
    let (foreign, absent) = (whole["id"].as_str().unwrap(), "resp_0123456789abcdef");
    let continued = async |id: &str| {
        let answer = ask(&gateway, "beta", json!({"previous_response_id": id})).await;
        assert_eq!(answer.document()["error"]["code"], "previous_response_not_found");
        without_id(&answer, id)
    };
    assert_eq!(continued(foreign).await, continued(absent).await);
    for (method, end) in [("GET", ""), ("POST", "/cancel"), ("DELETE", "")] {
        let reached = async |id: &str| {
            let path = format!("/v1/responses/{id}{end}");
            let answer = gateway.send(method, &path, &[("x-tenant", "beta")], String::new()).await;
            without_id(&read(answer).await, id)
        };
        let answer = reached(foreign).await;
        assert_eq!((answer.0, &answer), (404, &reached(absent).await), "{method}");
    }
    let item = whole["output"][0]["id"].as_str().unwrap();
    let quote = json!({"input": [{"type": "item_reference", "id": item}]});
    assert_eq!(ask(&gateway, "beta", quote.clone()).await.status, 404);
    assert_eq!(ask(&gateway, "beta", json!({"conversation": "conv_1"})).await.status, 404);
    assert_eq!(world.seen.count(), count, "the provider was not asked");
    assert_eq!(world.line("beta", None, "requests").await.used, 0, "nothing was charged");
    assert_eq!(ask(&gateway, "acme", quote).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_body_is_refused_with_the_way_out() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let body = crate::client::chat(json!({}));
    for (encoding, status) in [("gzip", 415), ("br", 415), ("identity", 200)] {
        let headers = [("x-tenant", "acme"), ("content-encoding", encoding)];
        let answer = gateway.post("/v1/chat/completions", &headers, &body).await;
        assert_eq!(answer.status, status, "{}", answer.text);
        assert!(status == 200 || answer.text.contains("send it uncompressed"), "{}", answer.text);
    }
    assert_eq!(world.seen.count(), 1);
}

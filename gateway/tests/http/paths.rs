//! Which requests are forwarded.

use holdfast_gateway::PathRule;
use holdfast_gateway::llm::Form;
use serde_json::json;

use crate::client::chat;
use crate::world::{World, plan};

const LIMITS: &str = "  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";

/// The upstream sees the platform's own key, so paths that are not configured must never reach it, however they are written.
#[tokio::test(flavor = "multi_thread")]
async fn only_what_is_configured_is_forwarded() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let acme = [("x-tenant", "acme")];
    let status = async |method: &str, path: &str| {
        gateway.send(method, path, &acme, chat(json!({})).to_string()).await.status().as_u16()
    };
    assert_eq!(status("GET", "/v1/models").await, 200);
    for path in [
        "/v1/models/../chat/completions",
        "/v1/models/%2e%2e/chat/completions",
        "/v1/models/x/..%2f..%2fchat/completions",
        "/v1/models//chat/completions",
    ] {
        assert_eq!(status("GET", path).await, 400, "{path}");
    }
    for method in ["DELETE", "POST", "PUT"] {
        assert_eq!(status(method, "/v1/models/large").await, 405, "{method}");
    }
    assert_eq!(status("GET", "/v1/chat/completions").await, 405);
    assert_eq!(status("GET", "/v1/videos").await, 404);
    assert_eq!(world.seen.count(), 0, "no completion has run");
    assert_eq!(world.line("acme", None, "requests").await.used, 1);
}

/// A key belongs to one request. Another address is another request.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_for_one_address() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let get = async |key: &str, path: &str| {
        let answer = gateway.get(path, &[("x-tenant", "acme"), ("idempotency-key", key)]).await;
        (answer.status.as_u16(), answer.headers.contains_key("idempotent-replayed"))
    };
    assert_eq!(get("k", "/v1/models").await, (200, false));
    assert_eq!(get("k", "/v1/models").await, (200, true));
    assert_eq!(get("k", "/v1/models?after=x").await, (422, false));
    // The stand-in answers 404 for a single model. That answer is kept too.
    assert_eq!(get("l", "/v1/models/large").await, (404, false));
    assert_eq!(get("l", "/v1/models/small").await, (422, false));
}

/// `AzureOpenAI` of OpenAI's SDKs takes the gateway as its endpoint.
#[tokio::test(flavor = "multi_thread")]
async fn azures_paths_are_other_names_of_the_usual_ones() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let acme = [("x-tenant", "acme")];
    let deployment = "/openai/deployments/small/chat/completions?api-version=2024-10-21";
    for (path, model) in [
        (deployment, "small"),
        ("/openai/v1/chat/completions", "large"),
        ("/openai/chat/completions?api-version=preview", "large"),
    ] {
        // The body names the model `large`. It may write whole numbers as floats.
        let answer = gateway.post(path, &acme, &chat(json!({"max_tokens": 5.0, "n": 2.0}))).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text);
        assert_eq!(answer.document()["choices"].as_array().unwrap().len(), 2);
        let sent = world.seen.requests().pop().unwrap();
        assert_eq!((sent.path.as_str(), sent.query.as_str()), ("/v1/chat/completions", ""));
        assert_eq!((sent.model.as_str(), sent.max_tokens), (model, Some(5)), "{path}");
    }
    let unnamed = json!({"messages": [], "max_tokens": 5});
    assert_eq!(gateway.post(deployment, &acme, &unnamed).await.document()["model"], "small");

    // A repeated request is recognised, and a stored response is found, whichever path is used.
    let key = [("x-tenant", "acme"), ("idempotency-key", "k")];
    let first = gateway.post("/v1/chat/completions", &key, &chat(json!({}))).await;
    let again = gateway.post(&deployment.replace("small", "large"), &key, &chat(json!({}))).await;
    assert_eq!((&again.text, again.headers.contains_key("idempotent-replayed")), (&first.text, true));
    let mut question = json!({"model": "large", "input": "Hello"});
    let stored = gateway.post("/openai/responses?api-version=preview", &acme, &question).await.document();
    question["previous_response_id"] = stored["id"].clone();
    assert_eq!(gateway.post("/v1/responses", &acme, &question).await.status, 200);

    assert_eq!(gateway.get("/openai/models?api-version=2024-10-21", &acme).await.status, 200);
    let wrong = gateway.get(deployment, &acme).await;
    assert_eq!((wrong.status.as_u16(), &wrong.headers["allow"]), (405, &"POST".parse().unwrap()));
    // The endpoint of a client for Azure has no path.
    let wrong = gateway.post(&format!("/v1{deployment}"), &acme, &chat(json!({}))).await;
    let message = wrong.document()["error"]["message"].as_str().unwrap().to_owned();
    assert!(message.ends_with("the right path is /openai/deployments/small/chat/completions"), "{message}");
    assert_eq!(gateway.post("/openai/deployments/small/videos", &acme, &json!({})).await.status, 404);

    // A configured path is forwarded as it is.
    let own = PathRule {
        path: "/openai/deployments/*".into(),
        route: "azure".into(),
        form: Form::Chat,
        methods: Vec::new(),
        min_tokens: 0,
    };
    let gateway = world.gateway("b", |config| config.paths.push(own)).await;
    let forwarded = gateway.post(deployment, &acme, &chat(json!({}))).await;
    let wanted = "unknown request: POST /openai/deployments/small/chat/completions";
    assert!(forwarded.text.contains(wanted), "{}", forwarded.text);
    assert_eq!(gateway.post("/openai/v1/chat/completions", &acme, &chat(json!({}))).await.status, 200);
}

//! Providers that refuse the platform's account in their own ways, or ignore a limit.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use holdfast_gateway::Upstream;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::world::{RunningGateway, World, plan};

const LIMITS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";
const LOW: &str = "Your credit balance is too low to access the API. Please go to Plans & Billing.";

/// The bodies that a provider has got.
type Got = Arc<Mutex<Vec<Value>>>;

/// Starts a provider that answers with a status and a body, which is a stream unless it is JSON.
async fn provider(name: &str, answer: fn(&Value) -> (u16, String)) -> (Upstream, Got) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, got) = (format!("http://{}", listener.local_addr().unwrap()), Got::default());
    let noted = Arc::clone(&got);
    let router: axum::Router = axum::Router::new().fallback(move |body: String| async move {
        let request = serde_json::from_str(&body).unwrap();
        let (status, text) = answer(&request);
        noted.lock().push(request);
        let kind = if text.starts_with(['{', '[']) { "application/json" } else { "text/event-stream" };
        (StatusCode::from_u16(status).unwrap(), [("content-type", kind)], text).into_response()
    });
    tokio::spawn(async move { axum::serve(listener, router).await });
    (Upstream { name: name.to_owned(), url, ..Upstream::default() }, got)
}

/// Answers with the status and the text in the request, which has them in hexadecimal: it does not quote the error.
fn as_ordered(request: &Value) -> (u16, String) {
    let bytes = hex::decode(request["metadata"]["answer"].as_str().unwrap()).unwrap();
    (request["metadata"]["status"].as_u64().unwrap() as u16, String::from_utf8(bytes).unwrap())
}

fn order(status: u16, answer: &str) -> Value {
    json!({"max_tokens": 9, "metadata": {"status": status, "answer": hex::encode(answer)}})
}

fn completion(tokens: u64) -> (u16, String) {
    let usage = json!({"prompt_tokens": 1, "completion_tokens": tokens, "total_tokens": tokens + 1});
    (200, json!({"choices": [], "usage": usage}).to_string())
}

async fn gateway(world: &World, name: &str, upstreams: &[&Upstream]) -> RunningGateway {
    let upstreams = upstreams.iter().copied().cloned().collect();
    world.gateway(name, |config| (config.upstream, config.upstreams) = (Upstream::default(), upstreams)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_the_account_goes_to_the_next_upstream() {
    let world = World::new(&plan("", LIMITS)).await;
    let ((broke, at_broke), (good, _)) =
        (provider("broke", as_ordered).await, provider("good", |_| completion(4)).await);
    let (both, alone) =
        (gateway(&world, "both", &[&broke, &good]).await, gateway(&world, "alone", &[&broke]).await);
    let low = json!({"error": {"type": "invalid_request_error", "message": LOW}});
    let role = json!({"choices": [{"delta": {"role": "assistant", "content": ""}}]});
    let spent = json!({"type": "error", "code": "insufficient_quota", "message": "Billing"});
    let errors = [
        (400, low.to_string()),
        (403, json!({"error": {"message": "Key limit exceeded. See Billing"}}).to_string()),
        (200, json!({"error": {"code": 402, "message": "Billing"}}).to_string()),
        (200, format!(": waiting\n\ndata: {role}\n\ndata: {low}\n\n")),
        (200, format!("data: {{\"type\":\"response.created\"}}\n\nevent: error\ndata: {spent}\n\n")),
    ];
    for (status, text) in &errors {
        assert_eq!(both.chat("acme", order(*status, text)).await.status, 200, "{text}");
        let failed = alone.chat("beta", order(*status, text)).await;
        assert_eq!(
            (failed.status.as_u16(), failed.headers["x-should-retry"].as_bytes()),
            (502, &b"false"[..]),
            "{text}"
        );
        assert!(!failed.text.contains("Billing"), "{}", failed.text);
    }
    assert_eq!((world.used("acme", "tokens").await, world.used("beta", "tokens").await), (25, 0));
    assert_eq!(at_broke.lock().len(), 10);

    let word = json!({"choices": [{"delta": {"content": "Hello"}}]});
    let late =
        alone.chat("beta", order(200, &format!("data: {word}\n\nevent: error\ndata: {low}\n\n"))).await;
    assert!(late.text.contains("Hello") && late.text.contains("event: error\ndata: "), "{}", late.text);
    assert!(late.text.contains("upstream_failed") && !late.text.contains("Billing"), "{}", late.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_cannot_close_an_upstream_for_others() {
    let world = World::new(&plan("", LIMITS)).await;
    let echo = |request: &Value| {
        let error = |status, message: String| (status, json!({"error": {"message": message}}).to_string());
        match (request["first"].as_str(), request["later"].as_str(), request["forbidden"].as_str()) {
            (Some(text), ..) => error(400, format!("{text}: Extra inputs are not permitted")),
            (_, Some(text), _) => error(400, format!("Invalid value: '{text}'")),
            (.., Some(_)) => error(403, "Your input was flagged".to_owned()),
            _ => completion(4),
        }
    };
    let ((first, at_first), (second, at_second)) =
        (provider("first", echo).await, provider("second", echo).await);
    let gateway = gateway(&world, "a", &[&first, &second]).await;
    for (field, status) in [("first", 400), ("later", 400), ("forbidden", 403)] {
        for _ in 0..6 {
            assert_eq!(gateway.chat("evil", json!({"max_tokens": 9, field: LOW})).await.status, status);
        }
    }
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 9})).await.status, 200);
    assert_eq!((at_first.lock().len(), at_second.lock().len()), (19, 6));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_ignores_the_newer_limit_overruns_once() {
    let world = World::new(&plan("", LIMITS)).await;
    let (older, got) = provider("older", |request| match request["max_tokens"].as_u64() {
        Some(_) if request["model"] == "new" => (
            400,
            json!({"error": {"message": "max_tokens is not supported; use max_completion_tokens"}})
                .to_string(),
        ),
        _ if request["model"] == "new" => completion(request["max_completion_tokens"].as_u64().unwrap()),
        most => completion(most.unwrap_or(10_000)),
    })
    .await;
    let gateway = gateway(&world, "a", &[&older]).await;
    let used = async |tenant: &str, more: Value| {
        assert_eq!(gateway.chat(tenant, more).await.status, 200);
        world.used(tenant, "tokens").await
    };
    assert_eq!(used("first", json!({"max_completion_tokens": 485})).await, 10_001);
    assert_eq!(used("again", json!({"max_completion_tokens": 485})).await, 486);
    assert_eq!(used("other", json!({"max_completion_tokens": 485, "model": "other"})).await, 486);
    // A model of the same upstream that refuses the older name is asked twice, once.
    for tenant in ["new", "newer"] {
        assert_eq!(used(tenant, json!({"max_completion_tokens": 485, "model": "new"})).await, 486);
    }
    assert_eq!(got.lock().len(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_is_kept_after_the_first_overrun() {
    let world = World::new(&plan("", &LIMITS.replace("100_000", "500"))).await;
    let (older, _) =
        provider("older", |request| completion(request["max_tokens"].as_u64().unwrap_or(10_000))).await;
    let lenient = |config: &mut holdfast_gateway::GatewayConfig| {
        config.upstream = older;
        for rule in &mut config.paths {
            rule.min_tokens = 100;
        }
    };
    let gateway = world.gateway("a", lenient).await;
    for tenant in ["first", "second"] {
        assert_eq!(gateway.chat(tenant, json!({})).await.status, 200);
    }
    let line = world.line("second", None, "tokens").await;
    assert!(line.used <= 500 && line.debt == 0, "{line:?}");
}

//! What callers are told about refusals, wrong paths and failures of the provider.

use holdfast_gateway::llm::Form;
use holdfast_gateway::{Method, PathRule};
use serde_json::json;

use crate::client::chat;
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 2000, every: day } }\n";
const REQUESTS: &str = "  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";

/// Starts a provider that gives the same answer to every request. Returns its base URL.
async fn provider(
    status: u16,
    headers: &'static [(&'static str, &'static str)],
    body: &'static str,
) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    let router: axum::Router = axum::Router::new().fallback(move || async move {
        let mut answer = axum::response::Response::new(axum::body::Body::from(body));
        *answer.status_mut() = axum::http::StatusCode::from_u16(status).unwrap();
        for (name, value) in headers {
            answer.headers_mut().insert(*name, value.parse().unwrap());
        }
        answer
    });
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

/// A request without a bound is taken for a long one. The refusal names the bound that fits.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_says_what_would_fit() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let refused = gateway.chat("acme", json!({})).await;
    assert_eq!(refused.status, 429);
    let message = refused.document()["error"]["message"].as_str().unwrap().to_owned();
    assert!(message.contains("since it names no max_tokens"), "{message}");
    let (_, most) = message.rsplit_once("send max_tokens of at most ").unwrap();
    let most: u64 = most.parse().unwrap();
    assert_eq!(gateway.chat("acme", json!({"max_tokens": most + 1})).await.status, 429);
    let short = json!({"max_tokens": most, "metadata": {"stand_in_tokens": 5}});
    assert_eq!(gateway.chat("acme", short).await.status, 200);

    // A path can accept what is left.
    let lenient = |config: &mut holdfast_gateway::GatewayConfig| {
        for rule in &mut config.paths {
            rule.min_tokens = 100;
        }
    };
    let gateway = world.gateway("b", lenient).await;
    let admitted = gateway.chat("beta", json!({"metadata": {"stand_in_tokens": 5}})).await;
    assert_eq!(admitted.status, 200, "{}", admitted.text);
    assert_eq!(admitted.headers["x-quota-granted-tokens"], most.to_string().as_str());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_described_with_its_burst() {
    let rate = "  rate: { scope: tenant, unit: requests, bucket: { amount: 20, per: 60s, burst: 5 } }\n";
    let world = World::new(&plan("", rate)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let answer = gateway.chat("acme", json!({})).await;
    assert_eq!(answer.headers["ratelimit-policy"], "\"rate\";q=5;w=15;qu=\"requests\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_path_is_answered_with_the_right_one() {
    let world = World::new(&plan("", REQUESTS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for path in ["//v1/chat/completions", "/chat/completions", "/v1/chat/completions/"] {
        let answer = gateway.post(path, &[("x-tenant", "acme")], &chat(json!({}))).await;
        let error = &answer.document()["error"];
        assert_eq!((answer.status.as_u16(), &error["code"]), (404, &json!("not_found")));
        let wanted = format!("this gateway has no path {path}; the right path is /v1/chat/completions");
        assert_eq!(error["message"], wanted);
    }
    for (path, help) in
        [("/v1/alpha/search", "[[paths]]"), ("/openai/v1/x", "[[paths]]"), ("/alpha/search", "base URL")]
    {
        let answer = gateway.post(path, &[("x-tenant", "acme")], &json!({})).await;
        assert!(answer.status == 404 && answer.text.contains(help), "{}", answer.text);
    }
    let wrong = gateway.get("/v1/chat/completions", &[("x-tenant", "acme")]).await;
    assert_eq!((wrong.status.as_u16(), &wrong.headers["allow"]), (405, &"POST".parse().unwrap()));
    assert!(wrong.document()["error"]["message"].as_str().unwrap().contains("GET"), "{}", wrong.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_configured_origins_may_call() {
    let world = World::new(&plan("", REQUESTS)).await;
    let page = "https://app.my.internal";
    let gateway = world.gateway("a", |config| config.cors_origins = vec![page.into()]).await;
    let closed = world.gateway("b", |_| {}).await;
    let ask = |origin: &'static str| {
        [
            ("origin", origin),
            ("access-control-request-method", "POST"),
            ("access-control-request-headers", "authorization, x-stainless-os"),
        ]
    };
    let path = "/v1/chat/completions";
    let preflight = gateway.send("OPTIONS", path, &ask(page), String::new()).await;
    assert_eq!(preflight.status(), 204);
    assert_eq!(preflight.headers()["access-control-allow-origin"], page);
    assert_eq!(preflight.headers()["access-control-allow-headers"], "authorization, x-stainless-os");
    for (gateway, origin, path) in [
        (&gateway, "https://other.example", path),
        (&closed, page, path),
        (&gateway, page, "/admin/quota/set"),
        (&gateway, page, "/api/usage"),
    ] {
        let refused = gateway.send("OPTIONS", path, &ask(origin), String::new()).await;
        assert_eq!(refused.status(), 405);
        assert!(!refused.headers().contains_key("access-control-allow-origin"), "{origin} {path}");
    }
    // The page can read every answer, also an error.
    for (body, status) in [(chat(json!({})), 200), (json!({}), 400)] {
        let answer = gateway.begin("acme", &[("origin", page)], &body).await;
        assert_eq!(
            (answer.status().as_u16(), answer.headers()["vary"].to_str().unwrap()),
            (status, "Origin")
        );
        assert_eq!(answer.headers()["access-control-allow-origin"], page);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_url_may_end_in_the_version() {
    let world = World::new(&plan("", REQUESTS)).await;
    let gateway = world.gateway("a", |config| config.upstream.url.push_str("/v1/")).await;
    assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
    assert_eq!(world.seen.requests().pop().unwrap().path, "/v1/chat/completions");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_caller_learns_when_to_try_again() {
    let world = World::new(&plan("", REQUESTS)).await;
    let spent = r#"{"error":{"message":"You exceeded your current quota","code":"insufficient_quota"}}"#;
    let cases = [
        (provider(429, &[("retry-after", "1")], spent).await, 502, None, Some("false")),
        (provider(429, &[("retry-after", "7")], "{}").await, 503, Some("7"), None),
        (provider(503, &[("retry-after", "8")], "busy").await, 502, Some("8"), None),
        (provider(529, &[("retry-after", "9")], "").await, 502, Some("9"), None),
        (provider(402, &[], "{}").await, 502, None, Some("false")),
    ];
    for (at, (url, status, wait, should_retry)) in cases.into_iter().enumerate() {
        let gateway = world.gateway(&format!("d{at}"), |config| config.upstream.url = url).await;
        let failed = gateway.chat("acme", json!({})).await;
        let header = |name: &str| failed.headers.get(name).map(|value| value.to_str().unwrap());
        assert_eq!(failed.status.as_u16(), status, "{}", failed.text);
        assert_eq!(
            (header("retry-after"), header("x-should-retry")),
            (wait, should_retry),
            "{}",
            failed.text
        );
        // The reservation is named, and the ledger has it.
        let id = header("x-holdfast-reservation").unwrap();
        assert_eq!(failed.document()["error"]["reservation"], id);
        assert!(!failed.text.contains("exceeded"), "the caller sees nothing of the provider's error");
    }
    assert_eq!(world.used("acme", "requests").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_more_path_leaves_the_others() {
    let world = World::new(&plan("", REQUESTS)).await;
    let rerank = PathRule {
        path: "/v1/rerank".into(),
        route: "rerank".into(),
        form: Form::Plain,
        methods: vec![Method::Post],
        min_tokens: 0,
    };
    let gateway = world.gateway("a", |config| config.paths = vec![rerank]).await;
    assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
    let acme = [("x-tenant", "acme")];
    assert_eq!(gateway.get("/v1/models", &acme).await.status, 200);
    // A rule with `methods` forwards the body unread, so the stand-in is the one that misses the model.
    let forwarded = gateway.post("/v1/rerank", &acme, &json!({})).await;
    assert!(forwarded.text.contains("you must provide a model parameter"), "{}", forwarded.text);
}

//! Small differences between clients, and between servers.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode, Uri};
use holdfast_gateway::Sdk;
use parking_lot::Mutex;
use serde_json::json;

use crate::client::{chat, read};
use crate::world::{World, plan};

const TOKENS: &str =
    "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn what_was_read_as_json_is_sent_as_json() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway =
        world.gateway("a", |config| config.upstream.dialect = holdfast_gateway::Dialect::Both).await;
    let form = "application/x-www-form-urlencoded";
    for (path, kind) in
        [("/v1/chat/completions", form), ("/v1/messages", "text/plain"), ("/v1/messages/count_tokens", form)]
    {
        let (headers, body) =
            ([("x-tenant", "acme"), ("content-type", kind)], chat(json!({"max_tokens": 5})));
        let answer = read(gateway.send("POST", path, &headers, body.to_string()).await).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_of_minus_one_is_no_limit() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_eq!(
        gateway.chat("acme", json!({"max_tokens": -1})).await.document()["usage"]["completion_tokens"],
        20
    );
    assert_eq!(gateway.chat("acme", json!({"max_tokens": -7})).await.status, 400);
}

/// A server that has one path for chats and one for embeddings, and gives orders about its site. It notes each path with the header of the key.
async fn server(path: &'static str) -> (String, Arc<Mutex<Vec<String>>>) {
    let (listener, seen) =
        (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(Mutex::new(Vec::new())));
    let (url, noted) = (format!("http://{}/base", listener.local_addr().unwrap()), Arc::clone(&seen));
    let router: axum::Router =
        axum::Router::new().fallback(move |uri: Uri, headers: HeaderMap, _: String| async move {
            noted.lock().push(format!(
                "{uri} {}",
                if headers.contains_key("api-key") { "api-key" } else { "bearer" }
            ));
            let is_known = [path, "/base/embeddings"].contains(&uri.path());
            let status = if is_known { StatusCode::OK } else { StatusCode::NOT_FOUND };
            let site = [
                ("strict-transport-security", "max-age=31536000"),
                ("alt-svc", "h3=\":443\""),
                ("x-request-id", "1"),
            ];
            (
                status,
                site,
                axum::Json(json!({"choices": [{}], "usage": {"prompt_tokens": 1, "completion_tokens": 1}})),
            )
        });
    tokio::spawn(async move { axum::serve(listener, router).await });
    (url, seen)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_path_of_an_sdk_is_tried_once_and_no_order_about_the_site_is_passed_on() {
    let world = World::new(&plan("", TOKENS)).await;
    let own = "/base/v1/chat/completions";
    for (name, sdk, path, key) in [
        ("a", Sdk::OpenAi, "/base/chat/completions", "bearer"),
        ("b", Sdk::Azure, "/base/openai/v1/chat/completions", "api-key"),
        ("c", Sdk::Azure, own, "bearer"),
    ] {
        let (url, seen) = server(path).await;
        // Any variable that is set can stand for a key.
        let upstream = holdfast_gateway::Upstream {
            url,
            url_of_sdk: Some(sdk),
            api_key_env: "HOME".into(),
            ..Default::default()
        };
        let gateway = world.gateway(name, |config| config.upstream = upstream).await;
        for _ in 0..2 {
            let answer = gateway.chat("acme", json!({"max_tokens": 5})).await;
            let has = ["strict-transport-security", "alt-svc", "x-request-id"]
                .map(|name| answer.headers.contains_key(name));
            assert_eq!((answer.status.as_u16(), has), (200, [false, false, true]), "{}", answer.text);
        }
        let mut wanted = vec![format!("{own} bearer"), format!("{path} {key}"), format!("{path} {key}")];
        wanted.truncate(if path == own { 2 } else { 3 });
        assert_eq!(*seen.lock(), wanted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_path_of_one_resource_says_nothing_about_another() {
    let (world, (url, _)) = (World::new(&plan("", TOKENS)).await, server("/base/v1/chat/completions").await);
    let upstream = holdfast_gateway::Upstream { url, url_of_sdk: Some(Sdk::OpenAi), ..Default::default() };
    let gateway = world.gateway("a", |config| config.upstream = upstream).await;
    let vectors = json!({"model": "embedding", "input": "Hello"});
    gateway.post("/v1/embeddings", &[("x-tenant", "other")], &vectors).await;
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 5})).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_repeats_the_request_shows_no_key_and_no_second_limit() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, key) =
        (format!("http://{}", listener.local_addr().unwrap()), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&key, "secret-of-the-platform").unwrap();
    let echo = async |headers: HeaderMap, body: String| {
        let message = format!("{} {body}", headers["authorization"].to_str().unwrap());
        (StatusCode::BAD_REQUEST, axum::Json(json!({"error": {"message": message}})))
    };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(echo)).await });
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world
        .gateway("a", |config| (config.upstream.url, config.upstream.api_key_file) = (url, key.path().into()))
        .await;
    let text = gateway.chat("acme", json!({"max_tokens": 1, "n_predict": 100_000})).await.text;
    assert!(
        text.contains("Bearer …") && text.contains("max_tokens") && !text.contains("n_predict"),
        "{text}"
    );
}

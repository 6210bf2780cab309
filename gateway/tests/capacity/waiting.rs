//! A limit with `wait_max`, through every entry point.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::{CallError, Request, ReservationId};
use serde_json::json;

use super::endless;
use super::lines::{SLOT, until_asked_again};
use crate::client::{chat, read};
use crate::world::{World, plan};

const RATE: &str =
    "  rate: { scope: tenant, unit: requests, bucket: { amount: 40, per: 1s, burst: 2 }, wait_max: 1m }\n";
const MINUTE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn a_job_loses_no_request_at_two_gateways_a_limiter_and_a_client() {
    let world = World::new(&plan("", RATE)).await;
    let gateways = world.gateways(|_| {}).await;
    let limiter = crate::limiter::open(&world).await;
    let request = || Request::new("acme", "chat").wait(MINUTE);
    let (chats, admitted, reserved) = tokio::join!(
        join_all(
            (0..30).map(|number| gateways.chat("acme", json!({"max_tokens": 1, "stream": number % 2 == 0})))
        ),
        join_all((0..10).map(|_| limiter.admit(request()))),
        join_all((0..10).map(|number| world.ledger.reserve_started(request(), format!("op-{number}")))),
    );
    assert!(chats.iter().all(|answer| answer.status == 200));
    assert!(admitted.iter().all(Result::is_ok) && reserved.iter().all(Result::is_ok));
    assert_matches!(world.ledger.reserve(request().id(ReservationId(1))).await, Err(CallError::Invalid(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_ends_with_an_ordinary_refusal_at_the_shorter_time() {
    let world = World::new(&plan("", &SLOT.replace("1m", "300ms"))).await;
    let gateway = world.gateway("a", |_| {}).await;
    let _running = gateway.begin("acme", &[], &endless()).await;
    let ask = async |ms: &str| {
        read(gateway.begin("acme", &[("x-holdfast-wait-ms", ms)], &chat(json!({}))).await).await
    };
    for ms in ["0", "99999999"] {
        let answer = ask(ms).await;
        assert_eq!(answer.status, 429, "{}", answer.text);
        assert_eq!(answer.headers["retry-after"], "1");
    }
    assert_eq!(ask("soon").await.status, 400);
    let page = gateway.get("/metrics", &[]).await.text;
    assert!(page.contains("requests_total{outcome=\"rate_limit_exceeded\"} 2"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_http_api_passes_a_place_on() {
    let world = World::new(&plan("", SLOT)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut running = world.ledger.reserve(Request::new("acme", "chat")).await.unwrap();
    let ask = async |place: &serde_json::Value| {
        let path = format!(
            "/v1/reservations/{}",
            ReservationId::from_parts(world.ledger.ledger_ms(), rand::random())
        );
        let body = json!({"route": "chat", "amounts": {}, "wait_ms": 9_000, "place": place});
        gateway.send("PUT", &path, &[("x-tenant", "acme")], body.to_string()).await
    };
    let first = read(ask(&json!(null)).await).await.document();
    assert_eq!([&first["waiting_ms"], &first["retry_after_ms"]], [9_000, 50], "{first}");
    assert_eq!(read(ask(&first["place"]).await).await.document()["place"], first["place"]);
    assert_eq!(ask(&json!("first")).await.status(), 400);
    running.release().await.unwrap();
    assert!(ask(&first["place"]).await.status().is_success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_stream_is_kept_alive_and_outlasts_an_outage_without_passing() {
    let mut world = World::new(&plan("    on_unavailable: open\n", SLOT)).await;
    let gateway = world.gateway("a", |config| config.requests.stream_head_ms = 50).await;
    let mut running = world.ledger.reserve(Request::new("acme", "chat")).await.unwrap();
    let stream = gateway.begin("acme", &[], &chat(json!({"stream": true, "max_tokens": 1}))).await;
    until_asked_again(&gateway, 2).await;
    world.cluster.stop(0);
    let mut reading = Box::pin(read(stream));
    assert!(
        tokio::time::timeout(Duration::from_secs(2), &mut reading).await.is_err(),
        "it has passed uncounted"
    );
    world.cluster.start(0);
    world.cluster.leader().await;
    running.release().await.unwrap();
    let text = reading.await.text;
    assert!(text.starts_with(": keep-alive") && text.contains("[DONE]"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_gateway_sends_waiting_requests_away() {
    let world = World::new(&plan("", SLOT)).await;
    let gateway = world.gateway("a", |config| config.requests.stream_head_ms = 50).await;
    let _running = world.ledger.reserve(Request::new("acme", "chat")).await.unwrap();
    let stream = gateway.begin("acme", &[], &chat(json!({"stream": true}))).await;
    let (answer, ()) = tokio::join!(read(stream), gateway.stop());
    assert!(answer.text.contains("gateway_stopping"), "{}", answer.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daily_bucket_shortens_only_an_answer_that_could_never_fit() {
    let rate = "  rate: { scope: tenant, unit: tokens, bucket: { amount: 1000, per: 1d } }\n";
    let world = World::new(&plan("    min_tokens: 10\n", rate)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let _held = world.ledger.reserve(Request::new("acme", "chat").tokens(700)).await.unwrap();
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 500})).await.status, 429);
    assert_eq!(gateway.chat("beta", json!({"max_tokens": 5_000})).await.status, 200);
    crate::record::rows(&gateway, "where=marks=shortened", 1).await;
}

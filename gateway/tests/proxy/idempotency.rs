//! `Idempotency-Key`, at one gateway and over several.

use serde_json::{Value, json};

use crate::client::{Answer, chat, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";

async fn send(gateway: &RunningGateway, tenant: &str, key: &str, more: Value) -> Answer {
    read(gateway.begin(tenant, &[("idempotency-key", key)], &chat(more)).await).await
}

fn code(answer: &Answer) -> (u16, Value) {
    (answer.status.as_u16(), answer.document()["error"]["code"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_key_is_admitted_once() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let first = send(&gateway, "acme", "k1", json!({})).await;
    let again = send(&gateway, "acme", "k1", json!({})).await;
    assert_eq!((first.status.as_u16(), again.status.as_u16()), (200, 200));
    assert_eq!(first.text, again.text);
    assert_eq!(first.headers["x-holdfast-reservation"], again.headers["x-holdfast-reservation"]);
    assert_eq!(again.headers["idempotent-replayed"], "true");
    let other = send(&gateway, "acme", "k1", json!({"max_tokens": 7})).await;
    assert_eq!(code(&other), (422, json!("idempotency_key_reused")));
    // The same key of another tenant is another key.
    assert_eq!(send(&gateway, "beta", "k1", json!({"max_tokens": 7})).await.status, 200);
    assert_eq!(world.seen.count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_gateways_know_the_key_too() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    assert_eq!(send(&one, "acme", "k", json!({"user": "xa"})).await.status, 200);
    // The answer is kept only at the first gateway. The second one does not run the request again.
    assert_eq!(code(&send(&other, "acme", "k", json!({"user": "xa"})).await), (409, json!("already_done")));
    // A body of the same size reserves the same amounts, so the digest of the request has to tell them apart.
    assert_eq!(
        code(&send(&other, "acme", "k", json!({"user": "xb"})).await),
        (422, json!("idempotency_key_reused"))
    );

    let slow = json!({"stream": true, "metadata": {"stand_in_stall_after": 2}});
    let running = one.begin("acme", &[("idempotency-key", "s")], &chat(slow.clone())).await;
    assert_eq!(code(&send(&one, "acme", "s", slow.clone()).await), (409, json!("in_progress")));
    assert_eq!(code(&send(&other, "acme", "s", slow).await), (409, json!("in_progress")));
    drop(running);
    assert_eq!(world.seen.count(), 2);
}

/// SDKs repeat a failed request with the same key. It has to run then.
#[tokio::test(flavor = "multi_thread")]
async fn what_came_to_nothing_may_be_tried_again() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    let failing = json!({"metadata": {"stand_in_status": 500}});
    for gateway in [&one, &one, &other] {
        assert_eq!(send(gateway, "acme", "k", failing.clone()).await.status, 502);
    }
    assert_eq!(world.seen.count(), 3);
    eventually("nothing is held", async || {
        let line = world.line("acme", None, "tokens").await;
        (line.held == 0 && line.used == 0).then_some(())
    })
    .await;
}

/// The provider may still work on the first attempt.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_without_an_answer_is_charged_once() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    let lost = json!({"max_tokens": 500, "metadata": {"stand_in_status": 504}});
    assert_eq!(send(&one, "acme", "k", lost.clone()).await.status, 502);
    let charged = world.used("acme", "tokens").await;
    assert!(charged >= 500);
    for gateway in [&one, &other] {
        let again = send(gateway, "acme", "k", lost.clone()).await;
        assert_eq!(code(&again), (409, json!("already_done")));
        assert_eq!(again.headers["x-should-retry"], "false");
    }
    assert_eq!((world.used("acme", "tokens").await, world.seen.count()), (charged, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_provider_refused_is_refused_again() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let refused = json!({"metadata": {"stand_in_status": 400}});
    let first = send(&gateway, "acme", "k", refused.clone()).await;
    let again = send(&gateway, "acme", "k", refused).await;
    assert_eq!((first.status.as_u16(), again.status.as_u16()), (400, 400));
    assert_eq!((first.text, world.seen.count()), (again.text, 1));
}

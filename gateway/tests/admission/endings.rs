//! Gateways that stop or are killed, and the end of the requests that they ran.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use holdfast_client::admission::engine::limits::SPARE_OPERATIONS_MAX;
use holdfast_client::{Amounts, Unit};
use holdfast_gateway::{Gateway, OperationReceipts};
use serde_json::json;
use tokio::sync::oneshot;

use crate::client::chat;
use crate::cluster::eventually;
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: day } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn what_runs_at_the_stop_is_settled() {
    let requests = "  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: year } }\n";
    let world = World::new(&plan("", &format!("{TOKENS}{requests}"))).await;
    let entry = world.gateway("a", |config| config.requests.drain_ms = 100).await;
    let long = chat(json!({"stream": true, "max_tokens": 1000, "metadata": {"stand_in_stall_after": 3}}));
    let streams = join_all((0..10).map(|_| entry.begin("acme", &[], &long))).await;
    assert!(streams.iter().all(|stream| stream.status() == 200));
    entry.stop().await;
    let line = world.line("acme", None, "tokens").await;
    assert_eq!(line.held, 0, "all are settled when the gateway has stopped");
    assert!(line.used > 0 && line.used < 10 * 1000, "with what the gateway has seen: {line:?}");
    assert_eq!(world.line("acme", None, "requests").await.used, 10, "each was settled and none released");
    // The next start finds nothing to end.
    let entry = world.gateway("a", |_| {}).await;
    assert!(entry.get("/metrics", &[]).await.text.contains("holdfast_gateway_journal_operations 0\n"));
    entry.stop().await;
    assert_eq!(world.line("acme", None, "tokens").await.used, line.used);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_crash_the_journal_ends_what_ran() {
    let world = World::new(&plan("", TOKENS)).await;
    let entry = world.gateway("a", |_| {}).await;
    let long = chat(json!({"stream": true, "max_tokens": 100, "metadata": {"stand_in_stall_after": 3}}));
    let streams = join_all((0..20).map(|_| entry.begin("acme", &[], &long))).await;
    assert_eq!(streams.len(), 20);
    assert!(world.line("acme", None, "tokens").await.held >= 20 * 100);
    // Ends the gateway as a crash would.
    drop(entry);
    drop(streams);
    let config = world.config("a", |_| {});
    let entry =
        eventually("the journal is free again", async || world.serve(config.clone(), None).await).await;
    let used = world.used("acme", "tokens").await;
    assert!(used >= 20 * 100, "their usage is not known, so the held amounts count: {used}");
    // All of them were unknown for less than ten minutes, and the metric shows it.
    let unknown = |count| format!("holdfast_gateway_unknown_seconds_bucket{{le=\"512\"}} {count}\n");
    eventually("all are counted as reconciled, and perhaps the spare operations", async || {
        let metrics = entry.get("/metrics", &[]).await.text;
        (20..=20 + SPARE_OPERATIONS_MAX).any(|count| metrics.contains(&unknown(count))).then_some(())
    })
    .await;
    world.audit().await;
    entry.stop().await;
}

/// An executor that counts usage itself, and reports it later.
struct Accounts(std::sync::atomic::AtomicBool);

impl OperationReceipts for Accounts {
    fn receipt<'a>(&'a self, operation: &'a str) -> BoxFuture<'a, Option<Amounts>> {
        let known = self.0.load(std::sync::atomic::Ordering::Relaxed) && operation.starts_with("a/");
        Box::pin(std::future::ready(known.then(|| Amounts::NONE.with(Unit::Tokens, 511))))
    }
}

/// The exact receipt comes later.
#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_that_comes_later_corrects_the_estimate() {
    let world = World::new(&plan("", TOKENS)).await;
    let plain = world.gateway("b", |_| {}).await;
    let accounts = Arc::new(Accounts(false.into()));
    let entry = world.serve(world.config("a", |_| {}), Some(Arc::clone(&accounts) as _)).await.unwrap();
    let more = json!({"max_tokens": 5000, "metadata": {"stand_in_usage": "none"}});
    assert_eq!(entry.chat("acme", more.clone()).await.status, 200);
    assert_eq!(plain.chat("beta", more).await.status, 200);
    assert!(world.used("acme", "tokens").await >= 5000);
    accounts.0.store(true, std::sync::atomic::Ordering::Relaxed);
    eventually("the estimate is corrected", async || {
        (world.used("acme", "tokens").await == 511).then_some(())
    })
    .await;
    assert!(world.used("beta", "tokens").await >= 5000, "this gateway has no receipts");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_signal_to_stop_may_belong_to_one_thread() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = Gateway::bind(world.config("a", |_| ())).await.unwrap();
    let (is_ready, ready) = oneshot::channel();
    let gateway = gateway.when_ready(|| is_ready.send(()).unwrap());
    let stops = Rc::new(Cell::new(0));
    let stop = async {
        ready.await.unwrap();
        stops.set(stops.get() + 1);
    };
    gateway.run(stop).await.unwrap();
    assert_eq!(stops.get(), 1);
}

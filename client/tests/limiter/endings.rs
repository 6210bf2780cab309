//! Each way in which a request ends.

use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use holdfast_client::admission::OperationReceipts;
use holdfast_client::{Amounts, ErrorReason, Limiter, Request, State, Unit, Usage};

use super::{POOL, TOKENS, World, asking, pass_seconds, plan, reason, tokens};

#[tokio::test(start_paused = true)]
async fn each_end_of_a_request_is_booked_once() {
    let world = World::new(&plan("", &format!("{TOKENS}{POOL}")));
    let limiter = world.open();
    let first = limiter.admit(asking(600)).await.unwrap();
    assert_eq!((first.reserved().get(Unit::Tokens), first.quota().len()), (Some(600), 2));
    let refused = limiter.admit(asking(600)).await.unwrap_err();
    assert_eq!(refused.failure().unwrap().facts.retry_after_ms, Some(5_000), "{refused}");
    first.settle(tokens(200).with(Unit::Micros, 7)).await;
    assert_eq!(world.used("acme", "tokens").await, 200);

    limiter.admit(asking(100)).await.unwrap().release().await;
    drop(limiter.admit(asking(30)).await.unwrap());
    let mut abandoned = Box::pin(limiter.admit(asking(100)));
    // It is dropped before or after its answer has come.
    if let std::task::Poll::Ready(admitted) = futures_util::poll!(&mut abandoned) {
        admitted.unwrap().release().await;
    }
    drop(abandoned);
    let running = limiter.admit(asking(4)).await.unwrap();
    limiter.clone().close().await;
    assert_eq!((world.used("acme", "tokens").await, world.used("acme", "pool").await), (234, 3));
    running.settle(tokens(1)).await;
    assert_eq!(reason(limiter.admit(asking(1))).await, ErrorReason::ShuttingDown);
    assert!(limiter.metrics().contains("holdfast_gateway_journal_operations 0\n"), "{}", limiter.metrics());
}

#[tokio::test(start_paused = true)]
async fn a_repeated_key_and_a_model_that_is_not_allowed_run_nothing() {
    let allowed = "allowed_models:\n  cheap: { match: { tenant: acme }, models: [small] }\n";
    let world = World::new(&(plan("", TOKENS) + allowed));
    let limiter = world.open();
    assert_eq!(reason(limiter.admit(asking(5).model("large"))).await, ErrorReason::Denied);
    let once = || asking(5).model("small").idempotency_key("k");
    let first = limiter.admit(once()).await.unwrap();
    assert_eq!(reason(limiter.admit(once())).await, ErrorReason::Conflict);
    first.settle(tokens(3)).await;
    assert_eq!(reason(limiter.admit(once())).await, ErrorReason::Conflict);
    assert_eq!(reason(limiter.admit(Request::new("", "chat"))).await, ErrorReason::Invalid);
    assert_eq!(world.used("acme", "tokens").await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_long_request_keeps_its_deadline_alive() {
    let world = World::new(&plan("    usage_deadline: 4s\n", TOKENS));
    let limiter = world.open();
    let meter = limiter.admit(asking(600)).await.unwrap().meter();
    pass_seconds(60).await;
    assert_eq!(world.receipt(meter.id()).state, State::Started);
    meter.used(tokens(7));
    drop(meter);
    limiter.close().await;
    assert_eq!(world.used("acme", "tokens").await, 7, "a stop right after the end does not book the hold");
}

/// Knows the usage of at most one operation.
#[derive(Default)]
struct Receipts(Mutex<Option<(String, Amounts)>>);

impl OperationReceipts for Receipts {
    fn receipt<'a>(&'a self, operation: &'a str) -> BoxFuture<'a, Option<Amounts>> {
        Box::pin(async move {
            self.0.lock().unwrap().clone().filter(|(name, _)| name == operation).map(|(_, used)| used)
        })
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_usage_keeps_its_slot_until_a_receipt_comes() {
    let slots = "  slots: { scope: tenant, unit: slots, concurrency: { limit: 1 } }\n";
    let world = World::new(&plan("", &format!("{TOKENS}{slots}")));
    let receipts = Arc::new(Receipts::default());
    let limiter = world.ledger.open_limiter(|options| options.receipts = receipts.clone()).unwrap();
    let admitted = limiter.admit(asking(600)).await.unwrap();
    let id = admitted.id();
    admitted.meter().record(Usage::unknown());
    admitted.finish().await;
    pass_seconds(20).await;
    assert_eq!(world.receipt(id).state, State::UsageUnknown);
    assert_eq!(reason(limiter.admit(asking(1))).await, ErrorReason::RejectedHeld);
    *receipts.0.lock().unwrap() = Some((format!("in-memory/{}", id.unwrap()), tokens(70)));
    pass_seconds(60).await;
    assert_eq!(world.used("acme", "tokens").await, 70);
}

#[tokio::test(start_paused = true)]
async fn unknown_usage_leaves_the_journal_when_its_route_settles_it() {
    let world = World::new(&plan("    settle_unknown_after: 10s\n", TOKENS));
    let limiter = world.open();
    limiter.admit(asking(600)).await.unwrap().meter().record(Usage::unknown());
    pass_seconds(60).await;
    assert_eq!(world.used("acme", "tokens").await, 600);
    assert!(limiter.metrics().contains("holdfast_gateway_journal_operations 0\n"));
}

#[tokio::test(start_paused = true)]
async fn the_ledger_in_memory_says_what_it_cannot_do() {
    let wrong = Limiter::in_memory(&plan("    hold_tl: 1s\n", TOKENS)).await.unwrap_err().to_string();
    assert!(wrong.contains("the plan is invalid") && wrong.contains("hold_tl"), "{wrong}");
    let limiter = Limiter::in_memory(&plan("", TOKENS)).await.unwrap();
    assert!(limiter.is_ready());
    let unsupported = limiter.client().audit().await.unwrap_err().to_string();
    assert!(unsupported.contains("holdfast dev"), "{unsupported}");
}

//! A stream whose end nobody knows pays for its prompt and its time.

use std::ops::Range;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use holdfast_client::{Amounts, Unit};
use holdfast_gateway::OperationReceipts;

use super::{PRICES, begin, endless, turn, with_order};
use crate::capacity::guide::name_upstream;
use crate::client::read;
use crate::cluster::eventually;
use crate::record::rows;
use crate::world::{RunningGateway, World, plan, stop_abandoned};

const MONEY: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }\n";

/// An estimated prompt of 133 400 tokens at 4 EUR, and 4 096 tokens at 20 EUR.
const FIRST_MINUTE: Range<u64> = 615_000..616_000;
/// The same with 128 000 tokens.
const HOLD: Range<u64> = 3_093_000..3_094_000;

async fn start() -> (World, RunningGateway) {
    let world = World::new(&(plan("", MONEY) + PRICES)).await;
    let gateway = world.gateway("a", name_upstream("anthropic")).await;
    (world, gateway)
}

async fn crash_and_restart(
    world: &World,
    gateway: RunningGateway,
    receipts: Option<Arc<dyn OperationReceipts>>,
) -> RunningGateway {
    drop(gateway);
    let config = world.config("a", name_upstream("anthropic"));
    eventually("the journal is free again", async || world.serve(config.clone(), receipts.clone()).await)
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_stream_pays_for_one_minute_and_a_lost_response_its_hold() {
    for (streams, micros) in [(true, FIRST_MINUTE), (false, HOLD)] {
        let (world, gateway) = start().await;
        let mut lost = with_order(turn("opus", 100_000), "status", 520);
        lost["stream"] = streams.into();
        let answer = read(begin(&gateway, "ada", &[], &lost).await).await;
        assert_eq!(answer.status, 502, "{}", answer.text);
        let used = world.used("acme", "money").await;
        assert!(micros.contains(&used), "{used}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_is_stopped_before_any_content_pays_for_one_minute() {
    let world = World::new(&(plan("", MONEY) + PRICES)).await;
    let gateway = world
        .gateway("a", |config| {
            name_upstream("anthropic")(config);
            stop_abandoned(config);
        })
        .await;
    let late = with_order(turn("opus", 100_000), "delay_ms", 50_000);
    let is_sent = eventually("the provider has it", async || (world.seen.count() == 1).then_some(()));
    tokio::select! {
        _ = begin(&gateway, "ada", &[], &late) => panic!("the provider has answered"),
        () = is_sent => {}
    }
    let used = world.used("acme", "money").await;
    assert!(FIRST_MINUTE.contains(&used), "{used}");
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_of_a_crashed_gateway_pay_for_one_minute() {
    let (world, gateway) = start().await;
    let stream = endless(turn("opus", 100_000));
    let _running = join_all((0..6).map(|_| begin(&gateway, "ada", &[], &stream))).await;
    assert!(HOLD.contains(&(world.line("acme", None, "money").await.held / 6)));
    let gateway = crash_and_restart(&world, gateway, None).await;
    let used = world.used("acme", "money").await;
    assert!(FIRST_MINUTE.contains(&(used / 6)), "{used}");
    assert!(rows(&gateway, "where=kind=estimate", 6).await.iter().all(|row| row["marks"] == "lost"));
    world.audit().await;
}

/// Knows the usage of every operation, and says whether a receipt may also come late.
struct KnownUsage(bool);

impl OperationReceipts for KnownUsage {
    fn receipt<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Amounts>> {
        Box::pin(std::future::ready(Some(Amounts::NONE.with(Unit::Tokens, 9).with(Unit::Micros, 35_000))))
    }

    fn comes_late(&self) -> bool {
        self.0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_replaces_what_the_stream_of_a_crashed_gateway_pays() {
    for comes_late in [true, false] {
        let (world, gateway) = start().await;
        let _running = begin(&gateway, "ada", &[], &endless(turn("opus", 1_000))).await;
        let _gateway = crash_and_restart(&world, gateway, Some(Arc::new(KnownUsage(comes_late)))).await;
        eventually("the receipt is booked", async || {
            (world.used("acme", "money").await == 35_000).then_some(())
        })
        .await;
    }
}

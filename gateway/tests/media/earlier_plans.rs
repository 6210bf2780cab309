//! Resumed work pays the prices of the plan that has admitted it. The stand-in answers a request for `gpt-5` with a dated model,
//! whose price only that plan has.

use std::time::Duration;

use serde_json::{Value, json};

use super::LIMITS;
use super::batches::{BATCHES, LARGE, asks, create, id_of, never_asks, request, send};
use super::two_gateways::{RESPONSES, delete_at_provider, response};
use crate::admission::restores::{restore, save};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

/// At this price of the dated model, a request costs [`LARGE`].
const CHEAP: &str = "{ input: 5 EUR, output: 20 EUR }";
const DEAR: &str = "{ input: 6 EUR, output: 30 EUR }";

fn plan_with(dated: &str) -> String {
    plan(
        "",
        &format!("{LIMITS}    gpt-5: {{ input: 20 EUR, output: 80 EUR }}\n    gpt-5-2025-08-07: {dated}\n"),
    )
}

async fn publish(world: &World, dated: &str) -> u64 {
    world.ledger.publish_plan(&plan_with(dated), None, false, "test").await.unwrap().generation
}

/// Begins a background response, and returns its path.
async fn begin_response(gateway: &RunningGateway, tenant: &str, orders: Value) -> String {
    let mut body = response(tenant, orders);
    body["model"] = "gpt-5".into();
    let accepted = eventually("the ledger admits it", async || {
        Some(gateway.post(RESPONSES, &[("x-tenant", tenant)], &body).await)
            .filter(|answer| answer.status != 503)
    });
    format!("{RESPONSES}/{}", id_of(&accepted.await))
}

async fn wait_until_journal_has_answer(world: &World) {
    let journal = world.config("a", |_| {}).data_dir.join("journal/entries.log");
    eventually("the journal has the usage of the response", async || {
        String::from_utf8_lossy(&std::fs::read(&journal).ok()?).contains(r#""ended":{"#).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_work_pays_the_price_of_the_date_that_has_answered() {
    let mut world = World::new(&plan_with(CHEAP)).await;
    let gateway = world.gateway("a", never_asks).await;
    id_of(&create(&gateway, "acme", BATCHES, &[request("gpt-5", json!({}))]).await);
    begin_response(&gateway, "beta", json!({})).await;
    gateway.stop().await;
    publish(&world, DEAR).await;

    // The next start has no plan at first.
    world.cluster.stop(0);
    let _gateway = world.launch(world.config("a", asks)).await;
    world.cluster.start(0);
    assert_eq!([world.used("acme", "money").await, world.used("beta", "money").await], [LARGE; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_that_waits_for_its_plan_survives_a_crash() {
    let mut world = World::new(&plan_with(CHEAP)).await;
    let gateway = world.gateway("a", never_asks).await;
    let path = begin_response(&gateway, "acme", json!({})).await;
    gateway.stop().await;
    world.cluster.stop(0);
    let gateway = world.launch(world.config("a", asks)).await;
    wait_until_journal_has_answer(&world).await;
    drop(gateway);

    delete_at_provider(&world, &path).await;
    world.cluster.start(0);
    let config = world.config("a", asks);
    let _gateway = eventually("the journal is free", async || world.serve(config.clone(), None).await).await;
    assert_eq!((world.used("acme", "money").await, world.used("acme", "tokens").await), (LARGE, 1_100));
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_response_that_ends_in_an_outage_waits_for_its_plan() {
    let mut world = World::new(&plan_with(CHEAP)).await;
    let gateway = world.gateway("a", never_asks).await;
    begin_response(&gateway, "acme", json!({"stand_in_tokens_per_s": 30})).await;
    gateway.stop().await;
    publish(&world, DEAR).await;
    let gateway = world.gateway("a", |config| {
        asks(config);
        config.ledger.deadline_ms = 1_000;
    });
    let _gateway = gateway.await;
    world.cluster.stop(0);
    wait_until_journal_has_answer(&world).await;
    // The outage lasts longer than a read of the plan.
    tokio::time::sleep(Duration::from_secs(2)).await;
    world.cluster.start(0);
    assert_eq!(world.used("acme", "money").await, LARGE);
}

/// Lets a gateway that then stops begin a response at the price `admitted`. Then `settler` settles it, when `later` is the
/// active price. Returns the generation of the admitting plan.
async fn settle_under_later_plan(
    world: &World,
    settler: &RunningGateway,
    tenant: &str,
    [admitted, later]: [&str; 2],
) -> u64 {
    let wait_for_plan = async |generation: u64| {
        let metric = format!("holdfast_gateway_plan_generation {generation}\n");
        eventually("the gateway has the plan", async || {
            settler.get("/metrics", &[]).await.text.contains(&metric).then_some(())
        })
        .await;
    };
    let generation = publish(world, admitted).await;
    wait_for_plan(generation).await;
    let gateway = world.gateway(tenant, never_asks).await;
    let path = begin_response(&gateway, tenant, json!({})).await;
    gateway.stop().await;
    wait_for_plan(publish(world, later).await).await;
    eventually("the response has ended", async || {
        (send(settler, tenant, "GET", &path).await.document()["status"] == "completed").then_some(())
    })
    .await;
    generation
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_plan_that_a_restore_has_lost_prices_no_later_work() {
    let mut world = World::new(&plan_with("{ input: 1 EUR, output: 1 EUR }")).await;
    let backup = save(&mut world);
    world.cluster.start(0);
    let settler = world.gateway("settler", never_asks).await;
    let lost = settle_under_later_plan(&world, &settler, "acme", [DEAR, CHEAP]).await;
    assert_eq!(world.used("acme", "money").await, 9_000);

    world.cluster.stop(0);
    restore(&mut world, backup).await;
    assert_eq!(settle_under_later_plan(&world, &settler, "beta", [CHEAP, DEAR]).await, lost);
    assert_eq!(world.used("beta", "money").await, LARGE);
}

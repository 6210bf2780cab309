//! Requests whose estimate is held from Envoy's first call to its last one.

use futures_util::future::join_all;
use holdfast_client::Request;
use prost_types::value::Kind;

use crate::cluster::{TIMEOUT, eventually};
use crate::envoy::client::{Code, EnvoyClient, RateLimitResponse, header, problem, request};
use crate::envoy::reports::count_tokens;
use crate::envoy::shards::{ROUTE, adjust};
use crate::world::{World, plan};

pub const LIMITS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: month } }
  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }
";

async fn call(envoy: &EnvoyClient, hold: &str, tokens: u64) -> RateLimitResponse {
    let mut request = request(&[&[("tenant", "acme"), ("usage", "tokens"), ("holdfast_hold", hold)]], 0);
    request.descriptors[0].hits_addend = Some(tokens);
    envoy.send(request).await.unwrap()
}

/// What Envoy sends back at the end. `None` if the request was refused.
pub async fn hold(envoy: &EnvoyClient, tokens: u64) -> Option<String> {
    match call(envoy, "new", tokens).await.dynamic_metadata?.fields.remove("holdfast_hold")?.kind {
        Some(Kind::StringValue(hold)) => Some(hold),
        other => panic!("{other:?}"),
    }
}

pub async fn until_tokens(world: &World, used_and_held: (u64, u64)) {
    eventually("the tokens are booked", async || {
        let lines = world.ledger.quota("acme", None).await.ok()?.lines;
        lines
            .iter()
            .any(|line| line.limit_id == "tokens" && (line.used, line.held) == used_and_held)
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_runs_and_another_gateway_books_its_usage() {
    let world = World::new(&plan("", LIMITS)).await;
    let first = EnvoyClient::new(&world, count_tokens).await;
    let holds: Vec<_> = join_all((0..3).map(|_| hold(&first, 600))).await.into_iter().flatten().collect();
    assert_eq!(holds.len(), 1);

    let refused = call(&first, "new", 600).await;
    assert_eq!((refused.overall_code(), &problem(&refused)["reason"]), (Code::OverLimit, &"held".into()));
    assert_eq!(
        (header(&refused, "retry-after"), header(&refused, "x-should-retry")),
        (Some("5"), Some("true"))
    );

    first.stop().await;
    let other = EnvoyClient::new(&world, count_tokens).await;
    until_tokens(&world, (0, 600)).await;
    // Only the first end counts.
    for tokens in [200, 200, 0] {
        call(&other, &holds[0], tokens).await;
    }
    until_tokens(&world, (200, 0)).await;
    call(&other, &hold(&other, 600).await.unwrap(), 0).await;
    until_tokens(&world, (200, 0)).await;
    assert_eq!(world.used("acme", "requests").await, 2);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_takes_a_slot() {
    let limits =
        format!("{LIMITS}  running: {{ scope: tenant, unit: slots, concurrency: {{ limit: 1 }} }}\n");
    let world = World::new(&plan("", &limits)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let first = eventually("a slot is free", async || hold(&envoy, 1).await).await;
    assert_eq!(hold(&envoy, 1).await, None);
    call(&envoy, &first, 1).await;
    assert!(hold(&envoy, 1).await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_under_another_id_is_a_report_and_refunds_nothing() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let mut other = world.ledger.reserve(Request::new("acme", "chat").tokens(500)).await.unwrap();
    other.start("work").await.unwrap();
    for id in [other.id().to_string().as_str(), "00000000000000000000000001", "nonsense"] {
        call(&envoy, id, 10).await;
    }
    until_tokens(&world, (30, 500)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_without_an_end_is_booked_and_a_late_end_corrects_it() {
    let world = World::new(&plan("    usage_deadline: 1s\n    settle_unknown_after: 1s\n", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let id = hold(&envoy, 600).await.unwrap();
    until_tokens(&world, (600, 0)).await;
    call(&envoy, &id, 200).await;
    until_tokens(&world, (200, 0)).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_loses_no_usage_and_counts_none_twice() {
    let mut world = World::new(&plan(ROUTE, &LIMITS.replace("1000,", "100000,"))).await;
    let envoy = EnvoyClient::new(&world, adjust).await;
    eventually("the gateway has a shard", async || {
        tokio::time::sleep(TIMEOUT / 300).await;
        call(&envoy, &hold(&envoy, 50).await?, 0).await;
        (envoy.metric("holdfast_gateway_shards").await > 0).then_some(())
    })
    .await;
    let running = eventually("the ledger admits", async || hold(&envoy, 600).await).await;

    world.cluster.stop(0);
    let on_shard = eventually("the shard admits", async || hold(&envoy, 10).await).await;
    assert_eq!(on_shard, "shard:10:0");
    call(&envoy, &on_shard, 35).await;
    call(&envoy, &running, 200).await;
    world.cluster.start(0);
    envoy.stop().await;
    let _again = EnvoyClient::new(&world, adjust).await;
    until_tokens(&world, (235, 0)).await;
    world.audit().await;
}

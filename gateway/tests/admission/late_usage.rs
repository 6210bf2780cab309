//! Usage that the ledger cannot settle any more is reported, or else counted as lost.

use holdfast_client::{ReservationId, v1};
use serde_json::json;

use super::shards::{POOL, ROUTE, cut_off_soon};
use crate::api::on_shards::{started, warm};
use crate::api::reservations::{new_id, post, reserve, with};
use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient};
use crate::relay::{Relay, Way};
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str =
    "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }\n";

async fn until_used(world: &World, limit: &str, used: u64) {
    eventually(&format!("{used} are booked on {limit}"), async || {
        let lines = world.ledger.quota("acme", None).await.ok()?.lines;
        lines.iter().any(|line| line.limit_id == limit && line.used == used).then_some(())
    })
    .await;
}

async fn until_metric(gateway: &RunningGateway, line: &str) {
    eventually(line, async || gateway.get("/metrics", &[]).await.text.contains(line).then_some(())).await;
}

async fn journal(gateway: &RunningGateway, who: &str, id: ReservationId, used: serde_json::Value) {
    assert_eq!(with(504, &post(gateway, who, id, "settle", json!({"used": used})).await)["journaled"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_journaled_settlement_of_an_expired_hold_is_booked_once() {
    let large = "  large: { scope: tenant, unit: tokens, match: { model: large }, period: { limit: 9000, every: year } }\n";
    let mut world = World::new(&plan("", &format!("{TOKENS}{large}"))).await;
    let gateway = world.gateway("a", |_| {}).await;
    let other = world.gateway("b", |_| {}).await;
    let ids = [(); 4].map(|()| new_id(&world));
    for (id, model) in ids.into_iter().zip(["large", "small", "small", "small"]) {
        let body = json!({"route": "chat", "model": model, "amounts": {"tokens": 600}, "hold_ttl_ms": 1000});
        with(200, &reserve(&gateway, "acme/ada", id, body).await);
    }
    world.cluster.stop(0);
    journal(&gateway, "acme/ada", ids[0], json!({"tokens": 500})).await;
    journal(&other, "acme/ada", ids[1], json!({"tokens": 30})).await;
    journal(&gateway, "acme/ada", ids[2], json!({"tokens": 4})).await;
    journal(&other, "acme/ada", ids[2], json!({"tokens": 4})).await;
    journal(&other, "acme/eve", ids[3], json!({"tokens": 7_000})).await;
    drop(gateway);
    world.cluster.start(0);
    for gateway in [&world.gateway("a", |_| {}).await, &other] {
        until_metric(gateway, "ceiling_used{ceiling=\"waiting_settlements\"} 0\n").await;
        until_metric(gateway, "reports_lost_total 0\n").await;
    }
    assert_eq!([world.used("acme", "tokens").await, world.used("acme", "large").await], [534, 500]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_report_takes_the_route_of_its_hold_and_keeps_its_key() {
    let small = "  small: { scope: tenant, unit: tokens, match: { model: small }, period: { limit: 9000, every: year } }\n";
    let by_model = "routes:\n  - { name: by-model, match: { route: job, model: [large, small] } }\n";
    let mut world = World::new(&plan("", &format!("{TOKENS}{small}")).replace("routes:\n", by_model)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let other = world.gateway("b", |_| {}).await;
    let id = new_id(&world);
    let body = json!({"route": "job", "model": "small", "amounts": {"tokens": 600}, "hold_ttl_ms": 1000});
    let mut with_key = body.clone();
    with_key["key"] = format!("late.{id}").into();
    with(400, &reserve(&gateway, "acme", id, with_key).await);
    with(200, &reserve(&gateway, "acme", id, body).await);
    world.cluster.stop(0);
    journal(&other, "acme", id, json!({"tokens": 30})).await;
    world.cluster.start(0);
    until_used(&world, "small", 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_journaled_settlement_that_the_ledger_refuses_counts_as_lost() {
    let mut world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let unknown = holdfast_client::ReservationId::from_parts(world.ledger.ledger_ms() - 86_400_000, 1);
    world.cluster.stop(0);
    journal(&gateway, "acme", unknown, json!({"tokens": 5})).await;
    world.cluster.start(0);
    until_metric(&gateway, "reports_lost_total 1\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_promises_nothing_about_what_another_may_have_on_its_shard() {
    let mut world = World::new(&plan(ROUTE, &format!("{POOL}{TOKENS}"))).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    let other = world.gateway("b", cut_off_soon).await;
    let before = warm(&world, &gateway).await * 10;
    world.cluster.stop(0);
    eventually("the outage is known", async || (other.get("/readyz", &[]).await.status == 503).then_some(()))
        .await;
    let id = new_id(&world);
    let body = json!({"route": "chat", "amounts": {"tokens": 10}, "start": {}, "key": "k"});
    with(200, &reserve(&gateway, "acme", id, body).await);
    let used = json!({"used": {"tokens": 5_000}});
    assert_eq!(with(503, &post(&other, "acme", id, "settle", used.clone()).await).get("journaled"), None);
    with(200, &post(&gateway, "acme", id, "settle", used).await);
    world.cluster.start(0);
    until_used(&world, "tokens", before + 5_000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_envoy_let_pass_is_booked_after_its_hold_has_expired() {
    let (world, relay) = Relay::world(&plan("    hold_ttl: 1s\n", POOL)).await;
    let envoy = EnvoyClient::start(&world, |config| {
        config.name = "the-gateway".into();
        config.endpoints = vec![relay.address.clone()];
    })
    .await;
    envoy.until_healthy().await;
    // After a refusal, the start is a call of its own.
    assert_eq!(envoy.ask(&[&[("tenant", "acme")]], 101).await.unwrap().overall_code(), Code::OverLimit);
    relay.forget_requests();
    relay.delay_after("the-gateway/", Way::Requests);
    assert_eq!(envoy.ask(&[&[("tenant", "acme")]], 3).await.unwrap().overall_code(), Code::Ok);
    assert_eq!(world.used("acme", "pool").await, 0, "the hold expires");
    relay.resume();
    until_used(&world, "pool", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn usage_of_a_shard_that_a_copy_of_the_gateway_has_closed_is_reported() {
    let route = format!("{ROUTE}    execution_max: {{ tokens: 12 }}\n");
    let mut world = World::new(&plan(&route, &format!("{POOL}{TOKENS}"))).await;
    let config = world.config("a", |config| config.shard_round_ms = 3_000);
    let gateway = world.serve(config.clone(), None).await.unwrap();
    let before = warm(&world, &gateway).await * 10;
    until_metric(&gateway, "holdfast_gateway_shards 1\n").await;
    let copy = world.config("copy", |config| config.shard_round_ms = 100);
    let copied = std::process::Command::new("cp").arg("-r").args([&config.data_dir, &copy.data_dir]).status();
    assert!(copied.unwrap().success());
    let _copy = world.serve(copy, None).await.unwrap();
    eventually("the copy has closed the shard", async || {
        world.ledger.shards(v1::ListShardsRequest::default()).await.ok()?.shards.is_empty().then_some(())
    })
    .await;
    world.cluster.stop(0);
    for _ in 0..3 {
        let id = new_id(&world);
        with(200, &reserve(&gateway, "acme", id, started()).await);
        with(200, &post(&gateway, "acme", id, "settle", json!({"used": {"tokens": 10}})).await);
    }
    world.cluster.start(0);
    until_used(&world, "tokens", before + 30).await;
    until_used(&world, "pool", before / 10 + 3).await;
    assert!(!world.line("acme", None, "tokens").await.frozen, "no report is over execution_max");
    world.audit().await;
}

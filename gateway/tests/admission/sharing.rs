//! Gateways that share what may go into emergency shards.

use holdfast_client::v1::{self, Unit};
use serde_json::json;

use crate::api::reservations::{new_id, post, reserve};
use crate::client::chat;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const ROUTE: &str = "    on_unavailable: shard\n    emergency: { per_gateway_max: { requests: 1000 }, total_max: { requests: 2000 } }\n";
const SLOTS: &str = "  slots: { scope: tenant, unit: slots, concurrency: 40 }\n";

async fn start_gateway(world: &World, name: &str) -> RunningGateway {
    world.gateway(name, |config| config.shard_round_ms = 200).await
}

async fn chats(gateway: &RunningGateway, tenant: &str, count: u64) {
    for _ in 0..count {
        assert_eq!(gateway.chat(tenant, json!({"max_tokens": 1})).await.status, 200);
    }
}

/// What the shards of a gateway have of a unit.
async fn has(world: &World, gateway: &str, unit: Unit) -> u64 {
    let request = v1::ListShardsRequest { gateway: Some(gateway.into()), ..Default::default() };
    let shards = world.ledger.shards(request).await.unwrap().shards;
    let amounts = shards.into_iter().filter_map(|shard| shard.amounts).flat_map(|all| all.amounts);
    amounts.filter(|one| one.unit() == unit).map(|one| one.amount).sum()
}

async fn until_it_has(world: &World, gateway: &str, unit: Unit, least: u64) {
    let what = format!("{gateway} has {least} of {unit:?} in shards");
    eventually(&what, async || (has(world, gateway, unit).await >= least).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_asks_for_the_slots_that_are_in_use() {
    let world = World::new(&plan(ROUTE, SLOTS)).await;
    let (proxy, api, other) = (
        start_gateway(&world, "a").await,
        start_gateway(&world, "b").await,
        start_gateway(&world, "c").await,
    );
    chats(&proxy, "acme", 30).await;
    for nth in 0..30 {
        let (id, body) = (new_id(&world), json!({"route": "chat", "amounts": {"tokens": 1}, "start": {}}));
        assert_eq!(reserve(&api, "acme", id, body).await.status, 200);
        // A load balancer may send the settlement to another gateway.
        let gateway = if nth % 2 == 0 { &api } else { &other };
        assert_eq!(post(gateway, "acme", id, "settle", json!({"used": {"tokens": 1}})).await.status, 200);
    }
    for gateway in ["a", "b"] {
        until_it_has(&world, gateway, Unit::Requests, 30).await;
        // A request may begin just before the gateway has finished the one before.
        let slots = has(&world, gateway, Unit::Slots).await;
        assert!((1..=3).contains(&slots), "{gateway}: {slots}");
    }
    let (slow, mut running) =
        (chat(json!({"stream": true, "metadata": {"stand_in_stall_after": 2}})), Vec::new());
    for _ in 0..6 {
        running.push(proxy.begin("acme", &[], &slow).await);
    }
    until_it_has(&world, "a", Unit::Slots, 6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateways_that_want_more_slots_than_there_are_share_them() {
    let world = World::new(&plan(ROUTE, SLOTS)).await;
    let (slow, mut running) =
        (chat(json!({"stream": true, "metadata": {"stand_in_stall_after": 2}})), Vec::new());
    let entries = [start_gateway(&world, "a").await, start_gateway(&world, "b").await];
    for (gateway, name, least) in [(&entries[0], "a", 7), (&entries[1], "b", 2)] {
        for _ in 0..12 {
            running.push(gateway.begin("acme", &[], &slow).await);
        }
        // Slots in use are not available, so the share is that of the rest.
        until_it_has(&world, name, Unit::Slots, least).await;
    }
    until_it_has(&world, "a", Unit::Slots, 1).await;
    let page = entries[1].get("/metrics", &[]).await.text;
    assert!(page.contains("holdfast_gateway_shard_asks_refused_total"), "{page}");
    assert!(!page.contains("holdfast_gateway_shard_asks_refused_total 0"), "{page}");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateways_share_totals_and_the_caps_of_the_plan() {
    let total = |scope: &str, limit: u64| {
        format!(
            "  pool: {{ scope: {scope}, unit: requests, period: {{ limit: {limit}, every: lifetime }} }}\n"
        )
    };
    let capped = "    on_unavailable: shard\n    emergency: { per_gateway_max: { requests: 40 }, total_max: { requests: 40 } }\n";
    // Columns: the route, its limit, the tenant at the second gateway.
    for (route, limit, tenant) in [
        (ROUTE, total("tenant", 200), "acme"),
        (ROUTE, total("global", 200), "beta"),
        (capped, total("tenant", 10_000), "beta"),
    ] {
        let world = World::new(&plan(route, &limit)).await;
        let (first, second) = (start_gateway(&world, "a").await, start_gateway(&world, "b").await);
        chats(&first, "acme", 30).await;
        until_it_has(&world, "a", Unit::Requests, 40).await;
        chats(&second, tenant, 10).await;
        until_it_has(&world, "b", Unit::Requests, 10).await;
        until_it_has(&world, "a", Unit::Requests, 10).await;
        first.stop().await;
        second.stop().await;
        let left = world.ledger.shards(v1::ListShardsRequest::default()).await.unwrap().shards;
        assert_eq!(left, [], "{limit}");
        world.audit().await;
    }
}

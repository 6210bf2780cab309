//! Who may pass a line, and in which order.

use std::time::Duration;

use holdfast_client::Request;
use serde_json::json;

use super::endless;
use super::guide::NO_WAIT;
use super::lines::{ACME, PendingChat, SLOT, until_waiting};
use crate::cluster::{Cluster, eventually};
use crate::world::{RunningGateway, World, plan};

/// Puts a chat at this position of the line of `slot`. The position is also its maximum, so that the provider's list shows it.
async fn join_line(world: &World, gateway: &RunningGateway, position: u64) -> PendingChat {
    let chat = PendingChat::send(gateway, &[ACME], json!({"max_tokens": position}));
    until_waiting(world, "slot", position).await;
    chat
}

/// The maximums of the chats that have reached the provider, in their order. Streams are left out.
fn list_arrivals(world: &World) -> Vec<u64> {
    world.seen.requests().into_iter().filter(|seen| !seen.stream).filter_map(|seen| seen.max_tokens).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_repeated_with_its_idempotency_key_keeps_its_turn() {
    let world = World::new(&plan("", SLOT)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let send_failing = || {
        let failing = json!({"max_tokens": 1, "metadata": {"stand_in_status": 500}});
        PendingChat::send(&gateway, &[ACME, ("idempotency-key", "k")], failing)
    };
    send_failing().expect_status(502).await;
    world.used("acme", "slot").await;

    let running = gateway.begin("acme", &[], &endless()).await;
    let repeated = send_failing();
    until_waiting(&world, "slot", 1).await;
    let mut later = Vec::new();
    for position in 2..=5 {
        later.push(join_line(&world, &gateway, position).await);
    }
    drop(running);
    repeated.expect_status(502).await;
    for chat in later {
        chat.expect_status(200).await;
    }
    assert_eq!(list_arrivals(&world), [1, 1, 2, 3, 4, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_keeps_the_order_of_one_users_requests() {
    // A further election while the line moves would give the slot to whoever asks first.
    let cluster = Cluster::found(3, |node| {
        node.raft.election_ms_min = 1_500;
        node.raft.election_ms_max = 2_000;
    });
    let world = World::with(cluster, &plan("", SLOT)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let running = gateway.begin("acme", &[], &endless()).await;
    let mut chats = Vec::new();
    for position in 1..=6 {
        chats.push(join_line(&world, &gateway, position).await);
    }

    let next = (world.cluster.leader().await + 1) % 3;
    eventually("another node leads", async || {
        // The answer may be lost with the old leader.
        let _ = world.ledger.transfer_leader(world.cluster.configs[next].node_id).await;
        (world.cluster.leader().await == next).then_some(())
    })
    .await;
    chats.push(join_line(&world, &gateway, 7).await);
    drop(running);
    for chat in chats {
        chat.expect_status(200).await;
    }
    assert_eq!(list_arrivals(&world), [1, 2, 3, 4, 5, 6, 7]);
}

#[tokio::test(flavor = "multi_thread")]
async fn small_chats_pass_a_large_request_that_waits_for_a_budget() {
    let budget = "  budget: { scope: tenant, unit: tokens, period: { limit: 10_000, every: lifetime }, wait_max: 1m }\n";
    let world = World::new(&plan("", budget)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let large = || Request::new("acme", "chat").user("ada").tokens(6_000);
    let mut first = world.ledger.reserve(large()).await.unwrap();
    let chat_and_release = async {
        until_waiting(&world, "budget", 1).await;
        for wait in [NO_WAIT, ("x-holdfast-wait-ms", "60000")] {
            let headers = [ACME, ("x-user", "bo"), wait];
            PendingChat::send(&gateway, &headers, json!({"max_tokens": 1})).expect_status(200).await;
        }
        until_waiting(&world, "budget", 1).await;
        first.release().await.unwrap();
    };
    let (second, ()) =
        tokio::join!(world.ledger.reserve(large().wait(Duration::from_mins(1))), chat_and_release);
    second.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_return_their_slots_to_requests_that_wait() {
    let route = "    on_unavailable: shard
    emergency: { per_gateway_max: { requests: 1000 }, total_max: { requests: 2000 } }
";
    let world = World::new(&plan(route, &SLOT.replace("limit: 1", "limit: 8"))).await;
    let gateway = world.gateway("a", |config| config.shard_round_ms = 200).await;
    eventually("a shard has slots", async || {
        assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 200);
        (world.line("acme", None, "slot").await.in_shards > 0).then_some(())
    })
    .await;

    let _running = Vec::from_iter((0..9).map(|_| PendingChat::send(&gateway, &[ACME], endless())));
    let count_streams = || world.seen.requests().iter().filter(|seen| seen.stream).count();
    eventually("eight streams run", async || (count_streams() >= 8).then_some(())).await;
    until_waiting(&world, "slot", 1).await;
    assert_eq!(count_streams(), 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_does_not_wait_learns_when_the_line_ends() {
    let rate = "  rate: { scope: tenant, unit: requests, bucket: { amount: 1, per: 1m, burst: 1 }, wait_max: 10m }\n";
    let world = World::new(&plan("", rate)).await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 200);
    let _line = Vec::from_iter((0..4).map(|_| PendingChat::send(&gateway, &[ACME], json!({}))));
    until_waiting(&world, "rate", 4).await;

    // Each of the five requests needs the refill of a minute.
    let refused = PendingChat::send(&gateway, &[ACME, NO_WAIT], json!({})).expect_status(429).await;
    let told_s: u64 = refused.headers["retry-after"].to_str().unwrap().parse().unwrap();
    assert!((240..=300).contains(&told_s), "{told_s}");
}

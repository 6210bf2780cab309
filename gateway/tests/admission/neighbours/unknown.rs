//! Usage that becomes unknown while a gateway runs the request.

use serde_json::json;

use super::{TOKENS, stream};
use crate::cluster::eventually;
use crate::relay::{Relay, Way};
use crate::world::{World, plan, stop_abandoned};

fn three_slots() -> String {
    plan(
        "    usage_deadline: 3s\n",
        &format!("{TOKENS}  slots: {{ scope: tenant, unit: slots, concurrency: 3 }}\n"),
    )
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_estimate_is_accepted_after_the_deadline() {
    let (world, relay) = Relay::world(&three_slots()).await;
    let gateway = world
        .gateway("a", |config| {
            config.endpoints = vec![relay.address.clone()];
            stop_abandoned(config);
        })
        .await;
    let (running, id) = stream(&gateway, "acme").await;
    relay.delay(Way::Requests);
    eventually("the usage is unknown", async || {
        let holdfast_client::Done::Receipt(receipt) = world.ledger.get(id).await.ok()?.done else {
            return None;
        };
        (receipt.state == holdfast_client::State::UsageUnknown).then_some(())
    })
    .await;
    drop(running);
    relay.resume();
    assert!((1..100).contains(&world.used("acme", "tokens").await));
    assert_eq!(world.line("acme", None, "slots").await.held, 0);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_slots_of_a_lost_gateway_return() {
    let world = World::new(&three_slots()).await;
    let (lost, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    let _running = [stream(&lost, "acme").await, stream(&lost, "acme").await, stream(&lost, "acme").await];
    assert_eq!(other.chat("acme", json!({})).await.status, 429);
    drop(lost);
    eventually("the tenant is served again", async || {
        (other.chat("acme", json!({})).await.status == 200).then_some(())
    })
    .await;
    assert!(world.line("acme", None, "tokens").await.held >= 300, "unknown usage does not count as unused");
    world.audit().await;
}

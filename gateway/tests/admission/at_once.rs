//! Requests that the ledger admits and starts in one step, while that call or its answer is delayed.

use std::assert_matches;
use std::sync::Arc;

use serde_json::json;

use crate::cluster::eventually;
use crate::relay::{Relay, Way};
use crate::world::{RunningGateway, World, plan};

/// Holds last longer than the tests, so only a gateway can end them.
const ROUTE: &str = "    hold_ttl: 10m\n    hold_ttl_max: 10m\n";
const LIMIT: &str = "  calls: { scope: tenant, unit: requests, period: { limit: 1, every: lifetime } }\n";

/// A gateway whose stream to the ledger is open.
async fn warm() -> (World, Arc<Relay>, RunningGateway) {
    let (world, relay) = Relay::world(&plan(ROUTE, LIMIT)).await;
    let gateway = world.gateway("a", |config| config.endpoints = vec![relay.address.clone()]).await;
    assert_eq!(gateway.chat("first", json!({})).await.status, 200);
    (world, relay, gateway)
}

async fn held(world: &World) {
    eventually("the request is held", async || {
        (world.line("acme", None, "calls").await.held == 1).then_some(())
    })
    .await;
}

async fn journal_is_empty(gateway: &RunningGateway) {
    eventually("the journal is empty", async || {
        gateway
            .get("/metrics", &[])
            .await
            .text
            .contains("holdfast_gateway_journal_operations 0\n")
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_caller_who_hangs_up_during_the_admission_pays_nothing() {
    let (world, relay, gateway) = warm().await;
    relay.delay(Way::Answers);
    tokio::select! {
        answer = gateway.chat("acme", json!({})) => panic!("{}", answer.text),
        () = held(&world) => {}
    }
    // The settlement reaches the ledger, although the gateway has not seen any answer.
    assert_eq!(world.used("acme", "calls").await, 0);
    relay.resume();
    journal_is_empty(&gateway).await;
    assert_eq!(world.seen.count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_reserve_that_arrives_after_the_next_start_of_its_gateway_holds_nothing() {
    let (world, relay, gateway) = warm().await;
    relay.delay(Way::Requests);
    let (answer, ()) = tokio::join!(gateway.chat("acme", json!({})), async {
        relay.wait_for("acme").await;
        // The journal at this moment is what a killed gateway leaves. This one stays, to show the answer to the late reserve.
        let [from, to] = ["a", "b"].map(|name| world.config(name, |_| {}).data_dir.join("journal"));
        std::fs::create_dir_all(&to).unwrap();
        std::fs::copy(from.join("entries.log"), to.join("entries.log")).unwrap();
        relay.spare_new_connections();
        journal_is_empty(&world.gateway("b", |_| {}).await).await;
        relay.resume();
    });
    assert!(answer.text.contains("RELEASED"), "{}", answer.text);
    assert_eq!((world.used("acme", "calls").await, world.seen.count()), (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_of_many_refusals_is_written_to_the_journal() {
    let (world, _relay, gateway) = warm().await;
    for _ in 0..5 {
        assert_eq!(gateway.chat("first", json!({})).await.status, 429);
    }
    journal_is_empty(&gateway).await;
    gateway.stop().await;
    // The beginning and the end of the admitted request, and the beginning of the first refused one. If the spare operation came too
    // late for that request, it is there too.
    assert_matches!(written(&world).len(), 3 | 4, "{:?}", written(&world));
}

/// The reservation of each record in the journal's file, also of removed records.
fn written(world: &World) -> Vec<String> {
    let journal = std::fs::read(world.config("a", |_| {}).data_dir.join("journal/entries.log")).unwrap();
    let names = journal.windows(28).filter(|name| name.starts_with(b"a/01"));
    names.map(|name| String::from_utf8_lossy(&name[2..]).into_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_takes_an_id_that_the_journal_has_already_and_an_unused_one_costs_nothing() {
    let world = World::new(&plan(ROUTE, &LIMIT.replace("limit: 1,", "limit: 100000,"))).await;
    let (gateway, chats) = (world.gateway("a", |_| {}).await, std::cell::Cell::new(0));
    let chat = async || {
        assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
        chats.set(chats.get() + 1);
    };
    let spare = async || {
        let ids = written(&world);
        let unused = ids.iter().filter(|id| ids.iter().filter(|other| other == id).count() == 1);
        Some(Vec::from_iter(unused.cloned())).filter(|unused| !unused.is_empty())
    };
    chat().await;
    eventually("a request has the id of one of several spares", async || {
        let spares = eventually("the journal has a spare", spare).await;
        chat().await;
        let records = written(&world).iter().filter(|id| spares.contains(id)).count();
        (spares.len() > 2 && records == spares.len() + 1).then_some(())
    })
    .await;
    eventually("the journal has a spare", spare).await;
    // Ends the gateway as a crash would.
    drop(gateway);
    let config = world.config("a", |_| {});
    let gateway = eventually("the journal is free", async || world.serve(config.clone(), None).await).await;
    journal_is_empty(&gateway).await;
    assert_eq!(world.used("acme", "calls").await, chats.get());
}

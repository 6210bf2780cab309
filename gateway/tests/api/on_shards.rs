//! Reservations over the JSON API at a gateway that cannot reach the ledger.

use std::cell::Cell;

use holdfast_client::{CallError, Command, ErrorReason, ReservationId, operation_of, v1};
use holdfast_proto::ledger::command::Start;
use serde_json::{Value, json};

use crate::admission::shards::{POOL, ROUTE, cut_off_soon};
use crate::api::reservations::{new_id, post, refusal, refused, reserve, show, with};
use crate::api::schemas::Schemas;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

pub fn started() -> Value {
    json!({"route": "chat", "amounts": {"tokens": 10}, "start": {}})
}

/// Whether a shard has so much of a unit.
fn has(shard: &v1::ShardEntry, unit: v1::Unit, least: u64) -> bool {
    let mut amounts = shard.amounts.iter().flat_map(|amounts| &amounts.amounts);
    amounts.any(|amount| amount.unit == unit as i32 && amount.amount >= least)
}

/// Reserves and settles until the gateway has a shard for 10 requests, 5 of them at a time. Returns how many it has made.
pub async fn warm(world: &World, entry: &RunningGateway) -> u64 {
    eventually("the gateway is registered", async || {
        let known = world.ledger.shard_keys().await.ok()?.gateways;
        known.iter().any(|gateway| gateway.name == "a").then_some(())
    })
    .await;
    let made = Cell::new(0);
    eventually("the gateway has a shard", async || {
        if made.get() < 40 {
            made.set(made.get() + 1);
            let id = new_id(world);
            with(200, &reserve(entry, "acme", id, started()).await);
            with(200, &post(entry, "acme", id, "settle", json!({"used": {"tokens": 10}})).await);
        }
        let request = v1::ListShardsRequest { gateway: Some("a".into()), ..Default::default() };
        let shards = world.ledger.shards(request).await.unwrap().shards;
        let is_enough = |shard| has(shard, v1::Unit::Requests, 10) && has(shard, v1::Unit::Slots, 5);
        shards.iter().any(is_enough).then_some(())
    })
    .await;
    made.get()
}

/// Whether nothing can be reserved under an id any more. A start tells this and has no effect.
pub async fn is_closed(world: &World, id: ReservationId) -> bool {
    let start = Command::Start(Start::new(id, operation_of(id).unwrap()));
    let answer = world.ledger.submit(start).await;
    matches!(answer, Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::WrongState)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reservation_begins_on_a_shard_and_moves_to_the_ledger() {
    let mut world = World::new(&plan(ROUTE, POOL)).await;
    let (entry, other) = (world.gateway("a", cut_off_soon).await, world.gateway("b", |_| {}).await);
    let schemas = Schemas::of(&entry).await;
    let online = warm(&world, &entry).await;
    let [ended, running, held, released, keyed, foreign] = [(); 6].map(|()| new_id(&world));
    world.cluster.stop(0);

    // A whole life without the ledger.
    let answer = reserve(&entry, "acme", ended, started()).await;
    let first = with(200, &answer);
    schemas.check("Receipt", &first);
    assert_eq!(first["schema"], "limitReservation.v1");
    assert_eq!((&first["state"], &first["operation"]), (&json!("STARTED"), &json!(ended.to_string())));
    assert_eq!(first["holdfast"]["shard"], answer.headers["x-holdfast-shard"].to_str().unwrap());
    assert_eq!(with(200, &reserve(&entry, "acme", ended, started()).await), first, "a repetition");
    let other_content = json!({"route": "chat", "amounts": {"tokens": 11}, "start": {}});
    assert_eq!(refusal(&reserve(&entry, "acme", ended, other_content).await), refused(409, "CONFLICT"));
    for _ in 0..2 {
        let settled = with(200, &post(&entry, "acme", ended, "settle", json!({"used": {"tokens": 7}})).await);
        schemas.check("Receipt", &settled);
        assert_eq!((&settled["state"], &settled["actual"]["tokens"]), (&json!("SETTLED"), &json!(7)));
    }
    for (call, wanted) in [("settle", "CONFLICT"), ("correct", "WRONG_STATE"), ("renew", "WRONG_STATE")] {
        let body = if call == "renew" { json!({}) } else { json!({"used": {"tokens": 8}}) };
        assert_eq!(refusal(&post(&entry, "acme", ended, call, body).await), refused(409, wanted), "{call}");
    }

    // Others that end later, or without any work.
    with(200, &reserve(&entry, "acme", running, started()).await);
    with(200, &post(&entry, "acme", running, "renew", json!({})).await);
    let hold = json!({"route": "chat", "amounts": {"tokens": 10}});
    for id in [held, released] {
        assert_eq!(with(200, &reserve(&entry, "acme", id, hold.clone()).await)["state"], "RESERVED");
    }
    assert_eq!(with(200, &post(&entry, "acme", released, "release", json!({})).await)["state"], "RELEASED");
    let named = json!({"route": "chat", "amounts": {"tokens": 10}, "start": {}, "key": "job-1"});
    with(200, &reserve(&entry, "acme", keyed, named.clone()).await);
    let again = with(200, &reserve(&entry, "acme", new_id(&world), named).await);
    assert_eq!(again["id"], keyed.to_string(), "the key has a reservation");

    // Who has no shard, and who may not see the reservation.
    for answer in [reserve(&entry, "beta", foreign, started()).await, show(&entry, "beta", running).await] {
        assert_eq!((answer.status.as_u16(), &answer.document()["effect"]), (503, &json!("none")));
    }
    let none = json!({"route": "chat", "amounts": {"requests": 0}});
    assert_eq!(reserve(&entry, "acme", new_id(&world), none).await.status, 400, "the ledger would refuse it");

    world.cluster.start(0);
    for id in [running, held] {
        eventually("every gateway knows it", async || {
            (show(&other, "acme", id).await.status == 200).then_some(())
        })
        .await;
    }
    with(200, &post(&other, "acme", held, "start", json!({})).await);
    for id in [running, held] {
        let settled = with(200, &post(&other, "acme", id, "settle", json!({"used": {"tokens": 9}})).await);
        assert_eq!((&settled["state"], settled.get("holdfast")), (&json!("SETTLED"), None));
        assert_eq!(with(200, &show(&entry, "acme", id).await)["state"], "SETTLED");
    }
    // What has ended on the shard cannot run again elsewhere.
    for id in [ended, released] {
        eventually("the id is closed", async || is_closed(&world, id).await.then_some(())).await;
    }
    assert_eq!(refusal(&reserve(&other, "acme", ended, started()).await), refused(409, "WRONG_STATE"));
    assert_eq!(with(200, &show(&entry, "acme", ended).await)["state"], "SETTLED");
    // One with a key stays where it is.
    let settled = with(200, &post(&entry, "acme", keyed, "settle", json!({"used": {"tokens": 1}})).await);
    assert!(settled["holdfast"]["shard"].is_string(), "{settled}");

    entry.stop().await;
    eventually("the book is exact", async || {
        let line = world.line("acme", None, "pool").await;
        (line.in_shards == 0 && line.held == 0 && line.used == online + 4).then_some(())
    })
    .await;
    world.audit().await;
}

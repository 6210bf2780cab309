//! Labels while the ledger is away.

use serde_json::json;

use super::{WRONG, ask, ask_with, assert_invalid, key, of_project, send, strict_plan, taken, usual_plan};
use crate::admission::shards::{ROUTE, cut_off_soon};
use crate::api::on_shards::warm;
use crate::api::reservations::{new_id, with};
use crate::cluster::eventually;
use crate::world::World;

#[tokio::test(flavor = "multi_thread")]
async fn an_open_route_refuses_wrong_labels_too() {
    let mut world = World::new(&strict_plan("    on_unavailable: open\n")).await;
    let key = key(&world, "agent", "acme", of_project("atlas")).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    assert_eq!(ask(&gateway, &key, &[("x-cost-centre", "cc-1")]).await.status, 200);
    world.cluster.stop(0);
    for (headers, text) in WRONG {
        assert_invalid(&ask(&gateway, &key, headers).await, text);
    }
    assert_eq!(ask(&gateway, &key, &[("x-cost-centre", "cc-1")]).await.status, 200);
    assert_eq!(world.seen.count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_shard_has_admitted_reaches_the_ledger_with_its_labels() {
    let plan = usual_plan(ROUTE).replace("limit: 100,", "limit: 1000,");
    let mut world = World::new(&plan).await;
    let key = key(&world, "agent", "acme", of_project("atlas")).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    warm(&world, &gateway).await;
    with(200, &send(&gateway, &key, "GET", "/api/quota/acme", &[], "").await);
    let [open, ended, wrong] = [(); 3].map(|()| format!("/v1/reservations/{}", new_id(&world)));
    world.cluster.stop(0);

    let reserve = async |path: &str, labels| {
        let body = json!({"route": "chat", "amounts": {"tokens": 10}, "start": {}, "labels": labels});
        send(&gateway, &key, "PUT", path, &[], body).await
    };
    let receipt = with(200, &reserve(&open, json!({"run": "open"})).await);
    assert!(receipt["holdfast"]["shard"].is_string());
    assert_eq!(receipt["labels"], json!({"key": "agent", "project": "atlas", "run": "open"}));
    with(409, &reserve(&open, json!({"run": "other"})).await);
    with(400, &reserve(&wrong, json!({"key": "other"})).await);
    assert_invalid(
        &ask_with(&gateway, &key, &[("x-holdfast-labels", "rum=1")], json!({"max_tokens": 1})).await,
        "no label rum",
    );
    // What is used beyond the hold is reported later.
    with(200, &reserve(&ended, json!({"run": "over"})).await);
    with(
        200,
        &send(&gateway, &key, "POST", &format!("{ended}/settle"), &[], json!({"used": {"tokens": 110}}))
            .await,
    );

    world.cluster.start(0);
    eventually("the ledger answers", async || world.ledger.quota("acme", None).await.ok()).await;
    for (run, tokens) in [("open", 10), ("over", 100)] {
        eventually("the run is charged", async || {
            (taken(&world, "run-tokens", &[("run", run)]).await == tokens).then_some(())
        })
        .await;
    }
    assert_eq!(taken(&world, "key", &[("key", "agent")]).await, 1);
    let moved = eventually("the gateway knows of the move", async || {
        let again = with(200, &reserve(&open, json!({"run": "open"})).await);
        again.get("holdfast").is_none().then_some(again)
    })
    .await;
    assert_eq!(moved["request_digest"], receipt["request_digest"]);
    world.audit().await;
}

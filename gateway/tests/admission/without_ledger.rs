//! The ledger's rules also hold for requests that run without it.

use holdfast_client::{Amounts, ErrorReason, Request, ReserveLayer, State, Unit};
use holdfast_proto::ledger::command::{Freeze, Unfreeze};
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::json;
use tonic::codegen::Service;

use super::entry_points::Outcome::{Invalid, Limited, OnShard, Runs, Unavailable};
use super::entry_points::PLAN;
use super::table::{Table, ask_all, start_with_shards};
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::world::World;

fn scope(route: &str, user: Option<&str>) -> FreezeScope {
    FreezeScope::of_route(
        "acme".parse().unwrap(),
        user.map(|user| user.parse().unwrap()),
        route.parse().unwrap(),
    )
}

async fn freeze(world: &World, scope: FreezeScope) {
    world
        .ledger
        .freeze(&Freeze {
            scope,
            actor: "test".parse().unwrap(),
            reason: "test".into(),
            labels: Default::default(),
        })
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_over_the_maximum_of_its_route_runs_only_in_a_dry_run() {
    let mut world = World::new(PLAN).await;
    let entries = start_with_shards(&world).await;
    world.cluster.stop(0);
    let row = [Unavailable, Invalid, Invalid, Runs];
    let expected =
        Table { default: row, hurried: row, shards_only: [Unavailable, Invalid, Unavailable, Unavailable] };
    assert_eq!(ask_all(&entries, &world, 101).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_tenant_runs_only_in_a_dry_run() {
    let mut world = World::new(PLAN).await;
    freeze(&world, scope("open", None)).await;
    let entries = start_with_shards(&world).await;
    freeze(&world, scope("shard", None)).await;
    freeze(&world, scope("dry", None)).await;
    entries.until_metric("holdfast_gateway_freezes", 3).await;
    world.cluster.stop(0);
    let row = [Unavailable, Limited, Limited, Runs];
    let expected =
        Table { default: row, hurried: row, shards_only: [Unavailable, Limited, Unavailable, Unavailable] };
    assert_eq!(ask_all(&entries, &world, 5).await, expected);
    assert_eq!(entries.gateway.chat("beta", json!({"model": "open", "max_tokens": 5})).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lifted_freeze_and_that_of_a_colleague_refuse_nobody_else() {
    let mut world = World::new(PLAN).await;
    freeze(&world, scope("open", None)).await;
    freeze(&world, scope("shard", Some("eve"))).await;
    let entries = start_with_shards(&world).await;
    entries.until_metric("holdfast_gateway_freezes", 2).await;
    let lift = Unfreeze {
        scope: scope("open", None),
        actor: "test".parse().unwrap(),
        reason: "test".into(),
        labels: Default::default(),
    };
    world.ledger.unfreeze(&lift).await.unwrap();
    entries.until_metric("holdfast_gateway_freezes", 1).await;
    world.cluster.stop(0);
    assert_eq!(ask_all(&entries, &world, 5).await.default, [Unavailable, OnShard, Runs, Runs]);
    for (who, status) in [("acme/eve", 429), ("acme/ada", 200)] {
        assert_eq!(
            entries.gateway.chat(who, json!({"model": "shard", "max_tokens": 5})).await.status,
            status
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_runs_once_before_during_and_after_an_outage() {
    let mut world = World::new(PLAN).await;
    let entries = start_with_shards(&world).await;
    let request = |model: &str| Request::new("acme", "chat.generate").model(model).tokens(5);
    // Whether the request runs at the limiter, and at the proxy. The proxy keeps no answer of a stream.
    let runs = async |model: &str, key: &str| {
        let body = chat(json!({"model": model, "max_tokens": 5, "stream": true}));
        let answer = read(entries.gateway.begin("acme", &[("idempotency-key", key)], &body).await).await;
        assert!([200, 409].contains(&answer.status.as_u16()), "{}", answer.text);
        match entries.limiter.admit(request(model).idempotency_key(key)).await {
            Ok(admitted) => admitted.settle(Amounts::NONE.with(Unit::Tokens, 5)).await,
            Err(error) => {
                assert_eq!(error.reason(), Some(ErrorReason::Conflict));
                return [false, answer.status == 200];
            }
        }
        [true, answer.status == 200]
    };
    assert_eq!(runs("shard", "before").await, [true; 2]);
    world.cluster.stop(0);
    assert_eq!(runs("shard", "before").await, [false; 2]);
    for model in ["shard", "open"] {
        entries.limiter.admit(request(model).idempotency_key(model)).await.unwrap().release().await;
        assert_eq!(runs(model, model).await, [true; 2], "a released request has not run");
        assert_eq!(runs(model, model).await, [false; 2]);
    }
    world.cluster.start(0);
    eventually("the ledger is back", async || {
        let answer = entries.gateway.chat("acme", json!({"model": "closed", "max_tokens": 5})).await;
        entries.limiter.admit(request("closed")).await.ok().filter(|_| answer.status == 200).map(drop)
    })
    .await;
    assert_eq!(runs("shard", "shard").await, [false; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_free_again_after_an_attempt_without_effect() {
    let world = World::new(PLAN).await;
    let request = |key: &str| Request::new("acme", "chat").model("closed").tokens(5).idempotency_key(key);
    for key in ["limiter", "layer"] {
        world.ledger.reserve(request(key)).await.unwrap().release().await.unwrap();
    }
    let limiter = crate::limiter::open(&world).await;
    let admitted = limiter.admit(request("limiter")).await.unwrap();
    let repeated = limiter.admit(request("limiter")).await.unwrap_err();
    assert!(repeated.to_string().contains(&admitted.id().unwrap().to_string()), "{repeated}");
    assert_eq!(repeated.failure().unwrap().facts.state, Some(State::Started));

    let layer = ReserveLayer::new(&world.ledger, move |_| Some(request("layer")));
    let mut service = axum::Router::new().fallback(async || "done").layer(layer);
    for status in [200, 409] {
        assert_eq!(service.call(hyper::Request::new(String::new())).await.unwrap().status(), status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_role_gateway_may_read_the_freezes() {
    let world = World::new(PLAN).await;
    freeze(&world, scope("open", None)).await;
    world.set_key("own", "hf_own_secret", holdfast_proto::ledger::credential::Holder::Gateway).await;
    let gateway = world.ledger.on_behalf("hf_own_secret").unwrap();
    assert_eq!(gateway.search_freezes(Default::default()).await.unwrap().freezes.len(), 1);
}

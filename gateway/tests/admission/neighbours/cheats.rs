//! Callers that want to pay less, or that take more than their share.

use holdfast_client::{ReservationId, State};
use holdfast_proto::ledger::command::SetCredential;
use holdfast_proto::ledger::command::SetKey;
use holdfast_proto::ledger::credential::KeyOptions;
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};
use serde_json::json;

use super::{TOKENS, stream};
use crate::admission::shards::{POOL, ROUTE, cut_off_soon};
use crate::api::on_shards::{is_closed, started, warm};
use crate::api::reservations::{new_id, post, refusal, refused, report, reserve, show, with};
use crate::api::schemas::Schemas;
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::relay::{Relay, Way};
use crate::world::{RunningGateway, World, plan, stop_abandoned};

async fn assert_read_only(gateway: &RunningGateway, who: &str, id: ReservationId) {
    let nothing = json!({"used": {"requests": 0, "tokens": 0}});
    for call in ["settle", "correct", "start", "renew", "release"] {
        let body = if matches!(call, "settle" | "correct") { nothing.clone() } else { json!({}) };
        let answer = post(gateway, who, id, call, body).await;
        assert_eq!(refusal(&answer), refused(403, "DENIED"), "{who} {call}: {}", answer.text);
        assert_eq!(answer.document()["code"], "run_by_gateway");
    }
    assert_eq!(refusal(&report(gateway, who, id, 0).await), refused(409, "CONFLICT"));
    assert_eq!(with(200, &show(gateway, who, id).await)["by_gateway"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_cannot_end_what_a_gateway_runs() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) = (world.gateway("a", stop_abandoned).await, world.gateway("b", |_| {}).await);
    let (running, id) = stream(&one, "acme/kim").await;
    for (gateway, who) in [(&one, "acme/kim"), (&other, "acme/kim"), (&other, "acme")] {
        assert_read_only(gateway, who, id).await;
    }
    assert_eq!(post(&other, "beta", id, "settle", json!({"used": {}})).await.status, 404);
    drop(running);
    let used = world.used("acme", "tokens").await;
    assert!(used > 0);
    assert_read_only(&other, "acme/kim", id).await;
    assert_eq!(world.used("acme", "tokens").await, used);

    // With a key, the gateway reserves and starts in two steps.
    let keyed = read(one.begin("acme", &[("idempotency-key", "k")], &chat(json!({}))).await).await;
    let keyed = keyed.headers["x-holdfast-reservation"].to_str().unwrap().parse().unwrap();
    assert_read_only(&other, "acme", keyed).await;
    Schemas::of(&one).await.check("Receipt", &show(&one, "acme", keyed).await.document());
    // An operator may.
    with(200, &post(&other, "", id, "correct", json!({"used": {"tokens": 1}})).await);
    world.audit().await;
}

/// A gateway that is cut off admits the id of another gateway's request from its shard. When it has the ledger again, it ends
/// what is held there under the id.
#[tokio::test(flavor = "multi_thread")]
async fn nor_by_way_of_a_shard() {
    let (world, relay) = Relay::world(&plan(ROUTE, POOL)).await;
    let gateway = world
        .gateway("a", |config| {
            cut_off_soon(config);
            config.endpoints = vec![relay.address.clone()];
        })
        .await;
    warm(&world, &gateway).await;
    let request = holdfast_client::Request::new("acme", "chat").tokens(10);
    let mut running = world.ledger.as_gateway().reserve(request).await.unwrap();
    running.start("elsewhere").await.unwrap();
    let (id, later) = (running.detach().id, new_id(&world));

    relay.delay(Way::Requests);
    for id in [id, later] {
        assert!(with(200, &reserve(&gateway, "acme", id, started()).await)["holdfast"].is_object());
        with(200, &post(&gateway, "acme", id, "settle", json!({"used": {"requests": 0}})).await);
    }
    relay.resume();
    eventually("the gateway has told the ledger", async || is_closed(&world, later).await.then_some(()))
        .await;
    gateway.stop().await;
    let holdfast_client::Done::Receipt(receipt) = world.ledger.get(id).await.unwrap().done else { panic!() };
    assert_eq!(receipt.state, State::Started);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_forwarded_requests_cannot_reserve_or_report() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let holder = Holder::Tenant { tenant: "acme".parse().unwrap(), user: None };
    let secret_hash = SecretHash::of("hf_app_secret");
    let credential = Credential { secret_hash, holder, label: String::new(), expires_at_ms: None };
    let set = SetCredential { id: "app".parse().unwrap(), credential, actor: "test".parse().unwrap() };
    world
        .ledger
        .set_key(&SetKey {
            set,
            options: KeyOptions { forward_only: true, ..KeyOptions::default() },
            amounts: Vec::new(),
        })
        .await
        .unwrap();
    let (key, id) = ([("authorization", "Bearer hf_app_secret")], new_id(&world));
    with(200, &reserve(&gateway, "acme", id, started()).await);

    let path = format!("/v1/reservations/{id}");
    let usage = json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"tokens": 1}});
    let mut calls = vec![("PUT", path.clone(), started()), ("POST", "/v1/usage".to_owned(), usage)];
    for call in ["start", "settle", "correct", "renew", "release"] {
        calls.push(("POST", format!("{path}/{call}"), json!({})));
    }
    for (method, path, body) in calls {
        let answer = read(gateway.send(method, &path, &key, body.to_string()).await).await;
        assert_eq!(with(403, &answer)["code"], "forward_only", "{path}");
    }
    with(200, &gateway.get(&path, &key).await);
    with(200, &gateway.get("/api/quota/acme", &key).await);
    with(200, &gateway.post("/v1/chat/completions", &key, &chat(json!({}))).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_past_its_share_of_the_ledger_is_refused_also_on_an_open_route() {
    let plan =
        format!("{}ceilings: {{ open_reservations: 16 }}\n", plan("    on_unavailable: open\n", TOKENS));
    let world = World::new(&plan).await;
    let gateway = world.gateway("a", |config| config.ledger.breaker_failures = 1).await;
    for _ in 0..9 {
        with(200, &reserve(&gateway, "acme", new_id(&world), started()).await);
    }
    for _ in 0..2 {
        for answer in [
            gateway.chat("acme", json!({})).await,
            reserve(&gateway, "acme", new_id(&world), started()).await,
        ] {
            assert_eq!((answer.status.as_u16(), &answer.headers["retry-after"]), (503, &1.into()));
            assert!(answer.text.contains("share of open_reservations"), "{}", answer.text);
            assert!(!answer.text.contains("later; try again"), "{}", answer.text);
        }
    }
    assert_eq!(world.seen.count(), 0);
    assert!(gateway.chat("beta", json!({})).await.headers.contains_key("x-holdfast-reservation"));
}

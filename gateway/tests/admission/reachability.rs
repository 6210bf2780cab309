//! What a gateway notices by itself about the ledger, and what callers and load balancers see of it.

use std::time::Duration;

use holdfast_client::v1;
use holdfast_gateway::GatewayConfig;
use holdfast_proto::ledger::command::SetCredential;
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};
use serde_json::json;
use tokio::time::timeout;

use crate::admission::shards::{POOL, ROUTE, cut_off_soon, warm};
use crate::api::reservations::{new_id, reserve};
use crate::client::{Answer, chat};
use crate::cluster::eventually;
use crate::relay::{Relay, Way};
use crate::world::{RunningGateway, World, plan};

const OPEN: &str = "    on_unavailable: open\n";

/// Far below the deadline of [`long_deadlines`] gateways.
const SOON: Duration = Duration::from_secs(20);

/// A caller that waits for the ledger waits longer than any test.
fn long_deadlines(config: &mut GatewayConfig) {
    config.ledger.deadline_ms = 600_000;
}

async fn until_readyz(gateway: &RunningGateway, status: u16, text: &str) {
    eventually(&format!("/readyz says {status} {text:?}"), async || {
        let ready = gateway.get("/readyz", &[]).await;
        (ready.status == status && ready.text.starts_with(text)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_gateway_is_ready_again_without_a_request() {
    let (world, relay) = Relay::world(&plan("", POOL)).await;
    let adjust = |config: &mut GatewayConfig| {
        config.endpoints = vec![relay.address.clone()];
        config.ledger.deadline_ms = 200;
    };
    let gateway = world.gateway("a", adjust).await;
    relay.delay(Way::Requests);
    for _ in 0..6 {
        assert_eq!(gateway.chat("acme", json!({})).await.status, 503);
    }
    assert_eq!(gateway.get("/readyz", &[]).await.status, 503);
    relay.resume();
    until_readyz(&gateway, 200, "ok\n").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_idle_gateway_notices_a_silent_ledger() {
    let (world, relay) = Relay::world(&plan("", POOL)).await;
    let adjust = |config: &mut GatewayConfig| {
        config.endpoints = vec![relay.address.clone()];
        config.ledger.deadline_ms = 200;
    };
    let gateway = world.gateway("a", adjust).await;
    relay.delay(Way::Answers);
    until_readyz(&gateway, 503, "the ledger is out of reach").await;
    let lenient = gateway.get("/readyz?during_outage=true", &[]).await;
    assert!(lenient.status == 200 && lenient.text.contains("requests are refused"), "{}", lenient.text);
    assert_eq!(gateway.get("/readyz?during_outage=yes", &[]).await.status, 400);
    let newcomer = world.launch(world.config("b", adjust)).await;
    until_readyz(&newcomer, 503, "").await;
    assert_eq!(newcomer.get("/readyz?during_outage=true", &[]).await.status, 503);
    relay.resume();
    until_readyz(&gateway, 200, "ok\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_with_an_open_route_stays_ready() {
    let mut world = World::new(&plan(OPEN, POOL)).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    world.cluster.stop(0);
    assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
    until_readyz(&gateway, 200, "ok\nthe ledger is out of reach").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_is_ready_while_a_shard_has_something_left() {
    let mut world = World::new(&plan(ROUTE, POOL)).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    warm(&world, &gateway, "a").await;
    world.cluster.stop(0);
    for _ in 0..10 {
        until_readyz(&gateway, 200, "ok\nthe ledger is out of reach").await;
        assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 200);
    }
    assert_eq!(gateway.get("/readyz", &[]).await.status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_waits_for_members_that_all_refuse_connections() {
    let mut world = World::of(3, &plan(OPEN, POOL)).await;
    let (proxy, api) = (world.gateway("a", long_deadlines).await, world.gateway("b", long_deadlines).await);
    let keys = world.gateway("c", long_deadlines).await;
    world.cluster.stop_all(&[0, 1, 2]);
    let (body, key) =
        (json!({"route": "chat", "amounts": {"tokens": 1}}), [("authorization", "Bearer hf_k_1")]);
    let question = chat(json!({}));
    let all = async {
        for _ in 0..6 {
            let (forwarded, reserved, unknown) = tokio::join!(
                proxy.chat("acme", json!({})),
                reserve(&api, "acme", new_id(&world), body.clone()),
                keys.post("/v1/chat/completions", &key, &question),
            );
            assert_eq!([forwarded.status, reserved.status, unknown.status], [200, 503, 503]);
            // So the next request does not ask at all.
            assert!(proxy.get("/readyz", &[]).await.text.contains("out of reach"));
        }
    };
    timeout(SOON, all).await.expect("callers wait for their deadline");
}

/// Each member has refused connections at some time, but never all of them at once.
#[tokio::test(flavor = "multi_thread")]
async fn callers_still_wait_for_an_election() {
    let mut world = World::of(3, &plan("", POOL)).await;
    let gateway = world.gateway("a", long_deadlines).await;
    for _ in 0..4 {
        let leader = world.cluster.leader().await;
        world.cluster.stop(leader);
        let answer = gateway.chat("acme", json!({"max_tokens": 1})).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        world.cluster.start(leader);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_request_earns_a_shard() {
    let world = World::new(&plan(ROUTE, POOL)).await;
    let gateway = world.gateway("a", |config| config.shard_round_ms = 1_000).await;
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 200);
    // The gateway learns this route from the request.
    let body = json!({"route": "search", "amounts": {"tokens": 1}});
    assert_eq!(reserve(&gateway, "beta", new_id(&world), body).await.status, 200);
    eventually("both have a shard", async || {
        let shards = world.ledger.shards(v1::ListShardsRequest::default()).await.unwrap().shards;
        (shards.len() == 2).then_some(())
    })
    .await;
}

/// Makes a key of `acme` that ends after `lives_ms`. Returns the value of `Authorization`.
async fn expiring(world: &World, id: &str, lives_ms: u64) -> String {
    let secret = format!("hf_{id}_secret");
    let credential = Credential {
        secret_hash: SecretHash::of(&secret),
        holder: Holder::Tenant { tenant: "acme".parse().unwrap(), user: None },
        label: String::new(),
        expires_at_ms: Some(world.ledger.ledger_ms() + lives_ms),
    };
    let set = SetCredential { id: id.parse().unwrap(), credential, actor: "test".parse().unwrap() };
    world.ledger.set_credential(&set).await.unwrap();
    format!("Bearer {secret}")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_expired_key_ends_on_time() {
    const LIVES_MS: u64 = 5_000;
    for is_away in [false, true] {
        let mut world = World::new(&plan(OPEN, POOL)).await;
        let key = expiring(&world, "k1", LIVES_MS).await;
        let end_ms = world.ledger.ledger_ms() + LIVES_MS;
        let (gateway, other) =
            (world.gateway("a", cut_off_soon).await, world.gateway("b", cut_off_soon).await);
        let headers = [("authorization", key.as_str())];
        let ask = async |gateway: &RunningGateway| {
            gateway.post("/v1/chat/completions", &headers, &chat(json!({}))).await
        };
        assert_eq!(ask(&gateway).await.status, 200);
        if is_away {
            world.cluster.stop(0);
        }
        // The gateway's estimate of the ledger's time is not exact.
        let has_ended = async || (world.ledger.ledger_ms() > end_ms + 500).then_some(());
        eventually("the key has ended", has_ended).await;
        let check = |answer: Answer| {
            assert!(answer.status == 401 && answer.text.contains("expired"), "{is_away}: {}", answer.text);
        };
        check(ask(&gateway).await);
        check(gateway.get("/api/quota/acme", &headers).await);
        check(gateway.get(&format!("/v1/reservations/{}", new_id(&world)), &headers).await);
        if !is_away {
            check(ask(&other).await);
        }
    }
}

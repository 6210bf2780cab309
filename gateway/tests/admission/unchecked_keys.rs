//! Requests whose key the gateway has never seen, and cannot check because the ledger does not answer.

use futures_util::future::join_all;
use holdfast_gateway::{AccessMode, GatewayConfig};
use holdfast_proto::ledger::credential::Holder;
use serde_json::json;
use tokio::time::timeout;

use crate::admission::entry_points::PLAN;
use crate::api::reservations::new_id;
use crate::client::chat;
use crate::cluster::{TIMEOUT, eventually};
use crate::envoy::client::{Code, EnvoyClient, RateLimitRequest, problem, request};
use crate::envoy::holds::{self, hold, until_tokens};
use crate::envoy::reports::count_tokens;
use crate::relay::{Relay, Way};
use crate::world::{World, plan};

const UNKNOWN_KEY: [(&str, &str); 1] = [("authorization", "Bearer hf_never_used")];

fn require_keys(config: &mut GatewayConfig) {
    config.dev_identity = false;
    config.access.mode = AccessMode::Closed;
    config.traffic_round_ms = 20;
}

const EDGE_KEY: [(&str, &str); 1] = [("authorization", "Bearer hf_edge")];

fn report(entries: &[(&str, &str)], tokens: u64) -> RateLimitRequest {
    let mut report = request(&[&[("tenant", "acme"), ("usage", "tokens")], entries], 0);
    report.descriptors[0].hits_addend = Some(tokens);
    report.descriptors[1].hits_addend = Some(0);
    report
}

/// Ends the outage, and returns the text of its event.
async fn end_outage(world: &mut World) -> String {
    world.cluster.start(0);
    read_outage(world).await
}

async fn read_outage(world: &World) -> String {
    eventually("the outage has an event", async || {
        let events = world.ledger.events(0, false, None).next().await.ok()??;
        events.into_iter().find(|event| event.kind == "LEDGER_OUTAGE").map(|event| event.text)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_request_counts_as_refused() {
    let mut world = World::new(PLAN).await;
    let gateway = world.gateway("a", require_keys).await;
    world.cluster.stop(0);
    assert_eq!(gateway.post("/v1/chat/completions", &UNKNOWN_KEY, &chat(json!({}))).await.status, 503);
    let event = end_outage(&mut world).await;
    assert!(event.contains("uncounted: 0, refused: 1"), "{event}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reserve_counts_as_refused_and_other_calls_of_the_api_do_not() {
    let mut world = World::new(PLAN).await;
    let gateway = world.gateway("a", require_keys).await;
    let reservation = format!("/v1/reservations/{}", new_id(&world));
    let settlement = format!("{reservation}/settle");
    world.cluster.stop(0);
    for (method, path) in
        [("PUT", &*reservation), ("GET", &reservation), ("POST", &settlement), ("PUT", "/api/admin/plan")]
    {
        assert_eq!(gateway.send(method, path, &UNKNOWN_KEY, String::new()).await.status(), 503, "{path}");
    }
    let event = end_outage(&mut world).await;
    assert!(event.contains("uncounted: 0, refused: 1"), "{event}");
}

/// After an error, Envoy would let the request pass.
#[tokio::test(flavor = "multi_thread")]
async fn envoy_gets_a_refusal_unless_the_route_passes_or_the_request_has_run() {
    let mut world = World::new(PLAN).await;
    let envoy = EnvoyClient::start(&world, |config| {
        require_keys(config);
        count_tokens(config);
    });
    let envoy = envoy.await;
    envoy.until_healthy().await;
    world.cluster.stop(0);
    let ask = async |model| {
        envoy.send_with(&UNKNOWN_KEY, request(&[&[("tenant", "acme"), ("model", model)]], 1)).await
    };
    for model in ["closed", "shard"] {
        let refusal = ask(model).await.unwrap();
        assert_eq!(refusal.overall_code(), Code::OverLimit);
        assert_eq!(problem(&refusal)["code"], "limiter_unavailable");
    }
    assert_eq!(ask("open").await.unwrap_err().code(), tonic::Code::Unavailable);
    let report = report(&[("model", "closed")], 70);
    assert_eq!(envoy.send_with(&UNKNOWN_KEY, report).await.unwrap_err().code(), tonic::Code::Unavailable);
    let event = end_outage(&mut world).await;
    assert!(event.contains("uncounted: 1, refused: 2"), "{event}");
}

/// The gateway waits 30 s for the ledger, and Envoy 10 s for the gateway.
#[tokio::test(flavor = "multi_thread")]
async fn envoy_gets_its_answer_in_time_from_a_gateway_whose_ledger_is_silent() {
    let (world, relay) = Relay::world(PLAN).await;
    world.set_key("edge", "hf_edge", Holder::Gateway).await;
    let envoy = EnvoyClient::start(&world, |config| {
        require_keys(config);
        config.endpoints = vec![relay.address.clone()];
        config.envoy.deadline_ms = 100;
    });
    let envoy = envoy.await;
    envoy.until_healthy().await;
    let ask_in_silence = async |key, model| {
        relay.delay(Way::Answers);
        let metadata = [("authorization", key), ("grpc-timeout", "10S")];
        let answer = envoy.send_with(&metadata, request(&[&[("tenant", "acme"), ("model", model)]], 1)).await;
        relay.resume();
        answer
    };

    let refusal = ask_in_silence("Bearer hf_never_used", "closed").await.unwrap();
    assert_eq!(problem(&refusal)["code"], "limiter_unavailable");
    let event = read_outage(&world).await;
    assert!(event.contains("uncounted: 0, refused: 1"), "{event}");

    // Each answer of the ledger comes after the gateway has answered Envoy.
    let passed = eventually("the key is known", async || ask_in_silence("Bearer hf_edge", "open").await.ok());
    assert_eq!(passed.await.overall_code(), Code::Ok);
}

/// Envoy reports usage only once, also to a gateway that has just started.
#[tokio::test(flavor = "multi_thread")]
async fn usage_waits_for_a_slow_check_of_its_key() {
    let (world, relay) = Relay::world(&plan("", holds::LIMITS)).await;
    world.set_key("edge", "hf_edge", Holder::Gateway).await;
    let first = EnvoyClient::new(&world, count_tokens).await;
    let hold = hold(&first, 600).await.unwrap();
    first.stop().await;
    let envoy = EnvoyClient::start(&world, |config| {
        require_keys(config);
        count_tokens(config);
        config.endpoints = vec![relay.address.clone()];
        config.envoy.deadline_ms = 100;
    });
    let envoy = envoy.await;
    envoy.until_healthy().await;

    relay.delay(Way::Answers);
    for (key, entry, tokens) in [
        (&UNKNOWN_KEY, ("holdfast_hold", hold.as_str()), 1),
        (&UNKNOWN_KEY, ("user", "ann"), 5),
        (&EDGE_KEY, ("holdfast_hold", hold.as_str()), 200),
        (&EDGE_KEY, ("user", "ann"), 70),
    ] {
        envoy.send_with(key, report(&[entry], tokens)).await.unwrap_err();
    }
    relay.resume();
    until_tokens(&world, (270, 0)).await;
    envoy.stop().await;
    assert_eq!(world.used("acme", "tokens").await, 270);
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_waits_through_an_outage_but_not_for_a_gateway_that_stops() {
    let mut world = World::new(&plan("", holds::LIMITS)).await;
    world.set_key("edge", "hf_edge", Holder::Gateway).await;
    let envoy = EnvoyClient::start(&world, |config| {
        require_keys(config);
        count_tokens(config);
        config.requests.drain_ms = 3_600_000;
    });
    let envoy = envoy.await;
    envoy.until_healthy().await;
    world.cluster.stop(0);
    envoy.send_with(&EDGE_KEY, report(&[("user", "ann")], 70)).await.unwrap_err();
    world.cluster.start(0);
    until_tokens(&world, (70, 0)).await;

    world.cluster.stop(0);
    envoy.send_with(&UNKNOWN_KEY, report(&[("user", "ann")], 5)).await.unwrap_err();
    timeout(TIMEOUT, envoy.stop()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn usage_beyond_the_ceiling_counts_as_lost() {
    let mut world = World::new(&plan("", holds::LIMITS)).await;
    world.set_key("watch", "hf_watch", Holder::Observer).await;
    let envoy = EnvoyClient::start(&world, |config| {
        require_keys(config);
        count_tokens(config);
    });
    let envoy = envoy.await;
    envoy.until_healthy().await;
    world.cluster.stop(0);
    for _ in 0..101 {
        join_all((0..100).map(|_| envoy.send_with(&UNKNOWN_KEY, report(&[("user", "ann")], 5)))).await;
    }
    world.cluster.start(0);
    let lost = eventually("the loss is counted", async || {
        let key = [("authorization", "Bearer hf_watch")];
        Some(envoy.metric_with(&key, "holdfast_gateway_reports_lost_total").await).filter(|lost| *lost > 0)
    });
    assert_eq!(lost.await, 100);
}

//! An admitted request meets a full limit, because its provider has failed or because the plan has degraded it.

use std::time::Duration;

use holdfast_client::Request;
use holdfast_gateway::GatewayConfig;
use serde_json::json;

use super::lines::{
    ACME, CALLS, FailingProvider, ONE_SLOT_WITH_LINE, PendingChat, SLOT, count_open, occupy, quota,
    set_upstreams, until_asked_again, until_waiting,
};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const WITHOUT_KEY: &[(&str, &str)] = &[ACME];
const WITH_KEY: &[(&str, &str)] = &[ACME, ("idempotency-key", "k")];

/// The model `large` is at this provider and then at `b`. Only `b` has `small`.
async fn start_with_spare(world: &World, provider: &FailingProvider) -> RunningGateway {
    let adjust = |config: &mut GatewayConfig| {
        set_upstreams(config, &[("a", &["large"]), ("b", &["large", "small"])]);
        config.upstreams[0].url.clone_from(&provider.url);
    };
    world.gateway("a", adjust).await
}

/// The model `large` is only at this provider. Its fallback `small` is at `b`.
pub fn set_fallback(config: &mut GatewayConfig, provider: &FailingProvider) {
    set_upstreams(config, &[("a", &["large"]), ("b", &["small"])]);
    config.upstreams[0].url.clone_from(&provider.url);
    config.fallbacks.insert("large".into(), vec!["small".into()]);
}

async fn until_open(world: &World, count: usize) {
    let what = format!("{count} reservations are open");
    eventually(&what, async || (count_open(world).await == count).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_failover_a_request_waits_with_only_what_may_be_charged_and_pays_once() {
    // After a 504, the provider may still work on the request.
    for (status, headers, open) in [(500, WITHOUT_KEY, 0), (500, WITH_KEY, 0), (504, WITHOUT_KEY, 1)] {
        let world = World::new(&plan("", &(quota("b", ONE_SLOT_WITH_LINE) + CALLS))).await;
        let provider = FailingProvider::start(status).await;
        provider.fail();
        let gateway = start_with_spare(&world, &provider).await;
        let running = occupy(&gateway, "small").await;
        let chat = PendingChat::send(&gateway, headers, json!({"max_tokens": 1}));
        until_waiting(&world, "b", 1).await;
        until_open(&world, open).await;

        drop(running);
        let answer = chat.expect_status(200).await;
        if headers == WITH_KEY {
            let again = PendingChat::send(&gateway, headers, json!({"max_tokens": 1}));
            assert_eq!(again.expect_status(200).await.text, answer.text);
        }
        assert_eq!(world.used("acme", "calls").await, 1, "{status} {headers:?}");
        assert_eq!([provider.count(), world.seen.count()], [1, 2], "{status} {headers:?}");
        until_open(&world, 0).await;
        world.audit().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_whose_idempotency_key_is_used_does_not_wait_again() {
    let world = World::new(&plan("", &(quota("b", ONE_SLOT_WITH_LINE) + CALLS))).await;
    let provider = FailingProvider::start(504).await;
    provider.fail();
    let gateway = start_with_spare(&world, &provider).await;
    let _running = occupy(&gateway, "small").await;
    PendingChat::send(&gateway, WITH_KEY, json!({"max_tokens": 1})).expect_status(502).await;
    assert_eq!(world.used("acme", "calls").await, 1);
    assert_eq!([provider.count(), world.seen.count()], [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degraded_request_waits_for_the_cheaper_model_without_a_reservation_and_pays_once() {
    let route = "    degrade: { light: { model: { large: small } } }\n";
    // A tenant's first request is in the light tier already.
    let calls = "  calls: { scope: tenant, unit: requests, ladder: { alert: 1%, degrade: 99% }, period: { limit: 10, every: lifetime } }\n";
    for headers in [WITHOUT_KEY, WITH_KEY] {
        let world = World::new(&plan(route, &(quota("b", ONE_SLOT_WITH_LINE) + calls))).await;
        let gateway =
            world.gateway("a", |config| set_upstreams(config, &[("a", &["large"]), ("b", &["small"])])).await;
        let running = occupy(&gateway, "small").await;
        let chat = PendingChat::send(&gateway, headers, json!({"max_tokens": 1}));
        until_waiting(&world, "b", 1).await;
        until_open(&world, 0).await;
        // More new plans than the request may wait again.
        for number in 0..4 {
            let other = format!(
                "  other-{number}: {{ scope: tenant, unit: requests, period: {{ limit: 999, every: lifetime }}, ladder: none }}\n"
            );
            let limits = quota("b", ONE_SLOT_WITH_LINE) + calls + &other;
            world.ledger.publish_plan(&plan(route, &limits), None, false, "test").await.unwrap();
            until_asked_again(&gateway, 2).await;
        }

        drop(running);
        chat.expect_status(200).await;
        let models = Vec::from_iter(world.seen.requests().into_iter().map(|seen| seen.model));
        assert_eq!(models, ["small", "small"], "{headers:?}");
        assert_eq!(world.used("acme", "calls").await, 1, "{headers:?}");
        world.audit().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_time_at_a_provider_does_not_shorten_the_wait_of_a_fallback() {
    let wait = Duration::from_secs(5);
    let world = World::new(&plan("", &(quota("b", ONE_SLOT_WITH_LINE) + CALLS))).await;
    let provider = FailingProvider::start(504).await;
    let gateway = world.gateway("a", |config| set_fallback(config, &provider)).await;
    let running = occupy(&gateway, "small").await;
    let wait_ms = wait.as_millis().to_string();
    let chat =
        PendingChat::send(&gateway, &[ACME, ("x-holdfast-wait-ms", &wait_ms)], json!({"max_tokens": 1}));
    provider.until_asked().await;
    tokio::time::sleep(wait).await;
    provider.fail();

    until_waiting(&world, "b", 1).await;
    drop(running);
    assert_eq!(chat.expect_status(200).await.headers["x-holdfast-fallback"], "small");
    assert_eq!(world.used("acme", "calls").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn in_an_outage_only_a_request_that_never_waited_gets_its_fallback_uncounted() {
    let mut world = World::new(&plan("    on_unavailable: open\n", SLOT)).await;
    let provider = FailingProvider::start(500).await;
    let gateway = world
        .gateway("a", |config| {
            set_fallback(config, &provider);
            config.ledger.deadline_ms = 3_000;
        })
        .await;
    let mut running = world.ledger.reserve(Request::new("acme", "chat")).await.unwrap();
    let chat = PendingChat::send(&gateway, &[ACME], json!({"max_tokens": 1}));
    until_waiting(&world, "slot", 1).await;
    running.release().await.unwrap();
    provider.until_asked().await;

    world.cluster.stop(0);
    provider.fail();
    let never_waited = PendingChat::send(&gateway, &[ACME], json!({"max_tokens": 2}));
    chat.expect_status(502).await;
    never_waited.expect_status(200).await;
    assert_eq!(Vec::from_iter(world.seen.requests().into_iter().map(|seen| seen.max_tokens)), [Some(2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_row_of_a_charged_attempt_shows_a_later_wait_in_vain() {
    let world = World::new(&plan("", &(quota("b", ONE_SLOT_WITH_LINE) + CALLS))).await;
    let provider = FailingProvider::start(504).await;
    let gateway = world.gateway("a", |config| set_fallback(config, &provider)).await;
    let _running = occupy(&gateway, "small").await;
    provider.fail();
    let chat = PendingChat::send(&gateway, &[ACME, ("x-holdfast-wait-ms", "300")], json!({"max_tokens": 1}));
    assert!(chat.read().await.status.is_server_error());
    let rows = crate::record::rows(&gateway, "tenant=acme&kind=estimate", 1).await;
    assert!(rows[0]["waited_ms"].as_u64().is_some_and(|ms| ms >= 200), "{rows:?}");
}

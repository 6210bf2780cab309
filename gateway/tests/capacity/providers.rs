//! Limits with `match.upstream`.

use futures_util::future::join_all;
use holdfast_gateway::{GatewayConfig, Upstream};
use serde_json::{Value, json};

use super::lines::{CALLS, ONE_SLOT, ONE_SLOT_WITH_LINE, occupy, quota, until_waiting};
use crate::cluster::eventually;
use crate::record::rows;
use crate::world::{World, plan};

pub(super) fn name_upstreams(config: &mut GatewayConfig, names: &[&str]) {
    let mock = std::mem::take(&mut config.upstream);
    config.upstreams = names.iter().map(|name| Upstream { name: (*name).into(), ..mock.clone() }).collect();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_quota_spills_over_then_falls_back_and_costs_nothing() {
    let twice = |name| quota(name, "unit: requests, bucket: { amount: 2, per: 1d }");
    let world = World::new(&plan("", &(["a", "b", "c", "d"].map(twice).concat() + CALLS))).await;
    let gateways = world
        .gateways(|config| {
            name_upstreams(config, &["a", "b", "c", "d"]);
            for (upstream, model) in config.upstreams.iter_mut().zip(["large", "large", "other", "small"]) {
                upstream.models = vec![model.into()];
            }
            for upstream in &mut config.upstreams[..3] {
                upstream.aliases.insert("smart".into(), upstream.models[0].clone());
            }
            config.fallbacks.insert("smart".into(), vec!["small".into()]);
        })
        .await;
    let ask = async || gateways.chat("acme", json!({"model": "smart", "max_tokens": 1})).await;
    for _ in 0..8 {
        assert_eq!(ask().await.status, 200);
    }
    assert_eq!(ask().await.document()["error"]["code"], "upstream_busy");
    assert_eq!(world.used("acme", "calls").await, 8);
    let booked = rows(&gateways, "kind=settlement", 8).await;
    assert_eq!(String::from_iter(booked.iter().map(|row| row["upstream"].as_str().unwrap())), "aabbccdd");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_at_one_provider_and_take_another_that_becomes_free() {
    let limits = quota("a", ONE_SLOT_WITH_LINE) + &quota("b", ONE_SLOT) + CALLS;
    let world = World::new(&plan("", &limits)).await;
    let gateways = world.gateways(|config| name_upstreams(config, &["a", "b"])).await;
    let _at_a = occupy(&gateways, "large").await;
    let at_b = occupy(&gateways, "large").await;
    let free_b = async {
        until_waiting(&world, "a", 4).await;
        assert_eq!(world.line("acme", None, "calls").await.held, 0);
        drop(at_b);
    };
    tokio::join!(join_all((0..4).map(|_| gateways.chat("acme", json!({"max_tokens": 1})))), free_b);
    rows(&gateways, "tenant=acme&upstream=b&status=200", 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_books_what_its_provider_counts() {
    let rule = |counts: &str| {
        format!(
            "unit: tokens, bucket: {{ amount: 1, per: 1d, burst: 10000 }}, counts: {{ input: 0, {counts} }}"
        )
    };
    let limits = quota("weighs", &rule("output: 5"))
        + &quota("bounds", &rule("output: max_tokens"))
        + &quota("down", &rule("output: 1"));
    let mut world = World::new(&plan("    on_unavailable: open\n", &limits)).await;
    let gateway = world
        .gateway("a", |config| {
            name_upstreams(config, &["weighs", "bounds", "down"]);
            for upstream in &mut config.upstreams {
                upstream.models = vec![upstream.name.clone()];
            }
            config.upstreams[2].url = "http://127.0.0.1:1".into();
        })
        .await;
    let booked = async |model: &str, orders: Value| {
        gateway.chat("acme", json!({"model": model, "max_tokens": 100, "metadata": orders})).await;
        eventually("the attempt is settled", async || {
            let lines = world.ledger.quota_global(&Default::default()).await.unwrap().lines;
            Some(10_000 - lines.iter().find(|line| line.limit_id == model && line.held == 0)?.remaining?)
        })
        .await
    };
    assert_eq!(booked("weighs", json!({"stand_in_tokens": 3})).await, 15);
    assert_eq!(booked("weighs", json!({"stand_in_status": 400})).await, 15);
    assert_eq!(booked("weighs", json!({"stand_in_status": 429})).await, 515);
    assert_eq!(booked("bounds", json!({"stand_in_tokens": 3})).await, 100);
    assert_eq!(booked("down", json!({})).await, 0);
    world.cluster.stop(0);
    assert_eq!(gateway.chat("acme", json!({"model": "bounds", "max_tokens": 1})).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dated_name_shares_the_quota_of_its_model() {
    let once = "unit: requests, bucket: { amount: 1, per: 1d }";
    for (scope, model, first) in [
        ("global", "large", "large"),
        ("global+model", "'*'", "large"),
        ("global", "large-2026-01-01", "large-2026-01-01"),
    ] {
        let limit =
            format!("  quota: {{ scope: {scope}, match: {{ upstream: a, model: {model} }}, {once} }}\n");
        let world = World::new(
            &(plan("", &limit) + "prices: { models: { large: { input: 1 EUR, output: 1 EUR } } }\n"),
        )
        .await;
        let gateway = world.gateway("a", |config| name_upstreams(config, &["a"])).await;
        for (name, status) in [(first, 200), ("large-2026-01-01", 503)] {
            assert_eq!(
                gateway.chat("acme", json!({"model": name, "max_tokens": 1})).await.status,
                status,
                "{limit}"
            );
        }
    }
}

//! A limit, quota, route, freeze or `degrade` rule holds for a model under all its names.

use axum::http::StatusCode;
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::json;

use super::{Provider, answered, ask, gateway, refusal};
use crate::admission::entry_points::Outcome::{Invalid, Limited, Runs, Unavailable};
use crate::admission::entry_points::{ENTRY_POINTS, EntryPoints};
use crate::admission::shards::{POOL, ROUTE, cut_off_soon};
use crate::api::on_shards::warm;
use crate::api::reservations::{new_id, reserve, with};
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::relay::{Relay, Way};
use crate::world::{World, plan};

/// The regional name has its own price, so it is its own listed name.
const PRICES: &str = "prices:
  models:
    big: { input: 3 EUR, output: 3 EUR }
    eu.big: { input: 4 EUR, output: 4 EUR }
    tiny: { input: 1 EUR, output: 1 EUR }
";

const ANY: &str = "  any: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }\n";

fn limit_on(id: &str, model: &str, requests: u64) -> String {
    format!(
        "  {id}: {{ scope: tenant, unit: requests, match: {{ model: {model} }}, period: {{ limit: {requests}, every: lifetime }} }}\n"
    )
}

async fn freeze(world: &World, tenant: &str, route: &str, model: &str) {
    let scope = FreezeScope {
        model: Some(model.parse().unwrap()),
        ..FreezeScope::of_route(tenant.parse().unwrap(), None, route.parse().unwrap())
    };
    let freeze =
        Freeze { scope, actor: "test".parse().unwrap(), reason: "test".into(), labels: Default::default() };
    world.ledger.freeze(&freeze).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_of_any_name_holds_whatever_name_the_limits_have() {
    let provider = Provider::answering(json!({})).await;
    for limits in [ANY.to_owned(), limit_on("of-alias", "smart", 1000), limit_on("of-model", "big", 1000)] {
        let world = World::new(&plan("", &limits)).await;
        let gateway = gateway(&world, "a", vec![provider.named("a", &[("smart", "big")])]).await;
        for frozen in ["big", "smart"] {
            freeze(&world, frozen, "all", frozen).await;
            for model in ["big", "smart"] {
                let answer = ask(&gateway, frozen, model).await;
                assert!(
                    answer.status == 429 && answer.text.contains("frozen"),
                    "{limits} {model}: {}",
                    answer.text
                );
                let own = json!({"route": "chat", "model": model, "amounts": {"requests": 1}});
                assert_eq!(
                    reserve(&gateway, frozen, new_id(&world), own).await.status,
                    429,
                    "{limits} {model}"
                );
            }
            answered(&ask(&gateway, frozen, "tiny").await);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_on_an_alias_does_not_take_its_model_off_its_route() {
    let routes = "routes:\n  - { name: short, match: { model: big }, reservation_max: { tokens: 1000 } }\n";
    let world =
        World::new(&plan("", &limit_on("of-alias", "smart", 1000)).replace("routes:\n", routes)).await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[("smart", "big")])]).await;
    for model in ["big", "smart"] {
        refusal(
            &gateway.chat("acme", json!({"model": model, "max_tokens": 5_000})).await,
            400,
            "invalid_request",
        );
        answered(&ask(&gateway, "acme", model).await);
    }
    answered(&gateway.chat("acme", json!({"model": "tiny", "max_tokens": 5_000})).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_entry_point_finds_the_limit_the_route_and_the_freeze_of_a_shorter_name() {
    let routes = "routes:\n  - { name: short, match: { model: big }, reservation_max: { tokens: 1000 } }\n";
    let limits = limit_on("of-big", "big", 1) + PRICES;
    let world = World::new(&plan("", &limits).replace("routes:\n", routes)).await;
    freeze(&world, "frozen", "short", "big").await;
    let entries = EntryPoints::start(&world, &world.cluster.configs[0].client.listen, 30_000).await;
    for entry in ENTRY_POINTS {
        let tenant = format!("{entry:?}");
        eventually("the entry point has the plan", async || {
            (entries.ask(&world, entry, &tenant, "tiny", 5).await == Runs).then_some(())
        })
        .await;
        let mut outcomes = Vec::new();
        for (tenant, tokens) in [("frozen", 5), (&*tenant, 5_000), (&*tenant, 5), (&*tenant, 5)] {
            outcomes.push(entries.ask(&world, entry, tenant, "eu.big", tokens).await);
        }
        assert_eq!(outcomes, [Limited, Invalid, Runs, Limited], "{entry:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_counts_under_the_limits_of_all_names() {
    let world = World::new(&plan("", &(limit_on("of-big", "big", 5) + PRICES))).await;
    let gateway = world.gateway("a", |_| {}).await;
    let report = json!({"id": new_id(&world).to_string(), "route": "chat", "model": "eu.big", "used": {"requests": 3}});
    answered(&gateway.post("/v1/usage", &[("x-tenant", "acme")], &report).await);
    assert_eq!(world.used("acme", "of-big").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_price_for_a_spelling_does_not_turn_a_quota_off() {
    let quota = "  quota: { scope: global, unit: requests, match: { upstream: a, model: big }, bucket: { amount: 2, per: 1h } }\n";
    let world = World::new(&plan("", &format!("{ANY}{quota}{PRICES}"))).await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    for model in ["big", "eu.big"] {
        answered(&ask(&gateway, "acme", model).await);
    }
    refusal(&ask(&gateway, "acme", "eu.big").await, 503, "upstream_busy");
    answered(&ask(&gateway, "acme", "tiny").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degrade_rule_holds_for_a_longer_name() {
    let calls = "  calls: { scope: tenant, unit: requests, ladder: { alert: 1%, degrade: 99% }, period: { limit: 10, every: lifetime } }\n";
    let world =
        World::new(&plan("    degrade: { light: { model: { big: tiny } } }\n", &format!("{calls}{PRICES}")))
            .await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    for model in ["eu.big", "vendor/big"] {
        answered(&ask(&gateway, "acme", model).await);
        assert_eq!(provider.last().body["model"], "tiny", "{model}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_takes_from_the_limits_of_all_names() {
    let route = "    on_unavailable: shard\n    emergency: { per_gateway_max: { requests: 1000 }, total_max: { requests: 4000 } }\n";
    let limits = limit_on("of-big", "big", 100_000) + PRICES;
    let mut world = World::new(&plan(route, &limits)).await;
    let gateway = world.gateway("a", |config| config.shard_round_ms = 200).await;
    let mut online = 0;
    while world.line("acme", None, "of-big").await.in_shards < 3 {
        answered(&ask(&gateway, "acme", "eu.big").await);
        online += 1;
        assert!(online < 5_000, "the gateway gets no shard");
    }
    eventually("the gateway has the shard", async || {
        gateway.get("/metrics", &[]).await.text.contains("\nholdfast_gateway_shards 1\n").then_some(())
    })
    .await;

    world.cluster.stop(0);
    // The second spelling is counted as the first, and its name adds no limit.
    for model in ["eu.big", "vendor/eu.big"] {
        answered(&ask(&gateway, "acme", model).await);
    }
    world.cluster.start(0);
    eventually("the shard is booked", async || {
        let quota = world.ledger.quota("acme", None).await.ok()?;
        quota.lines.iter().find(|line| line.limit_id == "of-big" && line.used == online + 2).map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_ledger_a_freeze_and_a_route_hold_for_all_names() {
    let routes = "routes:\n  - { name: open, match: { model: big }, on_unavailable: open }\n";
    let mut world = World::new(&plan("", &format!("{ANY}{PRICES}")).replace("routes:\n", routes)).await;
    freeze(&world, "frozen", "open", "big").await;
    let entries = EntryPoints::start(&world, &world.cluster.configs[0].client.listen, 30_000).await;
    entries.until_metric("holdfast_gateway_freezes", 1).await;
    world.cluster.stop(0);
    // A caller of the JSON API never runs uncounted.
    for entry in &ENTRY_POINTS[..3] {
        let mut outcomes = Vec::new();
        for (tenant, model) in [("acme", "eu.big"), ("frozen", "eu.big"), ("acme", "tiny")] {
            outcomes.push(entries.ask(&world, *entry, tenant, model, 5).await);
        }
        assert_eq!(outcomes, [Runs, Limited, Unavailable], "{entry:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_price_or_limit_does_not_break_a_retry() {
    let money = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }\n";
    let world = World::new(&plan("", &format!("{money}{PRICES}"))).await;
    let working = Provider::answering(json!({})).await;
    let broken = Provider::start(StatusCode::INTERNAL_SERVER_ERROR, json!({})).await;
    let start = async |name: &str, provider: &Provider| {
        gateway(&world, name, vec![provider.named("a", &[("smart", "big")])]).await
    };
    let send = async |gateway: &crate::world::RunningGateway, key: &str, max_tokens: u64| {
        let body = chat(json!({"model": "big", "max_tokens": max_tokens}));
        read(gateway.begin("acme", &[("idempotency-key", key)], &body).await).await
    };
    answered(&send(&start("a", &working).await, "answered", 100).await);
    assert_eq!(send(&start("b", &broken).await, "failed", 100).await.status, 502);

    // The limit changes the counted name, and the price changes the amounts.
    let limits =
        format!("{money}{}{}", limit_on("of-alias", "smart", 1000), PRICES.replace("3 EUR", "5 EUR"));
    world.ledger.publish_plan(&plan("", &limits), None, false, "test").await.unwrap();
    let later = start("c", &working).await;
    refusal(&send(&later, "answered", 100).await, 409, "already_done");
    refusal(&send(&later, "answered", 101).await, 422, "idempotency_key_reused");
    answered(&send(&later, "failed", 100).await);
    assert_eq!((working.count(), world.used("acme", "money").await), (2, (3 + 5) * 1_100));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_limit_does_not_break_the_retry_of_a_program() {
    let world = World::new(&plan("", ANY)).await;
    let provider = Provider::answering(json!({})).await;
    let start =
        async |name: &str| gateway(&world, name, vec![provider.named("a", &[("smart", "big")])]).await;
    let [plain, keyed, reported] = [(); 3].map(|()| new_id(&world));
    // The ids of the receipts, or the statuses of the refusals.
    let send_all = async |gateway: &crate::world::RunningGateway, model: &str, keyed_id| {
        let body = json!({"route": "chat", "model": model, "amounts": {"requests": 1}, "start": {}});
        let mut with_key = body.clone();
        with_key["key"] = "once".into();
        let report =
            json!({"id": reported.to_string(), "route": "chat", "model": model, "used": {"requests": 1}});
        let answers = [
            reserve(gateway, "acme", plain, body).await,
            reserve(gateway, "acme", keyed_id, with_key).await,
            gateway.post("/v1/usage", &[("x-tenant", "acme")], &report).await,
        ];
        answers.map(|answer| match answer.status.as_u16() {
            200 => Ok(answer.document()["id"].as_str().unwrap().to_owned()),
            status => Err(status),
        })
    };
    let receipts = [plain, keyed, reported].map(|id| Ok(id.to_string()));
    assert_eq!(send_all(&start("a").await, "big", keyed).await, receipts);

    // The limit changes the counted name.
    let limits = format!("{ANY}{}", limit_on("of-alias", "smart", 1000));
    world.ledger.publish_plan(&plan("", &limits), None, false, "test").await.unwrap();
    let later = start("b").await;
    assert_eq!(send_all(&later, "big", new_id(&world)).await, receipts);
    assert_eq!(send_all(&later, "tiny", new_id(&world)).await, [Err(409), Err(409), Err(409)]);
    assert_eq!(world.line("acme", None, "any").await.remaining, Some(997));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_report_whose_id_is_in_use_is_not_queued_under_another_name() {
    let (world, relay) =
        Relay::world(&plan("", &format!("{ANY}{}", limit_on("of-alias", "smart", 1000)))).await;
    let config = world.config("a", |config| {
        config.endpoints = vec![relay.address.clone()];
        config.ledger.deadline_ms = 1_000;
        config.upstream.aliases = [("smart".to_owned(), "big".to_owned())].into();
    });
    let id = new_id(&world).to_string();
    let report = async |gateway: &crate::world::RunningGateway, model: &str| {
        let body = json!({"id": id, "route": "chat", "model": model, "used": {"requests": 1}});
        gateway.post("/v1/usage", &[("x-tenant", "acme")], &body).await.status
    };
    let gateway = world.serve(config.clone(), None).await.unwrap();
    assert_eq!(report(&gateway, "tiny").await, 200);

    // The first attempt is counted as `smart`. Only the second has `big` in the field `model`, which has the number 4.
    relay.delay_after("\x22\x03big", Way::Answers);
    assert_eq!(report(&gateway, "big").await, 504);
    gateway.stop().await;

    // A queued report would be sent again, get a conflict, and count as lost.
    relay.resume();
    relay.forget_requests();
    world.serve(config, None).await.unwrap().stop().await;
    assert!(!relay.has_seen(&id));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_limit_does_not_break_a_retry_on_a_shard() {
    let mut world = World::new(&plan(ROUTE, POOL)).await;
    let gateway = world.gateway("a", |config| {
        cut_off_soon(config);
        config.upstream.aliases = [("smart".to_owned(), "big".to_owned())].into();
    });
    let gateway = gateway.await;
    warm(&world, &gateway).await;
    let id = new_id(&world);
    // With a key, the reservation stays on its shard when the ledger is back.
    let with_key =
        json!({"route": "chat", "model": "big", "amounts": {"requests": 1}, "start": {}, "key": "once"});
    world.cluster.stop(0);
    let first = with(200, &reserve(&gateway, "acme", id, with_key.clone()).await);
    world.cluster.start(0);

    let limits = format!("{POOL}{}", limit_on("of-alias", "smart", 1000));
    let published = async || world.ledger.publish_plan(&plan(ROUTE, &limits), None, false, "test").await.ok();
    eventually("the ledger is back", published).await;
    eventually("the gateway has the plan", async || {
        gateway.get("/metrics", &[]).await.text.contains("holdfast_gateway_plan_generation 2").then_some(())
    })
    .await;
    assert_eq!(with(200, &reserve(&gateway, "acme", id, with_key).await), first);
}

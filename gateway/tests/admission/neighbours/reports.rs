//! Usage that callers report, and absurd amounts.

use futures_util::future::join_all;
use holdfast_gateway::llm::Form;
use holdfast_gateway::{Method, PathRule};
use serde_json::json;

use crate::admission::shards::cut_off_soon;
use crate::api::on_shards::{started, warm};
use crate::api::reservations::{new_id, post, report, reserve, show, with};
use crate::api::schemas::Schemas;
use crate::cluster::eventually;
use crate::world::{World, plan};

const SMALL: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: lifetime } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn an_absurd_report_closes_no_shared_limit() {
    let world = World::new(include_str!("../../../../scripts/plans/three-level.yaml")).await;
    let gateway = world.gateway("a", |_| {}).await;
    for (user, used) in [("kim", json!({"tokens": 1_798_261_032})), ("lee", json!({"requests": 5_000_000}))] {
        let body = json!({"id": new_id(&world).to_string(), "route": "chat.generate", "used": used});
        let receipt =
            with(200, &gateway.post("/v1/usage", &[("x-tenant", "beta"), ("x-user", user)], &body).await);
        let answer = gateway.chat("acme", json!({"max_tokens": 9})).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        Schemas::of(&gateway).await.check("Receipt", &receipt);
        assert!(receipt["disputed"]["global"].is_object(), "{receipt}");
        assert_eq!(gateway.chat(&format!("beta/{user}"), json!({"max_tokens": 9})).await.status, 429);
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nor_does_an_overrun_on_a_shard() {
    let route = "    on_unavailable: shard
    execution_max: { tokens: 1000 }
    emergency: { per_gateway_max: { requests: 10, tokens: 1000 }, total_max: { requests: 20, tokens: 2000 } }
";
    let limits = "  all: { scope: global, unit: tokens, period: { limit: 100_000, every: lifetime } }
  pool: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 50_000, every: lifetime } }
";
    let mut world = World::new(&plan(route, limits)).await;
    // Forwarded requests use the same shard.
    let (path, route) = ("/v1/chat/completions".into(), "chat".into());
    let chats = PathRule { path, route, form: Form::Chat, methods: vec![Method::Post], min_tokens: 0 };
    let gateway = world
        .gateway("a", |config| {
            cut_off_soon(config);
            config.paths = vec![chats];
        })
        .await;
    let online = warm(&world, &gateway).await;
    let id = new_id(&world);
    world.cluster.stop(0);
    with(200, &reserve(&gateway, "acme", id, started()).await);
    let metadata = json!({"stand_in_prompt_tokens": 7_000_000, "stand_in_tokens": 1});
    with(200, &gateway.chat("acme", json!({"max_tokens": 1, "metadata": metadata})).await);
    for _ in 0..2 {
        let settled = post(&gateway, "acme", id, "settle", json!({"used": {"tokens": 5_000_000}})).await;
        assert_eq!(with(200, &settled)["actual"]["tokens"], 5_000_000);
    }
    assert_eq!(
        reserve(&gateway, "acme", new_id(&world), started()).await.status,
        503,
        "the shard is used up"
    );

    world.cluster.start(0);
    eventually("the tenant pays for everything", async || {
        let lines = world.ledger.quota("acme", None).await.ok()?.lines;
        let used = |limit: &str| lines.iter().find(|line| line.limit_id == limit).map(|line| line.used);
        (used("tokens")? == online * 10 + 12_000_001 && used("pool")? == online + 2).then_some(())
    })
    .await;
    let other = world.gateway("b", |_| {}).await;
    with(200, &other.chat("beta", json!({"max_tokens": 9})).await);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_at_two_gateways_at_once_is_booked_once() {
    let rate = "  rate: { scope: tenant, unit: requests, bucket: { amount: 1, per: 1h, burst: 1 } }\n";
    let world = World::new(&plan("", &format!("{SMALL}{rate}"))).await;
    let (one, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    with(200, &report(&one, "acme", new_id(&world), 0).await);
    for _ in 0..50 {
        let id = new_id(&world);
        let (first, second) = tokio::join!(report(&one, "acme", id, 10), report(&other, "acme", id, 10));
        assert_eq!(with(200, &first)["ended_revision"], with(200, &second)["ended_revision"]);
        let receipt = with(200, &show(&one, "acme", id).await);
        assert_eq!((&receipt["reported"], &receipt["actual"]["tokens"]), (&json!(true), &json!(10)));
    }
    assert_eq!(world.used("acme", "tokens").await, 500);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_breach_freezes_also_if_a_limit_is_empty() {
    let limits = "  rate: { scope: tenant, unit: tokens, bucket: { amount: 10, per: 1h, burst: 10 } }\n";
    let world = World::new(&plan("    execution_max: { tokens: 1000 }\n", limits)).await;
    let gateway = world.gateway("a", |_| {}).await;
    with(200, &report(&gateway, "acme", new_id(&world), 20).await);
    with(200, &report(&gateway, "acme", new_id(&world), 500_000).await);
    let no = with(429, &reserve(&gateway, "acme", new_id(&world), started()).await);
    assert_eq!(no["cause"], "REJECTED_FROZEN");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_report_waits_behind_those_of_another_tenant() {
    let of_user = "  user: { scope: user, unit: tokens, period: { limit: 1000, every: lifetime } }\n";
    let world = World::new(&plan("", &format!("{SMALL}{of_user}"))).await;
    let gateway = world.gateway("a", |_| {}).await;
    for tenant in ["acme", "beta"] {
        with(200, &report(&gateway, tenant, new_id(&world), 1_000).await);
    }
    for round in 0..20 {
        let one =
            async |user: u32| report(&gateway, &format!("acme/{round}-{user}"), new_id(&world), 1).await;
        assert!(join_all((0..32).map(one)).await.iter().all(|answer| answer.status == 200));
    }
    with(200, &report(&gateway, "beta", new_id(&world), 7).await);
    assert_eq!(world.line("beta", None, "tokens").await.used, 1_007);
}

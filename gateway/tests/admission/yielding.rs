//! Emergency shards make room for requests, but only where that helps.

use holdfast_client::{Amounts, Limiter, Request, Tier, Unit};

use crate::cluster::eventually;
use crate::limiter::open;
use crate::world::{World, plan};

const ROUTE: &str = "    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 100_000 }, total_max: { tokens: 100_000 } }
";
const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000, every: year } }\n";

async fn get_shards(world: &World, limiter: &Limiter, subjects: &[(&str, &str)]) {
    for (tenant, route) in subjects.repeat(5) {
        limiter.admit(Request::new(tenant, route).tokens(500)).await.unwrap().release().await;
    }
    for (tenant, _) in subjects {
        eventually("it has a shard", async || (in_shards(world, tenant).await > 0).then_some(())).await;
    }
}

async fn in_shards(world: &World, tenant: &str) -> u64 {
    world.line(tenant, None, "tokens").await.in_shards
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_returns_only_the_shards_that_its_limit_matches() {
    let reports =
        "  reports: { scope: global, unit: slots, match: { route: reports }, concurrency: { limit: 8 } }\n";
    let mut world = World::new(&plan(ROUTE, &format!("{TOKENS}{reports}"))).await;
    let limiter = open(&world).await;
    get_shards(&world, &limiter, &[("acme", "chat"), ("beta", "reports")]).await;
    limiter.admit(Request::new("beta", "reports").amount(Unit::Slots, 8)).await.unwrap_err();
    eventually("the shard is returned", async || (in_shards(&world, "beta").await == 0).then_some(())).await;
    world.cluster.stop(0);
    limiter.admit(Request::new("acme", "chat").tokens(5)).await.unwrap().release().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_budget_is_not_refused_for_what_a_shard_holds() {
    let world = World::new(&plan(ROUTE, TOKENS)).await;
    let limiter = open(&world).await;
    get_shards(&world, &limiter, &[("acme", "chat")]).await;
    assert!(in_shards(&world, "acme").await > 2_000);
    let mut tier = Tier::Normal;
    for number in 0..180 {
        let admitted = limiter.admit(Request::new("acme", "chat").tokens(50)).await;
        let admitted = admitted.unwrap_or_else(|error| panic!("request {number} at {tier:?}: {error}"));
        tier = admitted.tier();
        admitted.settle(Amounts::NONE.with(Unit::Tokens, 50)).await;
    }
}

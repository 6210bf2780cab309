//! Agents get emergency shards, and a shard lasts until its tokens are nearly used.

use futures_util::future::join_all;
use holdfast_client::v1;
use serde_json::Value;

use super::{begin, endless, turn, with_order};
use crate::admission::shards::cut_off_soon;
use crate::capacity::guide::{example, name_upstream, with_bucket};
use crate::client::read;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const ROUTE: &str = "    on_unavailable: shard
    emergency:
      per_gateway_max: { requests: 500, tokens: 400_000 }
      total_max: { requests: 5_000, tokens: 4_000_000 }
";
const BUDGET: &str =
    "  budget: { scope: tenant, unit: tokens, period: { limit: 90_000_000, every: year } }\n";

/// A turn of 20 000 tokens, whose prompt is estimated at about that.
fn small_turn() -> Value {
    with_order(turn("opus", 15_000), "prompt_tokens", 19_980)
}

/// Sends turns, and stops the ledger when the gateway has a shard with these tokens and these requests.
async fn begin_outage(limits: &str, tokens: u64, requests: u64) -> (World, RunningGateway) {
    let mut world = World::new(&plan(ROUTE, limits)).await;
    let gateway = world
        .gateway("a", |config| {
            name_upstream("anthropic")(config);
            cut_off_soon(config);
        })
        .await;
    // These give the shard its size, even if a minute ends among them.
    for _ in 0..requests {
        read(begin(&gateway, "ada", &[], &small_turn()).await).await;
    }
    eventually("the gateway has the shard", async || {
        let shard = world.ledger.shards(Default::default()).await.unwrap().shards.pop()?;
        let amounts = shard.amounts?.amounts;
        let has = |unit, least| amounts.iter().any(|one| one.unit() == unit && one.amount >= least);
        let is_usable = gateway.get("/metrics", &[]).await.text.contains("holdfast_gateway_shards 1\n");
        (is_usable && has(v1::Unit::Tokens, tokens) && has(v1::Unit::Requests, requests)).then_some(())
    })
    .await;
    world.cluster.stop(0);
    (world, gateway)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_serves_agents_until_its_tokens_are_nearly_used() {
    let (_world, gateway) = begin_outage(BUDGET, 400_000, 20).await;
    let mut served = 0;
    loop {
        let answer = read(begin(&gateway, "ada", &[], &small_turn()).await).await;
        if answer.status != 200 {
            break;
        }
        assert!(answer.headers.contains_key("x-holdfast-shard"));
        served += 1;
    }
    assert_eq!(served, 19);
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_on_a_shard_run_at_once_and_get_the_same_maximum() {
    let (world, gateway) = begin_outage(BUDGET, 400_000, 20).await;
    let turns = [15_000, 14_000, 13_000].repeat(2).into_iter().map(|prompt| endless(turn("opus", prompt)));
    let running = join_all(turns.map(async |turn| begin(&gateway, "ada", &[], &turn).await)).await;
    assert!(running.iter().all(|response| response.status() == 200));
    assert!(running.iter().all(|response| response.headers()["x-quota-granted-tokens"] == "41024"));
    let maxima = Vec::from_iter(world.seen.requests().iter().rev().take(6).map(|request| request.max_tokens));
    assert_eq!(maxima, [Some(1_024 + 40_000); 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_below_the_worst_case_gives_a_shard() {
    let rate = with_bucket(&example("team-tokens"), "amount: 200_000, per: 1m");
    let (_world, gateway) = begin_outage(&rate, 60_000, 1).await;
    let answer = read(begin(&gateway, "ada", &[], &small_turn()).await).await;
    assert!(answer.is_whole && answer.headers.contains_key("x-holdfast-shard"), "{}", answer.text);
}

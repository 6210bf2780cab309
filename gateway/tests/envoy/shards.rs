//! Requests that the gateway admits for Envoy from its emergency shards.

use std::cell::Cell;

use holdfast_client::v1;
use holdfast_gateway::GatewayConfig;

use crate::cluster::{TIMEOUT, eventually};
use crate::envoy::client::{Code, EnvoyClient, Said, header, is_undecided, request};
use crate::envoy::reports::count_tokens;
use crate::world::{World, plan};

pub const ROUTE: &str = "    on_unavailable: shard
    execution_max: { tokens: 1000 }
    emergency: { per_gateway_max: { requests: 10, tokens: 1000 }, total_max: { requests: 20, tokens: 2000 } }
";
const POOLS: &str = "  requests: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 10000, every: lifetime } }
  all: { scope: global, unit: tokens, period: { limit: 5000, every: lifetime } }
";
/// Only Envoy names this route.
const TOKENS: Said<'_> = &[("tenant", "acme"), ("route", "search"), ("usage", "tokens")];

pub fn adjust(config: &mut GatewayConfig) {
    count_tokens(config);
    config.envoy.deadline_ms = 1_000;
    (config.ledger.deadline_ms, config.shard_round_ms) = (1_000, 500);
}

/// Asks for one request. Returns whether it was admitted, and whether by a shard.
async fn ask(envoy: &EnvoyClient) -> (bool, bool) {
    let mut request = request(&[&[("tenant", "acme"), ("route", "search")], TOKENS], 1);
    request.descriptors[1].hits_addend = Some(0);
    let answer = envoy.send(request).await.unwrap();
    let is_admitted = answer.overall_code() == Code::Ok;
    assert!(is_admitted || is_undecided(&answer), "{answer:?}");
    (is_admitted, header(&answer, "x-holdfast-shard").is_some())
}

/// Without the ledger, requests and tokens come from a shard, and nothing else does.
#[tokio::test(flavor = "multi_thread")]
async fn envoy_gets_answers_from_a_shard() {
    let mut world = World::new(&plan(ROUTE, POOLS)).await;
    let envoy = EnvoyClient::new(&world, adjust).await;
    let (online, offline, reported) = (Cell::new(0), Cell::new(0), Cell::new(0));
    let ask = async || {
        let decided = ask(&envoy).await;
        match decided {
            (true, true) => offline.set(offline.get() + 1),
            (true, false) => online.set(online.get() + 1),
            (false, _) => {}
        }
        decided
    };
    // Reports come first, so the first shard has tokens only. The gateway has to replace it when requests come.
    eventually("the gateway has a shard for the reports", async || {
        tokio::time::sleep(TIMEOUT / 300).await;
        envoy.count(&[TOKENS], 2).await;
        reported.set(reported.get() + 2);
        (envoy.metric("holdfast_gateway_shards").await > 0).then_some(())
    })
    .await;
    eventually("the gateway can use a shard of the tenant", async || {
        // Slow enough that the traffic goes on for the whole wait, and stays far below the limits.
        tokio::time::sleep(TIMEOUT / 300).await;
        ask().await;
        envoy.count(&[TOKENS], 2).await;
        reported.set(reported.get() + 2);
        let shards = world.ledger.shards(v1::ListShardsRequest::default()).await.unwrap().shards;
        let is_ours = |shard: &v1::ShardEntry| {
            let subject = shard.subject.as_ref();
            let amounts = shard.amounts.iter().flat_map(|amounts| &amounts.amounts);
            subject.is_some_and(|subject| subject.tenant == "acme" && subject.route == "search")
                && amounts.into_iter().any(|amount| amount.unit() == v1::Unit::Requests)
        };
        let usable = envoy.metric("holdfast_gateway_shards").await;
        (shards.iter().any(is_ours) && usable == shards.len() as u64).then_some(())
    })
    .await;

    world.cluster.stop(0);
    eventually("the shard admits", async || (ask().await == (true, true)).then_some(())).await;
    // A report uses the shard too. This one is larger than the shard, which then admits nothing more.
    envoy.count(&[TOKENS], 5_000).await;
    eventually("the shard is used up", async || (!ask().await.0).then_some(())).await;
    assert!(offline.get() <= 10, "{}", offline.get());

    world.cluster.start(0);
    eventually("the report is booked", async || {
        let lines = world.ledger.quota("acme", None).await.ok()?.lines;
        lines.iter().any(|line| line.used >= 5_000).then_some(())
    })
    .await;
    // The report was a breach, and other tenants go on.
    eventually("the global limit is open", async || {
        (envoy.count(&[&[("tenant", "beta"), ("usage", "tokens")]], 0).await == Code::Ok).then_some(())
    })
    .await;
    envoy.stop().await;
    eventually("the book is exact", async || {
        let requests = world.line("acme", None, "requests").await;
        let tokens = world.line("acme", None, "tokens").await;
        let used = (online.get() + offline.get(), reported.get() + 5_000);
        let is_closed = requests.in_shards == 0 && tokens.in_shards == 0;
        (is_closed && (requests.used, tokens.used) == used).then_some(())
    })
    .await;
    world.audit().await;
}

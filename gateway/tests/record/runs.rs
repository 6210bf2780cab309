//! Requests that ran without the ledger get their rows when it is back.

use std::collections::BTreeSet;
use std::fs;

use holdfast_gateway::GatewayConfig;
use serde_json::json;

use super::{PRICED, TRACE_ID, TRACEPARENT, assert_has, hundred_tokens, rows, sum};
use crate::admission::shards::{POOL, ROUTE, cut_off_soon, warm};
use crate::api::on_shards::{self, started};
use crate::api::reservations::{new_id, post, reserve, with};
use crate::client::{chat, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

/// Kills a gateway once its journal has this text. Returns the journal.
async fn kill(gateway: RunningGateway, config: &GatewayConfig, last: &str) -> Vec<u8> {
    let has_last = |journal: &Vec<u8>| journal.windows(last.len()).any(|bytes| bytes == last.as_bytes());
    let path = config.data_dir.join("journal/entries.log");
    let journal =
        eventually("the journal has the last request", async || fs::read(&path).ok().filter(has_last)).await;
    drop(gateway);
    journal
}

async fn start(world: &World, config: &GatewayConfig) -> RunningGateway {
    eventually("the journal is free", async || world.serve(config.clone(), None).await).await
}

async fn shards_are_closed(world: &World) {
    eventually("the shards are closed", async || {
        (world.line("acme", None, "pool").await.in_shards == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_a_shard_arrive_once_after_a_kill_and_equal_the_ledger() {
    let labels =
        "labels: { department: { from: tenant } }\ntenants: { acme: { labels: { department: research } } }\n";
    let mut world = World::new(&plan(ROUTE, &format!("{POOL}{labels}"))).await;
    let config = world.config("a", |config| {
        cut_off_soon(config);
        // A slow answer must not count as an outage, or an earlier request would run on the shard.
        config.ledger.deadline_ms = 10_000;
    });
    let gateway = start(&world, &config).await;
    let online = warm(&world, &gateway, "a").await;
    eventually("the gateway has stored its shard", async || {
        gateway.get("/metrics", &[]).await.text.contains("holdfast_gateway_shards 1\n").then_some(())
    })
    .await;
    world.cluster.stop(0);
    let long = chat(json!({"stream": true, "max_tokens": 100, "metadata": {"stand_in_stall_after": 3}}));
    let running = gateway.begin("acme", &[], &long).await;
    let shard = running.headers()["x-holdfast-shard"].to_str().unwrap().to_owned();
    for user in ["ada", "bob", "the-last"] {
        with(200, &gateway.chat(&format!("acme/{user}"), json!({"max_tokens": 1})).await);
    }
    kill(gateway, &config, "the-last").await;

    world.cluster.start(0);
    let gateway = start(&world, &config).await;
    for (row, user) in rows(&gateway, "kind=shard_run", 3).await.iter().zip(["ada", "bob", "the-last"]) {
        assert_has(row, json!({"user": user, "shard": shard, "gateway": "a", "requests": 1, "status": 200}));
    }
    // The request that was running is unknown, and is in the row of the shard.
    assert_has(&rows(&gateway, &format!("kind=shard&id={shard}"), 1).await[0], json!({"requests": 1}));
    shards_are_closed(&world).await;
    assert_eq!(
        (sum(&gateway, "where=department=research", "requests").await, world.used("acme", "pool").await),
        (online + 4, online + 4)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overrun_on_a_shard_counts_once_and_the_run_has_the_callers_id() {
    let limits = format!(
        "{POOL}  tokens: {{ scope: tenant, unit: tokens, period: {{ limit: 100_000, every: lifetime }} }}\n"
    );
    let mut world = World::new(&plan(ROUTE, &limits)).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    let online = on_shards::warm(&world, &gateway).await;
    let id = new_id(&world);
    world.cluster.stop(0);
    with(200, &reserve(&gateway, "acme", id, started()).await);
    let end = json!({"used": {"tokens": 25}, "details": {"provider_id": "req_7", "tokens": {"output": 25}}});
    for _ in 0..2 {
        with(200, &post(&gateway, "acme", id, "settle", end.clone()).await);
    }
    world.cluster.start(0);
    let run = rows(&gateway, "kind=shard_run", 1).await.remove(0);
    assert_has(
        &run,
        json!({"id": id.to_string(), "tokens": 10, "output_tokens": 25, "provider_id": "req_7"}),
    );
    let overrun = rows(&gateway, "kind=report", 1).await.remove(0);
    assert_has(&overrun, json!({"tokens": 15, "output_tokens": null, "provider_id": "req_7"}));
    gateway.stop().await;
    shards_are_closed(&world).await;
    let (gateway, all) = (world.gateway("reader", |_| {}).await, 10 * online + 25);
    assert_eq!(
        (sum(&gateway, "tenant=acme", "tokens").await, world.used("acme", "tokens").await),
        (all, all)
    );
}

/// The plan has no shards, so the gateway is never registered. There are more requests than one page takes.
#[tokio::test(flavor = "multi_thread")]
async fn requests_of_an_open_route_arrive_once_also_from_an_old_journal() {
    const PASSED: usize = 140;
    let mut world = World::new(&plan("    on_unavailable: open\n", PRICED)).await;
    let config = world.config("a", cut_off_soon);
    let gateway = start(&world, &config).await;
    world.cluster.stop(0);
    let body = chat(json!({"max_tokens": 40, "metadata": hundred_tokens()}));
    for _ in 0..PASSED {
        with(200, &gateway.post("/v1/chat/completions", &[("x-tenant", "acme"), TRACEPARENT], &body).await);
    }
    let long = chat(json!({"stream": true, "max_tokens": 700, "metadata": {"stand_in_stall_after": 3}}));
    let _running = gateway.begin("still-running", &[], &long).await;
    let journal = kill(gateway, &config, "still-running").await;

    world.cluster.start(0);
    let gateway = start(&world, &config).await;
    let passed = rows(&gateway, "kind=open_run&tenant=acme", PASSED).await;
    let wanted =
        json!({"gateway": "a", "tokens": 100, "cached_tokens": 20, "micros": 490, "trace_id": TRACE_ID});
    for row in &passed {
        assert_has(row, wanted.clone());
    }
    assert_eq!(passed.iter().map(|row| row["id"].as_str()).collect::<BTreeSet<_>>().len(), PASSED);
    let unknown = rows(&gateway, "tenant=still-running", 1).await.remove(0);
    assert!(unknown["tokens"].as_u64() > Some(700) && unknown["status"].is_null(), "{unknown:#}");
    gateway.stop().await;

    // As if the gateway had been killed before it could forget what it had sent.
    fs::write(config.data_dir.join("journal/entries.log"), journal).unwrap();
    let gateway = start(&world, &config).await;
    let is_sent =
        |metrics: String| metrics.contains("ceiling_used{ceiling=\"waiting_runs\"} 0\n").then_some(());
    eventually("no run waits", async || is_sent(gateway.get("/metrics", &[]).await.text)).await;
    assert_eq!(sum(&gateway, "tenant=acme", "micros").await, 490 * PASSED as u64);
    assert_eq!(world.used("acme", "money").await, 0, "no limit counts them");
}

/// The second cluster is what a restore leaves: it has earlier rules, and lacks the reservation.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_journal_is_emptied_into_a_restored_ledger() {
    // The regional name has its own price, so `big` is its other name.
    let limits =
        "  rate: { scope: tenant, unit: tokens, match: { model: big }, bucket: { amount: 90_000, per: 1m } }
prices:
  models:
    big: { input: 3 EUR, output: 3 EUR }
    eu.big: { input: 4 EUR, output: 4 EUR }
";
    let plan = plan("    on_unavailable: open\n", limits);
    let mut world = World::new(&plan).await;
    let config = world.config("a", |config| {
        cut_off_soon(config);
        config.ledger.deadline_ms = 5_000;
    });
    let gateway = start(&world, &config).await;
    let slow = json!({"model": "big", "max_tokens": 40, "stream": true, "metadata": {"stand_in_tokens_per_s": 10, "stand_in_tokens": 40}});
    let slow = gateway.begin("acme", &[], &chat(slow)).await;
    world.cluster.stop(0);
    assert!(read(slow).await.is_whole);
    let journal = config.data_dir.join("journal");
    let has_end =
        || fs::read(journal.join("entries.log")).unwrap().windows(8).any(|bytes| bytes == b"chatcmpl");
    eventually("the journal has the end", async || has_end().then_some(())).await;
    with(200, &gateway.chat("the-last", json!({"model": "eu.big", "max_tokens": 1})).await);
    kill(gateway, &config, "the-last").await;

    let restored = World::new(&plan).await;
    let config = restored.config("a", |_| {});
    fs::create_dir_all(&config.data_dir).unwrap();
    fs::rename(journal, config.data_dir.join("journal")).unwrap();
    let gateway = start(&restored, &config).await;
    assert_has(&rows(&gateway, "kind=open_run&tenant=the-last", 1).await[0], json!({"requests": 1}));
    // The journal does not know the tenant of an operation, so only an operator can book its usage.
    eventually("the operation has ended, and its usage is counted as lost", async || {
        let metrics = gateway.get("/metrics", &[]).await.text;
        let has = |line: &str| metrics.contains(&format!("\nholdfast_gateway_{line}\n"));
        (has("journal_operations 0") && has("reports_lost_total 1")).then_some(())
    })
    .await;
}

//! After a restore from a backup, gateways book what they have really used of their emergency shards.

use std::path::PathBuf;

use holdfast_client::v1;
use holdfast_gateway::GatewayConfig;
use holdfast_node::backup;
use serde_json::json;

use crate::admission::shards::{POOL, ROUTE, requests, warm};
use crate::cluster::{apart, eventually};
use crate::world::{RunningGateway, World, plan};

fn configure(config: &mut GatewayConfig) {
    config.ledger.deadline_ms = 3_000;
    config.ledger.breaker_failures = 1;
    config.shard_round_ms = 200;
}

/// Starts a gateway when its journal is free.
async fn start(world: &World, name: &str) -> RunningGateway {
    let config = world.config(name, configure);
    eventually("the journal is free", async || world.serve(config.clone(), None).await).await
}

async fn start_with_shard(world: &World, name: &str) -> RunningGateway {
    let gateway = start(world, name).await;
    warm(world, &gateway, name).await;
    eventually("the certificate has arrived", async || {
        gateway.get("/metrics", &[]).await.text.contains("holdfast_gateway_shards 1\n").then_some(())
    })
    .await;
    gateway
}

/// Stops the node, and makes a backup from its files.
pub fn save(world: &mut World) -> PathBuf {
    world.cluster.stop(0);
    let data_dir = &world.cluster.configs[0].data_dir;
    let file = data_dir.with_extension("backup");
    std::fs::File::create(&file).unwrap();
    apart(|| {
        backup::save_stopped(data_dir, &file, &|_, _, _| {}).unwrap();
    });
    file
}

/// Starts a new cluster at the address of the stopped one.
pub async fn restore(world: &mut World, file: PathBuf) {
    let config = &mut world.cluster.configs[0];
    config.cluster_id = "restored".into();
    config.data_dir.set_extension("restored");
    apart(|| {
        backup::restore(&file, config).unwrap();
    });
    world.cluster.start(0);
    eventually("the new cluster answers", async || world.ledger.quota("acme", None).await.ok()).await;
}

async fn spend(gateway: &RunningGateway, count: u64) {
    for _ in 0..count {
        let answer = gateway.chat("acme", json!({"max_tokens": 1})).await;
        assert!(answer.headers.contains_key("x-holdfast-shard"), "{}", answer.text);
    }
}

/// Waits until the limit and the usage record both have so many requests, and checks the books.
async fn assert_booked(world: &World, count: u64) {
    eventually("the real usage is booked", async || {
        let request = v1::ListShardsRequest { all: true, ..Default::default() };
        let shards = world.ledger.shards(request).await.ok()?.shards;
        let is_unreported = shards
            .iter()
            .any(|shard| matches!(shard.state(), v1::ShardState::Expired | v1::ShardState::Lost));
        let rows = world.ledger.usage_page(Default::default()).await.ok()?.rows;
        let used: u64 = rows.iter().filter_map(|row| requests(&row.used)).sum();
        let returned: u64 = rows.iter().filter_map(|row| requests(&row.returned)).sum();
        let line = world.line("acme", None, "pool").await;
        (!is_unreported && line.used == count && used == count + returned).then_some(())
    })
    .await;
    world.audit().await;
    let verified = world.ledger.verify_usage(|_, _, _| {}).await.unwrap();
    assert!(verified.is_clean(), "{verified:?}");
}

async fn wait_for_new_shard(world: &World, name: &str) {
    eventually("the running gateway has a new shard", async || {
        let request = v1::ListShardsRequest { gateway: Some(name.into()), ..Default::default() };
        let shards = world.ledger.shards(request).await.ok()?.shards;
        shards.iter().any(|shard| shard.state() == v1::ShardState::Issued).then_some(())
    })
    .await;
}

/// With room for the shards of four gateways.
async fn make_world() -> World {
    World::new(&plan(&ROUTE.replace("20", "40"), &POOL.replace("100", "1000"))).await
}

/// Starts gateways with shards, and serves 6 requests in an outage. Two gateways restart around the restore.
async fn spend_and_restore(mut world: World, earlier_backup: Option<PathBuf>) {
    let running = start_with_shard(&world, "running").await;
    let stopped = start_with_shard(&world, "stopped").await;
    let killed = start_with_shard(&world, "killed").await;
    let _idle = start_with_shard(&world, "idle").await;
    let online = world.used("acme", "pool").await;
    let in_backup = if earlier_backup.is_some() { 0 } else { online };
    world.cluster.stop(0);
    tokio::join!(spend(&running, 1), spend(&stopped, 2), spend(&killed, 3));
    stopped.stop().await;
    drop(killed);

    let file = earlier_backup.unwrap_or_else(|| save(&mut world));
    restore(&mut world, file).await;
    let _restarted = [start(&world, "stopped").await, start(&world, "killed").await];
    wait_for_new_shard(&world, "running").await;
    wait_for_new_shard(&world, "idle").await;
    assert_booked(&world, in_backup + 6).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn shards_in_the_backup_are_corrected() {
    spend_and_restore(make_world().await, None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn usage_of_shards_that_are_newer_than_the_backup_is_reported() {
    let mut world = make_world().await;
    let file = save(&mut world);
    world.cluster.start(0);
    spend_and_restore(world, Some(file)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn closes_that_are_newer_than_the_backup_are_repeated() {
    let mut world = make_world().await;
    let running = start_with_shard(&world, "running").await;
    let stopped = start_with_shard(&world, "stopped").await;
    let idle = start_with_shard(&world, "idle").await;
    let idle_stopped = start_with_shard(&world, "idle-stopped").await;
    let in_backup = world.used("acme", "pool").await;
    let old_shards = world.ledger.shards(Default::default()).await.unwrap().shards;
    let file = save(&mut world);
    tokio::join!(spend(&running, 1), spend(&stopped, 2));
    tokio::join!(idle.stop(), idle_stopped.stop());

    world.cluster.start(0);
    let _idle = start(&world, "idle").await;
    let idle_stopped = start(&world, "idle-stopped").await;
    eventually("the old cluster has closed the shards of the backup", async || {
        let open = world.ledger.shards(Default::default()).await.ok()?.shards;
        open.iter().all(|shard| old_shards.iter().all(|old| old.id != shard.id)).then_some(())
    })
    .await;
    assert_booked(&world, in_backup + 3).await;
    tokio::join!(stopped.stop(), idle_stopped.stop());
    world.cluster.stop(0);

    restore(&mut world, file).await;
    let restarted = start(&world, "stopped").await;
    let _idle_restarted = start(&world, "idle-stopped").await;
    assert_booked(&world, in_backup + 3).await;

    // The next start still has the close. It checks it before it gets a shard, and books nothing.
    restarted.stop().await;
    wait_for_new_shard(&world, "running").await;
    let restarted = start(&world, "stopped").await;
    let online = warm(&world, &restarted, "stopped").await;
    assert_booked(&world, in_backup + 3 + online).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_original_journal_books_what_an_old_copy_has_left_out() {
    let mut world = make_world().await;
    let gateway = start_with_shard(&world, "a").await;
    let in_backup = world.used("acme", "pool").await;
    let file = save(&mut world);
    spend(&gateway, 1).await;
    let directories = ["a", "copy"].map(|name| world.config(name, configure).data_dir);
    assert!(std::process::Command::new("cp").arg("-r").args(directories).status().unwrap().success());
    spend(&gateway, 2).await;
    gateway.stop().await;

    restore(&mut world, file).await;
    let _copy = start(&world, "copy").await;
    assert_booked(&world, in_backup + 1).await;
    let _original = start(&world, "a").await;
    assert_booked(&world, in_backup + 3).await;
}

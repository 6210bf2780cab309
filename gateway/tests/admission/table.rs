//! What each entry point does, for each setting of a route and each state of the ledger.

use futures_util::future::join_all;
use holdfast_client::{ErrorReason, Request, Reservation};

use super::entry_points::Outcome::{self, OnShard, Runs, Unavailable};
use super::entry_points::{ENTRY_POINTS, EntryPoints, PLAN};
use crate::relay::{Relay, Way};
use crate::world::World;

/// The outcomes on the routes `closed`, `shard` and `open`, and in a dry run.
type Row = [Outcome; 4];

/// The proxy and the `Limiter` have the default options. Each other row is named after the option that makes it differ.
#[derive(Debug, PartialEq)]
pub struct Table {
    pub default: Row,
    /// Envoy.
    pub hurried: Row,
    /// The JSON API.
    pub shards_only: Row,
}

const REFUSED: Row = [Unavailable; 4];

pub async fn ask_all(entries: &EntryPoints, world: &World, tokens: u64) -> Table {
    let rows = join_all(ENTRY_POINTS.map(async |entry| {
        let row =
            ["closed", "shard", "open", "dry"].map(|model| entries.ask(world, entry, "acme", model, tokens));
        Row::try_from(join_all(row).await).unwrap()
    }))
    .await;
    assert_eq!(rows[0], rows[1], "the proxy and the limiter");
    Table { default: rows[0], hurried: rows[2], shards_only: rows[3] }
}

pub async fn start_with_shards(world: &World) -> EntryPoints {
    let entries = EntryPoints::start(world, &world.cluster.configs[0].client.listen, 30_000).await;
    entries.get_shards(world).await;
    entries
}

/// Reserves until the ledger has no room. `tenant` names the tenant of each reservation.
async fn fill(world: &World, tenant: impl Fn(usize) -> String) -> Vec<Reservation> {
    let ledger = world.ledger.with_deadline(std::time::Duration::from_secs(3));
    let mut held = Vec::new();
    loop {
        match ledger.reserve(Request::new(tenant(held.len()), "chat").model("closed")).await {
            Ok(reservation) => held.push(reservation),
            Err(error) if error.reason() == Some(ErrorReason::Overloaded) => return held,
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_route_decides_while_the_ledger_is_away() {
    let mut world = World::new(PLAN).await;
    let entries = start_with_shards(&world).await;
    let expected = Table { default: [Runs; 4], hurried: [Runs; 4], shards_only: [Runs; 4] };
    assert_eq!(ask_all(&entries, &world, 5).await, expected);

    world.cluster.stop(0);
    let expected = Table {
        default: [Unavailable, OnShard, Runs, Runs],
        hurried: [Unavailable, OnShard, Runs, Runs],
        shards_only: [Unavailable, OnShard, Unavailable, Unavailable],
    };
    assert_eq!(ask_all(&entries, &world, 5).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_late_answer_is_an_outage_unless_the_caller_is_hurried() {
    let (world, relay) = Relay::world(PLAN).await;
    let entries = EntryPoints::start(&world, &relay.address, 3_000).await;
    entries.get_shards(&world).await;
    relay.delay(Way::Answers);
    let expected = Table {
        default: [Unavailable, OnShard, Runs, Runs],
        hurried: [Unavailable, Unavailable, Runs, Runs],
        shards_only: [Unavailable, OnShard, Unavailable, Unavailable],
    };
    assert_eq!(ask_all(&entries, &world, 5).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_busy_ledger_is_no_outage() {
    let world = World::new(PLAN).await;
    let entries = EntryPoints::start(&world, &world.cluster.configs[0].client.listen, 3_000).await;
    entries.get_shards(&world).await;
    world.used("acme", "tokens").await;

    let own = fill(&world, |_| "acme".to_owned()).await;
    let expected = Table {
        default: [Unavailable, Unavailable, Unavailable, Runs],
        hurried: [Unavailable, Unavailable, Unavailable, Runs],
        shards_only: REFUSED,
    };
    assert_eq!(ask_all(&entries, &world, 5).await, expected, "the tenant has its share");

    for mut reservation in own {
        reservation.release().await.unwrap();
    }
    let _others = fill(&world, |number| format!("tenant-{number}")).await;
    let expected = Table {
        default: [Unavailable, Unavailable, Unavailable, Runs],
        hurried: [Unavailable, Unavailable, Runs, Runs],
        shards_only: REFUSED,
    };
    assert_eq!(ask_all(&entries, &world, 5).await, expected, "the ledger is full");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_runs_before_the_plan_was_read() {
    let mut world = World::new(PLAN).await;
    world.cluster.stop(0);
    let entries = EntryPoints::start(&world, &world.cluster.configs[0].client.listen, 300).await;
    let expected = Table { default: REFUSED, hurried: REFUSED, shards_only: REFUSED };
    assert_eq!(ask_all(&entries, &world, 5).await, expected);
}

//! A gateway of an earlier release, while the cluster uses later rules.

use holdfast_client::admission::engine::journal::{Journal, Space};
use holdfast_proto::ledger::rules::RULES_FLOOR;
use serde_json::json;

use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }\n";

async fn is_unreadable(entry: &RunningGateway) -> bool {
    entry.get("/metrics", &[]).await.text.contains("\nholdfast_gateway_plan_unreadable 1\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_that_cannot_read_the_plan_in_force_goes_on_by_an_earlier_one() {
    let first = plan("", TOKENS);
    let world = World::new(&first).await;
    let old = world.gateway("old", |config| config.rules_version = RULES_FLOOR).await;
    assert_eq!(old.chat("acme", json!({"max_tokens": 9})).await.status, 200);
    assert!(!is_unreadable(&old).await);

    // A new cluster has the newest rules in force, so it accepts the plan.
    let newer = plan("    settle_unknown_after: never\n", TOKENS);
    world.ledger.publish_plan(&newer, None, false, "test").await.unwrap();
    eventually("the gateway says so", async || is_unreadable(&old).await.then_some(())).await;
    assert_eq!(
        old.chat("acme", json!({"max_tokens": 9})).await.status,
        200,
        "the gateway keeps its earlier plan"
    );
    let restarted = world.gateway("restarted", |config| config.rules_version = RULES_FLOOR).await;
    assert_eq!(restarted.chat("acme", json!({"max_tokens": 9})).await.status, 200);
    assert!(is_unreadable(&restarted).await);

    let known = world.ledger.upgrade_status().await.unwrap().gateways;
    let known: Vec<_> = known.iter().map(|gateway| (gateway.name.as_str(), gateway.supports)).collect();
    assert_eq!(known, [("old", RULES_FLOOR), ("restarted", RULES_FLOOR)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn charges_in_an_old_journal_are_booked_once() {
    let world = World::new(&plan("", TOKENS)).await;
    let folder = world.config("a", |_| {}).data_dir.join("journal");
    let (journal, _) = Journal::open(&folder, None).unwrap();
    // 7 tokens of acme, as release 0.9.0 has stored them.
    let charge = b"\x12\x0e\x0a\x06tokens\x12\x04acme\x22\x02\x18\x07";
    let places = [(Space(5), 1_u64), (Space(6), 1), (Space(6), 2)];
    for (space, key) in places {
        journal.put(space, &key.to_be_bytes(), charge.to_vec()).await.unwrap();
    }
    journal.close().await;
    drop(journal);

    let gateway = world.gateway("a", |_| {}).await;
    eventually("all are booked", async || (world.used("acme", "tokens").await == 21).then_some(())).await;
    gateway.stop().await;
    let (_, left) = Journal::open(&folder, None).unwrap();
    // The stop may have come before the answer to the last charge. That one then stays, with its id.
    let charges = left.iter().filter(|entry| places.iter().any(|(space, _)| *space == entry.space));
    assert!(charges.count() <= 1);
}

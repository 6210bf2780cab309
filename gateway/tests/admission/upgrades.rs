//! A gateway of an earlier release, while the cluster uses later rules.

use serde_json::json;

use crate::api::schemas::Schemas;
use crate::cluster::{Cluster, eventually};
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }\n";

async fn is_unreadable(entry: &RunningGateway) -> bool {
    entry.get("/metrics", &[]).await.text.contains("\nholdfast_gateway_plan_unreadable 1\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_that_cannot_read_the_plan_in_force_goes_on_by_an_earlier_one() {
    let first = plan("", TOKENS);
    let world = World::new(&first).await;
    let old = world.gateway("old", |config| config.rules_version = 1).await;
    assert_eq!(old.chat("acme", json!({"max_tokens": 9})).await.status, 200);
    assert!(!is_unreadable(&old).await);

    // A new cluster has the newest rules in force, so it accepts the plan.
    let newer = format!("{first}statements_kept: 1h\n");
    world.ledger.publish_plan(&newer, None, false, "test").await.unwrap();
    eventually("the gateway says so", async || is_unreadable(&old).await.then_some(())).await;
    assert_eq!(
        old.chat("acme", json!({"max_tokens": 9})).await.status,
        200,
        "the gateway keeps its earlier plan"
    );
    let restarted = world.gateway("restarted", |config| config.rules_version = 1).await;
    assert_eq!(restarted.chat("acme", json!({"max_tokens": 9})).await.status, 200);
    assert!(is_unreadable(&restarted).await);

    let known = world.ledger.upgrade_status().await.unwrap().gateways;
    let known: Vec<_> = known.iter().map(|gateway| (gateway.name.as_str(), gateway.supports)).collect();
    assert_eq!(known, [("old", 1), ("restarted", 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_see_why_there_are_no_models_and_refusals_yet() {
    let cluster = Cluster::found(1, |node| node.rules_version = 4);
    let world = World::with(cluster, &plan("", TOKENS)).await;
    let entry = world.gateway("a", |_| {}).await;
    let schemas = Schemas::of(&entry).await;
    for by in ["models", "refusals"] {
        let usage = entry.get(&format!("/api/usage?by={by}"), &[]).await.document();
        schemas.check("Usage", &usage);
        assert_eq!(usage["lines"], json!([]));
        let note = usage["note"].as_str().unwrap();
        assert!(note.contains("rules version 4; `holdfast upgrade finish`"), "{note}");
    }
}

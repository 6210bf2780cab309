//! Before rules version 15, a request waits for a quota after its admission, and keeps its holds meanwhile.

use holdfast_proto::ledger::rules::MODEL_NAMES;
use serde_json::json;

use super::lines::{ACME, CALLS, ONE_SLOT, ONE_SLOT_WITH_LINE, PendingChat, occupy, quota, until_waiting};
use super::providers::name_upstreams;
use crate::cluster::Cluster;
use crate::record::rows;
use crate::world::{World, plan};

async fn start_world(limits: &str) -> World {
    World::with(Cluster::found(1, |node| node.rules_version = MODEL_NAMES - 1), &plan("", limits)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn admitted_requests_wait_at_one_provider_and_take_the_one_that_is_free_first() {
    for freed in ["a", "b"] {
        let world = start_world(&(quota("a", ONE_SLOT_WITH_LINE) + &quota("b", ONE_SLOT) + CALLS)).await;
        let gateway = world.gateway("a", |config| name_upstreams(config, &["a", "b"])).await;
        let mut running =
            vec![("a", occupy(&gateway, "large").await), ("b", occupy(&gateway, "large").await)];
        let chats =
            Vec::from_iter((0..4).map(|_| PendingChat::send(&gateway, &[ACME], json!({"max_tokens": 1}))));
        until_waiting(&world, "a", 4).await;
        assert_eq!(world.line("acme", None, "calls").await.held, 4);

        running.retain(|(upstream, _)| *upstream != freed);
        for chat in chats {
            chat.expect_status(200).await;
        }
        rows(&gateway, &format!("tenant=acme&upstream={freed}&status=200"), 4).await;
        assert_eq!(world.used("acme", "calls").await, 4);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_runs_out_costs_nothing() {
    let world = start_world(&(quota("a", ONE_SLOT_WITH_LINE) + CALLS)).await;
    let gateway = world.gateway("a", |config| name_upstreams(config, &["a"])).await;
    let _running = occupy(&gateway, "large").await;
    let chat = PendingChat::send(&gateway, &[ACME, ("x-holdfast-wait-ms", "300")], json!({}));
    assert_eq!(chat.expect_status(503).await.document()["error"]["code"], "upstream_busy");
    assert_eq!(world.used("acme", "calls").await, 0);
}

//! A request that waits for a quota holds nothing, and may stand at several upstreams.

use serde_json::json;

use super::guide::NO_WAIT;
use super::lines::{
    ACME, CALLS, ONE_SLOT, ONE_SLOT_WITH_LINE, PendingChat, count_open, occupy, quota, set_upstreams,
    until_waiting,
};
use super::providers::name_upstreams;
use crate::record::rows;
use crate::world::{World, plan};

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_waits_for_a_quota_leaves_the_slots_of_its_team_free_and_loses_no_request() {
    let cap = "  cap: { scope: tenant, unit: slots, concurrency: { limit: 6 } }\n";
    let world = World::new(&plan("", &(quota("a", ONE_SLOT_WITH_LINE) + cap + CALLS))).await;
    let gateway =
        world.gateway("a", |config| set_upstreams(config, &[("a", &["large"]), ("b", &["small"])])).await;
    let running = occupy(&gateway, "large").await;
    let job = Vec::from_iter(
        (0..12).map(|_| PendingChat::send(&gateway, &[ACME, ("x-user", "job")], json!({"max_tokens": 1}))),
    );
    until_waiting(&world, "a", 12).await;
    assert_eq!(count_open(&world).await, 0);

    let colleague = gateway.chat("acme/bo", json!({"model": "small", "max_tokens": 1})).await;
    assert_eq!(colleague.status, 200, "{}", colleague.text);
    drop(running);
    for chat in job {
        chat.expect_status(200).await;
    }
    assert_eq!(world.used("acme", "calls").await, 13);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_takes_the_upstream_that_is_free_first() {
    for (rule_of_a, rule_of_b, freed) in [
        (ONE_SLOT_WITH_LINE, ONE_SLOT_WITH_LINE, "a"),
        (ONE_SLOT_WITH_LINE, ONE_SLOT_WITH_LINE, "b"),
        (ONE_SLOT, ONE_SLOT_WITH_LINE, "a"),
        (ONE_SLOT_WITH_LINE, ONE_SLOT, "b"),
    ] {
        let world = World::new(&plan("", &(quota("a", rule_of_a) + &quota("b", rule_of_b) + CALLS))).await;
        let gateway = world.gateway("a", |config| name_upstreams(config, &["a", "b"])).await;
        let mut running =
            vec![("a", occupy(&gateway, "large").await), ("b", occupy(&gateway, "large").await)];
        let chat = PendingChat::send(&gateway, &[ACME], json!({"max_tokens": 1}));
        for (upstream, rule) in [("a", rule_of_a), ("b", rule_of_b)] {
            if rule == ONE_SLOT_WITH_LINE {
                until_waiting(&world, upstream, 1).await;
            }
        }
        assert_eq!(count_open(&world).await, 0);

        running.retain(|(upstream, _)| *upstream != freed);
        chat.expect_status(200).await;
        assert_eq!(rows(&gateway, "tenant=acme&kind=settlement", 1).await[0]["upstream"], freed);
        assert_eq!(world.used("acme", "calls").await, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_waits_for_its_first_model_if_the_budget_of_its_second_is_spent() {
    let spent = "  spent: { scope: tenant, unit: requests, match: { model: small }, period: { limit: 0, every: lifetime } }\n";
    let world = World::new(&plan("", &(quota("a", ONE_SLOT_WITH_LINE) + spent))).await;
    let gateway = world
        .gateway("a", |config| {
            set_upstreams(config, &[("a", &["large"]), ("b", &["small"])]);
            for upstream in &mut config.upstreams {
                upstream.aliases.insert("smart".into(), upstream.models[0].clone());
            }
        })
        .await;
    let running = occupy(&gateway, "large").await;
    let smart = json!({"model": "smart", "max_tokens": 1});
    let chat = PendingChat::send(&gateway, &[ACME], smart.clone());
    until_waiting(&world, "a", 1).await;

    let refused = PendingChat::send(&gateway, &[ACME, NO_WAIT], smart).expect_status(503).await;
    assert_eq!(refused.document()["error"]["code"], "upstream_busy");
    drop(running);
    chat.expect_status(200).await;
    assert_eq!(Vec::from_iter(world.seen.requests().into_iter().map(|seen| seen.model)), ["large", "large"]);
}

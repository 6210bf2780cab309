//! A reserve that names its next attempt at an upstream: who may send it, and what the node answers.

use holdfast_ledger::rules::RULES_FLOOR;
use holdfast_proto::{ErrorReason, v1};

use crate::client::{Ledger, assert_invalid, id, reserve};
use crate::other_names::{APP, GATEWAY, found_with_plan, send_as_gateway, signed};

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: all, match: { route: '*' } }
limits:
  budget: { scope: tenant, unit: tokens, period: { limit: 1000000, every: lifetime } }
  local: { scope: global, match: { upstream: local }, unit: slots, concurrency: { limit: 1 }, wait_max: 1m }
";

fn ask_for(upstream: &str) -> v1::ReserveRequest {
    let attempt = v1::UpstreamAttempt {
        upstream: upstream.into(),
        route: "all".into(),
        tokens: 10,
        ..Default::default()
    };
    let options = v1::ReserveOptions { wait_ms: 60_000, next_attempt: Some(attempt), ..Default::default() };
    v1::ReserveRequest { options: Some(options), ..reserve(&id(), "acme", 10) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateways_reserve_waits_for_the_quota_of_its_next_attempt() {
    let cluster = found_with_plan(RULES_FLOOR, PLAN).await;
    let admitted = send_as_gateway(&cluster, GATEWAY, ask_for("local")).await.unwrap();
    let mut attempt = reserve(&id(), "acme", 10);
    attempt.request.as_mut().unwrap().route = "all".into();
    attempt.options = Some(v1::ReserveOptions {
        upstream: Some("local".into()),
        place: Some(admitted.id),
        ..Default::default()
    });
    send_as_gateway(&cluster, GATEWAY, attempt).await.unwrap();

    let ask = ask_for("local");
    let refused = send_as_gateway(&cluster, GATEWAY, ask.clone()).await.unwrap_err();
    assert!(refused.is_by_quota(), "{refused}");
    assert_eq!(refused.waiting().unwrap().place.to_string(), ask.id);
    assert_eq!(refused.facts.rejection.as_ref().unwrap().limit.to_string(), "local");
    send_as_gateway(&cluster, GATEWAY, ask_for("without-quota")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenants_key_cannot_name_a_next_attempt() {
    let cluster = found_with_plan(RULES_FLOOR, PLAN).await;
    let mut ledger = Ledger::new(cluster.channel(0));
    assert_invalid(ledger.reserve(signed(APP, ask_for("local"))).await, "next_attempt");
    let refused = send_as_gateway(&cluster, APP, ask_for("local")).await.unwrap_err();
    assert!(refused.reason == ErrorReason::Invalid && refused.message.contains("next_attempt"), "{refused}");

    // Nothing was set aside for the refused reserves.
    send_as_gateway(&cluster, GATEWAY, ask_for("local")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_name_in_a_next_attempt_is_invalid() {
    let cluster = found_with_plan(RULES_FLOOR, PLAN).await;
    let mut ledger = Ledger::new(cluster.channel(0));
    assert_invalid(ledger.reserve(signed(GATEWAY, ask_for(""))).await, "options.next_attempt.upstream");
}

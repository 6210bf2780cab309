//! Requests that the ledger admits and starts in one step.

use crate::cluster::eventually;
use crate::envoy::client::{EnvoyClient, is_undecided};
use crate::relay::{Relay, Way};
use crate::world::plan;

const LIMIT: &str = "  calls: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_request_whose_admission_comes_too_late_costs_nothing() {
    let (world, relay) = Relay::world(&plan("", LIMIT)).await;
    let envoy = EnvoyClient::new(&world, |config| {
        (config.endpoints, config.envoy.deadline_ms) = (vec![relay.address.clone()], 1_500);
    })
    .await;
    relay.delay(Way::Answers);
    assert!(is_undecided(&envoy.ask(&[&[("tenant", "acme")]], 3).await.unwrap()));
    relay.resume();
    let is_empty = async || (envoy.metric("holdfast_gateway_journal_operations").await == 0).then_some(());
    eventually("the journal is empty", is_empty).await;
    assert_eq!(world.used("acme", "calls").await, 0);
}

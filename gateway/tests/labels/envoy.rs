//! Entries of Envoy's descriptors as labels.

use holdfast_gateway::GatewayConfig;

use super::{LABELS, Pairs, strict_plan, taken, usual_plan};
use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, problem, told};
use crate::envoy::reports::count_tokens;
use crate::world::{World, plan};

/// The plan of the guide.
const UNRELATED: &str = include_str!("../../../scripts/clients.d/ratelimit/unrelated-keys.yaml");

/// Asserts that Envoy's request is refused as invalid, with this text in its message.
async fn assert_invalid(envoy: &EnvoyClient, entries: Pairs<'_>, text: &str) {
    let answer = envoy.ask(&[&[("tenant", "acme")], entries], 1).await.unwrap();
    let problem = problem(&answer);
    assert_eq!(
        (answer.overall_code(), problem["code"].as_str()),
        (Code::OverLimit, Some("invalid_request")),
        "{problem}"
    );
    assert!(problem["detail"].as_str().unwrap().contains(text), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_descriptor_keys_have_their_own_limits_and_statuses() {
    // Nothing refills while the test runs.
    let world = World::new(&UNRELATED.replace("per: 60s", "per: 24h")).await;
    let envoy = EnvoyClient::new(&world, |config| config.envoy.default_tenant = "edge".into()).await;
    let ask = async |address, client| {
        let (address, login) = (("remote_address", address), ("header_match", "login"));
        let descriptors: [Pairs<'_>; 4] =
            [&[address], &[login, address], &[("path", "/login")], &[("client", client)]];
        envoy.ask(&descriptors, 1).await.unwrap()
    };
    let (ok, over) = (Code::Ok, Code::OverLimit);
    let first = ask("10.0.0.1", "app").await;
    assert_eq!(told(&first), [(ok, "address", 99), (ok, "logins", 4), (ok, "path", 999), (ok, "client", 19)]);
    for _ in 0..4 {
        assert_eq!(ask("10.0.0.1", "app").await.overall_code(), ok);
    }
    let refused = ask("10.0.0.1", "app").await;
    assert_eq!(refused.overall_code(), over);
    assert_eq!(
        told(&refused),
        [(ok, "address", 95), (over, "logins", 0), (ok, "path", 995), (ok, "client", 15)]
    );
    let other = ask("10.0.0.2", "app").await;
    assert_eq!(told(&other), [(ok, "address", 99), (ok, "logins", 4), (ok, "path", 994), (ok, "client", 14)]);

    // A request with only one of the keys.
    assert_eq!(told(&envoy.ask(&[&[("client", "app")]], 14).await.unwrap()), [(ok, "client", 0)]);
    let twice = ask("10.0.0.1", "app").await;
    assert_eq!(
        told(&twice),
        [(ok, "address", 95), (over, "logins", 0), (ok, "path", 994), (over, "client", 0)]
    );
    assert_eq!(
        told(&envoy.ask(&[&[("remote_address", "10.0.0.1")], &[("other", "x")]], 1).await.unwrap()),
        [(ok, "address", 94), (ok, "", u32::MAX)]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn envoy_states_labels_of_credentials_only_if_it_is_configured_to() {
    let world = World::new(&usual_plan("")).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    assert_invalid(&envoy, &[("key", "k")], "only with envoy.credential_labels").await;
    assert_invalid(&envoy, &[("project", "atlas")], "only with envoy.credential_labels").await;
    assert_invalid(&envoy, &[("run", "a"), ("run", "b")], "two different values").await;
    assert_invalid(&envoy, &[("run", "{a}")], "the value of the label run").await;
    envoy.stop().await;

    let envoy = EnvoyClient::new(&world, |config| config.envoy.credential_labels = true).await;
    assert_invalid(&envoy, &[("department", "sales")], "comes from the tenant").await;
    let answer =
        envoy.ask(&[&[("tenant", "acme")], &[("key", "k")], &[("tenant", "acme"), ("run", "r1")]], 1).await;
    assert_eq!(told(&answer.unwrap()), [(Code::Ok, "team", 99), (Code::Ok, "key", 69), (Code::Ok, "run", 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_without_labels_ignores_other_entries() {
    let limits = "  team: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n";
    let world = World::new(&plan("", limits)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let answer = envoy.ask(&[&[("tenant", "acme"), ("key", "a"), ("key", "{b}"), ("run", "")]], 1).await;
    assert_eq!(told(&answer.unwrap()), [(Code::Ok, "team", 99)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_required_label_is_required_without_the_ledger_too() {
    let mut world = World::new(&strict_plan("    on_unavailable: open\n")).await;
    let envoy = EnvoyClient::new(&world, |config| config.envoy.deadline_ms = 2_000).await;
    assert_invalid(&envoy, &[], "the label cost-centre is required").await;
    world.cluster.stop(0);
    assert_invalid(&envoy, &[], "the label cost-centre is required").await;
    let complete = envoy.ask(&[&[("tenant", "acme"), ("cost-centre", "cc-1")]], 1).await.unwrap();
    assert_eq!(complete.overall_code(), Code::Ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_keeps_its_labels_over_a_restart_as_far_as_the_plan_has_them() {
    let limits = "  run: { scope: tenant+run, unit: tokens, period: { limit: 1000, every: lifetime } }
  key: { scope: tenant+key, unit: tokens, period: { limit: 1000, every: lifetime } }\n";
    let later = plan("", limits) + LABELS;
    let mut world = World::new(&later.replace("labels:\n", "labels:\n  topic: { from: caller }\n")).await;
    let configure = |config: &mut GatewayConfig| {
        count_tokens(config);
        (config.envoy.credential_labels, config.envoy.deadline_ms) = (true, 2_000);
    };
    let envoy = EnvoyClient::new(&world, configure).await;
    world.cluster.stop(0);
    let entries = [("tenant", "acme"), ("usage", "tokens"), ("run", "r1"), ("key", "k")];
    envoy.count(&[&entries], 300).await;
    envoy.count(&[&[("topic", "cats")], &entries], 40).await;
    envoy.stop().await;

    world.cluster.start(0);
    eventually("the plan is changed", async || {
        world.ledger.publish_plan(&later, None, false, "test").await.ok()
    })
    .await;
    let envoy = EnvoyClient::new(&world, configure).await;
    eventually("both reports are booked", async || {
        (taken(&world, "run", &[("run", "r1")]).await == 340).then_some(())
    })
    .await;
    assert_eq!(taken(&world, "key", &[("key", "k")]).await, 340);
    assert_eq!(envoy.metric("holdfast_gateway_envoy_lost_total").await, 0);
}

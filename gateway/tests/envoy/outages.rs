//! Requests while the ledger or the gateway fails.

use futures_util::future::join_all;
use holdfast_gateway::GatewayConfig;
use tonic::Code as Grpc;

use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, Said, header, is_undecided, problem, told};
use crate::envoy::reports::count_tokens;
use crate::world::{World, plan};

const LIMITS: &str =
    "  tenant: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }\n";
const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: lifetime } }\n";
/// An open route, one whose limits are only tried, and a closed one for all other requests.
const ROUTES: &str = "schema: admissionBudget.v1
routes:
  - { name: open, on_unavailable: open }
  - { name: tried, rollout: shadow }
  - { name: all, match: { route: \"*\" } }
";
/// Longer than any test takes.
const LONG_HOLD: &str = "    hold_ttl: 1h\n";
const ACME: &[Said<'_>] = &[&[("tenant", "acme")]];

/// Envoy takes an error for permission, so a closed route must refuse. No limit has refused, and the caller is told so.
#[tokio::test(flavor = "multi_thread")]
async fn a_closed_route_refuses_without_the_ledger() {
    let mut world = World::new(&format!("{ROUTES}limits:\n{LIMITS}{TOKENS}")).await;
    let adjust = |config: &mut GatewayConfig| {
        count_tokens(config);
        config.envoy.deadline_ms = 500;
    };
    let envoy = EnvoyClient::new(&world, adjust).await;
    let with_errors = EnvoyClient::new(&world, |config| {
        adjust(config);
        (config.name, config.data_dir) = ("b".into(), config.data_dir.with_file_name("b"));
        config.envoy.error_if_unavailable = true;
    })
    .await;
    world.cluster.stop(0);
    for _ in 0..10 {
        let refused = envoy.ask(ACME, 1).await.unwrap();
        assert!(is_undecided(&refused));
        assert_eq!(told(&refused), [(Code::Unknown, "", 0)]);
        assert_eq!(
            (problem(&refused)["status"].as_u64(), header(&refused, "retry-after")),
            (Some(503), Some("1"))
        );
        assert_eq!(header(&refused, "x-ratelimit-remaining-requests"), None);
        assert_eq!(with_errors.ask(ACME, 1).await.unwrap_err().code(), Grpc::Unavailable);
    }
    for route in ["open", "tried"] {
        let passed = envoy.ask(&[&[("tenant", "acme"), ("route", route)]], 1).await.unwrap();
        assert_eq!(told(&passed), [(Code::Ok, "", u32::MAX)], "{route}");
    }
    assert_eq!(envoy.metric("holdfast_gateway_uncounted_total").await, 1);

    // What was used before is booked later, also by the next start of the gateway.
    envoy.count(&[&[("tenant", "acme"), ("usage", "tokens")]], 70).await;
    envoy.stop().await;
    world.cluster.start(0);
    eventually("the ledger is asked again", async || with_errors.ask(ACME, 1).await.ok()).await;
    let envoy = EnvoyClient::new(&world, adjust).await;
    eventually("the report is charged", async || {
        (world.line("acme", None, "tokens").await.used == 70).then_some(())
    })
    .await;
    assert_eq!(envoy.metric("holdfast_gateway_envoy_lost_total").await, 0);
    world.audit().await;
}

/// Envoy was told by then that nobody has decided.
#[tokio::test(flavor = "multi_thread")]
async fn an_admission_that_comes_too_late_is_given_back() {
    let world = World::new(&plan(LONG_HOLD, LIMITS)).await;
    let hurried = EnvoyClient::start(&world, |config| config.envoy.deadline_ms = 5).await;
    hurried.until_healthy().await;
    let mut admitted = 0;
    // A few concurrent requests are usually answered in time, many are not.
    for at_once in 1..=20 {
        let answers = join_all((0..at_once).map(|_| hurried.ask(ACME, 1))).await;
        for answer in answers.into_iter().map(Result::unwrap) {
            let is_admitted = answer.overall_code() == Code::Ok;
            assert!(is_admitted || is_undecided(&answer), "{answer:?}");
            admitted += u64::from(is_admitted);
        }
    }
    hurried.stop().await;
    assert_eq!(world.used("acme", "tenant").await, admitted);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_let_through_is_booked_before_the_gateway_ends() {
    let world = World::new(&plan(LONG_HOLD, LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let answers = join_all((0..50).map(|_| envoy.ask(ACME, 1))).await;
    assert!(
        answers.iter().all(|answer| answer.as_ref().is_ok_and(|answer| answer.overall_code() == Code::Ok))
    );
    envoy.stop().await;
    let line = world.line("acme", None, "tenant").await;
    assert_eq!((line.used, line.held), (50, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_let_through_is_booked_when_the_ledger_is_back() {
    let mut world = World::new(&plan(LONG_HOLD, LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let answers = join_all((0..50).map(|_| envoy.ask(ACME, 1))).await;
    // By now some are settled, some are started, and some are only held.
    world.cluster.stop(0);
    assert!(answers.iter().all(Result::is_ok));
    world.cluster.start(0);
    world.cluster.leader().await;
    eventually("all are booked", async || {
        let line = world.ledger.quota("acme", None).await.ok()?.lines.pop()?;
        (line.used == 50 && line.held == 0).then_some(())
    })
    .await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn envoy_does_not_wait_for_members_that_refuse_connections() {
    let mut world = World::new(&format!("{ROUTES}limits:\n{LIMITS}")).await;
    let envoy = EnvoyClient::new(&world, |config| config.envoy.deadline_ms = 60_000).await;
    world.cluster.stop(0);
    let asked = envoy.ask(&[&[("tenant", "acme"), ("route", "open")]], 1);
    let answer =
        tokio::time::timeout(crate::cluster::TIMEOUT / 2, asked).await.expect("it waits for its deadline");
    assert_eq!(answer.unwrap().overall_code(), Code::Ok);
}

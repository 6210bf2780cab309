//! Questions that count nothing, and usage that Envoy reports after an answer.

use holdfast_gateway::{EnvoyCount, EnvoyUnit, GatewayConfig};

use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, Said, request, told};
use crate::world::{World, plan};

const LIMITS: &str = "  all: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n";
const ACME: &[Said<'_>] = &[&[("tenant", "acme")]];

/// Descriptors with `usage = tokens` count tokens.
pub fn count_tokens(config: &mut GatewayConfig) {
    let (key, value) = ("usage".into(), "tokens".into());
    config.envoy.counts = vec![EnvoyCount { key, value, unit: EnvoyUnit::Tokens, reported: true }];
}

/// Used and debt after each report.
#[tokio::test(flavor = "multi_thread")]
async fn a_report_is_always_booked() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let mut question = request(ACME, 0);
    question.descriptors[0].hits_addend = Some(0);
    for _ in 0..3 {
        let answer = envoy.send(question.clone()).await.unwrap();
        assert_eq!(told(&answer), [(Code::Ok, "all", 100)]);
        assert_eq!(world.used("acme", "all").await, 0);
    }
    assert_eq!(envoy.count(ACME, 500).await, Code::Ok);
    assert_eq!(world.used("acme", "all").await, 500);
    assert_eq!(world.line("acme", None, "all").await.debt, 400);
    assert_eq!(envoy.ask(ACME, 1).await.unwrap().overall_code(), Code::OverLimit);
    assert_eq!(envoy.send(question).await.unwrap().overall_code(), Code::OverLimit);
    // A request that was admitted before reports while the tenant is in debt.
    assert_eq!(envoy.count(ACME, 50).await, Code::OverLimit);
    eventually("the report is charged", async || {
        let line = world.line("acme", None, "all").await;
        ((line.used, line.debt) == (550, 450)).then_some(())
    })
    .await;
    assert_eq!(envoy.metric("holdfast_gateway_envoy_lost_total").await, 0);
    world.audit().await;
}

/// A number without an earlier question belongs to a request that has not run yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_request_is_not_charged() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    assert_eq!(envoy.count(ACME, 101).await, Code::OverLimit);
    assert_eq!(world.used("acme", "all").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_report_is_booked_once() {
    let limits = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }\n";
    let world = World::new(&plan("", limits)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let report = async |id: &str, tokens| {
        envoy.count(&[&[("tenant", "acme"), ("usage", "tokens"), ("request_id", id)]], tokens).await
    };
    for _ in 0..3 {
        assert_eq!(report("a", 60).await, Code::Ok);
    }
    assert_eq!(world.used("acme", "tokens").await, 60);
    assert_eq!(report("b", 60).await, Code::Ok);
    assert_eq!(world.used("acme", "tokens").await, 120);
    // Reports without an id are different reports.
    for id in ["", "", "c", "c", "c"] {
        assert_eq!(report(id, 60).await, Code::OverLimit);
    }
    // Nothing is left to be charged after that.
    envoy.stop().await;
    assert_eq!(world.used("acme", "tokens").await, 300);
    // What operators see is the same.
    eventually("the traffic is reported", async || {
        let hours = world.ledger.traffic(0, Some("acme")).await.ok()?.hours;
        let tokens: u64 = hours.iter().flat_map(|hour| &hour.answered).map(|row| row.tokens).sum();
        (tokens == 300).then_some(())
    })
    .await;
}

/// The gateway before a model counts requests, and reports tokens when the model has answered.
#[tokio::test(flavor = "multi_thread")]
async fn token_limits_hold() {
    let limits = "  requests: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n\
                  \x20 tokens: { scope: user, unit: tokens, period: { limit: 1000, every: lifetime } }\n";
    let world = World::new(&plan("", limits)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let tokens: &[_] = &[("tenant", "acme"), ("user", "ada"), ("usage", "tokens")];
    let ask = async || {
        let mut request = request(&[&[("tenant", "acme")], tokens], 0);
        request.descriptors[1].hits_addend = Some(0);
        envoy.send(request).await.unwrap()
    };
    let used = async || {
        let requests = world.used("acme", "requests").await;
        (requests, world.line("acme", Some("ada"), "tokens").await.used)
    };
    assert_eq!(told(&ask().await), [(Code::Ok, "requests", 99), (Code::Ok, "tokens", 1000)]);
    assert_eq!(envoy.count(&[tokens], 900).await, Code::Ok);
    assert_eq!(used().await, (1, 900));
    assert_eq!(told(&ask().await), [(Code::Ok, "requests", 98), (Code::Ok, "tokens", 100)]);
    assert_eq!(envoy.count(&[tokens], 300).await, Code::Ok);
    assert_eq!(used().await, (2, 1200));
    assert_eq!(told(&ask().await), [(Code::Ok, "requests", 98), (Code::OverLimit, "tokens", 0)]);
    // The limits of money and requests are not charged with tokens.
    assert_eq!(used().await, (2, 1200));
    world.audit().await;
}

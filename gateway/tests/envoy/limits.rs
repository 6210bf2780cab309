//! Descriptors, and the statuses for them.

use holdfast_client::{Request, Unit as Counted};
use serde_json::{Value, json};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, Unit, header, request, told};
use crate::world::{World, plan};

/// These buckets refill too slowly to matter during a test.
const LIMITS: &str = "  tenant: { scope: tenant, unit: requests, bucket: { amount: 100, per: 24h } }\n\
                      \x20 user: { scope: user, unit: requests, bucket: { amount: 5, per: 24h } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn each_descriptor_is_told_where_it_stands() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let ada: &[_] = &[("tenant", "acme"), ("user", "ada"), ("remote_address", "10.0.0.1")];
    let answer = envoy.ask(&[ada, &[("tenant", "acme")]], 0).await.unwrap();
    assert_eq!(answer.overall_code(), Code::Ok);
    assert_eq!(told(&answer), [(Code::Ok, "user", 4), (Code::Ok, "tenant", 99)]);
    let limit = answer.statuses[0].current_limit.as_ref().unwrap();
    assert_eq!((limit.requests_per_unit, limit.unit()), (5, Unit::Day));
    assert!(answer.statuses[0].duration_until_reset.as_ref().unwrap().seconds > 0);
    assert_eq!(header(&answer, "x-ratelimit-remaining-requests"), Some("4"));
    assert_eq!(header(&answer, "x-quota-tier"), Some("NORMAL"));
    assert_eq!(world.used("acme", "tenant").await, 1);
    // This tenant has no record, so it gets the defaults of the plan.
    let answer = envoy.ask(&[&[("tenant", "newcomer")]], 1).await.unwrap();
    assert_eq!(told(&answer), [(Code::Ok, "tenant", 99)]);
    // Callers choose the length of their headers. 6 MB of them, in many descriptors with repeated keys, are one request.
    let long = "x".repeat(60_000);
    let crowd: &[_] = &[("tenant", "crowd"), ("tenant", "crowd"), ("header", long.as_str())];
    let answer = envoy.ask(&[crowd; 100], 1).await.unwrap();
    assert_eq!(told(&answer), [(Code::Ok, "tenant", 99); 100]);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_descriptors_are_one_reservation() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let ask = async |user: &str| {
        envoy.ask(&[&[("tenant", "acme")], &[("tenant", "acme"), ("user", user)]], 1).await.unwrap()
    };
    for left in (0..5).rev() {
        assert_eq!(told(&ask("ada").await)[1], (Code::Ok, "user", left));
    }
    // The gateway settles after it has answered. While a request is still held, a refusal advises only a short wait.
    assert_eq!(world.used("acme", "tenant").await, 5);
    let refused = ask("ada").await;
    assert_eq!(refused.overall_code(), Code::OverLimit);
    assert_eq!(told(&refused), [(Code::Ok, "tenant", 95), (Code::OverLimit, "user", 0)]);
    assert!(header(&refused, "retry-after").unwrap().parse::<u64>().unwrap() > 3_600);
    assert_eq!(header(&refused, "content-type"), Some("application/problem+json"));
    let body: Value = serde_json::from_slice(&refused.raw_body).unwrap();
    assert_eq!((&body["code"], &body["limit"]), (&json!("rate_limit_exceeded"), &json!("user")));
    // The tenant is not charged for the refused request, and another user is not affected.
    assert_eq!(world.used("acme", "tenant").await, 5);
    assert_eq!(told(&ask("bob").await), [(Code::Ok, "tenant", 94), (Code::Ok, "user", 4)]);
}

/// The sources of the number of hits.
#[tokio::test(flavor = "multi_thread")]
async fn ten_hits_count_ten_however_they_come() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    for hits in [1, 2, 0, 2] {
        assert_eq!(envoy.ask(&[&[("tenant", "acme")]], hits).await.unwrap().overall_code(), Code::Ok);
    }
    let mut own = request(&[&[("tenant", "acme")], &[("route", "search")]], 1);
    own.descriptors[1].hits_addend = Some(4);
    assert_eq!(told(&envoy.send(own).await.unwrap())[0], (Code::Ok, "tenant", 90));
    assert_eq!(world.used("acme", "tenant").await, 10);
}

/// Envoy and the client crate share one limit.
#[tokio::test(flavor = "multi_thread")]
async fn what_others_hold_is_not_there_for_envoy() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let held =
        world.ledger.reserve(Request::new("acme", "batch").amount(Counted::Requests, 80)).await.unwrap();
    let refused = envoy.ask(&[&[("tenant", "acme")]], 30).await.unwrap();
    assert_eq!(told(&refused), [(Code::OverLimit, "tenant", 20)]);
    assert_eq!(envoy.ask(&[&[("tenant", "acme")]], 20).await.unwrap().overall_code(), Code::Ok);
    drop(held);
}

/// The protocol has only 32 bits, the ledger has 64.
#[tokio::test(flavor = "multi_thread")]
async fn large_amounts_saturate() {
    let large = "  all: { scope: tenant, unit: requests, period: { limit: 30_000_000_000, every: month } }\n";
    let world = World::new(&plan("", large)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    let mut many = request(&[&[("tenant", "acme")]], 1);
    many.descriptors[0].hits_addend = Some(5_000_000_000);
    let answer = envoy.send(many).await.unwrap();
    assert_eq!(told(&answer), [(Code::Ok, "all", u32::MAX)]);
    assert_eq!(answer.statuses[0].current_limit.as_ref().unwrap().requests_per_unit, u32::MAX);
    assert_eq!(header(&answer, "x-ratelimit-remaining-requests"), Some("25000000000"));
    assert_eq!(world.used("acme", "all").await, 5_000_000_000);
    assert_eq!(world.line("acme", None, "all").await.remaining, Some(25_000_000_000));
}

/// Ids of identity providers and paths are names.
#[tokio::test(flavor = "multi_thread")]
async fn every_name_is_counted() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |config| config.envoy.route = "path".into()).await;
    let path = ("path", "/api/v1/items");
    for user in ["auth0|5f7c", "_ada", "-x", "Zoë \"元\", a=b"] {
        for left in [4, 3] {
            let answer = envoy.ask(&[&[("tenant", "acme"), ("user", user), path]], 1).await.unwrap();
            assert_eq!(told(&answer), [(Code::Ok, "user", left)], "{user}");
        }
        assert_eq!(world.line("acme", Some(user), "user").await.remaining, Some(3));
    }
    assert_eq!(world.used("acme", "tenant").await, 8);
    world.audit().await;
}

/// Such a request cannot be counted. With an error, Envoy would let it through.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_name_is_refused() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    for user in ["a\nb", " a", "{}", "", "x".repeat(257).as_str()] {
        let refused = envoy.ask(&[&[("tenant", "acme"), ("user", user)]], 1).await.unwrap();
        assert_eq!(told(&refused), [(Code::OverLimit, "", 0)]);
        assert_eq!(refused.overall_code(), Code::OverLimit);
        let body: Value = serde_json::from_slice(&refused.raw_body).unwrap();
        assert_eq!(body["code"], json!("invalid_request"));
        assert!(body["detail"].as_str().unwrap().contains("the value of the key \"user\""), "{body}");
    }
    assert_eq!(world.used("acme", "tenant").await, 0);
}

/// Envoy takes an error for permission, so nobody gets one for a wrong request.
#[tokio::test(flavor = "multi_thread")]
async fn what_names_nobody_is_refused() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |config| config.envoy.user = "person".into()).await;
    let long = "a".repeat(100_000);
    let mut not_text = request(&[&[("tenant", "acme"), ("person", "")]], 1);
    not_text.descriptors[0].entries[1].value = vec![0xff];
    let mut given_back = request(&[&[("tenant", "acme")]], 1);
    given_back.descriptors[0].is_negative_hits = true;
    for (wrong, reason, named) in [
        (request(&[], 1), "no_tenant", "\"tenant\""),
        (request(&[&[("person", "ada")]], 1), "no_tenant", "\"tenant\""),
        (
            request(&[&[("tenant", "acme"), ("person", "ada")], &[("person", "bob")]], 1),
            "two_values",
            "\"person\"",
        ),
        (request(&[&[("tenant", long.as_str())]], 1), "wrong_name", "\"tenant\""),
        (not_text, "wrong_name", "\"person\""),
        (given_back, "negative_hits", "is_negative_hits"),
    ] {
        let metric = format!("holdfast_gateway_envoy_invalid_total{{reason=\"{reason}\"}}");
        let (before, descriptors) = (envoy.metric(&metric).await, wrong.descriptors.len());
        let answer = envoy.send(wrong).await.unwrap();
        assert_eq!(
            (answer.overall_code(), answer.statuses.len()),
            (Code::OverLimit, descriptors),
            "{reason}"
        );
        let body: Value = serde_json::from_slice(&answer.raw_body).unwrap();
        assert_eq!(body["code"], "invalid_request");
        assert!(body["detail"].as_str().unwrap().contains(named), "{body}");
        assert_eq!(header(&answer, "x-should-retry"), Some("false"));
        assert_eq!(envoy.metric(&metric).await, before + 1, "{reason}");
    }
    assert_eq!(world.used("acme", "tenant").await, 0);
}

/// The ledger refuses a request that no route of the plan matches.
#[tokio::test(flavor = "multi_thread")]
async fn what_the_ledger_cannot_count_is_refused_or_allowed() {
    let one_route = format!("schema: admissionBudget.v1\nroutes:\n  - name: search\nlimits:\n{LIMITS}");
    let world = World::new(&one_route).await;
    let acme: &[_] = &[("tenant", "acme"), ("route", "search")];
    let elsewhere: &[_] = &[("tenant", "acme"), ("route", "elsewhere")];
    let envoy = EnvoyClient::new(&world, |_| {}).await;
    assert_eq!(envoy.ask(&[acme], 1).await.unwrap().overall_code(), Code::Ok);
    let refused = envoy.ask(&[elsewhere], 1).await.unwrap();
    assert_eq!(told(&refused), [(Code::OverLimit, "", 0)]);
    assert!(String::from_utf8(refused.raw_body).unwrap().contains("elsewhere"));
    envoy.stop().await;

    let envoy = EnvoyClient::new(&world, |config| config.envoy.allow_invalid = true).await;
    assert_eq!(told(&envoy.ask(&[elsewhere], 1).await.unwrap()), [(Code::Ok, "", u32::MAX)]);
    assert_eq!(envoy.ask(&[&[("user", "ada")]], 1).await.unwrap().overall_code(), Code::Ok);
    assert_eq!(envoy.metric("holdfast_gateway_envoy_invalid_total{reason=\"no_tenant\"}").await, 1);
    assert_eq!(world.used("acme", "tenant").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_is_not_healthy_without_a_plan_or_before_it_stops() {
    let mut world = World::new(&plan("", LIMITS)).await;
    world.cluster.stop(0);
    let envoy = EnvoyClient::start(&world, |_| {}).await;
    let health = async |service: &str| {
        let request = HealthCheckRequest { service: service.to_owned() };
        HealthClient::new(envoy.channel.clone()).check(request).await.unwrap().into_inner().status()
    };
    let services = ["", "envoy.service.ratelimit.v3.RateLimitService"];
    for service in services {
        assert_eq!(health(service).await, ServingStatus::NotServing, "{service:?}");
    }
    world.cluster.start(0);
    for service in services {
        eventually("the gateway is healthy", async || {
            (health(service).await == ServingStatus::Serving).then_some(())
        })
        .await;
    }
    envoy.readiness.withdraw();
    for service in services {
        eventually("the gateway announces its stop", async || {
            (health(service).await == ServingStatus::NotServing).then_some(())
        })
        .await;
    }
    assert_eq!(envoy.ask(&[&[("tenant", "acme")]], 1).await.unwrap().overall_code(), Code::Ok);
    envoy.stop().await;
}

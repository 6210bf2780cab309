//! The examples of docs/guides/capacity.md. The tests of rates and quotas take their plans from that page.

use holdfast_client::v1;
use holdfast_gateway::{Dialect, GatewayConfig};
use holdfast_review::Review;
use hyper::body::Incoming;
use serde_json::{Value, json};

use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

pub const PAGE: &str = include_str!("../../../docs/guides/capacity.md");

pub const NO_WAIT: (&str, &str) = ("x-holdfast-wait-ms", "0");

/// The lines of one limit.
pub fn example(id: &str) -> String {
    let (_, rest) = PAGE.split_once(&format!("\n  {id}:")).unwrap();
    let keys = rest.lines().skip(1).take_while(|line| line.starts_with("    "));
    keys.fold(format!("  {id}:\n"), |text, line| text + line + "\n")
}

/// A number of a limit's bucket.
pub fn read_number(limit: &str, key: &str) -> Option<u64> {
    let (_, rest) = limit.split_once(&format!("{key}: "))?;
    rest.split([',', ' ']).next()?.replace('_', "").parse().ok()
}

/// The limit with other contents of its bucket.
pub fn with_bucket(limit: &str, bucket: &str) -> String {
    let (before, rest) = limit.split_once("bucket: {").unwrap();
    format!("{before}bucket: {{ {bucket} }}{}", rest.split_once('}').unwrap().1)
}

/// An example whose bucket hardly refills, so that its level shows what was booked.
pub fn example_without_refill(id: &str) -> String {
    let limit = example(id);
    let burst = read_number(&limit, "burst").or(read_number(&limit, "amount")).unwrap();
    with_bucket(&limit, &format!("amount: 1, per: 1m, burst: {burst}"))
}

/// Compares with what such a bucket shows.
#[track_caller]
pub fn assert_booked(booked: u64, wanted: u64) {
    assert!((wanted.saturating_sub(2)..=wanted).contains(&booked), "{booked} are booked, not {wanted}");
}

/// Gives the only upstream a name, and both APIs.
pub fn name_upstream(name: &'static str) -> impl Fn(&mut GatewayConfig) {
    move |config| {
        config.upstream.name = name.into();
        config.upstream.dialect = Dialect::Both;
    }
}

/// Waits until a quota holds this amount. `None`: any amount.
pub async fn read_quota(world: &World, id: &str, held: Option<u64>) -> v1::QuotaLine {
    eventually("the quota holds the expected amount", async || {
        let lines = world.ledger.quota_global(&Default::default()).await.unwrap().lines;
        lines.into_iter().find(|line| line.limit_id == id && held.is_none_or(|held| line.held == held))
    })
    .await
}

/// A turn of a coding agent: a huge maximum, and a long prompt of which 97 % is cached. 1 500 tokens are new, and the answer has 20.
pub fn agent_turn() -> Value {
    let messages = json!([
        {"role": "user", "content": "fn main() {} ".repeat(12_000)},
        {"role": "assistant", "content": "Done."},
        {"role": "user", "content": "Go on."},
    ]);
    let orders =
        json!({"stand_in_prompt_tokens": 50_000, "stand_in_cached_tokens": 48_500, "stand_in_tokens": 20});
    json!({"model": "claude-sonnet-4-5", "max_tokens": 128_000, "messages": messages, "metadata": orders})
}

/// The same turn as a stream, which runs until it is dropped.
pub fn endless_agent_turn() -> Value {
    let mut turn = agent_turn();
    turn["stream"] = true.into();
    turn["metadata"]["stand_in_stall_after"] = 5.into();
    turn
}

/// Begins a turn of a user of `acme`, which must be admitted without a wait.
pub async fn begin_turn(gateway: &RunningGateway, user: u32, turn: &Value) -> hyper::Response<Incoming> {
    let user = format!("user-{user}");
    let headers = [("x-tenant", "acme"), ("x-user", user.as_str()), NO_WAIT];
    let response = gateway.send("POST", "/v1/messages", &headers, turn.to_string()).await;
    assert_eq!(response.status(), 200, "{user}");
    response
}

fn list_warnings(limits: &str) -> Vec<String> {
    let review = Review::of(&plan("    execution_max: { tokens: 2_000_000 }\n", limits)).unwrap();
    review
        .warnings(&holdfast_gateway::describe_for_review())
        .into_iter()
        .map(|warning| warning.path)
        .collect()
}

#[test]
fn the_examples_have_no_warning() {
    let ids = [
        "team-tokens",
        "shared-tokens",
        "openai-tokens",
        "azure-tokens",
        "azure-requests",
        "anthropic-tokens",
        "bedrock-tokens",
        "daily-requests",
        "local-slots",
    ];
    assert_eq!(list_warnings(&ids.map(example).concat()), [""; 0]);
}

#[test]
fn a_small_burst_is_warned_of_unless_the_provider_has_fixed_windows() {
    for (id, bucket, is_warned_of) in [
        ("anthropic-tokens", "amount: 2_000_000, per: 1m, burst: 200_000", true),
        ("anthropic-tokens", "amount: 2_000_000, per: 1m, burst: 1_000_000", false),
        ("openai-tokens", "amount: 300_000, per: 1m, burst: 200_000", true),
        ("openai-tokens", "amount: 30_000, per: 1m", false),
        ("azure-tokens", "amount: 300_000, per: 1m, burst: 30_000", false),
    ] {
        let warnings = Vec::from_iter(is_warned_of.then(|| format!("limits.{id}.bucket.burst")));
        assert_eq!(list_warnings(&with_bucket(&example(id), bucket)), warnings, "{id}: {bucket}");
    }
}

#[test]
fn limits_that_share_an_amount_and_count_differently_are_warned_of() {
    let rate = "  user-tokens: { scope: user, unit: tokens, bucket: { amount: 9_000, per: 1m } }\n";
    assert_eq!(list_warnings(&(example("team-tokens") + rate)), ["limits.user-tokens"]);
    assert_eq!(list_warnings(&(example("team-tokens") + &rate.replace("1m", "1h"))), [""; 0]);
    let quotas = example("anthropic-tokens") + &example("openai-tokens").replace("m: openai", "m: anthropic");
    assert_eq!(list_warnings(&quotas), ["limits.openai-tokens"]);
}

#[test]
fn each_example_is_for_one_quota_of_its_provider() {
    for (id, counted, other) in [
        ("anthropic-tokens", "claude-sonnet-4-6", "claude-sonnet-5"),
        ("bedrock-tokens", "us.anthropic.claude-sonnet-4-6", "global.anthropic.claude-sonnet-4-6"),
    ] {
        let plan = holdfast_proto::ledger::Plan::parse(&plan("", &example(id))).unwrap();
        let matches = &plan.limits[0].matches;
        assert!(matches.takes_model(counted) && !matches.takes_model(other), "{id}");
    }
}

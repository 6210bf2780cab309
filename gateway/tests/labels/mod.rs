//! Labels at every entry point of the gateway, with a real node.

mod api;
mod company;
mod envoy;
mod outages;
mod proxy;

use std::sync::Arc;

use holdfast_client::{Labels, v1};
use holdfast_proto::ledger::command::{SetCredential, SetKey};
use holdfast_proto::ledger::credential::{Credential, Holder, KeyOptions, SecretHash};
use holdfast_proto::ledger::labels::{LineageId, SetAmount};
use holdfast_proto::ledger::plan::Override;
use serde_json::{Value, json};

use crate::client::{Answer, chat, read};
use crate::world::{RunningGateway, World, plan};

/// Names with their values: labels or headers.
type Pairs<'a> = &'a [(&'a str, &'a str)];

const LABELS: &str = "labels:
  department: { from: tenant }
  project: { from: credential }
  run: { from: caller, header: [x-run-id, x-session-id], values_max: 4 }
tenants:
  acme: { labels: { department: research } }
  beta: { labels: { department: research } }
";

/// Declares a label that every request must have, after [`LABELS`].
const COST_CENTRE: &str = "labels:
  cost-centre: { from: caller, header: x-cost-centre, required: true, values: [cc-1, cc-2] }
";

const LIMITS: &str =
    "  department: { scope: department, unit: requests, period: { limit: 7777, every: lifetime } }
  team: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }
  person: { scope: tenant+user, unit: requests, period: { limit: 90, every: lifetime } }
  project: { scope: tenant+project, unit: requests, period: { limit: 80, every: lifetime } }
  key: { scope: tenant+key, unit: requests, period: { limit: 70, every: lifetime } }
  run: { scope: tenant+run, unit: requests, period: { limit: 2, every: lifetime } }
  run-tokens: { scope: tenant+run, unit: tokens, period: { limit: 10000, every: lifetime } }
";

/// A plan with [`LABELS`] and [`LIMITS`]. `route`: further keys of its route.
fn usual_plan(route: &str) -> String {
    plan(route, LIMITS) + LABELS
}

/// As [`usual_plan`], with a required label.
fn strict_plan(route: &str) -> String {
    usual_plan(route).replace("labels:\n", COST_CENTRE)
}

fn labels(pairs: Pairs<'_>) -> Labels {
    Labels::new(pairs.iter().copied()).unwrap()
}

fn of_project(project: &str) -> KeyOptions {
    KeyOptions { labels: labels(&[("project", project)]), ..KeyOptions::default() }
}

/// Makes or changes a key of a tenant or `tenant/user`. Returns the value of `Authorization`.
async fn key(world: &World, id: &str, who: &str, options: KeyOptions) -> String {
    let (tenant, user) = who.split_once('/').map_or((who, None), |(tenant, user)| (tenant, Some(user)));
    let holder =
        Holder::Tenant { tenant: tenant.parse().unwrap(), user: user.map(|user| user.parse().unwrap()) };
    let secret = format!("hf_{id}_secret");
    let credential = Credential {
        secret_hash: SecretHash::of(&secret),
        holder,
        label: String::new(),
        expires_at_ms: None,
    };
    let set = SetCredential { id: id.parse().unwrap(), credential, actor: "test".parse().unwrap() };
    world.ledger.set_key(&SetKey { set, options, amounts: Vec::new() }).await.unwrap();
    format!("Bearer {secret}")
}

/// Sets the amount of a limit for a subject.
async fn set_amount(world: &World, limit: &str, tenant: Option<&str>, of: Pairs<'_>, amount: u64) {
    let subject =
        v1::LimitSubject { limit: limit.into(), tenant: tenant.map(Into::into), ..Default::default() };
    let subject = Arc::new(LineageId::new(&(&subject).try_into().unwrap(), &labels(of)));
    let amount = Some(Override::Amount { amount, burst: None });
    world.ledger.set_amount(&SetAmount { subject, amount, actor: "test".parse().unwrap() }).await.unwrap();
}

/// What is used or held of a limit of the tenant `acme`.
async fn taken(world: &World, limit: &str, of: Pairs<'_>) -> u64 {
    let quota = world.ledger.quota_with("acme", None, &labels(of)).await.unwrap();
    let line = quota.lines.iter().find(|line| line.limit_id == limit).unwrap();
    line.used + line.held
}

/// Sends a request with a key and further headers.
async fn send(
    gateway: &RunningGateway,
    key: &str,
    method: &str,
    path: &str,
    headers: Pairs<'_>,
    body: impl ToString,
) -> Answer {
    let headers = [&[("authorization", key)], headers].concat();
    read(gateway.send(method, path, &headers, body.to_string()).await).await
}

/// Sends a short chat.
async fn ask(gateway: &RunningGateway, key: &str, headers: Pairs<'_>) -> Answer {
    ask_with(gateway, key, headers, json!({"max_tokens": 1})).await
}

async fn ask_with(gateway: &RunningGateway, key: &str, headers: Pairs<'_>, more: Value) -> Answer {
    send(gateway, key, "POST", "/v1/chat/completions", headers, chat(more)).await
}

/// Asserts that a chat was refused as invalid, with this text in its message.
#[track_caller]
fn assert_invalid(answer: &Answer, text: &str) {
    assert_eq!(answer.status, 400, "{text}: {}", answer.text);
    let error = &answer.document()["error"];
    assert_eq!(error["type"], "invalid_request_error");
    assert!(error["message"].as_str().unwrap().contains(text), "{text}: {error}");
}

/// Headers with wrong labels under [`strict_plan`], each with a part of its message.
const WRONG: [(Pairs<'static>, &str); 10] = [
    (&[], "the label cost-centre is required; send it in the header x-cost-centre"),
    (&[("x-cost-centre", "cc-3")], "cannot be \"cc-3\"; the plan allows cc-1, cc-2"),
    (&[("x-holdfast-labels", "cost-centre=cc-1, rum=r")], "the plan has no label rum"),
    (&[("x-holdfast-labels", "cost-centre=cc-1, key=other")], "the label key comes from the credential"),
    (
        &[("x-holdfast-labels", "cost-centre=cc-1, project=other")],
        "the label project comes from the credential",
    ),
    (
        &[("x-holdfast-labels", "cost-centre=cc-1, department=sales")],
        "the label department comes from the tenant",
    ),
    (&[("x-cost-centre", "cc-1"), ("x-cost-centre", "cc-2")], "the header x-cost-centre has two values"),
    (
        &[("x-cost-centre", "cc-1"), ("x-holdfast-labels", "cost-centre=cc-2")],
        "the label cost-centre has two values",
    ),
    (&[("x-cost-centre", "cc-1"), ("x-run-id", "{a}")], "the value of the label run"),
    (&[("x-cost-centre", "cc-1"), ("x-holdfast-labels", "run")], "which is not NAME=VALUE"),
];

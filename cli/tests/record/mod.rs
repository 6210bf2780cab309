//! `holdfast usage`, and the older commands that read the usage record, against a real node. The exports that need DuckDB or
//! PostgreSQL are tested by `scripts/clients exports`.

mod adjustments;
mod compare;
mod demo_data;
mod epochs;
mod export;
mod history;
mod reading;
mod readme;
mod reversals;

use holdfast_client::{Amounts, Request, ReservationId, Unit, usage, v1};
use holdfast_ledger::command::{self, Report};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, program};

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
labels:
  cost-centre: { from: caller }
routes:
  - { name: chat }
limits:
  team-month: { scope: tenant, unit: micros, period: { limit: unlimited, every: lifetime } }
  team-opus-month:
    scope: tenant
    unit: micros
    match: { model: opus }
    period: { limit: unlimited, every: lifetime }
";

/// A name that CSV must keep from a spreadsheet.
const FORMULA: &str = "=1+1,\"a\"";

fn start(plan: &str) -> (TempDir, Node) {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), plan);
    (folder, node)
}

/// Starts a node again, and waits until its cluster knows its new port.
fn restart(site: &Site, options: &[&str]) -> Node {
    let node = site.start(options);
    eventually("the new address is known", || {
        let members = node.ask(&["member", "list"]).stdout;
        if members.contains(node.address()) { Ok(()) } else { Err(members) }
    });
    node
}

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}

fn ask(node: &Node, command: &str) -> Value {
    node.ask(&words(command)).document()
}

/// Runs a command without `--json`.
fn run(node: &Node, command: &str) -> Answer {
    Answer::of(program().args(["--endpoints", node.address()]).args(words(command)).output().unwrap())
}

/// The command must end with this code, and with a JSON document that has this text.
#[track_caller]
fn assert_fails(node: &Node, command: &str, code: i32, part: &str) {
    let answer = node.ask(&words(command));
    let error: Value =
        serde_json::from_str(&answer.stderr).unwrap_or_else(|_| panic!("{command}: {}", answer.stderr));
    assert_eq!((answer.code, &error["code"]), (code, &code.into()), "{command}: {error}");
    assert!(answer.stderr.contains(part), "{command}: {error}");
}

/// A text must have these lines. Spaces between columns do not count.
#[track_caller]
fn assert_lines(text: &str, wanted: &[&str]) {
    let lines: Vec<String> = text.lines().map(|line| words(line).join(" ")).collect();
    for line in wanted {
        assert!(lines.iter().any(|found| found.ends_with(line)), "{line}\n{text}");
    }
}

/// Reports one token for each of so many users.
pub fn report_for_users(node: &Node, tenant: &str, users: u32) {
    /// Few enough that a debug build answers them within one attempt of the client.
    const AT_ONCE: u32 = 40;
    node.with_client(async |client| {
        for first in (0..users).step_by(AT_ONCE as usize) {
            let mut calls = tokio::task::JoinSet::new();
            for user in first..users.min(first + AT_ONCE) {
                let request = command::Request {
                    tenant: tenant.parse().unwrap(),
                    user: Some(format!("u{user}").parse().unwrap()),
                    route: "chat".parse().unwrap(),
                    model: None,
                    region: None,
                    other_names: Default::default(),
                    labels: Default::default(),
                    amounts: Amounts::NONE.with(Unit::Tokens, 1),
                    minimum: Amounts::NONE,
                    hold_ttl_ms: None,
                };
                let id = ReservationId::from_parts(client.ledger_ms(), rand::random());
                let client = client.clone();
                calls.spawn(async move { client.report(&Report::new(id, request)).await.unwrap() });
            }
            calls.join_all().await;
        }
    });
}

/// Books three requests, and returns the id of the first: an estimate of 0.05 USD that is corrected to 0.0045 USD.
fn book(node: &Node) -> String {
    let used = |tokens, micros| Amounts::NONE.with(Unit::Tokens, tokens).with(Unit::Micros, micros);
    let item =
        |name: &str, quantity, price| v1::UsageItem { name: name.into(), quantity, price: Some(price) };
    let details = v1::UsageDetails {
        model: "opus-5".into(),
        provider_id: "msg_01".into(),
        tokens: vec![item("input", 1_001, 3_000_000), item("output", 333, 15_000_000)],
        fees: vec![item("search", 1, 1_001_500_000)],
        factors: vec![v1::UsageFactor { name: "flex".into(), percent: 50 }],
        ..Default::default()
    };
    node.with_client(async |client| {
        let begin = async |tenant: &str, model: &str, centre: &str| {
            let request = Request::new(tenant, "chat").user("ada").model(model).label("cost-centre", centre);
            let mut held = client.reserve(request.tokens(2_000).micros(50_000)).await.unwrap();
            held.start("op").await.unwrap();
            held
        };
        let mut first = begin("acme", "opus", "4711").await;
        first.settle_estimated(used(2_000, 50_000)).await.unwrap();
        first.set_details(usage::check_details(&details).unwrap());
        first.correct(used(1_334, 4_500)).await.unwrap();
        begin("acme", "small", "4711").await.settle(used(100, 1_000)).await.unwrap();
        begin(FORMULA, "small", "0815").await.settle(used(10, 2_000_000)).await.unwrap();
        first.id().to_string()
    })
}

//! Reports, and the commands of an operator on disputed and unknown usage, against a real node.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::http;
use crate::common::node::{Node, Site};

const SAMPLE: &str = include_str!("../plans/three-level.yaml");

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: chat, execution_max: { tokens: 1000 } }
limits:
  all: { scope: global, unit: tokens, period: { limit: 1_000_000, every: lifetime } }
  each: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }
  calls: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }
";

fn start(plan: &str) -> (TempDir, Node) {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), plan);
    (folder, node)
}

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}

fn ask(node: &Node, command: &str) -> Value {
    node.ask(&words(command)).document()
}

/// The option for a tenant's key. Without one, a report is an operator's, which is never disputed.
pub fn caller(node: &Node) -> String {
    format!("--token {}", ask(node, "key create caller --tenant beta")["secret"].as_str().unwrap())
}

fn id_of(node: &Node, command: &str) -> String {
    ask(node, command)["id"].as_str().unwrap().to_owned()
}

#[track_caller]
fn assert_shows(node: &Node, command: &str, parts: &[&str]) {
    let text = node.ask_text(&words(command));
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?}\n{text}");
}

/// A figure of a limit. `whose`: the arguments of `quota`.
fn figure(node: &Node, whose: &str, limit: &str, name: &str) -> u64 {
    let quota = ask(node, &format!("quota {whose}"));
    let line = quota["limits"].as_array().unwrap().iter().find(|line| line["id"] == limit);
    line.and_then(|line| line[name].as_u64()).unwrap_or_else(|| panic!("{quota}"))
}

fn disputes_metric(node: &Node) -> String {
    let text = http::send(&node.http, "GET", "/metrics", &[], "").body;
    text.lines().find_map(|line| line.strip_prefix("holdfast_disputes ")).unwrap().to_owned()
}

#[test]
fn a_wrong_number_closes_no_shared_limit_of_the_sample_on_any_route() {
    let (_folder, node) = start(SAMPLE);
    let caller = caller(&node);
    for route in ["chat.generate", "embeddings", "anything"] {
        ask(&node, &format!("report beta --user kim --route {route} --amount tokens=1798261032 {caller}"));
        ask(&node, &format!("report acme --user kim --route {route} --amount micros=90000000000 {caller}"));
        for tenant in ["acme", "beta"] {
            ask(
                &node,
                &format!("reserve {tenant} --user ada --route {route} --amount tokens=9 --amount micros=9"),
            );
        }
    }
    assert_shows(&node, "disputed list --tenant acme", &["tenant-money-month", "89 900 CNY"]);
}

#[test]
fn disputed_usage_is_shown_everywhere_until_it_is_voided() {
    let (_folder, node) = start(PLAN);
    assert_shows(&node, "disputed list", &["no usage is disputed"]);
    let caller = caller(&node);
    let id = id_of(&node, &format!("report beta --route chat --amount tokens=5000000 {caller}"));
    let other = id_of(&node, &format!("report acme --route chat --amount tokens=1001 {caller}"));
    let listed = ask(&node, "disputed list --tenant beta")["disputes"].clone();
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["id"]), (1, &json!(id)));
    assert_eq!(listed[0]["amounts"][0]["amount"], 4_999_000);
    assert_shows(&node, "disputed list", &[&id, &other, "4 999 000 tokens"]);
    assert_shows(&node, "quota --global", &["disputed 4 999 001"]);
    assert_shows(&node, "quota beta", &[&format!("{id} used 5 000 000 tokens")]);
    assert_shows(&node, &format!("get {id}"), &["4 999 000 tokens on global limits", "a report of usage"]);
    assert_shows(&node, "audit", &["clean", "together: 4 999 001 tokens"]);
    assert_shows(&node, "events", &["DISPUTED", "4999000 tokens"]);
    assert_eq!(disputes_metric(&node), "2");

    // The commands that it prints work.
    let mut said = node.ask_text(&["disputed", "void", &id, "--reason", "a timestamp"]);
    let reserve = "reserve beta --route chat --amount tokens=1";
    for _ in ["reverse", "unfreeze"] {
        let command = said.lines().find_map(|line| line.strip_prefix("  holdfast ")).unwrap();
        assert_eq!(node.ask(&words(reserve)).code, 3, "before {command}");
        said = node.ask_text(&words(command));
    }
    ask(&node, reserve);
    assert_eq!((figure(&node, "--global", "all", "disputed"), disputes_metric(&node)), (1, "1".to_owned()));
    assert_shows(&node, "audit", &["together: 1 tokens"]);
    let again = node.ask(&["disputed", "confirm", &id, "--reason", "r"]);
    let error: Value = serde_json::from_str(&again.stderr).unwrap();
    assert_eq!((again.code, &error["reason"]), (1, &json!("NOT_FOUND")));

    ask(&node, &format!("disputed confirm {other} --reason real"));
    assert_eq!((figure(&node, "--global", "all", "used"), disputes_metric(&node)), (1_001, "0".to_owned()));
    assert!(!node.ask_text(&["audit"]).contains("disputed"));
}

#[test]
#[ignore = "slow"]
fn many_disputes_of_a_tenant_are_confirmed_by_their_number_or_voided_at_once() {
    let (_folder, node) = start(PLAN);
    let caller = caller(&node);
    let report = &format!("report beta --route chat --amount tokens=2000 {caller}");
    let sum = (0..20).find_map(|_| {
        for _ in 0..8 {
            drop(ask(&node, report));
        }
        let disputes = ask(&node, "disputed list")["disputes"].clone();
        disputes.as_array().unwrap().iter().find(|dispute| dispute["bookings"] != 1).cloned()
    });
    let (id, bookings) = sum.as_ref().map(|sum| (sum["id"].as_str().unwrap(), &sum["bookings"])).unwrap();
    let confirm = format!("disputed confirm {id} --reason real");
    let refused = node.ask(&words(&confirm));
    assert!(
        refused.code == 3 && refused.stderr.contains(&format!("--bookings {bookings}")),
        "{}",
        refused.stderr
    );
    ask(&node, &format!("{confirm} --bookings {bookings}"));

    let other = id_of(&node, &format!("report acme --route chat --amount tokens=2000 {caller}"));
    let voided = ask(&node, "disputed void --tenant beta --reason wrong");
    assert!(voided["voided"].as_array().unwrap().len() > 1, "{voided}");
    assert!(voided["advice"].as_str().unwrap().contains("usage reverse ID"), "{voided}");
    let left = ask(&node, "disputed list")["disputes"].clone();
    assert_eq!((left.as_array().unwrap().len(), &left[0]["id"]), (1, &json!(other)));
    assert_eq!(node.ask(&words("disputed void --reason all")).code, 2);
}

#[test]
fn a_report_is_booked_once_for_its_id_or_key() {
    let (_folder, node) = start(PLAN);
    let report = "report acme --route chat --amount tokens=10";
    let id = id_of(&node, &format!("{report} --key k"));
    assert_eq!(id_of(&node, &format!("{report} --key k --id {id}")), id);
    assert_eq!(id_of(&node, &format!("{report} --key k")), id);
    assert_eq!(node.ask(&words(&format!("{report}0 --id {id}"))).code, 3);
    assert_eq!(figure(&node, "acme", "each", "used"), 10);
}

#[test]
fn open_reservations_are_listed_and_unknown_ones_resolved_by_gateway_tenant_or_age() {
    let (_folder, node) = start(PLAN);
    let reserve = |tenant: &str| {
        id_of(&node, &format!("reserve {tenant} --route chat --amount tokens=100 --hold-ttl 1h"))
    };
    let started = |tenant: &str, operation: &str| {
        let id = reserve(tenant);
        ask(&node, &format!("start {id} --operation {operation}"));
        id
    };
    let [lost, lost_too, of_beta, similar, single, last] = [
        ("acme", "gw/1"),
        ("acme", "gw/2"),
        ("beta", "gw/3"),
        ("acme", "gw2/1"),
        ("acme", "own"),
        ("gamma", "own"),
    ]
    .map(|(tenant, operation)| {
        let id = started(tenant, operation);
        ask(&node, &format!("unknown report {id} --operation {operation}"));
        id
    });
    let (running, waiting) = (started("acme", "gw/4"), reserve("beta"));
    let assert_ids = |found: Vec<Value>, wanted: &[&String]| {
        assert!(
            found.len() == wanted.len() && wanted.iter().all(|id| found.contains(&json!(id))),
            "{found:?} {wanted:?}"
        );
    };
    let open = |flags: &str| -> Vec<Value> {
        let listed = ask(&node, &format!("reservations {flags}"));
        listed["reservations"].as_array().unwrap().iter().map(|receipt| receipt["id"].clone()).collect()
    };
    assert_eq!(open("").len(), 8);
    assert_ids(open("--tenant beta"), &[&of_beta, &waiting]);
    assert_ids(open("--gateway gw --state usage_unknown"), &[&lost, &lost_too, &of_beta]);
    assert_ids(open("--state STARTED --state reserved"), &[&running, &waiting]);
    assert_ids(open("--older-than 1h"), &[]);
    assert_shows(&node, "reservations --older-than 1ms", &[&running, "gw/4", "100 tokens"]);

    for wrong in [
        "",
        "--as-held",
        "--all",
        "--all --tenant a --unused",
        "--all --unused --as-held",
        "--all --actual tokens=1",
        "--lost --as-held",
        "--lost --all --as-held",
        "--lost --gateway gw --older-than 1h --as-held",
    ] {
        assert_eq!(node.ask(&words(&format!("unknown resolve --reason r {wrong}"))).code, 2, "{wrong}");
    }
    assert_eq!(node.ask(&words(&format!("unknown resolve {lost} --all --unused --reason r"))).code, 2);
    let resolve = |flags: &str| {
        ask(&node, &format!("unknown resolve --reason r {flags}"))["resolved"].as_array().unwrap().clone()
    };
    assert_ids(resolve("--older-than 1h --unused"), &[]);
    assert_ids(resolve("--gateway gw --tenant acme --as-held"), &[&lost, &lost_too]);
    assert_ids(resolve("--tenant beta --unused"), &[&of_beta]);
    assert_eq!(
        ask(&node, &format!("unknown resolve {single} --as-held --reason r"))["actual"]["tokens"],
        100
    );
    assert_ids(resolve("--all --unused"), &[&similar, &last]);
    assert_eq!((figure(&node, "acme", "each", "used"), figure(&node, "acme", "calls", "used")), (300, 3));
    assert_eq!((figure(&node, "beta", "each", "used"), figure(&node, "beta", "calls", "used")), (0, 0));
    assert_ids(open(""), &[&running, &waiting]);
}

#[test]
fn a_key_for_forwarded_requests_stays_one_when_it_is_rotated() {
    let (_folder, node) = start(PLAN);
    ask(&node, "key create app --tenant acme --forward-only");
    ask(&node, "key create own --tenant acme");
    ask(&node, "key rotate app");
    let keys = ask(&node, "key list")["keys"].clone();
    assert_eq!((&keys[0]["forward_only"], &keys[1]["forward_only"]), (&json!(true), &Value::Null));
    assert_shows(&node, "key list", &["forward only"]);
    assert_eq!(node.ask(&words("key create ops --operator --forward-only")).code, 2);
}

#[test]
fn shards_name_their_schema() {
    let (_folder, node) = start(PLAN);
    let issued = ask(&node, "shard issue --limiter old --tenant acme --route chat --amount tokens=5");
    assert_eq!(issued["schema"], "emergencyShard.v1");
    assert_eq!(ask(&node, "shard list --all")["shards"][0]["schema"], "emergencyShard.v1");
}

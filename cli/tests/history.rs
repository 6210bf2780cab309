//! The history index of a real node: how it survives an abort. A node writes it only until the
//! usage record begins.

use std::os::unix::process::ExitStatusExt;

use serde_json::Value;

use crate::common::node::{Node, Site, eventually};
use crate::common::program;

/// The ledger forgets ended reservations after 10 seconds, plus the 5 seconds by which ids may be ahead of its clock.
const PLAN: &str = "
schema: admissionBudget.v1
id_window: 10s
routes:
  - name: chat.generate
limits:
  month-tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1000000, every: month }
  second-tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1000000, every: 1s }
";

/// The last rules version without a usage record.
const BEFORE_THE_RECORD: &str = "--rules-version=9";

fn reserved(node: &Node, tenant: &str) -> String {
    let held = node.ask(&["reserve", tenant, "--amount", "tokens=7", "--route", "chat.generate"]).document();
    held["id"].as_str().unwrap().to_owned()
}

/// Reserves and settles. Returns the id and the revision of the settlement.
fn settled(node: &Node, tenant: &str) -> (String, u64) {
    let id = reserved(node, tenant);
    assert_eq!(node.ask(&["start", &id, "--operation", "op"]).code, 0);
    let settled = node.ask(&["settle", &id, "--operation", "op", "--actual", "tokens=5"]).document();
    (id, settled["ended_revision"].as_u64().unwrap())
}

/// Waits until the index's answer is as `wanted`, and returns it.
fn history(node: &Node, args: &[&str], what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    let args: Vec<&str> = ["history"].into_iter().chain(args.iter().copied()).collect();
    eventually(what, || {
        let answer = node.ask(&args);
        match answer.code {
            0 => Some(answer.document()).filter(|document| wanted(document)).ok_or(answer.stdout),
            _ => Err(answer.stderr),
        }
    })
}

fn ids(document: &Value) -> Vec<&str> {
    let entries = document["entries"].as_array().unwrap().iter();
    entries.filter_map(|entry| entry["reservation"]["id"].as_str()).collect()
}

fn from(document: &Value) -> u64 {
    document["complete_from_revision"].as_u64().unwrap()
}

fn ended_at(id: &str) -> impl Fn(&Value) -> bool {
    move |document| ids(document) == [id]
}

/// Only debug builds have a command that panics.
#[test]
#[cfg(debug_assertions)]
fn an_abort_inside_sled_costs_the_index_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let mut command = program();
    command
        .args(site.args(&["--bootstrap", BEFORE_THE_RECORD]))
        .env("HOLDFAST_TEST_SLED_PANICS_AT_TENANT", "poison");
    let node = Node::start(command);
    node.publish(folder.path(), PLAN);
    let (acme, ended) = settled(&node, "acme");
    history(&node, &[&acme], "the settlement is in the index", ended_at(&acme));
    let held = reserved(&node, "acme");
    let poison = reserved(&node, "poison");
    // The process may end before it answers.
    node.ask(&["release", &poison, "--deadline", "2s"]);
    let (status, said) = node.wait();
    assert_eq!(status.signal(), Some(6), "a panic aborts: {said}");
    assert!(site.data.join("history").join("suspect").exists(), "{said}");

    let node = site.start(&[BEFORE_THE_RECORD]);
    for id in [&poison, &acme] {
        let found = history(&node, &[id], "the index is rebuilt", ended_at(id));
        assert_eq!(from(&found), 1, "the log still has everything");
    }
    assert!(!site.data.join("history").join("suspect").exists());
    assert_eq!(node.ask(&["get", &acme]).document()["ended_revision"], ended);
    assert_eq!(node.ask(&["get", &held]).document()["state"], "RESERVED", "nothing acknowledged is lost");
    let (status, said) = node.stop();
    assert!(status.success() && said.contains("the history index is dropped and begun anew"), "{said}");
}

pub fn has_snapshot(site: &Site) -> bool {
    let names = std::fs::read_dir(site.data.join("snapshots"));
    names.is_ok_and(|mut names| {
        names.any(|name| name.unwrap().path().extension().is_some_and(|end| end == "snap"))
    })
}

//! `holdfast history` and `holdfast statements` lose nothing, and say so if rows are gone.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_client::Request;
use serde_json::Value;

use super::{PLAN, ask, assert_fails, book, report_for_users, restart, run, start};
use crate::common::node::{Node, Site, eventually};

/// Follows the pages of a tenant's history to their end.
fn history(node: &Node, options: &str) -> Vec<Value> {
    let (mut entries, mut from) = (Vec::new(), 0);
    loop {
        // A debug build on a busy machine can need more than the default deadline for a full page.
        let page = ask(node, &format!("history {options} --from {from} --deadline 60s"));
        entries.extend(page["entries"].as_array().unwrap().iter().cloned());
        let Some(next) = page["next_revision"].as_u64() else { return entries };
        from = next;
    }
}

fn wait_for_rows(node: &Node, kind: &str, count: usize) {
    eventually(kind, || {
        let found =
            run(node, &format!("usage export --where kind={kind} --format csv --where user=u0,")).stdout;
        let found = found.lines().count().saturating_sub(1);
        if found == count { Ok(()) } else { Err(format!("{found} rows")) }
    });
}

#[test]
#[ignore = "slow"]
fn every_statement_of_an_idle_node_can_be_read() {
    /// Their statements are more than the 16 384 that the book keeps.
    const USERS: usize = 2_800;
    let total =
        |at| format!("  total-{at}: {{ scope: user, unit: tokens, period: {{ limit: 9, every: 5s }} }}\n");
    let limits: String = (0..6).map(total).collect();
    let (_folder, node) = start(&format!(
        "schema: admissionBudget.v1\nid_window: 10s\nroutes:\n  - name: chat\nlimits:\n{limits}"
    ));
    report_for_users(&node, "acme", USERS as u32);
    wait_for_rows(&node, "statement", 6);
    eventually("every account is archived", || {
        let entries = history(&node, "--tenant acme --most 10000");
        let statements = entries.iter().filter(|entry| entry["kind"] == "STATEMENT");
        let found: Vec<_> =
            statements.map(|entry| (entry["user"].to_string(), entry["limit"].to_string())).collect();
        assert_eq!(found.iter().collect::<BTreeSet<_>>().len(), found.len());
        if found.len() == 6 * USERS { Ok(()) } else { Err(format!("{} statements", found.len())) }
    });
    for user in [0, USERS - 1] {
        let found = ask(&node, &format!("statements acme --user u{user}"));
        let own =
            found["statements"].as_array().unwrap().iter().filter(|line| line["user"] == format!("u{user}"));
        assert_eq!(own.map(|line| line["used"].as_u64().unwrap()).collect::<Vec<_>>(), [1; 6], "{found}");
    }
    assert_eq!(ask(&node, "usage verify")["ok"], true);
}

/// The holds expire while the node is stopped, and so in its first entry.
#[test]
fn pages_have_all_expiries_of_one_revision() {
    let ttl = Duration::from_mins(10);
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    node.with_client(async |client| {
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..150 {
            let (client, request) = (client.clone(), Request::new("acme", "chat").micros(1).hold_ttl(ttl));
            calls.spawn(async move { client.reserve(request).await.unwrap().detach() });
        }
        calls.join_all().await;
    });
    node.stop();
    let node = restart(&site, &[&format!("--clock-ahead-ms={}", 2 * ttl.as_millis())]);
    wait_for_rows(&node, "expiry", 150);
    let entries = history(&node, "--tenant acme");
    let ids: BTreeSet<_> = entries.iter().map(|entry| entry["reservation"]["id"].as_str().unwrap()).collect();
    assert_eq!((entries.len(), ids.len()), (150, 150));
    assert_eq!(entries[0]["at_ms"].as_u64().unwrap(), entries[149]["at_ms"]);
}

#[test]
fn a_member_that_has_lost_rows_gives_no_shorter_answer() {
    let folder = tempfile::tempdir().unwrap();
    let site =
        Site::new(folder.path(), "snapshot = { log_bytes = 65536, commands = 100, entries_kept = 0 }\n");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    book(&node);
    eventually("a snapshot has replaced the log", || {
        report_for_users(&node, "beta", 100);
        crate::history::has_snapshot(&site).then_some(()).ok_or("no snapshot".to_owned())
    });
    node.stop();
    std::fs::remove_dir_all(site.data.join("usage")).unwrap();
    let node = restart(&site, &[]);
    for command in ["usage list --tenant acme", "usage report", "usage export"] {
        assert_fails(&node, command, 1, "usage verify");
    }
    assert_fails(&node, "history --tenant acme", 1, "lacks");
    assert_fails(&node, "usage verify", 1, "node 1: lacks the rows 1 to ");
}

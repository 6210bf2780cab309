//! Wrong clocks and honest status.

use std::path::Path;

use holdfast_client::Client;
use serde_json::Value;

use super::page;
use crate::common::node::{Node, Site, eventually};
use crate::common::{Dev, http, program};

/// The sections of the page that these tests run.
pub const SECTIONS: &[&str] = &["What status says", "Wrong clock"];

/// Runs a command of the page with the addresses of this cluster. Every command must succeed.
fn run(dev: &Dev, command: &str) -> String {
    let words: Vec<&str> = command.split_whitespace().collect();
    if words[0] == "curl" {
        // This cluster has no TLS. `restore.rs` runs the command as it is.
        let reply =
            http::curl(&command.replace("--cacert ca.pem https://10.0.0.1:7441", &dev.node(0, "http")));
        assert_eq!(reply.status, 200, "{command}: {}", reply.body);
        return reply.body;
    }
    assert_eq!(words[0], "holdfast", "{command}");
    dev.ask_text(&words[1..])
}

/// What a node of `dev` has logged.
fn log_of(data: &Path, node: u64) -> String {
    std::fs::read_to_string(data.join(format!("node-{node}.log"))).unwrap()
}

fn status(dev: &Dev, at: usize) -> Value {
    dev.ask_at(at, &["status"]).document()
}

#[test]
#[ignore = "slow"]
fn status_is_honest_without_a_quorum() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let dev = Dev::start(&data);
    let said: Vec<String> = page::commands("What status says").iter().map(|line| run(&dev, line)).collect();
    assert!(
        said[0].contains(" leader ") && said[0].contains("CLOCK") && !said[0].contains("quorum"),
        "{said:?}"
    );
    assert_eq!(said[1], "ok\n");
    dev.until("all is well", &["status"], |status| {
        status["quorum"] == true && status["leader"].is_u64() && status["notes"] == Value::Array(Vec::new())
    });

    // The second member is left.
    let silent = [0, 2].map(|at| format!("node {} at {}", at + 1, dev.node(at, "client")));
    let missing = format!("no quorum: 1 of 3 nodes answers; no answer from {}, {}", silent[0], silent[1]);
    dev.kill_node(0);
    dev.kill_node(2);
    let alone = eventually("no leader is known", || {
        let status = status(&dev, 1);
        if status["leader"].is_null() { Ok(status) } else { Err(status.to_string()) }
    });
    assert_eq!(alone["quorum"], false);
    assert!(alone["members"].as_array().unwrap().iter().all(|member| member["role"] != "leader"), "{alone}");
    let table = dev.ask_text(&["status"]);
    assert!(table.contains(&missing) && !table.contains(" leader "), "{table}");

    // Every command gives the reason, and none doubts the address.
    let reserve = ["reserve", "acme", "--amount", "tokens=1", "--route", "chat.generate"];
    for args in
        [&["quota", "acme"][..], &["plan", "get"], &["tenant", "set", "acme", "--tier", "trial"], &reserve]
    {
        let refused = dev.ask_at(1, &[&["--deadline", "1s"][..], args].concat());
        let error: Value = serde_json::from_str(&refused.stderr).unwrap();
        assert!([4, 5].contains(&refused.code) && refused.stdout.is_empty(), "{args:?}: {error}");
        assert!(error.to_string().contains(&missing), "{args:?}: {error}");
        assert!(!error.to_string().contains("--endpoints"), "{args:?}: {error}");
    }
    eventually("/readyz says the same", || {
        let reply = http::curl(&format!("curl {}/readyz", dev.node(1, "http")));
        if reply.status == 503 && reply.body.contains(&missing) { Ok(()) } else { Err(reply.body) }
    });

    a_node_alone_logs_little(&dev, &data);
}

fn a_node_alone_logs_little(dev: &Dev, data: &Path) {
    let after_it_began =
        || log_of(data, 2).split_once("no quorum: 1 of 3").map(|(_, after)| after.to_owned());
    eventually("the node logs that it is alone", || {
        after_it_began().map(drop).ok_or_else(|| log_of(data, 2))
    });
    // Each of these calls lasts for its whole deadline.
    for _ in 0..3 {
        assert_eq!(dev.ask_at(1, &["--deadline", "1s", "quota", "acme"]).code, 4);
    }
    let after = after_it_began().unwrap();
    assert!(after.lines().count() <= 4, "the node repeats itself:\n{after}");
}

#[test]
fn a_wrong_clock_is_named_and_writes_go_on() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let dev = Dev::start(&data);
    dev.kill_node(2);
    let config = data.join("node-3.toml").display().to_string();
    let mut command = program();
    command.args(["serve", "--config", &config, "--stop-with-stdin", "--clock-ahead-ms", "28800000"]);
    let wrong = Node::start(command);
    let is_named = |status: &Value| {
        let notes = status["notes"].to_string();
        notes.contains("The clock of node 3 is 8 h ahead") && !notes.contains("clock of node 2")
    };
    let write = |tier: &str| {
        let set = dev.ask_at(1, &["tenant", "set", "acme", "--tier", tier]);
        if set.code == 0 { Ok(()) } else { Err(set.stderr) }
    };
    dev.until("the wrong clock is named", &["status"], is_named);
    eventually("writes go on", || write("trial"));

    // Of the two clocks that are left, one is 8 h ahead.
    dev.kill_node(0);
    eventually("writes go on with two members", || write("standard"));
    dev.until("the right clock is not blamed", &["status"], is_named);
    let said: Vec<String> = page::commands("Wrong clock").iter().map(|line| run(&dev, line)).collect();
    assert!(said[0].contains("The clock of node 3 is 8 h ahead of the others. Set this clock."), "{said:?}");
    assert!(said[1].contains("already follows the nodes' clocks"), "{said:?}");

    // Somebody whose machine shows another time confirms nothing.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let refused = runtime.block_on(async {
        let client =
            Client::builder([dev.node(1, "client")]).clock_skew_ms(28_800_000).connect_lazy().unwrap();
        client.accept_clocks().await.unwrap_err().to_string()
    });
    assert!(refused.contains("a difference of 8 h"), "{refused}");
    drop(wrong);
}

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: chat, match: { route: chat } }
limits:
  all: { scope: tenant, unit: tokens, period: { limit: 1000, every: lifetime } }
";

/// The clock of the operator's machine is 8 h behind the ledger's.
#[test]
#[ignore = "slow"]
fn the_program_goes_by_the_ledgers_clock() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap", "--clock-ahead-ms", "28800000"]);
    node.publish(folder.path(), PLAN);
    let ask = |line: &str| node.ask(&line.split(' ').collect::<Vec<_>>());
    let lines = [
        "key create hour --tenant acme --expires-in 1h",
        "key rotate hour --expires-in 2h",
        "key create brief --tenant acme --expires-in 5s",
        "adjust all --tenant acme --boost 5 --for 1h --reason launch",
        "reserve acme --route chat --amount tokens=1",
        "report acme --route chat --amount tokens=1",
    ];
    let failed =
        lines.map(|line| (line, ask(line).stderr)).into_iter().filter(|(_, error)| !error.is_empty());
    assert_eq!(failed.collect::<Vec<_>>(), []);
    let list = eventually("a key has expired", || {
        let list = node.ask_text(&["key", "list"]);
        if list.contains("expired") { Ok(list) } else { Err(list) }
    });
    assert_eq!(list.matches("expired").count(), 1, "{list}");
    assert!(ask("key rotate brief").stderr.contains("--expires-in"));
    assert!(ask("explain --key brief --route chat").stdout.contains("has expired"));
    let entries = |since: &str| {
        ask(&format!("history --tenant acme --since {since}")).document()["entries"].to_string()
    };
    assert!(entries("1h").contains("launch") && !entries("1ms").contains("launch"));
}

//! A gateway starts again after all members in its `endpoints` were replaced.

use std::path::Path;

use holdfast_ports::HeldPort;
use serde_json::{Value, json};

use super::service::{Service, until};
use super::{PLAN, ledger};
use crate::common::node::{Node, eventually};
use crate::common::program;

/// Starts a node of the cluster `replaced` with these ports for clients and peers.
fn node(folder: &Path, id: u64, ports: &[HeldPort; 2], mode: &str) -> Node {
    let keys = [
        "cluster_id=replaced".to_owned(),
        format!("node_id={id}"),
        format!("data_dir={}", folder.join(id.to_string()).display()),
        format!("client.listen={}", ports[0].address()),
        format!("peer.listen={}", ports[1].address()),
        "http.listen=127.0.0.1:0".to_owned(),
    ];
    let mut command = program();
    command.args(["serve", "--stop-with-stdin", mode]).args(keys.map(|key| format!("--set={key}")));
    Node::start(command)
}

/// Repeats a command until it succeeds.
fn done(node: &Node, words: &[&str]) {
    eventually(&words.join(" "), || {
        let answer = node.ask(words);
        if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
    });
}

#[test]
fn a_gateway_remembers_the_members() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ports = [(); 2].map(|()| [(); 2].map(|()| HeldPort::any().unwrap()));
    let (first, second) = (node(folder, 1, &ports[0], "--bootstrap"), node(folder, 2, &ports[1], "--join"));
    first.publish(folder, PLAN);
    done(&first, &["member", "add", "2", "--peer", &ports[1][1].address()]);
    let endpoint = first.address().to_owned();
    let start = |endpoint: &str| Service::gateway(folder, endpoint, "", &[]);
    let file = folder.join("holdfast-gateway/members.json");
    let remembers = |address: &str| {
        until("the member is remembered", || {
            let text = std::fs::read_to_string(&file).unwrap_or_default();
            let remembered: Value = serde_json::from_str(&text).unwrap_or_default();
            let members = remembered["members"].as_array();
            if members.is_some_and(|members| members.contains(&json!(address))) { Ok(()) } else { Err(text) }
        });
    };

    // A damaged file is written again.
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, b"{\"cluster_id\":\xff").unwrap();
    let gateway = start(&endpoint).ready();
    remembers(second.address());
    drop(gateway);
    done(&second, &["member", "remove", "1"]);
    drop(first);
    let mut gateway = start(&endpoint).ready();
    gateway.logs("correct `endpoints`", 1);
    drop(gateway);

    // Of two clusters at remembered addresses, the remembered one is used. One in `endpoints` comes before it.
    let other = ledger(folder);
    let kept: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let members = [other.address(), "no address", second.address()];
    let mixed = json!({"cluster_id": "test", "endpoints": [endpoint], "members": members});
    for (remembered, endpoint, wanted) in [
        (mixed, endpoint.as_str(), other.address()),
        (kept.clone(), other.address(), other.address()),
        // After a restore at the same addresses, a member of the old cluster may still run.
        (
            json!({"cluster_id": "replaced", "endpoints": [other.address()], "members": kept["members"]}),
            other.address(),
            other.address(),
        ),
    ] {
        std::fs::write(&file, remembered.to_string()).unwrap();
        let _gateway = start(endpoint).ready();
        until("the file has only the right cluster", || {
            let now: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
            if now["members"] == json!([wanted]) { Ok(()) } else { Err(now.to_string()) }
        });
    }
}

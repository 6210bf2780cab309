//! Members that are half alive, that leave with rows, or that come from a backup. All are real processes.

mod disks;
mod network;
mod restores;
mod rows;
mod stalls;

use std::path::PathBuf;

use holdfast_client::{Amounts, Request, Unit};
use holdfast_node::testing::faulty_disk;
use serde_json::Value;
use tempfile::TempDir;

use crate::common::http::{Reply, send_once};
use crate::common::node::{Node, SOON, Site, eventually};
use crate::common::program;

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - name: all
    match: { route: \"*\" }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100000000, every: lifetime } }
";

/// Frequent snapshots. Each writes the usage record, and ends the log that a new member could get the rows from.
const SNAPSHOTS: &str = "snapshot = { log_bytes = 65536, commands = 100, entries_kept = 0 }\n";

struct Member {
    id: u64,
    node: Node,
    /// The address that its peers call.
    peer: String,
    orders: PathBuf,
    folder: TempDir,
    _port: holdfast_ports::HeldPort,
}

impl Member {
    /// Member 1 founds a cluster with a plan. Any other one waits to be added. `advertise` gets the address of its peer port.
    fn behind(id: u64, more: &str, advertise: impl FnOnce(String) -> String) -> Member {
        let (folder, port) = (tempfile::tempdir().unwrap(), holdfast_ports::HeldPort::any().unwrap());
        let (orders, peer) = (folder.path().join("orders"), advertise(port.address()));
        let mut command = program();
        command.args(Site::new(folder.path(), more).args(&[if id == 1 { "--bootstrap" } else { "--join" }]));
        command.args([
            format!("--set=node_id={id}"),
            format!("--set=peer.listen={}", port.address()),
            format!("--set=peer.advertise={peer}"),
        ]);
        // With shorter times, a busy machine changes the leader.
        command.args([
            "--set=raft.heartbeat_ms=200",
            "--set=raft.election_ms_min=800",
            "--set=raft.election_ms_max=1200",
        ]);
        command.env(faulty_disk::VARIABLE, &orders);
        let node = Node::start(command);
        if id == 1 {
            node.publish(folder.path(), PLAN);
        }
        Member { id, node, peer, orders, folder, _port: port }
    }

    fn start(id: u64, more: &str) -> Member {
        Member::behind(id, more, |address| address)
    }

    /// This member with two more.
    fn with_two(self, more: &str) -> [Member; 3] {
        let all = [self, Member::start(2, more), Member::start(3, more)];
        for new in &all[1..] {
            all[0].succeeds(&["member", "add", &new.id.to_string(), "--peer", &new.peer]);
        }
        all
    }

    /// Repeats a command until it succeeds.
    fn succeeds(&self, words: &[&str]) -> Value {
        eventually(&words.join(" "), || {
            let answer = self.node.ask(words);
            if answer.code == 0 { Ok(answer.document()) } else { Err(answer.stderr + &answer.stdout) }
        })
    }

    fn order_disk(&self, order: &str) {
        std::fs::write(&self.orders, order).unwrap();
    }

    fn get(&self, path: &str) -> Reply {
        send_once(&self.node.http, "GET", path, &[], "")
    }

    fn metric(&self, name: &str) -> u64 {
        let page = self.get("/metrics").body;
        let value = page.lines().find_map(|line| line.strip_prefix(&format!("holdfast_{name} ")));
        value.unwrap_or_else(|| panic!("{name}: {page}")).parse().unwrap()
    }

    /// Books requests with a client that begins at this member.
    fn book(&self, requests: usize) {
        self.node.with_client(async |client| {
            for _ in 0..requests {
                let mut held =
                    client.with_deadline(SOON).reserve(Request::new("acme", "chat").tokens(2)).await.unwrap();
                held.start("op").await.unwrap();
                held.settle(Amounts::NONE.with(Unit::Tokens, 1)).await.unwrap();
            }
        });
    }
}

/// A node cannot stop while its disk hangs.
impl Drop for Member {
    fn drop(&mut self) {
        self.order_disk("");
    }
}

fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    eventually(what, || is_so().then_some(()).ok_or_else(|| "it is not so".to_owned()));
}

/// Waits until `doctor` has a finding of this level with these words.
fn doctor_finds(node: &Node, level: &str, words: &str) {
    eventually(words, || {
        let said = node.ask(&["doctor"]).stdout;
        let report: Value = serde_json::from_str(&said).map_err(|_| said.clone())?;
        let mut findings = report["checks"]
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(|check| check["findings"].as_array().unwrap());
        findings
            .any(|found| found["level"] == level && found.to_string().contains(words))
            .then_some(())
            .ok_or(said)
    });
}

//! Disks that were put back to an older copy.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::common::node::{Node, eventually};
use crate::common::{Dev, http, program};
use crate::operate::page;

const SECTION: &str = "A disk was put back to an older copy";

/// The sections of the page that these tests run.
pub const SECTIONS: &[&str] = &[SECTION];

/// Three nodes in processes of their own, with the files of the development cluster that founded them.
struct Nodes {
    folder: PathBuf,
    /// The address for probes and metrics of each node.
    http: BTreeMap<u64, String>,
    running: BTreeMap<u64, Node>,
}

impl Nodes {
    fn start_all(folder: PathBuf) -> Nodes {
        let dev = Dev::start(&folder);
        let http = (1..=3).map(|id| (id, dev.node(id as usize - 1, "http"))).collect();
        assert_eq!(dev.stop(), Some(0));
        let mut nodes = Nodes { folder, http, running: BTreeMap::new() };
        for id in 1..=3 {
            nodes.start(id);
        }
        nodes
    }

    /// Starts a node, again if another test uses one of its ports for a moment.
    fn start(&mut self, id: u64) {
        let config = self.folder.join(format!("node-{id}.toml"));
        let node = eventually("the ports are free", || {
            let mut command = program();
            command.args(["serve", "--stop-with-stdin", "--config"]).arg(&config);
            catch_unwind(AssertUnwindSafe(|| Node::start(command))).map_err(|why| {
                match why.downcast::<String>() {
                    Ok(said) if said.contains("in use by another process") => *said,
                    Ok(said) => panic!("{said}"),
                    Err(why) => resume_unwind(why),
                }
            })
        });
        self.running.insert(id, node);
    }

    /// Stops a node and returns its log.
    fn stop(&mut self, id: u64) -> String {
        let (status, said) = self.running.remove(&id).unwrap().stop();
        assert!(status.success(), "{said}");
        said
    }

    fn kill(&mut self, id: u64) {
        self.running.remove(&id).unwrap().kill();
    }

    fn data(&self, id: u64) -> PathBuf {
        self.folder.join(format!("node-{id}"))
    }

    /// The members' states by id, asked through node `id`.
    fn members(&self, id: u64) -> BTreeMap<u64, Value> {
        let status = self.running[&id].ask(&["status"]).document();
        let members = status["members"].as_array().unwrap();
        members.iter().map(|member| (member["id"].as_u64().unwrap(), member.clone())).collect()
    }

    /// Waits for a leader and returns it, as node `id` sees the cluster.
    fn leader(&self, id: u64) -> u64 {
        eventually("a leader", || {
            let members = self.members(id);
            let found = members.iter().find(|(_, member)| member["role"] == "leader");
            found.map(|(of, _)| *of).ok_or_else(|| format!("{members:?}"))
        })
    }

    /// Reserves at node `id`, which fails until there is a leader.
    fn reserve(&self, id: u64) {
        eventually("a reservation", || {
            let args = ["reserve", "acme", "--amount", "tokens=1", "--route", "chat.generate"];
            let answer = self.running[&id].ask(&args);
            if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
        });
    }

    fn get(&self, id: u64, path: &str) -> http::Reply {
        http::send(&self.http[&id], "GET", path, &[], "")
    }
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// The index up to which a node has stored that `member` acknowledged the log.
fn stored(data: &Path, member: u64) -> Option<u64> {
    let text = std::fs::read_to_string(data.join("witness")).ok()?;
    let line = text.lines().find(|line| line.starts_with(&format!("member {member} ")))?;
    line.rsplit_once(" index ")?.1.parse().ok()
}

#[test]
fn a_disk_that_was_put_back_is_named_catches_up_and_its_node_votes_again() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = Nodes::start_all(folder.path().join("data"));
    let leader = nodes.leader(1);
    let (old, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);

    nodes.stop(old);
    let older = folder.path().join("older");
    copy(&nodes.data(old), &older);
    nodes.start(old);
    for _ in 0..3 {
        nodes.reserve(third);
    }
    let last = eventually("the node has the whole log", || {
        let members = nodes.members(third);
        let [own, leads] = [old, leader].map(|id| members[&id]["last_index"].as_u64());
        own.filter(|_| own == leads).ok_or_else(|| format!("{own:?} of {leads:?}"))
    });
    eventually("another member knows that", || match stored(&nodes.data(third), old) {
        Some(index) if index >= last => Ok(()),
        other => Err(format!("{other:?} of {last}")),
    });

    // The leader dies, so the node cannot catch up at once.
    nodes.stop(old);
    std::fs::remove_dir_all(nodes.data(old)).unwrap();
    std::fs::rename(&older, nodes.data(old)).unwrap();
    nodes.kill(leader);
    nodes.start(old);
    let unready = eventually("the probe names the older copy", || {
        let reply = nodes.get(old, "/readyz");
        if reply.body.contains("older copy") { Ok(reply) } else { Err(reply.body) }
    });
    assert_eq!(unready.status, 503);
    assert!(unready.body.contains(&format!("node {leader}")), "{}", unready.body);
    assert!(nodes.get(old, "/metrics").body.contains("\nholdfast_raft_lacks_entries 1\n"));
    assert!(nodes.members(third)[&old]["lacks_until"].as_u64().unwrap() >= last);
    for command in page::commands(SECTION) {
        let words: Vec<&str> = command.split_whitespace().collect();
        assert_eq!(words[0], "holdfast", "{command}");
        let said = nodes.running[&third].ask_text(&words[1..]);
        assert!(said.contains(&format!("Node {old}: this node's disk was put back")), "{said}");
    }

    nodes.start(leader);
    eventually("the node is ready", || {
        let reply = nodes.get(old, "/readyz");
        if reply.status == 200 { Ok(()) } else { Err(reply.body) }
    });
    assert!(nodes.get(old, "/metrics").body.contains("\nholdfast_raft_lacks_entries 0\n"));
    // Two are left, so a new leader needs the vote of the node whose disk was put back.
    let leads = nodes.leader(old);
    nodes.kill(if leads == old { third } else { leads });
    nodes.reserve(old);
    let said = nodes.stop(old);
    for (what, times) in [("put back to an older copy", 1), ("votes again", 1)] {
        assert_eq!(said.matches(what).count(), times, "{what}: {said}");
    }
}

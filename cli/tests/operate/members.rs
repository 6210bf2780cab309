//! Members that come, go and move.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use holdfast_ports::HeldPort;

use crate::common::node::{Node, eventually, refused};
use crate::common::{Answer, program};
use crate::operate::page;

const REPLACE: &str = "Replace a dead node";
const MOVE: &str = "Give a node a new address";
const MOVE_ALL: &str = "Give all nodes new addresses";
const GROW: &str = "Grow and shrink";

/// The sections of the page that these tests run.
pub const SECTIONS: &[&str] = &[REPLACE, MOVE, MOVE_ALL, GROW];

/// The page's addresses of the new nodes.
const FOURTH: &str = "10.0.0.4:7421";
const FIFTH: &str = "10.0.0.5:7421";

/// A node's configuration, with free ports.
struct NodeSetup {
    id: u64,
    client: String,
    peer: String,
    http: String,
    folder: PathBuf,
    _ports: [HeldPort; 3],
}

impl NodeSetup {
    fn new(folder: &Path, id: u64) -> NodeSetup {
        let ports = [(); 3].map(|()| HeldPort::any().unwrap());
        let [client, peer, http] = ports.each_ref().map(HeldPort::address);
        NodeSetup { id, client, peer, http, folder: folder.to_owned(), _ports: ports }
    }

    /// Starts the node with the page's command. Its configuration lists the founding members.
    ///
    /// A member counts as silent after four heartbeats, and a command that needs it is then refused. So the heartbeats are long.
    fn serve(&self, command: &str, founders: &[NodeSetup]) -> Command {
        let NodeSetup { id, client, peer, http, folder, .. } = self;
        let member = |setup: &NodeSetup| {
            let NodeSetup { id, client, peer, http, .. } = setup;
            format!("{{ id = {id}, peer = {peer:?}, client = {client:?}, http = {http:?} }}")
        };
        let members: Vec<String> = founders.iter().map(member).collect();
        let data = folder.join(format!("node-{id}"));
        let text = format!(
            "cluster_id = \"test\"\nnode_id = {id}\ndata_dir = {data:?}\nmembers = [{}]\n\
             client = {{ listen = {client:?}, advertise = \"\" }}\n\
             peer = {{ listen = {peer:?}, advertise = \"\" }}\n\
             http = {{ listen = {http:?}, advertise = \"\" }}\n\
             raft = {{ heartbeat_ms = 400, election_ms_min = 2000, election_ms_max = 3000, clock_bound_ms = 500 }}\n",
            members.join(", ")
        );
        let config = folder.join(format!("node-{id}.toml"));
        std::fs::write(&config, text).unwrap();
        let command = command.replace("holdfast.toml", config.to_str().unwrap());
        let mut serving = program();
        serving.args(command.split_whitespace().skip(1)).arg("--stop-with-stdin");
        serving
    }
}

/// Runs a command of the page at a member.
fn run(member: &NodeSetup, command: &str) -> Answer {
    let mut words = command.split_whitespace();
    assert_eq!(words.next(), Some("holdfast"), "{command}");
    let mut running = program();
    running.env("HOLDFAST_ENDPOINTS", &member.client).args(words).stdin(Stdio::null());
    Answer::of(running.output().unwrap())
}

/// Runs a command of the page that must say this. It is repeated only while the cluster is unavailable.
fn check(member: &NodeSetup, command: &str, says: &str) {
    let answer = eventually(command, || {
        let answer = run(member, command);
        if answer.code == 4 { Err(answer.stderr) } else { Ok(answer) }
    });
    assert_eq!(answer.code, 0, "{command}: {}", answer.stderr);
    assert!(answer.stdout.contains(says), "{command}: {}", answer.stdout);
}

/// The commands of a section, which must be as many as the test knows.
fn commands<const N: usize>(section: &str) -> [String; N] {
    let found = page::commands(section);
    found.try_into().unwrap_or_else(|found| panic!("{section:?} has other commands: {found:?}"))
}

#[test]
fn a_new_member_tells_the_same_history() {
    let folder = tempfile::tempdir().unwrap();
    let founders = [1, 2, 3].map(|id| NodeSetup::new(folder.path(), id));
    // Snapshots cut the log, so the new member cannot make the rows by itself.
    let found = "holdfast serve --config holdfast.toml --bootstrap --set=snapshot.commands=100 --set=snapshot.entries_kept=0";
    let [one, _two, three] = founders.each_ref().map(|setup| Node::start(setup.serve(found, &founders)));
    let plan = concat!("holdfast plan apply ", env!("CARGO_MANIFEST_DIR"), "/plans/bench.yaml");
    eventually("the cluster is founded and has a plan", || {
        let answer = run(&founders[0], plan);
        if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
    });
    for _ in 0..4 {
        crate::record::report_for_users(&one, "acme", 100);
    }
    let history = ["history", "--tenant", "acme", "--most", "1000"];
    let before = eventually("the member has applied all", || {
        let entries = one.ask(&history).document()["entries"].clone();
        if entries.as_array().unwrap().len() == 400 { Ok(entries) } else { Err(entries.to_string()) }
    });

    three.kill();
    let fourth = NodeSetup::new(folder.path(), 4);
    let [join, replace, _] = commands(REPLACE);
    let four = Node::start(fourth.serve(&join, &[]));
    check(&founders[0], &replace.replace(FOURTH, &fourth.peer), "replaced node 3");
    let [.., hand_over] = commands::<4>(GROW);
    check(&fourth, &hand_over.replace(" 2", " 4"), "node 4 leads");
    let after = four.ask(&history).document();
    assert_eq!((&after["node"], &after["entries"]), (&4.into(), &before));
    check(&fourth, "holdfast usage verify", "clean");
}

#[test]
#[ignore = "slow"]
fn members_are_replaced_moved_added_and_removed() {
    let folder = tempfile::tempdir().unwrap();
    let founders = [1, 2, 3].map(|id| NodeSetup::new(folder.path(), id));
    let [first, second, third] = &founders;
    let found = "holdfast serve --config holdfast.toml --bootstrap";
    let start = |setup: &NodeSetup| Node::start(setup.serve(found, &founders));
    let (_one, two, three) = (start(first), start(second), start(third));
    let plan =
        concat!("holdfast plan apply ", env!("CARGO_MANIFEST_DIR"), "/../scripts/plans/three-level.yaml");
    eventually("the cluster is founded and has a plan", || {
        let answer = run(first, plan);
        if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
    });

    three.kill();
    let [join, replace, list] = commands(REPLACE);
    let fourth = NodeSetup::new(folder.path(), 4);
    let _four = Node::start(fourth.serve(&join, &[]));
    let replace = replace.replace(FOURTH, &fourth.peer);
    check(first, &replace, "replaced node 3");
    check(first, &replace, "node 4 had replaced node 3 already\n");
    check(first, &list, &fourth.client);
    let back = refused(third.serve("holdfast serve --config holdfast.toml", &founders));
    assert_eq!(back.code, 0);
    assert!(back.stderr.contains("node 3 was removed from the cluster"), "{}", back.stderr);

    two.kill();
    let [again, list] = commands(MOVE);
    let moved = NodeSetup::new(folder.path(), 2);
    let _two = Node::start(moved.serve(&again, &founders));
    eventually("the cluster knows the new address", || {
        let answer = run(first, &list);
        let is_known = answer.stdout.contains(&moved.client) && !answer.stdout.contains(&second.client);
        if is_known { Ok(()) } else { Err(format!("{}{}", answer.stdout, answer.stderr)) }
    });

    let [join, add, remove, hand_over] = commands(GROW);
    let fifth = NodeSetup::new(folder.path(), 5);
    let five = Node::start(fifth.serve(&join, &[]));
    check(first, &add.replace(FIFTH, &fifth.peer), "and votes\n");
    check(first, &remove, "node 5 is removed");
    let (status, log) = five.wait();
    assert!(status.success() && log.contains("node 5 was removed from the cluster"), "{log}");
    check(first, &remove, "node 5 is removed already\n");
    check(first, &hand_over, "node 2 leads");
    check(first, &hand_over, "node 2 leads already\n");
    check(first, "holdfast audit", "");
}

#[test]
#[ignore = "slow"]
fn all_members_return_with_new_addresses() {
    let folder = tempfile::tempdir().unwrap();
    let founders = [1, 2, 3].map(|id| NodeSetup::new(folder.path(), id));
    let found = "holdfast serve --config holdfast.toml --bootstrap";
    let nodes = founders.each_ref().map(|setup| Node::start(setup.serve(found, &founders)));
    let plan =
        concat!("holdfast plan apply ", env!("CARGO_MANIFEST_DIR"), "/../scripts/plans/three-level.yaml");
    eventually("the cluster is founded and has a plan", || {
        let answer = run(&founders[0], plan);
        if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
    });
    eventually("all nodes have the whole log", || {
        let answer = run(&founders[0], "holdfast status --json");
        let status: serde_json::Value = serde_json::from_str(&answer.stdout).unwrap_or_default();
        let is_whole = (0..founders.len()).all(|at| status["members"][at]["lag"] == 0);
        if is_whole { Ok(()) } else { Err(answer.stdout) }
    });
    for node in nodes {
        node.kill();
    }

    let [serve, list] = commands(MOVE_ALL);
    let moved = [1, 2, 3].map(|id| NodeSetup::new(folder.path(), id));
    let _nodes = moved.each_ref().map(|setup| Node::start(setup.serve(&serve, &moved)));
    eventually("the cluster knows the new addresses", || {
        let answer = run(&moved[0], &list);
        let are_known = moved.iter().all(|setup| answer.stdout.contains(&setup.client));
        if are_known { Ok(()) } else { Err(format!("{}{}", answer.stdout, answer.stderr)) }
    });
    check(&moved[0], "holdfast reserve acme --user ada --amount tokens=7 --route chat.generate", "RESERVED");
}

//! Backups: a cluster is lost, and a new one begins with its backup.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_client::{Amounts, CallError, Client, ErrorReason, Failure, Request, Unit, v1};
use holdfast_ledger::ShardId;
use holdfast_ports::HeldPort;
use serde_json::Value;

use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, program};
use crate::operate::page;

/// The sections of the page that these tests run.
pub const SECTIONS: &[&str] = &["Take a backup"];

/// A restore without systemd and TLS. `restore.rs` runs the one of the page.
const RESTORE: [&str; 4] = [
    "holdfast snapshot restore ledger.backup --config node-1.toml",
    "holdfast serve --config node-1.toml",
    "holdfast serve --config node-2.toml --join",
    "holdfast member add 2 --peer 10.0.0.2:7421",
];

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - name: chat
    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 50 }, total_max: { tokens: 50 }, share: 50% }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }
";

const SECRETS: [&str; 2] = ["first-start-first-start-first-start", "second-start-second-start-second"];

/// The configuration file of a node with fixed ports. They stay bound, so that no other test gets them.
pub(super) struct NodeFile {
    pub(super) config: PathBuf,
    pub(super) peer: String,
    _ports: [HeldPort; 3],
}

impl NodeFile {
    pub(super) fn new(folder: &Path, node_id: u64) -> NodeFile {
        let ports = [(); 3].map(|()| HeldPort::any().unwrap());
        let at = |port: usize| ports[port].address();
        let data = folder.join(format!("node-{node_id}"));
        let text = format!(
            "cluster_id = \"later\"\nnode_id = {node_id}\ndata_dir = {data:?}\n\
             client.listen = {:?}\npeer.listen = {:?}\nhttp.listen = {:?}\n\
             raft = {{ heartbeat_ms = 50, election_ms_min = 200, election_ms_max = 400, clock_bound_ms = 500 }}\n",
            at(0),
            at(1),
            at(2)
        );
        let config = folder.join(format!("node-{node_id}.toml"));
        std::fs::write(&config, text).unwrap();
        NodeFile { config, peer: at(1), _ports: ports }
    }
}

/// The words of a command of the page after `holdfast`, with the test's own files and addresses.
fn words(command: &str, replaced: &[(&str, &str)]) -> Vec<String> {
    let mut words = command.split_whitespace();
    assert_eq!(words.next(), Some("holdfast"), "{command}");
    let own = |word: &str| {
        replaced.iter().find(|(of_page, _)| *of_page == word).map_or(word, |(_, own)| *own).to_owned()
    };
    words.map(own).collect()
}

fn ask(node: &Node, words: &[String]) -> Answer {
    node.ask(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Runs a command that needs no cluster.
fn run(words: &[String]) -> Answer {
    Answer::of(program().arg("--json").args(words).output().unwrap())
}

fn serve(words: &[String]) -> Node {
    let mut command: Command = program();
    command.args(words).arg("--stop-with-stdin");
    Node::start(command)
}

fn tokens(node: &Node) -> Value {
    node.ask(&["quota", "acme"]).document()["limits"][0].clone()
}

async fn issue(client: &Client, secret: &str, id: &str) -> Result<v1::ShardCertificate, Failure> {
    let subject = v1::ShardSubject { tenant: "acme".into(), route: "chat".into(), ..Default::default() };
    let amounts = Some(Amounts::NONE.with(Unit::Tokens, 10).into());
    let ask = v1::ShardAsk { id: id.into(), subject: Some(subject), amounts, ..Default::default() };
    client.issue_shards("g1", secret, vec![ask]).await.unwrap().remove(0)
}

fn reason<T: std::fmt::Debug>(outcome: Result<T, CallError>) -> ErrorReason {
    outcome.unwrap_err().reason().unwrap()
}

/// Uses 20 tokens, holds 30, and puts 10 into a shard of a gateway.
async fn load(client: Client, shard: &str) {
    let mut used = client.reserve(Request::new("acme", "chat").tokens(20)).await.unwrap();
    used.start("op-1").await.unwrap();
    used.settle(Amounts::NONE.with(Unit::Tokens, 20)).await.unwrap();
    client.reserve(Request::new("acme", "chat").tokens(30)).await.unwrap().detach();
    client.register_gateway("g1", SECRETS[0], 0).await.unwrap();
    issue(&client, SECRETS[0], shard).await.unwrap();
}

/// The gateway of the old cluster gets nothing, and only its secret closes its shard. Its next start registers again.
async fn old_gateway_is_fenced(client: Client, shard: &str) {
    assert_eq!(issue(&client, SECRETS[0], shard).await.unwrap_err().reason, ErrorReason::WrongIdentity);
    let close = v1::CloseShardRequest { id: shard.into(), secret: SECRETS[1].into(), ..Default::default() };
    assert_eq!(reason(client.close_shard(close).await), ErrorReason::WrongIdentity);
    let known = client.register_gateway("g1", SECRETS[1], 0).await.unwrap_err();
    let before = known.failure().unwrap().facts.metadata["boot_epoch"].parse().unwrap();
    client.register_gateway("g1", SECRETS[1], before).await.unwrap();
}

#[test]
fn a_lost_cluster_begins_anew_with_its_backup() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (NodeFile::new(folder.path(), 1), NodeFile::new(folder.path(), 2));
    let backup = folder.path().join("ledger.backup").display().to_string();
    let replaced = [
        ("ledger.backup", backup.as_str()),
        ("node-1.toml", first.config.to_str().unwrap()),
        ("node-2.toml", second.config.to_str().unwrap()),
        ("10.0.0.2:7421", second.peer.as_str()),
    ];
    let commands: Vec<Vec<String>> = page::commands(SECTIONS[0])
        .iter()
        .map(String::as_str)
        .chain(RESTORE)
        .map(|command| words(command, &replaced))
        .collect();
    let [save, status, restore, serve_first, serve_second, add] = commands.as_slice() else {
        panic!("the section has other commands: {commands:?}");
    };

    let old = folder.path().join("old");
    std::fs::create_dir(&old).unwrap();
    let node = Site::new(&old, "").start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let shard = ShardId::from_parts(now_ms, 1).to_string();
    node.with_client(async |client| load(client, &shard).await);
    let before = tokens(&node);
    let saved = ask(&node, save).document();
    let again = ask(&node, save);
    assert!(again.code == 1 && again.stderr.contains("exists already"), "{}", again.stderr);
    let found = run(status).document();
    assert_eq!((&found["revision"], &found["bytes"]), (&saved["revision"], &saved["bytes"]));
    assert_eq!((&found["cluster_id"], &found["tenants"]), (&"test".into(), &1.into()), "{found}");
    assert_eq!((&found["reservations_open"], &found["shards_open"]), (&1.into(), &1.into()), "{found}");
    let plan =
        run(&["snapshot".into(), "status".into(), folder.path().join("plan.yaml").display().to_string()]);
    assert!(plan.code == 1 && plan.stderr.contains("is not a backup"), "{}", plan.stderr);
    let reserve = ["reserve", "acme", "--route", "chat", "--amount", "tokens=5"];
    let late = node.ask(&reserve).document()["id"].as_str().unwrap().to_owned();
    node.kill();

    let same = run(&[restore.as_slice(), &["--set".into(), "cluster_id=test".into()]].concat());
    assert!(same.code == 1 && same.stderr.contains("give a new cluster_id"), "{}", same.stderr);
    assert!(same.stderr.contains("holdfast member replace"), "{}", same.stderr);
    assert_eq!(run(restore).document()["cluster_id"], "later");
    let twice = run(restore);
    assert!(twice.code == 1 && twice.stderr.contains("has the data of node 1"), "{}", twice.stderr);

    let node = serve(serve_first);
    let after = eventually("the restored node leads", || match node.ask(&["quota", "acme"]) {
        answer if answer.code == 0 => Ok(tokens(&node)),
        answer => Err(answer.stderr),
    });
    assert_eq!((&after["held"], &after["remaining"]), (&before["held"], &before["remaining"]), "{after}");
    let old = node.ask(&[&reserve[..], &["--id", &late]].concat());
    assert!(old.code == 3 && old.stderr.contains("ID_TOO_OLD"), "{}", old.stderr);
    eventually("the old gateway's shard is lost", || {
        let shards = node.ask(&["shard", "list", "--all"]).document().to_string();
        if shards.contains("LOST") { Ok(()) } else { Err(shards) }
    });
    node.with_client(async |client| old_gateway_is_fenced(client, &shard).await);

    let _joined = serve(serve_second);
    assert_eq!(ask(&node, add).code, 0);
    eventually("both nodes have the same ledger", || {
        let audit = node.ask(&["audit"]);
        let both =
            audit.code == 0 && audit.document()["nodes"].as_array().is_some_and(|nodes| nodes.len() == 2);
        if both { Ok(()) } else { Err(audit.stdout + &audit.stderr) }
    });
    // New ids are admitted when they are certainly later than all old ones.
    eventually("a new request is admitted", || match node.ask(&reserve) {
        answer if answer.code == 0 => Ok(()),
        answer => Err(answer.stderr),
    });
}

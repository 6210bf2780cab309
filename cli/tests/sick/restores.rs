//! The time after a restore, and during an upgrade.

use holdfast_client::v1;
use holdfast_ledger::ReservationId;
use serde_json::json;

use super::*;
use crate::restarts::service::Service;

fn new_id() -> String {
    ReservationId(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() << 80).to_string()
}

fn tokens() -> Option<v1::Amounts> {
    Some(v1::Amounts { amounts: vec![v1::UnitAmount { unit: v1::Unit::Tokens.into(), amount: 9 }] })
}

/// Starts a new cluster from a backup of `old`. Nothing listens on the last port.
fn restore(old: &Node, folder: &TempDir, flags: &[&str]) -> (Node, [holdfast_ports::HeldPort; 4]) {
    let file = folder.path().join("backup");
    let site = Site::new(folder.path(), "");
    until("the backup is saved", || old.ask(&["snapshot", "save", file.to_str().unwrap()]).code == 0);
    let ports = [(); 4].map(|()| holdfast_ports::HeldPort::any().unwrap());
    let listens = ["client", "peer", "http"]
        .iter()
        .zip(&ports)
        .map(|(name, port)| format!("--set={name}.listen={}", port.address()));
    let settings: Vec<String> = listens.chain(["--set=cluster_id=new".to_owned()]).collect();
    let restored = program()
        .args(["snapshot", "restore"])
        .arg(file)
        .arg("--config")
        .arg(folder.path().join("node.toml"))
        .args(&settings)
        .output()
        .unwrap();
    assert!(restored.status.success(), "{restored:?}");
    let node =
        site.start(&settings.iter().map(String::as_str).chain(flags.iter().copied()).collect::<Vec<_>>());
    (node, ports)
}

/// Kills a gateway that has an unused shard. Returns its configuration.
fn leave_shard(node: &Node, folder: &TempDir, ttl: &str) -> String {
    let terms = format!(
        "    on_unavailable: shard\n    emergency: {{ ttl: {ttl}, per_gateway_max: {{ tokens: 5000 }}, total_max: {{ tokens: 5000 }} }}\nlimits:"
    );
    node.publish(folder.path(), &PLAN.replace("limits:", &terms));
    let no_provider = holdfast_ports::HeldPort::any().unwrap();
    let config =
        format!("name = \"g1\"\ndata_dir = \"g1\"\nupstream.url = \"http://{}\"", no_provider.address());
    let gateway = Service::gateway(folder.path(), node.address(), &config, &[]).ready();
    let chat = json!({"model": "large", "max_tokens": 5, "messages": []});
    assert_eq!(gateway.post("/v1/chat/completions", "acme", &chat).status, 502);
    until("it has a shard", || gateway.get("/metrics").body.contains("holdfast_gateway_shards 1\n"));
    config
}

/// Restores a cluster while a gateway with an unused shard is stopped. An operator may close the shard with `close_flag`.
/// Runs the command in the line that the gateway logs at its next start, and returns the tokens on the bill.
fn follow_advice_after_restore(close_flag: Option<&str>, line: &str) -> i128 {
    let [old_folder, folder] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let old = Site::new(old_folder.path(), "").start(&["--bootstrap"]);
    let config = leave_shard(&old, &folder, "30s");

    let (node, _ports) = restore(&old, &folder, &[]);
    until("the shard is lost", || node.ask(&["shard", "list", "--all"]).stdout.contains("LOST"));
    if let Some(flag) = close_flag {
        let list = node.ask(&["shard", "list", "--all"]).document();
        let id = list["shards"][0]["id"].as_str().unwrap();
        node.ask_text(&["shard", "close", id, flag, "--reason", "an estimate"]);
    }
    follow_advice(&node, &Service::gateway(folder.path(), node.address(), &config, &[]).logs(line, 1))
}

/// Runs the command in a line of the log, which must give all usage back to the limit. Returns the tokens on the bill.
fn follow_advice(node: &Node, line: &str) -> i128 {
    let used = || node.ask(&["quota", "acme"]).document()["limits"][0]["used"].as_u64().unwrap();
    assert!(used() > 0);
    let excess = line.rsplit_once("tokens=").unwrap().1.trim_end().trim_end_matches('"');
    let command = line.split('`').nth(1).unwrap();
    let command = command.replace("LIMIT", "tokens").replace("TENANT", "acme").replace("AMOUNT", excess);
    let list = node.ask(&["shard", "list", "--all"]).document();
    let command = command.replace(" ID ", &format!(" {} ", list["shards"][0]["id"].as_str().unwrap()));
    // A restored ledger refuses new ids in its first seconds.
    until(&command, || node.ask(&command.split(' ').skip(1).collect::<Vec<_>>()).code == 0);
    assert_eq!(used(), 0, "{line}");
    let rows = node.with_client(async |client| client.usage_page(Default::default()).await.unwrap().rows);
    let billed =
        rows.iter().filter(|row| matches!(row.kind(), v1::UsageKind::Shard | v1::UsageKind::Correction));
    billed.map(|row| holdfast_proto::usage::export::amount(row, v1::Unit::Tokens)).sum()
}

#[test]
#[ignore = "slow"]
fn a_gateway_names_what_an_operator_has_booked_too_much_for_its_shard() {
    assert_eq!(follow_advice_after_restore(Some("--actual=tokens=7"), "refund the excess"), 0);
}

#[test]
#[ignore = "slow"]
fn a_gateway_names_the_correction_of_a_shard_that_was_closed_as_unknown() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    let config = leave_shard(&node, &folder, "5s");
    let list = node.ask(&["shard", "list"]).document();
    let id = list["shards"][0]["id"].as_str().unwrap();
    until("the shard has expired", || {
        node.ask(&["shard", "close", id, "--unknown", "--reason", "lost"]).code == 0
    });
    let mut gateway = Service::gateway(folder.path(), node.address(), &config, &[]);
    assert_eq!(follow_advice(&node, &gateway.logs("closed with unknown usage", 1)), 0);
}

#[test]
#[ignore = "slow"]
fn after_a_restore_chats_are_told_to_retry_and_doctor_names_lost_shards() {
    let (old, folder) = (Member::start(1, ""), tempfile::tempdir().unwrap());
    let route = "routes:\n  - { name: lent, on_unavailable: shard, emergency: { per_gateway_max: { tokens: 50 }, total_max: { tokens: 100 } } }";
    old.node.publish(folder.path(), &PLAN.replace("routes:", route));
    let (shard, secret) = (new_id(), "first-start-first-start-first-start");
    old.node.with_client(async |client| {
        let subject = v1::ShardSubject { tenant: "acme".into(), route: "lent".into(), ..Default::default() };
        let ask = v1::ShardAsk {
            id: shard.clone(),
            subject: Some(subject),
            amounts: tokens(),
            ..Default::default()
        };
        client.register_gateway("g1", secret, 0).await.unwrap();
        client.issue_shards("g1", secret, vec![ask]).await.unwrap().remove(0).unwrap();
    });
    let (node, ports) = restore(&old.node, &folder, &[]);
    let upstream = format!("upstream.url = \"http://{}\"", ports[3].address());
    let gateway = Service::gateway(folder.path(), node.address(), &upstream, &[]).ready();
    let chat = json!({"model": "large", "messages": []}).to_string();
    until("a chat is admitted", || {
        let reply =
            send_once(&gateway.address, "POST", "/v1/chat/completions", &[("x-tenant", "acme")], &chat);
        // No provider listens.
        assert!(
            reply.status == 502 || (reply.status, reply.header("retry-after")) == (503, "1"),
            "{}",
            reply.body
        );
        reply.status == 502
    });
    doctor_finds(&node, "warning", &shard);
}

//! Who did what to the cluster, and how a removed member ends.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use holdfast_proto::access::calls_of_admins;
use holdfast_tls::Role;
use holdfast_tls::authority::Validity;
use serde_json::Value;

use super::logs::{check_json, check_text};
use super::site::{NodePorts, Site, until_says};
use crate::common::node::SOON;
use crate::common::stalls::check_without_stall;

/// Each call that only admins may make, with its event and who makes it in the test below.
const ACTS: [(&str, &str, &str); 10] = [
    ("holdfast.v1.UsageRecord/AcceptGaps", "GAPS_ACCEPTED", "lee"),
    ("holdfast.v1.Upgrades/Finish", "RULES_RAISED", "kim"),
    ("holdfast.v1.Backups/Save", "BACKUP_TAKEN", "kim"),
    ("holdfast.v1.Members/Add", "MEMBER_ADDED", "kim"),
    ("holdfast.v1.Members/Promote", "MEMBER_PROMOTED", "lee"),
    // A follower reports its backup with this call.
    ("holdfast.v1.Backups/ReadPoint", "BACKUP_TAKEN", "lee"),
    ("holdfast.v1.Clocks/Accept", "CLOCKS_ACCEPTED", "kim"),
    ("holdfast.v1.Members/Replace", "MEMBER_REPLACED", "kim"),
    ("holdfast.v1.Members/TransferLeader", "LEADER_TRANSFER", "lee"),
    ("holdfast.v1.Members/Remove", "MEMBER_REMOVED", "lee"),
];

#[test]
fn every_call_of_an_admin_has_an_event() {
    let (mut calls, mut known) = (calls_of_admins(), ACTS.map(|(call, _, _)| call));
    calls.sort();
    known.sort_unstable();
    assert_eq!(
        calls, known,
        "a new call needs an event (node/src/api/acts.rs), and a step in the test of all acts"
    );
}

/// A chat server. Returns its address and the requests that it gets.
fn chat_server() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (mut request, mut part) = (Vec::new(), [0; 4_096]);
            while !request.ends_with(b"}") {
                let Ok(length @ 1..) = stream.read(&mut part) else { break };
                request.extend(&part[..length]);
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\nok").ok();
            if sender.send(String::from_utf8_lossy(&request).into_owned()).is_err() {
                return;
            }
        }
    });
    (address, requests)
}

#[test]
#[ignore = "slow"]
fn acts_have_names_and_removed_members_end_cleanly() {
    // An act waits only a second for its event.
    check_without_stall(make_all_acts);
}

fn make_all_acts() {
    let site = Site::new("test");
    let cert = site.sign(Role::Admin, "kim", Validity::days(1));
    let kim = ["--cacert", "ca.pem", "--cert", &cert];
    let [first, second, third, fourth] = [1, 2, 3, 4].map(NodePorts::new);
    let at = first.client.as_str();

    // Under older rules, the log has the act.
    let one = site.node(&first, &[&first], &["--bootstrap", "--rules-version", "9"]);
    let key: Value = serde_json::from_str(&site.done(at, &kim, "--json key create lee --admin")).unwrap();
    let lee = ["--cacert", "ca.pem", "--token", key["secret"].as_str().unwrap()];
    site.done(at, &lee, "snapshot save old.backup");
    assert!(one.log().contains("act=\"BACKUP_TAKEN\" actor=\"lee\""), "{}", one.log());
    assert!(!site.done(at, &kim, "events").contains("BACKUP_TAKEN"));
    check_text(&one.kill());
    let one = site.node(&first, &[&first], &[]);
    site.done(at, &kim, "upgrade finish");
    let (chat, messages) = chat_server();
    site.done(at, &kim, &format!("webhook set --url http://{chat}/hook --format slack"));
    site.done(at, &kim, "snapshot save first.backup");

    let json = ["--join", "--set", "log_format=json"];
    let (two, three) = (site.node(&second, &[], &json), site.node(&third, &[], &["--join"]));
    let four = site.node(&fourth, &[], &json);
    site.done(at, &kim, &format!("member add 2 --peer {} --learner", second.peer));
    site.done(at, &lee, "member promote 2");
    site.done(at, &kim, &format!("member add 3 --peer {}", third.peer));
    // A follower passes on the name of a key and of a certificate.
    for (admin, file) in [(&lee, "lee"), (&kim, "kim")] {
        site.done(&second.client, admin, &format!("snapshot save {file}.backup"));
    }
    site.done(at, &kim, "clock accept");
    site.done(at, &lee, "usage accept-gaps --reason drill");

    // This member is down while it is removed.
    check_text(&three.kill());
    site.done(at, &kim, &format!("member replace 3 --with 4 --peer {}", fourth.peer));
    let (code, log) = site.node(&third, &[], &[]).ended();
    assert!(log.lines().last().unwrap().contains("stopped for good: node 3 was removed"), "{log}");
    assert!(code == Some(0) && !log.contains("ERROR"), "{code:?}: {log}");
    check_text(&log);
    let unit = include_str!("../../../scripts/systemd/holdfast.service");
    assert!(unit.contains("\nRestart=on-failure\n"), "systemd must not start it again after exit code 0");

    check_json(&four.kill());
    let moved = NodePorts::new(4);
    let four = site.node(&moved, &[], &json[1..]);
    until_says(&["MEMBER_MOVED", &moved.peer, "by node-4"], || site.done(at, &kim, "events"));
    // Node 2 may have won an election. A call that moves nothing is no act.
    site.done(at, &kim, "member move-leader 1");
    site.done(at, &lee, "member move-leader 2");
    site.done(at, &lee, "member remove 4");
    let (code, log) = four.ended();
    let last = check_json(&log);
    assert!(code == Some(0) && last["message"].as_str().unwrap().contains("node 4 was removed"), "{log}");

    let events = until_says(&["MEMBER_REMOVED"], || site.done(at, &kim, "--json events"));
    let events: Vec<Value> = events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let count =
        |kind: &str, actor: &str| events.iter().filter(|e| e["kind"] == kind && e["actor"] == actor).count();
    let logs = [one.kill(), two.kill()];
    for (call, kind, actor) in ACTS {
        // Kim has added two members and taken two backups. A command that asks for the progress makes no further event.
        let expected = if actor == "kim" && ["MEMBER_ADDED", "BACKUP_TAKEN"].contains(&kind) { 2 } else { 1 };
        assert_eq!(count(kind, actor), expected, "{call}: {events:#?}");
        let is_logged = |line: &str| line.contains(kind) && line.contains(&format!("\"{actor}\""));
        assert!(logs.concat().lines().any(is_logged), "{call}: {}", logs.concat());
    }
    check_text(&logs[0]);
    check_json(&logs[1]);
    let mut sent = std::iter::from_fn(|| messages.recv_timeout(SOON).ok());
    let message = sent.nth(1).unwrap();
    assert!(message.contains("*Backup taken*") && message.contains("By `kim`"), "{message}");
}

//! What the chart and the services need from the program.

use std::os::unix::fs::{MetadataExt, chown};
use std::process::Command;

use holdfast_ports::HeldPort;

use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, http, program};

fn plan(amount: u64) -> String {
    format!(
        "schema: admissionBudget.v1\nroutes: [{{ name: chat }}]\nlimits:\n  rate: {{ scope: tenant, unit: requests, bucket: {{ amount: {amount} }} }}"
    )
}

#[test]
fn an_installer_replaces_only_its_own_plan() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    let file = folder.path().join("wanted.yaml");
    let init = |amount, flags: &[&str]| {
        std::fs::write(&file, plan(amount)).unwrap();
        node.ask(&[&["plan", "init", file.to_str().unwrap()], flags].concat())
    };
    let active = || node.ask_text(&["plan", "get"]);

    assert_eq!(node.ask(&["plan", "init"]).document()["changed"], true);
    assert!(active().contains("team-month"));
    assert_eq!(init(5, &[]).document()["changed"], true);
    assert_eq!(init(6, &["--strict"]).document()["changed"], true);
    assert_eq!(node.ask(&["plan", "init"]).document()["changed"], false);

    node.publish(folder.path(), &active().replace("amount: 6", "amount: 7"));
    let kept = init(8, &[]).document();
    assert!(kept["warnings"][0]["problem"].as_str().unwrap().contains("was not published"), "{kept}");
    assert_eq!(init(8, &["--strict"]).code, 3);
    assert_eq!(init(7, &["--strict"]).document().get("warnings"), None);
    assert!(active().contains("amount: 7"));

    node.ask_text(&["plan", "rollback"]);
    assert_eq!(init(8, &[]).document()["changed"], false);
    assert!(active().contains("amount: 6"));

    let previous = folder.path().join("previous.yaml");
    for (text, is_replaced) in [("no plan".to_owned(), false), (plan(7), false), (plan(6), true)] {
        std::fs::write(&previous, text).unwrap();
        assert_eq!(init(8, &["--replaces", previous.to_str().unwrap()]).document()["changed"], is_replaced);
    }

    let saved = active();
    for amount in [9, 10] {
        node.ask_text(&["limit", "set", "rate", &amount.to_string(), "--tenant", "acme"]);
        assert_eq!(init(amount, &[]).document()["changed"], true);
    }
    node.publish(folder.path(), &saved);
    assert_eq!(init(10, &[]).document()["changed"], false);
}

#[test]
fn a_command_names_the_endpoint_that_it_cannot_reach_if_the_others_wait_for_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let waiting = Site::new(folder.path(), "").start(&["--join"]);
    let leader = HeldPort::any().unwrap();
    let mut add = program();
    add.args(["member", "add", "2", "--peer", waiting.address(), "--deadline", "2s", "--endpoints"]);
    add.arg(format!("{},{}", leader.address(), waiting.address()));
    // On a busy machine, the deadline may end during an attempt. The outcome is then unknown.
    eventually("it names the endpoint", || {
        let said = Answer::of(add.output().unwrap()).stderr;
        if said.contains(&format!("came from {}", leader.address())) { Ok(()) } else { Err(said) }
    });
}

#[test]
fn member_add_can_wait_for_a_node_that_starts_later() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let node = Site::new(first.path(), "").start(&["--bootstrap"]);
    let port = HeldPort::any().unwrap();
    let peer = port.address().to_string();
    let mut add = program();
    add.args(["member", "add", "2", "--peer", &peer, "--retry-for", "1m", "--endpoints", node.address()]);
    let mut adding = Node::spawn(add);
    adding.logs("no node listens for peers");
    let _new = Site::new(second.path(), "").start(&[
        "--join",
        "--set=node_id=2",
        &format!("--set=peer.listen={peer}"),
    ]);
    let (status, log) = adding.wait();
    assert!(status.success(), "{log}");
    assert_eq!(node.ask(&["member", "list"]).document()["members"][1]["voter"], true);
}

#[test]
fn the_metrics_follow_the_end_of_a_watched_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let config = format!("access.watched_cert = {:?}\n", folder.path().join("admin-kim.pem"));
    let node = Site::new(folder.path(), &config).start(&["--bootstrap"]);
    node.publish(folder.path(), &plan(1));
    let members = node.ask(&["member", "list"]).document();
    let days_left = || {
        let page =
            http::send(members["members"][0]["http"].as_str().unwrap(), "GET", "/metrics", &[], "").body;
        let name = "holdfast_certificate_expires_seconds{certificate=\"admin\"} ";
        page.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse::<i64>().unwrap() / 86_400
    };
    assert_eq!(days_left(), 0);
    for command in ["cert authority --cluster holdfast", "cert person kim --role admin"] {
        assert!(program().args(command.split(' ')).current_dir(&folder).output().unwrap().status.success());
    }
    assert!((89..=90).contains(&days_left()));
}

#[test]
fn lines_have_a_priority_only_on_the_stream_of_the_journal() {
    for (format, is_journal) in [("text", true), ("json", true), ("text", false)] {
        let folder = tempfile::tempdir().unwrap();
        let log = tempfile::NamedTempFile::new().unwrap();
        let stream = std::fs::metadata(if is_journal { log.path() } else { folder.path() }).unwrap();
        let site = Site::new(folder.path(), &format!("log_format = {format:?}\n"));
        let mut serve = program();
        serve.args(site.args(&["--bootstrap"])).stderr(log.as_file().try_clone().unwrap());
        serve
            .env("JOURNAL_STREAM", format!("{}:{}", stream.dev(), stream.ino()))
            .stdout(std::process::Stdio::null());
        let mut running = serve.stdin(std::process::Stdio::piped()).spawn().unwrap();
        let read = || std::fs::read_to_string(&log).unwrap();
        eventually("the node leads", || if read().contains("lead") { Ok(()) } else { Err(read()) });
        // A second node fails, because the directory is in use.
        assert!(!serve.status().unwrap().success());
        running.kill().unwrap();
        running.wait().unwrap();
        for (words, prefix) in [("INFO", "<6>"), ("is in use", "<3>")] {
            let has_prefix =
                read().lines().find(|line| line.contains(words)).map(|line| line.starts_with(prefix));
            assert_eq!(has_prefix, Some(is_journal), "{}", read());
        }
    }
}

#[test]
fn a_restore_by_root_leaves_files_of_the_directorys_owner() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("service");
    std::fs::create_dir(&home).unwrap();
    if chown(&home, Some(4711), Some(4712)).is_err() {
        eprintln!("skipped: only root can give files away");
        return;
    }
    std::fs::write(home.join("of-root"), "").unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), &plan(1));
    let backup = folder.path().join("backup");
    node.ask_text(&["snapshot", "save", backup.to_str().unwrap()]);
    let mut restore = program();
    restore.args(["snapshot", "restore", "--set=data_dir=node", "--set=cluster_id=new"]).arg(backup);
    let answer = Answer::of(restore.current_dir(&home).output().unwrap());
    assert_eq!(answer.code, 0, "{}", answer.stderr);
    let others = Command::new("find").args([".", "!", "-user", "4711"]).current_dir(&home).output().unwrap();
    assert_eq!(String::from_utf8(others.stdout).unwrap(), "./of-root\n");
}

#[test]
fn a_check_can_open_the_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| Answer::of(program().args(line.split(' ')).current_dir(&folder).output().unwrap());
    run("cert authority --cluster holdfast");
    run("cert node 1 --address 127.0.0.1");
    std::fs::create_dir(folder.path().join("other")).unwrap();
    run("cert authority --cluster holdfast --dir other");
    run("cert gateway a --address 127.0.0.1");
    let files = "--set=tls.ca=ca.pem --set=tls.cert=node-1.pem --set=tls.key=node-1.key";
    for (command, code) in [
        ("serve --set=node_id=1", 0),
        ("serve --set=node_id=2", 1),
        ("gateway --set=tls.crl=ca.crl", 0),
        ("gateway --set=tls.crl=missing", 1),
        ("gateway --set=ledger.ca=ca.pem --set=ledger.cert=gateway-a.pem --set=ledger.key=gateway-a.key", 0),
        (
            "gateway --set=ledger.ca=other/ca.pem --set=ledger.cert=gateway-a.pem --set=ledger.key=gateway-a.key",
            1,
        ),
    ] {
        assert_eq!(run(&format!("{command} --check {files}")).code, 0, "{command}");
        let answer = run(&format!("{command} --check --certificates {files}"));
        assert_eq!(answer.code, code, "{command}: {}", answer.stderr);
    }
}

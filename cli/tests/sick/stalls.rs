//! What operators see when members stall, or are not where the cluster expects them.

use std::process::Command;

use super::*;
use crate::common::Dev;

/// A process that is stopped until this is dropped.
struct Stall {
    pid: String,
}

impl Stall {
    fn begin(dev: &Dev, at: usize) -> Stall {
        let pid = dev.node(at, "pid");
        assert!(Command::new("kill").args(["-STOP", &pid]).status().unwrap().success());
        Stall { pid }
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        Command::new("kill").args(["-CONT", &self.pid]).status().ok();
    }
}

fn read_metrics(dev: &Dev, at: usize) -> String {
    send_once(dev.node(at, "http").trim_start_matches("http://"), "GET", "/metrics", &[], "").body
}

fn read_metric(dev: &Dev, at: usize, name: &str) -> u64 {
    let page = read_metrics(dev, at);
    let value = page.lines().find_map(|line| line.strip_prefix(&format!("holdfast_{name} ")));
    value.unwrap_or_else(|| panic!("{name}: {page}")).parse().unwrap()
}

/// The position of the leader, once all members follow it.
fn wait_for_leader(dev: &Dev) -> usize {
    eventually("all members follow one leader", || {
        let term = read_metric(dev, 0, "term");
        if !(0..3).all(|at| read_metric(dev, at, "term") == term && read_metric(dev, at, "has_leader") == 1) {
            return Err("they do not agree".to_owned());
        }
        (0..3).find(|at| read_metric(dev, *at, "is_leader") == 1).ok_or_else(|| "none leads".to_owned())
    })
}

#[test]
fn the_log_and_doctor_tell_why_leaders_keep_changing() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let dev = Dev::start(&data);
    for _ in 0..4 {
        let leader = wait_for_leader(&dev);
        let _stall = Stall::begin(&dev, leader);
        until("another member leads", || {
            (0..3).any(|at| at != leader && read_metric(&dev, at, "is_leader") == 1)
        });
    }
    until("the alert's counter has them", || {
        let name = "unplanned_elections_total";
        (0..3).any(|at| read_metrics(&dev, at).contains(name) && read_metric(&dev, at, name) >= 3)
    });
    eventually("doctor names the cause", || {
        let report = dev.ask(&["doctor"]).stdout;
        if report.contains("unplanned elections") && report.contains("was silent for") {
            Ok(())
        } else {
            Err(report)
        }
    });
    eventually("a log names the cause", || {
        let logs = [1, 2, 3]
            .map(|id| std::fs::read_to_string(data.join(format!("node-{id}.log"))).unwrap())
            .concat();
        let is_named =
            logs.lines().any(|line| line.contains("leads in term") && line.contains("was silent for"));
        if is_named { Ok(()) } else { Err(logs) }
    });
}

#[test]
#[ignore = "slow"]
fn a_lost_quorum_is_no_wrong_clock() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    dev.kill_node(2);
    // On a busy machine, the leader may change just before the stall. Then the attempt is repeated.
    eventually("a leader without a quorum refuses a write", || {
        let leader = (0..2).find(|at| read_metric(&dev, *at, "is_leader") == 1).ok_or("none leads")?;
        let _stall = Stall::begin(&dev, 1 - leader);
        for _ in 0..3 {
            let answer = dev.ask_at(leader, &["--deadline", "1s", "release", "01MB507G97H5H3JGBQNNGTCD9V"]);
            assert!(!answer.stderr.to_lowercase().contains("clock"), "{}", answer.stderr);
            assert_eq!(read_metric(&dev, leader, "clock_faults_total"), 0);
            if read_metrics(&dev, leader).contains("holdfast_failures_total{reason=\"NO_QUORUM\"}") {
                return Ok(());
            }
        }
        Err(read_metrics(&dev, leader))
    });
}

#[test]
fn status_counts_a_member_that_answers_at_a_new_address() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let dev = Dev::start(&data);
    let port = holdfast_ports::HeldPort::any().unwrap();
    let address = port.address();
    wait_for_leader(&dev);
    for at in 0..3 {
        dev.kill_node(at);
    }
    until("the node has ended", || std::net::TcpStream::connect(dev.node(0, "client")).is_err());
    let mut command = program();
    command.args(["serve", "--stop-with-stdin", "--config"]).arg(data.join("node-1.toml"));
    command.args([format!("--set=client.listen={address}"), format!("--set=client.advertise={address}")]);
    let moved = Node::start(command);
    eventually("status has found the member", || {
        let status = moved.ask(&["status"]).stdout;
        let is_found = status.contains("1 of 3 nodes answers")
            && status.contains(&format!("Node 1 answers at {address}"))
            && status.contains("`members`");
        if is_found { Ok(()) } else { Err(status) }
    });
    doctor_finds(&moved, "problem", "Node 1 answers at");
}

//! The commands in alerts, refusals and answers work when they are pasted into a shell.

use std::path::Path;
use std::process::Stdio;

use tempfile::TempDir;

use crate::alerts::Receiver;
use crate::common::node::{Node, Site};
use crate::common::{Answer, program, program_at};

const PLAN: &str = "schema: admissionBudget.v1\nroutes: [{ name: chat }]\nlabels: { run: { from: caller } }\nlimits:\n  \
                    own: { scope: user, unit: tokens, period: { limit: 100, every: lifetime } }\n  \
                    job: { scope: tenant+run, unit: requests, period: { limit: 100, every: lifetime } }\n";

fn start() -> (Node, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    (node, folder)
}

/// The last command in `text`, with an amount for its placeholder.
fn find_command(text: &str) -> String {
    let (_, rest) = text.rsplit_once("`holdfast ").unwrap_or_else(|| panic!("no command in {text}"));
    format!("holdfast {}", rest.split('`').next().unwrap().replace("AMOUNT", "1000"))
}

fn paste(node: &Node, command: &str) -> Answer {
    let mut shell = program_at(Path::new("/bin/sh"));
    shell.env("PATH", Path::new(env!("CARGO_BIN_EXE_holdfast")).parent().unwrap());
    shell.env("HOLDFAST_ENDPOINTS", node.address());
    Answer::of(shell.args(["-c", command]).stdin(Stdio::null()).output().unwrap())
}

fn follow(node: &Node, text: &str) {
    let command = find_command(text);
    let answer = paste(node, &command);
    assert_eq!(answer.code, 0, "{command}: {}", answer.stderr);
}

fn ask(node: &Node, act: &str, subject: &str, amount: &str) -> Answer {
    node.ask(&[act, "web", "--route", "chat", subject, "--amount", amount])
}

/// Follows the alert about each user's spent budget. `field` points to the text in the webhook's body.
fn follow_alerts(format: &str, field: &str, users: &[&str]) {
    let (node, _folder) = start();
    let receiver = Receiver::start();
    node.ask(&["webhook", "set", "--format", format, "--url", &receiver.address]).document();
    for (number, user) in users.iter().enumerate() {
        let user = format!("--user={user}");
        // What is left tells the alerts apart.
        let left = 6 + number;
        ask(&node, "report", &user, &format!("tokens={}", 100 - left)).document();
        assert_eq!(ask(&node, "reserve", &user, "tokens=20").code, 3);
        let mark =
            if format == "standard" { format!("with {left} tokens") } else { format!("Left: {left} tokens") };
        let bodies = receiver.until(&mark);
        let mut texts = bodies.iter().filter_map(|body| body.pointer(field)?.as_str());
        follow(&node, texts.find(|text| text.contains(&mark)).unwrap());
        ask(&node, "reserve", &user, "tokens=20").document();
    }
}

#[test]
#[ignore = "slow"]
fn the_command_in_an_alert_raises_the_budget_in_google_chat() {
    follow_alerts("text", "/text", &["ada@example.com", "@here Zoë O'Brien https://a.internal"]);
}

#[test]
#[ignore = "slow"]
fn the_command_in_an_alert_raises_the_budget_in_slack() {
    let long = format!("{}@example.com", "a".repeat(240));
    follow_alerts("slack", "/blocks/0/text/text", &["Zoë O'Brien", &long]);
}

#[test]
fn the_command_in_an_event_raises_the_budget() {
    follow_alerts("standard", "/data/text", &["ada@example.com", "Zoë O'Brien", "-x"]);
}

#[test]
fn an_alert_offers_no_command_for_a_name_that_a_chat_would_change() {
    let (node, _folder) = start();
    let receiver = Receiver::start();
    node.ask(&["webhook", "set", "--format", "text", "--url", &receiver.address]).document();
    ask(&node, "report", "--user=<a> `b`", "tokens=94").document();
    assert_eq!(ask(&node, "reserve", "--user=<a> `b`", "tokens=20").code, 3);
    let bodies = receiver.until("Requests are refused");
    let mut texts = bodies.iter().filter_map(|body| body["text"].as_str());
    let command = find_command(texts.find(|text| text.contains("Requests are refused")).unwrap());
    assert_eq!(command, "holdfast limit set own 1000 SUBJECT");
    assert_ne!(paste(&node, &command).code, 0);
}

#[test]
fn the_command_in_a_refusal_raises_the_budget() {
    let (node, _folder) = start();
    for run in ["r.1", "Zoë's \"big\" $run"] {
        let label = format!("--label=run={run}");
        ask(&node, "report", &label, "requests=100").document();
        let refusal: serde_json::Value =
            serde_json::from_str(&ask(&node, "reserve", &label, "requests=1").stderr).unwrap();
        follow(&node, refusal["problem"].as_str().unwrap());
        ask(&node, "reserve", &label, "requests=1").document();
    }
}

#[test]
fn the_command_after_a_removal_lifts_the_freeze() {
    let (node, _folder) = start();
    for name in ["Zoë O'Brien", "-x"] {
        let user = format!("--user={name}");
        ask(&node, "report", &user, "tokens=1").document();
        let answer = node.ask_text(&["person", "remove", "--reason", "left", "--", name]);
        assert_ne!(ask(&node, "reserve", &user, "tokens=1").code, 0);
        follow(&node, &answer);
        ask(&node, "reserve", &user, "tokens=1").document();
    }
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_code() {
    let (node, _folder) = start();
    let runs: [(&[&str], i32); 5] = [
        (&["audit"], 0),
        (&["key", "create", "ci", "--tenant", "web"], 0),
        (&["webhook", "get"], 1),
        (&["--json", "no-such-command"], 2),
        (&["reserve", "web", "--route", "chat", "--user", "ada", "--amount", "tokens=101"], 3),
    ];
    for (args, code) in runs {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = program();
        command.args(["--endpoints", node.address()]).args(args).stdin(Stdio::null());
        command.stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status().unwrap().code(), Some(code), "{args:?}");
    }
}

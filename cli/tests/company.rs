//! `holdfast dev --sample company`: its traffic, and the commands that it suggests.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use serde_json::Value;

use crate::common::{Answer, TIMEOUT, http, node, program};

/// A demo with traffic. It stops when this is dropped.
struct Demo {
    child: Child,
    lines: Receiver<String>,
    /// All lines that were read.
    said: Vec<String>,
}

impl Demo {
    fn start(options: &[&str]) -> Demo {
        let mut command = program();
        command.args(["dev", "--sample", "company", "--nodes", "1", "--stop-with-stdin"]).args(options);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (stdout, (send, lines)) = (BufReader::new(child.stdout.take().unwrap()), channel());
        std::thread::spawn(move || stdout.lines().try_for_each(|line| send.send(line.unwrap())));
        Demo { child, lines, said: Vec::new() }
    }

    /// The first line with all of these parts. Waits for it.
    fn line(&mut self, parts: &[&str]) -> String {
        loop {
            if let Some(line) = self.said.iter().find(|line| parts.iter().all(|part| line.contains(part))) {
                return line.clone();
            }
            let line = self.lines.recv_timeout(3 * TIMEOUT);
            self.said
                .push(line.unwrap_or_else(|_| panic!("no line with {parts:?}:\n{}", self.said.join("\n"))));
        }
    }

    fn wait_for_jobs_in_line(&mut self) {
        let console = self.line(&["The console: "]);
        let gateway = console.split('/').nth(2).unwrap();
        let began = Instant::now();
        loop {
            let found = http::send(gateway, "GET", "/api/admin/rates", &[], "").document();
            let rate = &found["rates"][0];
            if rate["is_quota"] == true && rate["tenants"][1]["waiting"].as_u64() > Some(0) {
                return;
            }
            assert!(began.elapsed() < TIMEOUT, "no two teams wait for a quota: {found}");
            node::pause(began);
        }
    }

    /// Runs the suggested command that has this part, in a shell, and returns its output.
    fn follow(&mut self, part: &str) -> String {
        let script = format!("{}\n{}", self.line(&["export HOLDFAST_ENDPOINTS"]), self.line(&[part]));
        let mut shell = Command::new("sh");
        let answer = Answer::of(shell.args(["-c", &script]).env_clear().output().unwrap());
        assert_eq!(answer.stderr, "", "{script}");
        answer.stdout
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().ok();
    }
}

#[test]
#[ignore = "slow"]
fn a_key_a_run_and_a_department_reach_their_limits_and_the_suggested_commands_work() {
    let mut demo = Demo::start(&[]);
    demo.line(&["The console: http://127.0.0.1:", "/console/ (with demo data)"]);
    demo.line(&["mobile-ci", "refused after 5 requests: the key mobile-ci has reached its limit key-month"]);
    // Twenty whole responses, and a shorter one for the rest of the cap.
    demo.line(&[
        "grace-agent",
        "refused after 21 requests: the run fix-bug-42 has reached its limit run-cap",
    ]);
    for key in ["crm-bot", "newsletter"] {
        // The department begins within its budget, also after the demo's month.
        demo.line(&[key, "admitted"]);
        demo.line(&[key, "the department sales has reached its limit department-month"]);
    }
    demo.line(&["to raise it: holdfast limit set department-month AMOUNT --label department=sales"]);

    for (command, parts) in [
        (
            " explain ",
            &[
                "company-month",
                "department-month",
                "team-month",
                "person-month",
                "key-month",
                "run-cap",
                "refused",
            ][..],
        ),
        (" quota ", &["team-month", "key-month", " 5 USD"]),
        (" top ", &["engineering", "research", "sales", " USD"]),
    ] {
        let shown = demo.follow(command);
        assert!(parts.iter().all(|part| shown.contains(part)), "{command}: {shown}");
    }
    demo.wait_for_jobs_in_line();
    // Forgets the lines so far: a request that failed on a busy machine is also followed by "admitted again".
    demo.said.retain(|line| !line.contains("admitted again"));
    demo.follow("limit set run-cap \"50 USD\"");
    demo.line(&["run fix-bug-42", "admitted again"]);

    for neighbour in ["ada-laptop ", "run write-docs "] {
        demo.line(&[neighbour, "admitted"]);
        assert!(
            !demo.said.iter().any(|line| line.contains(neighbour) && line.contains("refused")),
            "{:#?}",
            demo.said
        );
    }
}

#[test]
#[ignore = "slow"]
fn with_json_the_keys_and_the_traffic_are_documents() {
    let mut demo = Demo::start(&["--json", "--days", "0"]);
    let mut document = |part: &str| serde_json::from_str::<Value>(&demo.line(&[part])).unwrap();
    let (ready, refused) = (document(r#""ready":true"#), document(r#""limit":"key-month""#));
    assert_eq!((&refused["outcome"], &refused["key"]), (&"refused".into(), &"mobile-ci".into()));
    assert_eq!(refused["admitted_before"], 5);
    assert_eq!(refused["raise"], "holdfast limit set key-month AMOUNT --tenant mobile --label key=mobile-ci");

    let bearer = format!("Bearer {}", ready["keys"][0]["secret"].as_str().unwrap());
    let command = ready["try"][0]["command"].as_str().unwrap();
    assert!(command.contains(&bearer), "{command}");
    let chat = command.rsplit('\'').nth(1).unwrap();
    let gateway = ready["gateway"]["addr"].as_str().unwrap();
    let reply = http::send(gateway, "POST", "/v1/chat/completions", &[("Authorization", &bearer)], chat);
    assert_eq!(reply.status, 200, "{}", reply.body);
    assert!(demo.said.iter().all(|line| serde_json::from_str::<Value>(line).is_ok()), "{:#?}", demo.said);
}

#[test]
fn the_sample_plans_are_printed_without_a_cluster() {
    let dev = |options: &[&str]| {
        Answer::of(program().args(["dev", "--print-plan"]).args(options).output().unwrap())
    };
    let company = include_str!("../plans/company.yaml");
    assert_eq!(dev(&[]).stdout, include_str!("../plans/three-level.yaml"));
    assert_eq!(dev(&["--sample", "company"]).stdout, company);
    assert_eq!(dev(&["--sample", "company", "--json"]).document()["document"], company);
    let unknown = dev(&["--sample", "firm"]);
    assert!(unknown.code == 2 && unknown.stderr.contains("three-level, company"), "{}", unknown.stderr);
}

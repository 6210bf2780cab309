//! Labels and amounts for one subject, with the real program against a real node.

mod amounts;
mod closes;
mod explain;
mod keys;
mod lines;
mod subjects;
mod subscriptions;
mod surprises;
mod tenants;
mod twins;

use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;

use crate::common::node::{Node, Site};
use crate::common::{Answer, program};

/// Totals never reset here, so that no test meets the end of an epoch.
const PLAN: &str = "schema: admissionBudget.v1
currency: USD
routes:
  - { name: chat, match: { route: chat } }
prices:
  models:
    large: { input: 2 USD, output: 10 USD }
labels:
  department: { from: tenant }
  project: { from: credential }
  run: { from: caller }
limits:
  department-total: { scope: department, unit: micros, period: { limit: 20000 USD, every: lifetime } }
  team-total: { scope: tenant, unit: micros, period: { limit: 100 USD, every: lifetime } }
  user-total: { scope: user, unit: micros, period: { limit: 60 USD, every: lifetime } }
  key-total: { scope: tenant+key, unit: micros, period: { limit: 30 USD, every: lifetime } }
  run-cap: { scope: tenant+run, unit: micros, period: { limit: 5 USD, every: lifetime } }
  qps: { scope: tenant, unit: requests, bucket: { amount: 1000 } }
tenants:
  eng-web: { labels: { department: engineering }, limits: { team-total: 6000 USD } }
  lab: { labels: { department: research } }
";

/// The plan with more limits.
fn plan_with(limits: &str) -> String {
    PLAN.replace("tenants:\n", &format!("{limits}tenants:\n"))
}

/// A node with a plan. Commands are lines for a shell, in a folder of their own.
struct Company {
    node: Node,
    folder: TempDir,
}

impl Company {
    fn start(plan: &str) -> Company {
        let folder = tempfile::tempdir().unwrap();
        let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
        node.publish(folder.path(), plan);
        Company { node, folder }
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.folder.path().join(file), text).unwrap();
    }

    /// Runs a line as a person would paste it.
    fn paste(&self, line: &str) -> Answer {
        let own = program();
        let mut shell = crate::common::program_at("sh".as_ref());
        shell.arg("-c").arg(format!("holdfast() {{ \"$PROGRAM\" \"$@\"; }}\n{line}"));
        shell
            .env("PROGRAM", own.get_program())
            .env("HOLDFAST_ENDPOINTS", self.node.address())
            .env("USER", "kim");
        Answer::of(shell.current_dir(self.folder.path()).stdin(Stdio::null()).output().unwrap())
    }

    /// A command that must succeed.
    fn run(&self, args: &str) -> Answer {
        let answer = self.paste(&format!("holdfast {args}"));
        assert_eq!(answer.code, 0, "{args}: {}", answer.stderr);
        answer
    }

    /// Its output, with one space between words.
    fn text(&self, args: &str) -> String {
        let line = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n";
        self.run(args).stdout.lines().map(line).collect()
    }

    fn json(&self, args: &str) -> Value {
        self.run(&format!("--json {args}")).document()
    }

    /// A command that must fail with this code and say this, as text and as JSON. Returns the text.
    fn fails(&self, args: &str, code: i32, part: &str) -> String {
        let answer = self.paste(&format!("holdfast {args}"));
        assert_eq!((answer.code, answer.stdout.as_str()), (code, ""), "{args}: {}", answer.stderr);
        has(&answer.stderr, part);
        let document: Value =
            serde_json::from_str(&self.paste(&format!("holdfast --json {args}")).stderr).unwrap();
        assert_eq!(document["code"], code, "{args}");
        answer.stderr
    }

    /// Books money as used.
    fn spend(&self, subject: &str, dollars: u64) {
        self.run(&format!("report {subject} --route chat --amount 'micros={dollars} USD'"));
    }

    fn generation(&self) -> Value {
        self.json("plan list")["generation"].clone()
    }
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in:\n{text}");
}

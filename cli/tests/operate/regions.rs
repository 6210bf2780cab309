//! The example of docs/operate/sizing.md: clusters of two regions share a budget.

use serde_json::Value;
use tempfile::TempDir;

use crate::common::node::{Node, Site};
use crate::common::{Answer, program};

const PAGE: &str = include_str!("../../../docs/operate/sizing.md");

/// The epoch that the page's commands name.
const EPOCH: &str = "2026-12-01T00:00:00Z";

/// The whole budget, and what each request of the test uses.
const BUDGET: u64 = 1_000_000;
const REQUEST: u64 = 100_000;

/// The exit code of a refusal.
const REFUSED: i32 = 3;

/// The page's code blocks in one language.
fn blocks(language: &str) -> Vec<&'static str> {
    let blocks = PAGE.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

struct Clusters {
    home: Node,
    eu: Node,
    us: Node,
    /// It has the plans of the page.
    folder: TempDir,
}

impl Clusters {
    fn start() -> Clusters {
        let folder = tempfile::tempdir().unwrap();
        for plan in blocks("yaml") {
            let name = plan.lines().next().unwrap().strip_prefix("# ").unwrap();
            std::fs::write(folder.path().join(name), plan).unwrap();
        }
        let [home, eu, us] = ["home", "eu", "us"].map(|name| {
            let own = folder.path().join(name);
            std::fs::create_dir(&own).unwrap();
            Site::new(&own, "").start(&["--bootstrap"])
        });
        Clusters { home, eu, us, folder }
    }

    /// Runs a command of the page with the addresses of these clusters.
    fn run(&self, command: &str) -> Answer {
        let mut command = command.to_owned();
        for (name, node) in [("home", &self.home), ("eu", &self.eu), ("us", &self.us)] {
            command = command.replace(&format!("{name}.internal:7401"), node.address());
        }
        if command.contains(EPOCH) {
            command = command.replace(EPOCH, budget(&self.home)["epoch"].as_str().unwrap());
        }
        let words = command.strip_prefix("holdfast ").unwrap().split_whitespace();
        Answer::of(program().args(words).current_dir(self.folder.path()).output().unwrap())
    }

    /// Runs the commands of a block of the page. All must succeed.
    fn run_all(&self, block: &str) {
        for command in commands(block) {
            let answer = self.run(&command);
            assert_eq!(answer.code, 0, "{command}: {}", answer.stderr);
        }
    }
}

fn commands(block: &str) -> Vec<String> {
    block.replace("\\\n", " ").lines().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned).collect()
}

/// The line of the limit `budget` in a cluster.
fn budget(node: &Node) -> Value {
    node.ask(&["quota", "--global"]).document()["limits"][0].take()
}

/// Runs one request of a tenant. False: it is refused.
fn spend(node: &Node, tenant: &str) -> bool {
    let amount = format!("tokens={REQUEST}");
    let reserved = node.ask(&["reserve", tenant, "--route", "chat", "--amount", &amount]);
    if reserved.code == REFUSED {
        return false;
    }
    let receipt = reserved.document();
    let id = receipt["id"].as_str().unwrap();
    node.ask(&["start", id, "--operation", "test"]).document();
    node.ask(&["settle", id, "--operation", "test", "--actual", &amount]).document();
    true
}

/// Sends requests of ever new tenants until one is refused, or they have used more than the whole budget. Returns what they have used.
fn spend_all(node: &Node) -> u64 {
    let admitted = (0..=BUDGET / REQUEST).take_while(|number| spend(node, &format!("tenant-{number}")));
    admitted.count() as u64 * REQUEST
}

#[test]
fn regions_together_cannot_spend_more_than_the_common_budget() {
    let [plans, hand_out, give_back] = blocks("console")[..] else { panic!("the page has other commands") };
    let clusters = Clusters::start();
    let Clusters { home, eu, us, .. } = &clusters;
    clusters.run_all(plans);
    assert_eq!([eu, us].map(spend_all), [0, 0], "a region has nothing before its first shard");

    clusters.run_all(hand_out);
    let hand_out = commands(hand_out);
    let (issue, grant) = (&hand_out[0], &hand_out[1]);
    assert_eq!(clusters.run(issue).code, REFUSED, "home gives no more than it has");
    let late = clusters.run(&grant.replace(EPOCH, "2020-01-01T00:00:00Z"));
    assert!(late.stderr.contains("EPOCH_CLOSED"), "a shard of another month was granted: {}", late.stdout);
    assert_eq!(spend_all(us), 400_000);

    assert!(spend(eu, "acme"));
    clusters.run_all(give_back);
    assert_eq!(budget(home)["remaining"], 0);

    // The regions need no home to stay within the budget.
    let Clusters { home, eu, us, folder: _folder } = clusters;
    home.kill();
    assert_eq!([&eu, &us].map(spend_all), [300_000, 200_000]);
    assert_eq!([&eu, &us].map(|region| budget(region)["used"].as_u64().unwrap()).iter().sum::<u64>(), BUDGET);
}

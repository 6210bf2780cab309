//! A plan of the largest size holds up neither Raft's thread nor the commands behind it.

use std::sync::{Arc, Mutex};

use holdfast_ledger::command::{PublishPlan, RollBack};
use holdfast_ledger::limits::PLAN_BYTES_MAX;
use holdfast_ledger::{Command, Effect, Plan};
use holdfast_node::raft::RaftSettings;
use holdfast_node::replica::{EffectSink, NoEffects, Replica};
use holdfast_node::storage::applied_log::AppliedRecord;
use holdfast_proto::log::encode_entry;

use crate::harness::{Cluster, mark, put};

const SMALL_PLAN: &str = "schema: admissionBudget.v1
routes: [{ name: chat }]
limits:
  day: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime }, wait_max: 1s }
";

fn make_largest_plan() -> String {
    let mut document = format!("{SMALL_PLAN}tenants:\n");
    for number in 0..10_000 {
        document.push_str(&format!("  tenant-{number}: {{ limits: {{ day: 200 }} }}\n"));
    }
    let padding = "#".repeat(PLAN_BYTES_MAX - document.len());
    document + &padding
}

fn make_publish(document: &str) -> Command {
    Command::PublishPlan(PublishPlan {
        expected_generation: None,
        force: false,
        document: document.into(),
        plan: Arc::new(Plan::parse(document).unwrap()),
        actor: "ada".parse().unwrap(),
    })
}

/// For each applied entry: its size, and whether Raft's thread applied it.
static ENTRIES: Mutex<Vec<(usize, bool)>> = Mutex::new(Vec::new());

struct ThreadRecorder;

impl EffectSink for ThreadRecorder {
    fn entry_applied(&self, _index: u64, _effects: Vec<Effect>) {}
    fn restored(&self, _index: u64) {}
    fn recorded(&self, record: &AppliedRecord<'_>) {
        let is_on_raft = std::thread::current().name() == Some("raft");
        ENTRIES.lock().unwrap().push((record.payload.len(), is_on_raft));
    }
}

#[tokio::test]
async fn no_member_applies_the_largest_plan_on_rafts_thread() {
    let publish = make_publish(&make_largest_plan());
    let mut cluster = Cluster::found_with_sinks(RaftSettings::default(), || Box::new(ThreadRecorder)).await;
    put(&cluster.nodes(), &[mark(1)]).await;
    let applied = put(&cluster.nodes(), &[publish]).await;
    cluster.converged(applied.first_revision).await;
    assert_eq!(cluster.node(1).replica().generation(), 1);
    cluster.stop_all().await;

    let entries = ENTRIES.lock().unwrap();
    assert!(entries.iter().filter(|(bytes, _)| *bytes > PLAN_BYTES_MAX).count() >= 3, "{entries:?}");
    let largest_on_raft = entries.iter().filter(|(_, is_on_raft)| *is_on_raft).map(|(bytes, _)| *bytes).max();
    assert!(largest_on_raft.is_some_and(|bytes| bytes < PLAN_BYTES_MAX), "{entries:?}");
}

#[test]
fn a_leader_parses_a_plan_once_and_gets_the_book_of_a_follower() {
    let rules_version = holdfast_ledger::rules::RULES_VERSION_MAX;
    let leader = Replica::new(Box::new(NoEffects), rules_version);
    let follower = Replica::new(Box::new(NoEffects), rules_version);
    let document = make_largest_plan();
    let parsed = leader.parse_plan(&document).unwrap();

    let commands = [
        Command::RaiseRules { rules_version, actor: None },
        make_publish(&document),
        make_publish(SMALL_PLAN),
        Command::RollBack(RollBack { to: 1, expected_generation: None, actor: "ada".parse().unwrap() }),
    ];
    for (index, command) in (1..).zip(&commands) {
        let payload = encode_entry(1_800_000_000_000, &[], [command]);
        leader.apply(index, 1, payload.clone()).unwrap();
        follower.apply_quietly(index, 1, payload).unwrap();
    }
    assert_eq!(leader.generation(), 3);
    assert_eq!(leader.read(|book| book.digest()), follower.read(|book| book.digest()));
    for generation in [1, 3] {
        assert!(leader.read(|book| Arc::ptr_eq(&book.plan_at(generation).unwrap().plan, &parsed)));
        assert!(follower.read(|book| book.plan_at(generation).unwrap().plan == parsed));
    }
}

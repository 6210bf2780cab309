//! Many refused requests on a cluster whose leaders die.

use std::collections::BTreeMap;

use holdfast_ledger::command::Command;
use holdfast_node::testing::sim_disk::Loss;
use jepsen_like_tests::applied::CommittedOrder;
use jepsen_like_tests::check::Finding;
use jepsen_like_tests::history::{Answered, Operation, Outcome};
use jepsen_like_tests::sim::{Scenario, Sim, TIMEOUT, WorldOptions};
use openraft_rt::AsyncRuntime;

use crate::{all_at_once, id, plan, reserve};

const TOKENS_100: &str =
    "  tokens:\n    scope: tenant\n    unit: tokens\n    period: { limit: 100, every: lifetime }\n";
const LEADERS: u128 = 5;
/// Number of simultaneous requests at each leader. One in ten fits, and the others are refused.
const STORM: u128 = 200;

fn refused_without_an_entry(operation: &Operation) -> bool {
    matches!(&operation.answered, Some(Answered::Refused(refused)) if refused.unlogged_at_ms.is_some())
}

/// Each leader writes only the first refusal to the log and then refuses the others from its applied state. Requests that fit are
/// still admitted. Every refusal is the one that the ledger gives at its revision.
#[test]
fn a_storm_of_refusals_stays_out_of_the_log_whoever_leads() {
    let (findings, first_attempts_logged) = Sim::with_seed(14).block_on(storm());
    assert_eq!(findings, Vec::new());
    for (leader, logged) in first_attempts_logged {
        assert!(logged <= 1, "{logged} refusals of the storm at leader {leader} are in the log");
    }
}

async fn storm() -> (Vec<Finding>, BTreeMap<u128, usize>) {
    let mut scenario = Scenario::begin(14, WorldOptions::default(), &plan(TOKENS_100)).await;
    let world = scenario.world.clone();
    let full = id(&scenario, 1);
    assert_eq!(scenario.call(&full, reserve("full", "tokens", 100)).await.outcome, Outcome::Ok);
    for leader in 0..LEADERS {
        let from = 1_000 * (leader + 1);
        let first = id(&scenario, from);
        assert_eq!(scenario.call(&first, reserve("full", "tokens", 1)).await.outcome, Outcome::Rejected);
        let calls = (1..=STORM).map(|at| match at % 10 {
            0 => (id(&scenario, from + at), reserve(&format!("t{leader}-{at}"), "tokens", 100)),
            _ => (id(&scenario, from + at), reserve("full", "tokens", 1)),
        });
        let ended = all_at_once(&scenario, calls.collect()).await;
        for (at, operation) in (1..=STORM).zip(&ended) {
            match at % 10 {
                0 => assert_eq!(operation.outcome, Outcome::Ok, "{operation:?}"),
                _ => assert!(refused_without_an_entry(operation), "{operation:?}"),
            }
        }
        if let Some(node) = world.leader() {
            world.crash(node, Loss::All).await;
            assert!(world.wait_until(TIMEOUT, || world.leader().is_some()).await, "nobody leads");
            world.ensure_up(node).await;
        }
    }
    let findings = scenario.judge().await;
    (findings, refusals_in_the_log(&scenario))
}

/// The number of refused first attempts of the full tenant in the log, by leader.
fn refusals_in_the_log(scenario: &Scenario) -> BTreeMap<u128, usize> {
    let order = CommittedOrder::merge(&scenario.world.applied());
    let mut logged = BTreeMap::new();
    for command in order.entries().flat_map(|entry| &entry.commands) {
        if let Command::Reserve(reserve) = command
            && reserve.attempt == 1
            && reserve.request.tenant.as_str() == "full"
        {
            let number = reserve.id.0 & ((1 << 80) - 1);
            // The first one is the reservation that fills the limit.
            *logged.entry(number / 1_000).or_default() += usize::from(number >= 1_000);
        }
    }
    logged
}

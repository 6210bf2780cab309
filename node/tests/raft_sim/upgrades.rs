//! Members of two releases in one cluster. Members of the earlier release are simulated: they only support an earlier rules
//! version.

use std::assert_matches;
use std::sync::Arc;

use holdfast_ledger::command::{AdvanceWebhook, PublishPlan};
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::rules::{RULES_FLOOR, RULES_VERSION_FIRST, RULES_VERSION_MAX};
use holdfast_ledger::{Answer, Command, Plan, Refusal};
use holdfast_node::propose::ProposeError;
use holdfast_node::raft::RaftStartMode;
use holdfast_node::replica::AppliedCommands;
use holdfast_node::testing::sim_disk::Loss;

use crate::harness::{SOON, Sim, converged, put_acked, run, settled, soon, three};
use crate::snapshots::snapshot_all;

const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat
limits:
  all:
    scope: tenant
    unit: requests
    period: { limit: 10, every: lifetime }
";

/// Adds a key to a plan that needs the newest rules version.
fn newer(plan: &str) -> String {
    plan.replace("name: chat\n", "name: chat\n    settle_unknown_after: never\n")
}

async fn publish(sim: &Sim, node: u64, document: &str) -> Result<AppliedCommands, ProposeError> {
    let command = Command::PublishPlan(PublishPlan {
        expected_generation: None,
        force: false,
        document: document.into(),
        plan: Arc::new(Plan::parse(document).unwrap()),
        actor: ActorName::new("test").unwrap(),
    });
    sim.node(node).unwrap().propose(&[command], soon(SOON)).await
}

fn is_published(answered: Result<AppliedCommands, ProposeError>) -> bool {
    matches!(answered.unwrap().answers[..], [Answer::Published { changed: true, .. }])
}

/// A cluster of three. The members in `old` are of the earlier release.
async fn mixed(seed: u64, old: &[u64]) -> Sim {
    let (mut sim, _) = three(seed);
    sim.settings_mut().snapshot_entries_kept = 2;
    for id in 1..=3 {
        sim.settings_mut().rules_version = if old.contains(&id) { RULES_FLOOR } else { RULES_VERSION_MAX };
        let bootstrap = sim.bootstrap();
        sim.start(id, bootstrap).await.unwrap();
    }
    sim.settings_mut().rules_version = RULES_VERSION_MAX;
    settled(&sim).await;
    sim
}

/// Makes `id` the leader.
async fn lead(sim: &Sim, id: u64) {
    let leader = settled(sim).await;
    if leader != id {
        sim.node(leader).unwrap().transfer_leader(Some(id)).await;
        sim.wait_for("the hand-over", SOON, |sim| sim.leader() == Some(id)).await.unwrap();
        settled(sim).await;
    }
}

fn rules(sim: &Sim) -> Vec<u32> {
    sim.nodes().map(|(_, node)| node.replica().rules_version()).collect()
}

#[test]
fn a_new_cluster_begins_with_the_newest_rules_that_all_members_support() {
    run(1, async {
        for (old, expected) in [(&[][..], RULES_VERSION_MAX), (&[2], RULES_FLOOR)] {
            let sim = mixed(1, old).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            assert_eq!(rules(&sim), [expected; 3]);
        }
    });
}

/// The members report their rules version when the cluster is founded, so the first command need not wait for all of them.
#[test]
fn the_first_command_does_not_need_all_members() {
    run(6, async {
        let mut sim = mixed(6, &[]).await;
        let leader = settled(&sim).await;
        sim.crash((1..=3).find(|id| *id != leader).unwrap(), Loss::All, 1).await;
        put_acked(&sim, 1).await;
        converged(&sim).await;
        assert_eq!(rules(&sim), [RULES_VERSION_MAX; 2]);
    });
}

#[test]
fn what_an_earlier_member_does_not_know_is_refused_by_name_before_the_log() {
    run(2, async {
        let sim = mixed(2, &[3]).await;
        lead(&sim, 1).await;
        assert!(is_published(publish(&sim, 1, PLAN).await));
        let before = sim.node(1).unwrap().status().last_index;
        let refused = publish(&sim, 1, &newer(PLAN)).await.unwrap_err();
        assert!(!matches!(refused, ProposeError::Unknown(_)));
        assert!(refused.to_string().contains("needs rules version 17"), "{refused}");
        assert_eq!(sim.node(1).unwrap().status().last_index, before, "nothing was proposed");
        let supports: Vec<_> =
            sim.node(1).unwrap().rules_of_members().into_iter().map(|member| member.supports).collect();
        assert_eq!(supports, [Some(RULES_VERSION_MAX), Some(RULES_VERSION_MAX), Some(RULES_FLOOR)]);
    });
}

/// After a restart, the leader of an empty cluster has no report of a member that has just come back.
#[test]
fn a_new_cluster_refuses_no_name_because_a_report_is_late() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let mut sim = mixed(seed, &[]).await;
            for id in 1..=3 {
                sim.crash(id, Loss::All, seed).await;
            }
            for id in 1..=2 {
                sim.start(id, RaftStartMode::Normal).await.unwrap();
            }
            let leader = settled(&sim).await;
            sim.start(3, RaftStartMode::Normal).await.unwrap();
            let tenant = "_acme".parse().unwrap();
            let advance = [Command::AdvanceWebhook(AdvanceWebhook { tenant, cursor: 1 })];
            let answered = sim.node(leader).unwrap().propose(&advance, soon(SOON)).await;
            assert!(answered.is_ok(), "seed {seed}: {answered:?}");
            assert_eq!(converged(&sim).await, 1);
            assert_eq!(rules(&sim), [RULES_VERSION_MAX; 3]);
        });
    }
}

/// If a plan with a newer key gets into the log in spite of the leader's check, every book refuses it.
#[test]
fn what_an_earlier_member_does_not_know_makes_no_books_differ_in_the_log_either() {
    run(3, async {
        let sim = mixed(3, &[3]).await;
        lead(&sim, 1).await;
        // An empty book has no rules version yet, so the leader does not check the first command.
        let answered = publish(&sim, 1, &newer(PLAN)).await.unwrap();
        assert_matches!(
            answered.answers[..],
            [Answer::Refused(Refusal::NeedsRules { in_force: RULES_FLOOR, .. })]
        );
        assert!(is_published(publish(&sim, 1, PLAN).await));
        assert_eq!(converged(&sim).await, 2);
        assert!(sim.nodes().all(|(_, node)| node.status().fatal.is_none()));
    });
}

#[test]
fn plans_and_snapshots_go_both_ways_while_members_change_places() {
    for seed in holdfast_seeds::below(3) {
        run(seed, async move {
            let mut sim = mixed(seed, &[1, 3]).await;
            let mut n = 0;
            for (round, leads) in [1, 2, 3, 2].into_iter().enumerate() {
                lead(&sim, leads).await;
                let plan = PLAN.replace("limit: 10", &format!("limit: {}", 20 + round));
                assert!(is_published(publish(&sim, leads, &plan).await), "led by node {leads}");
                // One member is away until the others have purged their logs, and then gets a snapshot from the leader.
                let away = leads % 3 + 1;
                sim.crash(away, Loss::All, seed).await;
                for _ in 0..30 {
                    n += 1;
                    put_acked(&sim, n).await;
                }
                snapshot_all(&sim).await;
                // The member returns with the other release.
                sim.settings_mut().rules_version = RULES_FLOOR + (away as u32 + round as u32) % 2;
                sim.start(away, RaftStartMode::Normal).await.unwrap();
                converged(&sim).await;
                assert!(sim.node(away).unwrap().status().counters.snapshots_installed >= 1);
            }
            assert!(sim.nodes().all(|(_, node)| node.status().fatal.is_none()));
            assert_eq!(rules(&sim), [RULES_FLOOR; 3]);
        });
    }
}

#[test]
fn once_the_rules_are_raised_the_new_is_taken_and_an_earlier_program_stops_by_name() {
    run(5, async {
        let mut sim = mixed(5, &[3]).await;
        lead(&sim, 1).await;
        assert!(is_published(publish(&sim, 1, PLAN).await));
        let raise = Command::RaiseRules {
            rules_version: RULES_VERSION_MAX,
            actor: Some(ActorName::new("ada").unwrap()),
        };
        let answered = sim.node(1).unwrap().propose(&[raise], soon(SOON)).await.unwrap();
        assert_eq!(answered.answers, [Answer::Rules { rules_version: RULES_VERSION_MAX }]);
        assert!(is_published(publish(&sim, 1, &newer(PLAN)).await));
        let stopped = |sim: &Sim| sim.node(3).unwrap().status().fatal.is_some();
        sim.wait_for("the earlier member stops", SOON, stopped).await.unwrap();
        let why = sim.node(3).unwrap().status().fatal.unwrap();
        assert!(why.contains("supports rules up to version 16"), "{why}");
        // With the newer program the member continues where it stopped.
        sim.crash(3, Loss::All, 1).await;
        sim.start(3, RaftStartMode::Normal).await.unwrap();
        converged(&sim).await;
        assert_eq!(rules(&sim), [RULES_VERSION_MAX; 3]);
    });
}

/// A cluster of the first release, with a plan. The members in `stopped` are down.
async fn before_the_floor(seed: u64, stopped: &[u64]) -> Sim {
    let (mut sim, _) = three(seed);
    sim.settings_mut().rules_version = RULES_VERSION_FIRST;
    sim.found().await.unwrap();
    lead(&sim, 1).await;
    assert!(is_published(publish(&sim, 1, PLAN).await));
    converged(&sim).await;
    for id in stopped {
        sim.crash(*id, Loss::Nothing, seed).await;
    }
    sim.settings_mut().rules_version = RULES_VERSION_MAX;
    sim
}

#[test]
fn a_majority_raises_old_rules_to_the_floor_and_a_late_old_member_stops() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let mut sim = before_the_floor(seed, &[1, 2, 3]).await;
            for id in [1, 2] {
                sim.start(id, RaftStartMode::Normal).await.unwrap();
            }
            sim.wait_for("the raise", SOON, |sim| rules(sim) == [RULES_FLOOR; 2]).await.unwrap();

            sim.settings_mut().rules_version = RULES_VERSION_FIRST;
            sim.start(3, RaftStartMode::Normal).await.unwrap();
            sim.wait_for("it stops", SOON, |sim| sim.node(3).unwrap().status().fatal.is_some())
                .await
                .unwrap();
            sim.crash(3, Loss::Nothing, seed).await;
            put_acked(&sim, 1).await;
            assert!(sim.nodes().all(|(_, node)| node.status().fatal.is_none()));
        });
    }
}

#[test]
fn the_first_command_of_a_new_leader_has_the_rules_of_the_floor() {
    run(9, async {
        let mut sim = before_the_floor(9, &[1, 2, 3]).await;
        for id in [1, 2] {
            sim.start(id, RaftStartMode::Normal).await.unwrap();
        }
        let leader = settled(&sim).await;
        assert!(is_published(publish(&sim, leader, &format!("{PLAN}statements_kept: 1h\n")).await));
    });
}

#[test]
fn a_new_member_gives_way_to_members_from_before_the_floor() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let mut sim = before_the_floor(seed, &[1]).await;
            sim.start(1, RaftStartMode::Normal).await.unwrap();
            let why = |sim: &Sim| sim.node(1).unwrap().status().fatal;
            sim.wait_for("it stops", SOON, |sim| why(sim).is_some()).await.unwrap();
            assert!(why(&sim).unwrap().contains("Upgrade all nodes to 0.9.0 first"));
            sim.crash(1, Loss::Nothing, seed).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            assert_eq!(rules(&sim), [RULES_VERSION_FIRST; 2]);
        });
    }
}

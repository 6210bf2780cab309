//! Clean stops: a leader first hands leadership over, and no node waits for stopped members. Times are virtual.

use std::assert_matches;
use std::time::Duration;

use holdfast_node::propose::ProposeError;
use holdfast_node::raft::RaftSettings;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{Now, converged, founded, put, put_acked, run};

fn since(began: Now) -> Duration {
    use openraft_rt::Instant;
    Now::now().saturating_duration_since(began)
}

fn now() -> Now {
    use openraft_rt::Instant;
    Now::now()
}

#[test]
fn a_stopping_leader_hands_over_to_a_member_that_is_there() {
    run(11, async {
        let (mut sim, _, leader) = founded(11).await;
        for n in 1..=3 {
            put_acked(&sim, n).await;
        }
        converged(&sim).await;
        // If both others were equal, the leader would choose the one with the lower id. So that one is dead here.
        let dead = (1..=3).find(|id| *id != leader).unwrap();
        let alive = (1..=3).rfind(|id| *id != leader).unwrap();
        sim.crash(dead, Loss::Nothing, 1).await;
        SimRuntime::sleep(Duration::from_millis(500)).await;
        assert_eq!(sim.node(leader).unwrap().transfer_leader(None).await, Some(alive));
    });
}

/// The network delays each message by up to 2 ms, and a sync takes up to 3 ms.
#[test]
fn a_planned_change_of_leader_delays_a_caller_by_less_than_50_ms() {
    for seed in holdfast_seeds::below(20) {
        run(seed, async move {
            let (sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            let began = now();
            let next = sim.node(leader).unwrap().transfer_leader(None).await.unwrap();
            // A caller that only knows the old leader.
            let told = put(&sim, leader, 2).await;
            assert_matches!(&told, Err(ProposeError::NotLeader(Some(to))) if to.node_id == next);
            put(&sim, next, 2).await.unwrap();
            let took = since(began);
            assert!(took < Duration::from_millis(50), "{took:?} with seed {seed}");
        });
    }
}

#[test]
fn a_stopping_leader_is_followed_by_another_at_once() {
    for seed in holdfast_seeds::below(10) {
        run(seed, async move {
            let (mut sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            let began = now();
            sim.stop(leader).await;
            let next = sim.leader().expect("another one leads when the old leader has stopped");
            assert_ne!(next, leader);
            let (took, silence) = (since(began), RaftSettings::for_tests().election_min);
            assert!(took < silence, "{took:?}: nobody noticed a silence of {silence:?}, it was handed over");
            put_acked(&sim, 2).await;
        });
    }
}

#[test]
fn a_leader_that_is_left_alone_does_not_wait_for_anybody_to_take_over() {
    run(12, async {
        let (mut sim, _, leader) = founded(12).await;
        put_acked(&sim, 1).await;
        converged(&sim).await;
        for id in (1..=3).filter(|id| *id != leader) {
            sim.stop(id).await;
        }
        let began = now();
        sim.stop(leader).await;
        let took = since(began);
        assert!(took <= RaftSettings::for_tests().election_max, "{took:?} although nobody was there");
    });
}

#[test]
fn all_nodes_stop_together_within_an_election() {
    for seed in holdfast_seeds::below(10) {
        run(seed, async move {
            let (sim, _, _) = founded(seed).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            let nodes: Vec<_> = sim.nodes().map(|(_, node)| node.clone()).collect();
            let began = now();
            futures_util::future::join_all(nodes.iter().map(|node| node.shutdown())).await;
            let took = since(began);
            assert!(took <= RaftSettings::for_tests().election_max * 2, "{took:?}");
        });
    }
}

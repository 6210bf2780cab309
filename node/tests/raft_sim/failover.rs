//! A leader is replaced if its process has ended, or if it hears nobody. Times are virtual.

use holdfast_node::raft::{RaftSettings, RaftStartMode};
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::{AsyncRuntime, Instant};

use crate::harness::{Now, SOON, converged, founded, mark, of, put_acked, run, settled, soon};

#[test]
fn a_killed_leader_is_replaced_before_its_lease_ends() {
    for seed in holdfast_seeds::below(12) {
        run(seed, async move {
            let (mut sim, _) = of(if seed % 3 == 0 { &[1, 2, 3, 4, 5] } else { &[1, 2, 3] }, seed);
            sim.found().await.unwrap();
            let leader = settled(&sim).await;
            // Not all followers have this entry yet.
            put_acked(&sim, 1).await;
            let began = Now::now();
            sim.crash(leader, Loss::Nothing, seed).await;
            if seed % 2 == 0 {
                sim.start(leader, RaftStartMode::Normal).await.unwrap();
            }
            put_acked(&sim, 2).await;
            let took = began.elapsed();
            assert!(took < RaftSettings::for_tests().election_max, "{took:?} with seed {seed}");
        });
    }
}

#[test]
fn followers_notice_a_killed_leader_before_they_miss_heartbeats() {
    for seed in holdfast_seeds::below(6) {
        run(seed, async move {
            let (mut sim, _, leader) = founded(seed).await;
            let term = put_acked(&sim, 1).await.term;
            let began = Now::now();
            sim.crash(leader, Loss::Nothing, seed).await;
            sim.wait_for("another leader", SOON, |sim| sim.leader().is_some()).await.unwrap();
            let took = began.elapsed();
            assert!(took < RaftSettings::for_tests().heartbeat * 2, "{took:?} with seed {seed}");
            assert_eq!(put_acked(&sim, 2).await.term, term + 1, "one election with seed {seed}");
        });
    }
}

#[test]
fn a_leader_that_is_only_silent_keeps_its_lease() {
    run(1, async {
        let (sim, wires, leader) = founded(1).await;
        let term = put_acked(&sim, 1).await.term;
        converged(&sim).await;
        wires.isolate(leader, &[1, 2, 3]);
        SimRuntime::sleep(RaftSettings::for_tests().election_max * 3 / 4).await;
        wires.heal();
        SimRuntime::sleep(RaftSettings::for_tests().election_max * 8).await;
        assert_eq!(put_acked(&sim, 2).await.term, term);
    });
}

/// Its heartbeats still arrive, so no follower starts an election.
#[test]
fn a_busy_leader_that_hears_nobody_hands_over() {
    run(2, async {
        let (sim, wires, leader) = founded(2).await;
        put_acked(&sim, 1).await;
        (1..=3).for_each(|other| wires.cut_one_way(other, leader));
        // More entries than may be under way, before the leader notices the silence.
        let entries = 2 * RaftSettings::for_tests().entries_under_way_max as u32;
        for n in (2..).take(entries as usize) {
            let node = sim.node(leader).unwrap().clone();
            drop(SimRuntime::spawn(async move { node.propose(&[mark(n)], soon(SOON)).await }));
            SimRuntime::sleep(RaftSettings::for_tests().heartbeat / entries).await;
        }
        sim.wait_for("another leader", SOON, |sim| sim.leader().is_some_and(|id| id != leader))
            .await
            .unwrap();
        put_acked(&sim, 100).await;
    });
}

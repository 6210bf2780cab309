//! A leader is replaced if its process has ended, if it is silent, or if it hears nobody. Times are virtual.

use std::time::Duration;

use holdfast_node::raft::{RaftSettings, RaftStartMode};
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::{AsyncRuntime, Instant};

use crate::harness::{
    Now, SOON, Sim, founded, founded_with_default_timers, mark, of, put_acked, run, settled, soon,
};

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

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// The time from the moment when the leader falls silent to the next acknowledged command.
async fn replace_silent_leader(seed: u64) -> Duration {
    let ids: &[u64] = if seed.is_multiple_of(3) { &[1, 2, 3, 4, 5] } else { &[1, 2, 3] };
    let (sim, wires, leader) = founded_with_default_timers(ids, seed).await;
    put_acked(&sim, 1).await;
    SimRuntime::sleep(ms(37 * seed)).await;
    let began = Now::now();
    match seed % 2 {
        0 => wires.isolate(leader, ids),
        _ => sim.machine(leader).pause(),
    }
    let is_replaced = |sim: &Sim| sim.leader().is_some_and(|id| id != leader);
    sim.wait_for("another leader", SOON, is_replaced).await.unwrap();
    put_acked(&sim, 2).await;
    began.elapsed()
}

#[test]
fn a_silent_leader_is_replaced_before_its_lease_ends() {
    let pauses: Vec<Duration> = (0..20).map(|seed| run(seed, replace_silent_leader(seed))).collect();
    // Now and then two followers split the votes.
    assert!(pauses.iter().filter(|pause| **pause > ms(700)).count() <= 2, "{pauses:?}");
}

/// Only one follower has the last entry, so only that one can be elected. The leader sends it the entry again and again.
#[test]
fn a_leader_that_hears_no_answers_does_not_keep_a_follower_from_an_election() {
    for offset in 1..=2 {
        run(offset, async move {
            let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
            put_acked(&sim, 1).await;
            SimRuntime::sleep(ms(500)).await;
            let listening = (leader + offset - 1) % 3 + 1;
            wires.cut(leader, 6 - leader - listening);
            wires.cut_one_way(listening, leader);
            sim.node(leader).unwrap().propose(&[mark(2)], soon(ms(500))).await.unwrap_err();
            let is_replaced = |sim: &Sim| sim.leader() == Some(listening);
            sim.wait_for("another leader", SOON, is_replaced).await.unwrap();
            put_acked(&sim, 3).await;
        });
    }
}

#[test]
fn a_leader_stays_through_short_pauses() {
    run(1, async {
        let (sim, _, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
        let term = put_acked(&sim, 1).await.term;
        for _ in 0..20 {
            sim.machine(leader).work(ms(380));
            SimRuntime::sleep(ms(1_013)).await;
        }
        assert_eq!(put_acked(&sim, 2).await.term, term);
    });
}

/// As with one virtual machine for all nodes.
#[test]
fn a_leader_stays_if_all_nodes_pause_together() {
    for seed in holdfast_seeds::below(10) {
        run(seed, async move {
            let (sim, _, _) = founded_with_default_timers(&[1, 2, 3], seed).await;
            let term = put_acked(&sim, 1).await.term;
            for id in 1..=3 {
                sim.machine(id).work(ms(900));
            }
            SimRuntime::sleep(ms(3_000)).await;
            assert_eq!(put_acked(&sim, 2).await.term, term, "seed {seed}");
        });
    }
}

/// The first follower has given up the lease, and Raft would grant its vote for the rest of the term.
#[test]
fn a_leader_stays_if_its_followers_suspect_it_one_after_the_other() {
    for seed in holdfast_seeds::below(10) {
        run(seed, async move {
            let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], seed).await;
            let term = put_acked(&sim, 1).await.term;
            for follower in (1..=3).filter(|id| *id != leader) {
                wires.cut(leader, follower);
                SimRuntime::sleep(ms(900)).await;
                wires.heal();
                SimRuntime::sleep(ms(1_000)).await;
            }
            assert_eq!(put_acked(&sim, 2).await.term, term, "seed {seed}");
        });
    }
}

/// Its heartbeats still arrive, so no follower starts an election.
#[test]
fn a_busy_leader_that_hears_nobody_hands_over() {
    run(2, async {
        let (sim, wires, leader) = founded(2).await;
        put_acked(&sim, 1).await;
        for other in 1..=3 {
            wires.cut_one_way(other, leader);
        }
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

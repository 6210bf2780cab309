//! Machines that stand still or are busy, and failpoints.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_node::failpoints::{self, Action, Point};
use holdfast_node::raft::{RaftSettings, RaftStartMode};
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{SOON, Sim, converged, founded, put, put_acked, run, settled, soon, three};
use crate::snapshots::snapshot_all;

/// Less than the silence after which an election begins.
const SHORTLY: Duration = Duration::from_millis(100);

#[test]
fn a_paused_leader_is_replaced_and_follows_when_it_goes_on() {
    run(1, async {
        let (sim, _, leader) = founded(1).await;
        put_acked(&sim, 1).await;
        let before = sim.node(leader).unwrap().status();
        sim.machine(leader).pause();
        let another = |sim: &Sim| sim.leader().is_some_and(|id| id != leader);
        sim.wait_for("another leads", SOON, another).await.unwrap();
        put_acked(&sim, 2).await;
        let meanwhile = sim.node(leader).unwrap().status();
        assert_eq!((meanwhile.term, meanwhile.last_index), (before.term, before.last_index), "it went on");
        sim.machine(leader).resume();
        assert_eq!(converged(&sim).await, 2);
        assert_ne!(settled(&sim).await, leader);
    });
}

#[test]
fn a_leader_that_is_busy_for_long_loses_its_leadership_and_one_that_is_busy_shortly_does_not() {
    for (seed, busy, is_replaced) in
        [(1, RaftSettings::for_tests().election_max * 3, true), (2, SHORTLY, false)]
    {
        run(seed, async move {
            let (sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            sim.machine(leader).work(busy);
            SimRuntime::sleep(busy * 2).await;
            put_acked(&sim, 2).await;
            assert_eq!(settled(&sim).await != leader, is_replaced, "busy for {busy:?}");
            assert_eq!(converged(&sim).await, 2);
        });
    }
}

#[test]
fn a_crash_or_an_error_at_a_point_ends_the_node_and_loses_nothing() {
    if !failpoints::EXIST {
        return;
    }
    for (seed, action) in [(1, Action::Crash), (2, Action::Fail)] {
        run(seed, async move {
            let (mut sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            sim.machine(leader).order(Point::LogSynced, action);
            // The node ends before it can say that the entry is durable. The others may commit it.
            let _ = put(&sim, leader, 2).await;
            let ended = |sim: &Sim| sim.node(leader).unwrap().status().fatal.is_some();
            sim.wait_for("the node ends", SOON, ended).await.unwrap();
            assert_eq!(sim.disk(leader).is_down(), action == Action::Crash);
            let why = sim.node(leader).unwrap().status().fatal.unwrap();
            assert!(why.contains("log_synced"), "{why}");
            sim.crash(leader, Loss::All, seed).await;
            put_acked(&sim, 3).await;
            sim.start(leader, RaftStartMode::Normal).await.unwrap();
            assert!(converged(&sim).await >= 2);
        });
    }
}

/// A cluster founds itself, writes, reads, takes and sends snapshots, replaces entries, changes its leader and its members, and
/// stops. This reaches every point.
#[test]
fn every_point_is_reached() {
    if !failpoints::EXIST {
        return;
    }
    run(3, async {
        let (mut sim, wires) = three(3);
        sim.settings_mut().snapshot_entries_kept = 2;
        sim.log_mut().segment_bytes = 2_000;
        sim.found().await.unwrap();
        let leader = settled(&sim).await;
        put_acked(&sim, 1).await;
        sim.node(leader).unwrap().read_barrier(soon(SOON)).await.unwrap();

        // A leader that is cut off appends an entry, which the next leader replaces.
        wires.isolate(leader, &[1, 2, 3]);
        assert!(put(&sim, leader, 2).await.is_err());
        let another = |sim: &Sim| sim.leader().is_some_and(|id| id != leader);
        sim.wait_for("another leads", SOON, another).await.unwrap();
        put_acked(&sim, 3).await;
        wires.heal();
        let next = settled(&sim).await;
        converged(&sim).await;

        // A node that was away gets a snapshot. The others take several, and remove old ones and old segments.
        let away = (1..=3).find(|id| *id != next).unwrap();
        sim.crash(away, Loss::All, 3).await;
        for round in 1..=4 {
            for n in 0..40 {
                put_acked(&sim, round * 100 + n).await;
            }
            snapshot_all(&sim).await;
        }
        sim.start(away, RaftStartMode::Normal).await.unwrap();
        converged(&sim).await;

        let leader = settled(&sim).await;
        let to = (1..=3).find(|id| *id != leader).unwrap();
        sim.node(leader).unwrap().transfer_leader(Some(to)).await;
        sim.wait_for("the hand-over", SOON, |sim| sim.leader() == Some(to)).await.unwrap();
        for id in 1..=3 {
            sim.stop(id).await;
        }
        let reached = sim.points_reached();
        let missing: BTreeSet<_> = Point::ALL.iter().filter(|point| !reached.contains(*point)).collect();
        assert!(missing.is_empty(), "nothing reached {missing:?}");
    });
}

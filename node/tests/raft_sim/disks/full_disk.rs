//! Full disks: who stops, who goes on, and what is left after the next start.

use std::io;
use std::time::Duration;

use holdfast_node::raft::RaftStartMode;
use holdfast_node::storage::Disk;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{SOON, Sim, converged, founded, of, put, put_acked, run, settled, three};
use crate::snapshots::snapshot_all;

/// Much longer than all members need to stop one after the other.
const LONG: Duration = Duration::from_mins(2);

/// Limits a node's disk to what it uses now and `bytes`.
fn leave_free(sim: &Sim, id: u64, bytes: u64) {
    let disk = sim.disk(id);
    disk.set_capacity(Some(1 << 60));
    let space = disk.space().unwrap().unwrap();
    disk.set_capacity(Some(space.total_bytes - space.free_bytes + bytes));
}

fn with_full_disk(sim: &Sim) -> Vec<u64> {
    sim.nodes().filter(|(_, node)| node.is_disk_full()).map(|(id, _)| id).collect()
}

#[test]
fn of_two_members_with_full_disks_one_stops_and_the_other_keeps_the_quorum() {
    for seed in holdfast_seeds::below(2) {
        run(seed, async move {
            let (mut sim, _) = three(seed);
            sim.settings_mut().free_bytes_min = 64 << 20;
            sim.found().await.unwrap();
            let leader = settled(&sim).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            let follower = leader % 3 + 1;
            for id in [leader, follower] {
                leave_free(&sim, id, 1 << 20);
            }
            sim.wait_for("one of them stops", LONG, |sim| !with_full_disk(sim).is_empty()).await.unwrap();
            let stopped = with_full_disk(&sim);
            assert!(stopped == [leader.min(follower)], "{stopped:?} of {leader} and {follower}");
            assert!(!sim.node(stopped[0]).unwrap().seems_to_lead(), "it handed leadership over first");

            // Its process ends. The other one must not follow, however long the disk stays full.
            sim.crash(stopped[0], Loss::All, seed).await;
            SimRuntime::sleep(LONG / 4).await;
            assert_eq!(with_full_disk(&sim), [0; 0]);
            put_acked(&sim, 2).await;

            // A reboot of the simulated disk also removes its limit.
            sim.start(stopped[0], RaftStartMode::Normal).await.unwrap();
            assert_eq!(converged(&sim).await, 2);
        });
    }
}

/// Its disk has room for two snapshots and a half, and has two.
#[test]
fn a_member_removes_an_old_snapshot_for_the_one_that_it_needs() {
    run(9, async {
        let (mut sim, _) = three(9);
        sim.settings_mut().snapshot_entries_kept = 2;
        sim.found().await.unwrap();
        let leader = settled(&sim).await;
        let behind = leader % 3 + 1;
        for marks in [1..=600, 601..=610] {
            for n in marks {
                put_acked(&sim, n).await;
            }
            converged(&sim).await;
            snapshot_all(&sim).await;
        }
        sim.crash(behind, Loss::Nothing, 1).await;
        for n in 611..=620 {
            put_acked(&sim, n).await;
        }
        snapshot_all(&sim).await;
        let bytes = sim.node(leader).unwrap().status().counters.snapshot_bytes;
        leave_free(&sim, behind, bytes / 2);
        sim.start(behind, RaftStartMode::Normal).await.unwrap();
        assert_eq!(converged(&sim).await, 620);
    });
}

/// A quiet node writes other files than its log. Its manager must not start it again and again.
#[test]
fn a_full_disk_is_the_reason_whatever_file_meets_it() {
    run(8, async {
        let (sim, _, leader) = founded(8).await;
        put_acked(&sim, 1).await;
        converged(&sim).await;
        let follower = leader % 3 + 1;
        sim.disk(follower).fail_nth(1, io::ErrorKind::StorageFull);
        let failed = |sim: &Sim| sim.node(follower).unwrap().status().fatal.is_some();
        sim.wait_for("the node stops", SOON, failed).await.unwrap();
        assert_eq!(with_full_disk(&sim), [follower]);
    });
}

#[test]
fn a_node_that_is_the_quorum_goes_on_until_a_write_fails_and_loses_nothing() {
    run(7, async {
        let (mut sim, _) = of(&[1], 7);
        sim.found().await.unwrap();
        settled(&sim).await;
        leave_free(&sim, 1, 32 << 10);
        let mut acknowledged = 0;
        while put(&sim, 1, acknowledged + 1).await.is_ok() {
            acknowledged += 1;
        }
        assert!(acknowledged > 10, "it stopped after {acknowledged} commands");
        let failed = |sim: &Sim| sim.node(1).unwrap().is_disk_full();
        sim.wait_for("it stops for want of room", SOON, failed).await.unwrap();

        sim.crash(1, Loss::All, 7).await;
        sim.start(1, RaftStartMode::Normal).await.unwrap();
        settled(&sim).await;
        put_acked(&sim, 1_000_000).await;
        assert!(sim.node(1).unwrap().replica().revision() > acknowledged);
    });
}

//! Disks that cannot be read while the node runs, or give other bytes than were written.

use holdfast_node::raft::RaftStartMode;
use holdfast_node::storage::Disk;
use holdfast_node::testing::sim_disk::Loss;

use crate::harness::{SOON, Sim, converged, put_acked, run, settled, three};
use crate::snapshots::snapshot_all;

/// A leader, and a member that is down and lacks the marks 2 to `last`.
async fn one_is_behind(sim: &mut Sim, last: u64) -> (u64, u64) {
    sim.found().await.unwrap();
    let leader = settled(sim).await;
    put_acked(sim, 1).await;
    let behind = leader % 3 + 1;
    sim.crash(behind, Loss::All, 1).await;
    for n in 2..=last {
        put_acked(sim, n).await;
    }
    (leader, behind)
}

#[test]
fn a_leader_that_cannot_read_its_log_stops_and_the_others_go_on() {
    for (seed, is_changed) in [(1, false), (2, true)] {
        run(seed, async move {
            let (mut sim, _) = three(seed);
            // So the leader reads what the member lacks from the disk.
            sim.log_mut().cache_bytes = 0;
            let (leader, behind) = one_is_behind(&mut sim, 20).await;
            if is_changed {
                sim.disk(leader).change_next_read();
            } else {
                sim.disk(leader).fail_next_read();
            }
            sim.start(behind, RaftStartMode::Normal).await.unwrap();
            let why = |sim: &Sim| sim.node(leader).unwrap().status().fatal;
            sim.wait_for("the leader stops", SOON, |sim| why(sim).is_some()).await.unwrap();
            let why = why(&sim).unwrap();
            assert!(why.contains("Repair the disk"), "{why}");
            assert_eq!(why.contains(".seg is damaged"), is_changed, "{why}");

            sim.crash(leader, Loss::All, seed).await;
            put_acked(&sim, 21).await;
            sim.start(leader, RaftStartMode::Normal).await.unwrap();
            assert!(converged(&sim).await >= 21);
        });
    }
}

#[test]
fn a_leader_that_cannot_read_its_snapshot_writes_a_new_one() {
    run(3, async {
        let (mut sim, _) = three(3);
        sim.settings_mut().snapshot_entries_kept = 2;
        let (leader, behind) = one_is_behind(&mut sim, 60).await;
        snapshot_all(&sim).await;
        let built = |sim: &Sim| sim.node(leader).unwrap().status().counters.snapshots_built;
        let built_before = built(&sim);
        let disk = sim.disk(leader);
        let newest = format!("snapshots/{}", disk.list("snapshots").unwrap().pop().unwrap());
        let middle = disk.contents(&newest).unwrap().len() as u64 / 2;
        assert!(disk.flip_bit(&newest, middle, 3));

        sim.start(behind, RaftStartMode::Normal).await.unwrap();
        assert!(converged(&sim).await >= 60);
        assert!(built(&sim) > built_before);
        // The damaged file is gone, so the node starts again.
        sim.crash(leader, Loss::All, 3).await;
        sim.start(leader, RaftStartMode::Normal).await.unwrap();
        assert!(converged(&sim).await >= 60);
    });
}

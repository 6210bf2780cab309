//! Disks that are slow keep their leader, and disks that hang do not.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{SOON, Sim, founded_with_default_timers, mark, put, put_acked, run, soon};

const HALF_A_SECOND: Duration = Duration::from_millis(500);

#[test]
fn all_commands_succeed_under_one_leader_while_all_syncs_are_slow() {
    for (seed, sync) in [(1, HALF_A_SECOND), (2, HALF_A_SECOND * 4)] {
        run(seed, async move {
            let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], seed).await;
            let term = put_acked(&sim, 0).await.term;
            for node in 1..=3 {
                wires.slow_syncs(node, sync);
            }
            let node = sim.node(leader).unwrap();
            let propose = async |n: u32| {
                SimRuntime::sleep(Duration::from_millis(50) * n).await;
                node.propose(&[mark(n.into())], soon(sync * 5)).await
            };
            for answer in join_all((1..=500).map(propose)).await {
                assert_eq!(answer.unwrap().term, term, "with syncs of {sync:?}");
            }
        });
    }
}

#[test]
fn followers_with_slow_disks_wait_for_a_leader_that_pauses() {
    run(1, async {
        let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
        for node in 1..=3 {
            wires.slow_syncs(node, HALF_A_SECOND);
        }
        let term = put_acked(&sim, 1).await.term;
        // Followers with fast disks replace the leader after such a pause.
        sim.machine(leader).work(HALF_A_SECOND * 2);
        SimRuntime::sleep(HALF_A_SECOND * 6).await;
        assert_eq!(put_acked(&sim, 2).await.term, term);
    });
}

#[test]
fn a_leader_hands_over_to_a_quick_disk() {
    for offset in 1..=2 {
        run(offset, async move {
            let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
            let slow = (leader + offset - 1) % 3 + 1;
            wires.slow_syncs(slow, HALF_A_SECOND);
            put_acked(&sim, 1).await;
            // Both followers have the whole log by then.
            SimRuntime::sleep(HALF_A_SECOND * 4).await;
            let to = sim.node(leader).unwrap().transfer_leader(None).await;
            assert_eq!(to, Some(6 - leader - slow));
        });
    }
}

#[test]
fn a_leader_with_a_wrong_clock_stays_and_serves_if_the_other_disks_are_slow() {
    run(1, async {
        let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
        for node in 1..=3 {
            wires.slow_syncs(node, HALF_A_SECOND);
        }
        let term = put_acked(&sim, 1).await.term;
        SimRuntime::sleep(HALF_A_SECOND).await;
        sim.clock(leader).set_offset_ms(60_000);
        SimRuntime::sleep(HALF_A_SECOND).await;
        assert_eq!(put_acked(&sim, 2).await.term, term);
    });
}

#[test]
fn a_leader_whose_disk_hangs_gives_way() {
    run(1, async {
        let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
        wires.stall_syncs(leader);
        let term = put_acked(&sim, 1).await.term;
        // The followers commit without the leader's disk, so only the hang is a reason to change the leader.
        SimRuntime::sleep(HALF_A_SECOND * 6).await;
        assert_eq!(put_acked(&sim, 3).await.term, term);
        let is_replaced = |sim: &Sim| sim.leader().is_some_and(|id| id != leader);
        sim.wait_for("another leader", SOON, is_replaced).await.unwrap();
        put_acked(&sim, 2).await;
    });
}

#[test]
fn followers_whose_disks_hang_are_no_quorum() {
    run(1, async {
        let (sim, wires, leader) = founded_with_default_timers(&[1, 2, 3], 1).await;
        for node in (1..=3).filter(|node| *node != leader) {
            wires.stall_syncs(node);
        }
        put(&sim, leader, 1).await.unwrap_err();
        let has_no_quorum = |sim: &Sim| sim.node(leader).unwrap().leader().is_none();
        sim.wait_for("the leader misses its quorum", SOON, has_no_quorum).await.unwrap();
    });
}

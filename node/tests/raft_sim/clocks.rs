//! The guard that checks the leader's clock.

use std::assert_matches;
use std::time::Duration;

use holdfast_ledger::{Answer, ReservationId};
use holdfast_node::propose::{ProposeError, UnknownWhy};
use holdfast_node::raft::RaftStartMode;
use holdfast_node::testing::cluster::BEGIN_MS;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::epochs::{publish, reserve};
use crate::harness::{SOON, Sim, converged, founded, put, put_acked, run, settled, soon};

const HOUR_MS: i64 = 3_600_000;
const MINUTE: Duration = Duration::from_mins(1);

/// One bad time source: all clocks have the same error.
fn set_all(sim: &Sim, offset_ms: i64) {
    for id in 1..=3 {
        sim.clock(id).set_offset_ms(offset_ms);
    }
}

/// The book's clock after a new entry, ms since the simulation's first instant.
async fn book_ms(sim: &Sim, n: u64) -> i64 {
    put_acked(sim, n).await.clock_ms as i64 - BEGIN_MS as i64
}

/// Cuts the power of all nodes and starts them again. `meanwhile` runs while they are off.
async fn restart_all(sim: &mut Sim, meanwhile: impl FnOnce(&Sim)) {
    for id in 1..=3 {
        sim.crash(id, Loss::All, id).await;
    }
    meanwhile(sim);
    for id in 1..=3 {
        sim.start(id, RaftStartMode::Normal).await.unwrap();
    }
    settled(sim).await;
}

#[test]
fn a_leader_whose_clock_steps_stamps_nothing_and_hands_over() {
    for (seed, step_ms) in [(1, -11_000), (2, 11_000), (3, -600), (4, 600)] {
        run(seed, async move {
            let (sim, _, leader) = founded(seed).await;
            let before = put_acked(&sim, 1).await;
            sim.clock(leader).set_offset_ms(step_ms);
            // The leader reports the fault, or it has already handed leadership over.
            let refused = put(&sim, leader, 2).await.unwrap_err();
            assert_matches!(refused, ProposeError::Clock(_) | ProposeError::NotLeader(_), "{refused}");
            sim.wait_for("another leads", SOON, |sim| sim.leader().is_some_and(|id| id != leader))
                .await
                .unwrap();
            let after = put_acked(&sim, 3).await;
            assert!(after.clock_ms >= before.clock_ms);
            assert!(after.clock_ms < before.clock_ms + 10_000, "a stamp from the clock that stepped");
            assert_eq!(converged(&sim).await, 2);
            // The node does not become leader again, and its status says why.
            SimRuntime::sleep(Duration::from_secs(2)).await;
            assert_ne!(sim.leader(), Some(leader));
            assert!(sim.node(leader).unwrap().status().clock_fault.is_some());
        });
    }
}

#[test]
fn a_small_error_is_no_fault() {
    run(5, async {
        let (sim, _, leader) = founded(5).await;
        sim.clock(leader).set_offset_ms(300);
        for n in 1..=10 {
            put(&sim, leader, n).await.unwrap();
        }
        assert_eq!(sim.leader(), Some(leader));
    });
}

#[test]
fn followers_know_the_median_too() {
    run(6, async {
        let (sim, _, leader) = founded(6).await;
        let follower = (1..=3).find(|id| *id != leader).unwrap();
        sim.clock(follower).set_offset_ms(2_000);
        let known = |sim: &crate::harness::Sim| {
            sim.node(follower)
                .unwrap()
                .status()
                .off_median_ms
                .is_some_and(|off| (1_900..2_100).contains(&off))
        };
        sim.wait_for("the follower knows that it is 2 s ahead", SOON, known).await.unwrap();
        let seen = |sim: &crate::harness::Sim| {
            let members = sim.node(leader).unwrap().status().members;
            let offset = members.iter().find(|m| m.node_id == follower).and_then(|m| m.clock_offset_ms);
            offset.is_some_and(|ms| (1_900..2_100).contains(&ms))
        };
        sim.wait_for("the leader measures it too", SOON, seen).await.unwrap();
        assert_eq!(sim.node(leader).unwrap().status().clock_fault, None);
    });
}

#[test]
fn a_leader_without_a_quorum_stamps_nothing() {
    run(7, async {
        let (sim, wires, leader) = founded(7).await;
        put_acked(&sim, 1).await;
        wires.isolate(leader, &[1, 2, 3]);
        SimRuntime::sleep(Duration::from_secs(3)).await;
        let refused = put(&sim, leader, 2).await.unwrap_err();
        assert!(!matches!(refused, ProposeError::Unknown(_)), "{refused}");
        wires.heal();
        put_acked(&sim, 3).await;
        assert_eq!(converged(&sim).await, 2);
    });
}

#[test]
fn what_a_cut_off_leader_took_is_unknown_and_never_called_unavailable() {
    run(8, async {
        let (sim, wires, leader) = founded(8).await;
        put_acked(&sim, 1).await;
        wires.isolate(leader, &[1, 2, 3]);
        // For a moment the leader still has its lease and fresh clock samples. It accepts the command, but gets no answers.
        let outcome = put(&sim, leader, 2).await.unwrap_err();
        assert_eq!(outcome, ProposeError::Unknown(UnknownWhy::TimedOut));
        wires.heal();
        // The entry was either never committed, or applied once.
        put_acked(&sim, 3).await;
        assert!([2, 3].contains(&converged(&sim).await));
    });
}

#[test]
fn a_step_of_all_clocks_stops_neither_ids_nor_refill() {
    run(9, async {
        let (sim, _, _) = founded(9).await;
        publish(&sim, "  rate: { scope: tenant, unit: tokens, bucket: { amount: 1, per: 10s, burst: 1 } }\n")
            .await;
        let mut before = book_ms(&sim, 1).await;
        for (n, offset_ms) in (2u64..).zip([8 * HOUR_MS, 0, -8 * HOUR_MS, 0]) {
            set_all(&sim, offset_ms);
            SimRuntime::sleep(Duration::from_secs(15)).await;
            let node = sim.node(sim.leader().unwrap()).unwrap();
            let id = ReservationId::from_parts(node.now_ms(), u128::from(n));
            let answered = node.propose(&[reserve(id, 1, None)], soon(SOON)).await.unwrap();
            assert_matches!(answered.answers[..], [Answer::Reservation(_)], "{answered:?}");
            let now = book_ms(&sim, n).await;
            assert!((13_000..17_000).contains(&(now - before)), "{} ms passed in 15 s", now - before);
            before = now;
        }
        converged(&sim).await;
    });
}

#[test]
fn a_step_of_all_clocks_is_not_believed_after_a_restart_either() {
    run(10, async {
        let (mut sim, _, _) = founded(10).await;
        put_acked(&sim, 1).await;
        set_all(&sim, 8 * HOUR_MS);
        let is_held = |sim: &Sim| sim.nodes().all(|(_, node)| node.status().clocks_unconfirmed_ms.is_some());
        sim.wait_for("all nodes see the step", SOON, is_held).await.unwrap();
        // By then, every node has made its note.
        SimRuntime::sleep(Duration::from_secs(3)).await;
        restart_all(&mut sim, |_| ()).await;
        let held = book_ms(&sim, 2).await;
        assert!(held < HOUR_MS, "the book followed the clocks by {held} ms");
        // An operator confirms them.
        let node = sim.node(sim.leader().unwrap()).unwrap();
        node.accept_clocks(node.clocks_ms().unwrap());
        let followed = book_ms(&sim, 3).await;
        assert!(followed > 8 * HOUR_MS, "{followed} ms");
        converged(&sim).await;
    });
}

#[test]
fn a_clock_that_was_wrong_alone_holds_nobody_back_after_a_long_stop() {
    run(16, async {
        let (mut sim, _, leader) = founded(16).await;
        put_acked(&sim, 1).await;
        sim.clock(leader % 3 + 1).set_offset_ms(2 * HOUR_MS);
        // Long enough for a note about the clock.
        SimRuntime::sleep(Duration::from_secs(3)).await;
        // Somebody corrects it while the cluster is off for a weekend.
        restart_all(&mut sim, |sim| set_all(sim, 63 * HOUR_MS)).await;
        let weekend = book_ms(&sim, 2).await;
        assert!(weekend > 63 * HOUR_MS, "{weekend} ms");
        converged(&sim).await;
    });
}

#[test]
fn machines_that_start_with_a_wrong_clock_are_corrected_without_an_operator() {
    run(11, async {
        let (mut sim, _, _) = founded(11).await;
        put_acked(&sim, 1).await;
        // Without a battery, a clock begins in the past. The cluster was off for a weekend.
        restart_all(&mut sim, |sim| set_all(sim, -400 * 24 * HOUR_MS)).await;
        let early = book_ms(&sim, 2).await;
        assert!((0..HOUR_MS).contains(&early), "{early} ms");
        set_all(&sim, 63 * HOUR_MS);
        SimRuntime::sleep(MINUTE).await;
        let weekend = book_ms(&sim, 3).await;
        assert!(weekend > 63 * HOUR_MS, "{weekend} ms");
        // All clocks begin 8 h ahead, and then are corrected: the ledger's time runs slower and does not stand still.
        restart_all(&mut sim, |sim| set_all(sim, 71 * HOUR_MS)).await;
        let ahead = book_ms(&sim, 4).await;
        assert!(ahead > 71 * HOUR_MS, "{ahead} ms");
        set_all(&sim, 63 * HOUR_MS);
        SimRuntime::sleep(MINUTE).await;
        let passed = book_ms(&sim, 5).await - ahead;
        assert!((50_000..58_000).contains(&passed), "{passed} ms passed in a minute");
        converged(&sim).await;
    });
}

#[test]
fn of_two_known_clocks_the_right_one_is_not_blamed() {
    run(12, async {
        let (mut sim, _, leader) = founded(12).await;
        put_acked(&sim, 1).await;
        let (dead, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        sim.crash(dead, Loss::Nothing, 1).await;
        sim.clock(other).set_offset_ms(8 * HOUR_MS);
        SimRuntime::sleep(MINUTE).await;
        let status = sim.node(leader).unwrap().status();
        assert_eq!((status.clock_fault, status.leader), (None, Some(leader)));
        let blamed = sim.node(other).unwrap().status().clock_fault.unwrap();
        assert!(blamed.contains(&format!("the clock of node {other} is 8 h ahead")), "{blamed}");
        assert!(book_ms(&sim, 2).await < HOUR_MS);

        // The other way round, leadership goes to the member whose clock is right.
        sim.clock(other).set_offset_ms(0);
        sim.clock(leader).set_offset_ms(8 * HOUR_MS);
        sim.wait_for("the other leads", SOON, |sim| sim.leader() == Some(other)).await.unwrap();
        assert!(book_ms(&sim, 3).await < HOUR_MS);
    });
}

#[test]
fn two_survivors_whose_clocks_differ_accept_writes() {
    for (seed, apart_ms) in [(13, 1_000), (14, 1_400), (15, 60_000)] {
        run(seed, async move {
            let (mut sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            sim.crash(leader % 3 + 1, Loss::Nothing, 1).await;
            sim.clock(leader).set_offset_ms(apart_ms / 2);
            sim.clock((leader + 1) % 3 + 1).set_offset_ms(-apart_ms / 2);
            for n in 2..10 {
                SimRuntime::sleep(Duration::from_secs(1)).await;
                put_acked(&sim, n).await;
            }
        });
    }
}

//! Tests of the simulator: the same seed gives the same trace, a few seeds pass, every fault ends, and clusters with deliberate bugs
//! fail.

use std::time::Duration;

use holdfast_node::storage::Disk;
use holdfast_node::testing::sim_disk::Loss;
use jepsen_like_tests::check::Finding;
use jepsen_like_tests::evidence::QuotaWaits;
use jepsen_like_tests::sim::{
    Damage, Fault, LastingFault, Mutant, Scenario, Sim, SimOptions, SimRun, TRAPS, WorldOptions,
    faults_under_load, one_fault_of_each_kind, one_fault_under_load, serves_again, simulate,
};
use jepsen_like_tests::summary::Verdict;
use openraft_rt::AsyncRuntime;

fn short(seed: u64) -> SimOptions {
    SimOptions { seconds: 6, ..SimOptions::of(seed) }
}

fn assert_passes(run: &SimRun) {
    assert_eq!(run.summary.verdict, Verdict::Pass, "seed {}: {:#?}", run.summary.seed, run.summary.findings);
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let options = SimOptions { seconds: 3, ..short(42) };
    let (first, second) = (simulate(&options), simulate(&options));
    assert_eq!(first.evidence.operations, second.evidence.operations);
    assert_eq!(first.trace, second.trace);
    let other = simulate(&SimOptions { seed: 43, ..options });
    assert_ne!(first.trace, other.trace, "the seed has no effect");
}

#[test]
fn clusters_keep_their_word_under_faults() {
    for seed in holdfast_seeds::below(3) {
        assert_passes(&simulate(&short(seed + 1)));
    }
}

#[test]
fn a_healthy_majority_serves_while_a_fault_lasts() {
    // One after the other, these runs would take much longer than all other tests of this program.
    std::thread::scope(|scope| {
        for (seed, fault) in (1..).zip(LastingFault::ALL) {
            scope.spawn(move || {
                let options =
                    SimOptions { seconds: 1, clients: 1, lasting: Some(fault), ..SimOptions::of(seed) };
                assert_passes(&simulate(&options));
            });
        }
    });
}

#[test]
fn clients_go_on_after_all_founding_members_were_replaced() {
    assert_eq!(faults_under_load(1, [1, 2, 3].map(|node| Fault::LostDisk { node }).to_vec()), vec![]);
}

#[test]
fn a_cluster_of_five_outlives_a_fault_of_each_kind() {
    let findings = one_fault_of_each_kind(1, 5);
    assert!(findings.is_empty(), "{findings:#?}");
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_disk_that_goes_back_in_time_loses_nothing_whatever_fails_first() {
    for (seed, leader_first) in [(1, true), (2, false)] {
        let fault = Fault::OldCopy { node: 1, age: SECOND, leader_first, down: SECOND };
        assert_eq!(one_fault_under_load(seed, fault), vec![], "leader first: {leader_first}");
    }
}

#[test]
fn a_leader_that_cannot_read_its_disk_loses_nothing() {
    for (seed, in_snapshot, is_changed) in [(1, false, true), (2, true, false)] {
        let fault = Fault::ReadError { away: 1, down: SECOND, in_snapshot, is_changed };
        assert_eq!(one_fault_under_load(seed, fault), vec![], "in a snapshot: {in_snapshot}");
    }
}

#[test]
fn rows_that_one_member_loses_come_back() {
    for (seed, damage) in (1..).zip([Damage::FlippedBit, Damage::Cut, Damage::Deleted]) {
        for is_stopped in [false, true] {
            let fault = Fault::DamagedRows { node: seed, damage, is_stopped, at: 100 << 16 };
            assert_eq!(one_fault_under_load(seed, fault), vec![], "{damage:?}, stopped: {is_stopped}");
        }
    }
}

#[test]
fn rows_that_all_members_lose_are_reported() {
    Sim::with_seed(1).block_on(async {
        let mut scenario = Scenario::begin(1, WorldOptions::default(), &Scenario::usual_plan()).await;
        assert_eq!(scenario.judge().await, vec![]);
        for node in scenario.world.nodes() {
            let (disk, (_, handle)) =
                (scenario.world.disk(node), scenario.world.handle(node).expect("it runs"));
            handle.record().sync().expect("a sound disk");
            for name in disk.list("usage").expect("a segment") {
                assert!(disk.cut(&format!("usage/{name}"), 0));
            }
        }
        let findings = scenario.judge().await;
        let is_it =
            |finding: &Finding| finding.check == "record" && finding.detail.contains("it lacks rows 1 to");
        assert!(findings.iter().any(is_it), "{findings:#?}");
    });
}

#[test]
fn a_cluster_that_does_not_serve_again_is_reported() {
    Sim::with_seed(1).block_on(async {
        let scenario = Scenario::begin(1, WorldOptions::default(), &Scenario::usual_plan()).await;
        let (world, recorder) = (&scenario.world, &scenario.recorder);
        assert_eq!(serves_again(world, recorder, 1, 1).await, Ok(()));
        // A minority may stay dead, a majority may not.
        world.crash(1, Loss::All).await;
        assert_eq!(serves_again(world, recorder, 1, 2).await, Ok(()));
        world.crash(2, Loss::All).await;
        let problem = serves_again(world, recorder, 1, 3).await.expect_err("one of three nodes is left");
        assert!(problem.contains("no write was acknowledged") && problem.contains("[3]"), "{problem}");
    });
}

/// The checkers find the bug in its scenario within the stated number of seeds, and nothing without the bug.
fn assert_is_found(mutant: Mutant) {
    for trap in TRAPS.iter().filter(|trap| trap.mutant == mutant) {
        assert!(
            trap.hunt(1).is_some(),
            "{mutant:?} was not found with {} seeds: {}",
            trap.seeds_max,
            trap.what
        );
        for seed in holdfast_seeds::below(trap.seeds_max).map(|seed| seed + 1) {
            assert_eq!((trap.run)(seed, None), vec![], "{}, seed {seed}", trap.what);
        }
    }
}

#[test]
fn a_log_that_acknowledges_before_the_sync_is_caught() {
    assert_is_found(Mutant::AckBeforeSync);
}

#[test]
fn a_restarted_leader_that_asks_for_votes_at_once_is_caught() {
    assert_is_found(Mutant::LeaderRestore);
}

#[test]
fn reads_by_lease_are_caught() {
    assert_is_found(Mutant::LeaseRead);
}

#[test]
fn clients_wait_in_line_under_faults() {
    let run = simulate(&short(101));
    assert_passes(&run);
    assert!(!run.evidence.waits.answers.is_empty());
}

#[test]
fn gateways_wait_for_several_upstreams_under_faults() {
    let mut waits = QuotaWaits::default();
    for seed in [103, 107] {
        let run = simulate(&short(seed));
        assert_passes(&run);
        waits += run.evidence.waits.at_quotas;
    }
    assert!(waits.admitted_from_several_lines > 0, "{waits:?}");
}

//! Tests of the simulator: the same seed gives the same trace, a few seeds pass, every fault ends, and clusters with deliberate bugs
//! fail.

use std::time::Duration;

use holdfast_ledger::ReservationId;
use holdfast_node::storage::Disk;
use holdfast_node::testing::sim_disk::Loss;
use jepsen_like_tests::check::Finding;
use jepsen_like_tests::drive::{TestClient, call_once};
use jepsen_like_tests::evidence::QuotaWaits;
use jepsen_like_tests::history::{Call, Outcome};
use jepsen_like_tests::sim::{
    Damage, Fault, LastingFault, Mutant, SERVES_WITHIN, Scenario, Sim, SimOptions, SimRun, TIMEOUT, TRAPS,
    World, WorldOptions, faults_under_load, one_fault_of_each_kind, one_fault_under_load, serves_again,
    simulate,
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
#[ignore = "slow"]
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
#[ignore = "slow"]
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

/// The longest round trip that the default timers allow.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(250);

/// Machines with the default timers, and with this round trip between all of them.
fn make_distant_world(seed: u64, nodes: u64, round_trip: Duration) -> World {
    let settings = WorldOptions::default().settings.with_default_timers();
    let world = World::new(seed, WorldOptions { nodes, settings, mutant: None });
    world.links().set_round_trip(&world.nodes(), round_trip);
    world
}

async fn assert_serves_in_one_term(scenario: &Scenario, healthy_nodes: &[u64], case: &str) {
    let world = &scenario.world;
    let mut client = scenario.another_client(1);
    let term = world.read_term(healthy_nodes);
    for number in 0..10 {
        let id = ReservationId::from_parts(client.wall_ms(), number).to_string();
        let write = call_once(1, &mut client, &scenario.recorder, id, Call::Release).await;
        assert_eq!(write.outcome, Outcome::Ok, "{case}: {write:?}");
        Sim::sleep(SECOND).await;
    }
    assert_eq!(world.read_term(healthy_nodes), term, "{case}");
}

#[test]
fn a_cluster_is_founded_over_slow_links() {
    for seed in holdfast_seeds::below(5) {
        for nodes in [3, 5] {
            Sim::with_seed(seed).block_on(async move {
                let case = format!("seed {seed}, {nodes} nodes");
                let world = make_distant_world(seed, nodes, ROUND_TRIP_MAX);
                let mut scenario = Scenario::begin_in(world.clone(), seed, &Scenario::usual_plan()).await;
                assert_serves_in_one_term(&scenario, &world.nodes(), &case).await;
                assert_eq!(scenario.judge().await, vec![], "{case}");
            });
        }
    }
}

#[test]
fn a_crashed_or_silent_leader_is_replaced_over_slow_links() {
    for seed in holdfast_seeds::below(5) {
        for (nodes, is_silent) in [(3, false), (3, true), (5, false), (5, true)] {
            Sim::with_seed(seed).block_on(async move {
                let case = format!("seed {seed}, {nodes} nodes, silent: {is_silent}");
                let world = make_distant_world(seed, nodes, ROUND_TRIP_MAX);
                let mut scenario = Scenario::begin_in(world.clone(), seed, &Scenario::usual_plan()).await;
                assert!(world.wait_until(TIMEOUT, || world.has_converged()).await, "{case}");
                let old_leader = world.leader().expect("a leader");
                let followers: Vec<u64> =
                    world.nodes().into_iter().filter(|node| *node != old_leader).collect();
                if is_silent {
                    world.links().isolate(old_leader);
                } else {
                    world.crash(old_leader, Loss::Suffix).await;
                }
                let is_replaced = || world.leader().is_some_and(|leader| leader != old_leader);
                assert!(world.wait_until(SERVES_WITHIN, is_replaced).await, "{case}: no new leader");
                assert_serves_in_one_term(&scenario, &followers, &case).await;
                world.heal();
                assert_eq!(scenario.judge().await, vec![], "{case}");
            });
        }
    }
}

#[test]
fn a_leader_finds_a_successor_over_slow_links_although_an_answer_is_late() {
    Sim::with_seed(1).block_on(async {
        let world = make_distant_world(1, 3, ROUND_TRIP_MAX);
        let _scenario = Scenario::begin_in(world.clone(), 1, &Scenario::usual_plan()).await;
        Sim::sleep(SECOND * 10).await;
        let leader = world.leader().expect("a leader");
        // A new connection with TLS delays an answer by this much.
        world.links().isolate(leader);
        Sim::sleep(ROUND_TRIP_MAX * 2).await;
        let (_, node) = world.handle(leader).expect("it runs");
        assert!(node.transfer_leader(None).await.is_some());
    });
}

#[test]
fn slow_links_are_not_taken_for_a_wrong_clock() {
    for round_trip in [450, 700, 1_500].map(Duration::from_millis) {
        for first_round_trip in [Duration::ZERO, round_trip] {
            Sim::with_seed(1).block_on(async move {
                let world = make_distant_world(1, 3, first_round_trip);
                for node in world.nodes() {
                    world.ensure_up(node).await;
                }
                let find_fault =
                    || world.nodes().into_iter().find_map(|node| world.handle(node)?.1.status().clock_fault);
                // A node that has just started knows no other clock.
                Sim::sleep(SERVES_WITHIN).await;
                world.links().set_round_trip(&world.nodes(), round_trip);
                world.wait_until(TIMEOUT, || find_fault().is_some()).await;
                assert_eq!(find_fault(), None, "from {first_round_trip:?} to {round_trip:?}");
                assert_eq!(world.mishaps(), Vec::<String>::new());
            });
        }
    }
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
#[ignore = "slow"]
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
#[ignore = "slow"]
fn a_restarted_leader_that_asks_for_votes_at_once_is_caught() {
    assert_is_found(Mutant::LeaderRestore);
}

#[test]
fn reads_by_lease_are_caught() {
    assert_is_found(Mutant::LeaseRead);
}

#[test]
#[ignore = "slow"]
fn clients_wait_in_line_under_faults() {
    let run = simulate(&short(101));
    assert_passes(&run);
    assert!(!run.evidence.waits.answers.is_empty());
}

#[test]
#[ignore = "slow"]
fn gateways_wait_for_several_upstreams_under_faults() {
    let mut waits = QuotaWaits::default();
    for seed in [103, 107] {
        let run = simulate(&short(seed));
        assert_passes(&run);
        waits += run.evidence.waits.at_quotas;
    }
    assert!(waits.admitted_from_several_lines > 0, "{waits:?}");
}

//! Directed scenarios, for problems that random faults find too rarely.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join;
use holdfast_interleavings::seed;
use holdfast_node::failpoints;
use holdfast_node::raft::RaftSettings;
use holdfast_node::testing::sim_disk::Loss;
use openraft_rt::AsyncRuntime;

use super::Sim;
use super::client::SimClient;
use super::faults::{Fault, Kind};
use super::inflict::inflict;
use super::liveness::serves_again;
use super::nemesis::draw;
use super::old_copy::KNOWN_TO_OTHERS;
use super::world::{Mutant, World, WorldOptions};
use crate::check::{self, Finding};
use crate::drive::{Recorder, TestClient, call_once};
use crate::evidence::Evidence;
use crate::history::{Call, Operation, Outcome};
use crate::workload::{Mix, PlanShape, Session, document};

/// A cluster with a leader and a plan, and a client for calls.
pub struct Scenario {
    /// The machines.
    pub world: World,
    /// The client.
    pub test_client: SimClient,
    /// The client's recorded operations.
    pub recorder: Recorder,
}

/// How long a scenario waits for each condition, in virtual time.
pub const TIMEOUT: Duration = Duration::from_secs(30);

impl Scenario {
    /// Starts the cluster, waits for a leader and publishes `plan`. Must run on the simulation's runtime.
    ///
    /// # Panics
    /// If there is no leader or the plan is refused.
    pub async fn begin(seed: u64, options: WorldOptions, plan: &str) -> Scenario {
        Scenario::begin_in(World::new(seed, options), seed, plan).await
    }

    /// As [`Scenario::begin`], in a world that may already have faults.
    pub async fn begin_in(world: World, seed: u64, plan: &str) -> Scenario {
        for node in world.nodes() {
            world.ensure_up(node).await;
        }
        assert!(world.wait_until(TIMEOUT, || world.leader().is_some()).await, "no leader");
        let mut scenario =
            Scenario { test_client: client_of(&world, seed, 0), world, recorder: Recorder::default() };
        let published = scenario.call("", Call::Publish { document: plan.to_owned() }).await;
        assert!(published.revision.is_some(), "the plan was refused: {published:?}");
        scenario
    }

    /// The default plan with long deadlines.
    pub fn usual_plan() -> String {
        document(PlanShape { hold_ttl_ms: 60_000, usage_deadline_ms: 600_000, slots_per_tenant: 1_000 })
    }

    /// Another client.
    pub fn another_client(&self, client: u32) -> SimClient {
        client_of(&self.world, 0, client)
    }

    /// Makes a call and records it.
    pub async fn call(&mut self, id: &str, call: Call) -> Operation {
        call_once(0, &mut self.test_client, &self.recorder, id.to_owned(), call).await
    }

    /// A new id, and a reserve call for the default plan.
    pub fn new_reservation(&self, session: &mut Session) -> (String, Call) {
        session.next_call(self.test_client.wall_ms()).unwrap_or_else(|| (String::new(), Call::Release))
    }

    /// Waits until there is a leader and all nodes have the same state. Then runs all checkers.
    pub async fn judge(&mut self) -> Vec<Finding> {
        for node in self.world.nodes() {
            self.world.ensure_up(node).await;
        }
        let world = self.world.clone();
        if !world.wait_until(TIMEOUT, || world.leader().is_some() && world.has_converged()).await {
            world.mishap("the nodes did not reach the same state");
        }
        let records = world.records().await;
        check::judge(&Evidence {
            waits: Default::default(),
            operations: self.recorder.read(<[Operation]>::to_vec),
            applied: world.applied(),
            leaders: world.leaders_seen(),
            audits: world.audits(),
            usage: Vec::new(),
            records,
            mishaps: world.mishaps(),
        })
    }
}

/// A workload with one tenant and one user.
fn make_session(seed: u64) -> Session {
    let mix = Mix { tenants: vec!["hot".into()], users: 1, hot_percent: 100 };
    Session::new(seed::stream(seed, "session", 0), mix)
}

fn client_of(world: &World, seed: u64, client: u32) -> SimClient {
    SimClient::new(world.clone(), client, seed::stream(seed, "target", u64::from(client)), 10_000)
}

/// Causes one fault of each kind, one after the other. After each of them the cluster must serve again.
pub fn one_fault_of_each_kind(seed: u64, nodes: u64) -> Vec<Finding> {
    Sim::with_seed(seed).block_on(async move {
        let options = WorldOptions { nodes, ..WorldOptions::default() };
        let mut scenario = Scenario::begin(seed, options, &Scenario::usual_plan()).await;
        let world = scenario.world.clone();
        let mut session = make_session(seed);
        let mut rng = seed::stream(seed, "faults", 0);
        let kinds = Kind::ALL.into_iter().filter(|kind| failpoints::EXIST || *kind != Kind::CrashAtPoint);
        for (client, kind) in (1u32..).zip(kinds) {
            for _ in 0..5 {
                let (id, call) = scenario.new_reservation(&mut session);
                scenario.call(&id, call).await;
            }
            let before = world.mishaps().len();
            let fault = draw(&mut rng, kind, &world.nodes());
            let what = fault.to_string();
            inflict(&world, fault).await;
            world.heal();
            if let Err(problem) = serves_again(&world, &scenario.recorder, client, seed).await {
                world.mishap(problem);
            }
            if world.mishaps().len() > before {
                world.mishap(format!("the last problem came with this fault: {what}"));
            }
        }
        scenario.judge().await
    })
}

/// Causes one fault while a client makes calls. After it the cluster must serve again.
pub fn one_fault_under_load(seed: u64, fault: Fault) -> Vec<Finding> {
    faults_under_load(seed, vec![fault])
}

/// The same with several faults, one after the other. The client that made the calls must be served after them.
pub fn faults_under_load(seed: u64, faults: Vec<Fault>) -> Vec<Finding> {
    Sim::with_seed(seed).block_on(async move {
        let mut scenario = Scenario::begin(seed, WorldOptions::default(), &Scenario::usual_plan()).await;
        let world = scenario.world.clone();
        let mut session = make_session(seed);
        let is_over = Cell::new(false);
        let load = async {
            while !is_over.get() {
                let (id, call) = scenario.new_reservation(&mut session);
                let operation = scenario.call(&id, call).await;
                session.observe(&operation);
                Sim::sleep(Duration::from_millis(10)).await;
            }
        };
        let faults = async {
            for fault in faults {
                inflict(&world, fault).await;
            }
            world.heal();
            is_over.set(true);
        };
        join(load, faults).await;
        if let Err(problem) = serves_again(&world, &scenario.recorder, 1, seed).await {
            world.mishap(problem);
        }
        let (id, call) = scenario.new_reservation(&mut session);
        let last = scenario.call(&id, call).await;
        if !matches!(last.outcome, Outcome::Ok | Outcome::Rejected) {
            world.mishap(format!("{} failed after all faults had ended", last.describe()));
        }
        scenario.judge().await
    })
}

/// The leader and one follower acknowledge commands, and all machines lose power. The leader comes back with an older copy of its
/// disk, beside the follower that lacks these commands too. If it asked for votes at once, it would win and replace them.
pub fn elected_with_an_old_disk(seed: u64, mutant: Option<Mutant>) -> Vec<Finding> {
    Sim::with_seed(seed).block_on(async move {
        let options = WorldOptions { mutant, settings: RaftSettings::for_tests(), ..WorldOptions::default() };
        let mut scenario = Scenario::begin(seed, options, &Scenario::usual_plan()).await;
        let world = scenario.world.clone();
        let mut session = make_session(seed);
        Sim::sleep(Duration::from_secs(1)).await;
        let Some((leader, lagging)) = world.leader_and_another(1) else { return scenario.judge().await };
        let Ok(copy) = world.disk(leader).copy() else { return scenario.judge().await };

        let usual_sync = world.set_sync(lagging, Duration::from_secs(30));
        for _ in 0..5 {
            let (id, call) = scenario.new_reservation(&mut session);
            scenario.call(&id, call).await;
        }
        Sim::sleep(KNOWN_TO_OTHERS).await;
        for node in world.nodes() {
            world.crash(node, Loss::All).await;
        }
        world.set_sync(lagging, usual_sync);
        world.cluster().replace_disk(leader, copy);
        world.ensure_up(lagging).await;
        world.ensure_up(leader).await;
        let (id, call) = scenario.new_reservation(&mut session);
        scenario.call(&id, call).await;
        scenario.judge().await
    })
}

/// All machines lose power at once, right after acknowledgements, and new commands follow. If the log acknowledged before the
/// sync, the acknowledged commands are lost and new ones have their revisions.
pub fn acknowledged_and_lost(seed: u64, mutant: Option<Mutant>) -> Vec<Finding> {
    Sim::with_seed(seed).block_on(async move {
        let options = WorldOptions { mutant, settings: RaftSettings::for_tests(), ..WorldOptions::default() };
        let mut scenario = Scenario::begin(seed, options, &Scenario::usual_plan()).await;
        let mut session = make_session(seed);
        for _ in 0..4 {
            for _ in 0..12 {
                let (id, call) = scenario.new_reservation(&mut session);
                scenario.call(&id, call).await;
            }
            for node in scenario.world.nodes() {
                scenario.world.crash(node, Loss::All).await;
            }
            for node in scenario.world.nodes() {
                scenario.world.ensure_up(node).await;
            }
        }
        let (id, call) = scenario.new_reservation(&mut session);
        scenario.call(&id, call).await;
        scenario.judge().await
    })
}

/// A leader is cut off from the two others. They give up its lease, and one of them becomes leader before the lease ends. Then a client
/// reads from the old leader what the new one acknowledged.
pub fn read_at_a_former_leader(seed: u64, mutant: Option<Mutant>) -> Vec<Finding> {
    Sim::with_seed(seed).block_on(async move {
        let options = WorldOptions {
            mutant,
            settings: RaftSettings::for_tests().with_default_timers(),
            ..WorldOptions::default()
        };
        let mut scenario = Scenario::begin(seed, options, &Scenario::usual_plan()).await;
        let world = scenario.world.clone();
        let Some(old) = world.leader() else { return scenario.judge().await };
        let others: Vec<u64> = world.nodes().into_iter().filter(|node| *node != old).collect();
        for other in &others {
            world.links().cut(old, *other);
            world.links().cut(*other, old);
        }
        let leads = |node: &u64| world.handle(*node).is_some_and(|(_, handle)| handle.seems_to_lead());
        world.wait_until(TIMEOUT, || others.iter().any(leads)).await;
        if let Some(new) = others.iter().copied().find(leads) {
            let at = |client: u32, node: u64| {
                let rng = seed::stream(seed, "target", u64::from(client));
                SimClient::at(world.clone(), client, rng, 500, node)
            };
            let mut session = make_session(seed);
            let (id, reserve) = scenario.new_reservation(&mut session);
            call_once(1, &mut at(1, new), &scenario.recorder, id.clone(), reserve).await;
            // Separates the calls, since a call that starts in the instant of another's return counts as concurrent.
            Sim::sleep(Duration::from_millis(1)).await;
            call_once(2, &mut at(2, old), &scenario.recorder, id, Call::Get).await;
        }
        world.links().mend();
        scenario.judge().await
    })
}

//! Functions that the scenarios share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_ledger::command::Release;
use holdfast_ledger::{Command, ReservationId};
use holdfast_node::peers::transport::Lane;
use holdfast_node::propose::ProposeError;
use holdfast_node::raft::RaftSettings;
use holdfast_node::replica::AppliedCommands;
use holdfast_node::testing::cluster::Cluster;
use holdfast_node::testing::network::{Delivery, Links};
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::{AsyncRuntime, Instant};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

pub type Sim = Cluster<SimRuntime>;
pub type Now = <SimRuntime as AsyncRuntime>::Instant;

/// Long enough for two elections.
pub const SOON: Duration = Duration::from_secs(10);

/// Runs a scenario in virtual time.
pub fn run<T>(seed: u64, scenario: impl Future<Output = T>) -> T {
    SimRuntime::with_seed(seed).block_on(scenario)
}

/// Links with a random delay. A test can cut pairs of nodes off.
pub struct Wires {
    random: Mutex<SmallRng>,
    cut: Mutex<BTreeSet<(u64, u64)>>,
    /// The time of a sync on the nodes whose disks are slow.
    slow_syncs: Mutex<BTreeMap<u64, Duration>>,
}

impl Wires {
    pub fn new(seed: u64) -> Arc<Self> {
        Arc::new(Wires {
            random: Mutex::new(SmallRng::seed_from_u64(seed)),
            cut: Mutex::default(),
            slow_syncs: Mutex::default(),
        })
    }

    /// Cuts the link between `a` and `b` in both directions.
    pub fn cut(&self, a: u64, b: u64) {
        self.cut.lock().unwrap().extend([(a, b), (b, a)]);
    }

    /// Cuts only the direction from `from` to `to`.
    pub fn cut_one_way(&self, from: u64, to: u64) {
        self.cut.lock().unwrap().insert((from, to));
    }

    pub fn isolate(&self, node: u64, others: &[u64]) {
        for other in others {
            if *other != node {
                self.cut(node, *other);
            }
        }
    }

    /// Stops the syncs of a node's disk: later writes do not become durable.
    pub fn stall_syncs(&self, node: u64) {
        self.slow_syncs(node, Duration::from_hours(1));
    }

    pub fn slow_syncs(&self, node: u64, takes: Duration) {
        self.slow_syncs.lock().unwrap().insert(node, takes);
    }

    /// Lets the disk sync again.
    pub fn release_syncs(&self, node: u64) {
        self.slow_syncs.lock().unwrap().remove(&node);
    }

    pub fn heal(&self) {
        self.cut.lock().unwrap().clear();
    }
}

impl Links for Wires {
    fn deliver(&self, from: u64, to: u64, _lane: Lane) -> Delivery {
        if self.cut.lock().unwrap().contains(&(from, to)) {
            return Delivery::Lost;
        }
        Delivery::After(Duration::from_micros(self.random.lock().unwrap().random_range(200..2_000)))
    }
}

/// A cluster of three that is not founded yet, with its links.
pub fn three(seed: u64) -> (Sim, Arc<Wires>) {
    of(&[1, 2, 3], seed)
}

/// A cluster that is not founded yet, with its links.
pub fn of(ids: &[u64], seed: u64) -> (Sim, Arc<Wires>) {
    let wires = Wires::new(seed);
    let random = Mutex::new(SmallRng::seed_from_u64(seed ^ 0x5eed));
    let disks = wires.clone();
    let latency = Arc::new(move |node| {
        if let Some(takes) = disks.slow_syncs.lock().unwrap().get(&node) {
            return *takes;
        }
        Duration::from_micros(random.lock().unwrap().random_range(300..3_000))
    });
    (Cluster::new(ids, RaftSettings::for_tests(), wires.clone(), latency), wires)
}

/// A founded cluster of three whose members follow one leader.
pub async fn founded(seed: u64) -> (Sim, Arc<Wires>, u64) {
    let (mut sim, wires) = three(seed);
    sim.found().await.unwrap();
    let leader = settled(&sim).await;
    (sim, wires, leader)
}

pub fn use_default_timers(sim: &mut Sim) {
    *sim.settings_mut() = RaftSettings::for_tests().with_default_timers();
}

/// A founded cluster with the timers of production, whose members follow one leader.
pub async fn founded_with_default_timers(ids: &[u64], seed: u64) -> (Sim, Arc<Wires>, u64) {
    let (mut sim, wires) = of(ids, seed);
    use_default_timers(&mut sim);
    sim.found().await.unwrap();
    let leader = settled(&sim).await;
    (sim, wires, leader)
}

/// Waits until all running nodes follow one leader.
pub async fn settled(sim: &Sim) -> u64 {
    let same = |sim: &Sim| {
        let leaders: BTreeSet<_> = sim.nodes().map(|(_, node)| node.status().leader).collect();
        leaders.len() == 1 && leaders.first().unwrap().is_some_and(|id| sim.leader() == Some(id))
    };
    sim.wait_for("one leader that all follow", SOON, same).await.unwrap();
    sim.leader().unwrap()
}

/// A command that leaves a trace with its number: the release of an unknown id makes a tombstone.
pub fn mark(n: u64) -> Command {
    Command::Release(Release::new(ReservationId::from_parts(
        holdfast_node::testing::cluster::BEGIN_MS,
        u128::from(n),
    )))
}

pub fn soon(within: Duration) -> Now {
    Now::now() + within
}

pub async fn put(sim: &Sim, node: u64, n: u64) -> Result<AppliedCommands, ProposeError> {
    sim.node(node).unwrap().propose(&[mark(n)], soon(Duration::from_secs(2))).await
}

/// Proposes a mark at the current leader until it is acknowledged.
pub async fn put_acked(sim: &Sim, n: u64) -> AppliedCommands {
    let give_up = Now::now() + SOON;
    loop {
        if let Some(leader) = sim.leader()
            && let Ok(answered) = put(sim, leader, n).await
        {
            return answered;
        }
        assert!(Now::now() < give_up, "mark {n} was not acknowledged within {SOON:?}");
        SimRuntime::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the books of all running nodes have the same revision and digest.
pub async fn converged(sim: &Sim) -> u64 {
    let same = |sim: &Sim| {
        let seen: BTreeSet<_> = sim
            .nodes()
            .map(|(_, node)| node.replica().read(|book| (book.revision(), book.digest())))
            .collect();
        seen.len() == 1
    };
    sim.wait_for("equal books on all nodes", SOON, same).await.unwrap();
    sim.nodes().next().unwrap().1.replica().revision()
}

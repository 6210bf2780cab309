//! The simulated cluster of a run, shared by clients and faults, and what is recorded of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_interleavings::seed;
use holdfast_node::failpoints::Point;
use holdfast_node::raft::{NodeParts, RaftSettings, RaftStartMode, StartError};
use holdfast_node::storage::log::LogConfig;
use holdfast_node::testing::SimDisk;
use holdfast_node::testing::cluster::{Cluster, SimClock, SimNode};
use holdfast_node::testing::machine::Machine;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimInstant;
use openraft_rt::{AsyncRuntime, Instant, WatchReceiver};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::Sim;
use super::lazy_disk::lazy_disk;
use super::links::SimLinks;
use super::machine_state::{Host, Hosts};
use super::recorder::Tap;
use crate::applied::NodeApplied;
use crate::evidence::{LeaderSeen, NodeAudit};

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// The log reports writes as durable before they are synced.
    AckBeforeSync,
    /// A restarted leader asks for votes at once.
    LeaderRestore,
    /// The leader answers linearizable reads by its lease.
    LeaseRead,
}

/// The options of the machines.
#[derive(Clone, Debug)]
pub struct WorldOptions {
    /// Number of nodes at the start.
    pub nodes: u64,
    /// The Raft settings of each node.
    pub settings: RaftSettings,
    /// The deliberate bug, if any.
    pub mutant: Option<Mutant>,
}

impl Default for WorldOptions {
    fn default() -> Self {
        let settings =
            RaftSettings { snapshot_commands: 400, snapshot_entries_kept: 20, ..RaftSettings::for_tests() };
        WorldOptions { nodes: 3, settings, mutant: None }
    }
}

/// All machines and the network between them. Clones share them.
#[derive(Clone)]
pub struct World {
    cluster: Arc<Mutex<Cluster<Sim>>>,
    pub(super) hosts: Hosts,
    links: Arc<SimLinks>,
    leaders: Arc<Mutex<Vec<LeaderSeen>>>,
    mishaps: Arc<Mutex<Vec<String>>>,
    began: SimInstant,
    mutant: Option<Mutant>,
    rng: Arc<Mutex<ChaCha8Rng>>,
}

impl World {
    /// Creates the machines without starting them. Must run on the simulation's runtime.
    pub fn new(seed: u64, options: WorldOptions) -> World {
        let WorldOptions { nodes, mut settings, mutant } = options;
        settings.unsafe_leader_restore = mutant == Some(Mutant::LeaderRestore);
        settings.unsafe_lease_reads = mutant == Some(Mutant::LeaseRead);
        let links = Arc::new(SimLinks::new(seed::stream(seed, "links", 0)));
        let hosts = Hosts::default();
        let shared_hosts = hosts.clone();
        let sync_latency = Arc::new(move |node: u64| {
            let hosts = shared_hosts.lock();
            hosts.get(&node).map_or(Duration::ZERO, |host| host.pace.sync())
        });
        let ids: Vec<u64> = (1..=nodes).collect();
        let mut cluster = Cluster::<Sim>::new(&ids, settings, links.clone(), sync_latency);
        // A small cache, so that a leader reads from its disk what another node has missed.
        *cluster.log_mut() =
            LogConfig { segment_bytes: 64 << 10, cache_bytes: 4 << 10, ..LogConfig::default() };
        let world = World {
            hosts,
            links,
            leaders: Arc::default(),
            mishaps: Arc::default(),
            began: SimInstant::now(),
            mutant,
            rng: Arc::new(Mutex::new(seed::stream(seed, "world", 0))),
            cluster: Arc::new(Mutex::new(cluster)),
        };
        let first = world.cluster().bootstrap();
        for id in ids {
            world.add_host(id, first.clone());
        }
        world
    }

    pub(super) fn add_host(&self, node: u64, first: RaftStartMode) {
        let sync = Duration::from_micros(self.rng.lock().random_range(200..3_000));
        self.hosts.lock().insert(node, Host::new(first, sync));
    }

    pub(super) fn cluster(&self) -> MutexGuard<'_, Cluster<Sim>> {
        self.cluster.lock()
    }

    pub(super) fn with_host<T>(&self, node: u64, look: impl FnOnce(&mut Host) -> T) -> Option<T> {
        self.hosts.lock().get_mut(&node).map(look)
    }

    /// The ids of all nodes whose machines are not lost.
    pub fn nodes(&self) -> Vec<u64> {
        let hosts = self.hosts.lock();
        hosts.iter().filter(|(_, host)| !host.is_lost).map(|(node, _)| *node).collect()
    }

    /// The links.
    pub fn links(&self) -> &SimLinks {
        &self.links
    }

    /// Virtual microseconds since the start.
    pub fn now_us(&self) -> u64 {
        SimInstant::now().saturating_duration_since(self.began).as_micros() as u64
    }

    /// The wall clock of a machine.
    pub fn clock(&self, node: u64) -> Arc<SimClock<Sim>> {
        self.cluster().clock(node).clone()
    }

    /// Makes all wall clocks wrong by the same time. 0 makes them right.
    pub fn step_all_clocks(&self, offset_ms: i64) {
        self.cluster().step_all_clocks(offset_ms);
    }

    /// The machine that runs a node's tasks.
    pub fn machine(&self, node: u64) -> Arc<Machine<Sim>> {
        self.cluster().machine(node).clone()
    }

    /// The disk of a machine.
    pub fn disk(&self, node: u64) -> SimDisk {
        self.cluster().disk(node).clone()
    }

    /// Sets the duration of a sync on a machine. Returns the earlier one.
    pub fn set_sync(&self, node: u64, takes: Duration) -> Duration {
        self.with_host(node, |host| host.pace.set_sync(takes)).unwrap_or_default()
    }

    /// Sets how long a node's machine is busy with each entry that it applies.
    pub fn set_apply(&self, node: u64, takes: Duration) {
        self.with_host(node, |host| host.pace.set_apply(takes));
    }

    /// Records a problem that no checker finds.
    pub fn mishap(&self, what: impl Into<String>) {
        self.mishaps.lock().push(what.into());
    }

    /// The recorded problems.
    pub fn mishaps(&self) -> Vec<String> {
        self.mishaps.lock().clone()
    }

    /// All leaders so far, with their terms.
    pub fn leaders_seen(&self) -> Vec<LeaderSeen> {
        self.leaders.lock().clone()
    }

    /// The applied entries of all nodes, also of lost ones.
    pub fn applied(&self) -> Vec<NodeApplied> {
        let hosts = self.hosts.lock();
        let applied =
            |(node, host): (&u64, &Host)| NodeApplied { node: *node, entries: host.applied.lock().clone() };
        hosts.iter().map(applied).collect()
    }

    /// The failpoints that any node has reached.
    pub fn points_reached(&self) -> BTreeSet<Point> {
        self.cluster().points_reached()
    }

    /// A running node, with the number of its start.
    pub fn handle(&self, node: u64) -> Option<(u64, SimNode<Sim>)> {
        let cluster = self.cluster();
        Some((cluster.life(node)?, cluster.node(node)?.clone()))
    }

    /// The number of a node's start, if it runs.
    pub fn life(&self, node: u64) -> Option<u64> {
        self.cluster().life(node)
    }

    /// The node that acts as leader. If there are several, the one with the newest term.
    pub fn leader(&self) -> Option<u64> {
        self.cluster().leader()
    }

    /// The newest term of those of `nodes` that run.
    pub fn read_term(&self, nodes: &[u64]) -> Option<u64> {
        nodes.iter().filter_map(|node| Some(self.handle(*node)?.1.status().term)).max()
    }

    /// The leader, and another node: `wanted`, or the next one if it leads. `None` without a leader.
    pub(super) fn leader_and_another(&self, wanted: u64) -> Option<(u64, u64)> {
        let leader = self.leader()?;
        let others: Vec<u64> = self.nodes().into_iter().filter(|node| *node != leader).collect();
        let another = others.iter().find(|node| **node >= wanted).or(others.first())?;
        Some((leader, *another))
    }

    /// Starts a node. The first start founds the cluster, or joins it.
    pub async fn boot(&self, node: u64) -> Result<(), StartError> {
        let booting = {
            let parts = self.parts(node);
            self.cluster().boot(node, parts)
        };
        let handle = booting.await?;
        let life = self.cluster().seat_node(node, handle.clone());
        self.with_host(node, |host| host.has_started = true);
        drop(Sim::spawn(self.clone().watch_leader(node, handle.clone())));
        drop(Sim::spawn(self.clone().watch_fatal(node, life, handle)));
        Ok(())
    }

    fn parts(&self, node: u64) -> NodeParts {
        let machine = self.machine(node);
        let started = self.with_host(node, |host| {
            let mode = if host.has_started { RaftStartMode::Normal } else { host.first.clone() };
            (mode, Tap { applied: host.applied.clone(), pace: host.pace.clone(), machine })
        });
        let (mode, tap) = started.expect("only machines of this world start");
        let mut parts = self.cluster().parts(node, mode);
        parts.effects = Box::new(tap);
        if self.mutant == Some(Mutant::AckBeforeSync) {
            parts.disk = Arc::new(lazy_disk(parts.disk));
        }
        parts
    }

    async fn watch_leader(self, node: u64, handle: SimNode<Sim>) {
        let mut changes = handle.watch_leader();
        drop(handle);
        loop {
            let view = *changes.borrow_watched();
            if let Some(view) = view.filter(|view| view.is_me) {
                self.leaders.lock().push(LeaderSeen { term: view.term, node });
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Notes the end of a node that has failed, unless its machine has lost power.
    async fn watch_fatal(self, node: u64, life: u64, handle: SimNode<Sim>) {
        let mut changes = handle.watch_fatal();
        drop(handle);
        loop {
            let why = changes.borrow_watched().clone();
            if let Some(why) = why {
                if self.life(node) == Some(life) {
                    self.note_end(node, &why);
                }
                return;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Cuts a machine's power during one of its next writes, or now if it does not write.
    pub async fn crash_in_a_write(&self, node: u64, loss: Loss) {
        let disk = self.disk(node);
        let (nth, effect) = {
            let mut rng = self.rng.lock();
            (rng.random_range(1..12), rng.random_bool(0.5))
        };
        disk.crash_at(nth, effect);
        self.await_power_loss(node, Duration::from_millis(200)).await;
        self.crash(node, loss).await;
    }

    /// Waits until a machine loses power, but at most for `timeout`.
    pub async fn await_power_loss(&self, node: u64, timeout: Duration) {
        let disk = self.disk(node);
        let give_up = SimInstant::now() + timeout;
        while !disk.is_down() && SimInstant::now() < give_up {
            Sim::sleep(Duration::from_micros(500)).await;
        }
    }

    /// Cuts a machine's power. `loss` says what happens to data that was not synced.
    pub async fn crash(&self, node: u64, loss: Loss) {
        let powered_off = self.cluster().cut_power(node);
        if let Some(powered_off) = powered_off {
            let seed = self.rng.lock().random();
            powered_off.restore(loss, seed).await;
        }
    }

    /// Shuts a node down.
    pub async fn stop(&self, node: u64) {
        let taken = self.cluster().take_node(node);
        if let Some((machine, handle)) = taken {
            machine.run(async move { handle.shutdown().await }).await;
        }
        self.cluster().network().unplug(node);
    }

    /// Starts a node if it is down. Records a problem if it does not start.
    pub async fn ensure_up(&self, node: u64) {
        if self.handle(node).is_none()
            && let Err(error) = self.boot(node).await
        {
            self.mishap(format!("node {node} does not start: {error}"));
        }
    }

    /// Ends all faults of links, clocks, disks and machines. Nodes that are down stay down.
    pub fn heal(&self) {
        self.links.mend();
        self.step_all_clocks(0);
        for node in self.nodes() {
            self.set_apply(node, Duration::ZERO);
            self.disk(node).mend();
            let machine = self.machine(node);
            machine.withdraw_orders();
            machine.resume();
        }
    }

    /// The audits of all running nodes.
    pub fn audits(&self) -> Vec<NodeAudit> {
        let audit = |node: &u64| {
            let (_, handle) = self.handle(*node)?;
            let report = handle.replica().read(|book| book.audit());
            Some(NodeAudit {
                node: *node,
                revision: report.revision,
                digest: format!("{:032x}", report.digest),
                violations: report.violations.iter().map(|violation| format!("{violation:?}")).collect(),
            })
        };
        self.nodes().iter().filter_map(audit).collect()
    }

    /// Waits until `done` is true, for at most `timeout` of virtual time. False: it did not become true.
    pub async fn wait_until(&self, timeout: Duration, mut done: impl FnMut() -> bool) -> bool {
        let give_up = SimInstant::now() + timeout;
        while !done() {
            if SimInstant::now() >= give_up {
                return false;
            }
            Sim::sleep(Duration::from_millis(5)).await;
        }
        true
    }

    /// The last index that a running node has applied.
    pub fn applied_index(&self, node: u64) -> Option<u64> {
        self.handle(node)?.1.status().applied_index
    }

    /// Whether all nodes run and have the same state.
    pub fn has_converged(&self) -> bool {
        let indexes: Vec<_> = self.nodes().iter().map(|node| self.applied_index(*node)).collect();
        indexes.iter().all(|index| index.is_some() && *index == indexes[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise `simulate` keeps the nodes of all seeds in memory.
    #[test]
    fn the_end_of_a_run_frees_its_nodes() {
        let links = Sim::with_seed(1).block_on(async {
            let world = World::new(1, WorldOptions::default());
            for node in world.nodes() {
                world.ensure_up(node).await;
            }
            assert!(world.wait_until(Duration::from_mins(1), || world.leader().is_some()).await);
            // The nodes keep links to each other once they have measured their round trips.
            Sim::sleep(Duration::from_secs(5)).await;
            Arc::downgrade(&world.links)
        });
        // Each node refers to the links.
        assert_eq!(links.strong_count(), 0);
    }
}

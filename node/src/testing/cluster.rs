//! A whole cluster in one process, for tests and the simulator.
//!
//! A *seat* is the simulated machine, disk and clock of one node. It remains when the node stops. Each start of the
//! node begins a new, numbered *life*.
//!
//! The nodes run the production code. Machines, disks, clocks and network are simulated. On a deterministic runtime the
//! same seed gives the same run.
//!
//! The async methods borrow the cluster until they end. A harness that shares a cluster between tasks uses the parts that
//! they consist of: [`Cluster::boot`] and [`Cluster::seat_node`], [`Cluster::cut_power`], [`Cluster::take_node`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};

use super::machine::{Machine, OnMachine};
use super::network::{Links, MemoryNetwork, address_of};
use crate::clock::Clock;
use crate::failpoints::Point;
use crate::failpoints::host::Host;
use crate::handle::NodeHandle;
use crate::raft::SyncDrive;
use crate::raft::settings::RaftSettings;
use crate::raft::snapshot::Offload;
use crate::raft::start::{FoundingMember, NodeParts, RaftStartMode, StartError};
use crate::raft::types::NodeId;
use crate::replica::NoEffects;
use crate::start::start;
use crate::storage::log::LogConfig;
use crate::testing::SimDisk;
use crate::testing::sim_disk::Loss;

/// Start time of every simulated clock: 2026-11-30T00:00:00Z, ms.
pub const BEGIN_MS: u64 = 1_796_083_200_000;

/// A wall clock on the runtime's time, with an adjustable error.
pub struct SimClock<R: AsyncRuntime> {
    began: R::Instant,
    offset_ms: AtomicI64,
}

impl<R: AsyncRuntime> SimClock<R> {
    /// A correct clock.
    pub fn new(began: R::Instant) -> Self {
        SimClock { began, offset_ms: AtomicI64::new(0) }
    }

    /// Sets the clock's error.
    pub fn set_offset_ms(&self, offset_ms: i64) {
        self.offset_ms.store(offset_ms, Ordering::SeqCst);
    }

    /// The true time.
    pub fn true_ms(&self) -> u64 {
        BEGIN_MS + R::Instant::now().saturating_duration_since(self.began).as_millis() as u64
    }
}

impl<R: AsyncRuntime> Clock for SimClock<R> {
    fn now_ms(&self) -> u64 {
        self.true_ms().saturating_add_signed(self.offset_ms.load(Ordering::SeqCst))
    }
}

/// A node of a simulated cluster on the runtime `R`.
pub type SimNode<R> = NodeHandle<OnMachine<R>>;

/// The simulated machine, disk and clock of one node, and the node while it runs.
struct SimulatedNode<R: AsyncRuntime> {
    machine: Arc<Machine<R>>,
    disk: SimDisk,
    clock: Arc<SimClock<R>>,
    /// Number of starts.
    life: u64,
    node: Option<SimNode<R>>,
}

/// A machine without power.
pub struct Dark<R: AsyncRuntime> {
    disk: SimDisk,
    node: Option<SimNode<R>>,
}

impl<R: AsyncRuntime> Dark<R> {
    /// Ends the node's tasks and restores the power. The disk loses unsynced data as `loss` says.
    pub async fn restore(self, loss: Loss, seed: u64) {
        if let Some(node) = self.node {
            node.abandon().await;
        }
        self.disk.reboot(loss, seed);
    }
}

/// The nodes of one process.
pub struct Cluster<R: AsyncRuntime> {
    network: MemoryNetwork<R>,
    settings: RaftSettings,
    log: LogConfig,
    sync_latency: Arc<dyn Fn(NodeId) -> Duration + Send + Sync>,
    founders: Vec<FoundingMember>,
    seats: BTreeMap<NodeId, SimulatedNode<R>>,
    began: R::Instant,
}

/// The network and its connected nodes refer to each other, so nothing else would free them.
impl<R: AsyncRuntime> Drop for Cluster<R> {
    fn drop(&mut self) {
        for id in self.seats.keys() {
            self.network.unplug(*id);
        }
    }
}

/// The cluster's name in every test.
pub const CLUSTER_ID: &str = "sim";

/// A node's address for clients. [`address_of`] is the one for its peers.
pub fn client_address_of(node: NodeId) -> String {
    format!("client-{node}:1")
}

impl<R: AsyncRuntime> Cluster<R> {
    /// A cluster with the founding members `ids`. No node runs yet.
    pub fn new(
        ids: &[NodeId],
        settings: RaftSettings,
        links: Arc<dyn Links>,
        sync_latency: Arc<dyn Fn(NodeId) -> Duration + Send + Sync>,
    ) -> Self {
        let founder = |id: &NodeId| FoundingMember {
            node_id: *id,
            peer_address: address_of(*id),
            client_address: client_address_of(*id),
            http_address: String::new(),
        };
        let mut cluster = Cluster {
            network: MemoryNetwork::new(links),
            settings,
            log: LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() },
            sync_latency,
            founders: ids.iter().map(founder).collect(),
            seats: BTreeMap::new(),
            began: R::Instant::now(),
        };
        for id in ids {
            cluster.add_seat(*id);
        }
        cluster
    }

    /// Adds a seat for one more node, with an empty disk and a correct clock.
    pub fn add_seat(&mut self, id: NodeId) {
        let clock = Arc::new(SimClock::new(self.began));
        let seat =
            SimulatedNode { machine: Machine::new(), disk: SimDisk::new(), clock, life: 0, node: None };
        self.seats.insert(id, seat);
    }

    /// The settings of nodes that start from now on.
    pub fn settings_mut(&mut self) -> &mut RaftSettings {
        &mut self.settings
    }

    /// The log's settings of nodes that start from now on.
    pub fn log_mut(&mut self) -> &mut LogConfig {
        &mut self.log
    }

    /// A node's machine: it can be paused or busy, and takes orders for failpoints.
    pub fn machine(&self, id: NodeId) -> &Arc<Machine<R>> {
        &self.seats[&id].machine
    }

    /// A node's disk.
    pub fn disk(&self, id: NodeId) -> &SimDisk {
        &self.seats[&id].disk
    }

    /// Gives a node another disk, for example an empty one.
    pub fn replace_disk(&mut self, id: NodeId, disk: SimDisk) {
        if let Some(seat) = self.seats.get_mut(&id) {
            seat.disk = disk;
        }
    }

    /// A node's wall clock.
    pub fn clock(&self, id: NodeId) -> &Arc<SimClock<R>> {
        &self.seats[&id].clock
    }

    /// Makes all wall clocks wrong by the same time, like a bad time source. 0 makes them right.
    pub fn step_all_clocks(&self, offset_ms: i64) {
        for seat in self.seats.values() {
            seat.clock.set_offset_ms(offset_ms);
        }
    }

    /// The network.
    pub fn network(&self) -> &MemoryNetwork<R> {
        &self.network
    }

    /// A running node.
    pub fn node(&self, id: NodeId) -> Option<&SimNode<R>> {
        self.seats.get(&id)?.node.as_ref()
    }

    /// The number of a node's start, if it runs and its machine has power.
    pub fn life(&self, id: NodeId) -> Option<u64> {
        let seat = self.seats.get(&id)?;
        (seat.node.is_some() && !seat.disk.is_down()).then_some(seat.life)
    }

    /// The running nodes.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &SimNode<R>)> {
        self.seats.iter().filter_map(|(id, seat)| Some((*id, seat.node.as_ref()?)))
    }

    /// The start mode of a founding member.
    pub fn bootstrap(&self) -> RaftStartMode {
        RaftStartMode::Bootstrap(self.founders.clone())
    }

    /// The parts of a node, with its simulated disk and clock. Connects its machine to the network.
    pub fn parts(&self, id: NodeId, mode: RaftStartMode) -> NodeParts {
        let seat = &self.seats[&id];
        let host: Arc<dyn Host> = seat.machine.clone();
        let disk = seat.disk.clone();
        let unplug = self.network.make_unplug_function(id);
        // The machine calls this closure when a failpoint cuts its power.
        seat.machine.power_on(move || {
            disk.crash();
            unplug();
        });
        let latency_by_node = self.sync_latency.clone();
        let latency = Arc::new(move || latency_by_node(id));
        NodeParts {
            cluster_id: CLUSTER_ID.into(),
            node_id: id,
            peer_address: address_of(id),
            client_address: client_address_of(id),
            http_address: String::new(),
            mode,
            settings: self.settings.clone(),
            log: self.log.clone(),
            disk: Arc::new(seat.disk.for_new_process()),
            transport: self.network.plug_in(id, &host),
            clock: seat.clock.clone(),
            effects: Box::new(NoEffects),
            offload: Offload::Inline,
            sync: SyncDrive::Task(latency),
        }
    }

    /// Starts a node.
    pub async fn start(&mut self, id: NodeId, mode: RaftStartMode) -> Result<SimNode<R>, StartError> {
        let parts = self.parts(id, mode);
        self.start_with(id, parts).await
    }

    /// Starts a node made of `parts`.
    pub async fn start_with(&mut self, id: NodeId, parts: NodeParts) -> Result<SimNode<R>, StartError> {
        let node = self.boot(id, parts).await?;
        self.seat_node(id, node.clone());
        Ok(node)
    }

    /// Starts a node made of `parts` on its machine. Others reach it after [`Cluster::seat_node`].
    pub fn boot(
        &self,
        id: NodeId,
        parts: NodeParts,
    ) -> impl Future<Output = Result<SimNode<R>, StartError>> + use<R> {
        self.seats[&id].machine.run(start::<OnMachine<R>>(parts))
    }

    /// Takes a started node into the cluster. Returns the number of its start.
    pub fn seat_node(&mut self, id: NodeId, node: SimNode<R>) -> u64 {
        self.network.serve(id, node.peer_server());
        let Some(seat) = self.seats.get_mut(&id) else { return 0 };
        seat.life += 1;
        seat.node = Some(node);
        seat.life
    }

    /// Founds the cluster: starts all nodes.
    pub async fn found(&mut self) -> Result<(), StartError> {
        let ids: Vec<NodeId> = self.seats.keys().copied().collect();
        for id in ids {
            self.start(id, self.bootstrap()).await?;
        }
        Ok(())
    }

    /// Cuts the power of a node. It sends nothing more, and loses unsynced data as `loss` says.
    pub async fn crash(&mut self, id: NodeId, loss: Loss, seed: u64) {
        if let Some(dark) = self.cut_power(id) {
            dark.restore(loss, seed).await;
        }
    }

    /// The first half of [`Cluster::crash`]. `None` if there is no such machine.
    pub fn cut_power(&mut self, id: NodeId) -> Option<Dark<R>> {
        self.network.unplug(id);
        let seat = self.seats.get_mut(&id)?;
        seat.disk.crash();
        seat.machine.power_off();
        Some(Dark { disk: seat.disk.clone(), node: seat.node.take() })
    }

    /// Stops a node cleanly.
    pub async fn stop(&mut self, id: NodeId) {
        if let Some((machine, node)) = self.take_node(id) {
            machine.run(async move { node.shutdown().await }).await;
        }
        self.network.unplug(id);
    }

    /// Takes a running node out of the cluster, for the caller to stop it on its machine. The node stays connected.
    pub fn take_node(&mut self, id: NodeId) -> Option<(Arc<Machine<R>>, SimNode<R>)> {
        let seat = self.seats.get_mut(&id)?;
        Some((seat.machine.clone(), seat.node.take()?))
    }

    /// All failpoints that any node has reached.
    pub fn points_reached(&self) -> BTreeSet<Point> {
        self.seats.values().flat_map(|seat| seat.machine.points_reached()).collect()
    }

    /// The node that leads in the newest term, by its own status.
    pub fn leader(&self) -> Option<NodeId> {
        let leading = self.nodes().filter(|(_, node)| node.seems_to_lead());
        leading.max_by_key(|(_, node)| node.status().term).map(|(id, _)| id)
    }

    /// Waits until `condition` holds. Checks it every few ms of the runtime's time.
    ///
    /// # Errors
    /// The condition did not hold within `within`. The error contains `what`.
    pub async fn wait_for(
        &self,
        what: &str,
        within: Duration,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Result<(), String> {
        let deadline = R::Instant::now() + within;
        while !condition(self) {
            if R::Instant::now() >= deadline {
                return Err(format!("this did not happen within {within:?}: {what}"));
            }
            R::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }
}

//! A cluster with gRPC and real disks.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_ledger::command::Release;
use holdfast_ledger::{Command, ReservationId};
use holdfast_node::clock::{Clock, RealClock};
use holdfast_node::propose::ProposeError;
use holdfast_node::raft::{FoundingMember, NodeParts, Offload, RaftSettings, RaftStartMode, SyncDrive};
use holdfast_node::replica::{AppliedCommands, EffectSink, NoEffects};
use holdfast_node::serve::raft_thread::{RaftThread, TokioNode, bind};
use holdfast_node::storage::RealDisk;
use holdfast_node::storage::log::LogConfig;
use holdfast_ports::HeldPort;
use holdfast_tls::Acceptor;
use openraft_rt::Instant as _;
use openraft_rt_tokio::TokioInstant;

use crate::gate::{Gate, GatedTransport};

/// Longest wait. It is long because the machine may be busy. No test measures times.
pub const SOON: Duration = Duration::from_mins(1);

pub const CLUSTER_ID: &str = "smoke";

struct Running {
    node: TokioNode,
    thread: RaftThread,
}

/// Three nodes, each with its directory, its port, and a gate for the snapshots that it sends.
pub struct Cluster {
    directory: tempfile::TempDir,
    founders: Vec<FoundingMember>,
    settings: RaftSettings,
    make_sink: fn() -> Box<dyn EffectSink>,
    gates: Vec<Arc<Gate>>,
    seats: Vec<Option<Running>>,
    _ports: [HeldPort; 3],
}

impl Cluster {
    pub async fn found(settings: RaftSettings) -> Cluster {
        Cluster::found_with_sinks(settings, || Box::new(NoEffects)).await
    }

    pub async fn found_with_sinks(settings: RaftSettings, make_sink: fn() -> Box<dyn EffectSink>) -> Cluster {
        let ports = [(); 3].map(|()| HeldPort::any().unwrap());
        let listeners: Vec<_> =
            ports.iter().map(|port| bind(port.address().parse().unwrap()).unwrap()).collect();
        let founder = |(node_id, listener): (u64, &std::net::TcpListener)| FoundingMember {
            node_id,
            peer_address: listener.local_addr().unwrap().to_string(),
            client_address: format!("127.0.0.1:{node_id}"),
            http_address: String::new(),
        };
        let mut cluster = Cluster {
            directory: tempfile::tempdir().unwrap(),
            founders: (1..=3).zip(&listeners).map(founder).collect(),
            settings,
            make_sink,
            gates: (0..3).map(|_| Arc::default()).collect(),
            seats: (0..3).map(|_| None).collect(),
            _ports: ports,
        };
        for (id, listener) in (1..=3).zip(listeners) {
            cluster.start_on(id, RaftStartMode::Bootstrap(cluster.founders.clone()), listener).await;
        }
        cluster
    }

    async fn start_on(&mut self, id: u64, mode: RaftStartMode, listener: std::net::TcpListener) {
        let me = &self.founders[id as usize - 1];
        let parts = NodeParts {
            cluster_id: CLUSTER_ID.into(),
            node_id: id,
            peer_address: me.peer_address.clone(),
            client_address: me.client_address.clone(),
            http_address: String::new(),
            mode,
            settings: self.settings.clone(),
            log: LogConfig::default(),
            disk: Arc::new(RealDisk::new(self.directory_of(id)).unwrap()),
            transport: Arc::new(GatedTransport::new(self.gate(id).clone())),
            clock: Arc::new(RealClock),
            effects: (self.make_sink)(),
            offload: Offload::Threads,
            sync: SyncDrive::Thread,
        };
        let (node, thread) = RaftThread::start(parts, listener, Acceptor::plain()).await.unwrap();
        self.seats[id as usize - 1] = Some(Running { node, thread });
    }

    /// Starts a stopped node again on its directory and port.
    pub async fn start(&mut self, id: u64) {
        let listener = bind(self.peer_address(id).parse().unwrap()).unwrap();
        self.start_on(id, RaftStartMode::Normal, listener).await;
    }

    /// Stops a node cleanly.
    pub async fn stop(&mut self, id: u64) {
        let Some(running) = self.seats[id as usize - 1].take() else { return };
        tokio::task::spawn_blocking(move || running.thread.stop()).await.unwrap().unwrap();
    }

    pub async fn stop_all(&mut self) {
        for id in 1..=3 {
            self.stop(id).await;
        }
    }

    pub fn directory_of(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub fn peer_address(&self, id: u64) -> String {
        self.founders[id as usize - 1].peer_address.clone()
    }

    pub fn gate(&self, id: u64) -> &Arc<Gate> {
        &self.gates[id as usize - 1]
    }

    pub fn node(&self, id: u64) -> TokioNode {
        self.seats[id as usize - 1].as_ref().unwrap().node.clone()
    }

    pub fn nodes(&self) -> Vec<TokioNode> {
        self.seats.iter().flatten().map(|running| running.node.clone()).collect()
    }

    pub async fn leader(&self) -> u64 {
        let nodes = self.nodes();
        let leading = || nodes.iter().find(|node| node.seems_to_lead()).map(|n| n.identity().node_id);
        until("a node leads", leading).await
    }

    /// Number of incomplete snapshot files in a node's directory.
    pub fn unfinished_snapshots(&self, id: u64) -> usize {
        let entries = std::fs::read_dir(self.directory_of(id).join("snapshots")).unwrap();
        entries.filter(|entry| entry.as_ref().unwrap().path().extension().is_some_and(|e| e == "tmp")).count()
    }

    /// Waits until all running nodes have the same book, with at least this revision.
    pub async fn converged(&self, revision_min: u64) {
        let nodes = self.nodes();
        let same = || {
            let of = |node: &TokioNode| node.replica().read(|book| (book.revision(), book.digest()));
            let first = of(&nodes[0]);
            (first.0 >= revision_min && nodes.iter().all(|node| of(node) == first)).then_some(())
        };
        until("all nodes hold the same book", same).await;
    }
}

/// A command that leaves a trace with its number: the release of an unknown id makes a tombstone.
pub fn mark(n: u128) -> Command {
    Command::Release(Release::new(ReservationId::from_parts(RealClock.now_ms(), n)))
}

/// Proposes commands at the current leader until they are acknowledged.
pub async fn put(nodes: &[TokioNode], commands: &[Command]) -> AppliedCommands {
    let began = Instant::now();
    loop {
        let deadline = TokioInstant::now() + Duration::from_secs(5);
        let outcome = match nodes.iter().find(|node| node.seems_to_lead()) {
            Some(leader) => leader.propose(commands, deadline).await,
            None => Err(ProposeError::NotLeader(None)),
        };
        match outcome {
            Ok(answered) => return answered,
            Err(error) => assert!(began.elapsed() < SOON, "not acknowledged within {SOON:?}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Calls `look` until it returns a value.
pub async fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(began.elapsed() < SOON, "not within {SOON:?}: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

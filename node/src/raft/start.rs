//! Starts Raft: identity, log, snapshots, usage record, replica and Raft, in this order. An error names the part that failed.

use std::sync::Arc;
use std::time::Duration;

use holdfast_erased::Erased;
use openraft::Raft;
use openraft::StorageHelper;
use openraft_rt::{AsyncRuntime, Instant};
use rand::RngExt;

use super::core::Core;
use super::incoming::PeerServer;
use super::leadership::Leadership;
use super::network::Network;
use super::settings::RaftSettings;
use super::shared::{RaftNode, Shared, Timeouts};
use super::snapshot::{Offload, SnapshotFiles};
use super::storage::log_store::LogStore;
use super::storage::state_machine::StateMachine;
use super::storage::sync::{SyncDrive, SyncHandle};
use super::types::{GROUP, Member, NodeId, RaftStoredMembership};
use crate::clock::{Clock, ClockBounds, StampClock};
use crate::failpoints::{self, Point};
use crate::limits::raft::{
    CLOCK_SAMPLE_HEARTBEATS, FAILOVER_HEARTBEATS, LEADER_SILENCE_ELECTIONS, PROBE_TIMEOUT_MIN,
    STALL_ELECTIONS,
};
use crate::metrics::counters::{RaftCounters, micros};
use crate::peers::transport::Transport;
use crate::replica::{EffectSink, Replica};
use crate::storage::identity::{DiskId, Identity, IdentityError};
use crate::storage::log::{Log, LogConfig, LogOpenError};
use crate::storage::snapshot::{SnapshotError, SnapshotStore};
use crate::storage::{Disk, DiskWatch, SyncedBy, acknowledgements, clock_note};
use crate::usage::UsageRecord;

/// A founding member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundingMember {
    /// Its node id.
    pub node_id: NodeId,
    /// `host:port` of its peer port.
    pub peer_address: String,
    /// `host:port` of its client port.
    pub client_address: String,
    /// `host:port` of its HTTP port. Empty if unknown.
    pub http_address: String,
}

/// How a node becomes part of its cluster, with the members that it contacts for that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RaftStartMode {
    /// It is a member already: the data directory must contain its identity.
    Normal,
    /// It founds the cluster with these members, which include itself. Ignored if the node already has a log.
    Bootstrap(Vec<FoundingMember>),
    /// It is new and waits to be added. It asks these members (peer addresses) whether its id is free.
    Join(Vec<String>),
}

/// The parts and settings of a node.
pub struct NodeParts {
    /// The cluster's name.
    pub cluster_id: String,
    /// This node's id.
    pub node_id: NodeId,
    /// `host:port` for the other members.
    pub peer_address: String,
    /// `host:port` for clients.
    pub client_address: String,
    /// `host:port` for browsers and probes.
    pub http_address: String,
    /// How the node becomes part of its cluster.
    pub mode: RaftStartMode,
    /// Raft's settings.
    pub settings: RaftSettings,
    /// The log's settings.
    pub log: LogConfig,
    /// The data directory.
    pub disk: Arc<dyn Disk>,
    /// The network.
    pub transport: Arc<dyn Transport>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// Takes the book's effects.
    pub effects: Box<dyn EffectSink>,
    /// Where long operations on snapshots run.
    pub offload: Offload,
    /// How the log is synced.
    pub sync: SyncDrive,
}

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node cannot use the data directory.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogOpenError),
    /// The snapshots cannot be opened.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The disk failed.
    #[error("I/O error: {0}")]
    Io(#[from] std::io::Error),
    /// The settings contradict each other.
    #[error("the Raft settings are invalid: {0}")]
    Settings(String),
    /// The stored snapshot and log cannot be restored.
    #[error("cannot restore the stored state: {0}")]
    State(String),
    /// The membership has this node id on another disk.
    #[error(
        "the cluster has node {node_id} on disk {member}, but this data directory is disk {here}, so it does not \
         have the node's data. Replace the node under a new id"
    )]
    OtherDisk {
        /// The node id.
        node_id: NodeId,
        /// The disk in the membership.
        member: DiskId,
        /// The disk of this data directory.
        here: DiskId,
    },
    /// The founding members do not include this node.
    #[error("node {0} is not among the founding nodes; add it to the list, or correct the node id")]
    NotAFounder(NodeId),
}

/// Raft runs, but without any of the node's tasks.
pub(crate) struct StartedRaft<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) leadership: Leadership<R>,
    pub(crate) peers: PeerServer<R>,
    pub(crate) metrics: Arc<RaftCounters>,
    pub(crate) core: Core<R>,
    /// The membership at the start. It has no log id if the node has no log yet.
    pub(crate) membership: Arc<RaftStoredMembership>,
}

/// Starts Raft on the current runtime. `watch` times the disk of `parts`.
pub(crate) async fn start_raft<R: AsyncRuntime>(
    parts: NodeParts,
    watch: Arc<DiskWatch>,
) -> Result<StartedRaft<R>, StartError> {
    let NodeParts { cluster_id, node_id, peer_address, client_address, http_address, mode, settings, .. } =
        parts;
    let NodeParts { log: log_config, disk, transport, clock, effects, offload, sync, .. } = parts;
    let config = settings.to_openraft(&cluster_id).map_err(|e| StartError::Settings(e.to_string()))?;
    if let RaftStartMode::Bootstrap(members) = &mode
        && !members.iter().any(|m| m.node_id == node_id)
    {
        return Err(StartError::NotAFounder(node_id));
    }

    // Check that the data directory belongs to this node, or claim an empty one.
    let may_create = mode != RaftStartMode::Normal;
    let draw_disk_id = || DiskId(R::thread_rng().random());
    let identity = Identity::load_or_create(disk.as_ref(), &cluster_id, node_id, may_create, draw_disk_id)?;
    tracing::info!("this is {identity}");
    failpoints::hit(Point::StartIdentity)?;

    // Open the log, the snapshots and the usage record.
    let metrics = Arc::new(RaftCounters::new(ticker::<R>()));
    let timed_disk = time_syncs(disk.clone(), metrics.clone());
    let (log, worker) = Log::open(timed_disk, LogConfig { group: GROUP, ..log_config })?;
    let syncing = SyncHandle::<R>::start(&log, worker, &sync, &watch)?;
    failpoints::hit(Point::StartLog)?;
    let files = Arc::new(SnapshotFiles::open(SnapshotStore::open(disk.clone())?)?);
    failpoints::hit(Point::StartSnapshots)?;
    let record = Arc::new(UsageRecord::open(disk.clone(), &cluster_id, settings.retention)?);
    let replica = Arc::new(Replica::new(effects, settings.rules_version).with_record(record.clone()));

    // Build the state that all parts of the node share.
    let clock = start_clock::<R>(clock, &settings, disk.as_ref());
    let timeouts = derive_timeouts(&settings);
    let shared = Arc::new(Shared::new(
        identity.clone(),
        timeouts,
        settings.rules_version,
        clock,
        replica.clone(),
        metrics.clone(),
        watch,
    ));

    // Restore the ledger's state.
    let mut store = LogStore::<R>::new(log.clone());
    let mut machine = StateMachine::<R>::new(replica, files.clone(), offload.clone(), metrics.clone());
    machine.restore_newest().await?;
    // Replays the log after the snapshot. openraft then starts with the restored state.
    let state = StorageHelper::new(&mut store, &mut machine).with_id(node_id).get_initial_state().await;
    let state = state.map_err(|e| StartError::State(e.to_string()))?;
    failpoints::hit(Point::StartRestored)?;
    let membership = state.membership_state.effective().clone();
    check_own_disk(&identity, membership.get_node(&node_id))?;
    // A leader may have removed the end of the log just before a crash. The removed entries count too, because they were once on
    // this disk.
    let last_ever_stored = log.bounds()?.last.max(log.dropped());
    let acknowledged = acknowledgements::load(disk.as_ref())?;
    shared.rollback.initialize(node_id, membership.get_joint_config(), last_ever_stored, acknowledged);

    // Run Raft.
    let network = Network { shared: shared.clone(), transport, offload: offload.clone() };
    let raft = Raft::build(node_id, config, network, store, machine).await;
    let raft = raft.map_err(|e| StartError::State(e.to_string()))?;
    let raft: RaftNode<R> = Arc::new(Erased::new(raft));
    let _ = shared.raft.set(raft.clone());
    shared.update_election_permission();
    raft.run();

    let disk_id = identity.disk_id;
    let me = Member { peer_address, client_address, http_address, disk_id, ..Member::default() };
    let peers = PeerServer { shared: shared.clone(), files, record, me, offload };
    let leadership = Leadership::new(shared.clone(), raft.clone());
    let core = Core::new(shared.clone(), raft, log, syncing, metrics.clone());
    Ok(StartedRaft { shared, leadership, peers, metrics, core, membership })
}

/// Wraps a disk, so that the duration of each sync of a file goes into `metrics`.
fn time_syncs(disk: Arc<dyn Disk>, metrics: Arc<RaftCounters>) -> Arc<dyn Disk> {
    Arc::new(SyncedBy::new(disk, move |_, file| {
        let began = metrics.begin();
        let result = file.sync();
        metrics.sync_us.record(metrics.elapsed_us(began));
        result
    }))
}

/// Makes the clock that stamps log entries, on top of the wall clock.
fn start_clock<R: AsyncRuntime>(
    wall_clock: Arc<dyn Clock>,
    settings: &RaftSettings,
    disk: &dyn Disk,
) -> Arc<StampClock<R>> {
    let bounds = ClockBounds {
        off_ms_max: settings.clock_bound_ms,
        sample_age_max: settings.heartbeat * CLOCK_SAMPLE_HEARTBEATS,
    };
    let clock = Arc::new(StampClock::<R>::new(wall_clock, bounds));
    resume_clock(&clock, disk);
    clock
}

fn derive_timeouts(settings: &RaftSettings) -> Timeouts {
    Timeouts {
        heartbeat: settings.heartbeat,
        election_min: settings.election_min,
        probe: settings
            .election_min
            .saturating_sub(settings.heartbeat * FAILOVER_HEARTBEATS)
            .max(PROBE_TIMEOUT_MIN),
        leader_silence: settings.election_max * LEADER_SILENCE_ELECTIONS,
        stall: settings.election_max * STALL_ELECTIONS,
        quick_disk: settings.election_min / 2,
        append_idle: settings.election_max.max(Duration::from_millis(500)),
        snapshot_idle: settings.snapshot_idle,
    }
}

/// Restores the ledger's time from the note that this node stored before a restart.
fn resume_clock<R: AsyncRuntime>(clock: &StampClock<R>, disk: &dyn Disk) {
    match clock_note::load(disk) {
        Ok(Some(ahead_ms)) => clock.resume(ahead_ms),
        Ok(None) => {}
        Err(error) => tracing::warn!("cannot read this node's note about its clock: {error}"),
    }
}

fn check_own_disk(identity: &Identity, member: Option<&Member>) -> Result<(), StartError> {
    match member {
        Some(member) if member.disk_id != identity.disk_id => Err(StartError::OtherDisk {
            node_id: identity.node_id,
            member: member.disk_id,
            here: identity.disk_id,
        }),
        _ => Ok(()),
    }
}

fn ticker<R: AsyncRuntime>() -> crate::metrics::counters::Ticker {
    let began = R::Instant::now();
    Box::new(move || micros(R::Instant::now().saturating_duration_since(began)))
}

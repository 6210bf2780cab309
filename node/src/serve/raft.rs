//! Starts Raft's thread, by the configuration.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_tls::Acceptor;
use tokio::runtime::Handle;

use super::data::{DataDirectory, directory_error};
use super::{Addresses, Fatal, StartMode, StartOptions};
use crate::asking::identify_others;
use crate::clock::{Clock, RealClock, WrongClock};
use crate::config::NodeConfig;
use crate::guards::floor::explain_too_old;
use crate::limits::raft::FLOOR_QUESTION_TIMEOUT;
use crate::peers::grpc::GrpcTransport;
use crate::raft::{FoundingMember, NodeParts, Offload, RaftSettings, RaftStartMode, StartError, SyncDrive};
use crate::recording::Recording;
use crate::replica::EffectSink;
use crate::serve::raft_thread::{RaftThread, TokioNode};
use crate::storage::log::LogConfig;
use crate::storage::{DiskId, Identity};
use crate::usage::Retention;

/// Fails if this node has data, and another node runs a release from before the floor. Changes nothing on the disk.
pub(super) fn check_others_releases(config: &NodeConfig, transport: GrpcTransport) -> Result<(), Fatal> {
    if config.members.is_empty()
        || !config.data_dir.read_dir().is_ok_and(|mut entries| entries.next().is_some())
    {
        return Ok(());
    }
    let answers =
        identify_others(config, &transport, FLOOR_QUESTION_TIMEOUT).map_err(|error| Fatal::thread(&error))?;
    let too_old = answers
        .iter()
        .find_map(|(member, answer)| explain_too_old(config.rules_version, member.id, answer.rules_version));
    too_old.map_or(Ok(()), |why| Err(Fatal::Start(why)))
}

/// Checks that the data directory belongs to this node, before anything else is written to it. If the directory is empty
/// and the mode allows it, writes this node's identity. Returns the disk id.
pub(super) fn claim_directory(
    config: &NodeConfig,
    mode: StartMode,
    data: &DataDirectory,
) -> Result<DiskId, Fatal> {
    let may_create = mode != StartMode::Normal;
    let disk = data.disk();
    let draw = || DiskId(rand::random());
    match Identity::load_or_create(disk.as_ref(), &config.cluster_id, config.node_id, may_create, draw) {
        Ok(identity) => Ok(identity.disk_id),
        Err(error) => Err(directory_error(&config.data_dir, &error)),
    }
}

/// How the node and its peers reach each other.
pub(super) struct PeerPort {
    pub(super) listener: Option<std::net::TcpListener>,
    pub(super) acceptor: Acceptor,
    pub(super) transport: GrpcTransport,
}

/// Starts Raft on its own thread and serves the peers on their port.
pub(super) fn start(
    config: &NodeConfig,
    options: &StartOptions,
    addresses: &Addresses,
    port: PeerPort,
    data: &DataDirectory,
    effects: Box<dyn EffectSink>,
    on: &Handle,
) -> Result<(TokioNode, RaftThread), Fatal> {
    let parts = NodeParts {
        cluster_id: config.cluster_id.clone(),
        node_id: config.node_id,
        peer_address: addresses.peer.clone(),
        client_address: addresses.client.clone(),
        http_address: addresses.http.clone(),
        mode: raft_mode(config, options.mode, addresses),
        settings: settings(config),
        log: log_config(config),
        disk: data.disk(),
        transport: Arc::new(port.transport),
        clock: clock(config),
        effects: add_applied_log(effects, options.applied_log.as_deref())?,
        offload: Offload::Threads,
        sync: SyncDrive::Thread,
    };
    let starting = RaftThread::start_with_seeds(parts, list_seeds(config), port.listener, port.acceptor);
    on.block_on(starting).map_err(|error| match error {
        StartError::Settings(_) | StartError::NotAFounder(_) => Fatal::Start(error.to_string()),
        _ => directory_error(&config.data_dir, &error),
    })
}

/// The sink for effects, which also writes the applied log if there is one.
fn add_applied_log(
    effects: Box<dyn EffectSink>,
    applied_log: Option<&Path>,
) -> Result<Box<dyn EffectSink>, Fatal> {
    let Some(path) = applied_log else { return Ok(effects) };
    match Recording::open(path, effects) {
        Ok(recording) => Ok(Box::new(recording)),
        Err(error) => Err(Fatal::Start(format!("cannot open the applied log {}: {error}", path.display()))),
    }
}

fn clock(config: &NodeConfig) -> Arc<dyn Clock> {
    match config.clock_ahead_ms {
        0 => Arc::new(RealClock),
        ahead_ms => Arc::new(WrongClock { ahead_ms }),
    }
}

fn list_seeds(config: &NodeConfig) -> Vec<String> {
    config.members.iter().map(|member| member.peer.clone()).collect()
}

fn raft_mode(config: &NodeConfig, mode: StartMode, addresses: &Addresses) -> RaftStartMode {
    match mode {
        StartMode::Normal => RaftStartMode::Normal,
        StartMode::Join => RaftStartMode::Join(list_seeds(config)),
        StartMode::Bootstrap if config.members.is_empty() => RaftStartMode::Bootstrap(vec![FoundingMember {
            node_id: config.node_id,
            peer_address: addresses.peer.clone(),
            client_address: addresses.client.clone(),
            http_address: addresses.http.clone(),
        }]),
        StartMode::Bootstrap => {
            let founder = |member: &crate::config::Member| FoundingMember {
                node_id: member.id,
                peer_address: member.peer.clone(),
                client_address: member.client.clone(),
                http_address: member.http.clone(),
            };
            RaftStartMode::Bootstrap(config.members.iter().map(founder).collect())
        }
    }
}

fn settings(config: &NodeConfig) -> RaftSettings {
    RaftSettings {
        heartbeat: Duration::from_millis(config.raft.heartbeat_ms),
        election_min: Duration::from_millis(config.raft.election_ms_min),
        election_max: Duration::from_millis(config.raft.election_ms_max),
        clock_bound_ms: config.raft.clock_bound_ms,
        snapshot_log_bytes: config.snapshot.log_bytes,
        snapshot_commands: config.snapshot.commands,
        snapshot_entries_kept: config.snapshot.entries_kept,
        // With a lower limit, the log would exceed the limit before each snapshot.
        log_bytes_max: config.snapshot.log_bytes_max.max(config.snapshot.log_bytes.saturating_mul(2)),
        free_bytes_min: config.storage.free_bytes_min,
        disk_hang: Duration::from_millis(config.storage.hang_ms),
        queue_commands_max: to_usize(config.queue.commands_max),
        entries_under_way_max: to_usize(config.queue.entries_under_way_max),
        rules_version: config.rules_version,
        retention: Retention { age_ms: config.usage.retention_ms, bytes_max: config.usage.bytes_max },
        ..RaftSettings::default()
    }
}

fn log_config(config: &NodeConfig) -> LogConfig {
    LogConfig {
        segment_bytes: config.storage.segment_bytes,
        cache_bytes: to_usize(config.storage.log_cache_bytes),
        ..LogConfig::default()
    }
}

fn to_usize(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

//! Runs a node as a process: starts its parts, waits, and stops them.
//!
//! # Order of starting
//!
//! 1. Bind the ports and read the certificates. If that fails, the node has changed neither its data nor the cluster.
//! 2. Create the data directory if it does not exist, lock it, and check that it belongs to this node.
//! 3. Start Raft's thread. It opens the log, restores the book, starts Raft and serves the peer port.
//! 4. Open the indexes on their threads. That comes late, because a node that cannot start must not change them.
//! 5. Serve the client port and the HTTP port on the clients' runtime.
//!
//! # Order of stopping
//!
//! 1. Mark the node as not ready and hand leadership over. Clients still get answers.
//! 2. Accept no new calls. Answer the calls under way for a limited time, then close the client port.
//! 3. Close the HTTP port.
//! 4. Stop Raft, make the log durable, and close the peer port.
//! 5. Close the indexes.
//! 6. Unlock the data directory.
//!
//! After a fatal error (of the log, the book or Raft's core) the node does not hand leadership over. The other steps are
//! the same, and the process ends with the reason.

mod backup_schedule;
mod budget_metrics;
mod clients;
mod data;
mod fatal;
mod http_state;
mod incoming;
mod ports;
mod raft;
pub mod raft_thread;
mod tls;
mod usage_index;

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_oidc::Verifier;
use holdfast_tls::{Callers, Protocol, report_permissions};
use openraft_rt::watch::WatchReceiver;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use self::backup_schedule::BackupTask;
use self::clients::Clients;
use self::data::DataDirectory;
use self::usage_index::IndexThread;
use crate::api::{Access, Context, ContextFields, Readers, Shares};
use crate::backup::Backups;
use crate::config::NodeConfig;
use crate::events::EventBell;
use crate::history::HistorySink;
use crate::limits::{CLIENT_THREADS_MAX, DRAIN_TIMEOUT, RUNTIME_STOP_TIMEOUT};
use crate::metrics::Metrics;
use crate::peers::addresses::is_removal;
use crate::peers::grpc::GrpcTransport;
use crate::replica::{EffectSink, NoEffects};
use crate::serve::raft_thread::{RaftThread, TokioNode};
use crate::signer::Signer;
use crate::storage::DiskId;
use crate::storage::history::{HistoryArchive, HistoryConfig};
use crate::storage::usage::UsageIndex;

pub use fatal::Fatal;
pub use ports::{Addresses, Ports};

/// How a node becomes part of its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartMode {
    /// It is a member already: the data directory must contain its identity.
    #[default]
    Normal,
    /// It founds the cluster with the configured members. Ignored if the node already has a log.
    Bootstrap,
    /// It is new and waits to be added. It asks the configured members whether its id is free.
    Join,
}

/// Options of a start that are not in the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartOptions {
    /// How the node becomes part of its cluster.
    pub mode: StartMode,
    /// A file in which the node records every applied entry, for programs that check the cluster from outside.
    pub applied_log: Option<PathBuf>,
}

impl From<StartMode> for StartOptions {
    fn from(mode: StartMode) -> Self {
        StartOptions { mode, applied_log: None }
    }
}

/// The history index if the node keeps one, and the sink for the book's effects.
fn prepare_history(
    config: &NodeConfig,
    data: &DataDirectory,
    disk_id: DiskId,
) -> (Option<Arc<HistoryArchive>>, Box<dyn EffectSink>) {
    if !config.history.enabled {
        return (None, Box::new(NoEffects));
    }
    let retention_ms = config.history.retention_ms;
    let settings = HistoryConfig { disk_id: disk_id.to_bytes(), retention_ms, ..HistoryConfig::default() };
    let archive = Arc::new(HistoryArchive::new(&data.path().join("history"), settings));
    (Some(Arc::clone(&archive)), Box::new(HistorySink::new(archive, retention_ms)))
}

/// A running node. [`Running::stop`] stops it cleanly. Dropping it stops it without handing leadership over.
pub struct Running {
    node: TokioNode,
    clients: Clients,
    backups: BackupTask,
    raft: RaftThread,
    runtime: Runtime,
    history: Option<Arc<HistoryArchive>>,
    indexing: IndexThread,
    data: DataDirectory,
    metrics: Arc<Metrics>,
}

impl Running {
    /// Starts a node on bound ports. Blocks until it runs.
    ///
    /// # Errors
    /// The node did not start. None of its parts runs then.
    pub fn start(
        config: &NodeConfig,
        ports: Ports,
        options: impl Into<StartOptions>,
    ) -> Result<Running, Fatal> {
        let options = options.into();
        let addresses = ports.addresses().clone();
        log_start(config, options.mode);
        crate::failpoints::read_environment().map_err(Fatal::Start)?;

        // Prepare TLS and the check of tokens.
        let is_on_loopback = ports.is_on_loopback();
        let Ports { client, peer, http, .. } = ports;
        let certificates = tls::certificates(config)?;
        let peer_acceptor = tls::acceptor(certificates.as_ref(), Callers::Nodes, Protocol::Http2)?;
        let members = tls::connector(certificates.as_ref())?;
        let transport = GrpcTransport::new(certificates.clone());
        let tokens = Verifier::open_with(&config.oidc, config.access.spelling(), &config.data_dir)
            .map_err(|problem| Fatal::Start(problem.to_string()))?;

        raft::check_others_releases(config, GrpcTransport::new(certificates.clone()))?;

        // Lock the data directory, and check that it belongs to this node.
        let data = DataDirectory::open(config)?;
        let disk_id = raft::claim_directory(config, options.mode, &data)?;
        report_permissions(&shard_key_path(config));

        // Start Raft's thread. The book's effects go to the readers of events and to the history index.
        let runtime = client_runtime()?;
        let runtime_handle = runtime.handle();
        let (history, effects) = prepare_history(config, &data, disk_id);
        let (bell, events) = EventBell::before(effects);
        let effects: Box<dyn EffectSink> = Box::new(bell);
        let peer = raft::PeerPort { listener: peer, acceptor: peer_acceptor, transport: transport.clone() };
        let started = raft::start(config, &options, &addresses, peer, &data, effects, runtime_handle);
        let (node, raft) = match started {
            Ok(started) => started,
            Err(error) => {
                history.iter().for_each(|index| index.close());
                return Err(error);
            }
        };

        // Build the context that all calls of clients share.
        let index = Arc::new(UsageIndex::new(&data.path().join("usage-index")));
        let (stop, stopped) = watch::channel(false);
        let metrics = Arc::new(Metrics::new());
        metrics.last_reload_successful.set(1);
        let access = Access::new(&config.access, tokens, &metrics);
        warn_if_open(&access);
        let shares = Shares::new(&config.queue);
        node.count_places_in(&shares.all);
        let cx = Context::new(ContextFields {
            node: node.clone(),
            node_id: config.node_id,
            cluster_id: config.cluster_id.clone(),
            certified_cluster: config.certified_cluster().to_owned(),
            metrics: Arc::clone(&metrics),
            access,
            is_on_loopback,
            bounds: (&config.queue).into(),
            page_entries_max: config.page_entries_max.max(1),
            history: history.clone(),
            readers: Readers::new(Arc::clone(&index)),
            reversal_window_ms: config.usage.reversal_window_ms,
            events,
            shares,
            gateways: Arc::default(),
            tunnels: crate::api::Tunnels::default(),
            twin_scans: crate::api::TwinScans::default(),
            deliveries: Arc::default(),
            signer: Signer::new(shard_key_path(config)),
            backups: Backups::new(node.inner.shared.disk.wrap(data.disk()), config.storage.free_bytes_min),
            started: tokio::time::Instant::now(),
            last_audit: watch::Sender::new(None),
            certificates,
            members,
            transport,
            stop: stopped,
        });

        // Start the backups, the usage index and the ports for clients. After a failure, stop Raft and the history.
        let backups = BackupTask::spawn(runtime_handle, Arc::clone(&cx), config.backup.clone());
        runtime_handle.spawn(crate::api::announce_expiring_keys(Arc::clone(&cx)).boxed());
        let node_for_index = node.clone();
        let indexing =
            IndexThread::start(Arc::clone(node.record()), index, move || node_for_index.seems_to_lead())
                .map_err(|error| Fatal::thread(&error));
        let started = indexing.and_then(|indexing| {
            Ok((indexing, Clients::start(runtime_handle, cx, stop, client, http, config)?))
        });
        let (indexing, clients) = match started {
            Ok(started) => started,
            Err(error) => {
                stop_raft(raft);
                history.iter().for_each(|index| index.close());
                return Err(error);
            }
        };

        let Addresses { client, peer, http } = &addresses;
        tracing::info!(node = config.node_id, cluster = config.cluster_id, client, peer, http, "serving");
        Ok(Running { node, clients, backups, raft, runtime, history, indexing, data, metrics })
    }

    /// How many members this node knows, with itself.
    pub fn member_count(&self) -> usize {
        self.node.status().members.len()
    }

    /// A function that sets the metric which says whether the last reload of the configuration has succeeded.
    pub fn reload_reporter(&self) -> impl Fn(bool) + Send + use<> {
        let gauge = self.metrics.last_reload_successful.clone();
        move |has_succeeded| {
            gauge.set(has_succeeded.into());
        }
    }

    /// Calls `notify` again and again while Raft and the threads for clients respond.
    pub fn while_it_responds(&self, interval: Duration, notify: impl Fn() + Send + 'static) {
        self.notify_while_responsive(interval, Box::new(notify));
    }

    fn notify_while_responsive(&self, interval: Duration, notify: Box<dyn Fn() + Send>) {
        let node = self.node.clone();
        let notifying = async move {
            while node.responds().await {
                notify();
                tokio::time::sleep(interval).await;
            }
        };
        self.runtime.spawn(notifying.boxed());
    }

    /// Waits until `shutdown` is ready or the node fails, then stops it.
    ///
    /// # Errors
    /// The node failed.
    pub fn run_until(self, shutdown: impl Future<Output = ()> + Send + 'static) -> Result<(), Fatal> {
        self.run_until_boxed(shutdown.boxed())
    }

    fn run_until_boxed(self, shutdown: BoxFuture<'static, ()>) -> Result<(), Fatal> {
        let mut fatal = self.node.watch_fatal();
        let ended = async move {
            let failed = async { while fatal.borrow_watched().is_none() && fatal.changed().await.is_ok() {} };
            tokio::select! {
                () = shutdown => {}
                () = failed => {}
            }
        };
        self.runtime.block_on(ended.boxed());
        self.stop()
    }

    /// Stops the node cleanly. Blocks until it has stopped.
    ///
    /// # Errors
    /// The node had failed before. Its removal from the cluster is no failure.
    pub fn stop(self) -> Result<(), Fatal> {
        let Running { node, clients, backups, raft, runtime, history, indexing, data, .. } = self;
        let failure = node.watch_fatal().borrow_watched().clone();
        // A fatal error is already in the log, with its reason.
        tracing::info!("stopping");
        clients.mark_not_ready();
        let drained = async {
            if failure.is_none() {
                node.hand_over().await;
            }
            clients.drain(DRAIN_TIMEOUT).await;
            if failure.is_none() {
                backups.finish().await;
            }
        };
        runtime.block_on(drained.boxed());
        stop_raft(raft);
        history.iter().for_each(|index| index.close());
        drop(indexing);
        let failure = failure
            .map(|why| if node.is_disk_full() { data.disk_full_error(&why) } else { Fatal::Stopped(why) });
        drop(data);
        runtime.shutdown_timeout(RUNTIME_STOP_TIMEOUT);
        match failure {
            None => {
                tracing::info!("stopped");
                Ok(())
            }
            Some(Fatal::Stopped(why)) if is_removal(node.identity().node_id, &why) => {
                tracing::warn!("stopped for good: {why}");
                Ok(())
            }
            Some(fatal) => Err(fatal),
        }
    }
}

fn log_start(config: &NodeConfig, mode: StartMode) {
    let version = env!("CARGO_PKG_VERSION");
    let mode = match mode {
        StartMode::Normal => "normal",
        StartMode::Bootstrap => "bootstrap",
        StartMode::Join => "join",
    };
    tracing::info!(version, mode, "starting: {}", config.one_line());
}

fn warn_if_open(access: &Access) {
    if !access.is_closed {
        tracing::warn!(
            "access is open: everybody who reaches client.listen or http.listen may do everything; docs/operate/access.md says how to \
             close it (access.mode)"
        );
    }
}

/// The path of the key that signs emergency shards.
fn shard_key_path(config: &NodeConfig) -> PathBuf {
    if config.shard_key_file.as_os_str().is_empty() {
        config.data_dir.join("shard.key")
    } else {
        config.shard_key_file.clone()
    }
}

fn stop_raft(raft: RaftThread) {
    if let Err(error) = raft.stop() {
        tracing::warn!("Raft's thread did not stop cleanly: {error}");
    }
}

fn client_runtime() -> Result<Runtime, Fatal> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread()
        // Raft's thread needs a core. A worker that shares it adds no throughput, and is woken for nearly each call.
        .worker_threads((cores - 1).clamp(1, CLIENT_THREADS_MAX))
        .thread_name("holdfast-clients")
        .enable_all()
        .build()
        .map_err(|error| Fatal::thread(&error))
}

//! Owns the running Raft and its log: their tasks, their status and their end.

use std::sync::Arc;

use openraft_rt::{AsyncRuntime, Mutex as _, Watch};

use super::settings::RaftSettings;
use super::shared::{RaftNode, Shared};
use super::status::{NodeStatus, status};
use super::storage::purge::purge_log;
use super::storage::sync::SyncHandle;
use super::watch::{LeaderView, watch_core, watch_snapshots};
use crate::metrics::counters::RaftCounters;
use crate::storage::log::Log;

pub(crate) struct Core<R: AsyncRuntime> {
    shared: Arc<Shared<R>>,
    raft: RaftNode<R>,
    log: Log,
    syncing: R::Mutex<Option<SyncHandle<R>>>,
    metrics: Arc<RaftCounters>,
}

impl<R: AsyncRuntime> Core<R> {
    pub(super) fn new(
        shared: Arc<Shared<R>>,
        raft: RaftNode<R>,
        log: Log,
        syncing: SyncHandle<R>,
        metrics: Arc<RaftCounters>,
    ) -> Self {
        Core { shared, raft, log, syncing: R::Mutex::new(Some(syncing)), metrics }
    }

    /// The task that publishes changes of leader, and fails the node if Raft ends by itself.
    pub(crate) fn watch(
        &self,
        leader: <R::Watch as Watch>::Sender<Option<LeaderView>>,
    ) -> impl Future<Output = ()> + use<R> {
        watch_core(self.shared.clone(), self.raft.clone(), self.log.clone(), leader, self.metrics.clone())
    }

    /// The task that takes snapshots.
    pub(crate) fn take_snapshots(&self, settings: RaftSettings) -> impl Future<Output = ()> + use<R> {
        watch_snapshots(self.raft.clone(), self.shared.clone(), self.metrics.clone(), settings)
    }

    /// The task that removes the log that nobody needs.
    pub(crate) fn purge_log(&self, settings: RaftSettings) -> impl Future<Output = ()> + use<R> {
        purge_log(self.raft.clone(), self.shared.clone(), self.log.clone(), settings)
    }

    pub(crate) async fn responds(&self) -> bool {
        self.raft.with_raft_state(|_| ()).await.is_ok()
    }

    /// `queued`: the commands that wait to be proposed.
    pub(crate) fn status(&self, queued: usize) -> NodeStatus {
        status(&self.shared, &self.raft, &self.log, &self.metrics, queued)
    }

    pub(crate) async fn begin_snapshot(&self) {
        if let Err(fatal) = self.raft.trigger().snapshot().await {
            tracing::warn!("cannot begin a snapshot: {fatal}");
        }
    }

    /// Ends the node's tasks and Raft, and makes the log durable.
    pub(crate) async fn stop(&self, tasks: Vec<R::JoinHandle<()>>) {
        self.shared.begin_stop();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!("Raft did not stop cleanly: {error}");
        }
        drop(tasks);
        self.shared.round_trips.disconnect();
        let syncing = self.syncing.lock().await.take();
        if let Some(syncing) = syncing
            && let Err(error) = syncing.stop(&self.log).await
        {
            tracing::warn!("the log did not close cleanly: {error}");
        }
    }
}

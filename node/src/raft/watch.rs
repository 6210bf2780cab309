//! Background tasks: one publishes changes of leader and detects the end of Raft's core, one takes snapshots.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft_rt::{AsyncRuntime, Watch, WatchReceiver, WatchSender};

use super::elections::ElectionWatch;
use super::settings::RaftSettings;
use super::shared::{RaftNode, Shared};
use super::types::NodeId;
use crate::limits::raft::{
    LARGE_SNAPSHOT_BYTES, QUIET_COMMANDS_PER_POLL, QUIET_SNAPSHOT_BYTES_PER_COMMAND, QUIET_SNAPSHOT_COMMANDS,
    SNAPSHOT_POLL,
};
use crate::metrics::counters::RaftCounters;
use crate::storage::disk::is_full;
use crate::storage::log::Log;

/// The leader that this node sees, and its term. It can be out of date, so it never decides who may read or write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderView {
    /// The term.
    pub term: u64,
    /// The leader. `None` if no leader is known.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub is_me: bool,
}

/// Publishes changes of leader. Fails the node if Raft's core ends before the node is stopped.
pub(super) async fn watch_core<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    raft: RaftNode<R>,
    log: Log,
    leader: <R::Watch as Watch>::Sender<Option<LeaderView>>,
    metrics: Arc<RaftCounters>,
) {
    let mut changes = raft.metrics();
    let mut elections = ElectionWatch::new(&shared);
    loop {
        let (view, quorum_at) = {
            let raft_state = changes.borrow_watched();
            let is_me = raft_state.current_leader == Some(shared.me());
            let view = LeaderView { term: raft_state.current_term, leader: raft_state.current_leader, is_me };
            (view, raft_state.last_quorum_acked.map(|at| *at))
        };
        elections.observe(view, quorum_at);
        if leader.send_if_different(Some(view)) && view.leader.is_some() {
            metrics.leader_changes.fetch_add(1, Ordering::Relaxed);
        }
        if changes.changed().await.is_err() {
            break;
        }
    }

    // Raft's core has ended. Unless the node was asked to stop, find the cause and fail the node.
    if shared.is_stopping() {
        return;
    }
    // After its core has ended, openraft's state may still be "leader". Only the closed channel shows the end.
    let state = changes.borrow_watched().running_state.clone();
    let why = match (log.health(), state) {
        (Err(error), _) if is_full(error.kind()) => {
            shared.disk_usage.note_full();
            error.to_string()
        }
        (Err(error), _) => format!(
            "{error}. No acknowledged command depends on the failed operation. Repair the disk, then start the node \
             again. If the disk has lost data, replace this node under a new id"
        ),
        (Ok(()), Err(fatal)) => format!("Raft has stopped: {fatal}"),
        (Ok(()), Ok(())) => "Raft has stopped without giving a reason; start the node again".to_owned(),
    };
    shared.fail(why);
}

/// Takes a snapshot each time enough bytes or commands were applied since the last one. The threshold is lower under low load.
pub(super) async fn watch_snapshots<R: AsyncRuntime>(
    raft: RaftNode<R>,
    shared: Arc<Shared<R>>,
    metrics: Arc<RaftCounters>,
    settings: RaftSettings,
) {
    let counted =
        || (metrics.bytes_applied.load(Ordering::Relaxed), metrics.commands_applied.load(Ordering::Relaxed));
    let mut installed = metrics.snapshots_installed.load(Ordering::Relaxed);
    let mut bytes = 0;
    let mut commands = 0;
    let mut commands_before = 0;
    loop {
        R::sleep(SNAPSHOT_POLL).await;
        let (bytes_now, commands_now) = counted();
        let is_quiet = commands_now - commands_before < QUIET_COMMANDS_PER_POLL;
        commands_before = commands_now;
        let installed_now = metrics.snapshots_installed.load(Ordering::Relaxed);
        if installed_now != installed {
            installed = installed_now;
            bytes = bytes_now;
            commands = commands_now;
            continue;
        }
        let last_bytes = metrics.snapshot_bytes.load(Ordering::Relaxed);
        let growth = LogGrowth { bytes: bytes_now - bytes, commands: commands_now - commands, is_quiet };
        if growth.needs_snapshot(last_bytes, &settings) {
            bytes = bytes_now;
            commands = commands_now;
            if let Err(fatal) = raft.trigger().snapshot().await {
                tracing::warn!(node = shared.me(), "cannot begin a snapshot: {fatal}");
            }
        }
    }
}

/// What was applied since the last snapshot.
struct LogGrowth {
    bytes: u64,
    commands: u64,
    /// Whether the load is low at the moment.
    is_quiet: bool,
}

impl LogGrowth {
    /// `last_bytes`: the size of the last snapshot.
    fn needs_snapshot(&self, last_bytes: u64, settings: &RaftSettings) -> bool {
        let quiet_commands = QUIET_SNAPSHOT_COMMANDS.max(last_bytes / QUIET_SNAPSHOT_BYTES_PER_COMMAND);
        let is_long =
            self.bytes >= settings.snapshot_log_bytes || self.commands >= settings.snapshot_commands;
        is_long && self.bytes >= log_bytes_min(last_bytes) || self.is_quiet && self.commands >= quiet_commands
    }
}

/// The minimum log size between two snapshots of this size on a busy node. Without this bound, a node with a large book would
/// write snapshots all the time.
pub(crate) fn log_bytes_min(snapshot_bytes: u64) -> u64 {
    if snapshot_bytes > LARGE_SNAPSHOT_BYTES { snapshot_bytes / 2 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_snapshots_are_taken_less_often() {
        let is_due = |log_mib: u64, snapshot_mib: u64, is_quiet| {
            let growth = LogGrowth { bytes: log_mib << 20, commands: log_mib * 20_000, is_quiet };
            growth.needs_snapshot(snapshot_mib << 20, &RaftSettings::default())
        };
        assert!(!is_due(99, 250, false));
        assert!(is_due(100, 250, false));
        assert!(!is_due(999, 2_000, false));
        assert!(is_due(1_000, 2_000, false));
        assert!(is_due(300, 2_000, true));
    }
}

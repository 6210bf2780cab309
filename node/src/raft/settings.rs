//! Raft's settings. Values that must never change are in `RaftSettings::to_openraft`, not in fields.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::rules::RULES_VERSION_MAX;
use openraft::{Config, ConfigError, ReadPolicy, SnapshotPolicy};

use crate::limits::raft::{SNAPSHOT_IDLE, STATE_MACHINE_QUEUE_MAX};
use crate::usage::Retention;

/// Raft's timing and the policy of its snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftSettings {
    /// Interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// Shortest silence of the leader after which a follower starts an election.
    pub election_min: Duration,
    /// Longest silence of the leader after which a follower starts an election.
    pub election_max: Duration,
    /// Silence after which the sender or the receiver stops a snapshot transfer.
    pub snapshot_idle: Duration,
    /// Largest difference between a leader's stamp and the median of the members' clocks, ms.
    pub clock_bound_ms: u64,
    /// The node takes a snapshot after this many bytes of log.
    pub snapshot_log_bytes: u64,
    /// The node takes a snapshot after this many commands.
    pub snapshot_commands: u64,
    /// Log entries that the node keeps after a snapshot, so that a slow follower does not need the whole snapshot.
    pub snapshot_entries_kept: u64,
    /// Most bytes of log for members that need a snapshot or are slow. The log can be longer by a segment, and by what came since
    /// the last snapshot.
    pub log_bytes_max: u64,
    /// The node stops when its disk has less room than this, if the other members can go on without it.
    pub free_bytes_min: u64,
    /// The disk counts as hanging while one operation takes longer than this.
    pub disk_hang: Duration,
    /// How long rows of the usage record are kept.
    pub retention: Retention,
    /// Most commands that wait to be proposed.
    pub queue_commands_max: usize,
    /// Most log entries under way at a time.
    pub entries_under_way_max: usize,
    /// The newest rules version that this member supports. Tests set an older one to simulate a member of an earlier
    /// release.
    pub rules_version: u32,
    /// Lets a restarted leader ask for votes at once. Unsafe: it does not wait to hear whether its disk is an older copy. Only the
    /// test that shows this problem sets it.
    pub unsafe_leader_restore: bool,
    /// Answers linearizable reads by the leader's lease. Unsafe: followers give up the lease of a leader that has gone, and may elect
    /// another leader before the lease ends. Only the test that shows this problem sets it.
    pub unsafe_lease_reads: bool,
}

impl Default for RaftSettings {
    fn default() -> Self {
        RaftSettings {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            clock_bound_ms: 500,
            snapshot_log_bytes: 256 << 20,
            snapshot_commands: 2_000_000,
            snapshot_entries_kept: 5000,
            log_bytes_max: 4 << 30,
            free_bytes_min: 64 << 20,
            disk_hang: Duration::from_secs(5),
            retention: Retention::default(),
            snapshot_idle: SNAPSHOT_IDLE,
            queue_commands_max: 65_536,
            entries_under_way_max: 8,
            rules_version: RULES_VERSION_MAX,
            unsafe_leader_restore: false,
            unsafe_lease_reads: false,
        }
    }
}

impl RaftSettings {
    /// Short times, for tests and the simulator.
    pub fn for_tests() -> Self {
        RaftSettings {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(200),
            election_max: Duration::from_millis(400),
            // Simulated disks are small.
            free_bytes_min: 0,
            ..RaftSettings::default()
        }
    }

    /// These settings with the heartbeat and the election timeouts of production.
    #[must_use]
    pub fn with_default_timers(self) -> Self {
        let RaftSettings { heartbeat, election_min, election_max, .. } = RaftSettings::default();
        RaftSettings { heartbeat, election_min, election_max, ..self }
    }

    pub(super) fn read_policy(&self) -> ReadPolicy {
        if self.unsafe_lease_reads { ReadPolicy::LeaseRead } else { ReadPolicy::ReadIndex }
    }

    pub(super) fn to_openraft(&self, cluster_id: &str) -> Result<Arc<Config>, ConfigError> {
        let ms = |d: Duration| d.as_millis() as u64;
        let config = Config {
            cluster_name: cluster_id.to_owned(),
            heartbeat_interval: ms(self.heartbeat),
            election_timeout_min: ms(self.election_min),
            election_timeout_max: ms(self.election_max),
            install_snapshot_timeout: ms(self.snapshot_idle),
            max_payload_entries: 1024,
            // This crate's own policy counts bytes and commands. openraft would count entries of 1 to 1024 commands.
            snapshot_policy: SnapshotPolicy::Never,
            // openraft never purges by itself. `purge.rs` does, because it knows for whom the log is still needed.
            max_in_snapshot_log_to_keep: u64::MAX,
            state_machine_channel_size: Some(STATE_MACHINE_QUEUE_MAX),
            // A leader that restarts would vote for itself at once, even while `guards/rollback.rs` has turned elections off.
            enable_leader_restore: Some(self.unsafe_leader_restore),
            // A member whose disk was put back to an older copy gets its log again from where it ends. Without this setting,
            // the leader would send it the same entries for ever. `guards/rollback.rs` keeps such a member from voting.
            allow_log_reversion: Some(true),
            // An isolated follower must not raise the term.
            enable_pre_vote: Some(true),
            ..Config::default()
        };
        Ok(Arc::new(config.validate()?))
    }
}

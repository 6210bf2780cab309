//! The configuration of a node: its keys, their defaults and their checks.
//!
//! The crate `holdfast-config` loads it, as it does a gateway's. What each key means to an operator is written in
//! `docs/reference/configuration.md`; `scripts/holdfast.toml` holds the defaults.

mod access;
mod address;
mod filter;
pub(crate) mod tls;
mod validate;

use crate::usage::Retention;
use std::path::PathBuf;

use holdfast_config::{Configuration, Findings, Table, Value};
use serde::{Deserialize, Serialize};

pub use access::{AccessMode, AccessPolicy};
pub use address::Address;
pub use holdfast_config::{ConfigProblem, Layer};

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// The cluster's name. Peers and data directories of another cluster are refused.
    pub cluster_id: String,
    /// The cluster that certificates name; empty: `cluster_id`. With it, a restored cluster keeps the certificates of the old one.
    #[serde(default)]
    pub cluster_in_certificates: String,
    /// This node's id in the cluster, from 1. A node that lost its disk needs a new one.
    pub node_id: u64,
    /// Where this node stores everything; made if absent.
    pub data_dir: PathBuf,
    /// The private key that signs emergency shards; empty: `shard.key` in the data directory, made when it is first needed.
    pub shard_key_file: PathBuf,
    /// What is logged: `error`, `warn`, `info`, `debug`, `trace`, or a filter such as `info,openraft=warn`.
    pub log_level: String,
    /// The form of the log's lines.
    pub log_format: holdfast_config::LogFormat,
    /// Where clients reach the node (gRPC).
    pub client: Listen,
    /// Where the other members reach the node (gRPC).
    pub peer: Listen,
    /// Where probes, Prometheus and browsers reach the node (HTTP).
    pub http: Listen,
    /// The certificates of all three ports, and of calls to other members. Empty: no TLS.
    pub tls: holdfast_tls::ServerSettings,
    /// The members that `--bootstrap` founds the cluster with. Later starts take the membership from the log.
    pub members: Vec<Member>,
    /// Raft's timing.
    pub raft: RaftTiming,
    /// The sizes of the log's files.
    pub storage: StorageSizes,
    /// When a snapshot is taken.
    pub snapshot: SnapshotPolicy,
    /// Limits on queued and running work.
    pub queue: QueueBounds,
    /// The usage record.
    pub usage: UsagePolicy,
    /// Backups on a schedule.
    #[serde(default)]
    pub backup: BackupPolicy,
    /// The history index.
    pub history: HistoryPolicy,
    /// Sending events to tenants' webhooks.
    pub webhooks: WebhookPolicy,
    /// What `/metrics` shows.
    #[serde(default)]
    pub metrics: MetricsPolicy,
    /// Who may call the node.
    pub access: AccessPolicy,
    /// The identity provider whose tokens are credentials.
    pub oidc: holdfast_oidc::Settings,
    /// The newest rules version that this node supports. Tests set an older one to simulate an earlier release.
    #[serde(skip, default = "newest_rules")]
    pub rules_version: u32,
    /// Most entries on one page of a list. Tests set a smaller one, so that few entries make several pages.
    #[serde(skip, default = "page_entries")]
    pub page_entries_max: usize,
    /// Whether the node listens on `peer`. `holdfast up` has no peers.
    #[serde(skip, default = "has_peers")]
    pub has_peers: bool,
    /// How far the node's clock seems to be ahead, ms. Not 0 only in tests.
    #[serde(skip)]
    pub clock_ahead_ms: i64,
}

fn newest_rules() -> u32 {
    holdfast_ledger::rules::RULES_VERSION_MAX
}

fn has_peers() -> bool {
    true
}

fn page_entries() -> usize {
    crate::limits::PAGE_ENTRIES_MAX
}

/// One port: where the node listens, and which address it tells others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listen {
    /// `host:port`; port 0 takes a free one.
    pub listen: String,
    /// `host:port` that others use; empty: the address that was bound.
    pub advertise: String,
}

/// A founding member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// Its node id.
    pub id: u64,
    /// `host:port` of its peer port.
    pub peer: String,
    /// `host:port` of its client port.
    pub client: String,
    /// `host:port` of its HTTP port; empty: unknown.
    #[serde(default)]
    pub http: String,
}

/// Raft's timing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftTiming {
    /// How often a leader sends a heartbeat, ms.
    pub heartbeat_ms: u64,
    /// Shortest silence after which a follower stands for election, ms.
    pub election_ms_min: u64,
    /// Longest such silence, ms; each node picks a random time between the two values.
    pub election_ms_max: u64,
    /// How far a leader's stamps may lie from the median of the members' clocks before it hands over, ms.
    pub clock_bound_ms: u64,
}

/// The sizes of the log's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageSizes {
    /// Size at which a new segment of the log begins, bytes.
    pub segment_bytes: u64,
    /// Newest part of the log that is also kept in memory for replication and apply, bytes.
    pub log_cache_bytes: u64,
    /// The minimum free disk space, bytes. With less, a node does not start. A running node stops if the other members can
    /// continue without it.
    pub free_bytes_min: u64,
    /// The disk counts as hanging while one operation takes longer than this, ms.
    pub hang_ms: u64,
}

/// When a snapshot is taken: as soon as either threshold is reached, counted from the last snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotPolicy {
    /// Bytes of log.
    pub log_bytes: u64,
    /// Commands.
    pub commands: u64,
    /// Log entries kept behind a snapshot. A follower that lacks more than these is sent the snapshot.
    pub entries_kept: u64,
    /// Most bytes of log kept for members that are sent a snapshot or are slow.
    pub log_bytes_max: u64,
}

/// Limits on queued and running work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueueBounds {
    /// Commands that wait to be proposed; one more is refused as OVERLOADED.
    pub commands_max: u64,
    /// Log entries under way at a time.
    pub entries_under_way_max: u64,
    /// Commands of one batched stream that are not answered yet; past it the node stops reading that stream.
    pub stream_commands_max: u64,
    /// Connections of clients; one more is refused as OVERLOADED and closed.
    pub connections_max: u64,
    /// Commands of one connection's batched streams that are not answered yet, or whose answers the client does
    /// not read; more are refused as OVERLOADED.
    pub connection_commands_max: u64,
    /// Largest message of a client, bytes.
    pub message_bytes_max: u64,
    /// Deadline of a call that names none, ms.
    pub deadline_ms: u64,
    /// A tenant's share of each ceiling of the node, percent. It binds while more than half of the ceiling is used. 100: no shares.
    pub tenant_share_percent: u64,
}

/// How long rows of the usage record are kept. The first bound that is reached counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UsagePolicy {
    /// By their age, ms.
    pub retention_ms: u64,
    /// By the size of all segments. 0: as much as the disk has room for.
    pub bytes_max: u64,
    /// How long a booking can be taken back, ms.
    pub reversal_window_ms: u64,
}

impl Default for UsagePolicy {
    fn default() -> Self {
        let Retention { age_ms, bytes_max } = Retention::default();
        UsagePolicy { retention_ms: age_ms, bytes_max, reversal_window_ms: 100 * 24 * 3_600_000 }
    }
}

/// Backups that the node takes by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupPolicy {
    /// Their directory, made if absent; empty: the node takes none.
    pub dir: PathBuf,
    /// The time between two, ms.
    pub every_ms: u64,
    /// How many of this node's backups stay.
    pub keep: u64,
    /// Whether each includes the whole usage record.
    pub with_usage: bool,
    /// Otherwise: whether the usage record is in files beside them, each row once.
    pub usage_files: bool,
}

impl Default for BackupPolicy {
    fn default() -> Self {
        BackupPolicy {
            dir: PathBuf::new(),
            every_ms: 3_600_000,
            keep: 24,
            with_usage: false,
            usage_files: true,
        }
    }
}

/// The settings of the history index, which is written until the usage record begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryPolicy {
    /// Whether the node keeps the index.
    pub enabled: bool,
    /// How long ended reservations and events are kept there, ms.
    pub retention_ms: u64,
}

/// Sending events to tenants' webhooks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookPolicy {
    /// Whether this node sends events while it leads.
    pub enabled: bool,
    /// How long one delivery may take, ms.
    pub deadline_ms: u64,
}

/// What `/metrics` shows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MetricsPolicy {
    /// The most budgets whose figures the leader shows. 0: none, since they are private.
    pub budgets_max: usize,
}

impl Default for NodeConfig {
    fn default() -> Self {
        NodeConfig {
            cluster_id: "holdfast".into(),
            cluster_in_certificates: String::new(),
            node_id: 1,
            data_dir: "holdfast-data".into(),
            shard_key_file: PathBuf::new(),
            log_level: "info".into(),
            log_format: holdfast_config::LogFormat::Text,
            client: Listen::new("127.0.0.1:7401"),
            peer: Listen::new("127.0.0.1:7421"),
            http: Listen::new("127.0.0.1:7441"),
            tls: holdfast_tls::ServerSettings::default(),
            members: Vec::new(),
            raft: RaftTiming::default(),
            storage: StorageSizes::default(),
            snapshot: SnapshotPolicy::default(),
            queue: QueueBounds::default(),
            usage: UsagePolicy::default(),
            backup: BackupPolicy::default(),
            history: HistoryPolicy::default(),
            webhooks: WebhookPolicy::default(),
            metrics: MetricsPolicy::default(),
            access: AccessPolicy::default(),
            oidc: holdfast_oidc::Settings::default(),
            rules_version: newest_rules(),
            page_entries_max: page_entries(),
            has_peers: has_peers(),
            clock_ahead_ms: 0,
        }
    }
}

impl Listen {
    fn new(listen: &str) -> Self {
        Listen { listen: listen.into(), advertise: String::new() }
    }
}

impl Default for RaftTiming {
    fn default() -> Self {
        RaftTiming { heartbeat_ms: 100, election_ms_min: 500, election_ms_max: 1_000, clock_bound_ms: 500 }
    }
}

impl Default for StorageSizes {
    fn default() -> Self {
        StorageSizes {
            segment_bytes: 64 << 20,
            log_cache_bytes: 16 << 20,
            free_bytes_min: 64 << 20,
            hang_ms: 5_000,
        }
    }
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        SnapshotPolicy {
            log_bytes: 256 << 20,
            commands: 2_000_000,
            entries_kept: 5_000,
            log_bytes_max: 4 << 30,
        }
    }
}

impl Default for QueueBounds {
    fn default() -> Self {
        QueueBounds {
            commands_max: 65_536,
            entries_under_way_max: 8,
            stream_commands_max: 16_384,
            connections_max: 512,
            connection_commands_max: 32_768,
            message_bytes_max: 4 << 20,
            deadline_ms: 5_000,
            tenant_share_percent: holdfast_ceiling::limits::SHARE_PERCENT,
        }
    }
}

impl Default for HistoryPolicy {
    fn default() -> Self {
        HistoryPolicy { enabled: true, retention_ms: 30 * 24 * 3_600_000 }
    }
}

impl Default for WebhookPolicy {
    fn default() -> Self {
        WebhookPolicy { enabled: true, deadline_ms: 10_000 }
    }
}

impl Configuration for NodeConfig {
    const ENV_PREFIX: &'static str = "HOLDFAST_";
    const REMOVED_KEYS: &'static [(&'static str, &'static str)] = &[("history.queue_max", "delete it")];

    fn sample() -> Self {
        let member = Member { id: 1, peer: String::new(), client: String::new(), http: String::new() };
        NodeConfig { members: vec![member], oidc: holdfast_oidc::Settings::sample(), ..NodeConfig::default() }
    }

    fn to_table(&self) -> Table {
        holdfast_config::to_table(self)
    }

    fn from_value(table: Value) -> Result<Self, String> {
        holdfast_config::from_value(table)
    }

    fn check(&self, findings: &mut Findings) {
        validate::check(self, findings);
        self.oidc.check(findings);
        self.oidc.check_spelling(self.access.spelling(), findings);
    }
}

impl NodeConfig {
    /// The cluster that the certificates of members and callers must name.
    pub fn certified_cluster(&self) -> &str {
        if self.cluster_in_certificates.is_empty() { &self.cluster_id } else { &self.cluster_in_certificates }
    }

    /// Everything that is wrong with the values; empty: nothing.
    pub fn validate(&self) -> Vec<ConfigProblem> {
        holdfast_config::validate(self)
    }

    /// The effective configuration as one line for the log. No key of it is a secret.
    pub fn one_line(&self) -> String {
        let values = holdfast_config::values(self).into_iter();
        values.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
    }
}

/// Reads a node's configuration: `file` (the text of a TOML document, may be empty) over the defaults, `env` over the file,
/// `flags` over everything, in their order. `env` may hold variables of other programs.
///
/// # Errors
/// Every problem at once.
pub fn load(
    file: &str,
    env: impl IntoIterator<Item = (String, String)>,
    flags: impl IntoIterator<Item = Layer>,
) -> Result<NodeConfig, Vec<ConfigProblem>> {
    holdfast_config::load(file, env, flags)
}

/// Every key of a node that can be set, sorted.
pub fn keys() -> Vec<String> {
    holdfast_config::keys::<NodeConfig>()
}

/// The environment variable of a key: `raft.heartbeat_ms` → `HOLDFAST_RAFT_HEARTBEAT_MS`.
pub fn env_name(key: &str) -> String {
    holdfast_config::env_name::<NodeConfig>(key)
}

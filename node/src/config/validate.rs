//! Validates the values of a node's configuration.

use std::collections::BTreeMap;

use holdfast_config::Findings;
use holdfast_proto::limits::BATCH_COMMANDS_MAX;

use super::{AccessMode, Address, Listen, Member, NodeConfig, filter};
use crate::limits::{
    CLUSTER_ID_BYTES_MAX, CONNECTIONS_CEILING, ELECTION_MS_CEILING, ELECTION_PER_HEARTBEAT_MIN,
    ENTRIES_UNDER_WAY_CEILING, HEARTBEAT_MS_FLOOR, MEMBERS_MAX, MESSAGE_BYTES_CEILING, MESSAGE_BYTES_FLOOR,
    QUEUE_COMMANDS_CEILING, SEGMENT_BYTES_CEILING, SEGMENT_BYTES_FLOOR, WEBHOOK_DEADLINE_MS_CEILING,
};

/// The length of a leap year.
const YEAR_MS: u64 = 366 * 24 * 3_600_000;

/// Reports what is wrong with the values.
pub(super) fn check(config: &NodeConfig, findings: &mut Findings) {
    let mut check = Validator { findings };
    check.check_identity(config);
    check.check_addresses(config);
    for (key, problem) in config.tls.problems(true) {
        check.report(&format!("tls.{key}"), problem);
    }
    check.check_members(config);
    check.check_timing(config);
    check.check_storage(config);
    check.check_queue(config);
    check.check_usage(config);
    check.check_history_and_webhooks(config);
    check.check_backups(config);
    check.check_access(config);
}

struct Validator<'a> {
    findings: &'a mut Findings,
}

impl Validator<'_> {
    fn report(&mut self, key: &str, problem: impl Into<String>) {
        self.findings.say(key, problem);
    }

    fn check_range(&mut self, key: &str, value: u64, low: u64, high: u64) {
        if value < low || value > high {
            self.report(key, format!("is {value}; must be between {low} and {high}"));
        }
    }

    fn parse_address(&mut self, key: &str, text: &str) -> Option<Address> {
        match text.parse::<Address>() {
            Ok(address) => Some(address),
            Err(problem) => {
                self.report(key, format!("is {text:?}; {problem}"));
                None
            }
        }
    }

    fn check_identity(&mut self, config: &NodeConfig) {
        // A cluster's id has the same syntax as a gateway's.
        if let Err(problem) = config.cluster_id.parse::<holdfast_ledger::ids::GatewayName>() {
            self.report("cluster_id", problem.to_string());
        } else if config.cluster_id.len() > CLUSTER_ID_BYTES_MAX {
            self.report("cluster_id", format!("is too long; must have at most {CLUSTER_ID_BYTES_MAX} bytes"));
        }
        if !config.cluster_in_certificates.is_empty()
            && let Err(problem) = config.cluster_in_certificates.parse::<holdfast_ledger::ids::GatewayName>()
        {
            self.report("cluster_in_certificates", problem.to_string());
        }
        if config.node_id == 0 {
            self.report("node_id", "is 0; must be at least 1");
        }
        if config.data_dir.as_os_str().is_empty() {
            self.report("data_dir", "is empty; must name a directory");
        }
        if let Some(problem) = filter::find_problem(&config.log_level) {
            self.report("log_level", problem);
        }
    }

    fn check_addresses(&mut self, config: &NodeConfig) {
        let mut bound: BTreeMap<Address, &str> = BTreeMap::new();
        for (name, port) in [("client", &config.client), ("peer", &config.peer), ("http", &config.http)] {
            let Some(listen) = self.check_port(name, port) else { continue };
            if listen.port == 0 || !self.findings.is_usable(&format!("{name}.listen")) {
                continue;
            }
            let shown = listen.to_string();
            if let Some(other) = bound.insert(listen, name) {
                let problem = format!("is {shown}, the same as {other}.listen; each needs its own port");
                self.report(&format!("{name}.listen"), problem);
            }
        }
    }

    /// A node never opens itself to the network by default.
    fn check_access(&mut self, config: &NodeConfig) {
        if let Err(problem) = config.access.admin_hash() {
            self.report("access.admin_hash", problem);
        }
        let is_exposed = |port: &Listen| port.listen.parse::<Address>().is_ok_and(|at| !at.is_loopback());
        let ports = [("client", &config.client), ("peer", &config.peer), ("http", &config.http)];
        match config.access.mode {
            AccessMode::Auto => {
                if let Some((name, _)) = ports.into_iter().find(|(_, port)| is_exposed(port)) {
                    let problem = format!(
                        "must be written, since other machines can reach {name}.listen. Write access.mode = \"closed\" \
                         (docs/operate/access.md), or \"open\" to let everybody who reaches the node do everything"
                    );
                    self.report("access.mode", problem);
                }
            }
            AccessMode::Closed
                if is_exposed(&config.peer) && config.tls.is_empty() && !config.access.peers_without_tls =>
            {
                self.report(
                    "peer.listen",
                    "has no TLS, so everybody who reaches it can change the ledger. Set up TLS (docs/operate/tls.md), or write \
                     access.peers_without_tls = true if only the nodes reach this port",
                );
            }
            AccessMode::Closed | AccessMode::Open => {}
        }
    }

    fn check_port(&mut self, name: &str, port: &Listen) -> Option<Address> {
        let advertise_key = format!("{name}.advertise");
        let listen = self.parse_address(&format!("{name}.listen"), &port.listen);
        if port.advertise.is_empty() {
            if let Some(listen) = listen.as_ref().filter(|listen| listen.is_wildcard()) {
                let problem = format!(
                    "is empty; must be an address of this machine, because nobody can connect to {name}.listen, {listen}"
                );
                self.report(&advertise_key, problem);
            }
        } else if let Some(advertise) = self.parse_address(&advertise_key, &port.advertise) {
            self.check_connectable(&advertise_key, &advertise);
        }
        listen
    }

    /// Whether others can connect to an address.
    fn check_connectable(&mut self, key: &str, address: &Address) -> bool {
        let wrong = address.port == 0 || address.is_wildcard();
        if wrong {
            self.report(key, format!("is {address}; must be an address that others can connect to"));
        }
        !wrong
    }

    fn check_members(&mut self, config: &NodeConfig) {
        if config.members.len() > MEMBERS_MAX {
            self.report(
                "members",
                format!("has {} nodes; must have at most {MEMBERS_MAX}", config.members.len()),
            );
        }
        let mut ids = BTreeMap::new();
        let mut addresses = BTreeMap::new();
        for (i, member) in config.members.iter().enumerate() {
            let key = format!("members[{i}].id");
            if !self.findings.is_usable(&key) {
                // The unusable id was replaced by a placeholder, so it is not compared with the other ids.
            } else if member.id == 0 {
                self.report(&key, "is 0; must be at least 1");
            } else if let Some(other) = ids.insert(member.id, i) {
                let problem =
                    format!("is {}, the same as members[{other}].id; each needs its own", member.id);
                self.report(&key, problem);
            }
            self.check_member_addresses(i, member, &mut addresses);
        }
        let all_ids_usable = self.findings.is_usable("node_id")
            && (0..config.members.len()).all(|i| self.findings.is_usable(&format!("members[{i}].id")));
        if all_ids_usable && !config.members.is_empty() && !ids.contains_key(&config.node_id) {
            let problem = format!("lacks this node; one node must have the id {} (node_id)", config.node_id);
            self.report("members", problem);
        }
    }

    /// Checks the addresses of `members[i]`. `addresses` has those seen so far, each with its configuration key.
    fn check_member_addresses(
        &mut self,
        i: usize,
        member: &Member,
        addresses: &mut BTreeMap<Address, String>,
    ) {
        let parts = [("peer", &member.peer), ("client", &member.client), ("http", &member.http)];
        for (name, text) in parts {
            if name == "http" && text.is_empty() {
                continue;
            }
            let key = format!("members[{i}].{name}");
            let Some(address) = self.parse_address(&key, text) else { continue };
            if !self.check_connectable(&key, &address) {
                continue;
            }
            let shown = address.to_string();
            if let Some(other) = addresses.insert(address, key.clone()) {
                self.report(&key, format!("is {shown}, the same as {other}; each needs its own"));
            }
        }
    }

    fn check_timing(&mut self, config: &NodeConfig) {
        let raft = &config.raft;
        self.check_range("raft.heartbeat_ms", raft.heartbeat_ms, HEARTBEAT_MS_FLOOR, ELECTION_MS_CEILING);
        self.check_range(
            "raft.election_ms_max",
            raft.election_ms_max,
            HEARTBEAT_MS_FLOOR,
            ELECTION_MS_CEILING,
        );
        let least = raft.heartbeat_ms.saturating_mul(ELECTION_PER_HEARTBEAT_MIN);
        if raft.election_ms_min < least && self.findings.is_usable("raft.heartbeat_ms") {
            self.report(
                "raft.election_ms_min",
                format!(
                    "is {}; must be at least {least}, {ELECTION_PER_HEARTBEAT_MIN} times raft.heartbeat_ms: \
                     a single lost heartbeat must not start an election",
                    raft.election_ms_min
                ),
            );
        }
        if raft.election_ms_max <= raft.election_ms_min && self.findings.is_usable("raft.election_ms_min") {
            self.report(
                "raft.election_ms_max",
                format!(
                    "is {}; must be above raft.election_ms_min, {}: followers must not all stand for election at once",
                    raft.election_ms_max, raft.election_ms_min
                ),
            );
        }
        self.check_range("raft.clock_bound_ms", raft.clock_bound_ms, 10, 60_000);
    }

    fn check_backups(&mut self, config: &NodeConfig) {
        let backup = &config.backup;
        self.check_range("backup.every_ms", backup.every_ms, 1_000, YEAR_MS);
        self.check_range("backup.keep", backup.keep, 1, 100_000);
        if let (Ok(dir), Ok(data_dir)) =
            (std::path::absolute(&backup.dir), std::path::absolute(&config.data_dir))
            && dir.starts_with(data_dir)
        {
            self.report(
                "backup.dir",
                "is inside data_dir; must be elsewhere, since backups have to outlive the node's data",
            );
        }
    }

    fn check_storage(&mut self, config: &NodeConfig) {
        let storage = &config.storage;
        self.check_range(
            "storage.segment_bytes",
            storage.segment_bytes,
            SEGMENT_BYTES_FLOOR,
            SEGMENT_BYTES_CEILING,
        );
        self.check_range("storage.log_cache_bytes", storage.log_cache_bytes, 1 << 20, 1 << 34);
        self.check_range("snapshot.log_bytes", config.snapshot.log_bytes, 1 << 16, 1 << 40);
        self.check_range("snapshot.commands", config.snapshot.commands, 100, 1 << 40);
        self.check_range("snapshot.entries_kept", config.snapshot.entries_kept, 0, 1 << 24);
        self.check_range(
            "snapshot.log_bytes_max",
            config.snapshot.log_bytes_max,
            SEGMENT_BYTES_FLOOR,
            1 << 50,
        );
        self.check_range("storage.hang_ms", storage.hang_ms, 1_000, 3_600_000);
        self.check_range("storage.free_bytes_min", storage.free_bytes_min, 0, 1 << 50);
    }

    fn check_queue(&mut self, config: &NodeConfig) {
        let queue = &config.queue;
        self.check_range("queue.commands_max", queue.commands_max, 1, QUEUE_COMMANDS_CEILING);
        self.check_range(
            "queue.entries_under_way_max",
            queue.entries_under_way_max,
            1,
            ENTRIES_UNDER_WAY_CEILING,
        );
        self.check_range("queue.stream_commands_max", queue.stream_commands_max, 1, QUEUE_COMMANDS_CEILING);
        self.check_range("queue.connections_max", queue.connections_max, 1, CONNECTIONS_CEILING);
        // One full message of one stream must have room.
        let least = BATCH_COMMANDS_MAX as u64;
        let given = queue.connection_commands_max;
        self.check_range("queue.connection_commands_max", given, least, QUEUE_COMMANDS_CEILING);
        self.check_range(
            "queue.message_bytes_max",
            queue.message_bytes_max,
            MESSAGE_BYTES_FLOOR,
            MESSAGE_BYTES_CEILING,
        );
        self.check_range("queue.deadline_ms", queue.deadline_ms, 1, 600_000);
        self.check_range("queue.tenant_share_percent", queue.tenant_share_percent, 1, 100);
    }

    fn check_usage(&mut self, config: &NodeConfig) {
        self.check_range("usage.reversal_window_ms", config.usage.reversal_window_ms, 1, 10 * YEAR_MS);
        self.check_range("usage.retention_ms", config.usage.retention_ms, 60_000, 100 * YEAR_MS);
        if config.usage.bytes_max > 0 {
            self.check_range("usage.bytes_max", config.usage.bytes_max, 1 << 20, 1 << 50);
        }
    }

    fn check_history_and_webhooks(&mut self, config: &NodeConfig) {
        self.check_range("history.retention_ms", config.history.retention_ms, 60_000, 10 * YEAR_MS);
        let deadline = config.webhooks.deadline_ms;
        self.check_range("webhooks.deadline_ms", deadline, 100, WEBHOOK_DEADLINE_MS_CEILING);
        self.check_range(
            "metrics.budgets_max",
            config.metrics.budgets_max as u64,
            0,
            crate::limits::BUDGET_METRICS_MAX as u64,
        );
    }
}

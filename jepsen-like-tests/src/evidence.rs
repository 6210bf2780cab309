//! All data that a fault test collects for its checkers, such as the clients' calls, the nodes' applied entries and the
//! final audits.

use std::ops::AddAssign;

use serde::Serialize;

use crate::applied::NodeApplied;
use crate::history::Operation;
use crate::record::NodeRecord;

/// A node that acted as leader in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderSeen {
    /// The Raft term.
    pub term: u64,
    /// The node.
    pub node: u64,
}

/// A node's audit at the end of a run, without faults and load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAudit {
    /// The node.
    pub node: u64,
    /// The revision of the audit.
    pub revision: u64,
    /// The digest of the node's state at that revision, in hex.
    pub digest: String,
    /// Violations that the node found in its own state.
    pub violations: Vec<String>,
}

/// A quota at the end of a run, without faults and load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalUsage {
    /// The tenant.
    pub tenant: String,
    /// The limit: one on the tenant level that applies to all reservations of the tenant.
    pub limit: String,
    /// The unit's name.
    pub unit: String,
    /// Usage in its only epoch.
    pub used: u64,
    /// Usage that is not part of `used`: what a frozen user has used beyond its holds.
    pub disputed: u64,
    /// Held by open reservations.
    pub held: u64,
}

/// One answer that has told a request to wait. Times are in ms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitAnswer {
    /// The id of the reserve.
    pub id: String,
    /// The longest remaining wait that both the caller and the limit's `wait_max` allow.
    pub allowed_ms: u64,
    /// The remaining wait according to the answer.
    pub left_ms: u64,
    /// The pause in the answer.
    pub pause_ms: u64,
}

/// What the waiting clients have seen.
#[derive(Clone, Debug, Default)]
pub struct Waits {
    /// Every answer that gave a request a place in a limit's waiting line.
    pub answers: Vec<WaitAnswer>,
    /// (node, number of places in its waiting lines), some seconds after the last request.
    pub places_left: Vec<(u64, u64)>,
    /// The upstreams whose lines still refused an attempt at that time. This also shows amounts that are only set aside.
    pub blocked_upstreams: Vec<String>,
    /// How the waits for quotas have ended.
    pub at_quotas: QuotaWaits,
}

/// Counts what the simulated gateways have met. It shows whether a run has tested the lines of quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct QuotaWaits {
    /// Requests that waited for a quota, and whose attempt was then admitted.
    pub admitted: u64,
    /// Those of them that a quota told to wait at more than one upstream.
    pub admitted_from_several_lines: u64,
    /// Attempts that were refused although their ask was admitted.
    pub attempts_refused: u64,
}

impl AddAssign for QuotaWaits {
    fn add_assign(&mut self, other: QuotaWaits) {
        self.admitted += other.admitted;
        self.admitted_from_several_lines += other.admitted_from_several_lines;
        self.attempts_refused += other.attempts_refused;
    }
}

/// The evidence of one run.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The clients' calls and answers.
    pub operations: Vec<Operation>,
    /// The entries that the nodes applied; empty if they were not recorded.
    pub applied: Vec<NodeApplied>,
    /// The leaders of all terms.
    pub leaders: Vec<LeaderSeen>,
    /// The nodes' own audits.
    pub audits: Vec<NodeAudit>,
    /// The quotas at the end.
    pub usage: Vec<FinalUsage>,
    /// The usage record of each node; empty if the cluster has none.
    pub records: Vec<NodeRecord>,
    /// Empty if no client has waited.
    pub waits: Waits,
    /// Other problems: a panic in a log, a node that did not restart, nodes that did not reach the same state.
    pub mishaps: Vec<String>,
}

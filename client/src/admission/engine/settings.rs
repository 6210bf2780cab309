//! The settings with which a gateway or a `Limiter` admits requests: its name, its directory, its emergency shards and
//! its circuit breaker.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_proto::ledger::ids::{IdError, OperationId, RouteName};
use holdfast_proto::ledger::rules::RULES_VERSION_MAX;

use crate::ReservationId;
use crate::admission::engine::limits::TRAFFIC_ROUND_MS;
use crate::admission::engine::receipts::{NoReceipts, OperationReceipts};
use crate::limits::{SHARD_ROUND_MS, SHARDS};

/// The settings of an [`Accounting`](crate::admission::engine::admit::Accounting).
pub struct AdmissionSettings {
    /// The unique name of this gateway.
    pub name: String,
    pub data_dir: PathBuf,
    /// The newest rules version that it supports.
    pub rules_version: u32,
    pub breaker: BreakerSettings,
    pub shards_max: usize,
    /// Routes that get shards from the start. Others get them once a request has named them.
    pub shard_routes: BTreeSet<RouteName>,
    pub shard_round_ms: u64,
    pub traffic_round_ms: u64,
    pub receipts: Arc<dyn OperationReceipts>,
}

impl AdmissionSettings {
    pub fn new(name: String, data_dir: PathBuf) -> Self {
        AdmissionSettings {
            name,
            data_dir,
            rules_version: RULES_VERSION_MAX,
            breaker: BreakerSettings::default(),
            shards_max: SHARDS,
            shard_routes: BTreeSet::new(),
            shard_round_ms: SHARD_ROUND_MS,
            traffic_round_ms: TRAFFIC_ROUND_MS,
            receipts: Arc::new(NoReceipts),
        }
    }
}

/// The settings of a [`LedgerBreaker`](crate::admission::engine::link::ledger_breaker::LedgerBreaker).
#[derive(Clone, Copy, Debug)]
pub struct BreakerSettings {
    /// How long one call may take.
    pub deadline_ms: u64,
    /// Calls that may wait for the ledger.
    pub waiting_max: u32,
    /// Failures in a row that open the breaker.
    pub breaker_failures: u32,
    /// The pause between two probes while it is open.
    pub breaker_ms: u64,
}

impl Default for BreakerSettings {
    fn default() -> Self {
        // The deadline is longer than an election. So callers wait when a leader dies, but get no error.
        BreakerSettings { deadline_ms: 5_000, waiting_max: 4_096, breaker_failures: 5, breaker_ms: 1_000 }
    }
}

/// The operation id of a reservation that this gateway runs.
pub fn operation_id(gateway: &str, id: ReservationId) -> Result<OperationId, IdError> {
    format!("{gateway}/{id}").parse()
}

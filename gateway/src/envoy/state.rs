//! The state that all calls of the rate limit service for Envoy share.

use std::sync::Arc;

use holdfast_client::admission::engine::operations::Operations;
use holdfast_client::admission::engine::policy::LatestPolicy;
use holdfast_client::admission::engine::reports::Reports;
use holdfast_client::admission::engine::reports::runs::Runs;
use holdfast_client::admission::engine::shards::Shards;
use holdfast_client::admission::engine::{Accounting, Admission, BreakerSettings};
use holdfast_proto::ledger::ids::RegionName;
use tokio_util::task::TaskTracker;

use super::outage::OutageMonitor;
use crate::config::GatewayConfig;
use crate::identity::Credentials;
use crate::metrics::Metrics;

/// The state of Envoy's port.
pub(crate) struct EnvoyState {
    /// The region that serves the requests.
    pub(super) region: Option<RegionName>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) policy: LatestPolicy,
    /// With this port's own deadline.
    pub(super) admission: Admission,
    pub(super) outage: OutageMonitor,
    pub(super) operations: Arc<Operations>,
    pub(super) shards: Arc<Shards>,
    pub(super) reports: Arc<Reports>,
    pub(super) runs: Arc<Runs>,
    pub(super) metrics: Arc<Metrics>,
    /// The gateway waits for these tasks when it stops.
    pub(super) tasks: TaskTracker,
    pub(super) config: Arc<GatewayConfig>,
}

impl EnvoyState {
    pub(crate) fn new(
        config: Arc<GatewayConfig>,
        accounting: &Accounting,
        metrics: Arc<Metrics>,
        credentials: Arc<Credentials>,
    ) -> Self {
        // An answer that is too late for Envoy does not mean that the ledger is unreachable, so this port's breaker never opens.
        // `OutageMonitor` detects real outages.
        let deadline_ms = config.envoy.deadline_ms;
        let bounds =
            BreakerSettings { deadline_ms, breaker_failures: u32::MAX, ..config.admission().breaker };
        let breaker = accounting.breaker.for_other_port(&bounds, "envoy_waiting");
        EnvoyState {
            region: config.region_name(),
            credentials,
            policy: accounting.policy.clone(),
            admission: Admission::new(accounting, breaker),
            outage: OutageMonitor::new(&accounting.client, Arc::clone(&accounting.breaker)),
            operations: Arc::clone(&accounting.operations),
            shards: Arc::clone(&accounting.shards),
            reports: Arc::clone(&accounting.reports),
            runs: Arc::clone(&accounting.runs),
            metrics,
            tasks: accounting.tasks.clone(),
            config,
        }
    }
}

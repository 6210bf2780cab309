//! What all forwarded requests share.

use std::sync::Arc;

use axum::http::HeaderName;
use holdfast_ceiling::Ceiling;
use holdfast_client::Scheduler;
use holdfast_proto::ledger::ids::RegionName;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::background::Background;
use super::batches::Lists;
use super::models::Notices;
use super::replay::Replays;
use super::stored::StoredIds;
use crate::admission::operations::Operations;
use crate::admission::reports::Reports;
use crate::admission::runs::Runs;
use crate::admission::shards::Shards;
use crate::admission::traffic::Traffic;
use crate::admission::{Accounting, Admission};
use crate::config::GatewayConfig;
use crate::identity::Credentials;
use crate::metrics::Metrics;
use crate::upstream::Upstreams;

/// The state of the proxy.
pub(crate) struct Proxy {
    /// The region that serves the requests.
    pub(super) region: Option<RegionName>,
    /// The header that names a user. `None` only if the configuration was not checked.
    pub(super) user_header: Option<HeaderName>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) admission: Arc<Admission>,
    pub(super) operations: Arc<Operations>,
    pub(super) shards: Arc<Shards>,
    pub(super) reports: Arc<Reports>,
    pub(super) runs: Arc<Runs>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) metrics: Arc<Metrics>,
    /// Turns to read a large body: one for each core.
    pub(super) readers: Scheduler,
    /// The gateway waits for these tasks when it stops.
    pub(super) tasks: TaskTracker,
    /// Identifies the tenant that created each object which the upstreams store.
    pub(super) stored_ids: StoredIds,
    pub(super) upstreams: Upstreams,
    pub(super) background: Background,
    pub(super) lists: Lists,
    /// Memory for request bodies that are not forwarded yet.
    pub(super) body_memory: Ceiling,
    pub(super) replays: Replays,
    pub(super) notices: Notices,
    /// Cancelled when the time to stop is over.
    pub(super) cut: CancellationToken,
    pub(super) config: Arc<GatewayConfig>,
}

impl Proxy {
    pub(crate) fn new(
        config: Arc<GatewayConfig>,
        accounting: &Accounting,
        admission: Arc<Admission>,
        credentials: Arc<Credentials>,
        upstreams: Upstreams,
    ) -> Self {
        let ceilings = &accounting.metrics.ceilings;
        Proxy {
            region: config.region_name(),
            user_header: config.requests.user_header.parse().ok(),
            credentials,
            admission,
            operations: Arc::clone(&accounting.operations),
            shards: Arc::clone(&accounting.shards),
            reports: Arc::clone(&accounting.reports),
            runs: Arc::clone(&accounting.runs),
            traffic: Arc::clone(&accounting.traffic),
            metrics: Arc::clone(&accounting.metrics),
            readers: Scheduler::new(std::thread::available_parallelism().map_or(1, usize::from), usize::MAX),
            tasks: accounting.tasks.clone(),
            stored_ids: StoredIds::new(upstreams.keepers.clone()),
            upstreams,
            background: Background::new(ceilings),
            lists: Lists::default(),
            body_memory: ceilings.add("body_bytes", config.requests.bodies_bytes_max),
            replays: Replays::new(ceilings),
            notices: Notices::default(),
            cut: CancellationToken::new(),
            config,
        }
    }

    /// Cuts the streams that still run. They are settled.
    pub(crate) fn cut_streams(&self) {
        self.cut.cancel();
    }

    /// Stops following background responses. They stay in the journal.
    pub(crate) async fn stop_polling(&self) {
        self.background.stop().await;
    }
}

//! The state that all handlers of the gateway's own JSON API share.

use std::sync::Arc;

use holdfast_ceiling::Ceiling;
use holdfast_client::Client;
use holdfast_client::admission::engine::link::ledger_breaker::LedgerBreaker;
use holdfast_client::admission::engine::reports::Reports;
use holdfast_client::admission::engine::shards::Shards;
use holdfast_client::admission::engine::{Accounting, Admission};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::reservations::{Owners, ShardReservationStore};
use crate::answer::RecentErrors;
use crate::config::GatewayConfig;
use crate::explain::{Knowledge, Site};
use crate::identity::Credentials;
use crate::identity::OwnCertificates;
use crate::limits::{ADMIN_CALLS_MAX, QUOTA_READS_MAX, RECORD_READS_MAX};
use crate::metrics::Metrics;
use crate::upstream::Upstreams;

/// The state of the JSON API.
pub(crate) struct JsonApi {
    pub(super) config: Arc<GatewayConfig>,
    /// For reads and operators' calls.
    pub(super) client: Client,
    pub(super) breaker: Arc<LedgerBreaker>,
    pub(super) credentials: Arc<Credentials>,
    /// The gateway's certificates. The metrics show how long they are valid.
    pub(super) certificates: OwnCertificates,
    pub(crate) admission: Arc<Admission>,
    pub(super) shards: Arc<Shards>,
    pub(super) reports: Arc<Reports>,
    pub(super) metrics: Arc<Metrics>,
    /// The current upstreams. A reload of the configuration replaces them.
    pub(super) upstreams: watch::Receiver<Arc<Upstreams>>,
    /// The HTTP port fills this list.
    pub(crate) recent_errors: Arc<RecentErrors>,
    /// The gateway waits for these tasks when it stops.
    pub(super) tasks: TaskTracker,
    /// Cancelled when the gateway will stop soon.
    pub(super) leaving: CancellationToken,
    /// The owners of the reservations that this gateway has handled.
    pub(super) owners: Owners,
    /// Reservations that emergency shards have admitted.
    pub(super) on_shards: ShardReservationStore,
    /// Limits the concurrent calls of `/api/quota`.
    pub(super) quota_reads: Ceiling,
    /// Held while a tenant's tier is changed.
    pub(super) tier_changes: tokio::sync::Mutex<()>,
    /// Limits the concurrent reads of rows and reports of the usage record.
    pub(super) record_reads: Ceiling,
    /// Limits the concurrent exports. An export lasts as long as its caller takes to read it, so it does not count in
    /// `record_reads`.
    pub(super) record_exports: Ceiling,
    /// Limits the concurrent calls of the admin API.
    pub(super) admin_calls: Ceiling,
}

impl JsonApi {
    pub(super) fn share_knowledge(&self) -> Knowledge<'_> {
        let upstreams = Arc::clone(&self.upstreams.borrow());
        Knowledge::Gateway(Site { config: &self.config, upstreams, admission: &self.admission })
    }

    pub(crate) fn new(
        config: Arc<GatewayConfig>,
        accounting: &Accounting,
        metrics: Arc<Metrics>,
        admission: Arc<Admission>,
        credentials: Arc<Credentials>,
        (certificates, upstreams): (OwnCertificates, watch::Receiver<Arc<Upstreams>>),
        leaving: CancellationToken,
    ) -> Self {
        let ceilings = &accounting.metrics.ceilings;
        JsonApi {
            config,
            client: accounting.client.clone(),
            breaker: Arc::clone(&accounting.breaker),
            credentials,
            certificates,
            admission,
            shards: Arc::clone(&accounting.shards),
            reports: Arc::clone(&accounting.reports),
            metrics,
            upstreams,
            recent_errors: Arc::default(),
            tasks: accounting.tasks.clone(),
            leaving,
            owners: Owners::new(),
            on_shards: ShardReservationStore::new(ceilings),
            quota_reads: ceilings.add("quota_reads", QUOTA_READS_MAX),
            tier_changes: tokio::sync::Mutex::default(),
            record_exports: ceilings.add("record_exports", RECORD_READS_MAX),
            record_reads: ceilings.add("record_reads", RECORD_READS_MAX),
            admin_calls: ceilings.add("admin_calls", ADMIN_CALLS_MAX),
        }
    }
}

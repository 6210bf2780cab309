//! What all forwarded requests share.

use std::sync::Arc;

use axum::http::HeaderName;
use holdfast_ceiling::Ceiling;
use holdfast_client::Scheduler;
use holdfast_client::admission::parts::operations::Operations;
use holdfast_client::admission::parts::policy::ModelSettings;
use holdfast_client::admission::parts::reports::Reports;
use holdfast_client::admission::parts::shards::Shards;
use holdfast_client::admission::parts::traffic::Traffic;
use holdfast_client::admission::parts::{Accounting, Admission};
use holdfast_proto::ledger::ids::RegionName;
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::background::Background;
use super::batches::Lists;
use super::models::Notices;
use super::replay::Replays;
use super::stored::StoredIds;
use crate::config::{ConfigProblem, GatewayConfig};
use crate::identity::Credentials;
use crate::limits::KEY_FILE_ROUND;
use crate::metrics::Metrics;
use crate::upstream::Upstreams;

/// The proxy that new requests get.
#[derive(Clone)]
pub(crate) struct CurrentProxy(Arc<RwLock<Arc<Proxy>>>);

impl CurrentProxy {
    pub(crate) fn new(proxy: Arc<Proxy>) -> Self {
        CurrentProxy(Arc::new(RwLock::new(proxy)))
    }

    pub(crate) fn get(&self) -> Arc<Proxy> {
        Arc::clone(&self.0.read())
    }

    /// Follows the files with the API keys of its upstreams, until the future is dropped.
    pub(crate) async fn follow_keys(self) {
        loop {
            tokio::time::sleep(KEY_FILE_ROUND).await;
            let upstreams = Arc::clone(&self.get().upstreams);
            drop(tokio::task::spawn_blocking(move || upstreams.follow_keys()).await);
        }
    }

    pub(crate) fn set(&self, proxy: Proxy) {
        *self.0.write() = Arc::new(proxy);
    }
}

/// The state of the proxy. A reload makes a copy with other upstreams, which shares everything else. A request keeps the one that it
/// began with.
#[derive(Clone)]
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
    pub(super) traffic: Arc<Traffic>,
    pub(super) metrics: Arc<Metrics>,
    /// Turns to read a large body, and turns to read a huge one. Of both there is one for each core.
    pub(super) readers: [Scheduler; 2],
    /// The gateway waits for these tasks when it stops.
    pub(super) tasks: TaskTracker,
    /// Identifies the tenant that created each object which the upstreams store.
    pub(super) stored_ids: Arc<StoredIds>,
    pub(crate) upstreams: Arc<Upstreams>,
    model_settings: Arc<ModelSettings>,
    pub(super) background: Arc<Background>,
    pub(super) lists: Arc<Lists>,
    /// Memory for request bodies that are not forwarded yet.
    pub(super) body_memory: Ceiling,
    /// The same for uploads that are larger than other bodies may be.
    pub(super) upload_memory: Ceiling,
    pub(super) replays: Arc<Replays>,
    pub(super) notices: Arc<Notices>,
    /// Cancelled when the time to stop is over.
    pub(super) cut: CancellationToken,
    pub(super) config: Arc<GatewayConfig>,
}

impl Proxy {
    pub(crate) fn new(
        config: Arc<GatewayConfig>,
        accounting: &Accounting,
        metrics: Arc<Metrics>,
        admission: Arc<Admission>,
        credentials: Arc<Credentials>,
        upstreams: Arc<Upstreams>,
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
            traffic: Arc::clone(&accounting.traffic),
            metrics,
            readers: [(); 2].map(|()| {
                Scheduler::new(std::thread::available_parallelism().map_or(1, usize::from), usize::MAX)
            }),
            tasks: accounting.tasks.clone(),
            stored_ids: Arc::new(StoredIds::new(upstreams.signers.clone()).sharing_files_of(&config)),
            upstreams,
            model_settings: Arc::new(config.model_settings()),
            background: Arc::new(Background::new(ceilings)),
            lists: Arc::default(),
            body_memory: ceilings.add("body_bytes", config.requests.bodies_bytes_max),
            upload_memory: ceilings.add("upload_bytes", config.requests.uploads_bytes_max),
            replays: Arc::new(Replays::new(ceilings)),
            notices: Arc::default(),
            cut: CancellationToken::new(),
            config,
        }
    }

    /// A copy with the upstreams of another configuration.
    pub(crate) fn with_upstreams_of(&self, other: &GatewayConfig) -> Result<Proxy, Vec<ConfigProblem>> {
        let (upstream, upstreams) = (other.upstream.clone(), other.upstreams.clone());
        let config = GatewayConfig {
            upstream,
            upstreams,
            fallbacks: other.fallbacks.clone(),
            ..(*self.config).clone()
        };
        let problems = config.validate();
        if !problems.is_empty() {
            return Err(problems);
        }
        let upstreams = self.upstreams.reopen(&config).map_err(|problem| vec![problem])?;
        Ok(Proxy {
            stored_ids: Arc::new(StoredIds::new(upstreams.signers.clone()).sharing_files_of(&config)),
            upstreams: Arc::new(upstreams),
            model_settings: Arc::new(config.model_settings()),
            config: Arc::new(config),
            ..self.clone()
        })
    }

    /// What its configuration says about models.
    pub(crate) fn model_settings(&self) -> &Arc<ModelSettings> {
        &self.model_settings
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

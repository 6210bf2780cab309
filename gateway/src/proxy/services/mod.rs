//! The components that all forwarded requests share, such as the access to the ledger, the upstreams and the metrics.

pub(super) mod bodies;
mod final_advice;
pub(super) mod idempotency;
pub(super) mod likely_permits;
pub(super) mod paid_containers;
pub(super) mod readers;
mod refusal_log;
pub(super) mod replays;
pub(super) mod stored_sizes;

use std::sync::Arc;

use axum::http::HeaderName;
use holdfast_ceiling::Ceiling;
use holdfast_client::Scheduler;
use holdfast_client::admission::engine::operations::{Operations, RunningOperation};
use holdfast_client::admission::engine::policy::ModelSettings;
use holdfast_client::admission::engine::reports::Reports;
use holdfast_client::admission::engine::reports::traffic::Traffic;
use holdfast_client::admission::engine::shards::Shards;
use holdfast_client::admission::engine::{Accounting, Admission};
use holdfast_proto::ledger::ids::RegionName;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use self::final_advice::FinalAdvice;
use self::likely_permits::LikelyPermits;
use self::paid_containers::PaidContainers;
use self::refusal_log::RefusalLog;
use self::replays::Replays;
use self::stored_sizes::StoredSizes;
use crate::config::{ConfigProblem, GatewayConfig};
use crate::identity::Credentials;
use crate::metrics::Metrics;
use crate::upstream::Upstreams;

/// The parts of the gateway that every step of a request may use.
#[derive(Clone)]
pub(crate) struct Services {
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
    /// The queues for parsing bodies: index 0 for large ones, index 1 for huge ones. Each runs one body per core at a
    /// time.
    pub(super) readers: [Scheduler; 2],
    /// The gateway waits for these tasks when it stops.
    pub(super) tasks: TaskTracker,
    pub(crate) upstreams: Arc<Upstreams>,
    model_settings: Arc<ModelSettings>,
    /// Memory for request bodies that are not forwarded yet.
    pub(super) body_memory: Ceiling,
    /// The same for uploads that are larger than other bodies may be.
    pub(super) upload_memory: Ceiling,
    pub(super) replays: Arc<Replays>,
    pub(super) refusal_log: Arc<RefusalLog>,
    pub(super) final_advice: Arc<FinalAdvice>,
    pub(super) likely_permits: Arc<LikelyPermits>,
    pub(super) paid_containers: Arc<PaidContainers>,
    pub(super) stored_sizes: Arc<StoredSizes>,
    /// Cancelled when the gateway takes no new requests. Those that wait for a limit are then sent away.
    pub(crate) draining: CancellationToken,
    /// Cancelled when the grace period of a shutdown is over. Running requests are then cut off.
    pub(super) cut: CancellationToken,
    pub(super) config: Arc<GatewayConfig>,
}

impl Services {
    pub(crate) fn new(
        config: Arc<GatewayConfig>,
        accounting: &Accounting,
        metrics: Arc<Metrics>,
        admission: Arc<Admission>,
        credentials: Arc<Credentials>,
        upstreams: Arc<Upstreams>,
    ) -> Self {
        let ceilings = &accounting.metrics.ceilings;
        Services {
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
            upstreams,
            model_settings: Arc::new(config.model_settings()),
            body_memory: ceilings.add("body_bytes", config.requests.bodies_bytes_max),
            upload_memory: ceilings.add("upload_bytes", config.requests.uploads_bytes_max),
            replays: Arc::new(Replays::new(ceilings)),
            refusal_log: Arc::default(),
            final_advice: Arc::default(),
            likely_permits: Arc::default(),
            paid_containers: Arc::default(),
            stored_sizes: Arc::default(),
            draining: CancellationToken::new(),
            cut: CancellationToken::new(),
            config,
        }
    }

    /// Renews the usage deadline of an operation until the handle is dropped. The ledger has set it to `deadline_ms_max` at most.
    pub(super) fn spawn_renewal(
        &self,
        running: &RunningOperation,
        deadline_ms_max: Option<u64>,
    ) -> AbortOnDropHandle<!> {
        let id = running.id();
        let deadline_ms = running.usage_deadline_ms().min(deadline_ms_max.unwrap_or(u64::MAX));
        let operations = Arc::clone(&self.operations);
        AbortOnDropHandle::new(tokio::spawn(async move { operations.renew(id, deadline_ms).await }))
    }

    /// A copy with the upstreams of another configuration.
    pub(crate) fn with_upstreams_of(&self, other: &GatewayConfig) -> Result<Services, Vec<ConfigProblem>> {
        let upstream = other.upstream.clone();
        let upstreams = other.upstreams.clone();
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
        Ok(Services {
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
}

//! The state that all requests share.

use std::sync::Arc;

use holdfast_ceiling::{Ceiling, Ceilings};
use holdfast_client::{Client, ClientBuilder};
use holdfast_proto::ledger::ids::RegionName;
use holdfast_tls::{Certificates, ServerSettings};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::admission::Admission;
use crate::admission::journal::Journal;
use crate::admission::operations::{OperationReceipts, Operations};
use crate::admission::policy::Latest;
use crate::admission::reach::Reach;
use crate::admission::reports::Reports;
use crate::admission::shards::{ShardJournal, Shards};
use crate::admission::traffic::Traffic;
use crate::api::{OnShards, Owners};
use crate::config::{ConfigProblem, GatewayConfig};
use crate::identity::Credentials;
use crate::limits::QUOTA_READS_MAX;
use crate::llm::estimator_digest;
use crate::metrics::Metrics;
use crate::proxy::{Background, Replays, StoredIds};
use crate::serve::ServeError;
use crate::upstream::Upstreams;

/// The shared state of one gateway.
pub(crate) struct App {
    pub(crate) config: GatewayConfig,
    /// The certificates for callers and Envoy. `None`: their ports have no TLS.
    pub(crate) certificates: Option<Certificates>,
    /// The certificates for calls to the ledger. `None`: they have no TLS.
    pub(crate) ledger_certificates: Option<Certificates>,
    /// The region that serves the requests.
    pub(crate) region: Option<RegionName>,
    /// For reads and operators' calls.
    pub(crate) client: Client,
    /// Whether the ledger answers. Used for all calls that a caller of the HTTP port waits for.
    pub(crate) reach: Arc<Reach>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) admission: Admission,
    /// Emergency shards, used while the ledger does not answer.
    pub(crate) shards: Arc<Shards>,
    /// Usage that happened without a hold.
    pub(crate) reports: Arc<Reports>,
    /// Reservations of callers of the JSON API.
    pub(crate) owners: Owners,
    /// Reservations that emergency shards have admitted.
    pub(crate) on_shards: OnShards,
    /// What the gateway needs after a crash.
    pub(crate) journal: Arc<Journal>,
    pub(crate) operations: Arc<Operations>,
    pub(crate) upstreams: Upstreams,
    pub(crate) stored_ids: StoredIds,
    pub(crate) background: Background,
    /// Memory for request bodies that are not forwarded yet.
    pub(crate) body_memory: Ceiling,
    /// Calls of `/api/quota` that are being answered.
    pub(crate) quota_reads: Ceiling,
    pub(crate) replays: Replays,
    pub(crate) metrics: Arc<Metrics>,
    /// What was answered and refused, for the ledger.
    pub(crate) traffic: Arc<Traffic>,
    /// The digest of the built-in estimator.
    pub(crate) estimator: String,
    /// Running exchanges and settlements. The gateway waits for them when it stops.
    pub(crate) tasks: TaskTracker,
    /// Cancelled when the time to stop is over: streams are then cut and settled.
    pub(crate) cut: CancellationToken,
}

impl App {
    /// Opens the journal. Does not ask the ledger yet. [`crate::admission::policy::follow`] keeps `policy` up to date.
    pub(crate) fn open(
        config: GatewayConfig,
        policy: Latest,
        receipts: Arc<dyn OperationReceipts>,
    ) -> Result<App, ServeError> {
        let wrong = |key: &str, problem: String| ServeError::Config(vec![ConfigProblem::new(key, problem)]);
        let client = Client::builder(config.endpoints.iter().map(String::as_str));
        let client = client.gateway(&config.name, config.rules_version).clock_skew_ms(config.clock_skew_ms);
        let token = config.ledger.token().map_err(|problem| wrong("ledger.token_env", problem))?;
        let read = |key: &str, settings: &ServerSettings| match settings.is_empty() {
            true => Ok(None),
            false => {
                Certificates::open(settings, None).map(Some).map_err(|error| wrong(key, error.to_string()))
            }
        };
        let certificates = read("tls", &config.tls)?;
        let ledger_certificates = read("ledger", &config.ledger.tls())?;
        let own = [&certificates, &ledger_certificates].into_iter().flatten();
        let cluster = own.filter_map(Certificates::holder).map(|holder| holder.cluster).next();
        let client = match &ledger_certificates {
            None => client,
            Some(certificates) => client.tls(certificates.clone()),
        };
        let client = token.into_iter().fold(client, ClientBuilder::token).connect_lazy();
        let client = client.map_err(|error| wrong("endpoints", error.to_string()))?;
        let upstreams = Upstreams::open(&config).map_err(|problem| ServeError::Config(vec![problem]))?;
        let metrics = Arc::new(Metrics::of(Ceilings::new(config.requests.tenant_share_percent)));
        let (ceilings, tasks) = (Arc::clone(&metrics.ceilings), TaskTracker::new());
        let reach = Reach::probing(&config.ledger, &client, Arc::clone(&metrics));
        let (journal, left) = Journal::open(&config.data_dir.join("journal"))?;
        let journal = Arc::new(journal);
        let operations = Operations::new(
            Arc::clone(&journal),
            &left,
            &client,
            reach.deadline,
            receipts,
            tasks.clone(),
            Arc::clone(&metrics),
        );
        let shards = Shards::new(
            &config,
            &client,
            policy.clone(),
            Arc::clone(&reach),
            Arc::clone(&metrics),
            ShardJournal::new(Arc::clone(&journal)),
            &left,
        );
        let traffic = Arc::new(Traffic::new(&ceilings));
        let reports = Reports::new(
            &journal,
            &left,
            &client,
            policy.clone(),
            Arc::clone(&reach),
            Arc::clone(&traffic),
            Arc::clone(&metrics),
        );
        let admission = Admission::new(
            &client,
            policy,
            Arc::clone(&reach),
            Some(Arc::clone(&shards)),
            Arc::clone(&metrics),
            Arc::clone(&traffic),
        );
        Ok(App {
            certificates,
            ledger_certificates,
            // The configuration was checked, so only an empty region fails to parse: no region.
            region: config.region.parse().ok(),
            credentials: Arc::new(Credentials::new(
                &client,
                Arc::clone(&reach),
                config.dev_identity,
                cluster,
            )),
            admission,
            shards,
            reports,
            owners: Owners::new(),
            on_shards: OnShards::new(&ceilings),
            reach,
            journal,
            operations,
            stored_ids: StoredIds::new(upstreams.keepers.clone()),
            upstreams,
            background: Background::new(&ceilings),
            body_memory: ceilings.add("body_bytes", config.requests.bodies_bytes_max),
            quota_reads: ceilings.add("quota_reads", QUOTA_READS_MAX),
            replays: Replays::new(&ceilings),
            metrics,
            traffic,
            estimator: estimator_digest(),
            tasks,
            cut: CancellationToken::new(),
            client,
            config,
        })
    }
}

//! The parts that count usage. A gateway has each of them once, and every door takes those that it needs.

use std::sync::Arc;

use holdfast_ceiling::Ceilings;
use holdfast_client::{Client, usage, v1};
use tokio_util::task::TaskTracker;

use super::journal::{Journal, JournalError};
use super::ledger_breaker::LedgerBreaker;
use super::operations::{OperationReceipts, Operations};
use super::policy::Latest;
use super::reports::Reports;
use super::runs::Runs;
use super::shards::{ShardJournal, Shards};
use super::traffic::Traffic;
use crate::config::GatewayConfig;
use crate::metrics::{Build, Metrics};

/// The ledger as a gateway sees it, and what stands in for it while it does not answer.
pub(crate) struct Accounting {
    /// The name of this gateway.
    pub(crate) name: String,
    pub(crate) client: Client,
    pub(crate) policy: Latest,
    /// Whether the ledger answers. Used for all calls that a caller of the HTTP port waits for.
    pub(crate) breaker: Arc<LedgerBreaker>,
    /// What the gateway needs after a crash.
    pub(crate) journal: Arc<Journal>,
    pub(crate) operations: Arc<Operations>,
    /// Emergency shards, used while the ledger does not answer.
    pub(crate) shards: Arc<Shards>,
    /// Usage that happened without a hold.
    pub(crate) reports: Arc<Reports>,
    /// Requests that ran without the ledger, for the usage record.
    pub(crate) runs: Arc<Runs>,
    /// What was refused, for the ledger.
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) metrics: Arc<Metrics>,
    /// Running exchanges and settlements. The gateway waits for them when it stops.
    pub(crate) tasks: TaskTracker,
}

impl Accounting {
    /// Opens the journal. Does not ask the ledger yet. [`super::policy::follow()`] keeps `policy` up to date.
    pub(crate) fn open(
        config: &GatewayConfig,
        client: Client,
        policy: Latest,
        receipts: Arc<dyn OperationReceipts>,
    ) -> Result<Accounting, JournalError> {
        let metrics = Arc::new(Metrics::of(Ceilings::new(config.requests.tenant_share_percent)));
        let version = env!("CARGO_PKG_VERSION");
        let build = Build { name: config.name.clone(), version, rules_supported: config.rules_version };
        metrics.build_info.get_or_create(&build).set(1);
        let tasks = TaskTracker::new();
        let breaker = LedgerBreaker::probing(&config.ledger, &client, Arc::clone(&metrics));
        let (journal, left) = Journal::open(&config.data_dir.join("journal"))?;
        let journal = Arc::new(journal);
        // For operations of which the gateway knows no more, such as those that ran when it was killed.
        let own = v1::UsageDetails { gateway: config.name.clone(), ..Default::default() };
        let operations = Operations::new(
            Arc::clone(&journal),
            &left,
            &client.with_details(usage::details(own)),
            breaker.deadline,
            receipts,
            tasks.clone(),
            Arc::clone(&metrics),
        );
        let runs = Runs::new(
            &config.name,
            &journal,
            &left,
            &client,
            policy.clone(),
            Arc::clone(&breaker),
            Arc::clone(&metrics),
        );
        let shards = Shards::new(
            config,
            &client,
            policy.clone(),
            Arc::clone(&breaker),
            Arc::clone(&metrics),
            ShardJournal::new(Arc::clone(&journal), Arc::clone(&runs)),
            &left,
        );
        let traffic = Arc::new(Traffic::new(&metrics.ceilings, policy.clone()));
        let reports = Reports::new(
            &journal,
            &left,
            &client,
            policy.clone(),
            Arc::clone(&breaker),
            Arc::clone(&traffic),
            Arc::clone(&metrics),
        );
        let name = config.name.clone();
        Ok(Accounting {
            name,
            client,
            policy,
            breaker,
            journal,
            operations,
            shards,
            reports,
            runs,
            traffic,
            metrics,
            tasks,
        })
    }
}

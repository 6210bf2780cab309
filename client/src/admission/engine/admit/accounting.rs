//! Creates, starts and stops the components with which a gateway counts usage: the client of the ledger, the journal,
//! the emergency shards and others. A gateway has one of each. Its entry points, such as the HTTP port and the port for
//! Envoy, share them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::used_keys::UsedKeys;
use crate::Client;
use crate::admission::engine::journal::{Entry, Journal, JournalError, JournalMigration};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::link::members::Members;
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::operations::Operations;
use crate::admission::engine::policy::{self, CredentialCache, Freezes, LatestPolicy, ModelSettings, Policy};
use crate::admission::engine::reports::Reports;
use crate::admission::engine::reports::runs::Runs;
use crate::admission::engine::reports::traffic::{self, Traffic};
use crate::admission::engine::settings::AdmissionSettings;
use crate::admission::engine::shards::{ShardJournal, Shards};

/// A gateway's connection to the ledger, and the components that count usage while the ledger does not answer.
pub struct Accounting {
    /// The name of this gateway.
    pub name: String,
    pub client: Client,
    pub policy: LatestPolicy,
    /// Whether the ledger answers. Used for all calls that a caller of the HTTP port waits for.
    pub breaker: Arc<LedgerBreaker>,
    /// What the gateway needs after a crash.
    pub journal: Arc<Journal>,
    pub operations: Arc<Operations>,
    /// Emergency shards, used while the ledger does not answer.
    pub shards: Arc<Shards>,
    /// Usage that happened without a hold.
    pub reports: Arc<Reports>,
    /// Requests that ran without the ledger, for the usage record.
    pub runs: Arc<Runs>,
    /// Counts of refused requests, which are sent to the ledger periodically.
    pub traffic: Arc<Traffic>,
    pub metrics: Arc<AdmissionMetrics>,
    /// Running exchanges and settlements. The gateway waits for them when it stops.
    pub tasks: TaskTracker,
    /// Cancelled when the background tasks must end.
    pub stop: CancellationToken,
    pub(super) freezes: Arc<Freezes>,
    pub(super) keys: Arc<UsedKeys>,
    background: TaskTracker,
    /// Publishes each new policy to the receivers, such as `policy`.
    policy_sender: watch::Sender<Option<Arc<Policy>>>,
    members: Option<Members>,
    rules_version: u32,
    /// The time between two reports of `traffic`.
    traffic_round: Duration,
}

impl Accounting {
    /// Opens the journal, and blocks meanwhile. Neither this call nor `client` has asked the ledger yet.
    pub fn open(
        settings: &AdmissionSettings,
        client: Client,
        metrics: Arc<AdmissionMetrics>,
        migration: Option<JournalMigration>,
    ) -> Result<Accounting, JournalError> {
        let (journal, recovered) = Journal::open(&settings.data_dir.join("journal"), migration)?;
        let members = Some(Members::new(&settings.data_dir, &client));
        Ok(Accounting { members, ..Accounting::new(settings, client, metrics, journal, &recovered) })
    }

    /// Uses no file besides the journal. `recovered` is what an earlier start left there.
    pub(crate) fn new(
        settings: &AdmissionSettings,
        client: Client,
        metrics: Arc<AdmissionMetrics>,
        journal: Journal,
        recovered: &[Entry],
    ) -> Accounting {
        let (policy_sender, policy) = watch::channel(None);
        let tasks = TaskTracker::new();
        let breaker = LedgerBreaker::with_probes(&settings.breaker, &client, Arc::clone(&metrics));
        let journal = Arc::new(journal);
        let traffic = Arc::new(Traffic::new(&metrics.ceilings));

        // The components that use the journal. Each takes its own entries from `recovered`.
        let reports = Reports::new(
            &journal,
            recovered,
            &client,
            policy.clone(),
            Arc::clone(&breaker),
            Arc::clone(&metrics),
        );
        let operations = Operations::new(
            Arc::clone(&journal),
            recovered,
            &client,
            settings,
            Arc::clone(&reports),
            tasks.clone(),
            Arc::clone(&metrics),
        );
        let runs = Runs::new(
            &settings.name,
            &journal,
            recovered,
            &client,
            policy.clone(),
            Arc::clone(&breaker),
            Arc::clone(&metrics),
        );
        let shards = Shards::new(
            settings,
            &client,
            policy.clone(),
            Arc::clone(&breaker),
            Arc::clone(&metrics),
            ShardJournal::new(Arc::clone(&journal), Arc::clone(&runs), Arc::clone(&reports)),
            recovered,
        );

        let name = settings.name.clone();
        Accounting {
            freezes: Arc::new(Freezes::new(metrics.freezes.clone())),
            keys: Arc::new(UsedKeys::new(&metrics.ceilings)),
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
            stop: CancellationToken::new(),
            background: TaskTracker::new(),
            policy_sender,
            members: None,
            rules_version: settings.rules_version,
            traffic_round: Duration::from_millis(settings.traffic_round_ms),
        }
    }

    /// Begins the work in the background: follows the plan, keeps shards, and books what the journal has.
    pub fn start(
        &self,
        model_settings: watch::Receiver<Arc<ModelSettings>>,
        credentials: Arc<dyn CredentialCache>,
    ) {
        let client = || self.client.clone();
        let stop = || self.stop.clone();
        let metrics = Arc::clone(&self.metrics);
        let policy_sender = self.policy_sender.clone();

        // These tasks only keep local copies up to date, so they may be dropped at any moment.
        self.spawn_until_stop(
            policy::follow(
                client(),
                self.rules_version,
                model_settings,
                credentials,
                metrics,
                policy_sender,
                Arc::clone(&self.freezes),
            )
            .boxed(),
        );
        if let Some(members) = &self.members {
            self.spawn_until_stop(members.clone().keep_up_to_date().boxed());
        }

        // These tasks watch `stop` themselves, so that they can finish their work.
        self.spawn(Arc::clone(&self.breaker).watch(stop()).boxed());
        self.spawn(Arc::clone(&self.operations).reconcile(stop()).boxed());
        self.spawn(Arc::clone(&self.operations).keep_spares(self.name.clone(), stop()).boxed());
        self.spawn(Arc::clone(&self.shards).keep_ready(stop()).boxed());
        self.spawn(Arc::clone(&self.reports).run(stop()).boxed());
        self.spawn(Arc::clone(&self.runs).run(stop()).boxed());
        self.spawn(
            traffic::report(
                Arc::clone(&self.traffic),
                client(),
                Arc::clone(&self.breaker),
                self.name.clone(),
                self.traffic_round,
                stop(),
            )
            .boxed(),
        );
    }

    /// Runs a task that ends soon after [`Accounting::stop`]. Tasks are boxed, so that the runtime's code is compiled once for all.
    pub fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.background.spawn(task);
    }

    /// Runs a task that may be dropped at any moment.
    pub fn spawn_until_stop(&self, task: BoxFuture<'static, ()>) {
        self.spawn(self.stop.clone().run_until_cancelled_owned(task).map(drop).boxed());
    }

    /// Ends the background tasks, which return the shards. What the ledger has not confirmed by then stays in the journal.
    pub async fn close(&self) {
        self.stop.cancel();
        self.background.close();
        self.background.wait().await;
        self.journal.close().await;
        self.client.clone().close().await;
    }
}

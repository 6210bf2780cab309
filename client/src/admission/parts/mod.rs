//! Admits requests: asks the ledger, or follows the plan's `on_unavailable` while the ledger does not answer. Bounds how long and
//! how many requests wait for the ledger.
//!
//! All entry points of a gateway share these modules. [`policy`] follows the plan. [`members`] remembers the members of
//! the cluster, and [`ledger_breaker`] tracks whether they answer. [`operations`] tracks running requests, and
//! [`journal`] stores them on disk. [`shards`] keeps capacity for outages. [`reports`] books usage that had no
//! reservation.
//!
//! Three modules supply the usage record: [`details`] describes a request, [`runs`] sends the requests that ran without
//! the ledger, and [`traffic`] counts refusals.
//!
//! # Terms
//!
//! - *policy*: a gateway's copy of the active plan and of the tenants' records.
//! - *forms* of a model's name: its spellings without provider prefixes, dates and similar endings.
//! - models *behind* a name: the providers' models that an alias stands for.
//! - *record* of an operation: its entry in the journal.
//! - *receipt* of an operation: its exact usage from an outside source, such as a provider. It is not the ledger's
//!   receipt of the reservation.
//! - *reconciler*: the background task that ends the operations on which no other task works.
//! - to *close* an id: to release it before it is reserved, which leaves a tombstone.
//! - *report*: the command that books usage without a reservation. The report of a shard is its usage at its close.
//! - *run*: a request that runs without the ledger, on an emergency shard or uncounted.
//! - *round*: one pass of a background task.
//! - *claim*: a tiny shard that signals another gateway to give capacity back.
//! - to *yield*: to return a shard early, because ordinary requests need its capacity.
//!
//! [`crate::core`] defines the other terms of emergency shards, such as wallet and keeper.

mod accounting;
mod admit;
pub mod breaker;
pub mod details;
pub mod journal;
pub mod ledger_breaker;
pub mod limits;
pub mod log_throttle;
pub mod members;
#[cfg(feature = "test-util")]
pub mod memory;
pub mod metrics;
pub(crate) mod money;
pub mod names;
pub mod operations;
pub mod outage;
pub mod policy;
pub mod reports;
pub mod runs;
mod settings;
pub mod shards;
pub mod spans;
pub mod traffic;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use self::admit::{RefusedCallers, UsedKeys};
use self::journal::Journal;
use self::ledger_breaker::LedgerBreaker;
use self::log_throttle::LogThrottle;
use self::metrics::AdmissionMetrics;
use self::operations::Operations;
use self::policy::{Freezes, LatestPolicy, Policy};
use self::reports::Reports;
use self::runs::Runs;
use self::shards::Shards;
use self::traffic::Traffic;
use crate::Client;
pub use crate::reserve::keys::{Repetition, RequestKey};
pub use accounting::Accounting;
pub use admit::{
    AdmissionWaiter, AdmitOptions, AnnouncedReservation, Backing, CallerReserve, Execution, Grant, KeyClaim,
    OutageDetector, OutageFallback, Owner, Refusal, StartError,
};
pub use settings::{AdmissionSettings, BreakerSettings, operation_id};

/// Admits the requests of one port.
pub struct Admission {
    /// The name of this gateway.
    name: String,
    client: Client,
    policy: LatestPolicy,
    breaker: Arc<LedgerBreaker>,
    journal: Arc<Journal>,
    operations: Arc<Operations>,
    shards: Arc<Shards>,
    reports: Arc<Reports>,
    runs: Arc<Runs>,
    metrics: Arc<AdmissionMetrics>,
    traffic: Arc<Traffic>,
    freezes: Arc<Freezes>,
    keys: Arc<UsedKeys>,
    money_warnings: LogThrottle,
    refused: RefusedCallers,
}

impl Admission {
    /// `breaker`: whether the ledger answers this port.
    pub fn new(accounting: &Accounting, breaker: Arc<LedgerBreaker>) -> Self {
        Admission {
            name: accounting.name.clone(),
            // No caller may end what this gateway admits.
            client: accounting.client.as_gateway().with_quotas().with_fast_failure(),
            policy: accounting.policy.clone(),
            breaker,
            journal: Arc::clone(&accounting.journal),
            operations: Arc::clone(&accounting.operations),
            shards: Arc::clone(&accounting.shards),
            reports: Arc::clone(&accounting.reports),
            runs: Arc::clone(&accounting.runs),
            metrics: Arc::clone(&accounting.metrics),
            traffic: Arc::clone(&accounting.traffic),
            freezes: Arc::clone(&accounting.freezes),
            keys: Arc::clone(&accounting.keys),
            money_warnings: LogThrottle::new(limits::MONEY_WARNING_PAUSE),
            refused: RefusedCallers::new(),
        }
    }

    /// Whether the ledger answers this port, and how many of its calls wait.
    pub fn breaker(&self) -> &LedgerBreaker {
        &self.breaker
    }

    /// The client for calls that the gateway makes in its own name.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The ledger's time, as far as this gateway knows it.
    pub fn ledger_ms(&self) -> u64 {
        self.client.ledger_ms()
    }

    /// Whether any route admits requests now.
    pub fn can_admit(&self) -> bool {
        self.policy().is_some_and(|policy| {
            self.breaker.is_reachable() || policy.has_passing_route() || self.shards.can_admit()
        })
    }

    /// Follows the changes of the policy.
    pub fn watch_policy(&self) -> LatestPolicy {
        self.policy.clone()
    }

    /// The latest policy that this gateway knows. `None` until it has read the plan.
    pub fn policy(&self) -> Option<Arc<Policy>> {
        self.policy.borrow().clone()
    }

    /// Like [`Admission::policy`], but waits for it as long as an admission may take, since a gateway that has just started will
    /// know it soon, unless the ledger is away.
    pub async fn wait_for_policy(&self) -> Option<Arc<Policy>> {
        if let Some(policy) = self.policy() {
            return Some(policy);
        }
        if !self.breaker.is_reachable() {
            return None;
        }
        let mut latest = self.policy.clone();
        let known = tokio::time::timeout(self.breaker.deadline, latest.wait_for(Option::is_some)).await;
        known.ok()?.ok()?.clone()
    }
}

/// The wall clock, in milliseconds since the Unix epoch.
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

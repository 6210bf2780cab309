//! What the admission of one port consists of. The other files of this folder have its steps.

use std::sync::Arc;

use super::accounting::Accounting;
use super::at_once::RefusedCallers;
use super::used_keys::UsedKeys;
use crate::admission::engine::journal::Journal;
use crate::admission::engine::limits::MONEY_WARNING_PAUSE;
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::operations::Operations;
use crate::admission::engine::policy::{Freezes, LatestPolicy, Policy};
use crate::admission::engine::reports::Reports;
use crate::admission::engine::reports::runs::Runs;
use crate::admission::engine::reports::traffic::Traffic;
use crate::admission::engine::shards::Shards;
use crate::admission::engine::tools::log_throttle::LogThrottle;
use crate::admission::engine::tools::misplaced_keys::redact_model;
use crate::usage::{self, Details};
use crate::{Client, v1};

/// Admits the requests of one port.
pub struct Admission {
    /// The name of this gateway.
    pub(super) name: String,
    pub(super) client: Client,
    pub(super) policy: LatestPolicy,
    pub(super) breaker: Arc<LedgerBreaker>,
    pub(super) journal: Arc<Journal>,
    pub(super) operations: Arc<Operations>,
    pub(super) shards: Arc<Shards>,
    pub(super) reports: Arc<Reports>,
    pub(super) runs: Arc<Runs>,
    pub(super) metrics: Arc<AdmissionMetrics>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) freezes: Arc<Freezes>,
    pub(super) keys: Arc<UsedKeys>,
    pub(super) money_warnings: LogThrottle,
    pub(super) refused: RefusedCallers,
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
            money_warnings: LogThrottle::new(MONEY_WARNING_PAUSE),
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

    /// The latest policy that this gateway knows, with the present prices. `None` until it has read the plan.
    pub fn policy(&self) -> Option<Arc<Policy>> {
        let policy = self.policy.borrow().clone()?;
        Some(policy.at(self.ledger_ms()))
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
        drop(tokio::time::timeout(self.breaker.deadline, latest.wait_for(Option::is_some)).await);
        self.policy()
    }

    /// What an entry point knows of a request, with the name of this gateway. Details never contain a prompt, a response or a
    /// secret.
    pub fn make_details(&self, known: v1::UsageDetails) -> Details {
        usage::details(v1::UsageDetails {
            gateway: self.name.clone(),
            model: redact_model(known.model),
            ..known
        })
    }
}

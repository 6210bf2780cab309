//! Admits requests: asks the ledger, or follows the plan's `on_unavailable` while the ledger does not answer. Bounds how long and
//! how many requests wait for the ledger.
//!
//! The modules here are all that the entry points share about the ledger: the plan ([`policy`]), its [`members`] and whether they answer ([`ledger_breaker`]),
//! what runs ([`operations`]) and its record on disk ([`journal`]),
//! emergency [`shards`], usage without a hold ([`reports`]), and
//! for the usage record: [`details`], requests that ran without the ledger ([`runs`]) and the counts of refusals ([`traffic`]).

mod accounting;
mod at_once;
pub mod breaker;
pub mod details;
mod execution;
pub mod journal;
pub mod ledger_breaker;
pub mod limits;
pub mod log_throttle;
pub mod members;
pub mod metrics;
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

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use holdfast_ceiling::Full;
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::plan::OnUnavailable;
use holdfast_proto::v1::QuotaLine;

use self::journal::Journal;
use self::ledger_breaker::{LedgerBreaker, NotAsked};
use self::operations::Operations;
use self::policy::{Latest, Policy};
use self::reports::Reports;
use self::runs::Runs;
use self::shards::{ShardRun, Shards};
use self::traffic::Traffic;
use crate::admission::parts::log_throttle::LogThrottle;
use crate::admission::parts::metrics::AdmissionMetrics;
use crate::core::Asked;
use crate::{
    Amounts, Client, ErrorReason, Failure, FieldError, Request, Reservation, ReservationId, SentLabels, Tier,
};
pub use accounting::Accounting;
pub use at_once::AtOnce;
use at_once::RefusedCallers;
pub use execution::{Execution, Names, NotRun};
pub use settings::{AdmissionSettings, BreakerSettings, operation_id};

/// Why nothing was admitted.
#[derive(Clone, Debug)]
pub enum Refusal {
    /// A limit refused the request.
    Limit(Failure),
    /// The idempotency key was used before with another request.
    KeyConflict,
    /// The request is invalid, by itself or under the active plan.
    Invalid(Failure),
    /// The ledger did not answer in time, or was not asked because it did not answer lately. If the request holds anything, the
    /// client releases it.
    Unavailable(String),
    /// The ledger answers, but has no room for the request.
    Busy(Failure),
    /// Too many requests wait for the ledger, of this tenant or of all.
    Full(Full),
}

impl From<NotAsked> for Refusal {
    fn from(why: NotAsked) -> Refusal {
        match why {
            NotAsked::Busy(full) => Refusal::Full(full),
            NotAsked::Away(_) => Refusal::Unavailable(why.as_str().to_owned()),
        }
    }
}

/// An admitted request. If it has neither a reservation nor a shard, it is not counted.
pub struct Grant {
    /// The reservation in the ledger. `None` if the ledger did not answer and the plan admits requests of this route without it.
    pub reservation: Option<Reservation>,
    /// In place of `reservation`, if the reserve has also asked for the start.
    pub at_once: Option<Box<AtOnce>>,
    /// The part of an emergency shard that the request uses instead of a reservation.
    pub shard: Option<ShardRun>,
    /// False if an earlier request with the same idempotency key made the reservation.
    pub is_new: bool,
    /// True if a report has booked the request already.
    pub is_booked: bool,
    pub policy: Arc<Policy>,
}

impl Grant {
    fn uncounted(policy: Arc<Policy>) -> Self {
        Grant { reservation: None, at_once: None, shard: None, is_new: true, is_booked: false, policy }
    }

    /// A request that a report has booked already.
    pub fn booked(policy: Arc<Policy>) -> Self {
        Grant { is_booked: true, ..Grant::uncounted(policy) }
    }

    /// The id of the reservation, if the ledger has made one.
    pub fn id(&self) -> Option<ReservationId> {
        let at_once = || self.at_once.as_ref().map(|at_once| at_once.operation.id());
        self.reservation.as_ref().map(Reservation::id).or_else(at_once)
    }

    /// The service tier of the admission.
    pub fn tier(&self) -> Tier {
        let at_once = self.at_once.as_ref().map(|at_once| at_once.answer.tier);
        let of_shard = self.shard.as_ref().map(ShardRun::tier);
        self.reservation.as_ref().map(Reservation::tier).or(at_once).or(of_shard).unwrap_or(Tier::Normal)
    }

    /// The amounts that the ledger holds for the request.
    pub fn reserved(&self) -> Option<Amounts> {
        let at_once = self.at_once.as_ref().map(|at_once| at_once.answer.reserved);
        self.reservation.as_ref().map(|reservation| reservation.receipt().reserved).or(at_once)
    }

    /// The quota lines in the ledger's answer.
    pub fn quota(&self) -> &[QuotaLine] {
        let at_once = self.at_once.as_ref().map(|at_once| at_once.answer.quota.as_slice());
        self.reservation.as_ref().map(Reservation::quota).or(at_once).unwrap_or_default()
    }
}

/// Admits the requests of one port.
pub struct Admission {
    /// The name of this gateway.
    name: String,
    client: Client,
    policy: Latest,
    breaker: Arc<LedgerBreaker>,
    journal: Arc<Journal>,
    operations: Arc<Operations>,
    shards: Arc<Shards>,
    reports: Arc<Reports>,
    runs: Arc<Runs>,
    metrics: Arc<AdmissionMetrics>,
    traffic: Arc<Traffic>,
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

    /// Follows the changes of the policy.
    pub fn latest(&self) -> Latest {
        self.policy.clone()
    }

    /// The latest policy that this gateway knows. `None` until it has read the plan.
    pub fn policy(&self) -> Option<Arc<Policy>> {
        self.policy.borrow().clone()
    }

    /// Like [`Admission::policy`], but waits for it as long as an admission may take, since a gateway that has just started will
    /// know it soon, unless the ledger is away.
    pub async fn awaited_policy(&self) -> Option<Arc<Policy>> {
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

    /// Admits a request or says why not. If the future is dropped, the client releases what it may hold. `key`: the tenant's
    /// idempotency key, in the ledger's syntax.
    pub async fn admit(
        &self,
        request: &command::Request,
        labels: &SentLabels,
        key: Option<String>,
    ) -> Result<Grant, Refusal> {
        match self.ask(request, labels, key, self.breaker.deadline).await {
            Err(Refusal::Unavailable(why)) => self.out_of_reach(request, labels, why),
            decided => decided,
        }
    }

    fn out_of_reach(
        &self,
        request: &command::Request,
        labels: &SentLabels,
        why: String,
    ) -> Result<Grant, Refusal> {
        match self.policy() {
            Some(policy) => self.without_ledger(request, labels, policy, why),
            None => Err(Refusal::Unavailable(why)),
        }
    }

    /// Like [`Admission::admit`], but only the ledger decides, within `deadline`.
    pub async fn ask(
        &self,
        request: &command::Request,
        labels: &SentLabels,
        key: Option<String>,
        deadline: Duration,
    ) -> Result<Grant, Refusal> {
        let span = spans::reserve(request);
        let decided = self.reserve_only(request, labels, key, deadline).await;
        spans::decided(&span, &decided);
        decided
    }

    async fn reserve_only(
        &self,
        request: &command::Request,
        labels: &SentLabels,
        key: Option<String>,
        deadline: Duration,
    ) -> Result<Grant, Refusal> {
        let policy =
            self.policy().ok_or_else(|| Refusal::Unavailable(self.breaker.why_no_plan().to_owned()))?;
        let _permit = self.breaker.enter(Some(&request.tenant))?;
        let (began, asked) =
            (Instant::now(), key.into_iter().fold(request.clone().into(), Request::idempotency_key));
        let outcome = Asked::from(self.client_for(labels, deadline).reserve(asked).await);
        if let Asked::OutOfReach { release: Some(id), .. } = outcome
            && !self.client.release_later(id)
        {
            tracing::warn!(%id, "too many reservations wait to be released; this one ends after its hold TTL");
        }
        let reservation = self.observe(outcome, began, request, labels, &policy)?;
        Ok(Grant { is_new: reservation.is_new(), reservation: Some(reservation), ..Grant::uncounted(policy) })
    }

    fn client_for(&self, labels: &SentLabels, deadline: Duration) -> Client {
        self.client.with_deadline(deadline).with_labels(labels.clone())
    }

    /// Does what the plan says for requests while the ledger does not answer. `why`: the reason why it did not answer.
    pub fn without_ledger(
        &self,
        request: &command::Request,
        labels: &SentLabels,
        policy: Arc<Policy>,
        why: String,
    ) -> Result<Grant, Refusal> {
        let checked = policy.check_labels(request, labels);
        checked.map_err(|problem| Refusal::Invalid(FieldError::new("labels", problem).into()))?;
        match policy.route_for(request).map(|route| route.on_unavailable) {
            Some(OnUnavailable::Open) => {
                self.metrics.uncounted.inc();
                tracing::warn!(
                    tenant = request.tenant.as_str(),
                    route = request.route.as_str(),
                    why,
                    "a request was admitted UNCOUNTED, since the ledger did not decide and the route has `on_unavailable: open`"
                );
                Ok(Grant::uncounted(policy))
            }
            Some(OnUnavailable::Shard) => match self.shards.admit(request, labels, &policy) {
                Ok(run) => Ok(Grant { shard: Some(run), ..Grant::uncounted(policy) }),
                Err(no_shard) => Err(Refusal::Unavailable(format!("{why}; {no_shard}"))),
            },
            Some(OnUnavailable::Closed) | None => Err(Refusal::Unavailable(why)),
        }
    }

    /// Counts a refusal that the caller gets. The proxy lets some refused requests pass.
    pub fn count_refusal(&self, refusal: &Refusal, request: &command::Request, labels: &SentLabels) {
        if let Refusal::Limit(no) = refusal
            && let Some(rejection) = &no.facts.rejection
        {
            self.traffic.refused(request, labels, rejection);
        }
        // The usage record has no row for it, and often only an operator can help: a new tenant lacks a required label.
        if let Refusal::Invalid(no) = refusal
            && no.facts.violations.iter().any(|wrong| wrong.field == "labels")
        {
            static NOTICES: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);
            self.metrics.label_refusals.inc();
            if let Some(times) = NOTICES.due("labels") {
                tracing::warn!(
                    tenant = request.tenant.as_str(),
                    times,
                    why = no.message,
                    "requests were refused for their labels"
                );
            }
        }
    }

    fn note_refusal(&self, no: &Failure, request: &command::Request, policy: &Arc<Policy>) {
        if let Some(rejection) = &no.facts.rejection {
            self.shards.refused(request, rejection, policy);
        }
        let user = request.user.as_ref().map_or("", |user| user.as_str());
        tracing::debug!(
            tenant = request.tenant.as_str(),
            user,
            route = request.route.as_str(),
            "refused: {no}"
        );
    }

    /// Tells all parts of the gateway about the outcome of a reserve.
    fn observe<T>(
        &self,
        asked: Asked<T>,
        began: Instant,
        request: &command::Request,
        labels: &SentLabels,
        policy: &Arc<Policy>,
    ) -> Result<T, Refusal> {
        self.metrics.admission_seconds.observe(began.elapsed().as_secs_f64());
        self.refused.note(request, labels, !matches!(asked, Asked::Held(_)));
        match &asked {
            Asked::OutOfReach { why, .. } => self.breaker.failed(why),
            _ => self.breaker.answered(),
        }
        Err(match asked {
            Asked::Held(held) => {
                self.shards.admitted(request, policy);
                return Ok(held);
            }
            Asked::Refused(failure) if failure.reason == ErrorReason::Conflict => Refusal::KeyConflict,
            Asked::Refused(failure) if failure.facts.rejection.is_some() => {
                self.note_refusal(&failure, request, policy);
                Refusal::Limit(failure)
            }
            // The gateway has made the id. For some seconds after a restore, the ledger accepts none.
            Asked::Refused(failure)
                if matches!(failure.reason, ErrorReason::IdTooOld | ErrorReason::IdInFuture) =>
            {
                Refusal::Unavailable(failure.to_string())
            }
            Asked::Refused(failure) | Asked::Invalid(failure) => Refusal::Invalid(failure),
            Asked::Busy(failure) => Refusal::Busy(failure),
            Asked::OutOfReach { why, .. } => Refusal::Unavailable(why),
        })
    }
}

/// The wall clock, in milliseconds since the Unix epoch.
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

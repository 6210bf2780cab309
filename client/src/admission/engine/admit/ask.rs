//! Asks the ledger for a reservation, and tells the other parts of the gateway its answer.
//!
//! The circuit breaker learns whether the ledger answers. The emergency shards learn the demand, and yield if a limit
//! runs short.

use std::sync::atomic::AtomicU32;
use std::time::Duration;

use holdfast_proto::ledger::command;
use holdfast_proto::ledger::command::Reserve;
use tokio::time::Instant;
use tracing::Span;
use tracing::field::display;

use super::{Admission, Backing, CallerReserve, Candidate, Owner, Refusal};
use crate::admission::engine::policy::Policy;
use crate::admission::engine::tools::spans;
use crate::reserve::keys::Repetition;
use crate::reserve::keys::reserve_once;
use crate::{CallError, ErrorReason, Failure, Request, Reservation};

impl Admission {
    pub(super) async fn ask_ledger(&self, candidate: &Candidate<'_>) -> Result<Backing, Refusal> {
        let Candidate { request, options, .. } = candidate;
        // An entry point with a very short deadline has its own detector of outages.
        if let Some(cause) = options.detector.and_then(|detector| detector.outage()) {
            return Err(Refusal::Unavailable(cause.into()));
        }
        // No span for a request that already waits in line for a limit, since it may send hundreds of reserves.
        let span =
            if options.has_place() && options.has_waited() { Span::none() } else { spans::reserve(request) };
        let deadline = options.deadline.unwrap_or(self.breaker.deadline);
        let answer = match options.owner {
            Owner::Caller(caller) => Box::pin(self.reserve_for_caller(candidate, caller, deadline)).await,
            // Reserve and start in one call, but only without an idempotency key: a key may belong to an earlier
            // reservation.
            Owner::Process { key: None } if options.may_start => {
                self.reserve_at_once(candidate, deadline).await
            }
            Owner::Process { .. } => Box::pin(self.reserve_only(candidate, deadline)).await,
        };
        record_decision(&span, &answer);
        self.learn_from_answer(candidate, &answer);
        answer
    }

    /// Passes the ledger's answer on to the emergency shards, and to the entry point's detector of outages.
    fn learn_from_answer(&self, candidate: &Candidate<'_>, answer: &Result<Backing, Refusal>) {
        let Candidate { request, options, policy, .. } = candidate;
        // The shards ignore quotas, which say nothing about the tenant's limits.
        if options.is_at_upstream() || matches!(answer, Err(Refusal::Limit(failure)) if failure.is_by_quota())
        {
            return;
        }
        if let Ok(backing) = answer {
            self.shards.yield_to_budgets(request, backing.quota(), policy);
        }
        match (answer, options.detector) {
            (Ok(Backing::CallerOwned(decided)), _) => {
                self.shards.record_reservation(request, decided, policy)
            }
            (Ok(_), _) => self.shards.record_admission(request, policy),
            (Err(Refusal::Limit(failure)), _) => self.note_refusal(failure, request, policy),
            (Err(Refusal::Unavailable(_)), Some(detector)) => detector.suspect(),
            (Err(_), _) => {}
        }
    }

    pub(super) async fn reserve_only(
        &self,
        candidate: &Candidate<'_>,
        deadline: Duration,
    ) -> Result<Backing, Refusal> {
        let key = candidate.options.owner.process_key();
        let first_attempt = AtomicU32::new(0);
        let attempt = candidate.options.waiter.map_or(&first_attempt, |waiter| &waiter.key_attempt);
        let reservation =
            reserve_once(key, attempt, |name| self.reserve_under_key(candidate, name, deadline)).await?;
        Ok(Backing::Reserved(Box::new(reservation)))
    }

    async fn reserve_under_key(
        &self,
        candidate: &Candidate<'_>,
        key: Option<String>,
        deadline: Duration,
    ) -> Result<Reservation, Refusal> {
        let _permit = self.breaker.enter(Some(&candidate.request.tenant))?;
        let began = Instant::now();
        let mut request = key.into_iter().fold(candidate.request.clone().into(), Request::idempotency_key);
        request.options = candidate.options.reserve.cloned();
        let outcome = self.client.with_deadline(deadline).reserve(request).await;
        // The ledger may have made the reservation although no answer came, so release it in the background.
        if let Err(CallError::Unknown(unknown)) = &outcome
            && let Some(id) = unknown.id()
            && !self.client.release_later(id)
        {
            tracing::warn!(%id, "too many reservations wait to be released; this one ends after its hold TTL");
        }
        self.record_reserve_outcome(candidate, outcome, began)
    }

    /// Reserves under an id that the caller has chosen. The caller also ends the reservation.
    async fn reserve_for_caller(
        &self,
        candidate: &Candidate<'_>,
        caller: &CallerReserve<'_>,
        deadline: Duration,
    ) -> Result<Backing, Refusal> {
        let _permit = self.breaker.enter(Some(&candidate.request.tenant))?;
        let began = Instant::now();
        let client = caller.client.with_quotas().with_deadline(deadline);
        let reserve = Reserve { key: caller.key.cloned(), ..candidate.to_reserve(caller.id) };
        let outcome = client.reserve_by_id(reserve, caller.operation).await;
        Ok(Backing::CallerOwned(Box::new(self.record_reserve_outcome(candidate, outcome, began)?)))
    }

    /// Records the outcome of one reserve in the metrics and the circuit breaker, and converts an error to a `Refusal`.
    pub(super) fn record_reserve_outcome<T>(
        &self,
        candidate: &Candidate<'_>,
        outcome: Result<T, CallError>,
        began: Instant,
    ) -> Result<T, Refusal> {
        let outcome = outcome.map_err(CallError::without_access);
        self.metrics.admission_seconds.observe(began.elapsed().as_secs_f64());
        self.refused.note(candidate.request, outcome.is_err());
        self.breaker.record(&self.client, &outcome);
        let gateway_chose_id = matches!(candidate.options.owner, Owner::Process { .. });
        outcome.map_err(|error| match error {
            CallError::Rejected(failure) => match failure.reason {
                _ if failure.facts.rejection.is_some() => Refusal::Limit(failure),
                ErrorReason::Conflict => Repetition::OtherRequest.into(),
                // For some seconds after a restore, the ledger accepts no id.
                ErrorReason::IdTooOld | ErrorReason::IdInFuture if gateway_chose_id => {
                    Refusal::Unavailable((&failure).into())
                }
                _ => Refusal::Invalid(failure),
            },
            CallError::Invalid(failure) => Refusal::Invalid(failure),
            error => Refusal::from_undecided_call(&self.client, error),
        })
    }

    fn note_refusal(&self, no: &Failure, request: &command::Request, policy: &Policy) {
        if let Some(rejection) = &no.facts.rejection {
            self.shards.yield_to_refusal(request, rejection, policy);
        }
        if no.waiting().is_some() {
            return;
        }
        let user = request.user.as_ref().map_or("", |user| user.as_str());
        tracing::debug!(
            tenant = request.tenant.as_str(),
            user,
            route = request.route.as_str(),
            "refused: {no}"
        );
    }
}

impl Candidate<'_> {
    /// The node computes the digest.
    pub(super) fn to_reserve(&self, id: crate::ReservationId) -> Reserve {
        Reserve { options: self.options.reserve.cloned(), ..Reserve::new(id, [0; 32], self.request.clone()) }
    }
}

/// Adds the ledger's decision to the span of [`spans::reserve`].
fn record_decision(span: &Span, decided: &Result<Backing, Refusal>) {
    if span.is_disabled() {
        return;
    }
    let outcome = match decided {
        Ok(backing) => {
            span.record("holdfast.reservation", backing.id().map(display));
            "admitted"
        }
        Err(Refusal::Limit(no)) => {
            span.record("holdfast.limit", no.facts.rejection.as_ref().map(|no| no.limit.as_str()));
            "refused"
        }
        Err(Refusal::Repeated(_) | Refusal::Invalid(_)) => "invalid",
        Err(Refusal::Unavailable(_)) => "unavailable",
        Err(Refusal::Busy(_)) => "busy",
    };
    span.record("holdfast.outcome", outcome);
}

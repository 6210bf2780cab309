//! The task that takes one request of a [`Limiter`](super::Limiter) from its admission to its end.
//!
//! It reserves and starts the request, and hands an `Admitted` to the caller. Then it renews the reservation until the
//! caller sends the usage, and settles it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_proto::figures::correct_advice;
use holdfast_proto::ledger::capacity::ReserveOptions;
use holdfast_proto::ledger::command::{Report, Request};
use holdfast_proto::ledger::ids::ReservationId;
use holdfast_proto::v1::QuotaLine;
use tokio::sync::oneshot;

use super::admitted::Admitted;
use super::engine::link::outage::Outage;
use super::engine::policy::Policy;
use super::engine::reports::Origin;
use super::engine::{AdmissionWaiter, AdmitOptions, Execution, Grant, Owner, Refusal, StartError};
use super::request::{CheckedRequest, RequestContext};
use super::state::LimiterState;
use crate::core::OperationEnd;
use crate::metering::{MeterReader, OpenBooking, RunningRequest, Terms, UnheldUsage, UsageToBook};
use crate::{CallError, ErrorReason, Failure, FieldError};

/// The end of a request. The task drops the sender when it has booked it.
type EndMessage = (UsageToBook, oneshot::Sender<()>);

impl OpenBooking for oneshot::Sender<EndMessage> {
    fn book(self: Box<Self>, ending: UsageToBook) -> BoxFuture<'static, ()> {
        let (done, is_done) = oneshot::channel();
        drop(self.send((ending, done)));
        Box::pin(async { drop(is_done.await) })
    }
}

impl LimiterState {
    /// Takes one request through all its steps. `answer` gets the admission or the refusal.
    pub(super) async fn run(
        self: Arc<Self>,
        mut checked: CheckedRequest,
        mut answer: oneshot::Sender<Result<Admitted, CallError>>,
    ) {
        // Reserve, and then start the request.
        let grant = match self.reserve(&mut checked, &mut answer).await {
            Ok(grant) => grant,
            Err(error) => return drop(answer.send(Err(error))),
        };
        let context = Arc::new(RequestContext {
            checked,
            policy: Arc::clone(&grant.policy),
            reports: Arc::downgrade(&self.accounting.reports),
        });
        let RequestContext { checked: CheckedRequest { request, model, .. }, policy, .. } = &*context;
        let _slots = self.accounting.shards.count_slots(request, policy);
        let tier = grant.tier();
        let reserved = grant.reserved();
        let quota = select_applicable_rows(policy, request, grant.quota());
        let (execution, key_claim) = match self.admission.begin(grant, request, "").await {
            Ok(begun) => begun,
            Err(why) => return drop(answer.send(Err(convert_start_error(why, request, policy)))),
        };

        // Hand the admitted request to the caller.
        let id = execution.id();
        let reserved = reserved.filter(|_| id.is_some()).unwrap_or(request.amounts_asked());
        let terms = Terms { id, tier, reserved, degrade: policy.degrade(request, model.as_ref(), tier) };
        let reader = MeterReader::new(terms, Some(context.clone()));
        // Start with zero usage, so that the request costs nothing if the caller has gone. `Limiter::admit` clears this
        // when it receives the request.
        reader.set_usage(Some(OperationEnd::unused().actual.into()));
        let (hold, ended) = oneshot::channel::<EndMessage>();
        drop(answer.send(Ok(Admitted {
            running: RunningRequest::new(reader.clone(), quota, Duration::MAX, hold),
            usage_deadline: Duration::from_millis(policy.usage_deadline_ms(request)),
            admitted_at_ms: self.admission.ledger_ms(),
        })));

        // Wait for the usage, and book it. Dropping `_done` afterwards wakes the caller.
        let (mut usage, _done) = self.wait_for_end(&execution, reader, ended).await;
        if let Some(unheld) = UnheldUsage::split_off(&mut usage, &reserved) {
            self.report_unheld(id, unheld, &context.checked).await;
        }
        let UsageToBook { end, details, is_unknown } = usage;
        key_claim.end(&end);
        let details = self.admission.make_details(details);
        match execution {
            Execution::ByLedger(running) if is_unknown => {
                self.accounting.operations.end_as_unknown(running, details).await
            }
            execution => drop(execution.end(&self.admission, end, details).await),
        }
    }

    /// Asks for admission, and asks again while the request may wait for a limit. Stops waiting if the caller has gone.
    async fn reserve(
        &self,
        checked: &mut CheckedRequest,
        caller: &mut oneshot::Sender<Result<Admitted, CallError>>,
    ) -> Result<Grant, CallError> {
        if self.closing.is_cancelled() {
            return Err(limiter_closed_error());
        }
        let unprepared = checked.request.clone();
        let mut waiter = AdmissionWaiter::new(checked.wait);
        loop {
            let Some(policy) = self.admission.wait_for_policy().await else {
                return Err(outage_error(self.admission.breaker().explain_missing_plan()));
            };
            self.prepare(checked, &policy)?;
            let CheckedRequest { request, key, .. } = &*checked;
            let reserve = ReserveOptions {
                wait: waiter.next_wait_option(),
                needs_money: policy.needs_money(request),
                ..ReserveOptions::default()
            }
            .into_shared();
            let options = AdmitOptions {
                may_start: true,
                owner: Owner::Process { key: key.as_ref() },
                reserve: reserve.as_ref(),
                waiter: Some(&waiter),
                ..AdmitOptions::default()
            };
            let refusal = match self.admission.admit(request, options).await {
                Ok(grant) => return Ok(grant),
                Err(refusal) => refusal,
            };
            let Some(pause) = waiter.pause_after(&refusal) else {
                return Err(convert_refusal(refusal, request, &policy));
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.closing.cancelled() => return Err(limiter_closed_error()),
                () = caller.closed() => return Err(limiter_closed_error()),
            }
            // The plan may have changed, so the next ask gets its price and its model's names anew.
            checked.request = unprepared.clone();
        }
    }

    /// Renews the request until it ends, or until the limiter is closed.
    async fn wait_for_end(
        &self,
        execution: &Execution,
        reader: MeterReader,
        mut ended: oneshot::Receiver<EndMessage>,
    ) -> (UsageToBook, Option<oneshot::Sender<()>>) {
        let message = tokio::select! {
            biased;
            message = &mut ended => message,
            () = self.closing.cancelled() => match reader.take_usage_to_book(reader.has_meters()) {
                Some(ending) => return (ending, None),
                // Its owner is just sending the end.
                None => ended.await,
            },
            never = execution.renew(&self.admission) => match never {},
        };
        message.map_or((UsageToBook::as_held(), None), |(ending, done)| (ending, Some(done)))
    }

    async fn report_unheld(
        &self,
        id: Option<ReservationId>,
        UnheldUsage { used, details }: UnheldUsage,
        checked: &CheckedRequest,
    ) {
        if let Some(requests) = self.log_throttle.note_problem("unit") {
            tracing::warn!(
                requests,
                "usage is booked without a hold, so a limit refuses only after it is overspent"
            );
        }
        let mut request = checked.request.clone();
        request.amounts = used;
        let reports = &self.accounting.reports;
        let details = self.admission.make_details(details);
        reports
            .book_later(reports.new_report(
                request,
                id.and_then(Report::late_key),
                Origin::MeasuredOverrun,
                details,
            ))
            .await;
    }
}

/// Selects the quota rows of the limits that apply to a request.
fn select_applicable_rows(policy: &Policy, request: &Request, rows: &[QuotaLine]) -> Vec<QuotaLine> {
    policy.list_applicable_limits(request, rows).map(|counted| counted.line.clone()).collect()
}

fn convert_refusal(refusal: Refusal, request: &Request, policy: &Policy) -> CallError {
    match refusal {
        Refusal::Limit(mut failure) => {
            failure.facts.quota = select_applicable_rows(policy, request, &failure.facts.quota);
            correct_advice(&mut failure, request.amounts_least());
            CallError::Rejected(failure)
        }
        Refusal::Repeated(repetition) => repetition.into(),
        Refusal::Invalid(failure) => CallError::Invalid(failure),
        Refusal::Unavailable(outage) => outage_error(outage),
        Refusal::Busy(failure) => CallError::Unavailable(failure),
    }
}

fn convert_start_error(why: StartError, request: &Request, policy: &Policy) -> CallError {
    match why {
        StartError::Refused(refusal) => convert_refusal(refusal, request, policy),
        StartError::Name(error) => FieldError::new("operation", error.to_string()).into(),
        StartError::Journal(error) => {
            CallError::Unavailable(Failure::new(ErrorReason::ShuttingDown, error.to_string()))
        }
    }
}

fn outage_error(outage: Outage) -> CallError {
    CallError::Unavailable(Failure::new(outage.cause.reason(), outage.why))
}

pub(super) fn limiter_closed_error() -> CallError {
    CallError::Unavailable(Failure::new(ErrorReason::ShuttingDown, "the limiter is closed"))
}

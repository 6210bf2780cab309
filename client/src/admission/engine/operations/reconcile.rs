//! The reconciler: ends operations that no task works on. The ledger has not confirmed their end, or the gateway crashed while
//! they ran.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::ids::OperationId;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Operations;
use super::background::is_forgotten;
use super::record::Record;
use crate::admission::engine::limits::{RECONCILE_AT_ONCE_MAX, RECONCILE_INTERVAL, UNKNOWN_RETRY_MAX};
use crate::admission::engine::reports::details::{is_marked_lost, mark_lost, strip_tokens_and_prices};
use crate::admission::engine::tools::clock::unix_ms;
use crate::core::{OperationEnd, Reconcile, ReconcileStep, Reconciled};
use crate::{CallError, Command, State};

/// An operation that waits for its next attempt.
struct UnattendedOperation {
    record: Record,
    /// The time of the next attempt.
    due: Instant,
    /// The pause after the next attempt. It doubles while the usage is unknown.
    pause: Duration,
}

impl Operations {
    /// Ends operations that no task works on, until `stop` is cancelled. Then tries once more, for a short time.
    pub(crate) async fn reconcile(self: Arc<Self>, stop: CancellationToken) {
        let mut waiting = HashMap::new();
        loop {
            let pause =
                if self.reconcile_due(&mut waiting).await { Duration::ZERO } else { RECONCILE_INTERVAL };
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = tokio::time::sleep(pause) => {}
            }
        }
        // This gateway may never start again, and no TTL ends a started reservation. Operations without an end stay in the journal: a
        // provider may still work on them.
        self.left.lock().retain(|(_, record)| record.ended.is_some());
        for operation in waiting.values_mut() {
            operation.due = Instant::now();
        }
        let _ = tokio::time::timeout(RECONCILE_INTERVAL, async {
            while self.reconcile_due(&mut waiting).await {}
        })
        .await;
    }

    /// Takes the operations that were added since the last pass, and tries to end some that are due. Returns whether more are
    /// due.
    async fn reconcile_due(&self, waiting: &mut HashMap<ReservationId, UnattendedOperation>) -> bool {
        let now = Instant::now();
        let added = std::mem::take(&mut *self.left.lock());
        for (id, record) in added {
            let fresh = UnattendedOperation { record, due: now, pause: RECONCILE_INTERVAL };
            waiting.insert(id, fresh);
        }
        let age_seconds = |waiting: &UnattendedOperation| {
            unix_ms().saturating_sub(waiting.record.began_ms) as f64 / 1_000.0
        };
        self.metrics.unknown_age_seconds.set(waiting.values().map(age_seconds).fold(0.0, f64::max));
        let due = waiting.iter_mut().filter(|(_, waiting)| waiting.due <= now).take(RECONCILE_AT_ONCE_MAX);
        let attempts = due.map(async |(id, waiting)| {
            let attempt = self.try_to_end(*id, &mut waiting.record).await;
            waiting.due = Instant::now() + waiting.pause;
            if matches!(attempt, Reconciled::Unknown | Reconciled::Invalid(_)) {
                waiting.pause = (waiting.pause * 2).min(UNKNOWN_RETRY_MAX);
            }
            (*id, attempt.is_over())
        });
        for (id, _) in join_all(attempts).await.into_iter().filter(|(_, is_over)| *is_over) {
            self.metrics.reconciled.inc();
            self.metrics.unknown_seconds.observe(waiting.remove(&id).as_ref().map_or(0.0, age_seconds));
            self.forget(id).await;
        }
        waiting.values().any(|waiting| waiting.due <= now)
    }

    /// Makes one attempt to end an operation according to its record. The state machine `Reconcile` chooses each step,
    /// and this function executes it.
    pub(super) async fn try_to_end(&self, id: ReservationId, record: &mut Record) -> Reconciled {
        let Ok(operation) = record.operation.parse::<OperationId>() else {
            tracing::error!(%id, "a record of the journal has an invalid operation id; the gateway drops the record");
            return Reconciled::Over;
        };
        if record.waits_for_receipt
            && let Err(result) = self.take_receipt(id, record).await
        {
            return result;
        }

        // A receipt replaces a provisional end. One that may come late does so as a correction.
        if record.ended.is_some_and(|ended| ended.estimated)
            && !self.receipts.comes_late()
            && is_marked_lost(&record.details)
            && let Some(used) = self.receipts.receipt(&record.operation).await
        {
            record.ended = Some(OperationEnd::used(used).into());
        }
        if record.ended.is_none() && record.background.is_none() {
            record.details = mark_lost(&self.details_or_default(&record.details));
        }
        let ended = record.ended.map(Into::into);
        let mut reconcile = Reconcile::new(id, operation, ended, self.receipts.comes_late());
        let mut step = reconcile.begin();
        let mut details = record.details.clone();
        let mut ledger_lacks_start = false;
        loop {
            step = match step {
                ReconcileStep::Submit(command) => {
                    let is_settlement = matches!(*command, Command::Settle(_));
                    let answer =
                        self.client.submit(self.complete(*command, &details, record.rate_tokens)).await;
                    if is_settlement {
                        ledger_lacks_start = answer.as_ref().is_err_and(has_no_start);
                    }
                    reconcile.on_answer(answer)
                }
                ReconcileStep::AskReceipt => {
                    // The stored tokens and prices describe the estimate, so they must not be booked with the receipt.
                    record.rate_tokens = None;
                    details = strip_tokens_and_prices(&record.details);
                    reconcile.on_receipt(self.receipts.receipt(&record.operation).await)
                }
                ReconcileStep::Write(ended) => {
                    record.ended = Some(ended.into());
                    if let Err(error) = self.journal.put(id, record).await {
                        tracing::error!(%id, %error, "this operation was not ended, since the journal cannot be written");
                        return Reconciled::Later;
                    }
                    reconcile.written()
                }
                ReconcileStep::End(end) => {
                    log_refused_end(id, record, &end);
                    // The ledger cannot settle a reservation whose start it does not know. If the operation used
                    // something anyway, book that as a report, which needs no reservation.
                    let usage = record.ended.map(OperationEnd::from).filter(OperationEnd::used_something);
                    if let Some(usage) = usage
                        && ledger_lacks_start
                        && end.is_over()
                        && !self.reports.report_unstarted(id, usage, &record.details).await
                    {
                        return Reconciled::Later;
                    }
                    return end;
                }
            };
        }
    }
}

/// Logs the result of an attempt if the ledger did not accept the end from the journal.
fn log_refused_end(id: ReservationId, record: &Record, end: &Reconciled) {
    let journal = record.ended.map(OperationEnd::from).map(tracing::field::debug);
    match end {
        Reconciled::OverOtherwise(failure) => {
            tracing::warn!(%id, journal, %failure, "the ledger keeps another end of this operation");
        }
        Reconciled::Invalid(failure) => {
            tracing::error!(%id, journal, %failure, "the ledger refuses the end of this operation as invalid");
        }
        Reconciled::Over | Reconciled::Later | Reconciled::Unknown => {}
    }
}

/// Whether a settlement was refused because the reservation never started, or is unknown.
fn has_no_start(error: &CallError) -> bool {
    let state = error.failure().and_then(|failure| failure.facts.state);
    is_forgotten(error)
        || matches!(state, Some(State::Reserved | State::Expiring | State::Expired | State::Released))
}

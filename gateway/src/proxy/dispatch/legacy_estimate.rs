//! Makes room for a fallback before rules version 15, when the ledger cannot lower the payer's hold. The payer is then
//! settled early, as an estimate, which is corrected if another model answers.
//!
//! This is the last resort: the estimate counts for alerts, and its row is written before anybody knows whether it pays.

use std::sync::Arc;

use holdfast_client::admission::engine::Execution;
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use holdfast_client::{Amounts, ReservationId, Unit};
use holdfast_proto::ledger::ids::OperationId;

use super::Dispatch;
use super::payer::Booking;
use crate::limits::SETTLE_TIMEOUT;
use crate::proxy::services::Services;
use crate::proxy::usage::trail::Mark;

/// A payer that was settled as an estimate, to make room for the next reservation.
pub(super) struct EarlyEstimate {
    ids: (ReservationId, OperationId),
    actual: Amounts,
}

impl EarlyEstimate {
    /// Replaces the estimate, if the round has ended otherwise. If the ledger is slow, this goes on in the background.
    pub(super) async fn correct(self, services: &Arc<Services>, ending: OperationEnd, details: Details) {
        if ending.actual == self.actual {
            return;
        }
        let shared = Arc::clone(services);
        let task = services.tasks.spawn(async move {
            let id = self.ids.0;
            let correction = shared.operations.settle_shared(self.ids, ending, &details, true);
            if shared.cut.run_until_cancelled(correction).await.is_none() {
                tracing::warn!(%id, "the gateway stops before it could make this attempt free; refund the reservation");
            }
        });
        drop(tokio::time::timeout(SETTLE_TIMEOUT, task).await);
    }
}

impl Dispatch {
    /// Settles an open payer as an estimate, if that frees some of the unit that is lacking. Returns whether it did.
    pub(super) async fn settle_payer_early(&mut self, lacking: Unit) -> bool {
        let Some(payer) = &mut self.payer else { return false };
        // Slots always return. In any other unit that the estimate leaves out, the whole hold would become usage.
        if lacking != Unit::Slots && payer.round.ending.actual.get(lacking).is_none() {
            return false;
        }
        let Booking::Open(Execution::ByLedger(running)) = &payer.booking else { return false };
        let Ok(operation) = running.name().parse() else { return false };
        let ending = OperationEnd::guessed(payer.round.ending.actual);
        let estimate = Box::new(EarlyEstimate { ids: (running.id(), operation), actual: ending.actual });
        let mut tally = payer.round.tally.clone();
        tally.trail.mark(Mark::PassedOn);
        tally.trail.attempts.clone_from(&self.attempts);
        payer.renewal = None;
        if let Booking::Open(execution) = std::mem::replace(&mut payer.booking, Booking::Estimate(estimate)) {
            let admission = &self.services.admission;
            execution.end(admission, ending, admission.make_details(tally.details(&ending))).await;
        }
        true
    }
}

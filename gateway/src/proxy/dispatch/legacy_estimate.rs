//! Makes room for a fallback before rules version 15, when the ledger cannot lower the payer's hold. The payer is then
//! settled early, as an estimate, which is corrected if another model answers.
//!
//! This is the last resort: the estimate counts for alerts, and its row is written before anybody knows whether it pays.

use std::sync::Arc;

use holdfast_client::admission::engine::operations::RunningOperation;
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use holdfast_client::{Amounts, ReservationId, Unit};
use holdfast_proto::ledger::ids::OperationId;

use crate::limits::SETTLE_TIMEOUT;
use crate::proxy::services::Services;

/// A payer that was settled as an estimate, to make room for the next reservation.
pub(super) struct EarlyEstimate {
    ids: (ReservationId, OperationId),
    actual: Amounts,
}

impl EarlyEstimate {
    /// The estimate for a payer that costs `actual`. `None` if it would free nothing of the unit that is lacking.
    pub(super) fn new(running: &RunningOperation, actual: Amounts, lacking: Unit) -> Option<EarlyEstimate> {
        // Slots always return. In any other unit that the estimate leaves out, the whole hold would become usage.
        if lacking != Unit::Slots && actual.get(lacking).is_none() {
            return None;
        }
        Some(EarlyEstimate { ids: (running.id(), running.name().parse().ok()?), actual })
    }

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

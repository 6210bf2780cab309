//! Handles an operation that the program ends without knowing its usage. The reserved amounts stay held. The reconciler
//! then waits for the operation's receipt.

use holdfast_proto::ledger::command::ReportUnknown;
use holdfast_proto::ledger::ids::OperationId;
use tokio::time::timeout;

use super::background::is_forgotten;
use super::record::Record;
use super::{Operations, RunningOperation};
use crate::admission::engine::limits::SETTLE_TIMEOUT;
use crate::core::{OperationEnd, Reconciled};
use crate::usage::Details;
use crate::{Command, Decided, Done, ReservationId};

impl Operations {
    /// Tells the ledger that the usage is unknown, and leaves the operation to the reconciler.
    pub(crate) async fn end_as_unknown(&self, mut running: Box<RunningOperation>, details: Details) {
        running.entry.record.details = details;
        running.entry.record.waits_for_receipt = true;
        let Ok(operation) = running.name().parse::<OperationId>() else { return };
        let report = Command::ReportUnknown(ReportUnknown::new(running.id(), operation));
        // If this fails, the ledger still marks the usage as unknown when the usage deadline passes.
        drop(timeout(SETTLE_TIMEOUT, self.client.submit_brief(report)).await);
    }

    /// Asks for the receipt of such an operation, and writes it into the operation's record. Without a receipt, the
    /// error tells the reconciler whether to try again.
    pub(super) async fn take_receipt(
        &self,
        id: ReservationId,
        record: &mut Record,
    ) -> Result<(), Reconciled> {
        if let Some(used) = self.receipts.receipt(&record.operation).await {
            record.ended = Some(OperationEnd::used(used).into());
            record.waits_for_receipt = false;
            return self.journal.put(id, record).await.map_err(|_| Reconciled::Later);
        }
        // Stop waiting if the ledger has forgotten the reservation, or if it has ended and no late receipt can correct
        // it. `Done::Receipt` is another kind of receipt: the ledger's state of the reservation.
        let is_over = match self.client.get(id).await {
            Ok(Decided { done: Done::Receipt(receipt), .. }) => {
                !receipt.state.is_open() && !self.receipts.comes_late()
            }
            Ok(_) => true,
            Err(error) => is_forgotten(&error),
        };
        Err(if is_over { Reconciled::Over } else { Reconciled::Unknown })
    }
}

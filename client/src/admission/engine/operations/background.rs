//! Background operations: requests on which a provider keeps working after it has sent its response. Such an operation
//! continues over a restart of the gateway, and another gateway may settle it too.
//!
//! After a restart, the operations from the journal are in `Operations::left`. The reconciler ends those that nobody
//! resumes.

use std::sync::Arc;

use holdfast_proto::ledger::command::{Correct, Settle};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::usage::is;

use super::record::Record;
use super::{JournalEntry, Operations, RunningOperation};
use crate::admission::engine::journal::JournalError;
use crate::admission::engine::limits::RECONCILE_INTERVAL;
use crate::admission::engine::reports::find_first_row;
use crate::core::{Operation, OperationEnd};
use crate::usage::Details;
use crate::{CallError, Command, Decided, Done, ErrorReason, ReservationId, TenantId};

impl RunningOperation {
    /// The operation id that its reservation was started with.
    pub fn name(&self) -> &str {
        &self.entry.record.operation
    }

    /// Call this when the gateway stops. An operation without an end stays in the journal for the next start.
    pub fn suspend(mut self: Box<Self>) {
        self.entry.is_over = self.entry.record.ended.is_none();
    }
}

impl Operations {
    /// Records in the journal that the provider keeps working after its answer. `record`: the data needed to resume the operation
    /// after a restart.
    pub async fn mark_as_background(
        &self,
        running: &mut RunningOperation,
        record: Vec<u8>,
    ) -> Result<(), JournalError> {
        let entry = &mut running.entry;
        entry.record.background = Some(record);
        self.journal.put(entry.id, &entry.record).await
    }

    /// The operations of an earlier start on which a provider may still work, with what [`Operations::mark_as_background`] has noted.
    pub fn list_background(&self) -> Vec<(ReservationId, Vec<u8>)> {
        let left = self.left.lock();
        let background = |(id, record): &(ReservationId, Record)| Some((*id, record.background.clone()?));
        left.iter().filter_map(background).collect()
    }

    /// Resumes a running operation from before a restart. The reconciler then does not end this operation.
    pub fn resume(&self, id: ReservationId, usage_deadline_ms: u64) -> Option<Box<RunningOperation>> {
        let mut left = self.left.lock();
        let index = left.iter().position(|(other, _)| *other == id)?;
        let name = left[index].1.operation.parse::<OperationId>().ok()?;
        let (id, record) = left.swap_remove(index);
        // The ledger knows its start, or learns it from the reconciler.
        let (operation, _) = Operation::begin(id, name);
        let entry = JournalEntry { id, record, is_over: false, left: Arc::clone(&self.left) };
        Some(Box::new(RunningOperation { operation, usage_deadline_ms, entry }))
    }

    /// Whether the usage of a reservation is final: it has ended with exact usage, or its estimate was corrected. False
    /// if the ledger does not answer. `None`: the ledger does not have the reservation.
    pub async fn is_final(&self, id: ReservationId) -> Option<bool> {
        match self.client.with_fast_failure().get(id).await {
            Ok(Decided { done: Done::Receipt(receipt), .. }) => {
                let estimate = receipt.extras.as_ref().and_then(|extras| extras.estimate);
                Some(
                    !receipt.state.is_open() && estimate.is_none_or(|estimate| estimate.correction.is_some()),
                )
            }
            Ok(_) => Some(true),
            Err(error) => (!is_forgotten(&error)).then_some(false),
        }
    }

    /// Finds out why the ledger does not have a reservation. True: it was lost in a restore from a backup. False: it
    /// has ended long ago, since the usage record has a row with its id or with the provider's id. Also false if the
    /// record cannot tell. `None`: the ledger does not answer.
    pub async fn is_lost(&self, id: ReservationId, tenant: &TenantId, provider_id: &str) -> Option<bool> {
        for filter in [is("id", [id.to_string()]), is("provider_id", [provider_id])] {
            match find_first_row(&self.client, tenant, id.time_ms(), filter).await {
                Ok(None) => {}
                Ok(Some(_)) => return Some(false),
                Err(CallError::Unavailable(_) | CallError::Unknown(_)) => return None,
                Err(error) => {
                    tracing::warn!(%id, provider_id, %error, "the usage record cannot tell whether this work was booked");
                    return Some(false);
                }
            }
        }
        Some(true)
    }

    /// Writes the end of an operation to the journal. After a crash, the reconciler settles with it.
    pub async fn note_end(&self, running: &mut RunningOperation, end: OperationEnd, details: &Details) {
        let JournalEntry { id, record, .. } = &mut running.entry;
        record.ended = Some(end.into());
        record.details = details.clone();
        if let Err(error) = self.journal.put(*id, record).await {
            tracing::error!(%id, %error, "the end of this operation cannot be written to the journal");
        }
    }

    /// Settles an operation that another gateway may have settled already. Returns when the ledger has decided.
    /// `corrects`: the usage was read at the provider, so it replaces an estimate.
    pub async fn settle_shared(
        &self,
        (id, operation): (ReservationId, OperationId),
        OperationEnd { actual, estimated }: OperationEnd,
        details: &Details,
        corrects: bool,
    ) -> SharedEnd {
        let submit_until_decided = async |command: Command| loop {
            match self
                .client
                .submit(self.complete(command.clone(), details, None))
                .await
                .map_err(CallError::without_access)
            {
                Err(CallError::Unavailable(_) | CallError::Unknown(_)) => {
                    tokio::time::sleep(RECONCILE_INTERVAL).await;
                }
                decided => break decided,
            }
        };
        let settle = Settle { estimated, ..Settle::new(id, operation.clone(), actual) };
        match submit_until_decided(Command::Settle(settle)).await {
            // The reservation ended at the revision of this answer, so this settlement was the first.
            Ok(Decided { done: Done::Receipt(receipt), revision, .. })
                if receipt.ended_revision == Some(revision) =>
            {
                SharedEnd::First
            }
            // The reservation was already settled differently.
            Err(error) if error.reason() == Some(ErrorReason::Conflict) => {
                if corrects
                    && let Err(error) =
                        submit_until_decided(Command::Correct(Correct::new(id, operation, actual))).await
                {
                    tracing::warn!(%id, %error, "the ledger keeps another end of this operation");
                }
                SharedEnd::Later
            }
            Err(error) if is_forgotten(&error) => SharedEnd::Forgotten,
            Err(error) => {
                tracing::warn!(%id, %error, "the ledger refuses the end of this operation");
                SharedEnd::Refused
            }
            Ok(_) => SharedEnd::Later,
        }
    }

    /// Removes an operation from the journal, since the ledger has its end or another gateway follows it.
    pub async fn stop_tracking(&self, mut running: Box<RunningOperation>) {
        if !running.entry.record.ended.is_some_and(|ended| self.awaits_receipt(&ended.into())) {
            self.remove_entry(&mut running.entry).await;
        }
    }
}

/// What the ledger says to a settlement that several gateways may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedEnd {
    /// This settlement has ended the reservation.
    First,
    /// The reservation had ended before.
    Later,
    /// The ledger does not have the reservation.
    Forgotten,
    /// The reservation is still open.
    Refused,
}

pub(super) fn is_forgotten(error: &CallError) -> bool {
    matches!(error.reason(), Some(ErrorReason::NotFound | ErrorReason::IdTooOld))
}

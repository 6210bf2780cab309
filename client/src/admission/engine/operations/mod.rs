//! Tracks the operations of a gateway. Each one is written to the journal on disk before it starts, so that it ends
//! exactly once, even if the gateway crashes.
//!
//! 1. `begin` writes the operation to the journal and starts the reservation in the ledger. For a request that need not wait,
//!    `announce` writes the operation before the reserve, and the reserve also starts it.
//! 2. `end` writes the usage to the journal and settles in the ledger. If the ledger does not confirm this in time, the journal
//!    keeps it.
//! 3. The reconciler ends operations that no task works on any more. After a crash, these are all operations in the journal.

mod announced;
mod background;
mod book;
mod reconcile;
mod record;
mod records;
mod spare;
mod unknown;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::LowerHold;
use holdfast_proto::ledger::command::Renew;
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::v1::QuotaLine;
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;

use crate::core::{Operation, OperationEnd, OperationStep};
use crate::usage::Details;
use crate::{Amounts, CallError, Client, Command, Reservation};

pub use announced::AnnouncedOperation;
pub use background::SharedEnd;

use record::{Record, StoredEnd};
use records::OperationRecords;
use spare::SpareOperations;

use crate::admission::engine::journal::{Entry, Journal, JournalError};
use crate::admission::engine::limits::{END_DEADLINE, RENEWALS_PER_DEADLINE, SETTLE_TIMEOUT};
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::receipts::OperationReceipts;
use crate::admission::engine::reports::Reports;
use crate::admission::engine::settings::AdmissionSettings;

/// An operation that runs on a started reservation.
pub struct RunningOperation {
    operation: Operation,
    /// Without a renewal for this long, the ledger counts the usage as unknown, ms.
    usage_deadline_ms: u64,
    entry: JournalEntry,
}

impl RunningOperation {
    /// The id of its reservation.
    pub fn id(&self) -> ReservationId {
        self.operation.id()
    }

    /// Without a renewal for this long, the ledger counts the usage as unknown, ms.
    pub fn usage_deadline_ms(&self) -> u64 {
        self.usage_deadline_ms
    }

    /// Sets the amount that its settlement books on rates.
    pub(crate) fn set_rate_tokens(&mut self, rate_tokens: Option<u64>) {
        self.entry.record.rate_tokens = rate_tokens;
    }

    /// `step`: the step after the answer to its start.
    fn check_started(self: Box<Self>, step: OperationStep) -> Result<Box<Self>, OperationStartError> {
        match step {
            OperationStep::NotStarted { error, out_of_reach: true } => {
                Err(OperationStartError::OutOfReach(error))
            }
            OperationStep::NotStarted { error, .. } => Err(OperationStartError::Refused(error)),
            _ => Ok(self),
        }
    }
}

/// Why an operation must not begin.
#[derive(Debug)]
pub enum OperationStartError {
    /// The journal cannot be written. The gateway is about to stop.
    Journal(JournalError),
    /// The ledger refused the start, for example because the hold has expired.
    Refused(CallError),
    /// The ledger did not confirm the start.
    OutOfReach(CallError),
}

/// Every operation of this gateway.
pub struct Operations {
    /// The client for start calls. Callers wait for these calls, so this client has its own deadline.
    starts: Client,
    /// For all other calls.
    client: Client,
    default_details: Details,
    journal: OperationRecords,
    left: Arc<UnattendedOperations>,
    /// The number of tasks that end announced operations which did not run.
    giving_up: AtomicUsize,
    /// Operations that are written to the journal in advance, so that the next requests need not wait for the disk.
    spares: SpareOperations,
    reports: Arc<Reports>,
    /// An outside source for usage that the gateway could not measure. Its answer is called a receipt.
    receipts: Arc<dyn OperationReceipts>,
    tasks: TaskTracker,
    metrics: Arc<AdmissionMetrics>,
}

/// Operations in the journal that no task works on. The reconciler takes them.
type UnattendedOperations = Mutex<Vec<(ReservationId, Record)>>;

/// An operation in the journal that a task works on. If the task ends before the operation is over, the reconciler takes it.
struct JournalEntry {
    id: ReservationId,
    /// The record that the journal has, or that is being written.
    record: Record,
    /// If false, dropping this value hands the operation to the reconciler through `left`.
    is_over: bool,
    left: Arc<UnattendedOperations>,
}

impl JournalEntry {
    /// Moves the operation into a new value. Dropping the old value then does nothing.
    fn take(&mut self) -> JournalEntry {
        let record = std::mem::take(&mut self.record);
        let is_over = std::mem::replace(&mut self.is_over, true);
        JournalEntry { id: self.id, record, is_over, left: Arc::clone(&self.left) }
    }
}

impl Drop for JournalEntry {
    fn drop(&mut self) {
        if !self.is_over {
            let record = std::mem::take(&mut self.record);
            self.left.lock().push((self.id, record));
        }
    }
}

impl Operations {
    /// `entries` are what an earlier incarnation left in the journal; the reconciler ends these operations.
    pub fn new(
        journal: Arc<Journal>,
        entries: &[Entry],
        client: &Client,
        settings: &AdmissionSettings,
        reports: Arc<Reports>,
        tasks: TaskTracker,
        metrics: Arc<AdmissionMetrics>,
    ) -> Arc<Self> {
        let left = records::recover_operations(entries);
        metrics.journal_operations.set(left.len() as i64);
        Arc::new(Operations {
            default_details: crate::usage::details(crate::v1::UsageDetails {
                gateway: settings.name.clone(),
                ..Default::default()
            }),
            starts: client
                .with_deadline(Duration::from_millis(settings.breaker.deadline_ms))
                .with_fast_failure(),
            client: client.with_deadline(END_DEADLINE).with_quotas(),
            journal: OperationRecords(journal),
            left: Arc::new(Mutex::new(left)),
            giving_up: AtomicUsize::new(0),
            spares: SpareOperations::default(),
            receipts: Arc::clone(&settings.receipts),
            reports,
            tasks,
            metrics,
        })
    }

    /// Writes the operation to the journal and starts its reservation. The operation may run only if this succeeds.
    pub async fn begin(
        &self,
        reservation: Reservation,
        name: OperationId,
        usage_deadline_ms: u64,
    ) -> Result<Box<RunningOperation>, OperationStartError> {
        let record = Record::new(&name, None);
        let entry = self.track(reservation.id(), record);
        let (operation, step) = Operation::begin(reservation.id(), name);
        let mut running = Box::new(RunningOperation { operation, usage_deadline_ms, entry });
        let driven = self.drive(&mut running, step).await;
        let (step, _) = driven.map_err(OperationStartError::Journal)?;
        // From here on the journal ensures that the reservation ends, so dropping it must not release it.
        reservation.detach();
        running.check_started(step)
    }

    /// Writes the end of an operation to the journal and settles it in the ledger. Returns the new quota rows once the ledger
    /// has confirmed it. If this takes longer than [`SETTLE_TIMEOUT`], returns `None` and continues in the background. If the
    /// future is dropped, the reconciler settles.
    pub async fn end(
        self: &Arc<Self>,
        mut running: Box<RunningOperation>,
        end: OperationEnd,
        details: Details,
    ) -> Option<Vec<QuotaLine>> {
        running.entry.record.details = details;
        let operations = Arc::clone(self);
        let mut ending = Box::pin(async move { operations.write_and_settle(running, end).await });
        let ended = tokio::time::timeout(SETTLE_TIMEOUT, &mut ending).await;
        ended.map_err(|_| self.tasks.spawn(ending)).ok()?
    }

    /// Writes an estimate as the end of an operation that goes on running. The reconciler books it after a crash. Otherwise the real
    /// end replaces it.
    pub(crate) async fn write_provisional_end(
        &self,
        running: &RunningOperation,
        amounts: Amounts,
        details: Details,
    ) {
        let ended = Some(OperationEnd::guessed(amounts).into());
        let record = Record { ended, details, ..running.entry.record.clone() };
        // If the journal fails, the gateway stops.
        let _ = self.journal.put(running.id(), &record).await;
    }

    /// Renews the usage deadline of a running operation until the future is dropped.
    pub async fn renew(&self, id: ReservationId, deadline_ms: u64) -> ! {
        let pause = Duration::from_millis(deadline_ms) / RENEWALS_PER_DEADLINE;
        loop {
            tokio::time::sleep(pause).await;
            Box::pin(self.renew_now(id, deadline_ms)).await;
        }
    }

    /// Renews the usage deadline of a running operation.
    pub async fn renew_now(&self, id: ReservationId, deadline_ms: u64) {
        let renew = Command::Renew(Renew::new(id, deadline_ms));
        if let Err(error) = self.client.submit_brief(renew).await {
            tracing::warn!(%id, %error, "a running operation could not be renewed");
        }
    }

    /// Lowers the hold of a running operation. Returns whether the ledger has confirmed that.
    pub(crate) async fn lower_hold(
        &self,
        running: &RunningOperation,
        amounts: Amounts,
        on_budgets: Amounts,
    ) -> bool {
        let id = running.id();
        let Ok(operation) = running.name().parse() else { return false };
        let lowered =
            self.starts.lower_hold(&LowerHold { id, operation, amounts, on_budgets, caller: None }).await;
        lowered.inspect_err(|error| tracing::debug!(%id, %error, "a hold could not be lowered")).is_ok()
    }

    fn track(&self, id: ReservationId, record: Record) -> JournalEntry {
        self.metrics.journal_operations.inc();
        JournalEntry { id, record, is_over: false, left: Arc::clone(&self.left) }
    }

    /// The details for the end of an operation. If nothing is known, as after the gateway was killed, they have only its name.
    fn details_or_default(&self, details: &Details) -> Details {
        if details.is_empty() { &self.default_details } else { details }.clone()
    }

    /// Adds to a settlement or a correction what is known beside its usage.
    fn complete(&self, mut command: Command, details: &Details, rate_tokens: Option<u64>) -> Command {
        command.set_details(self.details_or_default(details));
        if let Command::Settle(settle) = &mut command {
            settle.rate_tokens = rate_tokens;
        }
        command
    }

    /// Executes the steps of the `Operation` state machine that write to the journal or call the ledger. Returns the
    /// first step of another kind, with the quota rows of the settlement, if there was one.
    async fn drive(
        &self,
        RunningOperation { operation, entry, .. }: &mut RunningOperation,
        mut step: OperationStep,
    ) -> Result<(OperationStep, Vec<QuotaLine>), JournalError> {
        let mut quota = Vec::new();
        loop {
            step = match step {
                OperationStep::Write(end) => {
                    entry.record.ended = end.map(StoredEnd::from);
                    self.journal.put(entry.id, &entry.record).await?;
                    operation.written()
                }
                OperationStep::Submit(start) => operation.on_answer(self.starts.submit_brief(*start).await),
                OperationStep::WriteAndSubmit(end, settle) => {
                    entry.record.ended = Some(StoredEnd::from(end));
                    let written = self.journal.begin_put(entry.id, &entry.record).await;
                    // The disk is usually faster than the ledger. In this order, the task wakes only once.
                    let settle = self.complete(*settle, &entry.record.details, entry.record.rate_tokens);
                    let mut answer = self.client.submit_brief(settle).await;
                    written?.wait().await?;
                    if let Ok(brief) = &mut answer {
                        quota = std::mem::take(&mut brief.quota);
                    }
                    operation.on_answer(answer)
                }
                step => return Ok((step, quota)),
            };
        }
    }

    /// Removes an operation from the journal, once the ledger knows its end.
    async fn remove_entry(&self, entry: &mut JournalEntry) {
        entry.is_over = true;
        self.forget(entry.id).await;
    }

    async fn forget(&self, id: ReservationId) {
        self.journal.forget(id).await;
        self.metrics.journal_operations.dec();
    }

    /// Whether the journal must keep an estimated settlement, because a receipt may still correct it.
    fn awaits_receipt(&self, end: &OperationEnd) -> bool {
        end.estimated && self.receipts.comes_late()
    }

    async fn write_and_settle(
        &self,
        mut running: Box<RunningOperation>,
        end: OperationEnd,
    ) -> Option<Vec<QuotaLine>> {
        let id = running.id();
        let step = running.operation.end(end);
        match self.drive(&mut running, step).await {
            Ok((OperationStep::Settled, quota)) => {
                if !self.awaits_receipt(&end) {
                    self.remove_entry(&mut running.entry).await;
                }
                return Some(quota);
            }
            Ok((OperationStep::NotSettled(error), _)) => {
                tracing::info!(%id, %error, "the ledger has not confirmed this settlement yet; the gateway repeats it until it has");
            }
            Ok(_) => {}
            Err(error) => {
                tracing::error!(%id, %error, "the end of this operation cannot be written to the journal")
            }
        }
        None
    }
}

//! Ends an operation whose gateway crashed, or whose end the ledger did not confirm in time. Only its journal record is left.
//!
//! This state machine does no I/O: its driver executes each step and passes in the result.
//!
//! If the record says how the operation ended, the ledger gets exactly this end, as often as necessary. Otherwise the
//! gateway asks an outside source, such as the provider, for a receipt with the exact usage. Without a receipt it
//! settles the operation by an estimate.

use holdfast_proto::convert::answers::Decided;
use holdfast_proto::ledger::answer::State;
use holdfast_proto::ledger::command::{Correct, Release, Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::limits::ID_WINDOW_MS;
use holdfast_proto::ledger::{Amounts, ReservationId};
use holdfast_proto::{ErrorReason, Failure};

use super::OperationEnd;
use crate::Command;
use crate::error::CallError;

/// Brings one operation to an end that the ledger confirms.
#[derive(Clone, Debug)]
pub struct Reconcile {
    id: ReservationId,
    operation: OperationId,
    ended: Option<OperationEnd>,
    /// Whether a later receipt corrects an estimate.
    corrects: bool,
    stage: Stage,
}

/// The step whose result the state machine waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Start,
    Settle,
    Release,
    Correct,
    /// Asks for the receipt of an operation that was running when its gateway crashed.
    FirstReceipt,
    /// Asks for the receipt, to correct a settlement by estimate.
    Correcting,
}

/// What the driver does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReconcileStep {
    /// Submit the command, then call [`Reconcile::on_answer`].
    Submit(Box<Command>),
    /// Ask for the receipt of the operation, then call [`Reconcile::on_receipt`].
    AskReceipt,
    /// Write this end to the journal, then call [`Reconcile::written`]. The ledger gets it only after that.
    Write(OperationEnd),
    /// The attempt is over.
    End(Reconciled),
}

/// The result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reconciled {
    /// The ledger has confirmed the end.
    Over,
    /// The ledger has recorded another end, which stays.
    OverOtherwise(Failure),
    /// The ledger did not answer. Try again.
    Later,
    /// Only a receipt can end the operation, and there is none yet.
    Unknown,
    /// The ledger refuses the end as invalid.
    Invalid(Failure),
}

impl Reconciled {
    /// Whether the operation needs no further attempts.
    pub fn is_over(&self) -> bool {
        matches!(self, Reconciled::Over | Reconciled::OverOtherwise(_))
    }
}

impl Reconcile {
    /// `ended`: how the operation ended, or `None` if it was running when its gateway crashed. `corrects`: whether to
    /// wait for a receipt that corrects an estimate.
    pub fn new(
        id: ReservationId,
        operation: OperationId,
        ended: Option<OperationEnd>,
        corrects: bool,
    ) -> Self {
        Reconcile { id, operation, ended, corrects, stage: Stage::FirstReceipt }
    }

    /// The first step of an attempt.
    pub fn begin(&mut self) -> ReconcileStep {
        match &self.ended {
            None => self.ask_for_receipt(Stage::FirstReceipt),
            // The ledger may not know yet that the operation was started. Repeating a start changes nothing. If the start is
            // refused, the answer to the settlement shows why.
            Some(ended) if ended.used_something() => {
                let id = self.id;
                let operation = self.operation.clone();
                self.submit(Stage::Start, Command::Start(Start::new(id, operation)))
            }
            Some(ended) => self.settle(*ended),
        }
    }

    /// The step after [`ReconcileStep::Write`].
    pub fn written(&mut self) -> ReconcileStep {
        self.ended.map_or(ReconcileStep::End(Reconciled::Later), |ended| self.settle(ended))
    }

    /// The step after [`ReconcileStep::AskReceipt`]. `None`: there is no receipt, or not yet.
    pub fn on_receipt(&mut self, actual: Option<Amounts>) -> ReconcileStep {
        match (self.stage, actual) {
            (Stage::Correcting, Some(actual)) => {
                let id = self.id;
                let operation = self.operation.clone();
                self.submit(Stage::Correct, Command::Correct(Correct::new(id, operation, actual)))
            }
            (Stage::Correcting, None) => ReconcileStep::End(Reconciled::Unknown),
            (_, actual) => {
                let ended = match actual {
                    Some(actual) => OperationEnd::used(actual),
                    None => OperationEnd::guessed(Amounts::NONE),
                };
                self.ended = Some(ended);
                ReconcileStep::Write(ended)
            }
        }
    }

    /// The step after [`ReconcileStep::Submit`].
    pub fn on_answer(&mut self, answer: Result<Decided, CallError>) -> ReconcileStep {
        let error = match answer.map_err(CallError::without_access) {
            Ok(_) if self.stage == Stage::Start => return self.written(),
            Ok(_) => {
                let is_guess = self.ended.is_some_and(|ended| ended.estimated);
                if self.stage == Stage::Settle && is_guess && self.corrects {
                    return self.ask_for_receipt(Stage::Correcting);
                }
                return ReconcileStep::End(Reconciled::Over);
            }
            Err(error) => error,
        };
        let failure = match error {
            CallError::Unavailable(_) | CallError::Unknown(_) => {
                return ReconcileStep::End(Reconciled::Later);
            }
            _ if self.stage == Stage::Start => return self.written(),
            CallError::Invalid(failure) | CallError::Rejected(failure) if self.stage == Stage::Correct => {
                return ReconcileStep::End(Reconciled::OverOtherwise(failure));
            }
            CallError::Invalid(failure) => return ReconcileStep::End(Reconciled::Invalid(failure)),
            CallError::Rejected(failure) => failure,
        };
        let state = failure.facts.state.filter(|_| failure.reason == ErrorReason::WrongState);
        let has_run = self.ended.is_some_and(|ended| ended.used_something());
        match (self.stage, state) {
            // The start never arrived, so the reservation is released.
            (Stage::Settle, Some(State::Reserved | State::Expiring)) => {
                self.submit(Stage::Release, Command::Release(Release::new(self.id)))
            }
            // A reserve that also starts the operation may still be on its way. The release closes the id.
            (Stage::Settle, _) if failure.reason == ErrorReason::NotFound && !has_run => {
                self.submit(Stage::Release, Command::Release(Release::new(self.id)))
            }
            (Stage::Release, _) if is_soon_valid(self.id, &failure) => ReconcileStep::End(Reconciled::Later),
            // The start arrived after all, so settle again.
            (Stage::Release, Some(State::Started | State::UsageUnknown)) => self.written(),
            (Stage::Release, _) => ReconcileStep::End(Reconciled::Over),
            // The reservation has already ended, or was forgotten after its end.
            _ if matches!(
                failure.reason,
                ErrorReason::WrongState | ErrorReason::NotFound | ErrorReason::IdTooOld
            ) =>
            {
                ReconcileStep::End(Reconciled::Over)
            }
            _ => ReconcileStep::End(Reconciled::OverOtherwise(failure)),
        }
    }

    fn ask_for_receipt(&mut self, stage: Stage) -> ReconcileStep {
        self.stage = stage;
        ReconcileStep::AskReceipt
    }

    fn settle(&mut self, OperationEnd { actual, estimated }: OperationEnd) -> ReconcileStep {
        let id = self.id;
        let operation = self.operation.clone();
        self.submit(
            Stage::Settle,
            Command::Settle(Settle { estimated, ..Settle::new(id, operation, actual) }),
        )
    }

    fn submit(&mut self, stage: Stage, command: Command) -> ReconcileStep {
        self.stage = stage;
        ReconcileStep::Submit(Box::new(command))
    }
}

/// Whether the ledger has refused an id as too far in the future, but may admit a delayed reserve with it.
fn is_soon_valid(id: ReservationId, failure: &Failure) -> bool {
    let latest_ms = failure.facts.metadata.get("latest_ms").and_then(|text| text.parse::<u64>().ok());
    latest_ms.is_some_and(|latest_ms| id.time_ms().saturating_sub(latest_ms) <= ID_WINDOW_MS)
}

#[cfg(test)]
#[path = "reconcile_tests.rs"]
mod tests;

//! A request of a gateway: what the answer to its reserve means, and the steps of its operation from start to settlement.
//!
//! The gateway writes the operation to its journal, starts the reservation in the ledger, runs the operation and settles it,
//! always in this order. If the ledger does not confirm the end, the journal keeps the operation and
//! [`Reconcile`](super::Reconcile) ends it. While the ledger does not answer, the plan may allow a request to run on an emergency
//! shard or uncounted.

use holdfast_proto::ledger::answer::State;
use holdfast_proto::ledger::command::{Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::{Amounts, ReservationId, Unit};
use holdfast_proto::{ErrorReason, Failure};

use crate::Command;
use crate::error::CallError;

/// What the answer to a reserve means for a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked<T> {
    /// The reservation is held. The operation may be started.
    Held(T),
    /// A limit or a rule refused the request. Nothing is held.
    Refused(Failure),
    /// The request is invalid. Nothing is held.
    Invalid(Failure),
    /// The ledger answers but has no room for the request. Nothing is held.
    Busy(Failure),
    /// The ledger did not answer in time. The plan says whether the request may run without it.
    OutOfReach {
        /// A human-readable description of the problem.
        why: String,
        /// The id of a reservation that may be held and that nobody will use. The caller must release it.
        release: Option<ReservationId>,
    },
}

impl<T> From<Result<T, CallError>> for Asked<T> {
    fn from(answer: Result<T, CallError>) -> Asked<T> {
        match answer.map_err(CallError::without_access) {
            Ok(held) => Asked::Held(held),
            Err(CallError::Rejected(failure)) => Asked::Refused(failure),
            Err(CallError::Invalid(failure)) => Asked::Invalid(failure),
            Err(CallError::Unavailable(failure)) if failure.reason == ErrorReason::Overloaded => {
                Asked::Busy(failure)
            }
            Err(CallError::Unavailable(failure)) => {
                Asked::OutOfReach { why: failure.to_string(), release: None }
            }
            Err(CallError::Unknown(unknown)) => {
                let release = unknown.id();
                Asked::OutOfReach { why: unknown.why, release }
            }
        }
    }
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationEnd {
    /// The used amounts. For an estimate, only those that are known.
    pub actual: Amounts,
    /// True if the usage was not reported. The ledger then counts units that are not named as used in full.
    pub estimated: bool,
}

impl OperationEnd {
    /// The end of an operation whose usage is known. Leaves out slots, which always return.
    pub fn used(mut actual: Amounts) -> OperationEnd {
        actual.set(Unit::Slots, None);
        OperationEnd { actual, estimated: false }
    }

    /// The end of an operation whose usage was not reported. `known` contains the amounts that are known.
    pub fn guessed(known: Amounts) -> OperationEnd {
        OperationEnd { estimated: true, ..OperationEnd::used(known) }
    }

    /// The end of an operation that did not run.
    pub fn unused() -> OperationEnd {
        let zeros = [Unit::Requests, Unit::Tokens, Unit::Micros].map(|unit| (unit, 0));
        OperationEnd::used(zeros.into_iter().fold(Amounts::NONE, |used, (unit, zero)| used.with(unit, zero)))
    }

    /// Whether the operation certainly ran.
    pub fn used_something(&self) -> bool {
        !self.estimated && self.actual.iter().any(|(_, amount)| amount > 0)
    }
}

/// The operation of a reservation, from its start to its settlement.
#[derive(Clone, Debug)]
pub struct Operation {
    id: ReservationId,
    name: OperationId,
    stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// The operation is written to the journal before it starts.
    Beginning,
    Starting,
    Running,
    Settling(OperationEnd),
    /// The operation did not run, and this is written to the journal.
    Failing(CallError),
}

/// What the driver of an [`Operation`] does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationStep {
    /// Write to the journal: `None` if the operation is about to start, else how it ended. When the record is synced to disk,
    /// call [`Operation::written`].
    Write(Option<OperationEnd>),
    /// Submit the command, then call [`Operation::on_answer`].
    Submit(Box<Command>),
    /// Write to the journal and submit the command at the same time, then call [`Operation::on_answer`]. After a crash either of
    /// the two is enough.
    WriteAndSubmit(OperationEnd, Box<Command>),
    /// Run the operation, then call [`Operation::end`].
    Run,
    /// Do not run the operation. Its journal record says that it did not run. Give the record to [`Reconcile`](super::Reconcile).
    NotStarted {
        /// The reason.
        error: CallError,
        /// True if the ledger did not answer. The plan then says whether the request may run without it.
        out_of_reach: bool,
    },
    /// The ledger has confirmed the end. Remove the record from the journal, unless a receipt may still correct an estimate.
    Settled,
    /// The ledger has not confirmed the end. Give the record to [`Reconcile`](super::Reconcile).
    NotSettled(CallError),
}

impl Operation {
    /// Begins the operation of a held reservation.
    pub fn begin(id: ReservationId, name: OperationId) -> (Operation, OperationStep) {
        (Operation { id, name, stage: Stage::Beginning }, OperationStep::Write(None))
    }

    /// Begins an operation that was written to the journal before its reserve, which also asked for the start. `state`: the state
    /// in the answer to that reserve. If the outcome of the reserve is unknown, give the record to [`Reconcile`](super::Reconcile).
    pub fn reserved(id: ReservationId, name: OperationId, state: State) -> (Operation, OperationStep) {
        let (mut operation, _) = Operation::begin(id, name);
        let step = if state == State::Started { operation.on_answer(Ok(())) } else { operation.written() };
        (operation, step)
    }

    /// The id of the reservation.
    pub fn id(&self) -> ReservationId {
        self.id
    }

    /// What the journal has about the operation. `None`: no record yet. `Some(None)`: it has begun. Otherwise how it ended.
    pub fn journal(&self) -> Option<Option<OperationEnd>> {
        match &self.stage {
            Stage::Beginning => None,
            Stage::Starting | Stage::Running => Some(None),
            Stage::Settling(end) => Some(Some(*end)),
            Stage::Failing(_) => Some(Some(OperationEnd::unused())),
        }
    }

    /// The step after [`OperationStep::Write`].
    pub fn written(&mut self) -> OperationStep {
        match &self.stage {
            Stage::Failing(error) => {
                let out_of_reach = matches!(error, CallError::Unavailable(_) | CallError::Unknown(_));
                OperationStep::NotStarted { error: error.clone(), out_of_reach }
            }
            _ => {
                self.stage = Stage::Starting;
                let id = self.id;
                let operation = self.name.clone();
                OperationStep::Submit(Box::new(Command::Start(Start::new(id, operation))))
            }
        }
    }

    /// The step after the operation has ended.
    pub fn end(&mut self, end: OperationEnd) -> OperationStep {
        self.stage = Stage::Settling(end);
        let OperationEnd { actual, estimated } = end;
        let operation = self.name.clone();
        let settle = Settle { estimated, ..Settle::new(self.id, operation, actual) };
        OperationStep::WriteAndSubmit(end, Box::new(Command::Settle(settle)))
    }

    /// The step after the answer to a submitted command.
    pub fn on_answer<T>(&mut self, answer: Result<T, CallError>) -> OperationStep {
        match (&self.stage, answer) {
            (Stage::Settling(_), Ok(_)) => OperationStep::Settled,
            (Stage::Settling(_), Err(error)) => OperationStep::NotSettled(error),
            (_, Ok(_)) => {
                self.stage = Stage::Running;
                OperationStep::Run
            }
            // Without a confirmed start the operation does not run, even if the start took effect.
            (_, Err(error)) => {
                self.stage = Stage::Failing(error);
                OperationStep::Write(Some(OperationEnd::unused()))
            }
        }
    }
}

#[cfg(test)]
#[path = "operation_tests.rs"]
mod tests;

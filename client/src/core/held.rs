//! The state of a reservation that the program has to end, and the commands for it.

use holdfast_proto::FieldError;
use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::fast::{FastAnswer, FastDone};
use holdfast_proto::ledger::answer::{Receipt, State};
use holdfast_proto::ledger::command::{Correct, Release, Renew, ReportUnknown, Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::{Amounts, ReservationId};

use crate::Command;

/// A reservation as of its latest answer.
#[derive(Clone, Debug)]
pub struct Held {
    receipt: Receipt,
    revision: u64,
    operation: Option<OperationId>,
}

/// What a reservation needs when the program drops it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetGo {
    /// Nothing: the reservation has ended.
    Nothing,
    /// A release: the reservation was not started.
    Release,
    /// A settlement: the reservation may have been started, and only its operation knows the usage.
    Settlement,
}

impl Held {
    /// Takes the receipt of the admission and the revision of that answer.
    pub fn new(receipt: Receipt, revision: u64) -> Self {
        let operation = receipt.operation.clone();
        Held { receipt, revision, operation }
    }

    /// The id of the reservation.
    pub fn id(&self) -> ReservationId {
        self.receipt.id
    }

    /// The latest receipt.
    pub fn receipt(&self) -> &Receipt {
        &self.receipt
    }

    /// The revision of the book at the latest answer.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The command that starts the reservation and binds an operation. Remembers the operation before the answer: from here on
    /// the reservation may be started.
    pub fn start(&mut self, operation: OperationId) -> Command {
        self.operation = Some(operation.clone());
        Command::Start(Start::new(self.id(), operation))
    }

    /// The command that ends the reservation with what was used.
    pub fn settle(&self, actual: Amounts) -> Result<Command, FieldError> {
        self.make_settle_command(actual, false)
    }

    /// The command that ends the reservation with the units that are known, and the held amount of all others.
    pub fn settle_estimated(&self, known: Amounts) -> Result<Command, FieldError> {
        self.make_settle_command(known, true)
    }

    /// The command that corrects an estimated settlement.
    pub fn correct(&self, actual: Amounts) -> Result<Command, FieldError> {
        Ok(Command::Correct(Correct::new(self.id(), self.operation()?, actual)))
    }

    /// The command that reports the usage as unknown.
    pub fn report_unknown(&self) -> Result<Command, FieldError> {
        Ok(Command::ReportUnknown(ReportUnknown::new(self.id(), self.operation()?)))
    }

    /// The command that ends the reservation without any usage.
    pub fn release(&self) -> Command {
        Command::Release(Release::new(self.id()))
    }

    /// The command that sets the end of the hold, or the usage deadline, to `extend_ms` from now.
    pub fn renew(&self, extend_ms: u64) -> Command {
        Command::Renew(Renew::new(self.id(), extend_ms))
    }

    /// Records the answer to one of these commands.
    pub fn observe(&mut self, decided: Decided) {
        self.revision = decided.revision;
        match decided.done {
            Done::Receipt(receipt) => self.receipt = *receipt,
            // The ledger has forgotten the ended reservation and closed its id.
            Done::Tombstone(_) => self.receipt.state = State::Released,
        }
    }

    /// Records an answer that may lack the whole receipt. `named`: the operation in the command.
    pub(crate) fn observe_brief(&mut self, answer: FastAnswer, named: Option<OperationId>) {
        self.revision = answer.revision;
        match answer.done {
            FastDone::Receipt(receipt) => self.receipt = *receipt,
            FastDone::Changes(changes) => changes.apply(&mut self.receipt, named),
            FastDone::Tombstone => self.receipt.state = State::Released,
        }
    }

    /// What the reservation needs if the program drops it now.
    pub fn let_go(&self) -> LetGo {
        match (self.receipt.state.is_open(), &self.operation) {
            (false, _) => LetGo::Nothing,
            (true, None) => LetGo::Release,
            (true, Some(_)) => LetGo::Settlement,
        }
    }

    fn make_settle_command(&self, actual: Amounts, estimated: bool) -> Result<Command, FieldError> {
        Ok(Command::Settle(Settle { estimated, ..Settle::new(self.id(), self.operation()?, actual) }))
    }

    fn operation(&self) -> Result<OperationId, FieldError> {
        let missing = || FieldError::new("operation", "is missing: start the reservation first");
        self.operation.clone().ok_or_else(missing)
    }
}

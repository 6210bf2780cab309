//! A request of a gateway from its reserve to its end: reserve, start, then settle or release.
//!
//! This state machine does no I/O. Its driver sends the commands, pauses and passes in the time. The program reports
//! when its work starts and what it used. If the outcome of a call is unknown, the call is repeated with the same id
//! until the outcome is known.

use std::borrow::Cow;

use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::ledger::answer::State;
use holdfast_proto::ledger::command::{Release, Reserve};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::{Amounts, ReservationId};
use holdfast_proto::{ErrorReason, Failure, FieldError};

use super::{CommandCall, Held, Next, Reply};
use crate::Command;
use crate::error::CallError;
use crate::limits::BACKOFF_MAX_MS;

/// The stage of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The reserve is under way.
    Reserving,
    /// The reservation is held. The program starts or releases it.
    Held,
    /// The start is under way. The work must not begin yet.
    Starting,
    /// The work may run. The program settles it, or reports its usage as unknown.
    Running,
    /// A settlement or a report of unknown usage is under way.
    Ending,
    /// A release is under way.
    Releasing,
    /// The request is over.
    Over(End),
}

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The ledger refused the reserve. Nothing is held.
    Refused(Failure),
    /// The reserve certainly had no effect.
    Unavailable(Failure),
    /// The reserve or the start is invalid.
    Invalid(Failure),
    /// The reservation could not be started any more, so the work must not run.
    NotStarted(Failure),
    /// The reservation was released, or its id is closed.
    Released,
    /// The reservation was settled.
    Settled,
    /// The usage was reported as unknown. The receipt of the operation will end the reservation.
    Unknown,
    /// The reservation has ended, and the ledger has forgotten how. Most likely it ended as requested.
    Forgotten,
    /// The ledger refused to end the reservation, because it has already ended in another way.
    EndRefused(Failure),
}

/// What the driver does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifeStep {
    /// Send [`Life::outgoing`] to the presumed leader.
    Send,
    /// Pause, then call [`Life::resume`].
    Pause {
        /// The length of the pause.
        ms: u64,
    },
    /// Wait for the program. [`Life::stage`] says what it has to do.
    Idle,
}

/// One request from its reserve to its end.
#[derive(Clone, Debug)]
pub struct Life {
    id: ReservationId,
    stage: Stage,
    call: Option<CommandCall>,
    hold: Option<Held>,
    /// How long each call may take, ms.
    call_ms: u64,
    /// Since when the outcome of the call under way is unknown, ms.
    unknown_since_ms: Option<u64>,
}

impl Life {
    /// Begins with the reserve. Each call may take `call_ms`, at least 1.
    pub fn begin(reserve: Reserve, call_ms: u64, now_ms: u64) -> (Life, LifeStep) {
        let call_ms = call_ms.max(1);
        let id = reserve.id;
        let mut life =
            Life { id, stage: Stage::Reserving, call: None, hold: None, call_ms, unknown_since_ms: None };
        let step = life.begin_call(Command::Reserve(reserve), 0, now_ms);
        (life, step)
    }

    /// The id of the reserve. If an earlier reserve had the same idempotency key, the reservation has the id of that one: see
    /// [`Life::held`].
    pub fn id(&self) -> ReservationId {
        self.id
    }

    /// The stage.
    pub fn stage(&self) -> &Stage {
        &self.stage
    }

    /// The reservation as of the latest answer. `None` until it is admitted.
    pub fn held(&self) -> Option<&Held> {
        self.hold.as_ref()
    }

    /// Since when the outcome of the call under way has been unknown, ms.
    pub fn unknown_since_ms(&self) -> Option<u64> {
        self.unknown_since_ms
    }

    /// What [`LifeStep::Send`] sends.
    pub fn outgoing(&self) -> Option<Cow<'_, Command>> {
        self.call.as_ref().map(CommandCall::outgoing)
    }

    /// Starts the reservation and binds an operation. The work may begin when the stage is [`Stage::Running`].
    ///
    /// # Errors
    /// No reservation is held, or another call is under way.
    pub fn start(&mut self, operation: OperationId, now_ms: u64) -> Result<LifeStep, FieldError> {
        let hold = self.require_stage(Stage::Held)?;
        let command = hold.start(operation);
        Ok(self.enter_stage(Stage::Starting, command, now_ms))
    }

    /// Ends the reservation with the used amounts.
    ///
    /// # Errors
    /// The work does not run, or another call is under way.
    pub fn settle(&mut self, actual: Amounts, now_ms: u64) -> Result<LifeStep, FieldError> {
        let command = self.require_stage(Stage::Running)?.settle(actual)?;
        Ok(self.enter_stage(Stage::Ending, command, now_ms))
    }

    /// Reports the usage as unknown.
    ///
    /// # Errors
    /// The work does not run, or another call is under way.
    pub fn report_unknown(&mut self, now_ms: u64) -> Result<LifeStep, FieldError> {
        let command = self.require_stage(Stage::Running)?.report_unknown()?;
        Ok(self.enter_stage(Stage::Ending, command, now_ms))
    }

    /// Call this when the caller has hung up. Releases the reservation if it was not started, also if the reserve has no answer
    /// yet. Does nothing if the start is under way or the work runs, since only the operation knows what it used.
    pub fn abandon(&mut self, now_ms: u64) -> LifeStep {
        let release = match (&self.stage, &self.hold) {
            // The reservation may have another id, if an earlier reserve had the same idempotency key.
            (Stage::Held, Some(hold)) => hold.release(),
            (Stage::Reserving | Stage::Held, _) => Command::Release(Release::new(self.id)),
            _ => return LifeStep::Idle,
        };
        self.enter_stage(Stage::Releasing, release, now_ms)
    }

    /// The step after a pause.
    pub fn resume(&mut self, now_ms: u64) -> LifeStep {
        match self.call.as_mut().map(|call| call.resume(now_ms)) {
            Some(next) => self.handle_call_step(next, now_ms),
            None => LifeStep::Idle,
        }
    }

    /// The step after the reply to an attempt. `decided` is the payload of [`Reply::Done`].
    pub fn on_reply(&mut self, now_ms: u64, reply: Reply, decided: Option<Decided>, random: u64) -> LifeStep {
        match self.call.as_mut().map(|call| call.on_reply(now_ms, reply, decided, random)) {
            Some(next) => self.handle_call_step(next, now_ms),
            None => LifeStep::Idle,
        }
    }

    fn require_stage(&mut self, stage: Stage) -> Result<&mut Held, FieldError> {
        match &mut self.hold {
            Some(hold) if self.stage == stage => Ok(hold),
            _ => Err(FieldError::new("stage", format!("is {:?}", self.stage))),
        }
    }

    fn enter_stage(&mut self, stage: Stage, command: Command, now_ms: u64) -> LifeStep {
        self.stage = stage;
        self.unknown_since_ms = None;
        self.begin_call(command, 0, now_ms)
    }

    fn begin_call(&mut self, command: Command, attempts: u32, now_ms: u64) -> LifeStep {
        let mut call = CommandCall::new(command, now_ms.saturating_add(self.call_ms), attempts);
        let next = call.resume(now_ms);
        self.call = Some(call);
        self.handle_call_step(next, now_ms)
    }

    fn handle_call_step(&mut self, next: Next, now_ms: u64) -> LifeStep {
        match next {
            Next::Send => LifeStep::Send,
            Next::Pause { ms } => LifeStep::Pause { ms },
            Next::End(ended) => self.on_end(*ended, now_ms),
        }
    }

    fn on_end(&mut self, ended: Result<Decided, CallError>, now_ms: u64) -> LifeStep {
        let Some(call) = self.call.take() else { return LifeStep::Idle };
        let error = match ended {
            Ok(decided) => {
                self.unknown_since_ms = None;
                self.on_done(decided);
                return LifeStep::Idle;
            }
            Err(CallError::Unknown(unknown)) => {
                self.unknown_since_ms.get_or_insert(now_ms);
                let deadline_ms = now_ms.saturating_add(self.call_ms + BACKOFF_MAX_MS);
                self.call = Some(CommandCall::new(call.command().clone(), deadline_ms, unknown.attempts));
                // The call may have ended at once, for example if access was withdrawn. The pause prevents a busy loop.
                return LifeStep::Pause { ms: BACKOFF_MAX_MS };
            }
            // A start, an end or a release that certainly had no effect is repeated.
            Err(CallError::Unavailable(_)) if self.stage != Stage::Reserving => {
                return self.begin_call(call.command().clone(), 0, now_ms);
            }
            Err(error) => error,
        };
        self.unknown_since_ms = None;
        self.stage = Stage::Over(refusal_to_end(&self.stage, error));
        LifeStep::Idle
    }

    fn on_done(&mut self, decided: Decided) {
        self.stage = match (&self.stage, &decided.done) {
            (Stage::Reserving, Done::Receipt(receipt)) => state_to_stage(receipt.state),
            (Stage::Starting, Done::Receipt(_)) => Stage::Running,
            (Stage::Ending, Done::Receipt(receipt)) if receipt.state == State::UsageUnknown => {
                Stage::Over(End::Unknown)
            }
            (Stage::Ending, Done::Receipt(_)) => Stage::Over(End::Settled),
            _ => Stage::Over(End::Released),
        };
        match (&mut self.hold, decided) {
            (Some(hold), decided) => hold.observe(decided),
            (hold, Decided { revision, done: Done::Receipt(receipt), .. }) => {
                *hold = Some(Held::new(*receipt, revision));
            }
            _ => {}
        }
    }
}

/// How a request ends if a call is refused at this stage.
fn refusal_to_end(stage: &Stage, error: CallError) -> End {
    let failure = match error {
        CallError::Invalid(failure) => return End::Invalid(failure),
        CallError::Unavailable(failure) => return End::Unavailable(failure),
        CallError::Rejected(failure) => failure,
        CallError::Unknown(unknown) => Failure::new(ErrorReason::OutcomeUnknown, unknown.why),
    };
    match stage {
        Stage::Reserving => End::Refused(failure),
        Stage::Starting => End::NotStarted(failure),
        // The release was refused because the reservation has already ended.
        Stage::Releasing => End::Released,
        // The ledger forgets a started reservation only after its end.
        Stage::Ending if failure.reason == ErrorReason::NotFound => End::Forgotten,
        _ => End::EndRefused(failure),
    }
}

/// The stage after a reserve that found its reservation in this state. An earlier attempt may have ended long ago.
fn state_to_stage(state: State) -> Stage {
    match state {
        State::Reserved | State::Expiring => Stage::Held,
        State::Started | State::UsageUnknown => Stage::Running,
        State::Released | State::Expired => Stage::Over(End::Released),
        State::Settled | State::SettledWithDebt => Stage::Over(End::Settled),
    }
}

#[cfg(test)]
#[path = "life_tests.rs"]
mod tests;

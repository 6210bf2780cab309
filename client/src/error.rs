//! Errors of calls.

use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::answer::Rejection;
use holdfast_proto::{ErrorReason, Failure, FieldError};

use crate::Command;
use crate::core::Verdict;

/// Why a call failed. The variants differ in what may have happened in the ledger, so handle each one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The ledger refused: a limit, the reservation's state or access rules. Nothing was changed.
    #[error("rejected: {0}")]
    Rejected(Failure),
    /// The call is malformed. The failure names each wrong field and its problem. Nothing was changed.
    #[error("invalid: {0}")]
    Invalid(Failure),
    /// No member could execute the call in time. The call had no effect and will have none. If a certificate was refused, the
    /// reason is `UNAUTHENTICATED` or `WRONG_IDENTITY`: see [`Failure::of_tls`].
    #[error("unavailable, nothing was done: {0}")]
    Unavailable(Failure),
    /// The call may have been done, or may still be. Ask with [`Client::resolve`](crate::Client::resolve), or release the id.
    /// Never repeat the request under a new id.
    #[error("outcome unknown: {0}")]
    Unknown(Box<Unknown>),
}

impl CallError {
    /// The reason, as listed in docs/reference/errors.md; `None` if the outcome is unknown.
    pub fn reason(&self) -> Option<ErrorReason> {
        self.failure().map(|failure| failure.reason)
    }

    /// The failure with its facts; `None` if the outcome is unknown.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            CallError::Rejected(failure) | CallError::Invalid(failure) | CallError::Unavailable(failure) => {
                Some(failure)
            }
            CallError::Unknown(_) => None,
        }
    }

    /// Turns an access error into *unavailable*. The client's credential is missing, is invalid or lacks a role. Such an error
    /// says nothing about the reservation, and the same call may succeed with another credential. So a caller that has to end an
    /// operation must try again later.
    #[must_use]
    pub fn without_access(self) -> CallError {
        match self {
            CallError::Rejected(failure)
                if matches!(failure.reason, ErrorReason::Unauthenticated | ErrorReason::Denied)
                    && !failure.is_run_by_gateway() =>
            {
                CallError::Unavailable(failure)
            }
            other => other,
        }
    }

    /// Whether the ledger has not answered. A ledger that is only busy has.
    #[cfg(feature = "admission")]
    pub(crate) fn is_outage(&self) -> bool {
        match self {
            CallError::Unavailable(failure) => failure.reason != ErrorReason::Overloaded,
            CallError::Unknown(_) => true,
            CallError::Rejected(_) | CallError::Invalid(_) => false,
        }
    }

    /// The limit that refused, if one did.
    pub fn rejection(&self) -> Option<&Rejection> {
        self.failure().and_then(|failure| failure.facts.rejection.as_ref())
    }
}

impl From<FieldError> for CallError {
    fn from(error: FieldError) -> Self {
        CallError::Invalid(error.into())
    }
}

/// A call whose outcome is not known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Unknown {
    /// The command, to repeat it or to release its id. `None` for calls that are not about a reservation, such as a publish:
    /// read what the call would have changed.
    pub command: Option<Command>,
    /// How many attempts were made.
    pub attempts: u32,
    /// What happened to the last attempt.
    pub why: String,
}

impl Unknown {
    /// The id of the reservation that the command is about.
    pub fn id(&self) -> Option<ReservationId> {
        self.command.as_ref().and_then(Command::reservation)
    }
}

/// The error of a verdict; `None` if the call was done.
pub(crate) fn verdict_to_error(
    verdict: Verdict,
    command: Option<&Command>,
    attempts: u32,
) -> Option<CallError> {
    match verdict {
        Verdict::Done => None,
        Verdict::Rejected(failure) => Some(CallError::Rejected(failure)),
        Verdict::Invalid(failure) => Some(CallError::Invalid(failure)),
        Verdict::Unavailable(failure) => Some(CallError::Unavailable(failure)),
        Verdict::Unknown(why) => {
            let unknown = Unknown { command: command.cloned(), attempts, why };
            Some(CallError::Unknown(Box::new(unknown)))
        }
    }
}

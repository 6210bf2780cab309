//! Why a call of the admin API has failed.

use axum::http::StatusCode;
use axum::response::Response;
use holdfast_client::{CallError, ErrorReason, FieldError};
use serde_json::{Map, Value};

use crate::answer::ErrorAnswer;
use crate::api::quota::convert_call_error;

pub(super) type Answer<T = Response> = Result<T, Problem>;

/// An error answer that `?` makes from the errors of the ledger, and from a text that says what is wrong with a request.
#[derive(Debug)]
pub(super) struct Problem(ErrorAnswer);

impl Problem {
    /// The failure of a change that has an id. With that id, a repeated request cannot book twice. `is_of_key`: the
    /// caller has named no id, so only its idempotency key can be in use.
    pub(super) fn from_repeatable_change(error: CallError, id: impl ToString, is_of_key: bool) -> Problem {
        match error {
            _ if is_of_key && error.failure().is_some_and(holdfast_client::Failure::is_reused_id) => {
                Problem(ErrorAnswer::key_conflict()).with("reason", ErrorReason::Conflict.as_str())
            }
            CallError::Unknown(_) => Problem::from(error).with("id", id.to_string()),
            _ => error.into(),
        }
    }

    pub(super) fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Problem {
        Problem(ErrorAnswer::new(status, code, detail))
    }

    pub(super) fn not_found(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, "not_found", detail)
    }

    /// Adds a member to the document.
    pub(super) fn with(self, name: &str, value: impl Into<Value>) -> Problem {
        Problem(self.0.with_members(Map::from_iter([(name.to_owned(), value.into())])))
    }
}

impl From<Problem> for ErrorAnswer {
    fn from(problem: Problem) -> Self {
        problem.0
    }
}

impl From<ErrorAnswer> for Problem {
    fn from(answer: ErrorAnswer) -> Self {
        Problem(answer)
    }
}

impl From<String> for Problem {
    fn from(detail: String) -> Self {
        detail.as_str().into()
    }
}

impl From<&str> for Problem {
    fn from(detail: &str) -> Self {
        Problem(ErrorAnswer::invalid(detail))
    }
}

impl From<FieldError> for Problem {
    fn from(error: FieldError) -> Self {
        error.to_string().into()
    }
}

/// For calls with the caller's credential. `reason` is that of docs/reference/errors.md.
impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        let Some(failure) = error.failure() else { return Problem(convert_call_error(error)) };
        let (status, code) = match failure.reason {
            // The connection is the gateway's, so the caller must not be asked to sign in again.
            _ if failure.is_of_tls() => return Problem(convert_call_error(error)),
            ErrorReason::Unauthenticated => return Problem(ErrorAnswer::unauthenticated(&failure.message)),
            ErrorReason::Denied => (StatusCode::FORBIDDEN, "denied"),
            ErrorReason::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            ErrorReason::Destructive => (StatusCode::CONFLICT, "destructive"),
            ErrorReason::Unsupported => (StatusCode::NOT_IMPLEMENTED, "unsupported"),
            _ if matches!(error, CallError::Rejected(_)) => (StatusCode::CONFLICT, "refused"),
            _ => return Problem(convert_call_error(error)),
        };
        Problem::new(status, code, failure.message.clone()).with("reason", failure.reason.as_str())
    }
}

/// `None`: the ledger does not have it.
pub(super) fn allow_not_found<T>(answer: Result<T, CallError>) -> Result<Option<T>, CallError> {
    match answer {
        Err(error) if error.reason() == Some(ErrorReason::NotFound) => Ok(None),
        answer => answer.map(Some),
    }
}

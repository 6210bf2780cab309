//! Error responses for a request whose `Idempotency-Key` cannot be used, for example because another request has the
//! same key.

use axum::http::StatusCode;
use holdfast_client::admission::engine::Repetition;

use super::ErrorAnswer;

impl ErrorAnswer {
    /// The key was used before with another request.
    pub(crate) fn key_conflict() -> Self {
        let detail = "this Idempotency-Key was already used with another request; send a new key";
        ErrorAnswer::new(StatusCode::UNPROCESSABLE_ENTITY, "idempotency_key_reused", detail)
    }

    /// The same request is running, here or at another gateway.
    pub(crate) fn in_progress() -> Self {
        let detail = "a request with this Idempotency-Key is still running; try again later";
        ErrorAnswer::new(StatusCode::CONFLICT, "in_progress", detail).with_retry_after(1_000)
    }
}

impl From<Repetition> for ErrorAnswer {
    fn from(repetition: Repetition) -> Self {
        match repetition {
            Repetition::OtherRequest => ErrorAnswer::key_conflict(),
            Repetition::SameRequest { state, .. } if state.is_open() => ErrorAnswer::in_progress(),
            Repetition::SameRequest { id, .. } => {
                let done = id.map_or("already run".to_owned(), |id| format!("already charged as {id}"));
                let detail = format!(
                    "{done}, and this gateway has no answer to repeat; to run it again, send a new key"
                );
                ErrorAnswer::new(StatusCode::CONFLICT, "already_done", detail).without_retry()
            }
            Repetition::TooManyAttempts => {
                let detail = "requests with this Idempotency-Key have failed too often; send a new key";
                ErrorAnswer::new(StatusCode::CONFLICT, "idempotency_key_spent", detail).without_retry()
            }
        }
    }
}

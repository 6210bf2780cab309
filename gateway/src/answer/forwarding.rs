//! Errors that any step of a forwarded request may give.

use axum::http::StatusCode;

use super::ErrorAnswer;

impl ErrorAnswer {
    /// The answer if a task of the request has ended without a result.
    pub(crate) fn failed() -> ErrorAnswer {
        ErrorAnswer::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            "the gateway has failed to process the request",
        )
    }

    /// The answer if the gateway stops before the request has ended.
    pub(crate) fn stopping() -> ErrorAnswer {
        ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "gateway_stopping", "this gateway is stopping")
            .with_retry_after(1_000)
    }

    /// The answer if `cause` has kept the id of a batch or background response out of the ledger. A retry would cost twice.
    pub(crate) fn unstored_work(cause: &ErrorAnswer) -> ErrorAnswer {
        let detail = "the provider has begun this work, but the rate limiter could not store its id, so you cannot get the \
                      result; what has run is charged, and a new request is charged again";
        ErrorAnswer::new(cause.status(), cause.code(), detail).without_retry()
    }

    pub(crate) fn bad_upstream(what: &str) -> ErrorAnswer {
        ErrorAnswer::new(StatusCode::BAD_GATEWAY, "upstream_failed", format!("the upstream failed: {what}"))
    }

    pub(crate) fn too_large(what: &str, bytes_max: u64) -> ErrorAnswer {
        let detail = format!("{what} is too large: it has more than {bytes_max} bytes");
        ErrorAnswer::new(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large", detail)
    }
}

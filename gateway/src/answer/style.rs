//! The formats of errors.

use axum::http::StatusCode;
use holdfast_proto::ledger::Unit;

use crate::llm::Form;

/// The format of errors on a path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Style {
    /// OpenAI's error object.
    #[default]
    OpenAi,
    /// Anthropic's error object.
    Anthropic,
    /// RFC 9457.
    Problem,
    /// RFC 9457 with OpenAI's error object as the member `error`: for paths that any client may have asked for.
    Both,
}

impl Style {
    /// The format that the clients of a form read.
    pub(crate) fn of(form: Form) -> Style {
        match form {
            Form::Messages => Style::Anthropic,
            _ => Style::OpenAi,
        }
    }
}

/// Anthropic's type for an error. `unit`: that of the limit that refused.
pub(super) fn anthropic_type(status: StatusCode, code: &str, unit: Option<Unit>) -> &'static str {
    match status.as_u16() {
        401 => "authentication_error",
        402 => "billing_error",
        403 => "permission_error",
        404 => "not_found_error",
        408 | 504 => "timeout_error",
        413 => "request_too_large",
        429 if code == "insufficient_quota" && unit == Some(Unit::Micros) => "billing_error",
        429 => "rate_limit_error",
        503 if matches!(code, "upstream_busy" | "upstream_overloaded" | "gateway_busy") => "overloaded_error",
        500.. => "api_error",
        _ => "invalid_request_error",
    }
}

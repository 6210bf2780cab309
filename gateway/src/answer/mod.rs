//! What the gateway tells callers: errors in the format that they expect, and what is left of their quotas.

mod agents;
mod error;
mod forwarding;
mod headers;
mod keys;
mod models;
mod problem;
mod quota;
mod recent_errors;
pub(crate) mod request_id;
mod style;

use axum::http::HeaderName;

pub(crate) use agents::Agent;
pub use error::ErrorAnswer;
pub(crate) use error::{EXPIRED, FROZEN, UncountedRefusal};
pub(crate) use models::{check_model, refuse_key_as_model};
pub(crate) use problem::{Facts, Problem};
pub(crate) use quota::{RemainingQuota, wait_ms};
pub(crate) use recent_errors::{ErrorEntry, LateError, RecentErrors, RequestNotes};
pub(crate) use style::Style;

/// The header with the id of a request's reservation.
pub(crate) const RESERVATION: HeaderName = HeaderName::from_static("x-holdfast-reservation");

/// The header with the id that every response has.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-holdfast-request-id");

/// The maximum number of characters of a caller's text that a message shows.
const SHOWN_CHARS_MAX: usize = 200;

/// A path or another text of a caller, as a message shows it.
pub(crate) fn format_for_message(path: &str) -> String {
    let mut shown: String = path.chars().take(SHOWN_CHARS_MAX).collect();
    if shown.len() < path.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut() {
        assert_eq!(format_for_message(&"/é".repeat(1_000)).chars().count(), SHOWN_CHARS_MAX + 1);
    }
}

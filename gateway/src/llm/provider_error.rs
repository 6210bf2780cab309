//! Reads a provider's error, and finds the status that the provider would have given it before the headers.

use axum::http::StatusCode;
use serde_json::Value;

use super::account::{error_in, names_error};
use super::json::abridged;

/// Statuses, each with the beginnings of its codes in lower case. The first row that fits decides.
const STATUSES: [(u16, &[&str]); 5] = [
    (
        400,
        &[
            "invalid",
            "bad_request",
            "badrequest",
            "validation",
            "context_length",
            "content_filter",
            "content_policy",
            "request_too_large",
        ],
    ),
    (403, &["permission"]),
    (429, &["rate_limit", "too_many_requests", "resource_exhausted", "throttl", "slow_down"]),
    (503, &["overloaded", "server_is_overloaded", "service_unavailable", "unavailable", "no_capacity"]),
    (500, &["api_error", "server_error", "internal"]),
];

/// An error in a body or in an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProviderError {
    /// The body, or the data of the event.
    pub(crate) said: Vec<u8>,
    /// Its code, type and status, in lower case.
    codes: Vec<String>,
    /// In lower case.
    message: String,
}

impl ProviderError {
    /// Reads what is known to be an error.
    pub(crate) fn of(said: &[u8]) -> ProviderError {
        let document: Value = abridged(said).unwrap_or_default();
        let document = document.get(0).unwrap_or(&document);
        let error = error_in(document);
        let codes = [&error["code"], &error["type"], &error["status"], &document["error_type"]];
        let text =
            |code: &Value| code.as_str().map(str::to_lowercase).or_else(|| Some(code.as_u64()?.to_string()));
        ProviderError {
            said: said.to_vec(),
            codes: codes.into_iter().filter_map(text).filter(|code| code != "error").collect(),
            message: error.as_str().or(error["message"].as_str()).unwrap_or_default().to_lowercase(),
        }
    }

    /// The error in a body or in the data of an event, if it has one. Quick enough for every event.
    pub(super) fn find(said: &[u8]) -> Option<ProviderError> {
        let document: Value = names_error(said).then(|| abridged(said))??;
        let document = document.get(0).unwrap_or(&document);
        let is_error = match error_in(document) {
            error if std::ptr::eq(error, document) => error["type"] == "error" || error["object"] == "error",
            Value::Object(members) => !members.is_empty(),
            error => error.as_str().is_some_and(|text| !text.is_empty()),
        };
        is_error.then(|| ProviderError::of(said))
    }

    /// Whether a list has its status, one of its codes, or the beginning of its message.
    pub(crate) fn is_among(&self, list: &[String], status: StatusCode) -> bool {
        let mut entries = list.iter().map(|entry| entry.trim().to_lowercase());
        entries.any(|entry| {
            entry == status.as_str() || self.codes.contains(&entry) || self.message.starts_with(&entry)
        })
    }

    /// `None` if the gateway does not know this error, so that a caller may have caused it.
    pub(crate) fn status(&self) -> Option<StatusCode> {
        let number =
            self.codes.iter().filter_map(|code| code.parse().ok()).find(|code| (400..600).contains(code));
        // A message may repeat the caller's text, so it counts only if there is no code.
        let message = [self.message.replace(' ', "_")];
        let codes = if self.codes.is_empty() { &message[..] } else { &self.codes };
        let has = |word: &&str| codes.iter().any(|code| code.starts_with(word));
        let known = || STATUSES.iter().find(|(_, words)| words.iter().any(has)).map(|(status, _)| *status);
        StatusCode::from_u16(number.or_else(known)?).ok()
    }
}

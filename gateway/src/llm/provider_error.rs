//! Parses and classifies an error from a provider. An error may arrive after the provider has already sent the status
//! 200, for example in a stream. This file then finds the HTTP status that the error would normally have.

use axum::http::StatusCode;
use serde_json::Value;

use super::account::{error_in, names_error};
use super::json::parse_abridged;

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
            "request_too_large",
            "exceed_context",
            "data_residency",
            "image_",
            "empty_image",
            "unsupported_image",
            "failed_to_download",
        ],
    ),
    (403, &["permission"]),
    (429, &["rate_limit", "too_many_requests", "resource_exhausted", "throttl", "slow_down"]),
    (
        503,
        &[
            "overloaded",
            "server_overloaded",
            "server_is_overloaded",
            "flex_unavailable",
            "service_unavailable",
            "unavailable",
            "no_capacity",
        ],
    ),
    (500, &["api_error", "server_error", "internal", "vector_store_timeout"]),
];

/// Beginnings of the codes of a provider's safety systems.
const BLOCKS: [&str; 5] =
    ["content_filter", "content_policy", "bio_policy", "cyber_policy", "misalignment_policy"];

/// Parts of messages about a request that is too large, which come with a status that blames the provider: those of self-hosted
/// servers for an input beyond their batch or context, and OpenAI's for a request beyond the tokens of a whole minute.
const TOO_LARGE: [&str; 8] = [
    "context size has been exceeded",
    "exceed context window",
    "exceeds the context length",
    "maximum context length",
    "is too large to process",
    "exceeds the available context size",
    "larger than the max context size",
    "request too large for",
];

/// Beginnings of the codes that say the same.
const TOO_LARGE_CODES: [&str; 2] = ["exceed_context", "context_length_exceeded"];

/// LiteLLM says this with status 408 when it stops waiting for a provider, which works on. Other proxies answer 504.
const LITELLM_TIMEOUT: &str = "litellm.timeout";

/// The words before a wait in a message.
const BEFORE_WAIT: [&str; 3] = ["try again in ", "retry in ", "retry after "];

/// What an error means. `proxy/relay/failure.rs` says what follows from each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request is wrong, or a safety system has blocked it.
    Request,
    /// The request is too large for this upstream, whatever the status says.
    Size,
    /// This upstream does not allow the request.
    Forbidden,
    /// The provider's key is wrong, or its account cannot pay.
    Account,
    RateLimit,
    Server,
    /// A proxy on the way has given up, and the provider may still work on the request.
    Lost,
    /// It came with status 200, and the gateway does not know its code.
    Unknown,
}

impl Fault {
    /// What a status means by itself. 499 is nginx's, 520 and 524 are Cloudflare's, 598 and 599 those of other proxies.
    /// Bedrock reports a model's failure with 424.
    pub(crate) fn from_status(status: StatusCode) -> Fault {
        match status.as_u16() {
            499 | 504 | 520 | 524 | 598 | 599 => Fault::Lost,
            401 | 402 | 407 => Fault::Account,
            403 => Fault::Forbidden,
            429 => Fault::RateLimit,
            408 | 424 | 500.. => Fault::Server,
            _ => Fault::Request,
        }
    }
}

/// An error in a body or in an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProviderError {
    /// The body, or the data of the event.
    pub(crate) said: Vec<u8>,
    /// Its code, type and status, in lower case.
    codes: Vec<String>,
    /// In lower case.
    message: String,
    /// Google's `retryDelay`, such as `26s`.
    delay: Option<String>,
}

impl ProviderError {
    /// Reads what is known to be an error.
    pub(crate) fn parse(body: &[u8]) -> ProviderError {
        let document: Value = parse_abridged(body).unwrap_or_default();
        let document = document.get(0).unwrap_or(&document);
        let error = error_in(document);
        let codes = [&error["code"], &error["type"], &error["status"], &document["error_type"]];
        let text =
            |code: &Value| code.as_str().map(str::to_lowercase).or_else(|| Some(code.as_u64()?.to_string()));
        let mut details = error["details"].as_array().into_iter().flatten();
        ProviderError {
            said: body.to_vec(),
            codes: codes.into_iter().filter_map(text).filter(|code| code != "error").collect(),
            message: error.as_str().or(error["message"].as_str()).unwrap_or_default().to_lowercase(),
            delay: details.find_map(|detail| Some(detail["retryDelay"].as_str()?.to_owned())),
        }
    }

    /// The error in a body or in the data of an event, if it has one. Quick enough for every event.
    pub(super) fn find(body: &[u8]) -> Option<ProviderError> {
        let document: Value = names_error(body).then(|| parse_abridged(body))??;
        let document = document.get(0).unwrap_or(&document);
        let is_error = match error_in(document) {
            // There is no member `error`, so the document itself must say that it is one.
            error if std::ptr::eq(error, document) => error["type"] == "error" || error["object"] == "error",
            Value::Object(members) => !members.is_empty(),
            error => error.as_str().is_some_and(|text| !text.is_empty()),
        };
        is_error.then(|| ProviderError::parse(body))
    }

    /// Whether a list has its status, one of its codes, or the beginning of its message.
    pub(crate) fn is_among(&self, list: &[String], status: StatusCode) -> bool {
        let mut entries = list.iter().map(|entry| entry.trim().to_lowercase());
        entries.any(|entry| {
            entry == status.as_str() || self.codes.contains(&entry) || self.message.starts_with(&entry)
        })
    }

    /// What it means. `status`: its own, or that of its response.
    pub(crate) fn fault(&self, status: Option<StatusCode>) -> Fault {
        match status.map_or(Fault::Unknown, Fault::from_status) {
            Fault::Forbidden if self.is_block() => Fault::Request,
            _ if status == Some(StatusCode::REQUEST_TIMEOUT) && self.message.contains(LITELLM_TIMEOUT) => {
                Fault::Lost
            }
            Fault::RateLimit | Fault::Server if self.is_too_large() => Fault::Size,
            fault => fault,
        }
    }

    fn is_too_large(&self) -> bool {
        TOO_LARGE.iter().any(|words| self.message.contains(words))
            || self.codes.iter().any(|code| TOO_LARGE_CODES.iter().any(|start| code.starts_with(start)))
    }

    fn is_block(&self) -> bool {
        self.codes.iter().any(|code| BLOCKS.iter().any(|block| code.starts_with(block)))
    }

    /// The wait that it names, ms.
    pub(crate) fn wait_ms(&self) -> Option<u64> {
        let mut named = BEFORE_WAIT.iter().filter_map(|words| Some(self.message.split_once(words)?.1));
        self.delay.as_deref().and_then(duration_ms).or_else(|| named.find_map(duration_ms))
    }

    /// The HTTP status that this error would normally have. `None` if the gateway does not know the error; a caller may
    /// then have caused it.
    pub(crate) fn status(&self) -> Option<StatusCode> {
        let number =
            self.codes.iter().filter_map(|code| code.parse().ok()).find(|code| (400..600).contains(code));
        // A message may repeat the caller's text, so it counts only if there is no code.
        let message = [self.message.replace(' ', "_")];
        let codes = if self.codes.is_empty() { &message[..] } else { &self.codes };
        let has = |word: &&str| codes.iter().any(|code| code.starts_with(word));
        let known = || STATUSES.iter().find(|(_, words)| words.iter().any(has)).map(|(status, _)| *status);
        StatusCode::from_u16(number.or(self.is_block().then_some(400)).or_else(known)?).ok()
    }
}

/// The duration at the beginning of a text, such as `1m30.5s`, `120ms` or `45 seconds`.
fn duration_ms(mut text: &str) -> Option<u64> {
    let mut sum = None;
    loop {
        let rest = text.trim_start_matches(|char: char| char.is_ascii_digit() || char == '.');
        let number = text[..text.len() - rest.len()].parse::<f64>();
        let rest = rest.trim_start();
        text = rest.trim_start_matches(|char: char| char.is_ascii_alphabetic());
        let (number, unit_ms) = match (number, &rest[..rest.len() - text.len()]) {
            (Ok(number), "ms" | "milliseconds") => (number, 1.0),
            (Ok(number), "s" | "second" | "seconds") => (number, 1e3),
            (Ok(number), "m" | "minute" | "minutes") => (number, 60e3),
            (Ok(number), "h" | "hour" | "hours") => (number, 3_600e3),
            // A number that is too large becomes the largest one.
            _ => return sum.map(|sum: f64| sum.round() as u64),
        };
        sum = Some(sum.unwrap_or(0.0) + number * unit_ms);
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::json;

    use super::*;

    fn wait_ms(message: &str) -> Option<u64> {
        ProviderError::parse(json!({"error": {"message": message}}).to_string().as_bytes()).wait_ms()
    }

    #[test]
    fn a_wait_is_found_wherever_it_is_named() {
        for (message, wanted) in [
            ("Rate limit reached. Please try again in 45s. Visit the console.", Some(45_000)),
            ("Please retry after 7 seconds.", Some(7_000)),
            ("Please retry in 26.5s", Some(26_500)),
            ("Try again in a moment, or try again later.", None),
            ("try again in 1.2.3s", None),
            ("try again in 5 places", None),
        ] {
            assert_eq!(wait_ms(message), wanted, "{message}");
        }
        assert_eq!(
            ProviderError::parse(br#"[{"error":{"details":[{},{"retryDelay":"26s"}]}}]"#).wait_ms(),
            Some(26_000)
        );
    }

    #[test]
    fn any_written_wait_is_read_and_no_text_is_a_fault() {
        for seed in 0..2_000 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let [hours, minutes, ms] = [24, 60, 60_000].map(|most| random.random_range(0..most));
            let parts = ["", ". 5s", "é", ", or", "9", " ", "."];
            let mut part = || parts[random.random_range(0..parts.len())];
            let message =
                format!("try again in {hours}h{minutes}m{}.{:03}s{}", ms / 1_000, ms % 1_000, part());
            assert_eq!(
                wait_ms(&message),
                Some((hours * 60 + minutes) * 60_000 + ms),
                "seed {seed}: {message}"
            );
            assert_eq!(
                wait_ms(&format!("retry in {}{}", part().replace('5', ""), part().replace('s', ""))),
                None,
                "seed {seed}"
            );
        }
    }
}

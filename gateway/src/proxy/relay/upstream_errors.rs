//! Errors of the upstream: which ones are about the platform's account, and what the log and the caller learn of them.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use bytes::Bytes;
use holdfast_https::{Pieces, PooledBody};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use tokio::time::{Instant, timeout_at};

use crate::answer::ErrorAnswer;
use crate::large_work::run_blocking_if_large;
use crate::limits::{REFUSAL_BYTES_MAX, REFUSAL_TIMEOUT, SECRET_KEY_BYTES_MIN};
use crate::llm::{AccountError, ProviderError, without_account_ids};
use crate::upstream::Upstream;

/// What the caller reads instead of an error about the platform's account.
pub(crate) const OF_ACCOUNT: &str = "the upstream failed: it refuses the key that this gateway uses there, or that account has no \
                                     quota left; tell the gateway's operator";

/// The answer to such an error. Waiting does not help.
pub(super) fn make_account_error() -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::BAD_GATEWAY, "upstream_failed", OF_ACCOUNT).without_retry()
}

/// Whether an answer or the data of an event is an error about the platform's account. `head` and `sent` are the request.
pub(super) fn detect_account_error(error_body: &[u8], head: &Parts, sent: &Pieces) -> Option<AccountError> {
    // A cheap check without the request comes first.
    AccountError::detect(error_body, &[])?;
    let address: Vec<u8> = percent_decode_str(&head.uri.to_string().replace('+', " ")).collect();
    let sent = sent.joined();
    let request: Vec<&[u8]> = [&sent[..], &address[..]]
        .into_iter()
        .chain(head.headers.values().map(HeaderValue::as_bytes))
        .collect();
    run_blocking_if_large(request.iter().map(|part| part.len()).sum(), || {
        AccountError::detect(error_body, &request)
    })
}

/// Logs the status and the message of an error.
pub(super) fn log(status: StatusCode, body: &[u8], upstream: &Upstream) {
    let said = upstream.quote_error(body);
    let upstream = upstream.label();
    let status = status.as_u16();
    tracing::warn!(upstream, status, said, "the upstream refused a request or failed");
}

/// The message of an error, without anything that may be a key or the name of an account.
pub(crate) fn reason(error: &ProviderError, upstream: &Upstream) -> String {
    String::from_utf8_lossy(&without_account_ids(upstream.quote_error(&error.said).into())).into_owned()
}

/// An error that the caller gets as it is, except for the gateway's key, which a provider may repeat.
pub(super) fn without_key(error_body: Bytes, upstream: &Upstream) -> Bytes {
    std::str::from_utf8(&error_body)
        .map_or(error_body.clone(), |text| upstream.without_key(text, SECRET_KEY_BYTES_MIN).into())
}

/// The beginning of a body, as far as it arrives in time.
pub(crate) async fn read_beginning(mut body: PooledBody) -> Vec<u8> {
    let until = Instant::now() + REFUSAL_TIMEOUT;
    let mut read: Vec<u8> = Vec::new();
    while read.len() < REFUSAL_BYTES_MAX {
        let Ok(Some(Ok(frame))) = timeout_at(until, body.frame()).await else { break };
        read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
    }
    read
}

/// How long the upstream asks to wait, ms. A date in the past counts as absent.
pub(super) fn wait_ms(headers: &HeaderMap) -> Option<u64> {
    let number = |name: &str| {
        let number = headers.get(name)?.to_str().ok()?.trim().parse::<f64>().ok()?;
        (number.is_finite() && number >= 0.0).then_some(number)
    };
    let until_date = || {
        let date = jiff::fmt::rfc2822::parse(headers.get("retry-after")?.to_str().ok()?).ok()?;
        Some(date.timestamp().duration_since(jiff::Timestamp::now()).as_secs_f64())
            .filter(|seconds| *seconds > 0.0)
    };
    let ms =
        number("retry-after-ms").or_else(|| Some(number("retry-after").or_else(until_date)? * 1_000.0))?;
    // A number that is too large becomes the largest one.
    Some(ms.ceil() as u64)
}

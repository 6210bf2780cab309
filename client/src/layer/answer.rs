//! Builds the HTTP and gRPC responses for refused requests, and the headers that tell a caller how much quota is left.
//! They are the same as those of Holdfast's gateway.

use holdfast_proto::figures::{main_line, room};
use holdfast_proto::json::{Refusal, instant, object};
use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::v1::{QuotaLine, Unit};
use holdfast_proto::{ErrorReason, Failure};
use serde_json::{Map, Value};
use tonic::codegen::http::{HeaderMap, HeaderName, Response, StatusCode};
use tonic::{Code, Status};

use crate::error::CallError;

/// If the wait is at least this long, clients are told not to retry automatically. Official SDKs ignore a longer `Retry-After`.
const RETRY_WORTHWHILE_MS: u64 = 60_000;

/// How long clients wait before they ask again, if the ledger could not decide, ms.
const UNAVAILABLE_RETRY_MS: u64 = 1_000;

/// The names of the headers for a unit: the limit, what is left of it, and when it resets.
const UNITS: [(Unit, [&str; 3]); 2] = [
    (
        Unit::Requests,
        ["x-ratelimit-limit-requests", "x-ratelimit-remaining-requests", "x-ratelimit-reset-requests"],
    ),
    (Unit::Tokens, ["x-ratelimit-limit-tokens", "x-ratelimit-remaining-tokens", "x-ratelimit-reset-tokens"]),
];

/// The answer to a request that was not admitted. `now_ms`: the ledger's time.
pub(crate) fn make_refusal_response(error: &CallError, request: &HeaderMap, now_ms: u64) -> Response<String> {
    let ErrorSummary { status, code, detail } = summarize_error(error);

    // Collect the members of the JSON body, and the headers.
    let mut problem = Map::new();
    problem.insert("title".into(), status.canonical_reason().into());
    problem.insert("status".into(), status.as_u16().into());
    problem.insert("detail".into(), detail.as_str().into());
    problem.insert("code".into(), code.into());
    let mut headers = vec![(HeaderName::from_static("content-type"), "application/problem+json".to_owned())];
    match error.failure() {
        Some(failure) if status == StatusCode::TOO_MANY_REQUESTS => {
            let refused_by = find_refusing_row(failure);
            let remaining = refused_by.and_then(|row| row.remaining);
            let retry_after_ms = failure.facts.retry_after_ms;
            problem.insert(
                "policyGeneration".into(),
                failure.facts.rejection.as_ref().map(|rejection| rejection.generation).into(),
            );
            problem.extend(object(Refusal::of(failure, retry_after_ms, remaining)));
            headers.extend(make_retry_headers(retry_after_ms));
            headers.extend(make_quota_headers(&failure.facts.quota, refused_by, now_ms));
        }
        _ if status == StatusCode::SERVICE_UNAVAILABLE => {
            let reason = error.reason().unwrap_or(ErrorReason::Unreachable);
            problem.insert("reason".into(), reason.as_str().into());
            problem.insert("effect".into(), "none".into());
            headers.extend(make_retry_headers(Some(UNAVAILABLE_RETRY_MS)));
        }
        _ => {
            problem.insert("reason".into(), error.reason().map(ErrorReason::as_str).into());
        }
    }

    // Answer in the protocol of the request. A gRPC response has no JSON body.
    let is_grpc =
        request.get("content-type").is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let mut response = if is_grpc {
        Status::new(grpc_code(status), detail).into_http()
    } else {
        let mut response = Response::new(Value::Object(problem).to_string());
        *response.status_mut() = status;
        response
    };
    add_absent(response.headers_mut(), headers);
    response
}

/// Gives a service's own refusal the headers of the usual one that it lacks, except those about the body.
pub(super) fn add_usual_headers(own: &mut HeaderMap, usual: &HeaderMap) {
    for (name, value) in
        usual.iter().filter(|(name, _)| *name != "content-type" && !name.as_str().starts_with("grpc-"))
    {
        own.entry(name).or_insert_with(|| value.clone());
    }
}

/// What every response to a refused request says.
struct ErrorSummary {
    status: StatusCode,
    /// The name of the error, for programs.
    code: &'static str,
    /// The explanation, for people.
    detail: String,
}

fn summarize_error(error: &CallError) -> ErrorSummary {
    if let Some(detail) = error.failure().and_then(Failure::describe_for_customer) {
        return ErrorSummary { status: StatusCode::TOO_MANY_REQUESTS, code: "rate_limit_exceeded", detail };
    }
    let (status, code, detail) = match error {
        CallError::Rejected(failure) if failure.reason == ErrorReason::Denied => {
            (StatusCode::FORBIDDEN, "model_not_allowed", failure.message.as_str())
        }
        CallError::Rejected(failure) => (StatusCode::CONFLICT, "refused", failure.message.as_str()),
        CallError::Invalid(failure) if failure.has_wrong_input() => {
            (StatusCode::BAD_REQUEST, "invalid_request", failure.message.as_str())
        }
        CallError::Invalid(failure) => {
            tracing::error!(%failure, "a request gets 500, because this program has asked for an invalid reservation");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal_error",
                "the service has made a mistake, so the request was not served",
            )
        }
        CallError::Unavailable(failure) if failure.facts.metadata.contains_key("estimator") => {
            (StatusCode::SERVICE_UNAVAILABLE, "other_estimator", failure.message.as_str())
        }
        CallError::Unavailable(_) | CallError::Unknown(_) => {
            let detail = "the rate limiter cannot be reached, so the request was not served; try again later";
            (StatusCode::SERVICE_UNAVAILABLE, "limiter_unavailable", detail)
        }
    };
    ErrorSummary { status, code, detail: detail.to_owned() }
}

fn grpc_code(status: StatusCode) -> Code {
    match status {
        StatusCode::TOO_MANY_REQUESTS => Code::ResourceExhausted,
        StatusCode::FORBIDDEN => Code::PermissionDenied,
        StatusCode::CONFLICT => Code::AlreadyExists,
        StatusCode::BAD_REQUEST => Code::InvalidArgument,
        StatusCode::INTERNAL_SERVER_ERROR => Code::Internal,
        _ => Code::Unavailable,
    }
}

/// Adds the quota headers of an admitted request.
pub(crate) fn add_quota(headers: &mut HeaderMap, tier: Tier, rows: &[QuotaLine], now_ms: u64) {
    add_absent(headers, vec![(HeaderName::from_static("x-quota-tier"), tier.as_str().to_owned())]);
    add_absent(headers, make_quota_headers(rows, None, now_ms));
}

fn add_absent(headers: &mut HeaderMap, more: Vec<(HeaderName, String)>) {
    for (name, value) in more {
        // Never fails: ids of limits and numbers are valid in a header.
        if let Ok(value) = value.parse() {
            headers.entry(name).or_insert(value);
        }
    }
}

/// The quota row of the limit that has refused. `None` if it is shared with other tenants.
fn find_refusing_row(failure: &Failure) -> Option<&QuotaLine> {
    let rejection = failure.facts.rejection.as_ref()?;
    failure.facts.quota.iter().find(|row| row.limit_id == rejection.limit.as_str())
}

/// The headers that tell the client when to retry. `None`: waiting does not help, or the time is not known.
fn make_retry_headers(retry_after_ms: Option<u64>) -> Vec<(HeaderName, String)> {
    let mut headers = Vec::new();
    if let Some(ms) = retry_after_ms {
        // Whole seconds, rounded up so that the client does not come too early.
        headers.push((HeaderName::from_static("retry-after"), ms.div_ceil(1_000).to_string()));
        headers.push((HeaderName::from_static("retry-after-ms"), ms.to_string()));
    }
    if retry_after_ms.is_none_or(|ms| ms >= RETRY_WORTHWHILE_MS) {
        headers.push((HeaderName::from_static("x-should-retry"), "false".to_owned()));
    }
    headers
}

/// What is left of the caller's quotas.
fn make_quota_headers(
    rows: &[QuotaLine],
    refused_by: Option<&QuotaLine>,
    now_ms: u64,
) -> Vec<(HeaderName, String)> {
    let mut headers = Vec::new();
    if let Some(main) = main_line(rows.iter()) {
        headers
            .push((HeaderName::from_static("x-quota-used"), main.used.saturating_add(main.held).to_string()));
        headers.push((HeaderName::from_static("x-quota-limit"), main.limit.unwrap_or(u64::MAX).to_string()));
        headers.extend(
            main.reset_at_ms
                .map(|reset_at_ms| (HeaderName::from_static("x-quota-reset"), instant(reset_at_ms))),
        );
    }
    for (unit, names) in UNITS {
        // Show the limit that has refused, or else the one with the least room.
        let of_unit = || rows.iter().filter(|row| row.unit() == unit && row.limit.is_some());
        let refusing = refused_by.filter(|row| row.unit() == unit && row.limit.is_some());
        let Some(row) = refusing.or_else(|| of_unit().min_by_key(|row| room(row))) else { continue };
        let [limit, remaining, reset] =
            names.map(|usual| row.rename_header(usual).unwrap_or_else(|| HeaderName::from_static(usual)));
        let reset_ms = row.reset_at_ms.unwrap_or(0).saturating_sub(now_ms);
        headers.push((limit, row.limit.unwrap_or(u64::MAX).to_string()));
        headers.push((remaining, row.remaining.unwrap_or(u64::MAX).to_string()));
        headers.push((reset, format!("{}s", reset_ms.div_ceil(1_000))));
    }
    headers
}

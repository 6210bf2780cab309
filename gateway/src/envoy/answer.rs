//! Builds the responses of the rate limit service for Envoy. A response has an overall code, a status for each
//! descriptor of the request, and headers that Envoy passes on to its caller.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::{Backing, Grant, Refusal};
use holdfast_client::{Amounts, Failure, Unit};
use holdfast_proto::ledger::answer::Rejection;
use holdfast_proto::v1::QuotaLine;
use holdfast_proto::words::Word;

use super::api::config::core::v3::HeaderValue;
use super::api::service::ratelimit::v3::RateLimitResponse;
use super::api::service::ratelimit::v3::rate_limit_response::{Code, DescriptorStatus};
use super::descriptors::DescribedRequest;
use super::statuses::{LimitRefusal, statuses};
use crate::answer::{ErrorAnswer, RemainingQuota, Style};
use crate::unix_ms;

/// The answer to an admitted request.
pub(super) fn build_admission(described: &DescribedRequest, grant: &Grant) -> RateLimitResponse {
    let held = grant.reserved().unwrap_or_default();
    let rows: Vec<_> = grant.quota().iter().map(|row| predict_row(row, &held, &described.used)).collect();
    let mut headers = HeaderMap::new();
    let shard = match &grant.backing {
        Backing::Shard(run, _) => Some(run.shard().to_string()),
        _ => None,
    };
    match shard.and_then(|id| axum::http::HeaderValue::try_from(id).ok()) {
        // Only the ledger knows what is left of the quota.
        Some(id) => drop(headers.insert("x-holdfast-shard", id)),
        None => {
            let mut remaining_quota = RemainingQuota::from_grant(grant, &described.request);
            remaining_quota.update_rows(&rows);
            remaining_quota.write(&mut headers);
        }
    }
    RateLimitResponse {
        overall_code: Code::Ok.into(),
        statuses: list_statuses(described, &rows, None, Some(&grant.policy)),
        response_headers_to_add: convert_headers(&headers),
        ..RateLimitResponse::default()
    }
}

/// The answer to a refused request. Envoy's caller gets the same headers and body as a caller of the HTTP port.
pub(super) fn build_refusal(
    described: &DescribedRequest,
    failure: Failure,
    policy: Option<Arc<Policy>>,
) -> RateLimitResponse {
    let refused_by = failure.facts.rejection.clone();
    let statuses = list_statuses(described, &failure.facts.quota, refused_by.as_ref(), policy.as_deref());
    let error = ErrorAnswer::from_refusal(Refusal::Limit(failure), &described.request, policy);
    let (headers, body) = error.to_headers_and_body(Style::Problem);
    RateLimitResponse {
        overall_code: Code::OverLimit.into(),
        statuses,
        response_headers_to_add: convert_headers(&headers),
        raw_body: body.into_bytes(),
        dynamic_metadata: None,
    }
}

/// The answer to an invalid request. `detail` is for the caller.
pub(super) fn invalid(descriptors: usize, detail: &str) -> RateLimitResponse {
    let error = ErrorAnswer::new(StatusCode::TOO_MANY_REQUESTS, "invalid_request", detail);
    let (headers, body) = error.without_retry().to_headers_and_body(Style::Problem);
    RateLimitResponse {
        response_headers_to_add: convert_headers(&headers),
        raw_body: body.into_bytes(),
        ..without_numbers(Code::OverLimit, descriptors)
    }
}

/// The answer if nobody could decide about a request. Envoy's caller is told that the ledger is out of reach. No limit has refused,
/// so the statuses have no code.
pub(super) fn unavailable(descriptors: usize, outage: &Outage) -> RateLimitResponse {
    refuse_without_limit(descriptors, &ErrorAnswer::ledger_unavailable(outage))
}

/// Refuses a request that no limit has refused.
pub(super) fn refuse_without_limit(descriptors: usize, error: &ErrorAnswer) -> RateLimitResponse {
    let (headers, body) = error.to_headers_and_body(Style::Problem);
    RateLimitResponse {
        overall_code: Code::OverLimit.into(),
        response_headers_to_add: convert_headers(&headers),
        raw_body: body.into_bytes(),
        ..without_numbers(Code::Unknown, descriptors)
    }
}

/// An answer that shows no limit.
pub(super) fn without_numbers(code: Code, descriptors: usize) -> RateLimitResponse {
    let limit_remaining = if code == Code::Ok { u32::MAX } else { 0 };
    let status = DescriptorStatus { code: code.into(), limit_remaining, ..DescriptorStatus::default() };
    RateLimitResponse {
        overall_code: code.into(),
        statuses: vec![status; descriptors],
        ..RateLimitResponse::default()
    }
}

/// A quota row as it will be when the reservation is settled. A request with 0 hits holds 1 of each unit and uses nothing.
fn predict_row(row: &QuotaLine, held: &Amounts, used: &Amounts) -> QuotaLine {
    let mut row = row.clone();
    let unit = Unit::of_number(row.unit);
    let amounts = unit.and_then(|unit| held.get(unit).zip(used.get(unit)));
    if let Some((held, used)) = amounts.filter(|(held, used)| held != used) {
        row.held = row.held.saturating_sub(held);
        row.used = row.used.saturating_add(used);
        row.remaining = row.remaining.map(|left| left.saturating_add(held).saturating_sub(used));
    }
    row
}

fn list_statuses(
    described: &DescribedRequest,
    rows: &[QuotaLine],
    refused_by: Option<&Rejection>,
    policy: Option<&Policy>,
) -> Vec<DescriptorStatus> {
    let counted: Vec<_> = policy
        .into_iter()
        .flat_map(|policy| policy.list_applicable_limits(&described.request, rows))
        .collect();
    let refused = refused_by.map(|rejection| {
        let limit = policy.and_then(|policy| policy.limit(&rejection.limit));
        LimitRefusal { rejection, limit, requested: described.request.amounts_asked() }
    });
    statuses(&described.shown, &counted, refused, unix_ms())
}

fn convert_headers(headers: &HeaderMap) -> Vec<HeaderValue> {
    let text = |value: &axum::http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    headers.iter().map(|(name, value)| HeaderValue { key: name.to_string(), value: text(value) }).collect()
}

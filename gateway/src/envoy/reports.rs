//! Books usage that Envoy reports after an answer. The usage is real, so it is always booked, as debt if need be.

use holdfast_client::admission::engine::OutageDetector;
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::admission::engine::reports::{Booking, Origin, UsageReport};
use holdfast_client::admission::engine::tools::names::truncate_hash;
use holdfast_client::{CallError, Done, ErrorReason, Unit};
use holdfast_proto::ledger::ids::IdempotencyKey;
use sha2::{Digest, Sha256};

use super::EnvoyState;
use super::api::service::ratelimit::v3::rate_limit_response::Code;
use super::descriptors::{DescribedRequest, InvalidRequest};
use super::service::DecisionError;

/// Books a report. Returns `OverLimit` if a limit had nothing left before it.
///
/// # Errors
/// The report is invalid, or it will be booked later.
pub(super) async fn book(state: &EnvoyState, described: &DescribedRequest) -> Result<Code, DecisionError> {
    let usage = usage(state, described);

    let booked = match state.reports.book_or_wait(usage).await {
        Ok(booked) => booked,
        Err(error) => {
            let is_unanswered = matches!(error, CallError::Unavailable(_) | CallError::Unknown(_));
            if is_unanswered && error.reason() != Some(ErrorReason::Overloaded) {
                state.outage.suspect();
                set_aside(state, described);
            }
            let invalid = error.failure().and_then(InvalidRequest::from_ledger_failure);
            return Err(invalid.map_or_else(
                || DecisionError::Unavailable(Outage::from_error(state.admission.client(), &error)),
                DecisionError::Invalid,
            ));
        }
    };
    if let Some(policy) = state.admission.policy()
        && booked.is_new()
    {
        // The size of emergency shards is based on the actual usage.
        state.shards.record_admission(&described.request.clone().with_amounts(described.used), &policy);
    }
    let Booking::Receipt(decided) = booked else { return Ok(Code::OverLimit) };
    let Done::Receipt(receipt) = decided.done else { return Ok(Code::OverLimit) };
    // A limit was already exhausted if it covered less than the minimum that a reservation would hold. The covered part
    // is the usage minus the debt that this report has caused.
    let was_exhausted = |(unit, debt): (Unit, u64)| {
        let used = described.used.get(unit).unwrap_or(0);
        let least = described.request.amounts.get(unit).unwrap_or(1);
        debt > used.saturating_sub(least)
    };
    let is_over = receipt.shadow.is_none() && receipt.debt.iter().any(was_exhausted);
    Ok(if is_over { Code::OverLimit } else { Code::Ok })
}

/// Books a report in the background. `is_cut_off`: the ledger is out of reach.
pub(super) async fn book_later(state: &EnvoyState, described: &DescribedRequest, is_cut_off: bool) {
    if is_cut_off {
        set_aside(state, described);
    }
    state.reports.book_later(usage(state, described)).await;
}

/// Subtracts the reported usage from the emergency shard, so that the shard does not admit what is already used. This
/// books nothing: the report reaches all limits later.
fn set_aside(state: &EnvoyState, described: &DescribedRequest) {
    if let Some(policy) = state.admission.policy() {
        state.shards.set_aside(
            &policy.shard_subject(&described.request),
            described.request.user.as_ref(),
            &described.used,
        );
    }
}

pub(super) fn usage(state: &EnvoyState, described: &DescribedRequest) -> UsageReport {
    let request = described.request.clone().with_amounts(described.used);
    state.reports.new_report(request, key(described), Origin::Envoy, described.details.clone())
}

/// The idempotency key of a report. It is the same for each repetition of the report, also in earlier releases. `None`
/// if Envoy sends no request id.
fn key(described: &DescribedRequest) -> Option<IdempotencyKey> {
    let request_id = described.request_id.as_ref()?;
    let mut hash = Sha256::new();
    hash.update(described.request.labels.all().digest_with(described.request.digest()));
    for unit in Unit::ALL {
        hash.update(described.used.get(unit).unwrap_or(0).to_le_bytes());
    }
    hash.update(request_id);
    format!("envoy.{:032x}", truncate_hash(hash)).parse().ok()
}

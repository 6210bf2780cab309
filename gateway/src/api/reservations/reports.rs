//! `POST /v1/usage`: books what was used already, whatever the limits say.

use std::sync::Arc;

use axum::response::Response;
use bytes::Bytes;
use holdfast_client::admission::engine::reports::{Booking, Origin, UsageReport};
use holdfast_client::admission::engine::tools::misplaced_keys::redact_request_model;
use holdfast_client::{CallError, Done, ErrorReason, State, Tier, v1};
use holdfast_proto::ledger::command::Report;
use holdfast_proto::words::Word;

use super::bodies;
use super::call::Call;
use super::fields::read;
use super::problem::{self, from_call_error};
use super::receipt::Answered;
use super::repeats::list_renamed;
use crate::answer::{ErrorAnswer, check_model};

/// Books a report, also if the caller hangs up. Repeating it books nothing twice.
pub(super) async fn report(call: Call) -> Result<Response, ErrorAnswer> {
    let body: bodies::UsageReport = read(&call.body)?;
    let id = body.id.0;
    let details = call.details(body.details, &body.used.0)?;
    let mut request = call.request(body.tenant, body.user, body.route, body.model, body.region, body.used)?;
    redact_request_model(&mut request);
    request.labels = call.labels(body.labels, body.optional_labels).await?;
    if let Some(policy) = call.api.admission.wait_for_policy().await {
        // What was used is booked, also with a model that is not allowed.
        let _ = check_model(&policy, &mut request);
        call.api.admission.check_stated_money(&request, &policy);
    }
    let key = call.key(body.key.map(|key| key.0))?;
    let usage =
        UsageReport { report: Report { key, details, ..Report::new(id, request) }, origin: Origin::Caller };
    let api = Arc::clone(&call.api);
    let booked = api.tasks.spawn(async move { book(&call, usage).await });
    booked.await.unwrap_or_else(|error| Err(problem::unknown_outcome(&error.to_string())))
}

fn is_conflict(error: &CallError) -> bool {
    error.reason() == Some(ErrorReason::Conflict)
}

/// Repeats a report whose id or key is in use, under the other names of its model.
///
/// These attempts only look for an earlier one. Either the report is booked already or it is a conflict, so an attempt without an
/// answer is not queued.
async fn repeat_renamed(call: &Call, usage: &UsageReport) -> Result<Booking, ErrorAnswer> {
    let client = call.client();
    let mut attempt = usage.clone();
    for renamed in list_renamed(&usage.report.request) {
        attempt.report.request = renamed;
        match call.ask(call.api.reports.book(&client, &attempt)).await {
            Err(error) if is_conflict(&error) => {}
            booked => return booked.map_err(from_call_error),
        }
    }
    Err(problem::id_in_use())
}

async fn book(call: &Call, usage: UsageReport) -> Result<Response, ErrorAnswer> {
    let booked = match call.ask(call.api.reports.book(&call.client(), &usage)).await {
        Ok(booked) => booked,
        Err(error) if is_conflict(&error) => repeat_renamed(call, &usage).await?,
        Err(error) => {
            if matches!(error, CallError::Unknown(_)) {
                // The outcome is unknown, and the caller might never repeat the report, so the gateway repeats it.
                call.api.reports.book_later(usage).await;
            }
            return Err(from_call_error(error));
        }
    };
    let Report { id, request, .. } = &usage.report;
    // With an idempotency key, the receipt may belong to an earlier report, which has another id.
    let id = match &booked {
        Booking::Receipt(holdfast_client::Decided { done: Done::Receipt(receipt), .. }) => receipt.id,
        _ => *id,
    };
    let quota = call.quota(&request.tenant, request.user.as_ref(), id).await;
    let quota = quota.map_err(|error| problem::unknown_outcome(&error.to_string()))?;
    Ok(match booked {
        Booking::Receipt(decided) => call.answer(&holdfast_client::Decided { quota, ..decided }),
        Booking::UnderOtherId { revision, .. } => {
            call.answer_with(answer_without_receipt(&usage.report, revision), &quota)
        }
    })
}

/// The answer to a report that has no receipt under its id: as if a reservation had been settled.
fn answer_without_receipt(Report { id, request, .. }: &Report, revision: u64) -> Answered {
    let at_ms = id.time_ms();
    let receipt = v1::Receipt {
        id: id.to_string(),
        state: State::Settled.number(),
        tenant: request.tenant.to_string(),
        user: request.user.as_ref().map(ToString::to_string),
        route: request.route.to_string(),
        request_digest: Bytes::copy_from_slice(&request.digest()),
        tier: Tier::Normal.number(),
        operation: Some(id.to_string()),
        actual: Some(request.amounts.into()),
        reserved_at_ms: at_ms,
        expires_at_ms: at_ms,
        started_at_ms: Some(at_ms),
        ended_at_ms: Some(at_ms),
        ..v1::Receipt::default()
    };
    Answered { charged: true, ..Answered::from_receipt(revision, &receipt) }
}

//! Admits requests that cost nothing, such as a list of models, for a caller in debt.
//!
//! The ledger admits nothing for a caller that owes tokens or money. But an agent needs these paths to start, and a caller must be
//! able to cancel what adds to its debt. So the gateway books such a request as a report, if its limits on requests have room.
//! A cancel passes any limit and any freeze, unless it is repeated often. It is counted only where the limits have room.

use axum::http::request::Parts;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::reports::Origin;
use holdfast_client::admission::engine::{Grant, Refusal};
use holdfast_client::{Amounts, Failure, Unit, v1};
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Level, Limit};

use crate::llm::Form;
use crate::proxy::receive::free_paths::{is_cancel, is_free};
use crate::proxy::services::Services;

/// Admits a cancel, and a free request that was refused only for a debt in tokens or money. Any other refusal stays.
pub(super) async fn admit_despite_debt(
    services: &Services,
    (head, form): (&Parts, Form),
    request: &Request,
    refusal: Refusal,
) -> Result<Grant, Refusal> {
    let Some(policy) = services.admission.policy() else { return Err(refusal) };
    if form != Form::Plain || !is_free(services, head) {
        return Err(refusal);
    }
    let is_allowed_cancel =
        || is_cancel(services, head) && services.replays.passes_cancel(&request.tenant, head.uri.path());
    let passes = match &refusal {
        Refusal::Limit(failure) => count(services, &policy, request, failure).await || is_allowed_cancel(),
        Refusal::Busy(_) => is_allowed_cancel(),
        _ => false,
    };
    if passes { Ok(Grant::for_booked_request(policy)) } else { Err(refusal) }
}

/// Books the request if only a debt has refused it, and its limits on requests have room. Returns whether it is booked.
async fn count(services: &Services, policy: &Policy, request: &Request, failure: &Failure) -> bool {
    let is_debt = (failure.facts.rejection.as_ref()).is_some_and(|rejection| {
        rejection.reason == Reason::Debt && matches!(rejection.unit, Unit::Tokens | Unit::Micros)
    });
    let request_limits = policy
        .list_applicable_limits(request, &failure.facts.quota)
        .filter(|counted| counted.limit.unit == Unit::Requests);
    let requests_left = request_limits.filter_map(|counted| counted.line.remaining).min();
    // The ledger does not tell what is left of a limit that tenants share. So if such a limit applies, the caller also
    // needs a limit of its own with room. Otherwise a flood of free requests could use up the shared limit.
    let is_shared = |limit: &Limit| limit.unit == Unit::Requests && limit.scope.level == Level::Global;
    let has_room = requests_left
        .map_or_else(|| !policy.limits_for(request).any(is_shared), |requests_left| requests_left > 0);
    if !is_debt || !has_room {
        return false;
    }
    let one_request = request.clone().with_amounts(Amounts::NONE.with(Unit::Requests, 1));
    let details = services.admission.make_details(v1::UsageDetails::default());
    let usage = services.reports.new_report(one_request, None, Origin::MeasuredOverrun, details);
    services.reports.book_or_wait(usage).await.is_ok()
}

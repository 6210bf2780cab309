//! The step after the admission: makes the body, waits for a slot at an upstream, and starts the reservation.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use holdfast_client::admission::engine::journal::JournalError;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::{Backing, Execution, Grant, KeyClaim, StartError};
use holdfast_client::core::OperationEnd;
use holdfast_client::{CallError, Tier, Turn};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{OnUnavailable, Price, Route};
use holdfast_proto::ledger::record::Lane;

use super::history::{History, Setback};
use super::permit::{AttemptNeeds, AttemptPermit, acquire_permit};
use super::round::Round;
use super::sent_body::lower_hold_to_body;
use crate::answer::{ErrorAnswer, RemainingQuota, Style};
use crate::limits::RENEW_PAUSE_MIN;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::quota::QuotaRequest;
use crate::proxy::admit::reserve::{AdmittedRequest, GroupRequest};
use crate::proxy::admit::worst_case::LargestSize;
use crate::proxy::receive::parse::IncomingRequest;
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::relay::reply::{ReplyContext, ResponseSender};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::usage::tally::UsageTally;
use crate::proxy::usage::trail::Mark;
use crate::trace_id::trace_id;

pub(super) enum Start {
    /// With the permit for the first attempt.
    Running(Box<Round>, Execution, AttemptPermit),
    /// The request cannot run under this hold, which has ended.
    Cancelled(Setback),
}

/// The body for the upstreams of one reservation.
struct FinalBody {
    body: UpstreamBody,
    may_run_twice: bool,
    has_remote_tools: bool,
    /// The tokens that the completion was shortened to.
    granted: Option<u64>,
    is_degraded: bool,
    /// Set if budgets hold a worst case, and the body is still of unknown size.
    largest_size: Option<LargestSize>,
    quota: Option<Box<QuotaRequest>>,
}

pub(super) async fn start(
    routed: &mut RoutedRequest,
    history: &mut History,
    mut admitted: Box<AdmittedRequest>,
    caller: &mut ResponseSender,
) -> Start {
    let policy = Arc::clone(&admitted.grant.policy);
    let request = &admitted.own.request;
    let slots = routed.services().shards.count_slots(request, &policy);
    // `None` if a newer plan has the route and this gateway does not know that plan yet.
    let route = policy.route_for(request);
    let mut remaining_quota = RemainingQuota::from_grant(&admitted.grant, request)
        .in_style(Style::Api(admitted.own.parsed.form.spec().api));
    let turn = admitted.own.make_turn(&policy);

    // Make the body and wait for a slot. If that fails, cancel the hold.
    let (body, permit) = match prepare(routed, history, &mut admitted, route, &turn, caller).await {
        Ok(prepared) => prepared,
        Err(setback) => {
            drop(admitted.free);
            Box::pin(admitted.grant.cancel()).await;
            return Start::Cancelled(setback);
        }
    };
    let FinalBody { body, may_run_twice, has_remote_tools, granted, is_degraded, largest_size, quota } = body;
    let GroupRequest { group, request, parsed, price, mut stored, is_lowered, .. } = admitted.own;

    if let Some(stored) = &mut stored {
        let is_closed = route.is_none_or(|route| route.on_unavailable == OnUnavailable::Closed);
        // A closed route admits nothing without the ledger, unless its limits only run as a dry run (the shadow
        // lane).
        stored.needs_ledger |= is_closed && policy.lane(&request) != Some(Lane::Shadow);
    }

    // Start the reservation.
    let held = admitted.grant.granted().unwrap_or(request.amounts);
    let begun = begin(routed.services(), &routed.incoming, &request, admitted.grant).await;
    let (mut execution, key_claim) = match begun {
        Ok(begun) => begun,
        Err(refusal) => return Start::Cancelled(Setback::from_refusal(&group, refusal)),
    };

    // Open the tally of the usage, and mark how the round differs from what the caller has asked for.
    let mut tally = open_tally(routed, &request, &parsed, price, &policy);
    tally.held = held;
    tally.batch = stored.as_deref().and_then(StoredCall::batch_hold);
    if group.fallback().is_some() {
        tally.trail.mark(Mark::Fallback);
    }
    let is_spent = routed.is_spent(&group);
    if is_spent {
        remaining_quota.set_tier(Tier::DegradedHeavy);
    }
    if is_degraded || is_spent || permit.candidate.cheaper.is_some() {
        tally.trail.mark(Mark::Degraded);
    }
    // Degrading may have lowered the maximum further.
    let shortened =
        granted.map(|tokens| tokens.min(parsed.estimate.completion / parsed.estimate.choices.max(1)));
    remaining_quota.set_granted(shortened.or(parsed.added_maximum));
    let is_shortened = granted.is_some() || is_lowered;
    if is_shortened {
        tally.trail.mark(Mark::Shortened);
    }

    let mut reply =
        ReplyContext::new(remaining_quota, &execution, routed.incoming.key, routed.incoming.ids.clone());
    reply.fallback = group.fallback().and_then(|name| name.parse().ok());
    let has_changed = granted.is_some() || is_degraded;
    let may_use_less_than_held = has_changed || !parsed.other_models.is_empty();
    let mut round = Box::new(Round {
        group,
        turn,
        quota,
        rate_hold: admitted.rate_hold,
        completion: parsed.estimate.completion,
        is_shortened,
        parsed,
        body,
        may_run_twice,
        has_remote_tools,
        costs_budget: policy.costs_budget(&request),
        tally,
        reply,
        stored,
        key_claim,
        ending: OperationEnd::unused(),
        error: None,
        unanswered: None,
        may_use_less_than_held,
        _slots: slots,
    });
    if has_changed {
        Box::pin(lower_hold_to_body(routed, &mut round, &mut execution, &permit.candidate, largest_size))
            .await;
    }
    if let Some((earlier, id)) = std::mem::replace(&mut history.last_id, execution.id()).zip(execution.id()) {
        tracing::info!(%id, %earlier, "a request goes on under a new id");
    }
    Start::Running(round, execution, permit)
}

/// Makes the body and gets the first slot. The hold is renewed meanwhile.
async fn prepare(
    routed: &mut RoutedRequest,
    history: &mut History,
    admitted: &mut AdmittedRequest,
    route: Option<&Route>,
    turn: &Turn,
    caller: &mut ResponseSender,
) -> Result<(FinalBody, AttemptPermit), Setback> {
    let body = make_body(routed, admitted, route)
        .map_err(|error| Setback::from_refusal(&admitted.own.group, error))?;
    let group = &admitted.own.group;
    let needs =
        AttemptNeeds { group, turn, quota: body.quota.as_deref(), may_reserve_again: true, is_first: true };
    tokio::select! {
        biased;
        permit = acquire_permit(routed, history, needs, admitted.free.take(), caller) => Ok((body, permit?)),
        () = keep_renewing(&mut admitted.grant.backing, route) => Err(Setback::HoldEnded(Box::new(group.clone()))),
    }
}

fn make_body(
    routed: &mut RoutedRequest,
    admitted: &mut AdmittedRequest,
    route: Option<&Route>,
) -> Result<FinalBody, ErrorAnswer> {
    // The hold pays for a longer answer of a cheaper model, so the model is chosen first.
    let is_degraded = routed.degrade(admitted, route)?;
    let added_maximum = routed.find_added_maximum(admitted);
    let granted = admitted.shorten_to_grant()?;
    if is_degraded {
        admitted.own.is_lowered |= routed.lower_to_output_max(&admitted.own.group, &mut admitted.own.parsed);
    }
    if granted.is_some() || is_degraded {
        admitted.own.parsed.estimate_changed_body();
    }
    admitted.own.parsed.add_maximum(added_maximum)?;
    // If a quota has no room for that maximum, the next reserve must wait until it has.
    routed.incoming.parsed.added_maximum = admitted.own.parsed.added_maximum;
    let may_run_twice = admitted.own.parsed.may_run_twice(&routed.incoming.head.method);
    let has_remote_tools = admitted.own.parsed.has_remote_tools();
    Ok(FinalBody {
        // A request that runs without the ledger is not counted.
        quota: admitted.grant.backing.id().and_then(|_| {
            QuotaRequest::new(
                routed.services(),
                &admitted.grant.policy,
                &admitted.own.request,
                &admitted.own.parsed,
            )
        }),
        largest_size: admitted
            .grant
            .budget_hold()
            .and_then(|_| routed.find_largest_size(&admitted.own.group, &admitted.own.parsed)),
        body: UpstreamBody::take(&mut admitted.own.parsed)?,
        may_run_twice,
        has_remote_tools,
        granted,
        is_degraded,
    })
}

fn open_tally(
    routed: &RoutedRequest,
    request: &Request,
    parsed: &ParsedRequest,
    price: Option<Arc<Price>>,
    policy: &Policy,
) -> UsageTally {
    let incoming = &routed.incoming;
    let price_of_model = || policy.price(parsed.model.as_ref().map_or("", |model| model.as_str()));
    let mut tally = UsageTally::new(request.tenant.clone(), parsed, price, price_of_model);
    tally.trail.trace_id = trace_id(&incoming.head.headers).unwrap_or_default().to_owned();
    tally.trail.price_generation = policy.generation();

    if request.model != incoming.request.model {
        tally.trail.asked_model = incoming.model().to_owned();
    }
    tally.report = parsed.is_background.then(|| routed.services().reports.encode_hold_report(request));
    tally
}

/// Starts the admitted request in the ledger, or on the emergency shard that has admitted it.
async fn begin(
    services: &Services,
    incoming: &IncomingRequest,
    request: &Request,
    grant: Grant,
) -> Result<(Execution, KeyClaim), ErrorAnswer> {
    let trace_id = trace_id(&incoming.head.headers).unwrap_or_default();
    services.admission.begin(grant, request, trace_id).await.map_err(|why| match why {
        StartError::Refused(refusal) => {
            ErrorAnswer::from_refusal(refusal, request, services.admission.policy())
        }
        StartError::Name(error) => ErrorAnswer::invalid(&format!("operation {error}")),
        StartError::Journal(error) => journal_failed(&error),
    })
}

/// Renews a hold until the future is dropped. Returns if the ledger refuses a renewal.
async fn keep_renewing(backing: &mut Backing, route: Option<&Route>) {
    let (Backing::Reserved(reservation), Some(route)) = (backing, route) else {
        return std::future::pending().await;
    };
    let hold_ttl = Duration::from_millis(route.hold_ttl_ms);
    loop {
        tokio::time::sleep((reservation.hold_left() / 2).max(RENEW_PAUSE_MIN)).await;
        let renewed = Box::pin(reservation.renew(hold_ttl)).await.map_err(CallError::without_access);
        if let Err(CallError::Rejected(_) | CallError::Invalid(_)) = renewed {
            return;
        }
    }
}

/// The answer if the journal cannot be written. A request that is not in the journal must not run.
fn journal_failed(error: &JournalError) -> ErrorAnswer {
    tracing::error!(%error, "the journal cannot be written, so the gateway refuses the request and is about to stop");
    let detail = "this gateway cannot keep its journal and is about to stop";
    ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "gateway_failed", detail)
}

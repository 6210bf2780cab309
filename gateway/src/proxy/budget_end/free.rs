//! Requests that no provider bills: lists of models, counts of tokens, and reading or cancelling a response.
//!
//! The ledger admits nothing for a caller that owes tokens or money. But an agent needs these paths to start, and a caller must be
//! able to cancel what adds to its debt. So the gateway books such a request as a report, if its limits on requests have room.
//! A cancel passes any limit and any freeze, unless it is repeated often. It is counted only where the limits have room.

use axum::http::Method;
use axum::http::request::Parts;
use holdfast_client::admission::parts::policy::Policy;
use holdfast_client::admission::parts::reports::Origin;
use holdfast_client::admission::parts::{Grant, Refusal};
use holdfast_client::{Amounts, Failure, SentLabels, Unit, v1};
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Level, Limit};

use crate::config::PathRule;
use crate::llm::{Form, PathKind};
use crate::proxy::Proxy;
use crate::proxy::path::maker_of;
use crate::upstream::MODELS_PATH;

/// Whether a path takes the body of a request for a model, and only counts its tokens.
pub(in crate::proxy) fn counts_tokens(path: &str) -> bool {
    path.ends_with("/messages/count_tokens") || path.ends_with("/responses/input_tokens")
}

fn is_free(proxy: &Proxy, head: &Parts) -> bool {
    let path = head.uri.path();
    let is_about_models =
        path.strip_prefix(MODELS_PATH).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    counts_tokens(path)
        || crate::proxy::batches::is_free(&proxy.config.forwarded(), head)
        || (is_about_models && head.method == Method::GET)
        || maker_of(path, &proxy.config.forwarded()).is_some_and(|(_, method)| method == head.method)
}

/// Whether a request cancels a batch or a response.
pub(in crate::proxy) fn is_cancel(proxy: &Proxy, head: &Parts) -> bool {
    head.method == Method::POST && head.uri.path().ends_with("/cancel") && is_free(proxy, head)
}

/// Whether no provider bills a request whose body is not read. An upload costs nothing either, but a caller in debt may not make one.
pub(in crate::proxy) fn costs_nothing(proxy: &Proxy, head: &Parts, rule: &PathRule) -> bool {
    let objects = rule.kind().and_then(PathKind::objects);
    objects.is_some_and(|(batches, collection)| collection != batches.path) || is_free(proxy, head)
}

/// Admits a cancel, and a free request that was refused only for a debt in tokens or money. Any other refusal stays.
pub(in crate::proxy) async fn despite_debt(
    proxy: &Proxy,
    (head, form): (&Parts, Form),
    (request, labels): (&Request, &SentLabels),
    refusal: Refusal,
) -> Result<Grant, Refusal> {
    let Some(policy) = proxy.admission.policy().filter(|_| form == Form::Plain && is_free(proxy, head))
    else {
        return Err(refusal);
    };
    let cancels = || is_cancel(proxy, head) && proxy.replays.passes_cancel(&request.tenant, head.uri.path());
    let passes = match &refusal {
        Refusal::Limit(failure) => count(proxy, &policy, (request, labels), failure).await || cancels(),
        Refusal::Busy(_) => cancels(),
        _ => false,
    };
    if passes { Ok(Grant::booked(policy)) } else { Err(refusal) }
}

/// Books the request if only a debt has refused it, and its limits on requests have room. Returns whether it is booked.
async fn count(
    proxy: &Proxy,
    policy: &Policy,
    (request, labels): (&Request, &SentLabels),
    failure: &Failure,
) -> bool {
    let is_debt = (failure.facts.rejection.as_ref())
        .is_some_and(|no| no.reason == Reason::Debt && matches!(no.unit, Unit::Tokens | Unit::Micros));
    let own =
        policy.counting(request, &failure.facts.quota).filter(|counted| counted.limit.unit == Unit::Requests);
    let left = own.filter_map(|counted| counted.line.remaining).min();
    // The ledger does not tell what is left of a shared limit. So only a limit of the caller's own keeps a flood from using it up.
    let is_shared = |limit: &Limit| limit.unit == Unit::Requests && limit.scope.level == Level::Global;
    let has_room = left.map_or_else(|| !policy.plan().limits_for(request).any(is_shared), |left| left > 0);
    if !is_debt || !has_room {
        return false;
    }
    let one = Request { amounts: Amounts::NONE.with(Unit::Requests, 1), ..request.clone() };
    let details = proxy.admission.details(v1::UsageDetails::default());
    let usage = proxy.reports.usage(one, labels.clone(), None, Origin::MeasuredOverrun, details);
    proxy.reports.book_or_wait(usage).await.is_ok()
}

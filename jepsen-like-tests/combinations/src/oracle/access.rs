//! Who may reach a provider, with which model, and with what in the request.

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions;
use super::timeline::{Span, Stop};
use super::trace::Trace;
use crate::case::acts::{Act, Frozen};
use crate::case::names::{Model, is_alias};
use crate::history::Attempt;

/// After a freeze or a removal, no call reaches a provider. That includes calls that were waiting.
pub fn check_stops(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for stop in evidence.timeline.list_stops() {
        for trace in &evidence.traces {
            let Some(attempt) =
                trace.attempts.iter().find(|attempt| is_stopped(evidence, &stop, trace, attempt))
            else {
                continue;
            };
            // An earlier attempt shows that the call ran before its turn ended, and a running call may go on.
            let turn = if attempt.id == trace.attempts[0].id {
                evidence.find_turn(trace)
            } else {
                trace.span.clone()
            };
            if !stop.holds_through(&turn) {
                continue;
            }
            let is_known = stop.done.known_by_ms() < *turn.start();
            if !is_known && needs_gateway_to_know(evidence, &stop, trace, attempt) {
                if trace.ran_without_ledger() {
                    verdict.excuse(exceptions::STALE_IN_OUTAGE);
                }
                continue;
            }
            let exception = match &stop.done.act {
                Act::Freeze(_) if evidence.may_be_dry_run(trace) => Some(exceptions::DRY_RUN),
                Act::Freeze(Frozen { model: Some(name), .. }) if is_alias(name) && trace.is_by_limiter() => {
                    Some(exceptions::LIMITER_KNOWS_NO_ALIAS)
                }
                _ => None,
            };
            let has_waited =
                trace.call.sent_ms <= stop.done.known_by_ms() && *turn.start() > trace.call.sent_ms;
            let kind = match &stop.done.act {
                _ if has_waited => "after_waiting",
                Act::Freeze(Frozen { model: Some(_), .. }) => "frozen_model",
                Act::Freeze(_) => "frozen_caller",
                Act::RemoveKey(_) => "removed_key",
                _ => "stopped_person",
            };
            let detail = format!("{} got {} after {:?}", attempt.upstream, attempt.model, stop.done.act);
            verdict.report_unless(exception, kind, trace, detail);
        }
    }
}

fn is_stopped(evidence: &Evidence<'_>, stop: &Stop<'_>, trace: &Trace<'_>, attempt: &Attempt) -> bool {
    let caller = &trace.request.caller;
    match &stop.done.act {
        Act::Freeze(frozen) => {
            let names_model = |name: &String| evidence.surely_names(trace, name, &attempt.model);
            frozen.names(caller) && frozen.model.as_ref().is_none_or(names_model)
        }
        Act::RemoveKey(key) => *key == caller.key && !trace.is_by_limiter(),
        Act::FreezePerson(user) | Act::RemovePerson(user) => *user == caller.user && !trace.is_by_limiter(),
        _ => false,
    }
}

/// The ledger enforces a freeze at once. Keys, and freezes of the cheaper model of a degraded request, are up to the gateway.
fn needs_gateway_to_know(
    evidence: &Evidence<'_>,
    stop: &Stop<'_>,
    trace: &Trace<'_>,
    attempt: &Attempt,
) -> bool {
    let Act::Freeze(frozen) = &stop.done.act else { return true };
    trace.ran_without_ledger()
        || evidence.may_have_lost_open_run(trace)
        || (frozen.model.is_some() && evidence.is_degraded(trace, attempt))
}

/// Each attempt has a model that the request may have, at an upstream that serves it.
pub fn check_models(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        for (index, attempt) in trace.attempts.iter().enumerate() {
            let detail = || {
                format!("{} got {} for a request of {}", attempt.upstream, attempt.model, trace.request.model)
            };
            if evidence.list_roles(trace, attempt).is_empty() {
                verdict.report_call("no_candidate", trace, detail());
            } else if !is_permitted(evidence, trace, attempt, &trace.span) {
                verdict.report_call("not_allowed", trace, detail());
            } else if index == 0 && !is_permitted(evidence, trace, attempt, &evidence.find_turn(trace)) {
                verdict.report_call("after_waiting", trace, detail());
            }
        }
    }
}

fn is_permitted(evidence: &Evidence<'_>, trace: &Trace<'_>, attempt: &Attempt, span: &Span) -> bool {
    evidence.timeline.list_setups(span).iter().any(|setup| {
        let mut candidates = trace.list_candidates(setup).into_iter();
        candidates.any(|(_, candidate)| {
            attempt.went_to(&candidate) && setup.allows(&trace.request.caller, &candidate)
        })
    })
}

/// No attempt asks for more than the caller, its route or a substituted model allows, or has the caller's secret.
pub fn check_sent_requests(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        for attempt in &trace.attempts {
            if attempt.has_callers_secret {
                verdict.report_call(
                    "secret",
                    trace,
                    format!("{} got the caller's API key", attempt.upstream),
                );
            }
            let sent_max = attempt.max_tokens.unwrap_or(u64::MAX);
            if trace.request.max_tokens.is_some_and(|requested_max| sent_max > requested_max) {
                verdict.report_call(
                    "above_callers_maximum",
                    trace,
                    format!("the maximum was {:?}", attempt.max_tokens),
                );
            }
            // The caller has chosen the maximum for the name that it sent, and cannot know that of another model.
            if attempt.model != trace.request.model
                && let Some(output_max) = evidence.first_setup().find_stated_max(&attempt.model)
                && attempt.max_tokens > Some(output_max)
            {
                let detail = format!("{} allows {output_max} tokens, and got {sent_max}", attempt.model);
                verdict.report_call("above_models_maximum", trace, detail);
            }
            let Some(route_max) = evidence.first_setup().routes.large_tokens_max else { continue };
            let tokens =
                attempt.usage.prompt - trace.request.linked_tokens + attempt.max_tokens.unwrap_or_default();
            if attempt.is_of(Model::Large) && tokens > route_max {
                let exception = evidence.may_be_dry_run(trace).then_some(exceptions::DRY_RUN);
                verdict.report_unless(
                    exception,
                    "above_route_maximum",
                    trace,
                    format!("{tokens} tokens were asked for, and the route allows {route_max}"),
                );
            }
        }
    }
}

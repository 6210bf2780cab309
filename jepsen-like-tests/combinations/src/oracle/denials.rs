//! What an error says of the caller, the model or the ledger is true, and `explain` says the same.

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions;
use super::trace::{Role, Trace};
use crate::case::acts::Act;
use crate::case::names::Model;
use crate::case::setup::{LimitKind, Setup, Unit};

pub fn check_denials(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let is_unavailable = trace.has_code("limiter_unavailable") || trace.ran_without_ledger();
        if is_unavailable && !trace.is_disturbed {
            let exception = evidence.may_meet_slow_ledger(trace).then_some(exceptions::SLOW_LEDGER);
            verdict.report_unless(exception, "no_outage", trace, "the ledger had no fault".to_owned());
        }
        let Some(error) = trace.error() else { continue };
        let setups = evidence.list_setups(trace);
        let code = if trace.is_frozen() { "frozen" } else { error.code.as_str() };
        let is_true = match code {
            "frozen" | "person_frozen" => evidence.may_be_frozen(trace),
            "invalid_api_key" => may_lack_key(evidence, trace),
            "model_not_allowed" => setups.iter().any(|setup| is_forbidden(setup, trace)),
            "model_not_found" => {
                setups.iter().any(|setup| setup.list_candidates(&trace.request.model).is_empty())
            }
            "invalid_request" => may_exceed_route(evidence, trace),
            // Only a body that lists further models can be ambiguous, and no case has one.
            "ambiguous_model" => false,
            _ => true,
        };
        if !is_true {
            verdict.report_call(code, trace, format!("this was not true: {}", error.message));
        }
    }
}

fn may_lack_key(evidence: &Evidence<'_>, trace: &Trace<'_>) -> bool {
    let caller = &trace.request.caller;
    evidence.timeline.list_stops().iter().filter(|stop| stop.may_hold_in(&trace.span)).any(|stop| match &stop
        .done
        .act
    {
        Act::RemoveKey(key) => *key == caller.key,
        Act::RemovePerson(user) => *user == caller.user,
        _ => false,
    })
}

/// Whether the caller may use none of the models behind the name that it sent.
fn is_forbidden(setup: &Setup, trace: &Trace<'_>) -> bool {
    let caller = &trace.request.caller;
    let mut requested = trace.list_candidates(setup).into_iter().filter(|(role, _)| *role == Role::Requested);
    setup.allowed.contains_key(&caller.key)
        && !requested.any(|(_, candidate)| setup.allows(caller, &candidate))
}

pub fn may_exceed_route(evidence: &Evidence<'_>, trace: &Trace<'_>) -> bool {
    let route_max = evidence.first_setup().routes.large_tokens_max;
    route_max.is_some_and(|route_max| evidence.bound_hold(trace, Unit::Tokens) > route_max)
        && evidence.may_name(trace, Model::Large.name())
}

/// When nothing else runs, `explain` and the request agree. But a rate may refill between the two, and the request may wait.
/// It predicts the first turn of a forwarded chat, so a limit with `counts` may hold more of such a chat.
pub fn check_explanations(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let Some(explained) = trace.call.explained else { continue };
        let may_hold_more = |id: &String| {
            !trace.request.entry.is_program()
                && evidence.list_limits(trace).iter().any(|limit| limit.id == *id && limit.counts.is_some())
        };
        let refusal = trace
            .error()
            .filter(|error| error.status < 500 && !error.limit.as_ref().is_some_and(may_hold_more));
        if let Some(error) = refusal
            && explained.admits_smaller
            && explained.admits_larger
        {
            let kind = if trace.is_frozen() { "frozen" } else { error.code.as_str() };
            // A shard can take the last unit of a rate between the two.
            let has_shards = evidence.list_limits(trace).iter().any(|limit| {
                error.limit.as_ref() == Some(&limit.id)
                    && matches!(limit.kind, LimitKind::Rate { .. })
                    && evidence.may_be_in_shards(limit)
            });
            let detail = format!("explain admits it, and it gets: {}", error.message);
            verdict.report_unless(
                has_shards.then_some(exceptions::SHARDS_HOLD_CAPACITY),
                kind,
                trace,
                detail,
            );
        }
        let has_rate = evidence
            .list_limits(trace)
            .iter()
            .any(|limit| matches!(limit.kind, LimitKind::Rate { .. }) && evidence.may_be_full(limit, trace));
        let has_unexplained_attempt = trace.attempts.iter().any(|attempt| {
            !explained.names_fallback || !evidence.list_roles(trace, attempt).contains(&Role::Fallback)
        });
        let has_waited = explained.names_wait && trace.rows.iter().any(|row| row.waited_ms > 0);
        let is_refused = !explained.admits_smaller && !explained.admits_larger;
        if is_refused && has_unexplained_attempt && !has_rate && !has_waited {
            verdict.report_call("served", trace, "explain refuses it, and it is served".to_owned());
        }
    }
}

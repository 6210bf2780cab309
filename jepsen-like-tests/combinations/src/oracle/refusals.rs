//! A limit refuses, degrades or shortens a request only if it may have been full. Otherwise, only a shard or the `output_max`
//! of a substituted model shortens it. A crowded budget may add a maximum, but no short one. A rate that weighs a request never shortens it, and is never too small for it.

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions;
use super::trace::{Role, Trace};
use crate::case::setup::{Limit, LimitKind, OnUnavailable};
use crate::history::Attempt;

pub fn check_refusals(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let limits = evidence.list_limits(trace);
        let (quotas, limits): (Vec<&Limit>, Vec<&Limit>) =
            limits.into_iter().partition(|limit| limit.upstream.is_some());
        if let Some(error) = trace.error().filter(|error| error.status == 429 && !trace.is_frozen()) {
            match limits.iter().find(|limit| error.limit.as_ref() == Some(&limit.id)) {
                None => verdict.report_call(
                    "other_limit",
                    trace,
                    format!("{:?} does not cover the request", error.limit),
                ),
                Some(limit)
                    if error.reason.as_deref() == Some("never fits")
                        && evidence.is_surely_weighed(limit, trace) =>
                {
                    verdict.report_call(
                        "never_fits",
                        trace,
                        format!("{} is a rate: {}", limit.id, error.message),
                    );
                }
                Some(limit) if !evidence.may_be_full(limit, trace) => {
                    let exception =
                        evidence.may_be_in_shards(limit).then_some(exceptions::SHARDS_HOLD_CAPACITY);
                    verdict.report_unless(
                        exception,
                        "had_room",
                        trace,
                        format!("{} had room: {}", limit.id, error.message),
                    );
                }
                Some(_) => {}
            }
        }
        if trace.has_code("upstream_busy")
            && !trace.is_disturbed
            && !quotas.iter().any(|quota| evidence.may_be_full(quota, trace))
        {
            verdict.report_call("quota_had_room", trace, "all quotas had room".to_owned());
        }
        for attempt in &trace.attempts {
            check_changes(evidence, trace, attempt, &limits, verdict);
        }
    }
}

fn check_changes(
    evidence: &Evidence<'_>,
    trace: &Trace<'_>,
    attempt: &Attempt,
    limits: &[&Limit],
    verdict: &mut Verdict,
) {
    let routes = &evidence.first_setup().routes;
    let may_degrade = limits.iter().any(|limit| evidence.may_be_nearly_full(limit, trace));
    let has_shards =
        limits.iter().any(|limit| limit.kind == LimitKind::Budget && evidence.may_be_in_shards(limit));
    let exception = has_shards.then_some(exceptions::SHARDS_HOLD_CAPACITY);

    let roles = evidence.list_roles(trace, attempt);
    if !roles.is_empty() && roles.iter().all(|role| *role == Role::Cheaper) && !may_degrade {
        verdict.report_unless(
            exception,
            "degraded",
            trace,
            format!("{} answered, but no budget was nearly full", attempt.model),
        );
    }

    let Some(sent_max) =
        attempt.max_tokens.filter(|sent| *sent < trace.request.max_tokens.unwrap_or(u64::MAX))
    else {
        return;
    };
    if sent_max >= evidence.first_setup().completion_tokens() && evidence.may_be_on_crowded_budget(trace) {
        return;
    }
    let is_degraded =
        may_degrade && routes.degrade.as_ref().is_some_and(|degrade| degrade.max_tokens == Some(sent_max));
    let may_shorten = |limit: &Limit| {
        limit.kind != LimitKind::Cap
            && !evidence.is_surely_weighed(limit, trace)
            && evidence.may_be_full(limit, trace)
    };
    let may_be_on_shard = routes.on_unavailable == OnUnavailable::Shard
        && (trace.ran_without_ledger() || evidence.timeline.was_killed(trace.call.gateway, &trace.span));
    let is_shortened = (1..=sent_max).contains(&routes.min_tokens)
        && (may_be_on_shard || limits.iter().copied().any(may_shorten));
    let is_substituted = attempt.model != trace.request.model || evidence.is_degraded(trace, attempt);
    let is_fitted =
        is_substituted && evidence.first_setup().find_stated_max(&attempt.model) == Some(sent_max);
    if is_fitted {
        let is_answer = trace.find_delivered().is_some_and(|answer| answer.id == attempt.id);
        if is_answer && !trace.is_disturbed && !trace.has_mark("shortened") {
            let detail = format!("the maximum was lowered to {sent_max}, and no row says so");
            verdict.report_call("unmarked", trace, detail);
        }
    } else if !is_degraded && !is_shortened {
        verdict.report_unless(
            exception,
            "shortened",
            trace,
            format!("the maximum was lowered to {sent_max} without a reason"),
        );
    }
}

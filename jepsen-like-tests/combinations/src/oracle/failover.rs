//! A failure leads to the next candidate, and only a failure or a full quota leads to a fallback.

use super::Verdict;
use super::denials::may_exceed_route;
use super::evidence::Evidence;
use super::exceptions;
use super::trace::{Role, Trace};
use crate::case::names::Model;
use crate::case::requests::Behaviour;
use crate::case::setup::{Candidate, Limit, Setup};

const PROVIDER_CODES: [&str; 3] = ["upstream_failed", "upstream_timeout", "upstream_overloaded"];
/// An upstream's circuit breaker opens after this many failures.
const BREAKER_FAILURES: usize = 5;

pub fn check_failover(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in
        evidence.traces.iter().filter(|trace| !trace.is_disturbed && !evidence.may_meet_slow_ledger(trace))
    {
        check_first_attempt(evidence, trace, verdict);
        if !PROVIDER_CODES.iter().any(|code| trace.has_code(code)) {
            continue;
        }
        // During a change, the gateway may have had other candidates.
        let [setup] = evidence.list_setups(trace)[..] else { continue };
        for (role, candidate) in trace.list_candidates(setup) {
            if trace.request.has_key() && has_other_limits(setup, trace, &candidate) {
                continue;
            }
            let is_open = role != Role::Cheaper && setup.allows(&trace.request.caller, &candidate);
            if !is_open || was_tried(trace, &candidate) || may_be_refused(evidence, trace, &candidate) {
                continue;
            }
            let detail =
                format!("{} at {} had room, and was not tried", candidate.sent_name, candidate.upstream);
            verdict.report_call("untried", trace, detail);
        }
    }
}

/// Whether the candidate's model has other limits than a model that was tried. One reservation then need not cover both.
fn has_other_limits(setup: &Setup, trace: &Trace<'_>, candidate: &Candidate) -> bool {
    let limits = setup.limits.iter().filter(|limit| limit.upstream.is_none());
    let own_names = setup.list_names(&candidate.sent_name);
    limits.filter_map(|limit| limit.model.as_deref()).any(|name| {
        let differs = |tried: &str| setup.list_names(tried).contains(name) != own_names.contains(name);
        trace.list_sent_names().into_iter().any(differs)
    })
}

/// A provider's 400 also speaks for the model's other upstreams.
fn was_tried(trace: &Trace<'_>, candidate: &Candidate) -> bool {
    let mut attempts = trace.attempts.iter();
    attempts.any(|attempt| {
        attempt.is_of(candidate.model) && (attempt.upstream == candidate.upstream || attempt.is_rejected())
    })
}

/// Whether a limit, a freeze or the plan's degrading may have kept the call from this candidate.
fn may_be_refused(evidence: &Evidence<'_>, trace: &Trace<'_>, candidate: &Candidate) -> bool {
    let may_stop = |limit: &Limit| {
        limit.upstream.as_ref().is_none_or(|upstream| *upstream == candidate.upstream)
            && (evidence.may_be_full(limit, trace) || evidence.may_be_in_shards(limit))
    };
    evidence.list_limits(trace).into_iter().any(may_stop)
        || evidence.may_be_frozen(trace)
        || trace.has_mark("degraded")
        || (candidate.model == Model::Large && may_exceed_route(evidence, trace))
}

fn check_first_attempt(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let Some(first) = trace.attempts.first() else { return };
    let roles = evidence.list_roles(trace, first);
    if roles.is_empty() || roles.iter().any(|role| *role != Role::Fallback) {
        return;
    }
    let has_full_quota = evidence
        .list_limits(trace)
        .iter()
        .any(|limit| limit.upstream.is_some() && evidence.may_be_full(limit, trace));
    let lacks_upstream = evidence
        .list_setups(trace)
        .iter()
        .any(|setup| setup.list_candidates(&trace.request.model).is_empty());
    let has_timed_out = trace.list_recorded_attempts().len() > trace.attempts.len();
    if has_full_quota || lacks_upstream || has_timed_out {
        return;
    }
    let may_be_resting = |(role, candidate): &(Role, Candidate)| {
        let earlier = evidence.history.attempts[..first.id]
            .iter()
            .filter(|attempt| attempt.upstream == candidate.upstream);
        *role == Role::Requested
            && earlier.filter(|attempt| attempt.behaviour != Behaviour::Answer).count() >= BREAKER_FAILURES
    };
    let exception =
        evidence.list_candidates(trace).iter().any(may_be_resting).then_some(exceptions::OPEN_BREAKER);
    verdict.report_unless(exception, "needless_fallback", trace, format!("{} was asked first", first.model));
}

//! Requests with an idempotency key.

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions;
use super::trace::Trace;
use crate::history::Reply;

/// A gateway waits this long for a settlement before it replies anyway.
const SETTLE_WAIT_MS: u64 = 500;

pub fn check_keys(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in evidence.traces.iter().filter(|trace| trace.request.has_key()) {
        let calls = evidence.list_calls_of(trace.call.request);
        let others: Vec<&Trace<'_>> =
            calls.into_iter().filter(|other| other.call.trace_id != trace.call.trace_id).collect();
        check_single_run(evidence, trace, &others, verdict);
        if trace.has_code("idempotency_key_reused") {
            verdict.report_call("conflict", trace, "an identical retry got 422".to_owned());
        }
        let is_blocked = trace.error().is_some_and(|error| error.status == 409);
        let is_calm = !trace.is_disturbed && others.iter().all(|other| other.slack_ms < SETTLE_WAIT_MS);
        if is_blocked && is_calm && others.iter().all(|other| leaves_key_free(evidence, other, trace)) {
            verdict.report_call(
                "blocked",
                trace,
                "the key is refused, although no other call has it".to_owned(),
            );
        }
    }
}

fn check_single_run(
    evidence: &Evidence<'_>,
    trace: &Trace<'_>,
    others: &[&Trace<'_>],
    verdict: &mut Verdict,
) {
    let find_run = |trace: &Trace<'_>| {
        trace.attempts.iter().find(|attempt| attempt.may_have_run()).map(|attempt| attempt.id)
    };
    let Some(own_run) = find_run(trace) else { return };
    for other in others.iter().filter(|other| find_run(other).is_some_and(|run| run < own_run)) {
        let is_around_outage = trace.ran_without_ledger() || other.ran_without_ledger();
        let is_other_process = trace.call.gateway != other.call.gateway
            || evidence.timeline.was_killed(trace.call.gateway, &(other.call.sent_ms..=trace.call.ended_ms));
        let exception = (is_around_outage && is_other_process).then_some(exceptions::KEY_IN_OUTAGE);
        verdict.report_unless(
            exception,
            "ran_twice",
            trace,
            "two calls with one key may have run".to_owned(),
        );
    }
}

/// Whether the other call came later, or had failed at no cost before this one was sent.
fn leaves_key_free(evidence: &Evidence<'_>, other: &Trace<'_>, trace: &Trace<'_>) -> bool {
    let is_free = other.attempts.iter().all(|attempt| !attempt.may_have_run() && !attempt.is_rejected());
    let has_failed = matches!(other.call.reply, Reply::Error(_)) && !other.is_disturbed;
    precedes(evidence, trace, other) || (is_free && has_failed && precedes(evidence, other, trace))
}

/// Whether a call had ended when another call of its request was sent. Times of whole milliseconds cannot always tell. But
/// after the calls that are sent at once, each call begins when all earlier ones have ended, and the history has them in that order.
fn precedes(evidence: &Evidence<'_>, one: &Trace<'_>, other: &Trace<'_>) -> bool {
    let calls = evidence.list_calls_of(one.call.request);
    let find_position =
        |trace: &Trace<'_>| calls.iter().position(|call| call.call.trace_id == trace.call.trace_id);
    let sent_at_once = 1 + one.request.repeats.iter().filter(|repeat| repeat.pause_ms.is_none()).count();
    let is_sent_later =
        find_position(other) >= Some(sent_at_once) && find_position(other) > find_position(one);
    one.call.ended_ms < other.call.sent_ms || is_sent_later
}

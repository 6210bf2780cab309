//! The form of each reply, and its advice.

use super::Verdict;
use super::evidence::Evidence;
use super::trace::Trace;
use crate::case::requests::Behaviour;
use crate::case::setup::Unit;
use crate::history::{Answer, ErrorReply, Reply};

/// The errors in docs/reference/llm-api.md that a case can cause.
const DOCUMENTED: [(u16, &str); 16] = [
    (400, "invalid_request"),
    (400, "ambiguous_model"),
    (401, "invalid_api_key"),
    (403, "person_frozen"),
    (403, "model_not_allowed"),
    (404, "model_not_found"),
    (409, "in_progress"),
    (409, "already_done"),
    (422, "idempotency_key_reused"),
    (429, "rate_limit_exceeded"),
    (429, "insufficient_quota"),
    (502, "upstream_failed"),
    (504, "upstream_timeout"),
    (503, "limiter_unavailable"),
    (503, "upstream_busy"),
    (503, "upstream_overloaded"),
];

/// No running request of a case takes this long, so such a wait is for the end of a budget's period.
const LONG_WAIT_MS: u64 = 60_000;
/// The shortest wait that `upstream_busy`, or a refusal behind a line, advises.
const BUSY_WAIT_MS_MIN: u64 = 1_000;

pub fn check_replies(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        match &trace.call.reply {
            Reply::Answer(answer) => check_answer(evidence, trace, answer, verdict),
            Reply::Error(error) => check_error(evidence, trace, error, verdict),
            Reply::BrokeOff { has_error_event: false, .. } => {
                verdict.report_call("silent_cut", trace, "the stream ends without an error event".to_owned());
            }
            Reply::Lost if !evidence.timeline.was_killed(trace.call.gateway, &trace.span) => {
                verdict.report_call("lost", trace, "the gateway has closed the connection".to_owned());
            }
            Reply::Endless => verdict.report_call("endless", trace, "the call did not end".to_owned()),
            Reply::BrokeOff { .. } | Reply::Lost | Reply::HungUp | Reply::Settled(_) => {}
        }
    }
}

/// A whole answer is that of a whole attempt of this call. A replay is that of another call with the same key.
fn check_answer(evidence: &Evidence<'_>, trace: &Trace<'_>, answer: &Answer, verdict: &mut Verdict) {
    let sources = if answer.is_replay { evidence.list_calls_of(trace.call.request) } else { vec![trace] };
    let source =
        sources.iter().flat_map(|source| &source.attempts).find(|attempt| Some(attempt.id) == answer.attempt);
    if !source.is_some_and(|attempt| matches!(attempt.behaviour, Behaviour::Answer | Behaviour::OmitUsage)) {
        verdict.report_call("false_answer", trace, format!("the caller got a whole answer of {source:?}"));
    }
}

fn check_error(evidence: &Evidence<'_>, trace: &Trace<'_>, error: &ErrorReply, verdict: &mut Verdict) {
    // A provider's rejection is replayed like any answer.
    let calls = evidence.list_calls_of(trace.call.request);
    let is_providers = error.status == 400
        && calls.iter().any(|call| call.attempts.iter().any(|attempt| attempt.is_rejected()));
    if !error.is_in_dialect || !(is_providers || DOCUMENTED.contains(&(error.status, error.code.as_str()))) {
        verdict.report_call("undocumented", trace, format!("{error:?}"));
    }
    if trace.sum_bill(Unit::Tokens) > 0 && error.should_retry != Some(false) {
        verdict.report_call(
            "charged_and_retried",
            trace,
            format!("the call is billed, and SDKs will repeat it: {error:?}"),
        );
    }
    if trace.request.entry.is_program() {
        return;
    }
    let is_behind_line = error.message.contains("and come first");
    if (error.code == "upstream_busy" || is_behind_line)
        && error.retry_after_ms.is_some_and(|ms| ms < BUSY_WAIT_MS_MIN)
    {
        verdict.report_call("hasty_retry", trace, format!("{error:?}"));
    }
    let advises_short_wait = error.message.contains("wait until they end");
    let advises_wait = advises_short_wait || error.message.contains("; wait, or");
    if advises_short_wait && error.retry_after_ms.is_some_and(|ms| ms >= LONG_WAIT_MS) {
        verdict.report_call("waits_for_spent_budget", trace, format!("{error:?}"));
    } else if advises_wait && error.retry_after_ms.is_none() {
        let kind = if advises_short_wait { "waits_for_spent_budget" } else { "waits_in_vain" };
        verdict.report_call(kind, trace, format!("{error:?}"));
    }
}

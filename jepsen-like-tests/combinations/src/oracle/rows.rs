//! What the rows of the usage record say beside their amounts.

use super::Verdict;
use super::evidence::{Evidence, find_call};
use super::exceptions;
use super::trace::Trace;
use crate::case::acts::Fault;
use crate::case::names::TENANTS;
use crate::case::requests::Behaviour;
use crate::history::{Attempt, RowAttempt};

/// A row has at most this many attempts.
const RECORDED_ATTEMPTS_MAX: usize = 8;

/// Each row with usage belongs to one request, and names its caller.
pub fn check_owners(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    let history = evidence.history;
    for row in history.rest.rows.iter().filter(|row| row.has_usage() && row.kind != "shard") {
        let Some(call) = find_call(history, row) else {
            verdict.report("no_request", None, format!("no request has caused {row:?}"));
            continue;
        };
        let caller = &history.case.requests[call.request].caller;
        let is_own_trace = row.trace_id.is_empty() || row.trace_id == call.trace_id;
        if (&row.tenant, &row.user, &row.key) != (&caller.tenant, &caller.user, &caller.key) || !is_own_trace
        {
            verdict.report("other_caller", Some(call.request), format!("{caller:?} has caused {row:?}"));
        }
    }

    // A shard's own rows have the usage of the requests without a row.
    for tenant in TENANTS {
        let rows = history.rest.rows.iter().filter(|row| row.kind == "shard" && row.tenant == tenant);
        let tokens: i64 = rows.map(|row| row.tokens).sum();
        if tokens == 0 {
            continue;
        }
        if history.faults.iter().any(|done| matches!(done.fault, Fault::KillGateway { .. })) {
            verdict.excuse(exceptions::KILLED_GATEWAY);
        } else {
            verdict.report(
                "no_request",
                None,
                format!("shards have booked {tokens} tokens of {tenant} for no request"),
            );
        }
    }
}

/// The rows list the attempts of the providers' book, and no row with usage is marked as passed on.
pub fn check_attempts(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in evidence.traces.iter().filter(|trace| !trace.request.entry.is_program()) {
        for row in trace.rows.iter().filter(|row| row.has_usage() && row.has_mark("passed_on")) {
            verdict.report_call(
                "payer_passed_on",
                trace,
                format!("the row {} has usage, and is marked passed_on", row.id),
            );
        }
        check_reservations(evidence, trace, verdict);
        if !lists_attempts(evidence, trace) {
            let exception = evidence
                .timeline
                .was_killed(trace.call.gateway, &trace.span)
                .then_some(exceptions::KILLED_GATEWAY);
            let detail = format!(
                "the rows have {:?}, and the providers {:?}",
                trace.list_recorded_attempts(),
                trace.attempts
            );
            verdict.report_unless(exception, "differs", trace, detail);
        }
    }
}

/// Each model, and each spelling of a model, has its own names. So it needs its own reservation, unless the call has an
/// idempotency key.
fn check_reservations(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let may_lack_rows = trace.is_disturbed || trace.ran_without_ledger() || evidence.may_be_dry_run(trace);
    if trace.request.has_key() || may_lack_rows {
        return;
    }
    let names = trace.list_sent_names();
    let reservations = trace.count_reservations();
    if names.len() > 1 && reservations < names.len() as u64 {
        verdict.report_call(
            "shared_reservation",
            trace,
            format!("{names:?} ran on {reservations} reservations"),
        );
    }
}

fn lists_attempts(evidence: &Evidence<'_>, trace: &Trace<'_>) -> bool {
    if trace.rows.iter().any(|row| row.attempts.len() == RECORDED_ATTEMPTS_MAX) {
        return true;
    }
    let recorded = trace.list_recorded_attempts();
    if recorded.is_empty() {
        // The list is left out if the first attempt was answered.
        return match trace.attempts[..] {
            [] => true,
            [only] => match only.behaviour {
                // A provider's rejection goes to the caller, and so counts as an answer.
                Behaviour::Fail(_) => only.is_rejected(),
                Behaviour::Hang | Behaviour::Disconnect => false,
                Behaviour::Answer | Behaviour::OmitUsage | Behaviour::Cut | Behaviour::BreakOff => true,
            },
            _ => false,
        };
    }
    let mut arrived = trace.attempts.iter().peekable();
    for attempt in recorded {
        let is_abandoned = trace.is_abandoned(attempt, evidence.first_setup());
        if arrived.next_if(|sent| describes(attempt, sent, is_abandoned)).is_none() && !is_abandoned {
            return false;
        }
    }
    arrived.next().is_none()
}

fn describes(recorded: &RowAttempt, sent: &Attempt, is_abandoned: bool) -> bool {
    let status = match sent.behaviour {
        Behaviour::Fail(status) => status,
        Behaviour::Hang | Behaviour::Disconnect => 0,
        Behaviour::Answer | Behaviour::OmitUsage | Behaviour::Cut | Behaviour::BreakOff => 200,
    };
    recorded.upstream == sent.upstream
        && recorded.model == sent.model
        && (is_abandoned || recorded.status == status)
}

//! Requests that may wait in line.

pub mod idle;

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions;
use super::trace::Trace;
use crate::case::acts::Fault;
use crate::case::setup::{Limit, LimitKind, Scope};
use crate::history::Row;

/// The longest pause before an upstream is asked again: the cases' `retry_wait_ms_max`.
const RETRY_PAUSE_MS_MAX: u64 = 1_000;
/// What a wait may last beyond its `wait_max` and the slack.
const WAIT_OVERRUN_MS_MAX: u64 = 10_000;
/// What the manual promises each user at a concurrency cap.
const PLACES_PER_SLOT_MIN: u64 = 4;
/// How long the place of a caller that has left stays in line.
const PLACE_LAPSE_MS: u64 = 2_000;
/// The test's clock and the gateway's both round down.
const ROUNDING_MS: u64 = 2;

pub fn check_waits(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        if !evidence.may_wait(trace) {
            if let Some(waited_ms @ 1..) = trace.find_waited_ms() {
                verdict.report_call(
                    "wait_without_line",
                    trace,
                    format!("a row says it has waited {waited_ms} ms"),
                );
            }
            continue;
        }
        let is_calm = !trace.is_disturbed && !evidence.may_meet_slow_ledger(trace);
        if is_calm {
            check_patience(evidence, trace, verdict);
            check_wait_ends(evidence, trace, verdict);
            check_wait_is_needed(evidence, trace, verdict);
        }
        if is_calm && !trace.request.entry.is_program() {
            check_wait_is_recorded(trace, verdict);
            check_nothing_is_held(trace, verdict);
        }
        check_recorded_wait_is_true(trace, verdict);
        check_counted(evidence, trace, verdict);
        check_order(evidence, trace, verdict);
    }
}

/// The longest time from one attempt, or from the sending, to the next attempt without a wait. The gateway may end a
/// reservation, ask again, and reserve at a quota: that is two steps.
fn bound_step_ms(trace: &Trace<'_>) -> u64 {
    2 * trace.slack_ms
}

/// A request reaches a provider, or is refused, soon after its longest `wait_max`.
fn check_wait_ends(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let wait_max_ms =
        evidence.list_limits(trace).iter().filter_map(|limit| limit.wait_max_ms).max().unwrap_or(0);
    let until_ms = trace.attempts.first().map_or(trace.call.ended_ms, |first| trace.find_begin_ms(first));
    let took_ms = until_ms.saturating_sub(trace.call.sent_ms);
    if took_ms > wait_max_ms + trace.slack_ms + WAIT_OVERRUN_MS_MAX {
        verdict.report_call(
            "too_long",
            trace,
            format!("it may wait {wait_max_ms} ms, and has waited {took_ms} ms"),
        );
    }
}

/// A request waits only if one of its limits may be full.
fn check_wait_is_needed(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let Some(waited_ms @ 1..) = trace.find_waited_ms() else { return };
    let limits = evidence.list_limits(trace);
    if !limits.iter().any(|limit| evidence.may_be_full(limit, trace)) {
        let has_shards = limits.iter().any(|limit| evidence.may_be_in_shards(limit));
        let detail = format!("it has waited {waited_ms} ms, and all its limits had room");
        verdict.report_unless(
            has_shards.then_some(exceptions::SHARDS_HOLD_CAPACITY),
            "needless",
            trace,
            detail,
        );
    }
}

/// `waited_ms` is no longer than the time that the caller has spent before the attempt that answered.
fn check_recorded_wait_is_true(trace: &Trace<'_>, verdict: &mut Verdict) {
    let Some(waited_ms) = trace.find_waited_ms() else { return };
    let until_ms = trace.find_delivered().map_or(*trace.span.end(), |answer| answer.arrived_ms);
    let seen_ms = until_ms.saturating_sub(trace.call.sent_ms);
    if waited_ms > seen_ms + ROUNDING_MS {
        let detail = format!("a row says it has waited {waited_ms} ms, and the caller saw {seen_ms} ms");
        verdict.report_call("wait_overstated", trace, detail);
    }
}

/// `waited_ms` explains the time before the first attempt.
fn check_wait_is_recorded(trace: &Trace<'_>, verdict: &mut Verdict) {
    let Some(first) = trace.attempts.first().filter(|_| !trace.has_lost_attempt()) else { return };
    let Some(waited_ms) = trace.find_waited_ms() else { return };
    let seen_ms = trace.find_begin_ms(first).saturating_sub(trace.call.sent_ms);
    if waited_ms + bound_step_ms(trace) < seen_ms {
        let detail = format!("the rows say it has waited {waited_ms} ms, and the caller saw {seen_ms} ms");
        verdict.report_call("wait_understated", trace, detail);
    }
}

/// A waiting request has no open reservation, unless an earlier attempt may be charged.
fn check_nothing_is_held(trace: &Trace<'_>, verdict: &mut Verdict) {
    let step_ms = bound_step_ms(trace);
    for row in &trace.rows {
        if let Some((reserved_ms, started_ms)) = row.reserved_ms.zip(row.started_ms)
            && reserved_ms + step_ms < started_ms
        {
            let detail = format!("{} was held for {} ms before its start", row.id, started_ms - reserved_ms);
            verdict.report_call("held_before_start", trace, detail);
        }
    }
    if trace.has_lost_attempt() {
        return;
    }
    let free_attempts =
        trace.attempts.iter().take_while(|attempt| !attempt.may_have_run() && !attempt.is_rejected());
    for (failed, next) in free_attempts.zip(trace.attempts.iter().skip(1)) {
        let Some(failed_ms) = failed.ended_ms else { continue };
        let has_waited = failed_ms + RETRY_PAUSE_MS_MAX + step_ms < trace.find_begin_ms(next);
        let was_held = trace.rows.iter().any(|row| {
            row.reserved_ms.is_some_and(|ms| ms <= failed_ms)
                && row.ended_ms.is_some_and(|ms| ms >= next.arrived_ms)
        });
        if has_waited && was_held {
            let detail = format!(
                "a reservation stayed open for {} ms after a free failure",
                next.arrived_ms - failed_ms
            );
            verdict.report_call("held_between_attempts", trace, detail);
        }
    }
}

/// A request is not refused before its time, unless a limit without a line, or a budget, may be full too.
fn check_patience(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let Some(error) = trace.error() else { return };
    let is_busy = error.code == "upstream_busy";
    let limits = evidence.list_limits(trace);
    let is_cause = |limit: &&Limit| match &error.limit {
        Some(id) => limit.id == *id && matches!(error.reason.as_deref(), Some("held" | "spent" | "debt")),
        None => is_busy && limit.upstream.is_some() && evidence.may_be_full(limit, trace),
    };
    let Some(limit) = limits.iter().copied().find(is_cause) else { return };
    let Some(wait_max_ms) = limit.wait_max_ms else { return };
    let took_ms = trace.call.ended_ms - trace.call.sent_ms;
    let is_spent = limit.kind == LimitKind::Budget && error.reason.as_deref() != Some("held");
    let has_other_cause = limits.iter().any(|other| {
        let has_no_line = other.wait_max_ms.is_none() || other.kind == LimitKind::Budget;
        *other != limit
            && has_no_line
            && (evidence.may_be_full(other, trace) || evidence.may_be_in_shards(other))
    });
    if took_ms + trace.slack_ms >= wait_max_ms || is_spent || has_other_cause {
        return;
    }
    let is_slow = limits.iter().any(|limit| may_move_too_slowly(evidence, limit, trace));
    let detail = format!("{} lets it wait {wait_max_ms} ms, and it was refused after {took_ms} ms", limit.id);
    let has_no_place = limits.iter().any(|limit| may_lack_place(evidence, limit, trace));
    let exception =
        is_slow.then_some(exceptions::SLOW_LINE).or(has_no_place.then_some(exceptions::FEW_PLACES));
    verdict.report_unless(exception, "refused_early", trace, detail);
}

/// Whether its user may have all its places at a concurrency cap.
fn may_lack_place(evidence: &Evidence<'_>, limit: &Limit, trace: &Trace<'_>) -> bool {
    let is_own_and_open = |rival: &&&Trace<'_>| {
        Scope::User.joins(&trace.request.caller, &rival.request.caller)
            && rival.call.ended_ms + PLACE_LAPSE_MS >= trace.call.sent_ms
    };
    let own_count = evidence.list_rivals(limit, trace).iter().filter(is_own_and_open).count() as u64;
    limit.kind == LimitKind::Cap && limit.upstream.is_none() && own_count > PLACES_PER_SLOT_MIN * limit.amount
}

fn may_move_too_slowly(evidence: &Evidence<'_>, limit: &Limit, trace: &Trace<'_>) -> bool {
    let LimitKind::Rate { per_second } = limit.kind else { return false };
    let Some(wait_max_ms) = limit.wait_max_ms else { return false };
    let open = evidence
        .list_rivals(limit, trace)
        .into_iter()
        .filter(|rival| evidence.find_release_ms(limit, rival) >= trace.call.sent_ms);
    let demand: u64 = open.map(|rival| evidence.bound_demand(limit, rival, true)).sum();
    let left_ms = wait_max_ms.saturating_sub(trace.call.ended_ms - trace.call.sent_ms);
    // Calls that have ended may have left a debt.
    let shortfall = evidence.bound_level(limit, trace).saturating_sub(limit.amount);
    demand.max(shortfall) * 1_000 > per_second * left_ms
}

/// A request that has waited never runs on a shard or an open route.
fn check_counted(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let uncounted = trace.rows.iter().filter(|row| row.ran_without_ledger());
    // The row of a failed attempt stays open while its fallback waits, and then shows that later wait.
    let find_earlier_wait_ms = |row: &Row| {
        let has_answer = trace.find_delivered().is_some() && !row.has_mark("passed_on");
        let open_ms = row.ended_ms.zip(row.started_ms).map_or(0, |(end, start)| end.saturating_sub(start));
        if has_answer { row.waited_ms } else { row.waited_ms.saturating_sub(open_ms) }
    };
    let Some(row) = uncounted.max_by_key(|row| find_earlier_wait_ms(row)) else { return };
    let faults = evidence.timeline.list_faults(&trace.span);
    let was_seen_waiting = trace.attempts.first().zip(faults.first()).is_some_and(|(first, fault)| {
        trace.call.sent_ms + trace.slack_ms < trace.find_begin_ms(first).min(fault.began_ms)
    });
    if (was_seen_waiting || find_earlier_wait_ms(row) > 0) && !evidence.may_be_dry_run(trace) {
        verdict.report_call("uncounted", trace, format!("it has waited, and then ran as {}", row.kind));
    }
}

/// A user's requests pass the same lines in their order.
fn check_order(evidence: &Evidence<'_>, trace: &Trace<'_>, verdict: &mut Verdict) {
    let Some(lines) = list_passed_lines(evidence, trace) else { return };
    let Some(attempt) = trace.attempts.first() else { return };
    let faults = evidence.timeline.list_faults(&trace.span);
    let has_new_leader = faults.iter().any(|done| done.fault == Fault::KillLeader);
    if trace.is_disturbed && !has_new_leader {
        return;
    }
    let is_clearly_before = |one_ms: u64, other_ms: u64| {
        one_ms + evidence.timeline.find_slack_ms(&(one_ms..=other_ms)) < other_ms
    };
    let overtakes = |other: &&Trace<'_>| {
        Scope::User.joins(&trace.request.caller, &other.request.caller)
            && is_clearly_before(trace.call.sent_ms, other.call.sent_ms)
            && other.attempts.first().is_some_and(|first| {
                is_clearly_before(other.find_begin_ms(first), trace.find_begin_ms(attempt))
            })
            && list_passed_lines(evidence, other).is_some_and(|passed| passed == lines)
    };
    let Some(other) = evidence.traces.iter().find(overtakes) else { return };
    let kind = if has_new_leader {
        "overtaken_at_new_leader"
    } else if trace.request.has_key() {
        "overtaken_with_key"
    } else {
        "overtaken"
    };
    // Only its admission tells a request that it needs the quota of a cheaper model.
    let may_wait_again = evidence.is_degraded(trace, attempt)
        && lines.iter().any(|limit| limit.upstream.is_some() && evidence.may_be_full(limit, trace));
    let has_met_no_line = other.find_waited_ms() == Some(0)
        && faults.iter().any(|done| {
            done.fault == Fault::KillLeader
                && (done.began_ms..=done.recovered_ms).contains(&other.call.sent_ms)
        });
    verdict.report_unless(
        may_wait_again
            .then_some(exceptions::WAITS_AGAIN)
            .or(has_met_no_line.then_some(exceptions::NEW_LEADER_HAS_NO_LINE)),
        kind,
        trace,
        format!("the later request {} of its user has run first", other.call.request),
    );
}

/// The limits with a line that the call's first attempt had to pass. `None` if the call may also have stood in another line, or
/// in that of a budget, which keeps no order.
fn list_passed_lines<'a>(evidence: &'a Evidence<'_>, trace: &Trace<'_>) -> Option<Vec<&'a Limit>> {
    let first = trace.attempts.first()?;
    let has_unsent_attempt =
        trace.rows.iter().flat_map(|row| &row.attempts).any(|attempt| attempt.status == 0);
    if has_unsent_attempt || trace.ran_without_ledger() {
        return None;
    }
    let mut lines = Vec::new();
    for limit in evidence.list_limits(trace).into_iter().filter(|limit| limit.wait_max_ms.is_some()) {
        if limit.kind == LimitKind::Budget {
            if evidence.may_be_full(limit, trace) || evidence.may_be_in_shards(limit) {
                return None;
            }
        } else if evidence.is_meant_for(limit, trace, first)
            && evidence.find_exemption(limit, trace, first).is_none()
        {
            lines.push(limit);
        } else {
            return None;
        }
    }
    Some(lines)
}

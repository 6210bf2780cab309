//! What each call has to pay. Its *bill* is the sum of its rows, without refunds.

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions::{self, Exception};
use super::trace::Trace;
use crate::case::requests::{Entry, Usage};
use crate::case::setup::Unit;
use crate::history::{Attempt, Reply};

const UNITS: [Unit; 2] = [Unit::Tokens, Unit::Micros];

/// A whole answer is billed once, at the price of the model that was sent.
pub fn check_answers(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let Reply::Answer(answer) = &trace.call.reply else { continue };
        let Some(attempt) = trace.find_delivered() else { continue };
        let exception = evidence.may_have_lost_open_run(trace).then_some(exceptions::LOST_OPEN_RUN);
        if let Some(detail) = compare_bill(evidence, trace, attempt) {
            verdict.report_unless(exception, "wrong_bill", trace, detail);
            continue;
        }
        let billed = trace.sum_bill(Unit::Micros);
        if trace.request.entry != Entry::Background && answer.micros != Some(billed as u64) {
            let detail = format!("the caller was told {:?} micros, and {billed} are billed", answer.micros);
            verdict.report_call("wrong_header", trace, detail);
        }
    }
}

/// A caller who leaves pays for the whole answer, like one who stays.
pub fn check_abandoned_answers(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        if let Some(attempt) = trace.find_abandoned(evidence.first_setup())
            && let Some(detail) = compare_bill(evidence, trace, attempt)
        {
            verdict.report_call("wrong_bill", trace, detail);
        }
    }
}

fn compare_bill(evidence: &Evidence<'_>, trace: &Trace<'_>, attempt: &Attempt) -> Option<String> {
    UNITS.into_iter().find_map(|unit| {
        let due = evidence.measure_due(trace, unit, &attempt.model, attempt.usage);
        let billed = trace.sum_bill(unit);
        let is_right = u64::try_from(billed).is_ok_and(|billed| due.contains(&billed));
        (!is_right).then(|| {
            format!("{billed} {unit:?} are billed for an answer of {} that used {due:?}", attempt.model)
        })
    })
}

/// If no attempt may have run, nothing is billed.
pub fn check_free_failures(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let is_free = !trace.attempts.iter().any(|attempt| attempt.may_have_run());
        if !is_free
            || matches!(trace.call.reply, Reply::Settled(_))
            || UNITS.iter().all(|unit| trace.sum_bill(*unit) == 0)
        {
            continue;
        }
        let detail =
            format!("{} tokens are billed, but no attempt can have run", trace.sum_bill(Unit::Tokens));
        verdict.report_unless(find_reason_for_hold(evidence, trace), "charged", trace, detail);
    }
}

/// Why the call may cost what it held, whatever the providers' book says.
fn find_reason_for_hold(evidence: &Evidence<'_>, trace: &Trace<'_>) -> Option<Exception> {
    let has_no_reply = matches!(trace.call.reply, Reply::Lost | Reply::HungUp);
    let was_killed = has_no_reply && evidence.timeline.was_killed(trace.call.gateway, &trace.span);
    if was_killed
        && UNITS.iter().all(|unit| trace.sum_bill(*unit) <= bound_open_holds(evidence, trace, *unit) as i64)
    {
        return Some(exceptions::KILLED_GATEWAY);
    }
    let recorded = trace.list_recorded_attempts().into_iter().enumerate();
    let mut abandoned = recorded.filter(|(_, attempt)| trace.is_abandoned(attempt, evidence.first_setup()));
    let is_unread =
        abandoned.any(|(index, _)| !trace.attempts.get(index).is_some_and(|attempt| attempt.may_have_run()));
    let bound = |unit: Unit| evidence.bound_hold(trace, unit).min(bound_stream_cost(evidence, trace, unit));
    let is_within_hold = UNITS.iter().all(|unit| trace.sum_bill(*unit) <= bound(*unit) as i64);
    (is_unread && is_within_hold).then_some(exceptions::UNREAD_FAILURE)
}

/// The most that a killed gateway leaves open for a call: the hold of an earlier model, and that of its fallback. Each is for the
/// body that was sent. Only a reservation whose body has not left yet may still hold all that the caller asked for.
fn bound_open_holds(evidence: &Evidence<'_>, trace: &Trace<'_>, unit: Unit) -> u64 {
    let whole = evidence.bound_hold(trace, unit);
    if trace.ran_without_ledger() || evidence.may_meet_slow_ledger(trace) {
        return 2 * whole;
    }
    if evidence.shares_reservation(trace) {
        return whole;
    }
    let mut holds: Vec<u64> = Vec::new();
    for name in trace.list_sent_names() {
        let attempts = trace.attempts.iter().filter(|attempt| attempt.model == name);
        let hold = attempts.map(|attempt| bound_cost(evidence, trace, attempt, unit)).max();
        holds.extend(hold.map(|hold| hold.min(bound_stream_cost(evidence, trace, unit))));
    }
    let unsent = (trace.count_reservations() as usize).saturating_sub(holds.len());
    holds.extend(std::iter::repeat_n(whole, unsent));
    holds.sort_unstable();
    holds.iter().rev().take(2).sum()
}

/// A call without a whole answer pays something if an attempt may have run, but no more than one such attempt could cost.
pub fn check_estimates(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let attempts: Vec<&Attempt> =
            trace.attempts.iter().copied().filter(|attempt| attempt.may_have_run()).collect();
        if attempts.is_empty() || trace.request.entry.is_program() || trace.find_delivered().is_some() {
            continue;
        }
        let counts_money = evidence.first_setup().limits.iter().any(|limit| limit.unit == Unit::Micros);
        if trace.sum_bill(Unit::Tokens) <= 0 || (counts_money && trace.sum_bill(Unit::Micros) <= 0) {
            let exception = if trace.attempts.last().is_some_and(|last| last.is_rejected()) {
                Some(exceptions::REJECTED_REQUEST)
            } else {
                evidence.may_have_lost_open_run(trace).then_some(exceptions::LOST_OPEN_RUN)
            };
            verdict.report_unless(
                exception,
                "free",
                trace,
                "an attempt may have run, but it is not billed".to_owned(),
            );
        }
        for unit in UNITS {
            let most = attempts
                .iter()
                .map(|attempt| bound_cost(evidence, trace, attempt, unit))
                .max()
                .unwrap_or_default();
            let billed = trace.sum_bill(unit);
            if billed > most as i64 {
                let detail =
                    format!("{billed} {unit:?} are billed, but no attempt could cost more than {most}");
                verdict.report_unless(find_reason_for_hold(evidence, trace), "too_much", trace, detail);
                break;
            }
        }
    }
}

/// A stream without a whole answer pays for what the provider can have done in that time, and not for its maximum.
pub fn check_failed_streams(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in
        evidence.traces.iter().filter(|trace| trace.request.streams && trace.find_delivered().is_none())
    {
        // After a crash, the hold is all that is known of a run on a shard, and of a reservation whose body has not left.
        let was_killed = evidence.timeline.was_killed(trace.call.gateway, &trace.span);
        let has_unsent_reservation = trace.count_reservations() > trace.list_sent_names().len() as u64;
        for row in &trace.rows {
            let is_unfair = |unit: &Unit| row.count(*unit) > bound_stream_cost(evidence, trace, *unit) as i64;
            let Some(unit) = UNITS.into_iter().find(is_unfair) else { continue };
            let is_unknown = was_killed && (row.ran_without_ledger() || has_unsent_reservation);
            let detail = format!("{} {unit:?} are billed for a stream that has failed", row.count(unit));
            verdict.report_unless(
                is_unknown.then_some(exceptions::KILLED_GATEWAY),
                "too_much",
                trace,
                detail,
            );
        }
    }
}

/// Twice the price of the uncached prompt, the output that providers have sent, and a usual completion for each minute begun.
/// The caller's clock counts the minutes. A request that does not stream has no such bound.
fn bound_stream_cost(evidence: &Evidence<'_>, trace: &Trace<'_>, unit: Unit) -> u64 {
    if !trace.request.streams || !evidence.first_setup().has_expected_cost {
        return i64::MAX as u64;
    }
    let minutes = (trace.span.end() - trace.span.start()) / 60_000 + 1;
    let sent = trace.attempts.iter().map(|attempt| attempt.usage.completion).max().unwrap_or_default();
    let usage = Usage {
        prompt: trace.request.usage.prompt,
        cached: 0,
        completion: sent + minutes * evidence.first_setup().completion_tokens(),
    };
    let names = evidence.list_candidates(trace).into_iter().map(|(_, candidate)| candidate.sent_name);
    2 * names.map(|name| *evidence.measure(trace, unit, &name, usage).end()).max().unwrap_or_default()
}

fn bound_cost(evidence: &Evidence<'_>, trace: &Trace<'_>, attempt: &Attempt, unit: Unit) -> u64 {
    // Without a maximum, the gateway books its estimate, or an estimate of the text. The mock's tokens have up to 6 bytes.
    // A maximum that protects a budget does not change that.
    let usual = evidence.first_setup().completion_tokens();
    let maximum = attempt.max_tokens.filter(|sent| trace.request.max_tokens.is_some() || *sent < usual);
    let completion = maximum.unwrap_or(usual.max(2 * attempt.usage.completion));
    // A linked prompt is larger than its estimate.
    let prompt = attempt.usage.prompt.max(*trace.request.bound_prompt_estimate().end());
    let usage = Usage { prompt, cached: 0, completion };
    *evidence.measure(trace, unit, &attempt.model, usage).end()
}

/// What a program has settled is booked once, as stated.
pub fn check_programs(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for trace in &evidence.traces {
        let Reply::Settled(settlement) = &trace.call.reply else { continue };
        if !settlement.is_acknowledged {
            let was_killed = evidence.timeline.was_killed(trace.call.gateway, &trace.span);
            let exception =
                (was_killed && trace.ran_without_ledger()).then_some(exceptions::LOST_SHARD_RESERVATION);
            verdict.report_unless(exception, "refused", trace, "the settlement was refused".to_owned());
            continue;
        }
        let billed = UNITS.map(|unit| trace.sum_bill(unit));
        let difference = match (settlement.micros, trace.attempts.first()) {
            (None, Some(attempt)) => compare_bill(evidence, trace, attempt),
            (micros, _) => {
                let stated = [settlement.tokens, micros.unwrap_or_default()].map(|amount| amount as i64);
                (billed != stated)
                    .then(|| format!("{stated:?} tokens and micros were settled, and {billed:?} are billed"))
            }
        };
        if let Some(detail) = difference {
            verdict.report_call("wrong_bill", trace, detail);
        }
    }
}

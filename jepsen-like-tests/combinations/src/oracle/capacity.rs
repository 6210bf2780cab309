//! Caps, rates and quotas, as the providers have seen them.

use super::Verdict;
use super::evidence::Evidence;
use super::exceptions::Exception;
use super::rates::Charge;
use super::trace::Trace;
use crate::case::names::Caller;
use crate::case::setup::{Limit, LimitKind, Unit};
use crate::history::Attempt;

/// An attempt that a limit is meant for.
#[derive(Clone, Copy)]
struct Load<'a> {
    trace: &'a Trace<'a>,
    attempt: &'a Attempt,
    charge: Charge,
    exemption: Option<Exception>,
}

impl Load<'_> {
    /// The least that it has taken from a bucket by this time, or by any later one.
    fn measure_at(&self, at_ms: u64) -> u64 {
        if *self.trace.span.end() < at_ms { self.charge.settled } else { self.charge.running }
    }
}

pub fn check_caps_and_rates(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for limit in evidence.timeline.last_setup().limits.iter().filter(|limit| limit.kind != LimitKind::Budget)
    {
        for caller in Caller::list() {
            let loads = list_loads(evidence, limit, &caller);
            if find_excess(evidence, limit, &loads).is_none() {
                continue;
            }
            let counted: Vec<Load<'_>> =
                loads.iter().copied().filter(|load| load.exemption.is_none()).collect();
            if let Some(detail) = find_excess(evidence, limit, &counted) {
                let kind = match (&limit.upstream, limit.kind) {
                    (Some(_), _) => "quota",
                    (None, LimitKind::Cap) => "cap",
                    (None, _) => "rate",
                };
                verdict.report(kind, None, detail);
                break;
            }
            if let Some(exception) = loads.iter().find_map(|load| load.exemption) {
                verdict.excuse(exception);
            }
        }
    }
}

/// A quota of requests counts each attempt. For the other limits, only a delivered answer is certain to have counted to its end.
fn list_loads<'a>(evidence: &'a Evidence<'a>, limit: &Limit, caller: &Caller) -> Vec<Load<'a>> {
    let counts_each_attempt = limit.upstream.is_some() && limit.unit == Unit::Requests;
    let mut loads = Vec::new();
    for trace in evidence.traces.iter().filter(|trace| limit.scope.joins(caller, &trace.request.caller)) {
        let attempts =
            if counts_each_attempt { trace.attempts.clone() } else { Vec::from_iter(trace.find_delivered()) };
        for attempt in attempts.into_iter().filter(|attempt| evidence.is_meant_for(limit, trace, attempt)) {
            let charge = if limit.unit == Unit::Tokens {
                evidence.measure_charge(limit, trace, attempt)
            } else {
                Charge::fixed(1)
            };
            loads.push(Load {
                trace,
                attempt,
                charge,
                exemption: evidence.find_exemption(limit, trace, attempt),
            });
        }
    }
    loads
}

fn find_excess(evidence: &Evidence<'_>, limit: &Limit, loads: &[Load<'_>]) -> Option<String> {
    match limit.kind {
        LimitKind::Rate { per_second } => {
            loads.iter().find_map(|first| find_excess_since(evidence, limit, per_second, first, loads))
        }
        _ => loads.iter().find_map(|load| find_excess_at(limit, load.attempt.arrived_ms, loads)),
    }
}

fn find_excess_at(limit: &Limit, at_ms: u64, loads: &[Load<'_>]) -> Option<String> {
    let is_running =
        |load: &&Load<'_>| load.attempt.arrived_ms <= at_ms && load.attempt.ended_ms > Some(at_ms);
    let running: Vec<usize> = loads.iter().filter(is_running).map(|load| load.trace.call.request).collect();
    (running.len() as u64 > limit.amount).then(|| {
        format!("{} has {} slots, but the requests {running:?} ran at {at_ms} ms", limit.id, limit.amount)
    })
}

/// Calls that were sent and served within an interval can use the burst, the refill, and what earlier calls have given back.
/// Only a call that may still run when the last one is admitted can use more than it holds.
fn find_excess_since(
    evidence: &Evidence<'_>,
    limit: &Limit,
    per_second: u64,
    first: &Load<'_>,
    loads: &[Load<'_>],
) -> Option<String> {
    let from_ms = first.trace.call.sent_ms;
    let rivals = evidence.list_rivals(limit, first.trace).into_iter();
    let earlier = rivals.filter(|rival| rival.call.sent_ms < from_ms && *rival.span.end() >= from_ms);
    let returned: u64 = earlier.map(|rival| evidence.bound_demand(limit, rival, true)).sum();
    let later = || loads.iter().filter(|load| load.trace.call.sent_ms >= from_ms);
    later().find_map(|last| {
        let until_ms = last.attempt.arrived_ms;
        let served: Vec<&Load<'_>> = later().filter(|load| load.attempt.arrived_ms <= until_ms).collect();
        let last_sent_ms = served.iter().map(|load| load.trace.call.sent_ms).max().unwrap_or_default();
        let used: u64 = served.iter().map(|load| load.measure_at(last_sent_ms)).sum();
        let allowed = limit.amount + returned + (per_second * (until_ms - from_ms + 1)).div_ceil(1_000);
        (used > allowed).then(|| {
            format!("{} allows {allowed} from {from_ms} to {until_ms} ms, and {used} were served", limit.id)
        })
    })
}

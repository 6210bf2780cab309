//! A rate or a quota with far more room than the whole run needs stops nobody, however large the requests' maximums are.

use crate::case::WAVES;
use crate::case::requests::{Behaviour, IDLE_TOKENS_PER_CALLER};
use crate::case::setup::{Limit, LimitKind};
use crate::history::Reply;
use crate::oracle::Verdict;
use crate::oracle::evidence::Evidence;
use crate::oracle::trace::Trace;

pub fn check_idle_limits(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    if !evidence.is_without_faults() {
        return;
    }
    for trace in evidence.traces.iter().filter(|trace| !evidence.may_meet_slow_ledger(trace)) {
        let limits = evidence.list_limits(trace);
        let (idle, others): (Vec<&Limit>, Vec<&Limit>) =
            limits.into_iter().partition(|limit| evidence.is_idle(limit, trace));
        if idle.is_empty() {
            continue;
        }
        let refusing_id = trace.error().filter(|_| !trace.is_frozen()).and_then(|error| error.limit.as_ref());
        if let Some(limit) = idle.iter().find(|limit| Some(&limit.id) == refusing_id) {
            verdict.report_call(
                "refused",
                trace,
                format!("{} is idle, and has refused the request", limit.id),
            );
        }
        if others.iter().any(|limit| evidence.may_be_full(limit, trace) || evidence.may_be_in_shards(limit)) {
            continue;
        }
        if trace.has_code("upstream_busy") {
            verdict.report_call("busy", trace, "all its quotas are idle".to_owned());
        }
        if let Some(waited_ms @ 1..) = trace.find_waited_ms() {
            verdict.report_call(
                "waited",
                trace,
                format!("it has waited {waited_ms} ms, and no limit was full"),
            );
        }
    }
}

impl Evidence<'_> {
    /// Whether all attempts were answered, and all callers stayed. Only then is the usage of the run known.
    pub fn is_without_faults(&self) -> bool {
        self.history.faults.is_empty()
            && self.history.attempts.iter().all(|attempt| attempt.behaviour == Behaviour::Answer)
            && self.history.calls.iter().all(|call| call.reply != Reply::HungUp)
    }

    /// Whether the burst and a minute's refill each cover what the whole run takes from the call's balance, and a margin for each
    /// caller. A caller sends one request in each wave. So this needs no clock.
    pub fn is_idle(&self, limit: &Limit, trace: &Trace<'_>) -> bool {
        let LimitKind::Rate { per_second } = limit.kind else { return false };
        let shares_balance = |other: &&Trace<'_>| {
            limit.scope.joins(&trace.request.caller, &other.request.caller) && self.may_cover(limit, other)
        };
        let sharing: Vec<&Trace<'_>> = self.traces.iter().filter(shares_balance).collect();
        if !sharing.iter().all(|other| self.is_weighed(limit, other)) {
            return false;
        }
        let counts = limit.counts.unwrap_or_default();
        let used: u64 =
            sharing.iter().map(|other| counts.weigh(other.request.usage, other.request.max_tokens)).sum();
        let count_callers =
            |wave: usize| sharing.iter().filter(|other| other.request.wave == Some(wave)).count() as u64;
        let callers = (0..WAVES).map(count_callers).max().unwrap_or_default();
        limit.amount.min(60 * per_second) >= used + IDLE_TOKENS_PER_CALLER * callers.max(1)
    }
}

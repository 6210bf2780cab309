//! A history, sorted by calls, with the questions that several checkers ask.

use std::collections::BTreeMap;

use super::exceptions::{self, Exception};
use super::timeline::{Span, Timeline};
use super::trace::{Role, Trace};
use crate::case::acts::{Act, Fault};
use crate::case::names::{REQUEST_LABEL, is_alias};
use crate::case::requests::Entry;
use crate::case::setup::{Candidate, Limit, LimitKind, OnUnavailable, Scope, Setup};
use crate::history::{Attempt, Call, History, Reply, Row};

/// A gateway polls a background response after 0.5 s and 1.5 s. The mock provider has finished by then.
const BACKGROUND_MS: u64 = 2_000;
/// The place of a caller who has left stays in its line for a second after its next call was due.
const LAPSE_MS: u64 = 2_000;

/// A gateway probes the ledger once a second, and a probe may take three.
const BREAKER_MS: u64 = 4_000;

/// The slack on a machine whose writes take about a second.
const STALLED_SLACK_MS: u64 = 4_000;

pub struct Evidence<'a> {
    pub history: &'a History,
    pub timeline: Timeline<'a>,
    pub traces: Vec<Trace<'a>>,
}

impl Row {
    pub fn find_request(&self) -> Option<usize> {
        self.labels.get(REQUEST_LABEL)?.parse().ok()
    }
}

impl<'a> Evidence<'a> {
    pub fn new(history: &'a History) -> Evidence<'a> {
        let timeline = Timeline::new(history);
        let traces = history.calls.iter().map(|call| make_trace(history, &timeline, call)).collect();
        Evidence { history, timeline, traces }
    }

    /// For the settings that no act changes.
    pub fn first_setup(&self) -> &'a Setup {
        &self.history.case.setup
    }

    pub fn list_setups(&self, trace: &Trace<'_>) -> Vec<&Setup> {
        self.timeline.list_setups(&trace.span)
    }

    /// The candidates of a call under each setup that it may have met.
    pub fn list_candidates(&self, trace: &Trace<'_>) -> Vec<(Role, Candidate)> {
        self.list_setups(trace).into_iter().flat_map(|setup| trace.list_candidates(setup)).collect()
    }

    /// The roles in which the call may have made this attempt.
    pub fn list_roles(&self, trace: &Trace<'_>, attempt: &Attempt) -> Vec<Role> {
        let candidates = self.list_candidates(trace).into_iter();
        candidates.filter(|(_, candidate)| attempt.went_to(candidate)).map(|(role, _)| role).collect()
    }

    /// Whether the attempt may have the cheaper model of a degraded request.
    pub fn is_degraded(&self, trace: &Trace<'_>, attempt: &Attempt) -> bool {
        trace.has_mark("degraded") && self.list_roles(trace, attempt).contains(&Role::Cheaper)
    }

    pub fn may_be_dry_run(&self, trace: &Trace<'_>) -> bool {
        self.list_setups(trace).iter().any(|setup| setup.routes.is_dry_run)
    }

    /// Whether a limit or a quota may count the call.
    pub fn may_cover(&self, limit: &Limit, trace: &Trace<'_>) -> bool {
        let is_counted = |candidate: &Candidate| {
            limit.upstream.as_ref().is_none_or(|upstream| *upstream == candidate.upstream)
                && limit.model.as_ref().is_none_or(|name| self.find_models(name).contains(&candidate.model))
        };
        let is_for_all = limit.upstream.is_none() && limit.model.is_none();
        self.list_setups(trace).iter().any(|setup| setup.limits.contains(limit))
            && (is_for_all || self.list_candidates(trace).iter().any(|(_, candidate)| is_counted(candidate)))
    }

    /// The limits and quotas that may count the call.
    pub fn list_limits(&self, trace: &Trace<'_>) -> Vec<&Limit> {
        self.timeline.last_setup().limits.iter().filter(|limit| self.may_cover(limit, trace)).collect()
    }

    /// Whether the limit or quota is meant for this attempt, under each setup that the call may have met.
    pub fn is_meant_for(&self, limit: &Limit, trace: &Trace<'_>, attempt: &Attempt) -> bool {
        self.list_setups(trace).iter().all(|setup| setup.limits.contains(limit))
            && limit.upstream.as_ref().is_none_or(|upstream| *upstream == attempt.upstream)
            && limit.model.as_ref().is_none_or(|name| self.surely_names(trace, name, &attempt.model))
    }

    /// Why a limit that is meant for an attempt need not count it.
    pub fn find_exemption(&self, limit: &Limit, trace: &Trace<'_>, attempt: &Attempt) -> Option<Exception> {
        if limit.upstream.is_some() {
            return self.may_skip_quota(trace, attempt).then_some(exceptions::QUOTA_IN_OUTAGE);
        }
        let is_per_model = limit.scope == Scope::Model;
        let depends_on_model = limit.model.is_some() || is_per_model;
        let needs_alias =
            limit.model.as_deref().is_some_and(is_alias) || (is_per_model && self.limits_alias_of(attempt));
        if self.may_be_dry_run(trace) {
            Some(exceptions::DRY_RUN)
        } else if trace.has_row("open_run") || self.may_have_lost_open_run(trace) {
            Some(exceptions::OPEN_ROUTE)
        } else if trace.has_row("shard_run") && limit.scope.is_below_tenant() {
            Some(exceptions::SHARD_SKIPS_USERS)
        } else if needs_alias && trace.is_by_limiter() {
            Some(exceptions::LIMITER_KNOWS_NO_ALIAS)
        } else if depends_on_model && self.is_degraded(trace, attempt) {
            Some(exceptions::DEGRADED_AFTER_RESERVING)
        } else if is_per_model && (self.shares_reservation(trace) || self.may_be_renamed(trace, attempt)) {
            Some(exceptions::ONE_COUNTED_NAME)
        } else {
            None
        }
    }

    /// Whether the gateway may have lacked the ledger before the attempt. A request that has waited never skips a quota.
    fn may_skip_quota(&self, trace: &Trace<'_>, attempt: &Attempt) -> bool {
        let faults = self.timeline.list_faults(&(trace.call.sent_ms..=attempt.arrived_ms));
        // A cut also closes the nodes' public addresses, which the other gateway may use.
        let has_outage = faults.iter().any(|done| !matches!(done.fault, Fault::KillGateway { .. }));
        let has_waited = trace.find_waited_ms() > Some(0)
            && trace.find_delivered().is_some_and(|last| last.id == attempt.id);
        !has_waited && (has_outage || self.may_meet_slow_ledger(trace))
    }

    pub fn may_wait(&self, trace: &Trace<'_>) -> bool {
        self.list_limits(trace).iter().any(|limit| limit.wait_max_ms.is_some())
    }

    /// Until when the call may take room in a limit. If it ends without a last ask, or goes to another model than it has waited
    /// for, a line keeps that room until the place lapses.
    pub fn find_release_ms(&self, limit: &Limit, trace: &Trace<'_>) -> u64 {
        let may_leave_place = match &trace.call.reply {
            Reply::Error(error) => matches!(error.status, 401 | 403 | 404 | 409) || trace.is_frozen(),
            Reply::Answer(answer) => answer.is_replay,
            _ => false,
        };
        let may_leave_quota = limit.upstream.is_some() && trace.has_mark("degraded");
        let may_lapse =
            limit.kind != LimitKind::Budget && (may_leave_place || may_leave_quota) && self.may_wait(trace);
        *trace.span.end() + if may_lapse { LAPSE_MS } else { 0 }
    }

    /// Whether a gateway was killed after this call may have passed without the ledger.
    pub fn may_have_lost_open_run(&self, trace: &Trace<'_>) -> bool {
        let may_pass =
            self.first_setup().routes.on_unavailable == OnUnavailable::Open || self.may_be_dry_run(trace);
        may_pass && trace.rows.is_empty() && self.timeline.was_killed(trace.call.gateway, &trace.span)
    }

    /// Whether the machine was so busy that the ledger may have missed the gateways' deadline without a fault.
    pub fn may_meet_slow_ledger(&self, trace: &Trace<'_>) -> bool {
        // A gateway's circuit breaker stays open for a while after the slow calls.
        let recently = trace.call.sent_ms.saturating_sub(BREAKER_MS)..=*trace.span.end();
        let slack_ms = self.timeline.find_slack_ms(&recently);
        let deadline_ms = self.first_setup().ledger_deadline_ms;
        // On a stalled machine, a gateway's own threads can wait far longer than a timed write.
        let has_starved =
            slack_ms >= STALLED_SLACK_MS && trace.call.ended_ms - trace.call.sent_ms >= deadline_ms;
        slack_ms >= deadline_ms
            || has_starved
            || (trace.is_by_limiter() && self.timeline.is_limiter_recovering(trace.call.sent_ms))
    }

    /// Whether a freeze or the removal of a person may have stopped the call, for one of its models or for all.
    pub fn may_be_frozen(&self, trace: &Trace<'_>) -> bool {
        let caller = &trace.request.caller;
        self.timeline.list_stops().iter().filter(|stop| stop.may_hold_in(&trace.span)).any(|stop| match &stop
            .done
            .act
        {
            Act::Freeze(frozen) => {
                frozen.names(caller) && frozen.model.as_ref().is_none_or(|name| self.may_name(trace, name))
            }
            Act::FreezePerson(user) | Act::RemovePerson(user) => *user == caller.user,
            _ => false,
        })
    }

    /// The time from which the call must have been judged: after a wait, shortly before its first attempt.
    pub fn find_turn(&self, trace: &Trace<'_>) -> Span {
        let arrived_ms = trace.attempts.first().map_or(0, |attempt| trace.find_begin_ms(attempt));
        let has_waited = self.may_wait(trace) && !trace.is_disturbed;
        let turn_ms = if has_waited { arrived_ms.saturating_sub(trace.slack_ms) } else { 0 };
        turn_ms.max(trace.call.sent_ms)..=*trace.span.end()
    }

    pub fn list_calls_of(&self, request: usize) -> Vec<&Trace<'a>> {
        self.traces.iter().filter(|trace| trace.call.request == request).collect()
    }
}

fn make_trace<'a>(history: &'a History, timeline: &Timeline<'a>, call: &'a Call) -> Trace<'a> {
    let request = &history.case.requests[call.request];
    let mut attempts: Vec<&Attempt> = Vec::new();
    let mut repeats_without_maximum = BTreeMap::new();
    for attempt in history.attempts.iter().filter(|attempt| attempt.trace_id == call.trace_id) {
        // If a provider rejects a maximum that the gateway has added, the repeat without it belongs to the same attempt.
        let is_repeated = |earlier: &mut &Attempt| {
            earlier.is_rejected()
                && earlier.max_tokens.is_some()
                && attempt.max_tokens.is_none()
                && (&earlier.upstream, &earlier.model) == (&attempt.upstream, &attempt.model)
        };
        if let Some(rejected) = attempts.pop_if(is_repeated) {
            repeats_without_maximum.insert(attempt.id, rejected.arrived_ms);
        }
        attempts.push(attempt);
    }
    let is_own = |row: &&Row| {
        row.kind != "reversal" && find_call(history, row).is_some_and(|owner| owner.trace_id == call.trace_id)
    };
    let rows = history.rest.rows.iter().filter(is_own).collect();

    let mut end_ms = call.ended_ms;
    if call.reply == Reply::HungUp {
        end_ms = attempts.iter().filter_map(|attempt| attempt.ended_ms).fold(end_ms + LAPSE_MS, u64::max);
    }
    if request.entry == Entry::Background && !attempts.is_empty() {
        end_ms += BACKGROUND_MS;
    }
    let slack_ms = timeline.find_slack_ms(&(call.sent_ms..=end_ms));
    end_ms += slack_ms;
    let faults = timeline.list_faults(&(call.sent_ms..=end_ms));
    let end_ms = faults.iter().map(|fault| fault.recovered_ms).fold(end_ms, u64::max);
    Trace {
        call,
        request,
        attempts,
        repeats_without_maximum,
        rows,
        span: call.sent_ms..=end_ms,
        is_disturbed: !faults.is_empty(),
        slack_ms,
    }
}

/// The call that has caused a row. A killed gateway books without the trace id, and only the label names the request then.
pub fn find_call<'a>(history: &'a History, row: &Row) -> Option<&'a Call> {
    let request = row.find_request()?;
    let calls = || history.calls.iter().filter(move |call| call.request == request);
    let same_booking = || history.rest.rows.iter().filter(|other| other.id == row.id);
    let by_trace = calls().find(|call| same_booking().any(|other| other.trace_id == call.trace_id));
    let was_cut = |call: &&Call| matches!(call.reply, Reply::Lost | Reply::HungUp);
    let has_attempt = |call: &&Call| history.attempts.iter().any(|attempt| attempt.trace_id == call.trace_id);
    by_trace.or_else(|| calls().max_by_key(|call| (was_cut(call), has_attempt(call))))
}

//! Budgets: their balances against the rows, and their amounts against what the providers have answered.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::Verdict;
use super::evidence::{Evidence, find_call};
use super::exceptions::{self, Exception};
use super::trace::{Role, Trace};
use crate::case::names::{Caller, Model, is_alias};
use crate::case::requests::Usage;
use crate::case::setup::{Candidate, Limit, LimitKind, Scope};
use crate::history::{Row, Subject};

/// Whether a budget has counted a row.
enum Counted {
    Yes,
    No,
    Maybe,
}

impl Evidence<'_> {
    pub fn list_budgets(&self) -> impl Iterator<Item = &Limit> {
        self.timeline.last_setup().limits.iter().filter(|limit| limit.kind == LimitKind::Budget)
    }

    /// The least and the most that the chosen rows add to a balance.
    pub fn sum_rows(
        &self,
        limit: &Limit,
        subject: &Subject,
        is_chosen: impl Fn(&Row) -> bool,
    ) -> RangeInclusive<i64> {
        let mut least = 0;
        let mut most = 0;
        for row in
            self.history.rest.rows.iter().filter(|row| is_chosen(row) && find_subject(limit, row) == *subject)
        {
            let amount = row.count(limit.unit);
            match self.is_counted(limit, row) {
                Counted::Yes => {
                    least += amount;
                    most += amount;
                }
                Counted::Maybe => {
                    least += amount.min(0);
                    most += amount.max(0);
                }
                Counted::No => {}
            }
        }
        least..=most
    }

    fn is_counted(&self, limit: &Limit, row: &Row) -> Counted {
        if row.lane == "shadow" || row.kind == "open_run" {
            return Counted::No;
        }
        let call = find_call(self.history, row);
        let trace =
            call.and_then(|call| self.traces.iter().find(|trace| trace.call.trace_id == call.trace_id));
        if limit.scope.is_below_tenant() && trace.is_none_or(|trace| trace.has_row("shard_run")) {
            // What a request uses beyond its shard's hold is a report, which these limits count.
            return if row.kind == "shard_run" || row.kind == "shard" { Counted::No } else { Counted::Maybe };
        }
        let Some(name) = &limit.model else { return Counted::Yes };
        let Some(trace) = trace else { return Counted::Maybe };
        let reserved = self.list_reserved(trace, row);
        let named = self.find_models(name);
        if !reserved.iter().any(|candidate| named.contains(&candidate.model)) {
            return Counted::No;
        }
        let is_sure = self.list_setups(trace).iter().all(|setup| setup.limits.contains(limit))
            && reserved.iter().all(|candidate| self.surely_names(trace, name, &candidate.sent_name))
            && !(trace.is_by_limiter() && is_alias(name));
        if is_sure { Counted::Yes } else { Counted::Maybe }
    }

    /// The candidates for which a row's reservation may have been made. With an idempotency key, one is made for all.
    fn list_reserved(&self, trace: &Trace<'_>, row: &Row) -> Vec<Candidate> {
        let models = self.find_models(&row.model);
        let candidates = self.list_candidates(trace).into_iter().filter(|(role, candidate)| {
            *role != Role::Cheaper && (trace.request.has_key() || models.contains(&candidate.model))
        });
        candidates.map(|(_, candidate)| candidate).collect()
    }
}

fn find_subject(limit: &Limit, row: &Row) -> Subject {
    let pick = |is_part: bool, name: &String| is_part.then(|| name.clone());
    Subject {
        limit: limit.id.clone(),
        tenant: pick(limit.scope != Scope::Global, &row.tenant),
        user: pick(limit.scope == Scope::User, &row.user),
        key: pick(limit.scope == Scope::Key, &row.key),
        model: pick(limit.scope == Scope::Model, &row.model),
    }
}

/// What each budget has used is the sum of the rows in its scope.
pub fn check_sums(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    let rest = &evidence.history.rest;
    for limit in evidence.list_budgets() {
        let balances = || rest.balances.iter().filter(|balance| balance.subject.limit == limit.id);
        let mut subjects: BTreeSet<Subject> = rest.rows.iter().map(|row| find_subject(limit, row)).collect();
        subjects.extend(balances().map(|balance| balance.subject.clone()));
        for subject in subjects {
            let balance = balances().find(|balance| balance.subject == subject);
            let used = balance.map_or(0, |balance| balance.used + balance.disputed) as i64;
            let sum = evidence.sum_rows(limit, &subject, |_| true);
            if !sum.contains(&used) {
                verdict.report(
                    "differs",
                    None,
                    format!("{subject:?} has used {used}, and its rows add up to {sum:?}"),
                );
            }
        }
    }
}

/// The answers fit into each budget, also if their callers have left, with what was refunded. Beyond it, there may be one request of
/// unknown size for each budget that is nearly spent.
pub fn check_answered_usage(evidence: &Evidence<'_>, verdict: &mut Verdict) {
    for limit in evidence.list_budgets() {
        let refunds = evidence.history.rest.rows.iter().filter(|row| row.kind == "reversal");
        let refunded: u64 = refunds.map(|row| row.count(limit.unit).unsigned_abs()).sum();
        let allowed = evidence.bound_amount(limit).end() + refunded;
        if limit.is_hard_stop && limit.scope != Scope::Model {
            check_hard_stop(evidence, limit, allowed, verdict);
        }
        let mut balance_names: BTreeSet<Option<&str>> = BTreeSet::new();
        for spelling in Model::ALL.into_iter().flat_map(Model::spellings) {
            balance_names.insert((limit.scope == Scope::Model).then(|| evidence.find_balance_name(spelling)));
        }
        for (caller, balance_name) in
            Caller::list().iter().flat_map(|caller| balance_names.iter().map(move |name| (caller, *name)))
        {
            let sharing =
                evidence.traces.iter().filter(|trace| limit.scope.joins(caller, &trace.request.caller));
            let measure = |trace| Some((trace, measure_answer(evidence, limit, balance_name, trace)?));
            let (traces, answers): (Vec<&Trace<'_>>, Vec<(u64, Option<Exception>)>) =
                sharing.filter_map(measure).unzip();
            let allowed = allowed
                + bound_overshoot(
                    evidence,
                    traces.into_iter().zip(answers.iter().map(|(amount, _)| *amount)),
                );
            if answers.iter().map(|(amount, _)| amount).sum::<u64>() <= allowed {
                continue;
            }
            let counted: u64 =
                answers.iter().filter(|(_, exemption)| exemption.is_none()).map(|(amount, _)| amount).sum();
            if counted > allowed {
                verdict.report(
                    "exceeded",
                    None,
                    format!("{} allows {caller:?} {allowed}, and answers used {counted}", limit.id),
                );
            } else if let Some(exception) = answers.iter().find_map(|(_, exemption)| *exemption) {
                verdict.excuse(exception);
            }
        }
    }
}

/// A cheaper model does not answer if the hard stop had too little left for the model that was asked for.
fn check_hard_stop(evidence: &Evidence<'_>, limit: &Limit, allowed: u64, verdict: &mut Verdict) {
    for trace in evidence.traces.iter().filter(|trace| trace.has_mark("degraded")) {
        let Some((_, None)) = measure_answer(evidence, limit, None, trace) else { continue };
        let is_earlier = |other: &&Trace<'_>| {
            limit.scope.joins(&trace.request.caller, &other.request.caller)
                && *other.span.end() < trace.call.sent_ms
                && !other.is_disturbed
                && !other.request.entry.is_program()
        };
        let answers = evidence
            .traces
            .iter()
            .filter(is_earlier)
            .filter_map(|other| measure_answer(evidence, limit, None, other));
        let spent: u64 = answers.filter(|(_, exemption)| exemption.is_none()).map(|(amount, _)| amount).sum();
        // The maximum may have been shortened, or lowered to what a model can write.
        let setup = evidence.first_setup();
        let is_kept = setup.routes.min_tokens == 0 && setup.output_max.is_empty();
        let completion = trace.request.max_tokens.filter(|_| is_kept).unwrap_or(0);
        let usage = Usage { prompt: *trace.request.bound_prompt_estimate().start(), cached: 0, completion };
        let asked = evidence.list_candidates(trace).into_iter().filter(|(role, _)| *role != Role::Cheaper);
        let costs = asked
            .map(|(_, candidate)| *evidence.measure(trace, limit.unit, &candidate.sent_name, usage).start());
        let needed = costs.min().unwrap_or(0);
        if spent + needed > allowed {
            let detail =
                format!("{} allows {allowed}, {spent} were spent, and the request needed {needed}", limit.id);
            verdict.report_call("hard_stop", trace, detail);
        }
    }
}

/// The sum of the largest answers of unknown size, one for each balance that may have been too small for them.
fn bound_overshoot<'a>(evidence: &Evidence<'_>, answers: impl Iterator<Item = (&'a Trace<'a>, u64)>) -> u64 {
    let mut amounts = Vec::new();
    let mut small_balances = BTreeSet::new();
    for (trace, amount) in answers.filter(|(trace, _)| trace.request.has_unknown_size()) {
        amounts.push(amount);
        for budget in evidence.list_budgets().filter(|budget| evidence.may_cover(budget, trace)) {
            if 2 * evidence.bound_level(budget, trace) >= *evidence.bound_amount(budget).start() {
                small_balances.extend(trace.rows.iter().map(|row| find_subject(budget, row)));
            }
        }
    }
    amounts.sort_unstable();
    amounts.iter().rev().take(small_balances.len()).sum()
}

/// What a call's answer has used of a budget, and why the budget need not count it. `balance_name` narrows a budget with `+model`.
fn measure_answer(
    evidence: &Evidence<'_>,
    limit: &Limit,
    balance_name: Option<&str>,
    trace: &Trace<'_>,
) -> Option<(u64, Option<Exception>)> {
    let attempt = trace.find_delivered().or_else(|| trace.find_abandoned(evidence.first_setup()))?;
    let is_of_model = balance_name.is_none_or(|name| evidence.find_balance_name(&attempt.model) == name);
    if !is_of_model || !evidence.is_meant_for(limit, trace, attempt) {
        return None;
    }
    let amount = evidence.measure(trace, limit.unit, &attempt.model, attempt.usage);
    let route_max = evidence
        .first_setup()
        .routes
        .large_tokens_max
        .filter(|_| evidence.may_name(trace, Model::Large.name()));
    let unheld = if trace.request.has_unknown_size() && trace.ran_without_ledger() {
        Some(exceptions::SHARD_HOLDS_ESTIMATE)
    } else if route_max.is_some_and(|most| attempt.usage.total() > most) {
        Some(exceptions::BEYOND_RESERVATION_MAX)
    } else {
        trace.repeats_without_maximum.contains_key(&attempt.id).then_some(exceptions::MAXIMUM_REJECTED)
    };
    Some((*amount.start(), evidence.find_exemption(limit, trace, attempt).or(unheld)))
}

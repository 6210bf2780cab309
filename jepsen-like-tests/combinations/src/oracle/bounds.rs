//! Upper bounds for what calls hold and cost, and for how full a limit was.

use std::ops::RangeInclusive;

use super::evidence::Evidence;
use super::trace::Trace;
use crate::case::acts::Act;
use crate::case::requests::{Entry, PROGRAM_MICROS_PER_TOKEN, Usage};
use crate::case::setup::{Limit, LimitKind, OnUnavailable, Price, Setup, TOTAL, Unit};

/// A budget degrades requests from this level on.
pub const DEGRADE_PERCENT: u64 = 80;
/// The longest prompt and the longest answer of a model whose price states none. No price of a case states a longer answer.
const ASSUMED_TOKENS_MAX: u64 = 128_000;

pub fn compute_micros(price: Price, usage: Usage) -> u64 {
    let input = (usage.prompt - usage.cached) * price.input + usage.cached * price.cached;
    (input + usage.completion * price.output).div_ceil(1_000_000)
}

impl Evidence<'_> {
    /// The tokens or the cost of some usage of a provider's model, at the price of its hold or of its answer.
    pub fn measure(
        &self,
        trace: &Trace<'_>,
        unit: Unit,
        sent_name: &str,
        usage: Usage,
    ) -> RangeInclusive<u64> {
        let held = self.measure_at(trace, unit, usage, |setup| setup.find_price(sent_name));
        let due = self.measure_due(trace, unit, sent_name, usage);
        *held.start().min(due.start())..=*held.end().max(due.end())
    }

    /// What a whole answer with this usage has to pay. A program states the model itself.
    pub fn measure_due(
        &self,
        trace: &Trace<'_>,
        unit: Unit,
        sent_name: &str,
        usage: Usage,
    ) -> RangeInclusive<u64> {
        let is_program = trace.request.entry.is_program();
        self.measure_at(trace, unit, usage, |setup| {
            if is_program { setup.find_price(sent_name) } else { setup.find_answer_price(sent_name) }
        })
    }

    /// The least and the most under the setups that the call may have met.
    fn measure_at(
        &self,
        trace: &Trace<'_>,
        unit: Unit,
        usage: Usage,
        find_price: impl Fn(&Setup) -> Option<Price>,
    ) -> RangeInclusive<u64> {
        let measure = |price: Price| match unit {
            Unit::Requests | Unit::Slots => 1,
            Unit::Tokens => usage.total(),
            Unit::Micros if trace.request.entry == Entry::HttpApi => usage.total() * PROGRAM_MICROS_PER_TOKEN,
            Unit::Micros => compute_micros(price, usage),
        };
        let amounts: Vec<u64> =
            self.list_setups(trace).into_iter().filter_map(find_price).map(measure).collect();
        amounts.iter().copied().min().unwrap_or_default()..=amounts.iter().copied().max().unwrap_or_default()
    }

    /// The most that one reservation of the call holds of a limit that does not weigh it.
    pub fn bound_hold(&self, trace: &Trace<'_>, unit: Unit) -> u64 {
        let prompt = *trace.request.bound_prompt_estimate().end();
        let completion = trace.request.max_tokens.unwrap_or(self.first_setup().completion_tokens());
        self.measure_at_dearest(trace, unit, Usage { prompt, cached: 0, completion })
    }

    /// The most that one reservation of the call needs of a budget. A long answer takes at most half of it.
    fn bound_budget_hold(&self, limit: &Limit, trace: &Trace<'_>) -> u64 {
        let request = trace.request;
        let estimate = self.bound_hold(trace, limit.unit);
        if !request.has_unknown_size() {
            return estimate;
        }
        let (prompt, most) = if request.linked_tokens > 0 {
            (self.first_setup().input_max.unwrap_or(ASSUMED_TOKENS_MAX), *self.bound_amount(limit).end())
        } else {
            (*request.bound_prompt_estimate().end(), self.bound_amount(limit).end() / 2)
        };
        let usage = Usage { prompt, cached: 0, completion: request.max_tokens.unwrap_or(ASSUMED_TOKENS_MAX) };
        self.measure_at_dearest(trace, limit.unit, usage).min(most).max(estimate)
    }

    /// Whether the call may have got a maximum because it was not alone on a budget, of which more than half was taken.
    pub fn may_be_on_crowded_budget(&self, trace: &Trace<'_>) -> bool {
        let is_crowded = |limit: &Limit| {
            let is_beside = |rival: &&Trace<'_>| {
                rival.call.trace_id != trace.call.trace_id
                    && self.find_release_ms(limit, rival) >= trace.call.sent_ms
            };
            let has_company =
                trace.count_reservations() > 1 || self.list_rivals(limit, trace).iter().any(is_beside);
            has_company && 2 * self.bound_level(limit, trace) > *self.bound_amount(limit).start()
        };
        trace.request.max_tokens.is_none()
            && self
                .list_limits(trace)
                .into_iter()
                .any(|limit| limit.kind == LimitKind::Budget && is_crowded(limit))
    }

    fn measure_at_dearest(&self, trace: &Trace<'_>, unit: Unit, usage: Usage) -> u64 {
        let names = self.list_candidates(trace).into_iter().map(|(_, candidate)| candidate.sent_name);
        names.map(|name| *self.measure(trace, unit, &name, usage).end()).max().unwrap_or_default()
    }

    /// The smallest and the largest amount that a limit has had for any subject, with boosts.
    pub fn bound_amount(&self, limit: &Limit) -> RangeInclusive<u64> {
        let mut least = limit.amount;
        let mut most = limit.amount;
        for done in &self.history.acts {
            match &done.act {
                Act::SetAmount { limit: changed, amount, .. } if changed == limit => {
                    least = least.min(*amount);
                    most = most.max(*amount);
                }
                Act::Boost { limit: changed, amount, .. } if changed == limit => most += amount,
                _ => {}
            }
        }
        least..=most
    }

    pub fn may_be_full(&self, limit: &Limit, trace: &Trace<'_>) -> bool {
        self.bound_level(limit, trace) > *self.bound_amount(limit).start()
    }

    /// What other calls hold does not count.
    pub fn may_be_nearly_full(&self, limit: &Limit, trace: &Trace<'_>) -> bool {
        if limit.kind != LimitKind::Budget || limit.is_hard_stop {
            return false;
        }
        let level = if self.first_setup().has_expected_cost {
            let rivals = self.list_rivals(limit, trace).into_iter();
            let spent: u64 = rivals.map(|rival| self.bound_demand(limit, rival, false)).sum();
            spent + self.bound_hold(trace, limit.unit)
        } else {
            self.bound_level(limit, trace)
        };
        100 * level >= DEGRADE_PERCENT * self.bound_amount(limit).start()
    }

    /// Whether shards may hold so much of a limit that it matters.
    pub fn may_be_in_shards(&self, limit: &Limit) -> bool {
        self.first_setup().routes.on_unavailable == OnUnavailable::Shard
            && limit.id != TOTAL
            && limit.upstream.is_none()
            && !limit.scope.is_below_tenant()
    }

    /// The calls that share a balance with this one, and began before its end. It is one of them.
    pub fn list_rivals(&self, limit: &Limit, trace: &Trace<'_>) -> Vec<&Trace<'_>> {
        let is_rival = |other: &&Trace<'_>| {
            other.call.sent_ms <= *trace.span.end()
                && limit.scope.joins(&trace.request.caller, &other.request.caller)
                && self.may_cover(limit, other)
        };
        self.traces.iter().filter(is_rival).collect()
    }

    /// The most that was used, held and asked for on the call's balance during the call.
    pub fn bound_level(&self, limit: &Limit, trace: &Trace<'_>) -> u64 {
        let now_ms = trace.call.sent_ms;
        let rivals: Vec<(&Trace<'_>, u64)> = self
            .list_rivals(limit, trace)
            .into_iter()
            .map(|rival| (rival, self.find_release_ms(limit, rival)))
            .collect();
        let sum_since = |since_ms: u64| -> u64 {
            let later = rivals.iter().filter(|(_, release_ms)| *release_ms >= since_ms);
            later.map(|(rival, release_ms)| self.bound_demand(limit, rival, *release_ms >= now_ms)).sum()
        };
        match limit.kind {
            LimitKind::Budget => sum_since(0),
            LimitKind::Cap => sum_since(now_ms),
            // The bucket was last full at some time, and has refilled since then.
            LimitKind::Rate { per_second } => {
                let starts = rivals.iter().map(|(_, release_ms)| now_ms.min(*release_ms));
                let refill = |since_ms: u64| per_second * (now_ms - since_ms) / 1_000;
                starts
                    .map(|since_ms| sum_since(since_ms).saturating_sub(refill(since_ms)))
                    .max()
                    .unwrap_or_default()
            }
        }
    }

    /// The most that a call takes from a limit while it is open, or has taken after its end.
    pub fn bound_demand(&self, limit: &Limit, trace: &Trace<'_>, is_open: bool) -> u64 {
        let bill = if matches!(limit.unit, Unit::Tokens | Unit::Micros) {
            trace.sum_bill(limit.unit).max(0) as u64
        } else {
            0
        };
        if limit.kind == LimitKind::Budget && !is_open {
            return bill;
        }
        let admitted = match &limit.upstream {
            Some(_) => (trace.attempts.len() as u64).max(trace.count_reservations()),
            None => trace.count_reservations(),
        };
        // After a failure, an open call may also ask for a reservation that it does not get.
        let is_asking = is_open && (admitted == 0 || trace.find_delivered().is_none());
        let holds = admitted + u64::from(is_asking);
        if limit.kind == LimitKind::Budget {
            return bill.max(holds * self.bound_budget_hold(limit, trace));
        }
        let bound_plain = || bill.max(holds * self.bound_hold(trace, limit.unit));
        if !self.is_weighed(limit, trace) {
            return bound_plain();
        }
        let weighed = holds * self.bound_weighed_hold(limit, trace) + self.bound_overrun(limit, trace);
        if self.is_surely_weighed(limit, trace) { weighed } else { weighed.max(bound_plain()) }
    }
}

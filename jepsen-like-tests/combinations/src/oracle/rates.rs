//! What a call takes from a rate or a quota of tokens. A forwarded request holds a likely amount there, and books its weighed usage.
//! Programs and shards take the same tokens as from a budget, and so do background responses from a rate.

use super::evidence::Evidence;
use super::trace::Trace;
use crate::case::requests::{Entry, Usage};
use crate::case::setup::{COMPLETION_TOKENS, Counts, Limit, OutputWeight, Scope};
use crate::history::Attempt;

/// So many parallel requests are ordinary work: a person with ten sub-agents and two chats, or two such people. A gateway may take
/// more of them for a flood, and hold their worst case. `idle.rs` says how far that may go.
const ORDINARY_CALLS_MAX: [(Scope, usize); 2] = [(Scope::User, 12), (Scope::Tenant, 24)];
/// A gateway may round the prompt down to tens before it takes nine tenths of it as cached.
const CACHED_ROUNDING_TOKENS: u64 = 9;

/// The least that an answer takes from a limit. The difference between the two is the overrun that the manual allows.
#[derive(Clone, Copy)]
pub struct Charge {
    pub running: u64,
    pub settled: u64,
}

impl Charge {
    pub fn fixed(amount: u64) -> Charge {
        Charge { running: amount, settled: amount }
    }
}

impl Counts {
    pub fn weigh(self, usage: Usage, max_tokens: Option<u64>) -> u64 {
        let input = usage.prompt - usage.cached + usage.cached * self.cached;
        match self.output {
            OutputWeight::Factor(factor) => input + usage.completion * factor,
            OutputWeight::MaxTokens => input + max_tokens.unwrap_or(usage.completion),
        }
    }

    fn weigh_likely(self, prompt: u64, has_earlier_answer: bool, max_tokens: Option<u64>) -> u64 {
        let cached = if has_earlier_answer { prompt * 9 / 10 } else { 0 };
        let completion = max_tokens.unwrap_or(COMPLETION_TOKENS).min(COMPLETION_TOKENS);
        self.weigh(Usage { prompt, cached, completion }, max_tokens)
    }
}

impl Evidence<'_> {
    /// Whether the limit weighs the call, as long as the ledger decides about it.
    pub fn is_weighed(&self, limit: &Limit, trace: &Trace<'_>) -> bool {
        let entry = trace.request.entry;
        self.first_setup().has_likely_amounts
            && limit.is_token_bucket()
            && !entry.is_program()
            && (limit.upstream.is_some() || entry != Entry::Background)
    }

    /// Whether the limit weighs the call, and no shard or late report can have taken its plain tokens instead.
    pub fn is_surely_weighed(&self, limit: &Limit, trace: &Trace<'_>) -> bool {
        let may_lack_ledger =
            || trace.is_disturbed || trace.ran_without_ledger() || self.may_meet_slow_ledger(trace);
        self.is_weighed(limit, trace) && (limit.upstream.is_some() || !may_lack_ledger())
    }

    /// The most that one reservation of a weighed call holds.
    pub fn bound_weighed_hold(&self, limit: &Limit, trace: &Trace<'_>) -> u64 {
        let request = trace.request;
        let counts = limit.counts.unwrap_or_default();
        let prompt = *request.bound_prompt_estimate().end();
        // A quota counts an added maximum too. That is at most the burst, as far as it matters here.
        let added =
            (limit.upstream.is_some() && self.may_be_on_crowded_budget(trace)).then_some(limit.amount);
        let max_tokens = request.max_tokens.or(added);
        let hold = if request.entry == Entry::Background || self.may_be_in_crowd(trace) {
            let completion = max_tokens.unwrap_or(COMPLETION_TOKENS);
            counts.weigh(Usage { prompt, cached: 0, completion }, max_tokens)
        } else {
            let rounding = if request.has_earlier_answer { CACHED_ROUNDING_TOKENS } else { 0 };
            counts.weigh_likely(prompt, request.has_earlier_answer, max_tokens) + rounding
        };
        hold.min(limit.amount)
    }

    /// Whether so many requests of the caller may have run at its gateway that the call holds its whole estimate.
    fn may_be_in_crowd(&self, trace: &Trace<'_>) -> bool {
        ORDINARY_CALLS_MAX.into_iter().any(|(scope, calls_max)| {
            let is_beside = |other: &&Trace<'_>| {
                other.call.gateway == trace.call.gateway
                    && other.span.start() <= trace.span.end()
                    && trace.span.start() <= other.span.end()
                    && scope.joins(&trace.request.caller, &other.request.caller)
            };
            self.traces.iter().filter(is_beside).count() > calls_max
        })
    }

    /// The most that the attempts of a weighed call book beyond their holds.
    pub fn bound_overrun(&self, limit: &Limit, trace: &Trace<'_>) -> u64 {
        let counts = limit.counts.unwrap_or_default();
        let hold = self.bound_weighed_hold(limit, trace);
        let delivered_id = trace.find_delivered().map(|answer| answer.id);
        let mut overrun = 0;
        for attempt in trace.attempts.iter().filter(|attempt| attempt.may_have_run()) {
            let completion = attempt.usage.completion;
            let max_tokens = trace.request.max_tokens.unwrap_or(completion.max(COMPLETION_TOKENS));
            overrun += counts.weigh(attempt.usage, Some(max_tokens)).saturating_sub(hold);
            if delivered_id != Some(attempt.id) {
                // Without usage, the gateway adds an estimate of the text that it saw. The mock's tokens have up to 6 bytes.
                overrun += counts.weigh(Usage { completion: 2 * completion, ..Usage::default() }, None);
            }
        }
        overrun
    }

    /// What a delivered answer has taken from a bucket of tokens, by the provider's own book.
    pub fn measure_charge(&self, limit: &Limit, trace: &Trace<'_>, answer: &Attempt) -> Charge {
        let request = trace.request;
        // Plain tokens of unknown size can exceed their hold by any amount.
        let plain = if request.has_unknown_size() { 0 } else { answer.usage.total() };
        if !self.is_weighed(limit, trace) {
            return Charge::fixed(plain);
        }

        let counts = limit.counts.unwrap_or_default();
        // A maximum need not count beyond the burst, nor if only the gateway has set it.
        let sent_max = answer.max_tokens.map(|max_tokens| max_tokens.min(limit.amount));
        let used = counts.weigh(answer.usage, request.max_tokens.and(sent_max));
        let shortened = sent_max.filter(|sent| *sent < COMPLETION_TOKENS);
        let prompt = *request.bound_prompt_estimate().start();
        let hold = counts
            .weigh_likely(prompt, request.has_earlier_answer, request.max_tokens.and(sent_max).or(shortened))
            .min(limit.amount);
        let running = used.min(hold);
        if trace.is_disturbed || !self.is_surely_weighed(limit, trace) {
            Charge::fixed(running.min(plain))
        } else if request.entry == Entry::Background || trace.has_row("estimate") {
            // The usage may have come after the hold was booked.
            Charge::fixed(running)
        } else {
            Charge { running, settled: used }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_likely_amount_has_a_short_answer_and_a_cached_conversation_unless_the_maximum_counts() {
        let real_output = Counts { cached: 0, output: OutputWeight::Factor(5) };
        assert_eq!(real_output.weigh_likely(1_000, false, Some(20)), 1_100);
        assert_eq!(real_output.weigh_likely(1_000, true, Some(9_000)), 100 + 5 * COMPLETION_TOKENS);
        let maximum = Counts { cached: 1, output: OutputWeight::MaxTokens };
        assert_eq!(maximum.weigh_likely(1_000, true, Some(9_000)), 10_000);
        assert_eq!(maximum.weigh_likely(1_000, true, None), 1_000 + COMPLETION_TOKENS);
    }
}

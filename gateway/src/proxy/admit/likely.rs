//! Computes the tokens that a request holds and books on rates and on the quotas of providers.
//!
//! A budget holds the worst case, since it must not be overspent. A bucket refills, so it can repay an error as debt. It holds only the
//! *likely amount*, or a few agents with a huge `max_tokens` would fill it while it is idle.

use holdfast_client::Unit;
use holdfast_client::core::OperationEnd;
use holdfast_proto::ledger::plan::{Route, TokenClasses, TokenWeights};

use crate::limits::{LIKELY_CACHED_TENTHS, STORED_CONVERSATION_TOKENS, USED_TOKENS_MAX};
use crate::llm::{Estimate, PromptTraits};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::usage::tally::UsageTally;

/// What a request may use, before the `counts` of any limit apply.
#[derive(Clone, Copy)]
pub(super) struct TokenForecast {
    likely: TokenClasses,
    /// The whole estimate, with an allowance for a stored conversation.
    whole: TokenClasses,
    /// The maximum of the completions. 0 if the body has none.
    max_tokens: u64,
    streams: bool,
}

/// What a request holds on its rates, or an attempt on its quotas.
pub(crate) struct TokenHold {
    weights: Vec<TokenWeights>,
    held_tokens: u64,
    /// One wrong usage figure must not close a shared bucket for hours.
    used_tokens_max: u64,
    streams: bool,
}

/// A reservation has one amount for all these limits, so the largest applies.
fn weigh_largest(weights: &[TokenWeights], tokens: TokenClasses, max_tokens: u64) -> u64 {
    weights.iter().map(|weights| weights.weigh(tokens, max_tokens)).max().unwrap_or(0)
}

impl TokenForecast {
    /// `usual_completion` is the setting `requests.completion_tokens`.
    pub(super) fn new(parsed: &ParsedRequest, usual_completion: u64) -> TokenForecast {
        let Estimate { prompt, completion, choices } = parsed.estimate;
        // The estimate of a medium is its expected usage already.
        let (traits, likely_completion) = match (&parsed.body, &parsed.media) {
            (Some(body), None) => (
                PromptTraits::from_body(parsed.form, body),
                completion.min(usual_completion.saturating_mul(choices)),
            ),
            _ => (PromptTraits::default(), completion),
        };
        let likely_prompt = prompt.saturating_sub(traits.file_excess_tokens);
        let cached = if traits.has_earlier_answer { likely_prompt / 10 * LIKELY_CACHED_TENTHS } else { 0 };
        let stored = if traits.continues_stored { STORED_CONVERSATION_TOKENS } else { 0 };
        let none = TokenClasses::default();
        TokenForecast {
            likely: TokenClasses { input: likely_prompt - cached, cached, output: likely_completion, ..none },
            whole: TokenClasses { input: prompt.saturating_add(stored), output: completion, ..none },
            max_tokens: if parsed.is_bounded || parsed.is_bounded_after_change { completion } else { 0 },
            streams: parsed.streams,
        }
    }

    /// The amount to reserve on limits with these weights, at least 1. `has_permit`: the request has a `LikelyPermit`.
    pub(super) fn compute_hold(&self, weights: &[TokenWeights], has_permit: bool) -> u64 {
        let likely = weigh_largest(weights, self.likely, self.max_tokens).max(1);
        if has_permit {
            return likely;
        }
        weights.iter().map(|weights| weights.at_most_one().weigh(self.whole, 0)).fold(likely, u64::max)
    }

    /// `held_tokens` is what the ledger has granted: it cuts an amount to the limit's burst.
    pub(super) fn make_hold(
        &self,
        weights: Vec<TokenWeights>,
        held_tokens: u64,
        route: Option<&Route>,
    ) -> TokenHold {
        let execution_max = route.and_then(|route| route.execution_max.get(Unit::Tokens));
        let used_tokens_max = execution_max.unwrap_or(USED_TOKENS_MAX);
        TokenHold { weights, held_tokens, used_tokens_max, streams: self.streams }
    }
}

impl TokenHold {
    pub(super) fn held_tokens(&self) -> u64 {
        self.held_tokens
    }

    /// Notes that the ledger has lowered the hold.
    pub(crate) fn lower_to(&mut self, tokens: u64) {
        self.held_tokens = self.held_tokens.min(tokens);
    }

    /// The amount to book, if the tenant pays `ending`. `None` if the usage is unknown.
    pub(crate) fn compute_used(&self, ending: &OperationEnd, tally: &UsageTally) -> Option<u64> {
        let total = ending.actual.get(Unit::Tokens)?;
        if total == 0 {
            return Some(0);
        }
        let tokens = tally.tokens_of(ending)?;
        let used = if !tally.is_prompt_guessed {
            // The total may have tokens of no class, such as those of a tool that draws.
            let input = tokens.input.saturating_add(total.saturating_sub(tokens.total()));
            // Without the cap, a caller could put a shared limit into debt with a huge `max_tokens`, which costs nothing.
            let max_tokens =
                if tally.is_bounded { tally.estimate.completion.min(self.held_tokens) } else { 0 };
            weigh_largest(&self.weights, TokenClasses { input, ..tokens }, max_tokens)
        } else if self.streams {
            let seen = TokenClasses { output: tokens.completion(), ..TokenClasses::default() };
            self.held_tokens.saturating_add(weigh_largest(&self.weights, seen, 0))
        } else {
            return None;
        };
        Some(used.min(self.used_tokens_max))
    }
}

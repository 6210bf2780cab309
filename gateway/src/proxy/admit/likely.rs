//! Computes the tokens that a request holds and books on rates and on the quotas of providers.
//!
//! A budget holds the worst case, since it must not be overspent. A bucket refills, so it can repay an error as debt. It holds only the
//! *likely amount*, or a few agents with a huge `max_tokens` would fill it while it is idle.

use holdfast_client::Unit;
use holdfast_client::core::OperationEnd;
use holdfast_proto::ledger::plan::{Route, TokenClasses, TokenWeights};

use crate::forecast::{TokenForecast, weigh_largest};
use crate::limits::USED_TOKENS_MAX;
use crate::llm::{Estimate, PromptTraits};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::usage::tally::UsageTally;

/// What a request holds on its rates, or an attempt on its quotas.
pub(crate) struct TokenHold {
    weights: Vec<TokenWeights>,
    held_tokens: u64,
    /// One wrong usage figure must not close a shared bucket for hours.
    used_tokens_max: u64,
    /// The maximum of all completions that the gateway has added, or 0.
    added_max_tokens: u64,
    streams: bool,
}

impl TokenForecast {
    /// `usual_completion` is the setting `requests.completion_tokens`. `added_maximum` counts like the caller's own.
    pub(super) fn new(
        parsed: &ParsedRequest,
        usual_completion: u64,
        added_maximum: Option<u64>,
    ) -> TokenForecast {
        let (traits, usual_completion) = match (&parsed.body, &parsed.media) {
            (Some(body), None) => (PromptTraits::from_body(parsed.form, body), Some(usual_completion)),
            _ => (PromptTraits::default(), None),
        };
        let added = added_maximum.map(|maximum| maximum.saturating_mul(parsed.estimate.choices));
        let estimate =
            Estimate { completion: added.unwrap_or(parsed.estimate.completion), ..parsed.estimate };
        let is_bounded = parsed.is_bounded || parsed.is_bounded_after_change || added.is_some();
        let mut forecast = TokenForecast::from_estimate(estimate, traits, usual_completion, is_bounded);
        forecast.streams = parsed.streams;
        forecast.added_max_tokens = added.unwrap_or(0);
        forecast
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
        TokenHold {
            weights,
            held_tokens,
            used_tokens_max,
            added_max_tokens: self.added_max_tokens,
            streams: self.streams,
        }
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
            let max_tokens = if tally.is_bounded { tally.estimate.completion } else { self.added_max_tokens };
            weigh_largest(&self.weights, TokenClasses { input, ..tokens }, max_tokens.min(self.held_tokens))
        } else if self.streams {
            let seen = TokenClasses { output: tokens.completion(), ..TokenClasses::default() };
            self.held_tokens.saturating_add(weigh_largest(&self.weights, seen, 0))
        } else {
            return None;
        };
        Some(used.min(self.used_tokens_max))
    }
}

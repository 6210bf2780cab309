//! Computes the *likely amount* of a request, which it holds on rates and on the quotas of providers. Forwarded requests and
//! explanations both use this, so they agree.

mod quotas;

use holdfast_client::Unit;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Rule, TokenClasses, TokenWeights};

pub(crate) use self::quotas::{QuotaLimit, QuotaTarget};
use crate::limits::{LIKELY_CACHED_TENTHS, LONG_CONVERSATION_TOKENS, STORED_CONVERSATION_TOKENS};
use crate::llm::{Estimate, PromptTraits};

/// What a request may use, before the `counts` of any limit apply.
#[derive(Clone, Copy)]
pub(crate) struct TokenForecast {
    likely: TokenClasses,
    /// The whole estimate, with an allowance for a stored conversation. It counts each token once, so a job can still
    /// cause debt if `counts` weighs its answers several times.
    whole: TokenClasses,
    /// The maximum of the completions. 0 if the body has none.
    max_tokens: u64,
    /// The same, if the gateway has added that maximum to keep the request within a budget.
    pub(crate) added_max_tokens: u64,
    pub(crate) streams: bool,
    pub(crate) conversation: Conversation,
}

/// How much a prompt repeats of earlier turns, which the provider has probably cached.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conversation {
    /// It contains no answer of the model.
    New,
    Short,
    Long,
}

/// A reservation has one amount for all these limits, so the largest applies.
pub(crate) fn weigh_largest(weights: &[TokenWeights], tokens: TokenClasses, max_tokens: u64) -> u64 {
    weights.iter().map(|weights| weights.weigh(tokens, max_tokens)).max().unwrap_or(0)
}

/// What a rule gives in a minute. 0 for a rule that does not refill steadily.
pub(crate) fn compute_amount_per_minute(rule: &Rule) -> u64 {
    match rule {
        Rule::Bucket { amount, per_ms, .. } => amount.saturating_mul(60_000) / per_ms,
        Rule::Unlimited { .. } => u64::MAX,
        Rule::Period { .. } | Rule::Concurrency { .. } => 0,
    }
}

impl TokenForecast {
    /// For a request that does not stream. `usual_completion` is the setting `requests.completion_tokens`, or `None` for a
    /// medium, whose estimate is its expected usage already.
    pub(crate) fn from_estimate(
        estimate: Estimate,
        traits: PromptTraits,
        usual_completion: Option<u64>,
        is_bounded: bool,
    ) -> TokenForecast {
        let Estimate { prompt, completion, choices } = estimate;
        let likely_completion =
            usual_completion.map_or(completion, |usual| completion.min(usual.saturating_mul(choices)));
        let likely_prompt = prompt.saturating_sub(traits.file_excess_tokens);
        let cached = if traits.has_earlier_answer { likely_prompt / 10 * LIKELY_CACHED_TENTHS } else { 0 };
        let stored = if traits.continues_stored { STORED_CONVERSATION_TOKENS } else { 0 };
        let conversation = if !traits.has_earlier_answer {
            Conversation::New
        } else if likely_prompt < LONG_CONVERSATION_TOKENS {
            Conversation::Short
        } else {
            Conversation::Long
        };
        let none = TokenClasses::default();
        TokenForecast {
            likely: TokenClasses { input: likely_prompt - cached, cached, output: likely_completion, ..none },
            whole: TokenClasses { input: prompt.saturating_add(stored), output: completion, ..none },
            max_tokens: if is_bounded { completion } else { 0 },
            added_max_tokens: 0,
            streams: false,
            conversation,
        }
    }

    /// The amount to reserve on limits with these weights, at least 1. `has_permit`: the request has a `LikelyPermit`.
    pub(crate) fn compute_hold(&self, weights: &[TokenWeights], has_permit: bool) -> u64 {
        let likely = weigh_largest(weights, self.likely, self.max_tokens).max(1);
        if has_permit {
            return likely;
        }
        weights.iter().map(|weights| weights.at_most_one().weigh(self.whole, 0)).fold(likely, u64::max)
    }
}

/// The `counts` of a request's rates. `None` if it has no rates.
pub(crate) fn find_rate_weights(policy: &Policy, request: &Request) -> Option<Vec<TokenWeights>> {
    let weights = Vec::from_iter(policy.rates_for(request).map(|rate| rate.counts));
    (!weights.is_empty()).then_some(weights)
}

/// The `rate_tokens` of a request that has no body. It counts as the first turn of a conversation, with a permit. Its tokens
/// beyond the prompt are the maximum of one completion. `None` if a gateway would send no such number.
pub(crate) fn predict_rate_tokens(
    policy: &Policy,
    request: &Request,
    prompt: u64,
    usual_completion: Option<u64>,
) -> Option<u64> {
    let forecast = forecast_first_turn(request, prompt, usual_completion)?;
    Some(forecast.compute_hold(&find_rate_weights(policy, request)?, true))
}

/// `None` if the request names no tokens.
pub(crate) fn forecast_first_turn(
    request: &Request,
    prompt: u64,
    usual_completion: Option<u64>,
) -> Option<TokenForecast> {
    let completion = request.amounts.get(Unit::Tokens)?.saturating_sub(prompt);
    let estimate = Estimate { prompt, completion, choices: 1 };
    Some(TokenForecast::from_estimate(estimate, PromptTraits::default(), usual_completion, true))
}

//! Gives the ledger a separate number of tokens for a request's *rates*: the buckets of tokens that refill within a minute, except
//! those of upstreams. Budgets, other buckets and emergency shards hold the estimate.

use holdfast_client::admission::engine::Grant;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Level, Rule, TokenWeights};

use super::likely::TokenHold;
use crate::config::Requests;
use crate::forecast::{TokenForecast, find_rate_weights};
use crate::llm::Form;
use crate::proxy::request::parsed::ParsedRequest;

/// What a request needs of its rates.
pub(crate) struct RateRequest {
    weights: Vec<TokenWeights>,
    pub(super) forecast: TokenForecast,
}

/// What one reserve asks of the rates.
#[derive(Clone, Copy)]
pub(super) struct RateAmount {
    pub(super) tokens: u64,
    /// Whether it is more than the likely amount, because the caller has too many running requests.
    pub(super) is_raised: bool,
}

impl RateRequest {
    /// `None` if the request sends no such number. Its rates then hold the estimate.
    pub(super) fn new(
        policy: &Policy,
        request: &Request,
        parsed: &ParsedRequest,
        settings: &Requests,
    ) -> Option<Box<RateRequest>> {
        // Any gateway may settle a batch or a background response, and would not know the weights.
        if parsed.form == Form::Plain || parsed.is_background {
            return None;
        }
        let weights = find_rate_weights(policy, request)?;
        Some(Box::new(RateRequest {
            weights,
            forecast: TokenForecast::new(parsed, settings.completion_tokens, None),
        }))
    }

    pub(super) fn compute_amount(&self, has_permit: bool) -> RateAmount {
        let tokens = self.forecast.compute_hold(&self.weights, has_permit);
        RateAmount { tokens, is_raised: tokens > self.forecast.compute_hold(&self.weights, true) }
    }

    /// What the rates hold after an admission. `None` if the request runs without the ledger.
    pub(super) fn find_hold(
        &self,
        request: &Request,
        grant: &Grant,
        amount: RateAmount,
    ) -> Option<Box<TokenHold>> {
        grant.backing.id()?;
        let policy = &grant.policy;
        // The ledger cuts the amount to the smallest burst. Its answer has the caller's own limits, with their overrides.
        let rows = policy.list_applicable_limits(request, grant.quota());
        let own_bursts = rows.filter(|row| row.limit.is_rate()).filter_map(|row| row.line.limit);
        let mut held_tokens = own_bursts.fold(amount.tokens, u64::min);
        for rate in policy.rates_for(request) {
            if let (Level::Global, Rule::Bucket { burst, .. }) = (rate.scope.level, &rate.rule) {
                held_tokens = held_tokens.min(*burst);
            }
        }
        Some(Box::new(self.forecast.make_hold(self.weights.clone(), held_tokens, policy.route_for(request))))
    }
}

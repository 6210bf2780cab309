//! Computes the most that a request of unknown size may use: one without a maximum, or with a linked prompt. The ledger decides
//! how much of that its budgets hold, and whether the gateway must add a maximum.

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Amounts, Unit};
use holdfast_proto::ledger::capacity::WorstCase;
use holdfast_proto::ledger::plan::Price;

use super::RoutedRequest;
use super::reserve::{AdmittedRequest, GroupRequest};
use super::shorten::takes_bound;
use crate::limits::{ADDED_MAXIMUM_TOKENS, ASSUMED_TOKENS_MAX};
use crate::llm::{Estimate, LinkedPrompt};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::request::prices::Prices;
use crate::upstream::candidates::Group;

/// The largest sizes of a request, in tokens.
#[derive(Clone, Copy)]
pub(crate) struct LargestSize {
    /// With the longest prompt.
    estimate: Estimate,
    /// Of each completion. `None`: the estimate has the request's own maximum.
    completion: Option<u64>,
}

impl LargestSize {
    /// The largest size if no completion is longer than `most`.
    fn cap(self, most: u64) -> Estimate {
        let Some(completion) = self.completion else { return self.estimate };
        let completion = completion.min(most).saturating_mul(self.estimate.choices);
        Estimate { completion: completion.max(self.estimate.completion), ..self.estimate }
    }

    /// `price` is that of the request's model, and `prices` has those of its further models.
    pub(crate) fn to_worst_case(
        self,
        parsed: &ParsedRequest,
        price: Option<&Price>,
        prices: &Prices,
        added_maximum: Option<u64>,
    ) -> WorstCase {
        let amounts = |most: u64| parsed.amounts_of_size(self.cap(most), price, prices);
        WorstCase {
            prompt: amounts(0),
            capped: amounts(ADDED_MAXIMUM_TOKENS),
            uncapped: amounts(added_maximum.unwrap_or(u64::MAX)),
            has_waited: false,
        }
    }

    /// The longest completion that a hold pays for, but at least the estimated one. `None` if the models write no more than that.
    fn find_maximum(self, parsed: &ParsedRequest, price: Option<&Price>, hold: Amounts) -> Option<u64> {
        // The hold may pay for the whole answer of a cheaper model.
        let most = self.to_worst_case(parsed, price, &parsed.prices, None).uncapped;
        if most.capped_at(&hold) == most {
            return None;
        }
        let choices = self.estimate.choices;
        let capped =
            ParsedRequest { estimate: self.cap(ADDED_MAXIMUM_TOKENS), least: None, ..parsed.clone() };
        let paid =
            capped.granted_completion_tokens(hold, price).unwrap_or(capped.estimate.completion / choices);
        let maximum = paid.max(self.estimate.completion / choices);
        (maximum < self.completion?).then_some(maximum)
    }
}

impl AdmittedRequest {
    /// What its budgets hold, if the ledger relies on a maximum: because a budget is crowded, or it has granted less than was asked.
    fn find_hold_to_keep(&self) -> Option<Amounts> {
        let GroupRequest { request, worst_case, .. } = &self.own;
        if let Some(hold) = self.grant.budget_hold() {
            return (hold.needs_maximum || self.find_lowered_grant().is_some()).then_some(hold.amounts);
        }
        let granted = self.find_lowered_grant().filter(|_| worst_case.is_some())?;
        let mut hold = Amounts::NONE;
        for unit in [Unit::Tokens, Unit::Micros] {
            if self.grant.policy.limits_for(request).any(|limit| limit.is_budget() && limit.unit == unit) {
                hold.set(unit, granted.get(unit));
            }
        }
        Some(hold)
    }
}

impl RoutedRequest {
    /// The largest size of a request at the models of a group. `None` if its estimate is its largest size already.
    pub(crate) fn find_largest_size(&self, group: &Group, parsed: &ParsedRequest) -> Option<LargestSize> {
        let is_open_ended =
            parsed.estimate.choices > 0 && !(parsed.is_bounded || parsed.is_bounded_after_change);
        if parsed.media.is_some() || (!is_open_ended && parsed.linked == LinkedPrompt::Nothing) {
            return None;
        }
        let find_longest = |find: fn(&Policy, &str) -> Option<u64>| {
            let lengths = self
                .candidates
                .in_group(group)
                .map(|candidate| find(&self.incoming.policy, candidate.model()));
            lengths.map(|length| length.unwrap_or(ASSUMED_TOKENS_MAX)).max().unwrap_or(ASSUMED_TOKENS_MAX)
        };
        let own = parsed.estimate.prompt;
        let prompt = match parsed.linked {
            LinkedPrompt::Nothing => own,
            LinkedPrompt::Tokens(stored) => own.saturating_add(stored),
            LinkedPrompt::Answer(_) | LinkedPrompt::Unknown => {
                own.max(find_longest(|policy, model| policy.price(model)?.input_max))
            }
        };
        let mut completion =
            is_open_ended.then(|| find_longest(|policy, model| policy.resolve(model).output_max));
        // What cannot get a maximum is usually short.
        if !self.may_add_maximum(parsed) {
            completion = completion.map(|longest| longest.min(ADDED_MAXIMUM_TOKENS));
        }
        Some(LargestSize { estimate: Estimate { prompt, ..parsed.estimate }, completion })
    }

    /// The maximum that keeps a request within its hold. `None` if it needs none. Call it before a changed body is estimated again.
    pub(crate) fn find_added_maximum(&self, admitted: &AdmittedRequest) -> Option<u64> {
        let GroupRequest { group, parsed, price, .. } = &admitted.own;
        let hold = admitted.find_hold_to_keep().filter(|_| self.may_add_maximum(parsed))?;
        let size = self.find_largest_size(group, parsed).filter(|size| size.completion.is_some())?;
        size.find_maximum(parsed, price.as_deref(), hold)
    }

    /// A maximum must not replace an API's own short default, because answers would become longer.
    fn may_add_maximum(&self, parsed: &ParsedRequest) -> bool {
        takes_bound(self.incoming.head.uri.path()) && !parsed.has_default_bound
    }
}

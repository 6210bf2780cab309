//! Computes the most that a request of unknown size may use: one without a maximum, or with a linked prompt. The ledger decides
//! how much of that its budgets hold, and whether the gateway must add a maximum.

use holdfast_client::admission::engine::policy::Policy;
use holdfast_proto::ledger::capacity::{BudgetHold, WorstCase};
use holdfast_proto::ledger::plan::Price;

use super::RoutedRequest;
use super::reserve::GroupRequest;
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
    fn find_maximum(self, parsed: &ParsedRequest, price: Option<&Price>, hold: BudgetHold) -> Option<u64> {
        let choices = self.estimate.choices;
        let capped =
            ParsedRequest { estimate: self.cap(ADDED_MAXIMUM_TOKENS), least: None, ..parsed.clone() };
        let paid = capped
            .granted_completion_tokens(hold.amounts, price)
            .unwrap_or(capped.estimate.completion / choices);
        let maximum = paid.max(self.estimate.completion / choices);
        (maximum < self.completion?).then_some(maximum)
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

    /// The maximum that keeps a request within its hold. `None` if it needs none. Call it before the request is changed.
    pub(crate) fn find_added_maximum(&self, own: &GroupRequest, hold: Option<BudgetHold>) -> Option<u64> {
        let hold = hold.filter(|hold| hold.needs_maximum && self.may_add_maximum(&own.parsed))?;
        let size =
            self.find_largest_size(&own.group, &own.parsed).filter(|size| size.completion.is_some())?;
        size.find_maximum(&own.parsed, own.price.as_deref(), hold)
    }

    /// A maximum must not replace an API's own short default, because answers would become longer.
    fn may_add_maximum(&self, parsed: &ParsedRequest) -> bool {
        takes_bound(self.incoming.head.uri.path()) && !parsed.has_default_bound
    }
}

//! Finds requests that state tokens but no cost, so that a limit on money would count nothing for them.
//!
//! The ledger refuses a program's reserve if its model has a price. All others are admitted and booked, with a warning.

use holdfast_proto::ledger::command::Request;

use super::Admission;
use crate::admission::engine::policy::{Policy, is_free};
use crate::{Amounts, Unit};

/// Whether there are tokens, but no money.
fn lacks_money(amounts: &Amounts) -> bool {
    amounts.get(Unit::Micros).is_none() && amounts.get(Unit::Tokens).is_some_and(|tokens| tokens > 0)
}

impl Policy {
    /// The option `needs_money` of a program's reserve. The gateway cannot add the money itself, since a total of tokens has no
    /// single price.
    pub fn needs_money(&self, request: &Request) -> bool {
        let has_price = |model: &str| self.price(model).is_some_and(|price| !is_free(&price));
        lacks_money(&request.amounts)
            && self.can_require_money()
            && self.counts_money(request)
            && request.model.iter().chain(request.other_names.iter()).any(|model| has_price(model.as_str()))
    }
}

impl Admission {
    /// Checks a request that was admitted or reported.
    pub fn check_stated_money(&self, request: &Request, policy: &Policy) {
        if !lacks_money(&request.amounts) {
            return;
        }
        let mut of_money = policy.plan().limits.iter().filter(|limit| limit.unit == Unit::Micros);
        let Some(limit) =
            of_money.find(|limit| limit.applies_to(request) && policy.may_limit_apply(limit, request))
        else {
            return;
        };
        self.metrics.money_unstated.inc();
        if let Some(requests) = self.money_warnings.note_problem("money") {
            tracing::warn!(
                requests,
                limit = limit.id.as_str(),
                tenant = request.tenant.as_str(),
                "requests state tokens but no `micros`, so this limit on money does not count them; state `micros`, or use \
                 `Request::estimate` in Rust"
            );
        }
    }
}

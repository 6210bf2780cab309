//! How the naive model treats `rate_tokens`: which limits are rates, and what they hold.

use holdfast_ledger::command::Request;
use holdfast_ledger::plan::{Limit, Plan, Route, Rule, Shape};
use holdfast_ledger::{Amounts, Unit};

use crate::naive::Model;
use crate::subject::Key;

impl Model {
    /// Whether a limit takes the `rate_tokens` of the command that is being decided.
    pub fn takes_rate_tokens(&self, limit: &Limit) -> bool {
        let is_fast = matches!(limit.shape, Shape::Bucket { per_ms: ..=60_000 });
        self.rate_tokens.is_some() && limit.unit == Unit::Tokens && is_fast
    }

    /// The lineages of a request, each with what it needs of these amounts.
    pub fn list_needs<'a>(
        &self,
        plan: &'a Plan,
        route: &Route,
        request: &Request,
        amounts: Amounts,
    ) -> Vec<(&'a Limit, Key, Option<u64>)> {
        let lineages = self.lineages_of(plan, route, request);
        let mut on_rates = self.rate_tokens.unwrap_or(0);
        for (_, key) in lineages.iter().filter(|(limit, _)| self.takes_rate_tokens(limit)) {
            let balance = self.balance(key, self.clock_ms);
            if matches!(balance.rule, Some(Rule::Bucket { .. })) {
                on_rates = on_rates.min(u64::try_from(balance.gives).unwrap_or(u64::MAX));
            }
        }
        let mut needs = Vec::new();
        for (limit, key) in lineages {
            let amount = amounts.get(limit.unit);
            let need = if self.takes_rate_tokens(limit) { amount.and(Some(on_rates.max(1))) } else { amount };
            needs.push((limit, key, need));
        }
        needs
    }
}

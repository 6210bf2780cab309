//! Models without a price, where a limit counts money. These are warnings only: a caller that reserves by itself needs no price.

use std::collections::BTreeSet;

use holdfast_proto::ledger::plan::{Limit, PlanError, PriceBook};
use holdfast_proto::ledger::unit::Unit;

use super::Review;
use super::requests::{name_of, prefix_of};

impl Review {
    /// A plan without any prices has a note of its own.
    pub(super) fn unpriced(&self, at: usize) -> Vec<PlanError> {
        let Some(book) = &self.plan.prices else { return Vec::new() };
        let of_money = self.plan.limits.iter().filter(|limit| limit.unit == Unit::Micros);
        let of_money: Vec<&Limit> = of_money.filter(|limit| self.applies_on(at, limit)).collect();
        let Some(first) = of_money.first() else { return Vec::new() };
        let examples = of_money.iter().flat_map(|limit| self.requests_of(at, Some(limit), &[]));
        let models: BTreeSet<String> =
            examples.map(|example| example.model.unwrap_or_else(|| name_of("*"))).collect();
        let shown = |model: &String| match prefix_of(model) {
            Some("") => "any model".to_owned(),
            Some(prefix) => format!("any model that begins with {prefix:?}"),
            None => format!("{model:?}"),
        };
        let refused: Vec<String> =
            models.iter().filter(|model| !has_a_price(book, model)).map(shown).collect();
        let mut found = Vec::new();
        if !refused.is_empty() {
            let problem = format!(
                "a limit counts its money, but there is no price for {}, so gateways refuse these requests; add it to prices",
                refused.join(", ")
            );
            found.push(self.at_route(at, &["match"], problem));
        }
        let degrade = &self.plan.routes[at].degrade;
        // `heavy` inherits the models of `light`.
        let mut told = BTreeSet::new();
        for (tier, rewrite) in [("light", &degrade.light), ("heavy", &degrade.heavy)] {
            for model in rewrite.models.iter().map(|(_, model)| model.as_str()) {
                if book.price(model).is_none() && told.insert(model) {
                    let problem = format!(
                        "{model:?} has no price, so {} counts a degraded request at the price of the model that it asked for",
                        first.id
                    );
                    found.push(self.at_route(at, &["degrade", tier, "model"], problem));
                }
            }
        }
        found
    }
}

/// Whether any model that the example stands for has a price.
fn has_a_price(book: &PriceBook, model: &str) -> bool {
    let has_narrower = |prefix: &str| book.models.keys().any(|pattern| name_of(pattern).starts_with(prefix));
    book.price(model).is_some() || prefix_of(model).is_some_and(has_narrower)
}

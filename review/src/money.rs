//! Warns about two mistakes in a plan: a model has no price although a limit counts money, or an amount of money has no
//! currency. These are not errors: a caller that makes its own reservations needs no price, and a bare number is a
//! valid amount of millionths.

use std::collections::BTreeSet;

use holdfast_client::admission::engine::policy::{ModelSettings, resolve};
use holdfast_proto::ledger::plan::{Limit, PlanError, PriceBook};
use holdfast_proto::ledger::unit::Unit;
use holdfast_proto::money::short_decimal;
use holdfast_yaml::Node;

use super::Review;
use super::requests::{name_of, prefix_of};

/// The keys of a limit that are amounts of its unit.
const AMOUNTS: [&str; 5] = ["limit", "amount", "burst", "carry_over", "overdraft_max"];

/// The lowest plausible price, and the lowest plausible amount of a limit, in millionths.
const PRICE_MIN: u64 = 1_000;
const AMOUNT_MIN: u64 = 1_000_000;

/// The most warnings about the numbers of one plan.
const NUMBERS_MAX: usize = 20;

impl Review {
    /// Numbers that are worth much less than their author probably thinks: `limit: 150` is 0.00015 EUR.
    pub fn without_currency(&self) -> Vec<PlanError> {
        let Some(currency) = &self.plan.currency else { return Vec::new() };
        let is_money = |id: &str| {
            self.plan.limits.iter().any(|limit| limit.id.as_str() == id && limit.unit == Unit::Micros)
        };
        let check_number = |(path, value): (Vec<&str>, &Node)| {
            let typed = value.scalar()?.replace('_', "").parse::<u64>().ok()?;
            // The smallest plausible number at this path. 0 if the value is not checked as money.
            let least = match path[..] {
                ["prices", .., "input_max" | "output_max"]
                | ["prices", .., "discount" | "surcharge" | "when", _] => 0,
                ["prices", ..] => PRICE_MIN,
                ["limits", id, .., key] if is_money(id) && AMOUNTS.contains(&key) => AMOUNT_MIN,
                ["tiers" | "tenants", .., "limits", id] | ["tiers" | "tenants", .., "limits", id, _]
                    if is_money(id) =>
                {
                    AMOUNT_MIN
                }
                _ => 0,
            };
            let worth = (1..least).contains(&typed).then(|| short_decimal(typed))?;
            let problem = format!(
                "{typed} is {worth} {currency}: money without a currency is in millionths; for {typed} {currency}, write {typed} {currency}"
            );
            Some(PlanError { line: value.at.line, path: path.join("."), problem })
        };
        let mut scalars = Vec::new();
        collect(Vec::new(), &self.root, &mut scalars);
        scalars.into_iter().filter_map(check_number).take(NUMBERS_MAX).collect()
    }

    /// Warns about models of the route at index `at` that have no price, although a limit counts their money. A plan
    /// without any prices gets a separate note elsewhere.
    pub(super) fn check_missing_prices(&self, at: usize) -> Vec<PlanError> {
        let Some(book) = &self.plan.prices else { return Vec::new() };
        let money_limits = self.plan.limits.iter().filter(|limit| limit.unit == Unit::Micros);
        let money_limits: Vec<&Limit> = money_limits.filter(|limit| self.applies_on(at, limit)).collect();
        let Some(first_limit) = money_limits.first() else { return Vec::new() };

        // Check the models that callers may ask for.
        let examples = money_limits.iter().flat_map(|limit| self.requests_of(at, Some(limit), &[]));
        let models: BTreeSet<String> =
            examples.map(|example| example.model.unwrap_or_else(|| name_of("*"))).collect();
        let describe_model = |model: &String| match prefix_of(model) {
            Some("") => "any model".to_owned(),
            Some(prefix) => format!("any model that begins with {prefix:?}"),
            None => format!("{model:?}"),
        };
        let unpriced_models: Vec<String> =
            models.iter().filter(|model| !has_a_price(book, model)).map(describe_model).collect();
        let mut warnings = Vec::new();
        if !unpriced_models.is_empty() {
            let problem = format!(
                "a limit counts its money, but there is no price for {}, so gateways refuse these requests; add it to prices",
                unpriced_models.join(", ")
            );
            warnings.push(self.make_route_error(at, &["match"], problem));
        }

        // Check the models that degraded requests are sent to.
        let degrade = &self.plan.routes[at].degrade;
        // `heavy` inherits the models of `light`, so warn only once about each model.
        let mut reported_models = BTreeSet::new();
        for (tier, rewrite) in [("light", &degrade.light), ("heavy", &degrade.heavy)] {
            for model in rewrite.models.iter().map(|(_, model)| model.as_str()) {
                if resolve(book, &ModelSettings::default(), model).price.is_none()
                    && reported_models.insert(model)
                {
                    let problem = format!(
                        "{model:?} has no price, so {} counts a degraded request at the price of the model that it asked for",
                        first_limit.id
                    );
                    warnings.push(self.make_route_error(at, &["degrade", tier, "model"], problem));
                }
            }
        }
        warnings
    }
}

/// Whether any model that the example stands for has a price.
fn has_a_price(book: &PriceBook, model: &str) -> bool {
    let has_narrower = |prefix: &str| book.models.keys().any(|pattern| name_of(pattern).starts_with(prefix));
    resolve(book, &ModelSettings::default(), model).price.is_some()
        || prefix_of(model).is_some_and(has_narrower)
}

/// Collects the values that are not mappings, each with its key path from the root.
fn collect<'a>(path: Vec<&'a str>, node: &'a Node, scalars: &mut Vec<(Vec<&'a str>, &'a Node)>) {
    if node.entries().is_empty() {
        scalars.push((path, node));
        return;
    }
    for entry in node.entries() {
        let path = path.iter().copied().chain([entry.key.as_str()]).collect();
        collect(path, &entry.node, scalars);
    }
}

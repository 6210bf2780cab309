//! Notes about a plan that has no problems: missing prices, money whose currency is probably missing, and holds without an end.

use std::collections::BTreeSet;

use holdfast_ledger::Plan;
use holdfast_ledger::plan::{Level, Limit};
use holdfast_ledger::unit::Unit;
use holdfast_yaml::{Limits, Node, read_strict};

use crate::show::Money;

/// The keys of a limit that are amounts of its unit.
const AMOUNTS: [&str; 5] = ["limit", "amount", "burst", "carry_over", "overdraft_max"];

/// The lowest plausible price of a million tokens, in millionths.
const PRICE_MIN: u64 = 1_000;

/// The maximum number of notes about one plan.
const NOTES_MAX: usize = 20;

/// Returns one note if limits count money and no model has a price. Adds one note for each number that is worth much less than
/// its author probably thinks: `limit: 150` is 0.00015 EUR.
pub fn notes(document: &str) -> Vec<String> {
    let Ok(plan) = Plan::parse(document) else { return Vec::new() };
    let Ok(root) = read_strict(document, Limits::NONE) else { return Vec::new() };
    let of_money = plan.limits.iter().find(|limit| limit.unit == Unit::Micros && plan.prices.is_none());
    let unpriced = of_money.map(|limit| {
        let key = root.entry("limits").and_then(|limits| limits.node.entry(limit.id.as_str()));
        format!(
            "line {}: limits.{}: counts money, but the plan has no prices, so gateways refuse requests to models; \
             `holdfast prices import` makes them",
            key.map_or(1, |key| key.line),
            limit.id
        )
    });
    let has_budget = plan
        .limits
        .iter()
        .any(|limit| matches!(limit.unit, Unit::Tokens | Unit::Micros) && limit.shape.calendar().is_some());
    let endless = plan.routes.iter().position(|route| has_budget && route.settle_unknown_after_ms.is_none()).map(|at| {
        let route = root.entry("routes").and_then(|routes| routes.node.items().get(at));
        format!(
            "line {}: routes[{at}]: if a program is killed during its work, its amounts stay held until an operator decides; \
             `settle_unknown_after: 5m` books them instead",
            route.map_or(1, |route| route.at.line)
        )
    });
    let money = Money::of(Some(plan));
    let limits: BTreeSet<&str> = money.limits().collect();
    let mut scalars = Vec::new();
    collect(Vec::new(), &root, &mut scalars);
    let note = |(path, value): (Vec<&str>, &Node)| {
        let typed = value.scalar()?.replace('_', "").parse::<u64>().ok()?;
        let is_money = match path[..] {
            ["prices", ..] => {
                typed < PRICE_MIN && !path.contains(&"discount") && !path.contains(&"surcharge")
            }
            ["limits", id, .., key] => limits.contains(id) && AMOUNTS.contains(&key),
            [.., "limits", id] | [.., "limits", id, _] => limits.contains(id),
            _ => false,
        };
        let doubt = money.doubt(typed).filter(|_| is_money)?;
        let line = value.at.line;
        Some(format!("line {line}: {}: {doubt}", path.join(".")))
    };
    unpriced.into_iter().chain(scalars.into_iter().filter_map(note)).chain(endless).take(NOTES_MAX).collect()
}

/// A line for plans with a budget for each person in money, which readers take for one budget in the whole company.
pub fn about_teams(document: &str) -> String {
    let plan = Plan::parse(document).ok();
    let is_personal = |limit: &&Limit| {
        limit.scope.level == Level::User && limit.unit == Unit::Micros && limit.shape.calendar().is_some()
    };
    let personal = plan.iter().flat_map(|plan| &plan.limits).find(is_personal);
    personal.map_or_else(String::new, |limit| {
        format!("{} counts in each tenant separately, so somebody in two teams has it twice\n", limit.id)
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_personal_budget_is_said_to_count_in_each_team() {
        let company = include_str!("../../../../plans/company.yaml");
        assert!(super::about_teams(company).starts_with("person-month counts in each tenant"));
        assert_eq!(super::about_teams(&company.replace("tenant+user", "tenant")), "");
    }

    #[test]
    fn money_without_its_currency_is_noted() {
        let plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: chat\nprices:\n  models:\n    \
                    large: { input: 3, output: 10 EUR, above: { 200_000: { input: 6 } }, discount: { flex: 50 } }\n    \
                    small: { input: 150_000, output: 0 }\nlimits:\n  \
                    month: { scope: tenant, unit: micros, period: { limit: 1_500, every: month, starts_on: 2 } }\n  \
                    day: { scope: tenant, unit: micros, period: { limit: 5_000_000, every: day } }\n  \
                    qps: { scope: tenant, unit: requests, bucket: { amount: 5 } }\n\
                    tenants:\n  acme: { limits: { month: 400, day: 5 EUR, qps: 9 } }\n";
        let found = notes(plan);
        let places: Vec<_> = found.iter().filter_map(|note| note.split(": ").nth(1)).collect();
        let wanted = [
            "prices.models.large.input",
            "prices.models.large.above.200_000.input",
            "limits.month.period.limit",
            "tenants.acme.limits.month",
            "routes[0]",
        ];
        assert_eq!(notes(&plan.replace("name: chat", "{ name: chat, settle_unknown_after: 5m }")).len(), 4);
        assert_eq!(places, wanted, "{found:#?}");
        assert!(
            notes(
                "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: chat\nlimits:\n  \
                   month: { scope: tenant, unit: micros, period: { limit: 5 EUR, every: month } }\n"
            )[0]
            .contains("has no prices")
        );
        assert!(found[2].starts_with("line 10: ") && found[2].contains("1500 is 0.0015 EUR"), "{}", found[2]);
    }
}

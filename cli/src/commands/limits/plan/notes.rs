//! Notes about a plan that is valid, but may surprise its author. For example, it has limits on money but no prices.

use holdfast_ledger::Plan;
use holdfast_ledger::plan::{Level, Limit};
use holdfast_ledger::unit::Unit;
use holdfast_yaml::{Limits, read_strict};

/// Returns a note if limits count money and no model has a price.
pub fn notes(document: &str) -> Vec<String> {
    let Ok(plan) = Plan::parse(document) else { return Vec::new() };
    let Ok(root) = read_strict(document, Limits::NONE) else { return Vec::new() };
    let money_limit = plan.limits.iter().find(|limit| limit.unit == Unit::Micros && plan.prices.is_none());
    let no_prices_note = money_limit.map(|limit| {
        let key = root.entry("limits").and_then(|limits| limits.node.entry(limit.id.as_str()));
        format!(
            "line {}: limits.{}: counts money, but the plan has no prices, so gateways refuse requests to models; \
             `holdfast prices import` makes them",
            key.map_or(1, |key| key.line),
            limit.id
        )
    });
    Vec::from_iter(no_prices_note)
}

/// A note for plans that give each person a budget in money. Such a budget is separate in each team, but readers often
/// expect one budget in the whole company.
pub fn explain_budgets_per_team(document: &str) -> String {
    let plan = Plan::parse(document).ok();
    let is_personal = |limit: &&Limit| {
        limit.scope.level == Level::User && limit.unit == Unit::Micros && limit.shape.calendar().is_some()
    };
    let personal = plan.iter().flat_map(|plan| &plan.limits).find(is_personal);
    personal.map_or_else(String::new, |limit| {
        format!("{} counts in each tenant separately, so somebody in two teams has it twice\n", limit.id)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_personal_budget_is_said_to_count_in_each_team() {
        let company = include_str!("../../../../plans/company.yaml");
        assert!(super::explain_budgets_per_team(company).starts_with("person-month counts in each tenant"));
        assert_eq!(super::explain_budgets_per_team(&company.replace("tenant+user", "tenant")), "");
    }

    #[test]
    fn missing_prices_are_noted() {
        let plan = "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: chat\nlimits:\n  \
                    month: { scope: tenant, unit: micros, period: { limit: 5 EUR, every: month } }\n";
        let found = notes(plan);
        assert!(found[0].contains("has no prices"), "{found:?}");
    }
}

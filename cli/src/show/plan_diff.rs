//! The differences between two plans.

use holdfast_proto::json::change_text;
use holdfast_proto::v1;

use super::Money;

/// A line for each change. `old` and `new`: the money of the two plans.
pub fn changes_text(changes: &[v1::PlanChange], old: &Money, new: &Money) -> String {
    let mut text = String::new();
    for v1::PlanChange { path, before, after } in changes {
        let shown = |value: &Option<String>, money: &Money| {
            value.as_ref().map(|value| change_text(path, value, money.plan()))
        };
        text += &match (shown(before, old), shown(after, new)) {
            (Some(before), Some(after)) => format!("~ {path}: {before} -> {after}\n"),
            (None, Some(after)) => format!("+ {path}: {after}\n"),
            (Some(before), None) => format!("- {path}: {before}\n"),
            (None, None) => format!("  {path}\n"),
        };
    }
    text.replace("unit: tokens", &format!("unit: {}", super::unit_name::of_tokens()))
}

/// A line for each limit that loses holds or debt.
pub fn losses_text(losses: &[v1::LimitLoss], money: &Money) -> String {
    let text = |loss: &v1::LimitLoss| {
        let text = money.rewrite_text(&loss.text);
        if loss.unit == v1::Unit::Micros as i32 {
            text.replace(
                &format!("debt is {}", loss.debt),
                &format!("debt is {}", money.sum(loss.unit, &loss.debt)),
            )
        } else {
            text
        }
    };
    losses.iter().map(|loss| format!("! limits.{}: {}\n", loss.limit, text(loss))).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::Plan;

    use super::*;

    #[test]
    fn changed_budgets_are_shown_as_money() {
        let plan = |limit: &str, tenants: &str| {
            let currency = &limit[limit.len() - 3..];
            let text = format!(
                "schema: admissionBudget.v1\ncurrency: {currency}\nroutes:\n  - name: chat\n    debt_max: {{ micros: {limit} }}\n\
                 prices: {{ models: {{ large: {{ input: {limit}, output: 0, above: {{ 9: {{ output: {limit} }} }} }} }} }}\n\
                 limits:\n  month: {{ scope: tenant, unit: micros, period: {{ limit: {limit}, every: month }} }}\n\
                 tenants: {{ {tenants} }}\n"
            );
            Plan::parse(&text).unwrap()
        };
        let text = |before: Plan, after: Plan| {
            let change = |change: holdfast_ledger::plan::Change| v1::PlanChange {
                path: change.path,
                before: change.before,
                after: change.after,
            };
            let changes: Vec<v1::PlanChange> = before.diff(&after).into_iter().map(change).collect();
            changes_text(&changes, &Money::new(Some(before)), &Money::new(Some(after)))
        };
        let old = plan("5 EUR", "");
        assert_eq!(
            text(old.clone(), plan("7.50 EUR", "acme: { limits: { month: 150 EUR } }")),
            "~ limits.month.amount: 5 EUR -> 7.50 EUR\n\
             ~ prices.models.large: input 5 EUR, output 0 EUR, cached 5 EUR, reasoning 0 EUR, \
             above 9 tokens (input 5 EUR, output 5 EUR, cached 5 EUR, reasoning 5 EUR) -> \
             input 7.50 EUR, output 0 EUR, cached 7.50 EUR, reasoning 0 EUR, \
             above 9 tokens (input 7.50 EUR, output 7.50 EUR, cached 7.50 EUR, reasoning 7.50 EUR)\n\
             ~ routes.chat.debt_max.micros: 5 EUR -> 7.50 EUR\n\
             + tenants.acme: limits.month: 150 EUR\n"
        );
        let other_currency = text(old, plan("6 CNY", ""));
        assert!(other_currency.contains("~ limits.month.amount: 5 EUR -> 6 CNY\n"), "{other_currency}");
    }
}

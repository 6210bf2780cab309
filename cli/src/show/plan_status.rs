//! Formats the result of `holdfast plan status`: what limits in the shadow lane would have refused, and what is still
//! open after a rollback of the plan.

use std::collections::BTreeMap;

use holdfast_proto::v1;

use super::Money;
use super::words::{instant, name, unit};
use crate::output::{Rows, group_digits};

/// The maximum number of rows of tenants that a text shows.
const REFUSED_SHOWN_MAX: usize = 50;

/// Text if no plan was ever published.
pub const NO_PLAN_TEXT: &str = "no plan is published yet: `holdfast plan apply FILE` publishes one\n";

/// As text.
pub fn plan_status_text(status: &v1::PlanStatusResponse, money: &Money) -> String {
    if status.generation == 0 {
        return NO_PLAN_TEXT.to_owned();
    }
    let mut text = format!("generation {} is active\n", status.generation);
    if !status.routes.is_empty() {
        text += &format_routes(&status.routes);
    }
    text += &refused_text(&status.routes);
    if !status.rollbacks.is_empty() {
        text += &format_rollbacks(status, money);
    }
    text
}

/// The table of each route's decisions in the dry run.
fn format_routes(routes: &[v1::RouteRollout]) -> String {
    let mut rows = Rows::new([
        "route",
        "rollout",
        "since",
        "normal",
        "light",
        "heavy",
        "undecided",
        "would be refused by",
    ]);
    for route in routes {
        let rejected: Vec<String> =
            route.rejected.iter().map(|one| format!("{} {}", one.limit, group_digits(one.count))).collect();
        rows.add([
            name(&route.route),
            route.rollout.clone(),
            route.since_ms.map_or_else(String::new, instant),
            group_digits(route.normal),
            group_digits(route.degraded_light),
            group_digits(route.degraded_heavy),
            group_digits(route.undecided),
            rejected.join(", "),
        ]);
    }
    format!("\n{}", rows.text())
}

/// The table of what is still open or owed after each rollback.
fn format_rollbacks(status: &v1::PlanStatusResponse, money: &Money) -> String {
    let mut rows =
        Rows::new(["rolled back", "to", "by", "at", "reserved", "started", "unknown", "holding", "owed"]);
    for rollback in &status.rollbacks {
        let held = rollback.held.iter().map(|held| match held.amount.parse::<u64>() {
            Ok(amount) => money.with_unit(held.unit, amount),
            Err(_) => format!("{} {}", held.amount, unit(held.unit)),
        });
        let owed = rollback
            .debts
            .iter()
            .map(|debt| format!("{} {}", debt.limit, money.sum(money.unit_of(&debt.limit), &debt.debt)));
        let owed: Vec<String> = owed.collect();
        rows.add([
            format!("{} to {}", rollback.first, rollback.last),
            rollback.restored.to_string(),
            format!("{} ({})", rollback.generation, rollback.actor),
            instant(rollback.at_ms),
            group_digits(rollback.reserved),
            group_digits(rollback.started),
            group_digits(rollback.usage_unknown),
            if rollback.drained { "drained".to_owned() } else { held.collect::<Vec<_>>().join(", ") },
            owed.join(", "),
        ]);
    }
    format!("\n{}", rows.text())
}

/// What would have been refused, by tenant and limit: the largest counts first.
fn refused_text(routes: &[v1::RouteRollout]) -> String {
    // Each row is (count, tenant, limit, route). A limit's refusals that no listed tenant accounts for go into a row
    // "(others)".
    let mut refusals = Vec::new();
    for route in routes {
        let mut others: BTreeMap<&str, u64> =
            route.rejected.iter().map(|entry| (entry.limit.as_str(), entry.count)).collect();
        for entry in &route.rejected_by_tenant {
            if let Some(rest) = others.get_mut(entry.limit.as_str()) {
                *rest = rest.saturating_sub(entry.count);
            }
            refusals.push((entry.count, name(&entry.tenant), entry.limit.as_str(), &route.route));
        }
        let others = others.into_iter().filter(|(_, count)| *count > 0);
        refusals.extend(others.map(|(limit, count)| (count, "(others)".to_owned(), limit, &route.route)));
    }
    if refusals.is_empty() {
        return String::new();
    }
    refusals.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.cmp(b)));
    let mut rows = Rows::new(["tenant", "route", "limit", "would be refused"]);
    for (count, tenant, limit, route) in refusals.iter().take(REFUSED_SHOWN_MAX) {
        rows.add([tenant.clone(), name(route), (*limit).to_owned(), group_digits(*count)]);
    }
    let more = match refusals.len().saturating_sub(REFUSED_SHOWN_MAX) {
        0 => String::new(),
        more => format!("{more} more rows: --json has all\n"),
    };
    format!("\n{}{more}", rows.text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_shown_by_tenant_and_limit() {
        let of_limit = |limit: &str, count| v1::LimitCount { limit: limit.into(), count };
        let of_tenant = |tenant: &str, limit: &str, count| v1::TenantLimitCount {
            tenant: tenant.into(),
            limit: limit.into(),
            count,
        };
        let route = v1::RouteRollout {
            route: "chat".into(),
            rejected: vec![of_limit("money", 1_207), of_limit("rate", 3)],
            rejected_by_tenant: vec![
                of_tenant("acme", "money", 5),
                of_tenant("acme", "rate", 3),
                of_tenant("beta", "money", 1_200),
            ],
            ..Default::default()
        };
        let text = refused_text(std::slice::from_ref(&route));
        let expected = "\n\
            TENANT    ROUTE  LIMIT  WOULD BE REFUSED\n\
            beta      chat   money             1 200\n\
            acme      chat   money                 5\n\
            acme      chat   rate                  3\n\
            (others)  chat   money                 2\n";
        assert_eq!(text, expected, "{text}");
        let status = v1::PlanStatusResponse { routes: vec![route], ..Default::default() };
        let document = holdfast_proto::json::value(holdfast_proto::json::PlanStatus::of(&status));
        assert_eq!(document["rollouts"][0]["rejected_by_tenant"]["acme"]["money"], 5, "{document}");
        assert_eq!(refused_text(&[v1::RouteRollout::default()]), "");
    }

    #[test]
    fn no_generation_is_in_force_before_the_first() {
        let text = |status| plan_status_text(status, &Money::default());
        let none = v1::PlanStatusResponse::default();
        assert_eq!(text(&none), NO_PLAN_TEXT);
        let first = v1::PlanStatusResponse { generation: 1, ..Default::default() };
        assert_eq!(text(&first), "generation 1 is active\n");
    }
}

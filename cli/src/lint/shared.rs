//! Shared limits that one wrong number can close for everybody.

use holdfast_ledger::plan::{Level, Limit, Override, PlanError, Rule};
use holdfast_ledger::unit::Unit;

use super::Review;
use super::requests::Example;

/// Most routes that one warning names.
const NAMED_MAX: usize = 5;

impl Review {
    /// The ledger disputes usage only past a maximum of the route, or past the amount of a narrower limit.
    pub(super) fn unprotected(&self, limit: &Limit) -> Option<PlanError> {
        let (plan, unit) = (&self.plan, limit.unit);
        let has_users = plan.limits.iter().any(|limit| limit.scope.level == Level::User);
        // A limit of the user level does not protect a global one: a request need not name a user.
        let (narrower, who, whom) = match limit.scope.level {
            Level::Global => (Level::Tenant, "tenant", "all tenants"),
            Level::Tenant if has_users => (Level::User, "user", "the whole tenant"),
            Level::Tenant | Level::User => return None,
        };
        if unit == Unit::Slots || limit.overdraft_max.is_some() || !self.has_an_amount(limit) {
            return None;
        }
        let protects = |other: &&Limit| {
            other.unit == unit
                && other.scope.level == narrower
                && !matches!(plan.effective_rule(other, None, None), Rule::Unlimited { .. })
        };
        let guards: Vec<&Limit> = plan.limits.iter().filter(protects).collect();
        let is_bare = |example: Example| !guards.iter().any(|guard| example.fits(&guard.matches));
        let open = plan.routes.iter().enumerate().filter(|(at, route)| {
            route.execution_max.get(unit).or(route.debt_max.get(unit)).is_none()
                && self.requests_of(*at, Some(limit), &[]).any(is_bare)
        });
        let mut names: Vec<String> = open.map(|(_, route)| format!("{:?}", route.name.as_str())).collect();
        if names.is_empty() {
            return None;
        }
        let (routes, these) =
            if names.len() == 1 { ("route", "the route") } else { ("routes", "these routes") };
        if names.len() > NAMED_MAX {
            let more = names.split_off(NAMED_MAX).len();
            names.push(format!("and {more} more"));
        }
        let problem = format!(
            "is shared, and nothing protects it on {routes} {}: one wrong number of one {who} can close it for {whom}. Give \
             {these} execution_max or debt_max in {unit}, or add a {who} limit on {unit}",
            names.join(", ")
        );
        Some(self.at_limit(limit, problem))
    }

    /// Whether the limit can refuse anybody.
    fn has_an_amount(&self, limit: &Limit) -> bool {
        let of_tenants = self.plan.tenants.values().map(|record| &record.overrides);
        let mut overrides = self.plan.tiers.values().chain(of_tenants);
        !matches!(limit.rule, Rule::Unlimited { .. })
            || overrides.any(|amounts| matches!(amounts.get(&limit.id), Some(Override::Amount { .. })))
    }
}

//! Warns about limits in a plan that several tenants or users share, and that nothing protects. If one caller reports a
//! usage that is far too large, such a limit is used up for everybody.

use holdfast_proto::ledger::plan::{Level, Limit, Override, PlanError, Rule};
use holdfast_proto::ledger::unit::Unit;

use super::labels::has_audience_of;
use super::requests::Example;
use super::{Review, format_first_names};

impl Review {
    /// Warns if nothing protects this shared limit. The ledger keeps implausible usage away from shared limits
    /// (*disputes* it) only if the usage exceeds a maximum of the route, or the amount of a narrower limit.
    pub(super) fn check_shared_limit(&self, limit: &Limit, used_tokens_max: u64) -> Option<PlanError> {
        let plan = &self.plan;
        let unit = limit.unit;
        let has_users = plan.limits.iter().any(|limit| limit.scope.level == Level::User);
        // A limit of the user level does not protect a global one: a request need not name a user.
        let (narrower_level, who, whom) = match limit.level() {
            Level::Global if !limit.labels.is_empty() => {
                (Level::Tenant, "tenant", "all tenants of its group")
            }
            Level::Global => (Level::Tenant, "tenant", "all tenants"),
            Level::Tenant if has_users => (Level::User, "user", "the whole tenant"),
            Level::Tenant | Level::User => return None,
        };
        if unit == Unit::Slots || limit.overdraft_max.is_some() || !self.has_an_amount(limit) {
            return None;
        }

        // A limit per API key or per agent run also counts at the tenant level. But it protects only if every request
        // has the label.
        let is_required = |name: &String| plan.labels.get(name).is_some_and(|label| label.required);
        let protects = |other: &&Limit| {
            other.unit == unit
                && other.scope.level == narrower_level
                && other.labels.iter().all(is_required)
                && has_audience_of(other, limit)
                && !matches!(plan.effective_rule(other, None, None), Rule::Unlimited { .. })
        };
        let protecting_limits: Vec<&Limit> = plan.limits.iter().filter(protects).collect();

        // Find the routes that have no maximum, and a request that none of these limits covers.
        let is_unprotected =
            |example: Example| !protecting_limits.iter().any(|guard| example.fits(&guard.matches));
        let unprotected_routes = plan.routes.iter().enumerate().filter(|(at, route)| {
            route.execution_max.get(unit).or(route.debt_max.get(unit)).is_none()
                && self.requests_of(*at, Some(limit), &[]).any(is_unprotected)
        });

        let names: Vec<&str> = unprotected_routes.map(|(_, route)| route.name.as_str()).collect();
        let (routes, these) = match names.len() {
            0 => return None,
            1 => ("route", "the route"),
            _ => ("routes", "these routes"),
        };
        let mut problem = format!(
            "is shared, and nothing protects it on {routes} {}: one wrong number of one {who} can close it for {whom}. Give \
             {these} execution_max or debt_max in {unit}, or add a {who} limit on {unit}. Usage beyond either maximum freezes \
             the caller, so leave room for the largest request",
            format_first_names(&names)
        );
        if limit.is_rate() {
            problem.push_str(&format!(
                ". A request that the gateway forwards books at most {used_tokens_max} tokens on this rate, and only execution_max \
                 lowers that"
            ));
        }
        Some(self.make_limit_error(limit, &[], problem))
    }

    /// Whether the limit can refuse anybody.
    pub(super) fn has_an_amount(&self, limit: &Limit) -> bool {
        let of_tenants = self.plan.tenants.values().map(|record| &record.overrides);
        let mut overrides = self.plan.tiers.values().chain(of_tenants);
        !matches!(limit.rule, Rule::Unlimited { .. })
            || overrides.any(|amounts| matches!(amounts.get(&limit.id), Some(Override::Amount { .. })))
    }
}

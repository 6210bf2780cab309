//! Warns about routes in a plan that ask for emergency shards but can never get one. This is not an error, because the
//! route works while the ledger is reachable.

use holdfast_proto::ledger::plan::{LabelSource, Level, Limit, OnUnavailable, PlanError, Rollout, Rule};

use super::Review;

impl Review {
    pub(super) fn check_emergency_shards(&self, route_index: usize) -> Option<PlanError> {
        let route = &self.plan.routes[route_index];
        let warn = |key: &str, why: &str| {
            Some(self.make_route_error(route_index, &[key], format!("gateways get no shard: {why}")))
        };
        let emergency = match (route.on_unavailable == OnUnavailable::Shard, &route.emergency) {
            (true, Some(emergency)) => emergency,
            (true, None) => {
                return warn("on_unavailable", "the route has no `emergency`, which gives their sizes");
            }
            (false, Some(_)) => return warn("emergency", "the route does not say `on_unavailable: shard`"),
            (false, None) => return None,
        };
        if matches!(route.rollout, Rollout::Shadow | Rollout::Percent { percent: 0, .. }) {
            return warn("rollout", "all requests are in the shadow lane, which has none");
        }

        // Look for a limit that is too small to give a shard anything.
        let share = emergency.share_percent;
        // A shard has no user, and only the labels of its tenant.
        let is_tenant_label = |name: &String| self.plan.source_of(name) == Some(LabelSource::Tenant);
        let applies = |limit: &&Limit| {
            limit.level() != Level::User && limit.audience.labels.keys().all(is_tenant_label)
        };
        self.plan.limits.iter().filter(applies).find_map(|limit| {
            let (Rule::Concurrency { limit: amount } | Rule::Period { limit: amount, .. }) =
                self.plan.effective_rule(limit, None, None)
            else {
                return None;
            };
            // Warn if `share` percent of the limit is less than 1. A limit of 0 is meant to admit nothing, so it gets
            // no warning.
            if amount == 0 || amount.saturating_mul(share.into()) >= 100 || !self.applies_on(route_index, limit) {
                return None;
            }
            let why = format!(
                "shards may have {share} % of {}, and that is less than 1 of its {amount} {}. Raise `share` or the limit",
                limit.id, limit.unit
            );
            warn("emergency", &why)
        })
    }
}

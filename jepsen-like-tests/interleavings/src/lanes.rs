//! Roll-outs in the harness's own types: the subjects for which a route's limits are enforced. All others are in its shadow lane.

use super::plans::ROUTES;

/// Roll-out of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rollout {
    /// Enforced for all.
    #[default]
    Everybody,
    /// In shadow for all.
    Nobody,
    /// Enforced for this percentage of tenants, with all their users.
    Tenants(u8),
    /// Enforced for this percentage of users.
    Users(u8),
}

/// The place of each subject on each route, 0 to 99, as docs/reference/plan.md defines it. The values are constants, so that they do not
/// depend on the ledger. By route and tenant: first the tenant without a user, then each of its users.
const PLACES: [[[u8; 3]; 2]; 2] = [[[55, 15, 64], [29, 84, 35]], [[44, 38, 31], [78, 4, 12]]];

impl Rollout {
    /// Whether a subject is in the enforced lane. Tenant and user are indexes of the harness's lists.
    pub fn enforces(self, route: &str, tenant: usize, user: Option<usize>) -> bool {
        let of_route = ROUTES.iter().position(|name| *name == route).map_or([[0; 3]; 2], |at| PLACES[at]);
        match self {
            Rollout::Everybody => true,
            Rollout::Nobody => false,
            Rollout::Tenants(percent) => of_route[tenant][0] < percent,
            Rollout::Users(percent) => of_route[tenant][user.map_or(0, |user| user + 1)] < percent,
        }
    }

    /// The value in the plan; `None`: the default.
    pub fn document(self) -> Option<String> {
        match self {
            Rollout::Everybody => None,
            Rollout::Nobody => Some("shadow".to_owned()),
            Rollout::Tenants(percent) => Some(format!("{percent}%")),
            Rollout::Users(percent) => Some(format!("{{ percent: {percent}%, by: user }}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::plan;
    use holdfast_ledger::record::Lane;

    use super::super::plans::{TENANT_IDS, USER_IDS, named};
    use super::*;

    #[test]
    fn the_places_are_those_of_the_ledger() {
        for (route, (tenant, id)) in
            ROUTES.iter().flat_map(|route| TENANT_IDS.iter().enumerate().map(move |tenant| (route, tenant)))
        {
            for user in [None, Some(0), Some(1)] {
                for percent in 0..=100 {
                    for (by, ours) in [
                        (plan::RolloutBy::Tenant, Rollout::Tenants(percent)),
                        (plan::RolloutBy::User, Rollout::Users(percent)),
                    ] {
                        let theirs = plan::Rollout::Percent { percent, by };
                        let lane = theirs.lane(&named(route), id, user.map(|user| &USER_IDS[user]));
                        let enforced = ours.enforces(route, tenant, user);
                        assert_eq!(lane == Lane::Enforced, enforced, "{route} {id} {user:?} {ours:?}");
                    }
                }
            }
        }
    }
}

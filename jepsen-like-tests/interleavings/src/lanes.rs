//! Roll-outs in the test harness's own types.

use super::subject::{Dimension, Subject};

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

/// The percentile of each subject on each route: a number from 0 to 99, which the ledger derives from their names. A
/// roll-out is enforced for the subjects whose percentile is below its percentage. The values are constants, so that
/// they do not depend on the ledger.
///
/// The indexes are route, tenant and user. User index 0 is the tenant without a user.
const PERCENTILES: [[[u8; 3]; 2]; 2] = [[[55, 15, 64], [29, 84, 35]], [[44, 38, 31], [78, 4, 12]]];

impl Rollout {
    /// Whether a request is in the enforced lane.
    pub fn enforces(self, request: &Subject) -> bool {
        let index = |dimension| request.index(dimension).unwrap_or(0);
        let percentiles = PERCENTILES[index(Dimension::Route)][index(Dimension::Tenant)];
        let user = request.index(Dimension::User);
        match self {
            Rollout::Everybody => true,
            Rollout::Nobody => false,
            Rollout::Tenants(percent) => percentiles[0] < percent,
            Rollout::Users(percent) => percentiles[user.map_or(0, |user| user + 1)] < percent,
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

    use super::super::plans::{ROUTES, TENANT_IDS, TENANTS, USER_IDS, USERS, named};
    use super::*;

    #[test]
    fn the_percentiles_are_those_of_the_ledger() {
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
                        let request = Subject::default()
                            .with(Dimension::Tenant, Some(TENANTS[tenant]))
                            .with(Dimension::User, user.map(|user| USERS[user]))
                            .with(Dimension::Route, Some(route));
                        let enforced = ours.enforces(&request);
                        assert_eq!(lane == Lane::Enforced, enforced, "{route} {id} {user:?} {ours:?}");
                    }
                }
            }
        }
    }
}

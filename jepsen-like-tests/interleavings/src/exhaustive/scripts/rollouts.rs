//! Test scripts in which a route's roll-out changes while reservations are open.

use super::super::Script;
use super::super::script::*;
use super::{plan, total};
use crate::facts::Plan;
use crate::lanes::Rollout;

fn plan_with_rollout(rollout: Rollout) -> Plan {
    let mut plan = plan(vec![total(1_000)]);
    plan.routes[0].rollout = rollout;
    plan
}

pub(super) fn scripts() -> Vec<Script> {
    vec![
        Script::new(
            "a route changes from shadow to enforced",
            vec![plan_with_rollout(Rollout::Nobody), plan_with_rollout(Rollout::Everybody)],
            vec![],
        )
        .client([publish(1), tick(), tick()])
        .client(lifecycle(1, ACME, 600, 2_000))
        .client(lifecycle(2, ACME, 600, 600))
        .client([reserve(3, ACME, 600), release(3), tick()])
        .sometimes("the shadow lane admits all requests", |o| {
            o.count("reserved") == 3 && o.at(0, 0) == "published"
        })
        .sometimes("the enforced lane refuses a request", |o| o.at(2, 0) == "held")
        .sometimes("debt in the shadow lane refuses no request", |o| {
            o.at(1, 2) == "SETTLED_WITH_DEBT" && o.count("reserved") == 3
        }),
        Script::new(
            "a route changes from enforced to shadow",
            vec![plan_with_rollout(Rollout::Everybody), plan_with_rollout(Rollout::Nobody)],
            vec![],
        )
        .client([publish(1), tick(), publish(0)])
        .client(lifecycle(1, ACME, 600, 1_100))
        .client([reserve(2, ACME, 600), release(2), tick()])
        .client([tick(), reserve(3, ACME, 1), release(3)])
        .sometimes("debt in the enforced lane refuses a request", |o| o.at(3, 1) == "debt")
        .sometimes("debt does not refuse requests in the shadow lane", |o| {
            o.at(1, 2) == "SETTLED_WITH_DEBT" && o.at(3, 1) == "reserved"
        }),
    ]
}

//! The balances that each emergency shard was taken from. A shard counts only on these. So if a new plan or tier adds a limit, the
//! gateway stops using the shards that lack it, and replaces them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::ledger::ids::ShardId;
use holdfast_proto::ledger::record::{Lane, LineageKey};

use super::{Shards, ShardsState};
use crate::admission::engine::policy::Policy;
use crate::core::wallet::NamedSubject;

/// The subject and the balances of each open shard.
#[derive(Default)]
pub(super) struct ShardSources(BTreeMap<ShardId, (NamedSubject, BTreeSet<LineageKey>)>);

impl ShardSources {
    /// `policy` must have been read before the shard was requested, so that the ledger has known all its limits.
    pub(super) fn record(&mut self, id: ShardId, named: NamedSubject, policy: &Policy) {
        let balances = list_balances(&named, policy);
        self.0.insert(id, (named, balances));
    }

    pub(super) fn forget(&mut self, id: ShardId) {
        self.0.remove(&id);
    }

    /// Whether a limit of `policy` covers the shard's requests, but has given nothing to the shard.
    pub(super) fn is_outdated(&self, id: ShardId, policy: &Policy) -> bool {
        self.0.get(&id).is_some_and(|(named, balances)| !list_balances(named, policy).is_subset(balances))
    }
}

/// The balances that a new shard would be taken from.
fn list_balances(named: &NamedSubject, policy: &Policy) -> BTreeSet<LineageKey> {
    let request = named.to_request();
    let Some(route) = policy.route_for(&request) else { return BTreeSet::new() };
    let limits = policy.plan().limits.iter().filter(|limit| {
        policy.is_source_of_shards(limit)
            && !limit.is_upstream_limit()
            && limit.applies_to(&request)
            && policy.may_limit_apply(limit, &request)
    });
    limits.map(|limit| LineageKey::of(limit, &request, &route.name, Lane::Enforced)).collect()
}

impl Shards {
    /// Lets the next round replace the outdated shards. Returns whether there are any.
    pub(super) fn give_up_outdated(&self, policy: &Policy) -> bool {
        let ShardsState { sources, keeper, .. } = &mut *self.lock_state();
        let mut has_any = false;
        for (id, (named, _)) in &sources.0 {
            if sources.is_outdated(*id, policy) {
                // The keeper closes a shard that is marked as used.
                keeper.used(&named.subject, *id);
                has_any = true;
            }
        }
        has_any
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::core::wallet::ShardSubject;

    fn policy(limits: &[(&str, &str)]) -> Policy {
        let mut plan = "schema: admissionBudget.v1\nroutes: [{ name: chat }]\nlimits:\n".to_owned();
        for (id, keys) in limits {
            plan += &format!("  {id}: {{ {keys}, unit: tokens, period: {{ limit: 9, every: lifetime }} }}\n");
        }
        Policy::from_plan_text(&plan)
    }

    #[test]
    fn only_a_new_limit_of_its_subject_outdates_a_shard() {
        let first = ("first", "scope: tenant");
        let tenant = "acme".parse().unwrap();
        let subject = ShardSubject { tenant, route: "chat".parse().unwrap(), model: None, region: None };
        let mut sources = ShardSources::default();
        sources.record(ShardId(1), subject.into(), &policy(&[first, ("removed", "scope: global")]));
        for (keys, is_outdated) in [
            ("scope: tenant", true),
            ("scope: global", true),
            ("scope: tenant, match: { tenant: acme }", true),
            ("scope: tenant, match: { tenant: beta }", false),
            ("scope: tenant, match: { route: reports }", false),
            ("scope: user", false),
        ] {
            let later = policy(&[first, ("added", keys)]);
            assert_eq!(sources.is_outdated(ShardId(1), &later), is_outdated, "{keys}");
        }
    }
}

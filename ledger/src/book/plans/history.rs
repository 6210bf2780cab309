//! Lists the changes that a lineage must replay to be up to date. Its terms can change with a plan, with the tenant's
//! record, or with an override.
//!
//! Most plans change nothing for most limits. Each plan remembers which limits it left unchanged, so that a replay need
//! not compute their terms again.

use std::collections::BTreeSet;

use crate::book::accounts::lineage::change::{Change, TermsUpdate};
use crate::book::plans::generations::{Generations, PlanVersion, resolve_terms};
use crate::book::store::counted::count;
use crate::cache::prefetch;
use crate::exact::Exact;
use crate::ids::{LimitId, TenantId, UserId};
use crate::labels::LineageId;
use crate::plan::{Limit, Override, Plan, TenantRecord};
use crate::query::TenantVersion;

/// The parts of a plan that are unchanged from the previous plan.
#[derive(Clone, Debug)]
pub(crate) struct UnchangedParts {
    /// The generation of the plan before it.
    before: u64,
    /// For each limit of the plan: whether its terms stay the same for all subjects whose tenant record stays the same.
    limits: Vec<bool>,
    /// Limits of the plan before that this one does not have.
    removed: BTreeSet<LimitId>,
    /// Whether the records in both plans are equal.
    tenants: bool,
}

impl UnchangedParts {
    pub(crate) fn from_plans(before: &PlanVersion, plan: &Plan) -> UnchangedParts {
        let generation = before.published.generation;
        let before = &before.published.plan;
        let names_same_tiers =
            before.default_tier == plan.default_tier && before.tiers.keys().eq(plan.tiers.keys());
        let is_unchanged = |limit: &Limit| {
            let tier_overrides = |plan: &Plan| -> Vec<Option<Override>> {
                let overrides = plan.tiers.values().chain([&plan.default_user]);
                overrides.map(|overrides| overrides.get(&limit.id).copied()).collect()
            };
            names_same_tiers
                && before.limit(&limit.id) == Some(limit)
                && tier_overrides(before) == tier_overrides(plan)
        };
        let removed = before.limits.iter().filter(|limit| plan.limit(&limit.id).is_none());
        UnchangedParts {
            before: generation,
            limits: plan.limits.iter().map(is_unchanged).collect(),
            removed: removed.map(|limit| limit.id.clone()).collect(),
            tenants: before.tenants == plan.tenants,
        }
    }
}

impl PlanVersion {
    /// Whether a lineage keeps its terms under this plan. False: the terms may have changed. `applied_generation`: the last
    /// generation whose plan the lineage has applied. `has_record`: a command set a record of its tenant, which
    /// replaces the plan's. `limit_index`: the limit's index in the previous plan.
    fn keeps_terms(
        &self,
        key: &LineageId,
        applied_generation: u64,
        has_record: bool,
        limit_index: &mut usize,
    ) -> bool {
        let Some(unchanged) =
            self.unchanged.as_ref().filter(|unchanged| unchanged.before <= applied_generation)
        else {
            return false;
        };
        if self.find_limit(&key.limit, limit_index).is_none() {
            return !unchanged.removed.contains(&key.limit);
        }
        unchanged.limits[*limit_index] && (unchanged.tenants || has_record || key.tenant.is_none())
    }

    /// Finds a limit, and sets `limit_index` to its index in the plan. This is fast if `limit_index` is right already.
    #[inline]
    fn find_limit(&self, id: &LimitId, limit_index: &mut usize) -> Option<&Limit> {
        let limits = &self.published.plan.limits;
        if limits.get(*limit_index).is_none_or(|limit| limit.id != *id) {
            *limit_index = limits.binary_search_by(|limit| limit.id.cmp(id)).ok()?;
        }
        limits.get(*limit_index)
    }
}

/// The parts of a tenant's record that affect a limit: the tier, the tenant's override and the user's override.
fn record_settings_for_limit<'a>(
    record: Option<&'a TenantRecord>,
    limit: &LimitId,
    user: Option<&UserId>,
) -> (Option<&'a str>, Option<&'a Override>, Option<&'a Override>) {
    let Some(record) = record else { return (None, None, None) };
    let of_user = user.and_then(|user| record.users.get(user)).and_then(|overrides| overrides.get(limit));
    (record.tier.as_ref().map(|tier| tier.as_str()), record.overrides.get(limit), of_user)
}

/// Loads the records of the next steps of a replay into the processor's cache. Thousands of records do not stay there.
#[inline]
fn prefetch_records(next: &[TenantVersion]) {
    let record = |ahead: usize| next.get(ahead)?.record.as_deref();
    // A record is loaded 8 steps ahead. Its overrides are reached through it, so they are loaded 4 steps ahead.
    if let Some(record) = record(8) {
        prefetch(record);
    }
    if let Some((limit, amount)) = record(4).and_then(|record| record.overrides.iter().next()) {
        prefetch(limit);
        prefetch(amount);
    }
}

impl Generations {
    /// Calls `step` for each generation after `after` that may have changed the terms of a lineage, in order.
    pub(crate) fn each_change<E>(
        &self,
        key: &LineageId,
        after: u64,
        mut step: impl FnMut(&Change) -> Result<(), E>,
    ) -> Result<(), E> {
        let versions = self.tenant_versions(key.tenant.as_ref());
        // How many entries of each history are behind the lineage. This is also the index of the next entry.
        let mut records_passed = versions.partition_point(|version| version.generation <= after);
        let mut plans_passed = self.plans.partition_point(|plan| plan.published.generation <= after);
        // Plans may be missing between those that are kept.
        // `applied_plan_generation`: the last generation whose plan the lineage was under.
        let mut applied_plan_generation = after;
        let mut limit_index = 0;
        let mut is_plan_kept = !self.is_gap(plans_passed);
        // Before rules version 6, missing epoch bounds could make the book drop a plan or a record that a lineage still used. So
        // the terms of the next plan are computed unless the lineage is certainly under a record that is kept.
        let mut are_terms_certain = key.tenant.is_none() || records_passed > 0;
        let amounts = self.amounts.find_for_lineage(key);
        let mut last_generation = after;

        // Merges three histories by generation: plans, tenant records and overrides. Each round takes the earliest
        // remaining change, and computes the terms unless they are certainly the same as before.
        loop {
            let next_plan = self.plans.get(plans_passed);
            let next_record = versions.get(records_passed);
            // `u64::MAX`: this history has no further change, so it is never the earliest.
            let plan_generation = next_plan.map_or(u64::MAX, |plan| plan.published.generation);
            let record_generation = next_record.map_or(u64::MAX, |version| version.generation);
            let is_plan_next = plan_generation < record_generation;
            let earlier_override = amounts
                .first_after(last_generation)
                .filter(|amount| amount.generation < plan_generation.min(record_generation));
            let (generation, at_ms, are_terms_same) = match (next_plan, next_record, earlier_override) {
                // An override is next.
                (.., Some(next)) => (next.generation, next.set_at_ms, false),
                (Some(next), ..) if is_plan_next => {
                    plans_passed.increase(1);
                    let has_record = records_passed > 0 && versions[records_passed.minus(1)].record.is_some();
                    let are_terms_same = are_terms_certain
                        && next.keeps_terms(key, applied_plan_generation, has_record, &mut limit_index);
                    applied_plan_generation = next.published.generation;
                    is_plan_kept = true;
                    are_terms_certain = true;
                    (next.published.generation, next.published.published_at_ms, are_terms_same)
                }
                // A tenant record is next.
                (_, Some(next), _) => {
                    prefetch_records(&versions[records_passed..]);
                    records_passed.increase(1);
                    are_terms_certain = is_plan_kept;
                    // The record before the first kept version is unknown.
                    let before = records_passed.checked_sub(2).map(|before| &versions[before]);
                    let before = before.filter(|_| is_plan_kept);
                    let are_terms_same =
                        before.is_some_and(|before| self.has_same_terms(key, plans_passed, before, next));
                    (next.generation, next.set_at_ms, are_terms_same)
                }
                _ => return Ok(()),
            };

            count("generation");
            last_generation = generation;
            let update = if are_terms_same {
                TermsUpdate::Same
            } else {
                TermsUpdate::Terms(self.plans[..plans_passed].last().and_then(|active_plan| {
                    let command_record =
                        versions[..records_passed].last().and_then(|version| version.record.as_deref());
                    resolve_terms(
                        &active_plan.published.plan,
                        active_plan.find_limit(&key.limit, &mut limit_index)?,
                        key,
                        command_record,
                        amounts.active_at(generation),
                    )
                }))
            };
            step(&Change { generation, at_ms, update })?;
        }
    }

    /// How many plans, records and amounts a lineage has to replay if it has seen generation `seen`.
    pub(crate) fn count_after(&self, key: &LineageId, seen: u64) -> usize {
        let versions = self.tenant_versions(key.tenant.as_ref());
        let seen_versions = versions.partition_point(|version| version.generation <= seen);
        let seen_plans = self.plans.partition_point(|plan| plan.published.generation <= seen);
        let amounts = self.amounts.find_for_lineage(key).count_after(seen);
        versions.len().minus(seen_versions).plus(self.plans.len()).minus(seen_plans).plus(amounts)
    }

    /// Whether plans may be missing before the kept plan with this index.
    fn is_gap(&self, index: usize) -> bool {
        let Some(next) = self.plans.get(index) else { return false };
        let before = index.checked_sub(1).map(|before| self.plans[before].published.generation);
        before.is_none() || next.unchanged.as_ref().map(|unchanged| unchanged.before) != before
    }

    pub(crate) fn tenant_versions(&self, tenant: Option<&TenantId>) -> &[TenantVersion] {
        tenant.map_or(&[], |tenant| self.tenants.history(tenant))
    }

    /// Whether two records give a lineage the same terms. `plans`: the number of plans up to that change.
    fn has_same_terms(
        &self,
        key: &LineageId,
        plans: usize,
        before: &TenantVersion,
        after: &TenantVersion,
    ) -> bool {
        let Some(plan) = plans.checked_sub(1).and_then(|at| self.plans.get(at)) else { return false };
        let plan = &plan.published.plan;
        let before = plan.record_for(&before.tenant, before.record.as_deref());
        let after = plan.record_for(&after.tenant, after.record.as_deref());
        let user = key.user.as_ref();
        before.and_then(|record| record.anchor) == after.and_then(|record| record.anchor)
            && record_settings_for_limit(before, &key.limit, user)
                == record_settings_for_limit(after, &key.limit, user)
    }
}

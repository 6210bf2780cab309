//! Drops old plans and old tenant records when too many are kept. All lineages are first updated to the active
//! generation, so that none needs the old ones.
//!
//! This is used only before rules version 6 (`BOUNDED_WORK`). Later versions do it in small steps, in
//! `book/plans/catch_up/`.

use crate::book::{Book, SharedMap, hash_plan, hash_tenant};
use crate::exact::Exact;
use crate::limits::{PLANS_KEPT_MAX, PLANS_KEPT_MIN, TENANT_VERSIONS_KEPT_MAX};
use crate::rules::BOUNDED_WORK;

impl Book {
    /// If too many generations are kept, touches every lineage, so that none needs an old generation, and drops the older ones.
    /// Plans whose terms are still needed stay.
    pub(super) fn trim_generations(&mut self) {
        if self.header.rules_version >= BOUNDED_WORK {
            return;
        }
        let superseded = self.generations.tenants.count.minus(self.generations.tenants.rows.len());
        if superseded <= TENANT_VERSIONS_KEPT_MAX && !self.has_too_many_plans() {
            return;
        }
        self.touch_all();
        self.drop_plans();
        self.drop_tenant_versions();
        self.prune_calendars();
        self.find_formative_plans();
    }

    fn has_too_many_plans(&self) -> bool {
        let kept = self.generations.plans.len();
        kept > PLANS_KEPT_MAX
            && (0..kept).filter(|index| !self.is_plan_in_use(*index)).count() > PLANS_KEPT_MAX
    }

    fn drop_plans(&mut self) {
        let plans = self.generations.plans.len();
        let first_kept = plans.saturating_sub(PLANS_KEPT_MIN);
        let stays: Vec<bool> =
            (0..plans).map(|index| index >= first_kept || self.is_plan_in_use(index)).collect();
        let mut kept = Vec::new();
        for (plan, stays) in std::mem::take(&mut self.generations.plans).into_iter().zip(stays) {
            if stays {
                kept.push(plan);
            } else {
                self.small_sum = self.small_sum.wrapping_sub(hash_plan(&plan.published));
            }
        }
        self.generations.plans = kept;
    }

    /// Keeps only the active record of each tenant.
    fn drop_tenant_versions(&mut self) {
        let mut dropped_hash_sum: u128 = 0;
        let mut active_records = SharedMap::default();
        for (tenant, versions) in self.generations.tenants.rows.iter() {
            for (index, version) in versions.iter().enumerate() {
                if index.plus(1) == versions.len() && version.record.is_some() {
                    active_records.insert(tenant.clone(), vec![version.clone()]);
                } else {
                    dropped_hash_sum = dropped_hash_sum.wrapping_add(hash_tenant(version));
                }
            }
        }
        let tenants = &mut self.generations.tenants;
        tenants.superseded.clear();
        tenants.count = active_records.len();
        tenants.rows = active_records;
        self.small_sum = self.small_sum.wrapping_sub(dropped_hash_sum);
    }
}

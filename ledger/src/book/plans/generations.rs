//! The generations: which plan and which tenant records were in force when.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::book::accounts::lineage::Terms;
use crate::book::plans::history::Unchanged;
use crate::book::store::shared_map::SharedMap;
use crate::exact::Exact;
use crate::ids::{RouteName, TenantId};
use crate::limits::PLANS_KEPT_MIN;
use crate::plan::{Level, Limit, Plan, Route, Shape, TenantRecord};
use crate::query::{PublishedPlan, TenantVersion};
use crate::record::{LimitKind, LineageKey};

/// A published plan with an index of its routes.
#[derive(Clone, Debug)]
pub(crate) struct PlanVersion {
    pub(crate) published: PublishedPlan,
    routes: BTreeMap<RouteName, usize>,
    /// `None`: the plan before it is not known.
    pub(crate) unchanged: Option<Unchanged>,
}

impl PlanVersion {
    fn new(published: PublishedPlan, before: Option<&PlanVersion>) -> Self {
        let routes = published.plan.routes.iter().enumerate();
        let routes = routes.map(|(place, route)| (route.name.clone(), place)).collect();
        let unchanged = before.map(|before| Unchanged::between(before, &published.plan));
        PlanVersion { published, routes, unchanged }
    }

    pub(crate) fn route(&self, name: &RouteName) -> Option<&Route> {
        let routes = &self.published.plan.routes;
        // Comparing a few names for equality is faster than the index.
        if routes.len() <= 8 {
            return self.published.plan.route(name);
        }
        routes.get(*self.routes.get(name)?)
    }
}

/// Published plans and tenant records that are still needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Generations {
    /// By generation.
    pub(crate) plans: Vec<Arc<PlanVersion>>,
    /// Each tenant's records, by generation.
    pub(crate) tenants: SharedMap<TenantId, Vec<TenantVersion>>,
    /// The number of records in `tenants`. Derived from it.
    pub(crate) versions: usize,
    /// Maps a generation to the tenant whose oldest version is no longer needed from that generation on. There is one entry for
    /// each version that replaced another version or removed the record. Derived from `tenants`.
    pub(crate) superseded: BTreeMap<u64, TenantId>,
}

impl Generations {
    pub(crate) fn plan(&self) -> Option<&Arc<PlanVersion>> {
        self.plans.last()
    }

    /// The plan in force at a generation, if it is kept.
    pub(crate) fn plan_at(&self, generation: u64) -> Option<&Arc<PlanVersion>> {
        let next = self.plans.partition_point(|plan| plan.published.generation <= generation);
        self.plans.get(next.checked_sub(1)?)
    }

    /// The tenant record that a command had set and that was in force at a generation.
    pub(crate) fn record_at(&self, tenant: &TenantId, generation: u64) -> Option<&Arc<TenantRecord>> {
        self.version_at(tenant, generation)?.record.as_ref()
    }

    /// The last version of a tenant's record up to a generation. A removal is a version too.
    pub(crate) fn version_at(&self, tenant: &TenantId, generation: u64) -> Option<&TenantVersion> {
        let versions = self.tenants.get(tenant)?;
        let next = versions.partition_point(|version| version.generation <= generation);
        versions.get(next.checked_sub(1)?)
    }

    pub(crate) fn push_plan(&mut self, published: PublishedPlan) {
        let before = self.plans.last().map(Arc::as_ref);
        let plan = PlanVersion::new(published, before);
        self.plans.push(Arc::new(plan));
    }

    /// Called for a restored book. Only the newest plans are kept without gaps. So the older plans forget their comparison with
    /// the previous plan.
    pub(crate) fn forget_neighbours(&mut self) {
        let first = self.plans.len().saturating_sub(PLANS_KEPT_MIN - 1);
        for plan in &mut self.plans[..first] {
            Arc::make_mut(plan).unchanged = None;
        }
    }

    pub(crate) fn push_tenant(&mut self, version: TenantVersion) {
        self.versions.increase(1);
        if version.record.is_none() || self.tenants.contains_key(&version.tenant) {
            self.superseded.insert(version.generation, version.tenant.clone());
        }
        match self.tenants.get_mut(&version.tenant) {
            Some(versions) => versions.push(version),
            None => drop(self.tenants.insert(version.tenant.clone(), vec![version])),
        }
    }

    /// Removes old versions of one tenant: the tenant whose oldest version was replaced first. A lineage that has seen generation
    /// `seen` needs no version older than the one in force at `seen`. Stops when the removed versions reach a weight of `most`.
    pub(crate) fn drop_superseded(&mut self, seen: u64, most: usize) -> Vec<TenantVersion> {
        let oldest = self.superseded.first_key_value().filter(|(generation, _)| **generation <= seen);
        let Some(tenant) = oldest.map(|(_, tenant)| tenant.clone()) else { return Vec::new() };
        let Some(versions) = self.tenants.get_mut(&tenant) else { return Vec::new() };
        let passed = versions.partition_point(|version| version.generation <= seen);
        // The last passed version is still in force and stays. But a removal is not needed once the versions before it are gone.
        let needless = passed.minus(usize::from(versions[passed.minus(1)].record.is_some()));
        let mut work = 0;
        let light = versions[..needless].iter().take_while(|version| {
            let fits = work < most;
            work.increase(weight(version));
            fits
        });
        let count = light.count();
        let dropped: Vec<TenantVersion> = versions.drain(..count).collect();
        let first = versions.first().map(|first| (first.generation, first.record.is_some()));
        for version in &dropped {
            self.superseded.remove(&version.generation);
        }
        match first {
            Some((generation, true)) => drop(self.superseded.remove(&generation)),
            Some(_) => {}
            None => drop(self.tenants.remove(&tenant)),
        }
        self.versions.decrease(dropped.len());
        dropped
    }

    /// The terms of a lineage at a generation; `None`: its limit did not exist then.
    pub(crate) fn terms_at(&self, key: &LineageKey, generation: u64) -> Option<Terms> {
        let plan = &self.plan_at(generation)?.published.plan;
        let set = key.tenant.as_ref().and_then(|tenant| self.record_at(tenant, generation));
        terms_under(plan, plan.limit(&key.limit)?, key, set.map(Arc::as_ref))
    }
}

/// The terms of a lineage under a limit of a plan. `set`: the record that a command has set for its tenant.
pub(crate) fn terms_under(
    plan: &Plan,
    limit: &Limit,
    key: &LineageKey,
    set: Option<&TenantRecord>,
) -> Option<Terms> {
    if !fits(limit, key) {
        return None;
    }
    let record = key.tenant.as_ref().and_then(|tenant| plan.record_for(tenant, set));
    Some(Terms {
        rule: plan.effective_rule(limit, record, key.user.as_ref()),
        kind: kind_of(limit),
        ladder: limit.ladder,
        overdraft_max: limit.overdraft_max,
    })
}

/// The work to hash or to drop a version of a tenant's record.
pub(crate) fn weight(version: &TenantVersion) -> usize {
    version.record.as_ref().map_or(0, |record| record.overrides.len().plus(record.users.len())).plus(1)
}

/// The kind of a limit. It is the same for all subjects, also for those that are unlimited.
pub(crate) fn kind_of(limit: &Limit) -> LimitKind {
    match limit.shape {
        Shape::Bucket { .. } => LimitKind::Bucket,
        Shape::Concurrency => LimitKind::Concurrency,
        Shape::Period { .. } => LimitKind::Total,
    }
}

/// Whether a limit is keyed by exactly the values that a lineage has. "No model" and "no region" are values too.
pub(crate) fn fits(limit: &Limit, key: &LineageKey) -> bool {
    let scope = limit.scope;
    key.tenant.is_some() == (scope.level >= Level::Tenant)
        && key.user.is_some() == (scope.level == Level::User)
        && key.route.is_some() == scope.route
        && (key.model.is_none() || scope.model)
        && (key.region.is_none() || scope.region)
}

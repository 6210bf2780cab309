//! The history of the configuration. This file finds the plan, the tenant's record and the overrides that were active
//! in a generation. From these it computes the terms of a lineage.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::book::accounts::lineage::Terms;
use crate::book::plans::amounts::AmountOverrides;
use crate::book::plans::history::UnchangedParts;
use crate::book::plans::versions::{Version, Versions, version_at};
use crate::book::store::hashing::hash_tenant;
use crate::book::store::shared_map::SharedMap;
use crate::exact::Exact;
use crate::ids::{RouteName, TenantId};
use crate::labels::{AmountSource, AmountVersion, LineageId, ROUTE, TenantLabels};
use crate::limits::PLANS_KEPT_MIN;
use crate::plan::{Level, Limit, Origin, Override, Plan, Route, Rule, Shape, TenantRecord};
use crate::query::{PublishedPlan, TenantVersion};
use crate::record::LimitKind;

/// A published plan with an index of its routes.
#[derive(Clone, Debug)]
pub(crate) struct PlanVersion {
    pub(crate) published: PublishedPlan,
    routes: BTreeMap<RouteName, usize>,
    /// `None`: the plan before it is not known.
    pub(crate) unchanged: Option<UnchangedParts>,
}

impl PlanVersion {
    fn new(published: PublishedPlan, before: Option<&PlanVersion>) -> Self {
        let routes = published.plan.routes.iter().enumerate();
        let routes = routes.map(|(index, route)| (route.name.clone(), index)).collect();
        let unchanged = before.map(|before| UnchangedParts::from_plans(before, &published.plan));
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

/// Published plans that are still needed, and what commands have set beside them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Generations {
    /// By generation.
    pub(crate) plans: Vec<Arc<PlanVersion>>,
    /// Each tenant's records.
    pub(crate) tenants: Versions<TenantVersion>,
    pub(crate) amounts: AmountOverrides,
    /// No balance depends on the labels of tenants, so they have no history.
    pub(crate) tenant_labels: SharedMap<TenantId, TenantLabels>,
}

impl Version for TenantVersion {
    type Of = TenantId;

    fn of(&self) -> &TenantId {
        &self.tenant
    }

    fn generation(&self) -> u64 {
        self.generation
    }

    fn is_removal(&self) -> bool {
        self.record.is_none()
    }

    fn weight(&self) -> usize {
        self.record.as_ref().map_or(0, |record| record.overrides.len().plus(record.users.len())).plus(1)
    }

    fn hash(&self) -> u128 {
        hash_tenant(self)
    }
}

impl Generations {
    pub(crate) fn plan(&self) -> Option<&Arc<PlanVersion>> {
        self.plans.last()
    }

    /// The active plan at a generation, if it is kept.
    pub(crate) fn plan_at(&self, generation: u64) -> Option<&Arc<PlanVersion>> {
        let next = self.plans.partition_point(|plan| plan.published.generation <= generation);
        self.plans.get(next.checked_sub(1)?)
    }

    /// The tenant record that a command had set and that was active at a generation.
    pub(crate) fn record_at(&self, tenant: &TenantId, generation: u64) -> Option<&Arc<TenantRecord>> {
        self.version_at(tenant, generation)?.record.as_ref()
    }

    /// The last version of a tenant's record up to a generation. A removal is a version too.
    pub(crate) fn version_at(&self, tenant: &TenantId, generation: u64) -> Option<&TenantVersion> {
        version_at(self.tenants.history(tenant), generation)
    }

    pub(crate) fn push_plan(&mut self, published: PublishedPlan) {
        let before = self.plans.last().map(Arc::as_ref);
        let plan = PlanVersion::new(published, before);
        self.plans.push(Arc::new(plan));
    }

    /// Called for a restored book. Only the newest plans are kept without gaps. So the older plans forget their comparison with
    /// the previous plan.
    pub(crate) fn forget_plan_comparisons(&mut self) {
        let first = self.plans.len().saturating_sub(PLANS_KEPT_MIN - 1);
        for plan in &mut self.plans[..first] {
            Arc::make_mut(plan).unchanged = None;
        }
    }

    /// The number of records and amounts that later ones have replaced.
    pub(crate) fn count_superseded(&self) -> usize {
        self.tenants.superseded.len().plus(self.amounts.versions.superseded.len())
    }

    /// The terms of a lineage at a generation; `None`: its limit did not exist then.
    pub(crate) fn terms_at(&self, key: &LineageId, generation: u64) -> Option<Terms> {
        let plan = &self.plan_at(generation)?.published.plan;
        let command_record = key.tenant.as_ref().and_then(|tenant| self.record_at(tenant, generation));
        resolve_terms(
            plan,
            plan.limit(&key.limit)?,
            key,
            command_record.map(Arc::as_ref),
            self.amounts.find_for_lineage(key).active_at(generation),
        )
    }
}

/// The terms of a lineage under a limit of a plan. `command_record`: the record that a command has set for its tenant. `amount`: the narrowest
/// one that a command has set for it.
pub(crate) fn resolve_terms(
    plan: &Plan,
    limit: &Limit,
    key: &LineageId,
    command_record: Option<&TenantRecord>,
    amount: Option<&AmountVersion>,
) -> Option<Terms> {
    has_matching_scope(limit, key).then(|| Terms {
        rule: resolve_rule(plan, limit, key, command_record, amount),
        kind: limit_kind(limit),
        ladder: limit.ladder,
        overdraft_max: limit.overdraft_max,
    })
}

/// Returns two candidates for a lineage. The first is the override from the plan or the tenant's record, with its
/// origin. The second is `amount`, if it takes precedence: its subject must be at least as narrow as that of the first.
fn resolve_overrides<'a>(
    plan: &'a Plan,
    limit: &Limit,
    key: &LineageId,
    command_record: Option<&'a TenantRecord>,
    amount: Option<&'a AmountVersion>,
) -> (Option<(Override, Origin<'a>)>, Option<&'a AmountVersion>) {
    let record = key.tenant.as_ref().and_then(|tenant| plan.record_for(tenant, command_record));
    let planned = plan.find_override(limit, record, key.user.as_ref());
    let takes_precedence = |amount: &&AmountVersion| {
        planned.is_none_or(|(_, origin)| amount.subject.narrowness() >= origin.narrowness())
    };
    (planned, amount.filter(takes_precedence))
}

/// The rule in [`resolve_terms`].
pub(crate) fn resolve_rule(
    plan: &Plan,
    limit: &Limit,
    key: &LineageId,
    command_record: Option<&TenantRecord>,
    amount: Option<&AmountVersion>,
) -> Rule {
    let (planned, amount) = resolve_overrides(plan, limit, key, command_record, amount);
    let chosen_override =
        amount.and_then(|amount| amount.amount).or(planned.map(|(chosen_override, _)| chosen_override));
    let rule = chosen_override.map_or_else(|| limit.rule.clone(), |chosen| limit.with_override(chosen));
    if limit.is_anchored() {
        rule.for_tenant(key.tenant.as_ref().and_then(|tenant| plan.record_for(tenant, command_record)))
    } else {
        rule
    }
}

/// Where the amount in [`resolve_rule`] comes from.
pub(crate) fn resolve_amount_source(
    plan: &Plan,
    limit: &Limit,
    key: &LineageId,
    command_record: Option<&TenantRecord>,
    amount: Option<&AmountVersion>,
) -> AmountSource {
    match resolve_overrides(plan, limit, key, command_record, amount) {
        (_, Some(amount)) => AmountSource::Set(amount.clone()),
        (Some((_, Origin::User)), _) => AmountSource::User { by_command: command_record.is_some() },
        (Some((_, Origin::Tenant)), _) => AmountSource::Tenant { by_command: command_record.is_some() },
        (Some((_, Origin::Tier(tier))), _) => AmountSource::Tier(tier.clone()),
        (Some((_, Origin::DefaultUser)), _) => AmountSource::DefaultUser,
        (None, None) => AmountSource::Limit,
    }
}

/// The kind of a limit. It is the same for all subjects, also for those that are unlimited.
pub(crate) fn limit_kind(limit: &Limit) -> LimitKind {
    match limit.shape {
        Shape::Bucket { .. } => LimitKind::Bucket,
        Shape::Concurrency => LimitKind::Concurrency,
        Shape::Period { .. } => LimitKind::Total,
    }
}

/// Whether a limit is keyed by exactly the values that a lineage has. "No model" and "no region" are values too.
pub(crate) fn has_matching_scope(limit: &Limit, key: &LineageId) -> bool {
    let scope = limit.scope;
    key.tenant.is_some() == (scope.level >= Level::Tenant)
        && key.user.is_some() == (scope.level == Level::User)
        && key.dimensions.get(ROUTE).is_some() == scope.route
        && key.dimensions.iter().all(|(name, _)| limit.is_keyed_by(name))
        && limit.labels.iter().all(|name| key.dimensions.get(name).is_some())
}

//! Which route, limits and rules apply to a request. Pure functions of the plan, the tenant's record and the request.

use std::sync::Arc;

use super::matching::pattern_matches;
use super::other_names::OtherNames;
use crate::command::Request;
use crate::ids::{LimitId, RouteName, TenantId, TierId, UserId};
use crate::labels::{Labels, Narrowness};
use crate::plan::{
    Calendar, Emergency, Level, Limit, OnUnavailable, Override, Overrides, Period, Plan, Route, Rule, Scope,
    Shape, TenantRecord,
};
use crate::shard::ShardSubject;

/// Where an override is defined.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Origin<'a> {
    User,
    Tenant,
    Tier(&'a TierId),
    DefaultUser,
}

impl Origin<'_> {
    /// How narrow the subject of such an override is: (number of values, number of labels, has a user, has a tenant).
    pub(crate) fn narrowness(self) -> Narrowness {
        match self {
            Origin::User => (2, 0, true, true),
            Origin::Tenant => (1, 0, false, true),
            Origin::Tier(_) | Origin::DefaultUser => Narrowness::default(),
        }
    }
}

impl Plan {
    /// One limit by its id.
    pub fn limit(&self, id: &LimitId) -> Option<&Limit> {
        let at = self.limits.binary_search_by(|limit| limit.id.cmp(id)).ok()?;
        self.limits.get(at)
    }

    /// How long a request may wait for a limit, ms. `None`: the limit refuses at once, or the plan does not have it.
    pub fn wait_max_ms(&self, id: &LimitId) -> Option<u64> {
        self.limit(id)?.wait_max_ms()
    }

    /// One route by its name in the plan.
    pub fn route(&self, name: &RouteName) -> Option<&Route> {
        self.routes.iter().find(|route| route.name == *name)
    }

    /// The route that admits a request: the first whose match fits. The order of the model's names does not matter.
    pub fn route_for(&self, request: &Request) -> Option<&Route> {
        self.routes.get(self.find_route_index(request)?)
    }

    /// The index of [`Plan::route_for`] among the routes.
    pub fn find_route_index(&self, request: &Request) -> Option<usize> {
        self.routes.iter().position(|route| route.matches.matches(request))
    }

    /// What the emergency shard of a request is for. If no route and no global or tenant limit distinguishes models (or
    /// regions), the subject has none, and one shard serves all of them.
    pub fn shard_subject(&self, request: &Request) -> ShardSubject {
        let (by_model, by_region) = self.shards_look_at();
        ShardSubject {
            tenant: request.tenant.clone(),
            route: request.route.clone(),
            model: request.model.clone().filter(|_| by_model),
            region: request.region.clone().filter(|_| by_region),
        }
    }

    /// Whether each model needs its own shards, and whether each region does.
    pub fn shards_look_at(&self) -> (bool, bool) {
        let limits = || self.limits.iter().filter(|limit| limit.level() != Level::User);
        let by_model = self.routes.iter().any(|route| !route.matches.model.is_empty())
            || limits().any(|limit| limit.scope.model || !limit.matches.model.is_empty());
        let by_region = self.routes.iter().any(|route| !route.matches.region.is_empty())
            || limits().any(|limit| limit.scope.region || !limit.matches.region.is_empty());
        (by_model, by_region)
    }

    /// The plan's terms for shards of requests that name this route, whatever their model and region are.
    pub fn emergency_for(&self, route: &RouteName) -> Option<&Emergency> {
        let allows_shards = |candidate: &&Route| {
            candidate.on_unavailable == OnUnavailable::Shard && candidate.matches.takes_route(route.as_str())
        };
        self.routes.iter().filter(allows_shards).find_map(|candidate| candidate.emergency.as_ref())
    }

    /// The limits that [may apply](Limit::applies_to) to a request, sorted by id.
    pub fn limits_for<'a>(&'a self, request: &'a Request) -> impl Iterator<Item = &'a Limit> + 'a {
        self.limits.iter().filter(move |limit| limit.applies_to(request))
    }

    /// Whether any limit describes a provider's quota.
    pub fn has_upstream_limits(&self) -> bool {
        self.limits.iter().any(Limit::is_upstream_limit)
    }

    /// The limits on a provider's model at an upstream, sorted by id. Any name of the model may fit.
    pub fn upstream_limits<'a>(
        &'a self,
        upstream: &'a str,
        model: Option<&'a str>,
        other_names: &'a OtherNames,
    ) -> impl Iterator<Item = &'a Limit> {
        self.limits.iter().filter(move |limit| {
            limit.upstreams().iter().any(|pattern| pattern_matches(pattern, upstream))
                && limit.matches.takes_any_name(model, other_names)
        })
    }

    /// The record that applies to a tenant: the one that a command set, else the plan's own.
    pub fn record_for<'a>(
        &'a self,
        tenant: &TenantId,
        set: Option<&'a TenantRecord>,
    ) -> Option<&'a TenantRecord> {
        set.or_else(|| self.tenants.get(tenant))
    }

    /// The rule of one limit for one subject.
    ///
    /// The first rule that exists in the following order applies. For a tenant: its record, its tier, the limit's own rule. For a
    /// user: the user's entry in the tenant's record, the record, the tier, the plan's default for users, the limit's own rule.
    /// At the global level always the limit's own rule. If a record has no tier, or one that the plan does not have, the plan's
    /// default tier applies.
    pub fn effective_rule(
        &self,
        limit: &Limit,
        record: Option<&TenantRecord>,
        user: Option<&UserId>,
    ) -> Rule {
        match self.find_override(limit, record, user) {
            Some((found, _)) => limit.with_override(found),
            None => limit.rule.clone(),
        }
    }

    /// The tier of a tenant with this record.
    pub fn tier_of<'a>(&'a self, record: Option<&'a TenantRecord>) -> Option<&'a TierId> {
        let named =
            record.and_then(|record| record.tier.as_ref()).filter(|tier| self.tiers.contains_key(*tier));
        named.or(self.default_tier.as_ref())
    }

    pub(crate) fn find_override<'a>(
        &'a self,
        limit: &Limit,
        record: Option<&'a TenantRecord>,
        user: Option<&UserId>,
    ) -> Option<(Override, Origin<'a>)> {
        if limit.scope.level == Level::Global {
            return None;
        }
        let find =
            |overrides: Option<&Overrides>, origin: Origin<'a>| Some((*overrides?.get(&limit.id)?, origin));
        let has_users = limit.scope.level == Level::User;
        let of_user =
            record.zip(user).filter(|_| has_users).and_then(|(record, user)| record.users.get(user));
        find(of_user, Origin::User)
            .or_else(|| find(record.map(|record| &record.overrides), Origin::Tenant))
            .or_else(|| self.tier_of(record).and_then(|tier| find(self.tiers.get(tier), Origin::Tier(tier))))
            .or_else(|| find(has_users.then_some(&self.default_user), Origin::DefaultUser))
    }

    /// The calendars of the plan's limits, without repeats, in order.
    pub fn calendars(&self) -> Vec<Arc<Calendar>> {
        let mut calendars: Vec<_> =
            self.limits.iter().filter_map(|limit| limit.shape.calendar().cloned()).collect();
        calendars.sort();
        calendars.dedup();
        calendars
    }
}

impl Limit {
    /// Whether the limit applies to a request, whatever its amounts are. A limit of the user level applies only to requests
    /// with a user. This does not look at tenants, tiers and labels, which may still rule it out.
    pub fn applies_to(&self, request: &Request) -> bool {
        !self.is_upstream_limit()
            && (self.scope.level != Level::User || request.user.is_some())
            && self.matches.matches(request)
    }

    /// Whether the limit applies to a request with these labels, whose tenant has this tier.
    #[inline]
    pub fn applies_with(&self, request: &Request, labels: &Labels, tier: Option<&TierId>) -> bool {
        self.applies_to(request)
            && self.labels.iter().all(|name| labels.get(name).is_some())
            && self.audience.find_mismatch(&request.tenant, tier, labels, |_| true).is_none()
    }

    /// Whether its periods follow each tenant's anchor.
    pub fn is_anchored(&self) -> bool {
        self.shape.calendar().is_some_and(|calendar| calendar.period.is_anchored())
    }

    /// Whether it accepts lasting credits: it is a total with one balance for each tenant.
    pub fn takes_credits(&self) -> bool {
        self.shape.calendar().is_some()
            && self.scope == Scope { level: Level::Tenant, ..Scope::default() }
            && self.labels.is_empty()
    }

    /// The limit's rule with the amounts of an override.
    pub fn with_override(&self, found: Override) -> Rule {
        match found {
            Override::Unlimited => self.shape.unlimited(),
            Override::Amount { amount, burst } => self.shape.with_amount(amount, burst),
        }
    }
}

impl Rule {
    /// The epochs of a total.
    pub(crate) fn calendar(&self) -> Option<&Arc<Calendar>> {
        match self {
            Rule::Period { calendar, .. } => Some(calendar),
            Rule::Unlimited { calendar } => calendar.as_ref(),
            Rule::Bucket { .. } | Rule::Concurrency { .. } => None,
        }
    }

    /// The rule for the tenant with this record, whose anchor may decide the periods.
    pub(crate) fn for_tenant(mut self, record: Option<&TenantRecord>) -> Rule {
        if let Some(anchor) = record.and_then(|record| record.anchor)
            && let Rule::Period { calendar, .. } | Rule::Unlimited { calendar: Some(calendar) } = &mut self
            && let Period::Anchored { months, .. } = calendar.period
        {
            Arc::make_mut(calendar).period = Period::Anchored { months, anchor_ms: anchor.unix_ms() };
        }
        self
    }

    /// Its amounts.
    pub fn amount(&self) -> Override {
        match *self {
            Rule::Bucket { amount, burst, .. } => {
                Override::Amount { amount, burst: (burst != amount).then_some(burst) }
            }
            Rule::Period { limit, .. } | Rule::Concurrency { limit } => {
                Override::Amount { amount: limit, burst: None }
            }
            Rule::Unlimited { .. } => Override::Unlimited,
        }
    }
}

impl Shape {
    /// The epochs of a period limit; `None` = the single epoch `continuous`.
    pub fn calendar(&self) -> Option<&Arc<Calendar>> {
        match self {
            Shape::Period { calendar, .. } => Some(calendar),
            Shape::Bucket { .. } | Shape::Concurrency => None,
        }
    }

    /// The unlimited rule of this shape, which counts and never refuses.
    pub fn unlimited(&self) -> Rule {
        Rule::Unlimited { calendar: self.calendar().cloned() }
    }

    /// The rule with an amount; a bucket's burst is the amount if none is given, and other shapes have none.
    pub fn with_amount(&self, amount: u64, burst: Option<u64>) -> Rule {
        match self {
            Shape::Bucket { per_ms } => {
                Rule::Bucket { amount, per_ms: *per_ms, burst: burst.unwrap_or(amount) }
            }
            Shape::Period { calendar, carry_over, carry_debt } => Rule::Period {
                limit: amount,
                calendar: Arc::clone(calendar),
                carry_over: *carry_over,
                carry_debt: *carry_debt,
            },
            Shape::Concurrency => Rule::Concurrency { limit: amount },
        }
    }
}

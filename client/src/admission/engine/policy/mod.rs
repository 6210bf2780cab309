//! The policy says which route, limits and price apply to a request. A background task keeps it up to date; requests
//! never wait for that task.

mod billing;
mod counted_name;
mod dates;
mod degrading;
mod follow;
mod freezes;
mod model_settings;
mod models;
mod names;
mod prices;
mod records;

use std::sync::Arc;

use holdfast_proto::FieldError;
use holdfast_proto::ledger::Unit;
use holdfast_proto::ledger::answer::LABEL_NAMES_FIELD;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ModelName, RouteName, TenantId};
use holdfast_proto::ledger::plan::{
    Audience, Emergency, LabelSource, Level, Limit, OnUnavailable, Plan, Price, PriceBook, Rollout, Route,
    Rule, TenantRecord,
};
use holdfast_proto::ledger::record::{Lane, LineageKey};
use holdfast_proto::ledger::rules::{BUDGET_HOLDS, IDS_SECRET, STATED_MONEY};
use holdfast_proto::ledger::shard::ShardSubject;
use holdfast_proto::v1::QuotaLine;
use quick_cache::sync::Cache;
use tokio::sync::watch;

pub use self::billing::{AnsweredModel, make_bill};
pub use self::counted_name::{AmbiguousModel, list_freeze_scopes};
pub use self::degrading::list_dependent_fields;
pub(crate) use self::follow::follow;
pub use self::follow::{CredentialCache, parse_plan};
pub(crate) use self::freezes::Freezes;
pub use self::model_settings::{Biller, ModelSettings};
pub use self::models::AllowedModels;
use self::models::KnownModel;
pub use self::names::ModelNames;
pub use self::prices::{
    NameForms, PriceSource, ResolvedModel, find_plain_entry, is_free, is_router_name, resolve, strip_date,
    sum_token_prices,
};
use self::records::TenantRecords;
use crate::admission::engine::limits::PRICES_CACHED_MAX;

/// What the gateway needs of the plan. The ledger makes the decisions; the gateway carries them out. Copies are cheap, since they
/// share what has not changed.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The generation of the plan.
    generation: u64,
    plan: Arc<Plan>,
    /// A cache by model name, since a lookup may compare thousands of price entries. It is valid only for this `plan`
    /// and these `model_settings`.
    known_models: Arc<Cache<String, Arc<KnownModel>>>,
    model_settings: Arc<ModelSettings>,
    /// Set by [`Policy::at`] if a later price of `plan` has begun.
    later_prices: Option<Arc<PriceBook>>,
    periods: dates::Periods,
    /// Set if `plan` is an earlier one, because the active plan cannot be read.
    unreadable: Option<UnreadablePlan>,
    records: TenantRecords,
    /// The active rules version. 0 if the members do not tell it.
    rules_version: u32,
}

/// A limit that counts a request, with its present figures for the tenant or user.
#[derive(Clone, Copy, Debug)]
pub struct ApplicableLimit<'a> {
    pub limit: &'a Limit,
    pub line: &'a QuotaLine,
}

/// The price of a request's tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cost {
    /// No limit counts money for this request.
    Uncounted,
    /// The price, which may be 0.
    Known(Arc<Price>),
    /// A limit counts money, but the price book does not have the model.
    Unknown,
}

fn empty_cache() -> Arc<Cache<String, Arc<KnownModel>>> {
    Arc::new(Cache::new(PRICES_CACHED_MAX))
}

impl Policy {
    /// The policy of a plan alone, for programs that follow no ledger. It has no aliases, and no records that commands have set.
    pub fn for_plan(plan: Arc<Plan>, rules_version: u32) -> Policy {
        Policy {
            generation: 1,
            plan,
            known_models: empty_cache(),
            model_settings: Arc::default(),
            later_prices: None,
            periods: dates::Periods::default(),
            unreadable: None,
            records: TenantRecords::default(),
            rules_version,
        }
    }

    /// This policy with another generation of the plan.
    pub fn with_plan(&self, generation: u64, plan: Arc<Plan>) -> Policy {
        Policy { generation, plan, known_models: empty_cache(), later_prices: None, ..self.clone() }
    }

    #[cfg(test)]
    #[allow(clippy::unwrap_used)]
    pub fn from_plan_text(plan: &str) -> Policy {
        Policy::for_plan(Arc::new(Plan::parse(plan).unwrap()), holdfast_proto::ledger::rules::RULES_FLOOR)
    }

    /// The generation of the plan.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The plan, for those who keep it longer than the policy.
    pub fn shared_plan(&self) -> Arc<Plan> {
        Arc::clone(&self.plan)
    }

    /// Whether a limit with `wait_max` may count a request.
    pub fn may_wait(&self, request: &Request) -> bool {
        self.limits_for(request).any(|limit| limit.wait_max_ms().is_some())
    }

    /// How long a request may wait for a limit, ms. `None`: the limit refuses at once.
    pub fn wait_max_ms(&self, limit: &LimitId) -> Option<u64> {
        self.plan.wait_max_ms(limit)
    }

    /// Whether a budget may count a request, and can hold its worst case.
    pub fn holds_worst_case(&self, request: &Request) -> bool {
        self.rules_version >= BUDGET_HOLDS && self.limits_for(request).any(Limit::is_budget)
    }

    /// Whether the ledger knows the option `needs_money` of a reserve.
    pub(crate) fn can_require_money(&self) -> bool {
        self.rules_version >= STATED_MONEY
    }

    /// Whether the price under a key of the plan is a guess.
    pub fn is_guessed(&self, key: &str) -> bool {
        self.plan.prices.as_ref().is_some_and(|book| prices::is_guessed(book, &self.model_settings, key))
    }

    /// Whether gateways sign ids with the ledger's secret.
    pub fn has_ids_secret(&self) -> bool {
        self.rules_version >= IDS_SECRET
    }

    /// The route that decides about a request.
    pub fn route_for(&self, request: &Request) -> Option<&Route> {
        self.plan.route_for(request)
    }

    /// The limits that may count a request. Only the ledger knows all labels.
    pub fn limits_for<'a>(&'a self, request: &'a Request) -> impl Iterator<Item = &'a Limit> {
        self.plan.limits_for(request)
    }

    /// The rates that may count a request. Only the ledger knows all labels.
    pub fn rates_for<'a>(&'a self, request: &'a Request) -> impl Iterator<Item = &'a Limit> {
        self.plan.limits.iter().filter(move |limit| {
            limit.is_rate() && limit.applies_to(request) && self.may_limit_apply(limit, request)
        })
    }

    /// Whether a limit may count the money of a request.
    pub fn counts_money(&self, request: &Request) -> bool {
        self.limits_for(request).any(|limit| limit.unit == Unit::Micros)
    }

    /// Whether a limit other than a rate may count the tokens of a request, or a limit may count money that it costs.
    pub fn costs_budget(&self, request: &Request) -> bool {
        let costs_money = request.amounts.get(Unit::Micros).is_some_and(|micros| micros > 0);
        self.limits_for(request).any(|limit| {
            (limit.unit == Unit::Tokens && !limit.is_rate()) || (limit.unit == Unit::Micros && costs_money)
        })
    }

    /// How long a request may run without a renewal, ms.
    pub(crate) fn usage_deadline_ms(&self, request: &Request) -> u64 {
        // The route may be missing because the ledger has a newer plan. A minute is safe, since it is shorter than any
        // sensible deadline.
        self.route_for(request).map_or(60_000, |route| route.usage_deadline_ms)
    }

    /// Whether any route lets requests run uncounted while the ledger does not answer.
    pub(crate) fn has_passing_route(&self) -> bool {
        self.plan.routes.iter().any(|route| {
            route.on_unavailable == OnUnavailable::Open
                || matches!(route.rollout, Rollout::Shadow | Rollout::Percent { percent: ..100, .. })
        })
    }

    /// The lane that decides about a request. `None` if no route matches it.
    pub fn lane(&self, request: &Request) -> Option<Lane> {
        let route = self.route_for(request)?;
        Some(route.rollout.lane(&route.name, &request.tenant, request.user.as_ref()))
    }

    /// Checks the labels of a request as the ledger would, for admissions without it. Only the ledger knows those of the tenant.
    pub fn check_labels(&self, request: &Request) -> Result<(), FieldError> {
        let labels = self
            .plan
            .accept_labels(&request.labels)
            .map_err(|problem| FieldError::new(LABEL_NAMES_FIELD, problem))?;
        match self.lane(request) {
            Some(Lane::Shadow) => Ok(()),
            _ => self
                .plan
                .check_complete(&labels, &[LabelSource::Credential, LabelSource::Caller])
                .map_err(|problem| FieldError::new("labels", problem)),
        }
    }

    /// Whether emergency shards may take from a limit. Their requests have only the labels of the tenant.
    pub(crate) fn is_source_of_shards(&self, limit: &Limit) -> bool {
        let is_tenant_label = |name: &String| self.plan.source_of(name) == Some(LabelSource::Tenant);
        limit.level() != Level::User && limit.audience.labels.keys().all(is_tenant_label)
    }

    /// The limits that count a request. `rows` are the ledger's quota rows for this request; global limits and groups have none.
    pub fn list_applicable_limits<'a>(
        &'a self,
        request: &'a Request,
        rows: &'a [QuotaLine],
    ) -> impl Iterator<Item = ApplicableLimit<'a>> {
        let route = self.route_for(request).map(|route| route.name.as_str());
        let is_unset_or_equal = |row_value: &Option<String>, request_value: Option<&str>| {
            row_value.is_none() || row_value.as_deref() == request_value
        };
        let matches_request = move |row: &QuotaLine| {
            is_unset_or_equal(&row.route, route)
                && is_unset_or_equal(&row.model, request.model.as_ref().map(|name| name.as_str()))
                && is_unset_or_equal(&row.region, request.region.as_ref().map(|name| name.as_str()))
        };
        self.limits_for(request).filter_map(move |limit| {
            let row = rows.iter().find(|row| row.limit_id == limit.id.as_str() && matches_request(row))?;
            Some(ApplicableLimit { limit, line: row })
        })
    }

    /// The lineages that count a request in the enforced lane, each with its unit. A lineage identifies one subject's
    /// balance of one limit over all periods.
    pub(crate) fn lineages(&self, request: &Request) -> Vec<(Unit, LineageKey)> {
        let Some(route) = self.route_for(request) else { return Vec::new() };
        let lineage_of =
            |limit: &Limit| (limit.unit, LineageKey::of(limit, request, &route.name, Lane::Enforced));
        self.limits_for(request).map(lineage_of).collect()
    }

    /// The rate of a bucket for the subject of a request: an amount, and the time in which it accrues, ms. `None` for other limits.
    /// `burst` is that of the ledger's quota row.
    pub fn rate(&self, limit: &Limit, request: &Request, burst: u64) -> Option<(u64, u64)> {
        match self.plan.effective_rule(limit, self.record(&request.tenant), request.user.as_ref()) {
            Rule::Bucket { amount, per_ms, burst: plan_burst } if plan_burst == burst => {
                Some((amount, per_ms))
            }
            // The burst differs, so the subject has an override that only the ledger knows. By default, its amount
            // equals its burst.
            Rule::Bucket { per_ms, .. } => Some((burst, per_ms)),
            _ => None,
        }
    }

    /// The price of a request's tokens at a provider's model. `has_tokens`: the gateway counts them. If such a request names no model, it has the price
    /// for unknown models.
    pub fn cost(&self, request: &Request, model: Option<&ModelName>, has_tokens: bool) -> Cost {
        if !self.counts_money(request) {
            return Cost::Uncounted;
        }
        match model {
            None if !has_tokens => Cost::Known(Arc::default()),
            // Only the pattern `*` fits an empty text.
            model => {
                let model = model.map_or("", |model| model.as_str());
                self.price(model).map_or(Cost::Unknown, Cost::Known)
            }
        }
    }

    /// The plan that this gateway follows.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The record of a tenant.
    pub fn record(&self, tenant: &TenantId) -> Option<&TenantRecord> {
        self.plan.record_for(tenant, self.records.get(tenant))
    }

    /// The weight of a tenant in the scheduler, from its tier.
    pub fn weight(&self, tenant: &TenantId) -> u32 {
        let named = self
            .record(tenant)
            .and_then(|record| record.tier.as_ref())
            .filter(|tier| self.plan.tiers.contains_key(*tier));
        let tier = named.or(self.plan.default_tier.as_ref());
        tier.and_then(|tier| self.plan.weights.get(tier)).copied().unwrap_or(1)
    }

    /// A limit by its id.
    pub fn limit(&self, id: &LimitId) -> Option<&Limit> {
        self.plan.limit(id)
    }

    /// The subject of the emergency shard for a request.
    pub fn shard_subject(&self, request: &Request) -> ShardSubject {
        self.plan.shard_subject(request)
    }

    /// Whether the subjects of shards include the model, and whether they include the region.
    pub(crate) fn shard_dimensions(&self) -> (bool, bool) {
        self.plan.shards_look_at()
    }

    /// What the plan says about the shards of a route.
    pub(crate) fn emergency_of_route(&self, route: &RouteName) -> Option<&Emergency> {
        self.plan.emergency_for(route)
    }

    /// Whether a limit is a total, not a rate.
    pub fn is_total(&self, limit: &LimitId) -> bool {
        self.plan.limit(limit).is_some_and(|limit| limit.shape.calendar().is_some())
    }
}

/// Whether all tenants use the same balance of a limit.
pub(crate) fn is_for_everybody(limit: &Limit) -> bool {
    limit.scope.level == Level::Global && limit.labels.is_empty() && limit.audience == Audience::default()
}

/// A plan in force that this gateway cannot read, since it was made for a later release.
#[derive(Clone, Debug, PartialEq, Eq)]
struct UnreadablePlan {
    generation: u64,
    problem: String,
}

/// The latest known policy. `None` until the first one was read.
pub type LatestPolicy = watch::Receiver<Option<Arc<Policy>>>;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const PLAN: &str = "
schema: admissionBudget.v1
labels: { department: { from: tenant }, run: { from: caller } }
routes: [{ name: all }]
limits:
  company: { scope: global, unit: slots, concurrency: 9 }
  department: { scope: department, unit: slots, concurrency: 9 }
  research: { scope: global, unit: slots, concurrency: 9, match: { labels: { department: research } } }
  nightly: { scope: tenant, unit: slots, concurrency: 9, match: { labels: { run: nightly } } }
  run: { scope: tenant+run, unit: slots, concurrency: 9 }
";

    /// A refusal by a limit takes shards away from all who share the limit.
    #[test]
    fn a_group_or_a_run_at_its_limit_costs_others_no_shards() {
        let policy = Policy::from_plan_text(PLAN);
        for (id, wanted) in [
            ("company", (true, true)),
            ("department", (true, false)),
            ("research", (true, false)),
            ("nightly", (false, false)),
            ("run", (false, false)),
        ] {
            let limit = policy.limit(&id.parse().unwrap()).unwrap();
            assert_eq!((policy.is_source_of_shards(limit), is_for_everybody(limit)), wanted, "{id}");
        }
    }
}

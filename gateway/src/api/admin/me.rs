//! `GET /api/me`: who the caller is, what it may do, and what it has left.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::PriceSource;
use holdfast_client::usage::{ColumnType, Value as Cell};
use holdfast_client::{SentLabels, v1};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::documents;
use holdfast_proto::json::{Decimal, Freeze, Instant, Labels, UnitName};
use holdfast_proto::ledger::ids::{TenantId, UserId};
use holdfast_proto::ledger::plan::{
    Label, Ladder, Limit, ModelList, Period, Plan, TokenWeights, pattern_matches,
};
use holdfast_proto::words::Word;

use super::balances::{Balance, list_balances};
use super::call::Call;
use super::fields::RoleName;
use super::keys::own_prefix;
use super::operations::OPERATIONS;
use super::problem::Answer;
use super::standing::{self, Standing};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A `let` before the braces is a local variable of the constructor.
// A field `name?: T` is left out of the JSON if it is blank, such as `None`.
documents! {
    pub(super) struct Me::of(call: &Call, quota: &v1::GetQuotaResponse, in_force: Option<(u64, &Arc<Plan>)>, standing: Option<Standing>)
        let (visitor, plan) = (&call.visitor, in_force.map(|(_, plan)| plan));
        let currency = plan.and_then(|plan| plan.currency.as_deref());
        let unit_name = plan.and_then(|plan| plan.wording.unit_name.clone());
        let may = OPERATIONS.iter().filter(|operation| operation.rule().is_some_and(|rule| rule.admits(visitor.rights())));
    {
        name: String = visitor.name().into(),
        display_name: Option<String> = visitor.person.as_ref().and_then(|person| person.display_name.clone()),
        role: RoleName = RoleName(visitor.role_name().into()),
        tenant: Option<String> = visitor.tenant().map(ToString::to_string),
        /// The teams in which the caller can make keys
        key_tenants: Vec<String> = key_tenants(call),
        user: Option<String> = visitor.user().map(ToString::to_string),
        labels: Labels = Labels::of(&encode_labels(visitor.labels())),
        leads: Led = Led::of(call),
        /// The ids of the operations that the caller may use
        may: Vec<&'static str> = may.map(|operation| operation.id).collect(),
        key_prefix: Option<String> = own_prefix(call),
        key_days_max: Option<u64> = visitor.person.as_ref().map(|_| call.api.config.oidc.key_days_max.into()),
        now: Instant = Instant(quota.at_ms),
        currency: Option<String> = currency.map(Into::into),
        /// False for an ordinary API: the plan has no prices, and it names its own unit or the gateway has no provider
        has_models: bool = has_models(call, plan),
        /// Whether the plan has several routes
        has_routes: bool = plan.is_some_and(|plan| plan.routes.len() > 1),
        has_provider: bool = has_provider(call),
        /// The plan's name for tokens, such as `credits`
        unit_name: Option<String> = unit_name,
        left: Option<Left> = currency.and_then(|currency| find_money_left(&quota.lines, currency)),
        /// `null`: the caller has no tenant, or the plan has no route for chats
        standing: Option<Standing> = standing,
        limits: Vec<Balance> = list_balances(visitor.tenant().map(|tenant| tenant.as_str()), quota),
        freezes: Vec<Freeze> = quota.freezes.iter().map(Freeze::of).collect(),
        plan: Option<PlanNames> = in_force.map(|(generation, plan)| PlanNames::of(call, generation, plan)),
    }

    /// What the caller is a lead of
    pub(super) struct Led::of(call: &Call)
        let leads = || call.visitor.person.iter().map(|person| &person.leads);
    {
        tenants: Vec<String> = leads().flat_map(|leads| &leads.tenants).map(ToString::to_string).collect(),
        groups: Vec<Group> = leads().flat_map(|leads| &leads.groups).map(|(label, value)| Group::of(label, value)).collect(),
    }

    pub(super) struct Group::of(label: &str, value: &str) {
        label: String = label.into(),
        value: String = value.into(),
    }

    /// The total of money with the least left
    pub(super) struct Left::of(row: &v1::QuotaLine, remaining: u64, currency: &str) {
        amount: Decimal = Decimal(ColumnType::Money.show(Cell::Number(remaining.into())).into()),
        currency: String = currency.into(),
        until: Option<Instant> = row.reset_at_ms.map(Instant),
        limit: String = row.limit_id.clone(),
    }

    /// The names that forms and filters need
    pub(super) struct PlanNames::of(call: &Call, generation: u64, plan: &Plan) {
        generation: u64 = generation,
        routes: Vec<String> = plan.routes.iter().map(|route| route.name.to_string()).collect(),
        models: Vec<String> = models(call, plan).into_iter().collect(),
        tiers: Vec<String> = plan.tiers.keys().filter(|_| call.visitor.reads_all()).map(ToString::to_string).collect(),
        labels: Vec<PlanLabel> = plan.labels.iter().map(|(name, label)| PlanLabel::of(name, label)).collect(),
        limits: Vec<PlanLimit> = plan.limits.iter().filter(|limit| is_shown(call, limit)).map(|limit| PlanLimit::of(call, limit)).collect(),
    }

    pub(super) struct PlanLabel::of(name: &str, label: &Label) {
        name: String = name.into(),
        from: &'static str = label.source.as_str(),
        required: bool = label.required,
    }

    pub(super) struct PlanLimit::of(call: &Call, limit: &Limit) {
        id: String = limit.id.to_string(),
        scope: String = limit.scope_text(),
        level: &'static str = limit.scope.level.as_str(),
        labels: Vec<String> = limit.labels.to_vec(),
        unit: UnitName = UnitName(limit.unit.number()),
        total: bool = limit.shape.calendar().is_some(),
        /// Whether what is used ever comes back
        resets: bool = limit.shape.calendar().is_none_or(|calendar| calendar.period != Period::Lifetime),
        /// Whether its periods follow each tenant's anchor
        anchored: bool = limit.is_anchored(),
        /// Whether it accepts lasting credits
        takes_credits: bool = limit.takes_credits(),
        /// Whether its `counts` can charge more tokens than a request has used
        counts_more: bool = counts_more(limit.counts),
        /// Only for those who may read the plan
        ladder?: Option<Thresholds> = limit.ladder.as_ref().filter(|_| call.visitor.reads_all()).map(Thresholds::of),
    }

    /// In percent
    pub(super) struct Thresholds::of(ladder: &Ladder) {
        alert: u64 = ladder.alert_percent.into(),
        degrade: u64 = ladder.degrade_percent.into(),
        notify: Vec<u8> = ladder.notify.percents().collect(),
        forecast: bool = ladder.notify.has_forecast(),
    }
}

pub(super) async fn get(call: &Call) -> Answer<Me> {
    let visitor = &call.visitor;
    // With the gateway's own copy of the plan, an operator gets an answer also while the cluster has no quorum.
    let in_force = match call.api.admission.policy() {
        Some(policy) => Some(call.keep_policy(policy)),
        None => call.plan().await?,
    };
    let tenant = visitor.tenant().map(|tenant| tenant.as_str());
    let user = visitor.user().map(|user| user.as_str());
    let quota = match tenant {
        Some(tenant) => call.client.quota_page(tenant, user, visitor.labels(), "").await?,
        None => v1::GetQuotaResponse { at_ms: call.client.ledger_ms(), ..Default::default() },
    };
    let standing = match visitor.tenant().zip(in_force.as_ref()) {
        Some((tenant, (_, plan))) => {
            let teams = visitor.person.iter().flat_map(|person| &person.teams).filter(|team| *team != tenant);
            let tenants: Vec<_> = [tenant].into_iter().chain(teams).cloned().collect();
            standing::check_standing(call, plan, &tenants, visitor.user().cloned(), SentLabels::NONE)
                .await
                .ok()
        }
        None => None,
    };
    let in_force = in_force.as_ref().map(|(generation, plan)| (*generation, plan));
    Ok(Me::of(call, &quota, in_force, standing))
}

fn has_models(call: &Call, plan: Option<&Arc<Plan>>) -> bool {
    match plan {
        Some(plan) if holdfast_review::is_for_ordinary_api(plan) => false,
        Some(plan) if plan.prices.is_some() => true,
        _ => has_provider(call),
    }
}

fn counts_more(weights: TokenWeights) -> bool {
    weights.counts_max_tokens || weights != weights.at_most_one()
}

fn has_provider(call: &Call) -> bool {
    call.api.upstreams.borrow().iter().next().is_some()
}

fn key_tenants(call: &Call) -> Vec<String> {
    let person = call.visitor.person.iter().filter(|person| !person.is_frozen);
    let teams = person.flat_map(|person| &person.teams);
    teams
        .filter(|team| call.api.config.oidc.choose_tenant || call.visitor.tenant() == Some(team))
        .map(ToString::to_string)
        .collect()
}

/// Finds the money budget with the least left. Ignores budgets for a single route, model or region, since they do not
/// stop all spending.
fn find_money_left(rows: &[v1::QuotaLine], currency: &str) -> Option<Left> {
    let is_general =
        |row: &&v1::QuotaLine| row.route.is_none() && row.model.is_none() && row.region.is_none();
    let totals = rows
        .iter()
        .filter(is_general)
        .filter(|row| row.unit() == v1::Unit::Micros && row.epoch_start_ms.is_some());
    let (remaining, row) =
        totals.filter_map(|row| Some((row.remaining?, row))).min_by_key(|(remaining, _)| *remaining)?;
    Some(Left::of(row, remaining, currency))
}

/// Whether the caller may see a limit. Limits that apply only to other tenants are hidden, because their names may
/// reveal those tenants.
fn is_shown(call: &Call, limit: &Limit) -> bool {
    let visitor = &call.visitor;
    let patterns = &limit.audience.tenant;
    let mut own_tenants =
        visitor.person.iter().flat_map(|person| &person.leads.tenants).chain(visitor.tenant());
    visitor.reads_all()
        || patterns.is_empty()
        || own_tenants.any(|tenant| patterns.iter().any(|pattern| pattern_matches(pattern, tenant.as_str())))
}

/// The models that the plan or the gateway names in full, without those that the caller's lists of models refuse.
fn models(call: &Call, plan: &Plan) -> BTreeSet<String> {
    let visitor = &call.visitor;
    let tenant = if visitor.reads_all() { None } else { visitor.tenant() };
    models_for(call, plan, tenant.map(|tenant| (tenant, visitor.user(), visitor.labels())))
}

/// As `models`, for any tenant, user and labels. With `None`, the lists of allowed models are ignored.
pub(super) fn models_for(
    call: &Call,
    plan: &Plan,
    subject: Option<(&TenantId, Option<&UserId>, &holdfast_client::Labels)>,
) -> BTreeSet<String> {
    let policy = call.api.admission.policy();
    let applies = |list: &&ModelList| {
        subject.is_some_and(|(tenant, user, labels)| {
            let tier = plan.tier_of(policy.as_ref().and_then(|policy| policy.record(tenant)));
            list.applies_to(tenant, tier, user, labels)
        })
    };
    let lists: Vec<_> = plan.allowed_models.values().filter(applies).collect();
    let served = policy.iter().flat_map(|policy| policy.model_settings().served_names());
    let priced = plan.prices.iter().flat_map(|prices| prices.models.keys());
    // A list may allow only a dated name, which has no entry of its own.
    let is_dated = |model: &&String| {
        policy.as_ref().is_some_and(|policy| policy.resolve_for_hold(model).1.source == PriceSource::Undated)
    };
    let dated = lists.iter().flat_map(|list| &list.models).filter(is_dated);
    let named = served.chain(priced).chain(dated).filter(|model| !model.contains(['*', '\\']));
    named.filter(|model| lists.iter().all(|list| list.allows(model))).cloned().collect()
}

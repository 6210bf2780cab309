//! `GET /api/me`: who the caller is, what it may do, and what it has left.

use std::collections::BTreeSet;

use holdfast_client::usage::{ColumnType, Value as Cell};
use holdfast_client::{Unit, v1};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::json::{instant, labels_document};
use holdfast_proto::ledger::plan::{Limit, ModelList, Plan, pattern_matches};
use serde_json::{Value, json};

use super::balances::{freezes_shown, lines};
use super::call::{Call, ok};
use super::keys::own_prefix;
use super::operations::OPERATIONS;
use super::problem::Answer;

pub(super) async fn get(call: &Call) -> Answer {
    let visitor = &call.visitor;
    // With the gateway's own copy of the plan, an operator gets an answer also while the cluster has no quorum.
    let in_force = match call.api.admission.policy() {
        Some(policy) => Some((policy.generation(), policy.shared_plan())),
        None => call.plan().await?,
    };
    let plan = in_force.as_ref().map(|(_, plan)| plan.as_ref());
    let (tenant, user) =
        (visitor.tenant().map(|tenant| tenant.as_str()), visitor.user().map(|user| user.as_str()));
    let quota = match tenant {
        Some(tenant) => {
            call.client.with_labels(visitor.labels().clone()).quota_page(tenant, user, "").await?
        }
        None => v1::GetQuotaResponse { at_ms: call.client.ledger_ms(), ..Default::default() },
    };
    let leads = visitor.person.iter().map(|person| &person.leads);
    let groups = leads
        .clone()
        .flat_map(|leads| &leads.groups)
        .map(|(label, value)| json!({"label": label, "value": value}));
    let may = OPERATIONS
        .iter()
        .filter(|operation| operation.rule().is_some_and(|rule| rule.admits(visitor.rights())));
    let currency = plan.and_then(|plan| plan.currency.as_deref());
    ok(json!({
        "name": visitor.name(),
        "display_name": visitor.person.as_ref().and_then(|person| person.display_name.as_deref()),
        "role": visitor.role_name(),
        "tenant": tenant,
        "user": user,
        "labels": labels_document(&encode_labels(visitor.labels())),
        "leads": {
            "tenants": leads.flat_map(|leads| &leads.tenants).map(|tenant| tenant.as_str()).collect::<Value>(),
            "groups": groups.collect::<Value>(),
        },
        "may": may.map(|operation| operation.id).collect::<Value>(),
        "key_prefix": own_prefix(call),
        "key_days_max": visitor.person.as_ref().map(|_| call.api.config.oidc.key_days_max),
        "now": instant(quota.at_ms),
        "currency": currency,
        "left": currency.and_then(|currency| left(&quota.lines, currency)),
        "limits": lines(tenant, &quota),
        "freezes": freezes_shown(call, &quota, plan),
        "plan": in_force.as_ref().map(|(generation, plan)| names(call, *generation, plan)),
    }))
}

/// The total of money with the least left. One for a single route, model or region does not end all spending.
fn left(lines: &[v1::QuotaLine], currency: &str) -> Option<Value> {
    let is_general =
        |line: &&v1::QuotaLine| line.route.is_none() && line.model.is_none() && line.region.is_none();
    let totals = lines
        .iter()
        .filter(is_general)
        .filter(|line| line.unit() == v1::Unit::Micros && line.epoch_start_ms.is_some());
    let (remaining, line) =
        totals.filter_map(|line| Some((line.remaining?, line))).min_by_key(|(remaining, _)| *remaining)?;
    let amount = ColumnType::Money.show(Cell::Number(remaining.into()));
    Some(
        json!({"amount": amount, "currency": currency, "until": line.reset_at_ms.map(instant), "limit": line.limit_id}),
    )
}

/// The names that forms and filters need. Limits for certain other tenants are left out, since their names may tell of those.
fn names(call: &Call, generation: u64, plan: &Plan) -> Value {
    let visitor = &call.visitor;
    let led = visitor.person.iter().flat_map(|person| &person.leads.tenants);
    let own: Vec<_> = led.chain(visitor.tenant()).collect();
    let is_shown = |limit: &&Limit| {
        let patterns = &limit.audience.tenant;
        visitor.reads_all()
            || patterns.is_empty()
            || patterns
                .iter()
                .any(|pattern| own.iter().any(|tenant| pattern_matches(pattern, tenant.as_str())))
    };
    let limits = plan.limits.iter().filter(is_shown).map(|limit| {
        json!({
            "id": limit.id.as_str(),
            "scope": limit.scope_text(),
            "level": limit.scope.level.as_str(),
            "labels": limit.labels,
            "unit": Unit::as_str(limit.unit),
            "total": limit.shape.calendar().is_some(),
        })
    });
    let labels = plan.labels.iter().map(
        |(name, label)| json!({"name": name, "from": label.source.as_str(), "required": label.required}),
    );
    json!({
        "generation": generation,
        "routes": plan.routes.iter().map(|route| route.name.as_str()).collect::<Value>(),
        "models": models(call, plan),
        "tiers": plan.tiers.keys().filter(|_| visitor.reads_all()).map(|tier| tier.as_str()).collect::<Value>(),
        "labels": labels.collect::<Value>(),
        "limits": limits.collect::<Value>(),
    })
}

/// The models that the plan or the gateway names in full, without those that the caller's lists of models refuse.
fn models(call: &Call, plan: &Plan) -> BTreeSet<String> {
    let visitor = &call.visitor;
    let (tenant, policy) = (visitor.tenant().filter(|_| !visitor.reads_all()), call.api.admission.policy());
    let binds = |list: &&ModelList| {
        tenant.is_some_and(|tenant| {
            let tier = plan.tier_of(policy.as_ref().and_then(|policy| policy.record(tenant)));
            list.applies_to(tenant, tier, visitor.user(), visitor.labels())
        })
    };
    let lists: Vec<_> = plan.allowed_models.values().filter(binds).collect();
    let served = policy.iter().flat_map(|policy| policy.served());
    let priced = plan.prices.iter().flat_map(|prices| prices.models.keys());
    let named = served.chain(priced).filter(|model| !model.contains(['*', '\\']));
    named.filter(|model| lists.iter().all(|list| list.allows(model))).cloned().collect()
}

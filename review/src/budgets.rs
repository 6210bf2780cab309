//! Warns about budgets that allow less than their author expects. A wider budget, such as that of the whole tenant, may
//! be used up first. Or a new API key has the name of an earlier key, and so inherits its usage.

use std::collections::BTreeSet;

use holdfast_client::{Client, Key, v1};
use holdfast_proto::convert::labels::tenant_flag;
use holdfast_proto::ledger::Unit;
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::labels::{KEY, Labels, LineageId};
use holdfast_proto::ledger::plan::{
    LabelSource, Level, Limit, Override, Plan, PlanError, Rule, Scope, part_contains,
};
use holdfast_proto::ledger::record::{Lane, LineageKey};
use holdfast_proto::money::short_decimal;

use super::Review;
use super::labels::{has_audience_of, shortest_ms};

impl Review {
    /// Warns if the plan gives a limit a larger amount than a wider budget that counts the same requests.
    pub(super) fn check_wider_budgets(&self, limit: &Limit) -> Option<PlanError> {
        let amount_of = |limit: &Limit| match limit.rule {
            Rule::Period { limit, .. } => Some(limit),
            _ => None,
        };
        let plan = &self.plan;
        let own_amount = amount_of(limit)?;
        // A tier or a tenant may have more of the wider limit.
        let overrides = || plan.tiers.values().chain(plan.tenants.values().map(|record| &record.overrides));
        let is_fixed = |wider: &&Limit| overrides().all(|amounts| amounts.get(&wider.id).is_none());
        let wider = list_wider_budgets(plan, limit)
            .filter(is_fixed)
            .filter_map(|wider| Some((amount_of(wider)?, wider)));
        let (wider_amount, wider) = wider
            .filter(|(wider_amount, _)| *wider_amount < own_amount)
            .min_by_key(|(wider_amount, _)| *wider_amount)?;
        Some(self.make_limit_error(limit, &[], describe_wider_budget(plan, own_amount, wider, wider_amount)))
    }
}

/// A warning if a subject cannot use its new amount, because a budget that contains it is smaller. It knows only the budgets that the
/// client may read.
pub async fn above_a_wider_budget(
    client: &Client,
    plan: &Plan,
    subject: &LineageId,
    amount: Override,
) -> Option<String> {
    let (limit, Override::Amount { amount, .. }) = (plan.limit(&subject.limit)?, amount) else { return None };
    // The key of a user spends that user's budgets too.
    let level = if subject.user.is_some() { Level::User } else { limit.scope.level };
    let limit = &Limit { scope: Scope { level, ..limit.scope }, ..limit.clone() };
    // Without any wider budget, the ledger need not be asked.
    list_wider_budgets(plan, limit).next()?;

    // Read the current amounts: those of the tenant and user, then those of its groups and the global ones.
    let mut labels = v1::LimitSubject::from(subject).labels;
    let mut rows = Vec::new();
    if let Some(tenant) = subject.tenant.as_ref().map(|tenant| tenant.as_str()) {
        let tenant_entry =
            client.tenant_labels_page(Some(tenant), "").await.into_iter().flat_map(|page| page.tenants);
        labels.extend(tenant_entry.flat_map(|tenant_entry| tenant_entry.labels));
        let quota = client.quota(tenant, subject.user.as_ref().map(|user| user.as_str())).await;
        rows.extend(quota.into_iter().flat_map(|quota| quota.lines));
    }
    let named = Labels::new(labels.iter().map(|label| (label.name.as_str(), label.value.as_str()))).ok()?;
    let group_labels = named.filter(|name| plan.source_of(name) == Some(LabelSource::Tenant));
    // A query with labels leaves out the limits that are not keyed by all of them, so each set of labels needs its own.
    let global_budgets = list_wider_budgets(plan, limit).filter(|wider| wider.scope.level == Level::Global);
    for names in global_budgets.map(|wider| &wider.labels).collect::<BTreeSet<_>>() {
        let keyed = group_labels.filter(|name| names.iter().any(|key| key == name));
        rows.extend(client.quota_global(&keyed).await.into_iter().flat_map(|quota| quota.lines));
    }

    // Find the smallest wider budget that is below the new amount.
    let wider_budgets =
        rows.iter().filter(|row| row.labels.iter().all(|label| labels.contains(label))).filter_map(|row| {
            Some((
                row.limit?,
                list_wider_budgets(plan, limit).find(|wider| wider.id.as_str() == row.limit_id)?,
            ))
        });
    let (wider_amount, wider) = wider_budgets
        .filter(|(wider_amount, _)| *wider_amount < amount)
        .min_by_key(|(wider_amount, _)| *wider_amount)?;
    Some(describe_wider_budget(plan, amount, wider, wider_amount))
}

/// The warnings about the budgets of a key that is about to be created.
pub async fn about_new_key(client: &Client, plan: &Plan, key: &Key) -> Vec<String> {
    let mut warnings = Vec::from_iter(check_earlier_spending(client, plan, key).await);
    let (user, tenant) = match &key.holder {
        Holder::Tenant { tenant, user } => (user, Some(tenant.clone())),
        _ => return warnings,
    };
    for (limit, amount) in key.amounts.iter().cloned() {
        let user = user.clone();
        let tenant = tenant.clone();
        let lane = Lane::Enforced;
        let subject = LineageKey { limit, tenant, user, route: None, model: None, region: None, lane };
        warnings.extend(
            above_a_wider_budget(client, plan, &LineageId::new(&subject, &Labels::default()), amount).await,
        );
    }
    warnings
}

/// A warning if an earlier key with the name of this new one has used a budget. Balances belong to the name.
async fn check_earlier_spending(client: &Client, plan: &Plan, key: &Key) -> Option<String> {
    let tenant = key.holder.tenant()?;
    let id = key.id.as_str();
    let quota = client.quota_with(tenant.as_str(), None, &Labels::new([(KEY, id)]).ok()?).await.ok()?;
    quota.lines.iter().filter(|row| row.used > 0).find_map(|row| {
        let limit = plan.limits.iter().find(|limit| limit.id.as_str() == row.limit_id)?;
        let is_limited = row.limit.is_some() || key.amounts.iter().any(|(id, _)| *id == limit.id);
        (is_limited && limit.shape.calendar().is_some() && limit.labels == [KEY]).then(|| {
            format!(
                "an earlier key with this name has used {} of {}, and that counts for the new key too; to begin at 0, run \
                 `holdfast adjust {1}{2} --label key={id} --set-used 0 --reason TEXT`",
                amount_text(plan, limit.unit, row.used),
                limit.id,
                tenant_flag(tenant.as_str())
            )
        })
    })
}

/// The budgets that contain `limit`. Such a budget has the same unit and a period that is at least as long, and it
/// counts all requests of a subject of `limit` in a single balance.
fn list_wider_budgets<'a>(plan: &'a Plan, limit: &'a Limit) -> impl Iterator<Item = &'a Limit> {
    let length_ms = |limit: &Limit| Some(shortest_ms(limit.shape.calendar()?.period).unwrap_or(u64::MAX));
    let has_label = |name: &String| {
        limit.labels.contains(name)
            || (limit.scope.level > Level::Global && plan.source_of(name) == Some(LabelSource::Tenant))
    };
    plan.limits.iter().filter(move |wider| {
        let scope = wider.scope;
        let matches = &wider.matches;
        wider.id != limit.id
            && wider.unit == limit.unit
            && length_ms(limit).is_some_and(|own| length_ms(wider) >= Some(own))
            && scope.level <= limit.scope.level
            && !(scope.route || scope.model || scope.region)
            && wider.labels.iter().all(has_label)
            && part_contains(&matches.route, &limit.matches.route)
            && part_contains(&matches.model, &limit.matches.model)
            && part_contains(&matches.region, &limit.matches.region)
            && has_audience_of(wider, limit)
    })
}

fn describe_wider_budget(plan: &Plan, own_amount: u64, wider: &Limit, wider_amount: u64) -> String {
    let [own_amount, wider_amount] =
        [own_amount, wider_amount].map(|amount| amount_text(plan, wider.unit, amount));
    format!(
        "{own_amount} cannot be used up: {} counts the same requests, and ends at {wider_amount}",
        wider.id
    )
}

pub(super) fn amount_text(plan: &Plan, unit: Unit, amount: u64) -> String {
    match &plan.currency {
        Some(currency) if unit == Unit::Micros => format!("{} {currency}", short_decimal(amount)),
        _ => format!("{amount} {unit}"),
    }
}

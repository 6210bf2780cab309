//! Warns if removing a restriction gives working keys more. Without its record or its own amount, a tenant has the plan's defaults.
//!
//! Ask before the change. A failed read gives no warning, and never stops the change.

use holdfast_client::{CallError, Client, v1};
use holdfast_proto::figures::has_all;
use holdfast_proto::json::tenant_command;
use holdfast_proto::ledger::Unit;
use holdfast_proto::ledger::ids::{TenantId, UserId};
use holdfast_proto::ledger::labels::{KEY, LineageId};
use holdfast_proto::ledger::plan::{Audience, Level, Limit, Override, Plan, TenantRecord, pattern_matches};
use holdfast_proto::money::short_decimal;

use super::{NAMED_MAX, format_count, format_first_names, if_there};

/// The most tenants of a plan whose keys are looked up.
const TENANTS_CHECKED_MAX: usize = 100;

/// What decides the limits of a tenant.
#[derive(Clone, Copy)]
struct Terms<'a> {
    plan: &'a Plan,
    tenant: &'a TenantId,
    record: Option<&'a TenantRecord>,
}

impl Terms<'_> {
    fn is_in(&self, audience: &Audience) -> bool {
        let fits = |patterns: &[String], name: Option<&str>| {
            patterns.is_empty()
                || name.is_some_and(|name| patterns.iter().any(|pattern| pattern_matches(pattern, name)))
        };
        let tier = self.plan.tier_of(self.record).map(|tier| tier.as_str());
        fits(&audience.tenant, Some(self.tenant.as_str())) && fits(&audience.tier, tier)
    }

    fn find_amount(&self, limit: &Limit, user: Option<&UserId>) -> Override {
        if self.is_in(&limit.audience) {
            self.plan.effective_rule(limit, self.record, user).amount()
        } else {
            Override::Unlimited
        }
    }
}

/// A warning about replacing a tenant's record by `new`, or removing it. What `new` states itself is no surprise.
pub async fn warn_of_record(
    client: &Client,
    plan: &Plan,
    tenant: &TenantId,
    new: Option<&TenantRecord>,
) -> Option<String> {
    let old = read_record(client, tenant).await.ok()??;
    warn_of_record_change(client, plan, tenant, &old, new).await
}

/// As [`warn_of_record`], if the earlier record is known. This also works after the change.
pub async fn warn_of_record_change(
    client: &Client,
    plan: &Plan,
    tenant: &TenantId,
    old: &TenantRecord,
    new: Option<&TenantRecord>,
) -> Option<String> {
    if names_other_tier(old, new) {
        return None;
    }
    let before = Terms { plan, tenant, record: Some(old) };
    let after = Terms { record: plan.record_for(tenant, new), ..before };
    Some(format!("this {}", describe_gains(client, before, after, new).await?))
}

/// A warning about removing the amount of a subject.
pub async fn warn_of_removed_amount(client: &Client, plan: &Plan, subject: &LineageId) -> Option<String> {
    let tenant = subject.tenant.as_ref()?;
    let limit = plan.limit(&subject.limit)?;
    let wire = v1::LimitSubject::from(subject);
    let own = find_own_amount(client, &wire).await?;
    let record = read_record(client, tenant).await.ok()?;
    let mut next = Terms { plan, tenant, record: record.as_ref() }.find_amount(limit, subject.user.as_ref());
    let whole_tenant =
        v1::LimitSubject { limit: wire.limit.clone(), tenant: wire.tenant.clone(), ..Default::default() };
    if wire != whole_tenant {
        next = find_own_amount(client, &whole_tenant).await.unwrap_or(next);
    }
    let gain = describe_gain(plan, limit, own, next)?;
    let labels = subject.labels();
    let mut keys = list_working_keys(client, tenant, wire.user.clone()).await.ok()?;
    keys.retain(|id| labels.get(KEY).is_none_or(|only| only == id));
    Some(format!("this {}", describe_keys(tenant, &keys, &[gain])?))
}

/// The warnings about the tenants whose entry `after` removes or changes. Each continues a sentence that begins with "the plan".
pub(super) async fn warn_of_plan(client: &Client, before: &Plan, after: &Plan) -> Vec<String> {
    let entries = before.tenants.iter().map(|(tenant, old)| (tenant, old, after.tenants.get(tenant)));
    let changed = entries.filter(|(_, old, new)| *new != Some(*old) && !names_other_tier(old, *new));
    let mut warnings = Vec::new();
    for (tenant, old, new) in changed.take(TENANTS_CHECKED_MAX) {
        let has_own_record =
            client.tenant(tenant.as_str(), None).await.is_ok_and(|answer| answer.setting.is_some());
        if !has_own_record {
            // Both under the new plan, so that only the entry differs. A removed entry may go together with its tier.
            let old_plan = if new.is_some() { after } else { before };
            let terms = |plan, record| Terms { plan, tenant, record };
            warnings.extend(describe_gains(client, terms(old_plan, Some(old)), terms(after, new), new).await);
        }
    }
    shorten(warnings, |count| format!("gives more to the keys of {count} further tenants"))
}

/// Whoever moves a tenant to another tier expects other amounts.
fn names_other_tier(old: &TenantRecord, new: Option<&TenantRecord>) -> bool {
    new.is_some_and(|new| new.tier.is_some() && new.tier != old.tier)
}

async fn describe_gains(
    client: &Client,
    before: Terms<'_>,
    after: Terms<'_>,
    stated: Option<&TenantRecord>,
) -> Option<String> {
    let mut gains = Vec::new();
    for old in before.plan.limits.iter().filter(|limit| limit.scope.level > Level::Global) {
        let Some(new) = after.plan.limit(&old.id).filter(|new| new.unit == old.unit) else { continue };
        let users = before.record.iter().flat_map(|record| &record.users);
        let users = users.filter(|(_, amounts)| amounts.contains_key(&old.id)).map(|(user, _)| Some(user));
        let gain = [None].into_iter().chain(users).find_map(|user| {
            let amounts = user.map_or(stated.map(|record| &record.overrides), |user| stated?.users.get(user));
            if amounts.is_some_and(|amounts| amounts.contains_key(&old.id)) {
                return None;
            }
            let gain =
                describe_gain(after.plan, new, before.find_amount(old, user), after.find_amount(new, user))?;
            Some(user.map_or_else(|| gain.clone(), |user| format!("{gain} for {:?}", user.as_str())))
        });
        let subject = v1::LimitSubject {
            limit: old.id.to_string(),
            tenant: Some(before.tenant.to_string()),
            ..Default::default()
        };
        if gain.is_some() && find_own_amount(client, &subject).await.is_none() {
            gains.extend(gain);
        }
    }
    for (name, list) in &before.plan.allowed_models {
        let stays = after.plan.allowed_models.get(name).is_some_and(|list| after.is_in(&list.audience));
        if before.is_in(&list.audience) && !stays {
            gains.push(format!("the list of models {name} no longer applies"));
        }
    }
    if gains.is_empty() {
        return None;
    }
    let keys = list_working_keys(client, before.tenant, None).await.ok()?;
    let text = describe_keys(before.tenant, &keys, &shorten(gains, |count| format!("and {count} more")))?;
    Some(format!(
        "{text}. To end the tenant, run `{}`",
        tenant_command("close", before.tenant.as_str(), "--reason TEXT")
    ))
}

/// `None` unless `after` is more than `before`.
fn describe_gain(plan: &Plan, limit: &Limit, before: Override, after: Override) -> Option<String> {
    let format = |amount: u64| match &plan.currency {
        Some(currency) if limit.unit == Unit::Micros => format!("{} {currency}", short_decimal(amount)),
        _ => amount.to_string(),
    };
    let Override::Amount { amount: before, .. } = before else { return None };
    let after = match after {
        Override::Amount { amount, .. } if amount <= before => return None,
        Override::Amount { amount, .. } => format(amount),
        Override::Unlimited => "unlimited".to_owned(),
    };
    Some(format!("{} is {after} instead of {}", limit.id, format(before)))
}

fn describe_keys(tenant: &TenantId, keys: &[String], gains: &[String]) -> Option<String> {
    let ids: Vec<&str> = keys.iter().map(String::as_str).collect();
    let count = format_count(ids.len(), "working key");
    let text = format!(
        "gives more to {count} of {:?} ({}): {}",
        tenant.as_str(),
        format_first_names(&ids),
        gains.join("; ")
    );
    (!keys.is_empty()).then_some(text)
}

/// The first texts, and one that counts the others.
fn shorten(mut texts: Vec<String>, describe_rest: impl Fn(usize) -> String) -> Vec<String> {
    if texts.len() > NAMED_MAX {
        let rest = texts.split_off(NAMED_MAX);
        texts.push(describe_rest(rest.len()));
    }
    texts
}

async fn read_record(client: &Client, tenant: &TenantId) -> Result<Option<TenantRecord>, CallError> {
    let record =
        if_there(client.tenant(tenant.as_str(), None).await)?.and_then(|answer| answer.tenant?.record);
    Ok(record.as_ref().map(TenantRecord::try_from).transpose()?)
}

/// The amount that a command has set for exactly this subject. It sorts before those of narrower subjects.
async fn find_own_amount(client: &Client, subject: &v1::LimitSubject) -> Option<Override> {
    let amounts = client.amounts_page(subject, "").await.ok()?.amounts;
    let own = amounts
        .into_iter()
        .find(|entry| entry.subject.as_ref().is_some_and(|found| has_all(subject, found)))?;
    own.amount?.try_into().ok()
}

async fn list_working_keys(
    client: &Client,
    tenant: &TenantId,
    user: Option<String>,
) -> Result<Vec<String>, CallError> {
    let keys = client.list_keys_of(tenant, user).await?;
    let working =
        keys.into_iter().filter(|key| key.stopped.is_empty() && !client.has_expired(key.expires_at_ms));
    Ok(working.map(|key| key.id).collect())
}

//! Handlers of the admin API that read and change tenants: their labels and their records. A tenant's *record* has its
//! tier, and the amounts that override limits for the tenant and its users.

use std::collections::BTreeMap;

use holdfast_client::{CloseError, v1};
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::convert::tenants::parse_anchor;
use holdfast_proto::documents;
use holdfast_proto::json::{Changed, ClosedTenant, Freeze, Instant, Labels, LimitAmount, override_in, value};
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::labels::{SetTenantLabels, check_name};
use holdfast_proto::ledger::plan::{self, Plan, TenantRecord};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::balances::Balance;
use super::call::{Call, cursor};
use super::condition::CurrentVersion;
use super::decisions::Reason;
use super::fields::{self, Name, Quantity, name, optional_name};
use super::problem::{Answer, Problem, allow_not_found};
use super::reply::TaggedReply;
use crate::api::quota::outcome_unknown;
use holdfast_review::{effects, gains, twins};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A `let` before the braces is a local variable of the constructor.
// A field `name?: T` is left out of the JSON if it is blank, such as `None`.
documents! {
    pub(super) struct Tenants::of(found: &v1::SearchTenantsResponse) {
        tenants: Vec<ListedTenant> = found.tenants.iter().map(|one| ListedTenant::of(one, found.at_ms)).collect(),
        total: u64 = found.total,
        next: Option<String> = cursor(&found.next),
    }

    pub(super) struct ListedTenant::of(one: &v1::FoundTenant, at_ms: u64) {
        tenant: String = one.tenant.clone(),
        tier: Option<String> = one.tier.clone(),
        labels: Labels = Labels::of(&one.labels),
        closed: bool = one.closed,
        main: Option<Balance> = one.main.as_ref().map(|main| Balance::of(Some(&one.tenant), main, at_ms)),
    }

    pub(super) struct Tenant::of(tenant: &TenantId, labels: &v1::TenantLabelsEntry, answer: v1::GetTenantResponse)
        let record = answer.tenant.and_then(|entry| entry.record).map(Record::of);
    {
        tenant: String = tenant.to_string(),
        labels: Labels = Labels::of(&labels.labels),
        labels_set: Labels = Labels::of(&labels.set),
        from: Option<&'static str> = record.as_ref().map(|_| if answer.setting.is_some() { "command" } else { "plan" }),
        set_at?: Option<Instant> = answer.setting.as_ref().map(|setting| Instant(setting.at_ms)),
        actor?: Option<String> = answer.setting.map(|setting| setting.actor),
        // A record may come from the plan, which has no generation for each tenant. So the tag is of its content.
        etag: String = format!("\"{:032x}\"", xxh3_128(value(&record).to_string().as_bytes())),
        record: Option<Record> = record,
        /// Who has closed the tenant, when and why
        closed?: Option<Freeze> = None,
    }

    pub(super) struct Record::of(record: v1::TenantRecord)
        let amounts = |all: &[v1::LimitOverride]| {
            Overrides(all.iter().map(|one| (one.limit.clone(), LimitAmount::of(override_in(one)))).collect())
        };
    {
        tier: Option<String> = record.tier,
        /// Where its billing periods begin
        anchor?: Option<Instant> = record.anchor_ms.map(Instant),
        limits: Overrides = amounts(&record.overrides),
        users: BTreeMap<String, Overrides> = record.users.into_iter().map(|user| (user.user, amounts(&user.overrides))).collect(),
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ReopenedTenant {
    changed: bool,
    /// How many freezes the tenant still has
    freezes_left: usize,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(super) struct Overrides(BTreeMap<String, LimitAmount>);

pub(super) async fn list(call: &Call) -> Answer<Tenants> {
    let text = call.get("search").unwrap_or_default().to_owned();
    let request =
        v1::SearchTenantsRequest { text, labels: call.labels()?, page: Some(call.page()?), stale: false };
    Ok(Tenants::of(&call.client.search_tenants(request).await?))
}

pub(super) async fn get(call: &Call) -> Answer<TaggedReply<Tenant>> {
    let tenant: TenantId = call.parse_path_name("tenant")?;
    let labels =
        call.client.tenant_labels_page(Some(tenant.as_str()), "").await?.tenants.pop().unwrap_or_default();
    let closed = call.client.find_close(tenant.as_str()).await?.as_ref().map(Freeze::of);
    let tenant = Tenant { closed, ..read(call, &tenant, &labels).await? };
    Ok(TaggedReply { etag: tenant.etag.clone(), document: tenant })
}

async fn read(call: &Call, tenant: &TenantId, labels: &v1::TenantLabelsEntry) -> Answer<Tenant> {
    Ok(Tenant::of(
        tenant,
        labels,
        allow_not_found(call.client.tenant(tenant.as_str(), None).await)?.unwrap_or_default(),
    ))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRecord {
    tier: Option<Name>,
    /// Where its billing periods begin. Absent: the tenant keeps its anchor
    #[schemars(with = "Option<Instant>")]
    anchor: Option<String>,
    limits: Option<RecordAmounts>,
    users: Option<BTreeMap<String, RecordAmounts>>,
}

#[derive(Default, Deserialize, JsonSchema)]
struct RecordAmounts(BTreeMap<String, RecordAmount>);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["amount"]))]
struct RecordAmount {
    /// Null is unlimited, as in the record that was read
    #[schemars(with = "Option<Quantity>")]
    amount: Quantity,
    burst: Option<Quantity>,
}

fn overrides(RecordAmounts(amounts): RecordAmounts, plan: &Plan) -> Result<plan::Overrides, Problem> {
    let read = |(limit, RecordAmount { amount, burst }): (String, RecordAmount)| {
        let limit = name("limit", &limit)?;
        let amount = if amount.0.is_null() { Quantity("unlimited".into()) } else { amount };
        let rule = fields::rule(&limit, &amount, burst.as_ref(), plan)?;
        Ok((limit, rule))
    };
    amounts.into_iter().map(read).collect()
}

pub(super) async fn set(
    call: &Call,
    NewRecord { tier, anchor, limits, users }: NewRecord,
) -> Answer<Changed> {
    let plan = call.require_plan().await?;
    let users = users
        .into_iter()
        .flatten()
        .map(|(user, amounts)| Ok((name("user", &user)?, overrides(amounts, &plan)?)));
    let record = TenantRecord {
        tier: optional_name("tier", tier.as_deref())?,
        anchor: anchor.as_deref().map(parse_anchor).transpose()?,
        overrides: overrides(limits.unwrap_or_default(), &plan)?,
        users: users.collect::<Result<_, Problem>>()?,
    };
    let tenant: TenantId = call.parse_path_name("tenant")?;
    let mut warnings = twins::warn_of_record(&call.client, tenant.as_str(), &record).await;
    warnings.extend(gains::warn_of_record(&call.client, &plan, &tenant, Some(&record)).await);
    warnings.extend(effects::warn_of_anchor(&plan, &record));
    Ok(add_warnings(change(call, Some(&record)).await?, &warnings))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["tier"]))]
pub(super) struct NewTier {
    /// Null: the plan's default tier
    #[serde(deserialize_with = "Option::deserialize")]
    tier: Option<Name>,
    /// Where its billing periods begin. Absent: the tenant keeps its anchor
    #[schemars(with = "Option<Instant>")]
    anchor: Option<String>,
}

pub(super) async fn set_tier(call: &Call, NewTier { tier, anchor }: NewTier) -> Answer<Changed> {
    let tenant: TenantId = call.parse_path_name("tenant")?;
    let tier = optional_name("tier", tier.as_deref())?;
    let anchor = anchor.as_deref().map(parse_anchor).transpose()?;
    let actor = call.actor()?;
    let plan = call.require_plan().await?;
    if let Some(refusal) = twins::find_record_refusal(&call.client, tenant.as_str(), &[]).await {
        return Err(refusal.into());
    }
    let mut record = TenantRecord::default();
    let edit = |current: &mut TenantRecord| {
        current.tier.clone_from(&tier);
        current.anchor = anchor.or(current.anchor);
        record = current.clone();
    };
    // All tenants share one generation, so changes at the same time would only make each other start again.
    let turn = call.api.tier_changes.lock().await;
    let answer = call.client.change_tenant(tenant.as_str(), None, actor.as_str(), edit).await?;
    drop(turn);
    let mut warnings = effects::warn_of_tier(&call.client, &plan, tenant.as_str(), &record).await;
    warnings.extend(anchor.and(effects::warn_of_anchor(&plan, &record)));
    Ok(add_warnings(Changed::published(&answer), &warnings))
}

fn add_warnings(mut changed: Changed, warnings: &[String]) -> Changed {
    changed.warning = (!warnings.is_empty()).then(|| warnings.join("; also, "));
    changed
}

pub(super) async fn remove(call: &Call) -> Answer<Changed> {
    let mut warnings = Vec::new();
    if let Some((_, plan)) = call.plan().await? {
        warnings
            .extend(gains::warn_of_record(&call.client, &plan, &call.parse_path_name("tenant")?, None).await);
    }
    Ok(add_warnings(change(call, None).await?, &warnings))
}

pub(super) async fn close(call: &Call, Reason { reason }: Reason) -> Answer<ClosedTenant> {
    let tenant: TenantId = call.parse_path_name("tenant")?;
    if let Some(refusal) = twins::find_tenant_refusal(&call.client, tenant.as_str()).await {
        return Err(refusal.into());
    }
    let plan = call.require_plan().await?;
    let closed = call.client.close_tenant(&plan, &tenant, &call.actor()?, &checked_reason(&reason)?).await;
    match closed {
        Ok((was_open, keys)) => Ok(ClosedTenant::of(was_open, keys)),
        Err(CloseError::Close(error)) => Err(error.into()),
        Err(CloseError::Keys(error)) => {
            Err(outcome_unknown(format!("the tenant is closed, but may still have keys ({error})")).into())
        }
    }
}

pub(super) async fn reopen(call: &Call, Reason { reason }: Reason) -> Answer<ReopenedTenant> {
    let tenant: TenantId = call.parse_path_name("tenant")?;
    let (changed, freezes_left) =
        call.client.reopen_tenant(&tenant, &call.actor()?, &checked_reason(&reason)?).await?;
    Ok(ReopenedTenant { changed, freezes_left })
}

async fn change(call: &Call, new: Option<&TenantRecord>) -> Answer<Changed> {
    let tenant = &call.parse_path_name::<TenantId>("tenant")?;
    let actor = call.actor()?;
    let write = |generation| call.client.set_tenant(tenant.as_str(), new, generation, actor.as_str());
    if !call.has_condition() {
        return Ok(Changed::published(&write(None).await?));
    }
    let current = || async move {
        // Read before the record, so that a change between the two reads is a conflict.
        let generation = call.client.plans().await?.generation;
        Ok(CurrentVersion { generation, etag: Some(read(call, tenant, &Default::default()).await?.etag) })
    };
    let (answer, _) =
        call.change_if("the tenant's record", current, |generation| write(Some(generation))).await?;
    Ok(Changed::published(&answer))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct NewLabels(BTreeMap<String, Option<Name>>);

pub(super) async fn set_labels(call: &Call, NewLabels(values): NewLabels) -> Answer<Changed> {
    values.keys().try_for_each(|label| check_name(label)).map_err(|error| error.to_string())?;
    let set = holdfast_client::Labels::new(
        values.iter().filter_map(|(label, value)| Some((label, value.as_deref()?))),
    );
    let set = SetTenantLabels {
        tenant: call.parse_path_name("tenant")?,
        set: set.map_err(|error| error.to_string())?,
        unset: values.iter().filter(|(_, value)| value.is_none()).map(|(label, _)| label.clone()).collect(),
        actor: call.actor()?,
    };
    let warnings = twins::warn_of_labels(&call.client, &set.set).await;
    Ok(add_warnings(Changed::published(&call.client.set_tenant_labels(&set).await?), &warnings))
}

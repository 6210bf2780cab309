//! Tenants, their records and their labels.

use std::collections::BTreeMap;

use holdfast_client::{Labels, v1};
use holdfast_proto::json::{instant, labels_document, override_document, override_in, published_document};
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::labels::{SetTenantLabels, check_name};
use holdfast_proto::ledger::plan::{Overrides, Plan, TenantRecord};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use xxhash_rust::xxh3::xxh3_128;

use super::balances::line;
use super::call::{Call, cursor, ok};
use super::condition::{Current, tagged};
use super::fields::{self, name, optional_name};
use super::problem::{Answer, Problem, if_there};

pub(super) async fn list(call: &Call) -> Answer {
    let text = call.get("search").unwrap_or_default().to_owned();
    let request =
        v1::SearchTenantsRequest { text, labels: call.labels()?, page: Some(call.page()?), stale: false };
    let found = call.client.search_tenants(request).await?;
    let tenants = found.tenants.iter().map(|one| {
        let main = one.main.as_ref().map(|main| line(Some(&one.tenant), main, found.at_ms));
        json!({"tenant": one.tenant, "tier": one.tier, "labels": labels_document(&one.labels), "main": main})
    });
    ok(json!({"tenants": tenants.collect::<Value>(), "total": found.total, "next": cursor(&found.next)}))
}

pub(super) async fn get(call: &Call) -> Answer {
    let tenant: TenantId = call.named("tenant")?;
    let labels =
        call.client.tenant_labels_page(Some(tenant.as_str()), "").await?.tenants.pop().unwrap_or_default();
    let (record, setting) = record(call, &tenant).await?;
    let from = (!record.is_null()).then_some(if setting.is_some() { "command" } else { "plan" });
    let mut object = Map::new();
    object.insert("tenant".into(), tenant.as_str().into());
    object.insert("labels".into(), labels_document(&labels.labels));
    object.insert("labels_set".into(), labels_document(&labels.set));
    object.insert("from".into(), from.into());
    if let Some(setting) = setting {
        object.insert("set_at".into(), instant(setting.at_ms).into());
        object.insert("actor".into(), setting.actor.into());
    }
    let etag = etag(&record);
    object.insert("record".into(), record);
    tagged(object, etag)
}

/// The record in force or null, and the command that has set it.
async fn record(call: &Call, tenant: &TenantId) -> Result<(Value, Option<v1::TenantSetting>), Problem> {
    let answer = if_there(call.client.tenant(tenant.as_str(), None).await)?.unwrap_or_default();
    let amounts = |all: &[v1::LimitOverride]| -> Value {
        all.iter().map(|one| (one.limit.clone(), override_document(override_in(one)))).collect()
    };
    let document = answer.tenant.and_then(|entry| entry.record).map(|record| {
        let users: Value =
            record.users.iter().map(|user| (user.user.clone(), amounts(&user.overrides))).collect();
        json!({"tier": record.tier, "limits": amounts(&record.overrides), "users": users})
    });
    Ok((document.into(), answer.setting))
}

/// A record may come from the plan, which has no generation for each tenant. So the tag is of its content.
fn etag(record: &Value) -> String {
    format!("\"{:032x}\"", xxh3_128(record.to_string().as_bytes()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewRecord {
    tier: Option<String>,
    limits: Option<RecordAmounts>,
    users: Option<BTreeMap<String, RecordAmounts>>,
}

type RecordAmounts = BTreeMap<String, RecordAmount>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordAmount {
    /// Null is unlimited, as in the record that was read.
    amount: Value,
    burst: Option<Value>,
}

fn overrides(amounts: RecordAmounts, plan: &Plan) -> Result<Overrides, Problem> {
    let read = |(limit, RecordAmount { amount, burst }): (String, RecordAmount)| {
        let (limit, amount) =
            (name("limit", &limit)?, if amount.is_null() { "unlimited".into() } else { amount });
        let rule = fields::rule(&limit, &amount, burst.as_ref(), plan)?;
        Ok((limit, rule))
    };
    amounts.into_iter().map(read).collect()
}

pub(super) async fn set(call: &Call) -> Answer {
    let (NewRecord { tier, limits, users }, plan) = (call.body()?, call.needed_plan().await?);
    let users = users
        .into_iter()
        .flatten()
        .map(|(user, amounts)| Ok((name("user", &user)?, overrides(amounts, &plan)?)));
    let record = TenantRecord {
        tier: optional_name("tier", tier.as_deref())?,
        overrides: overrides(limits.unwrap_or_default(), &plan)?,
        users: users.collect::<Result<_, Problem>>()?,
    };
    change(call, Some(&record)).await
}

pub(super) async fn remove(call: &Call) -> Answer {
    change(call, None).await
}

async fn change(call: &Call, new: Option<&TenantRecord>) -> Answer {
    let (tenant, actor) = (&call.named::<TenantId>("tenant")?, call.actor()?);
    let write = |generation| call.client.set_tenant(tenant.as_str(), new, generation, actor.as_str());
    if !call.has_condition() {
        return ok(published_document(&write(None).await?));
    }
    let read = || async move {
        // Read before the record, so that a change between the two reads is a conflict.
        let generation = call.client.plans().await?.generation;
        Ok(Current { generation, etag: Some(etag(&record(call, tenant).await?.0)) })
    };
    let (answer, _) =
        call.change_if("the tenant's record", read, |generation| write(Some(generation))).await?;
    ok(published_document(&answer))
}

pub(super) async fn set_labels(call: &Call) -> Answer {
    let values: BTreeMap<String, Option<String>> = call.body()?;
    values.keys().try_for_each(|label| check_name(label)).map_err(|error| error.to_string())?;
    let set = Labels::new(values.iter().filter_map(|(label, value)| Some((label, value.as_ref()?))));
    let set = SetTenantLabels {
        tenant: call.named("tenant")?,
        set: set.map_err(|error| error.to_string())?,
        unset: values.iter().filter(|(_, value)| value.is_none()).map(|(label, _)| label.clone()).collect(),
        actor: call.actor()?,
    };
    ok(published_document(&call.client.set_tenant_labels(&set).await?))
}

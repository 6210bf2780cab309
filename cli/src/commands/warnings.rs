//! Warnings of commands that have succeeded, and the one about a tenant that nothing knows.

use std::collections::BTreeSet;

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::plan::{Plan, did_you_mean};
use serde::Serialize;
use serde_json::{Map, Value};

use super::labels::if_there;
use crate::failure::Outcome;
use crate::output::document;
use crate::settings::Settings;
use crate::show::name;

/// Shows a result. Its warnings are a member of the JSON document, or follow the text on standard error.
pub fn show(
    settings: &Settings,
    document: impl Serialize,
    warnings: &[String],
    text: impl FnOnce() -> String,
) -> Outcome {
    settings.output.show(&with(document, warnings), text)?;
    write(settings, warnings);
    Ok(())
}

/// A JSON document with the warnings, if there are any.
pub fn with(result: impl Serialize, warnings: &[String]) -> Map<String, Value> {
    document! { ..result, warnings?: Vec::from_iter(warnings.iter().map(|problem| document! { problem })) }
}

/// Writes the warnings to standard error, unless the output is JSON.
pub fn write(settings: &Settings, warnings: &[String]) {
    if !settings.output.is_json() {
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    }
}

/// A warning if the name of a tenant is probably misspelt. Any name is a tenant, so this is no error. Ask before the change, which
/// makes the name known.
pub async fn unknown_tenant(client: &Client, plan: &Plan, tenant: &str) -> Option<String> {
    if plan.tenants.contains_key(tenant) {
        return None;
    }
    let others = others_if_unknown(client, tenant).await.ok()??;
    // The plan's names come first: another one may be an earlier typing error.
    let hints = [
        did_you_mean(tenant, plan.tenants.keys().map(|known| known.as_str())),
        did_you_mean(tenant, others.iter().map(String::as_str)),
    ];
    let hint = hints.iter().find(|hint| !hint.is_empty()).map_or("; check its spelling", String::as_str);
    Some(format!(
        "tenant {} is new: the plan does not list it, and it has no record, label or usage{hint}",
        name(tenant)
    ))
}

/// Tenants that the cluster knows; `None`: this one is among them. Reads only the first page of each list, since there may be a
/// million keys.
async fn others_if_unknown(client: &Client, tenant: &str) -> Result<Option<BTreeSet<String>>, CallError> {
    let filter = v1::LimitSubject { tenant: Some(tenant.to_owned()), ..Default::default() };
    let (record, labels, amounts, quota) = tokio::join!(
        client.tenant(tenant, None),
        client.tenant_labels_page(Some(tenant), ""),
        client.amounts_page(&filter, ""),
        client.quota(tenant, None),
    );
    let is_known = if_there(record)?
        .is_some_and(|answer| answer.tenant.is_some_and(|own| own.record.is_some()))
        || if_there(labels)?.is_some_and(|page| page.tenants.iter().any(|own| !own.labels.is_empty()))
        || if_there(amounts)?.is_some_and(|page| !page.amounts.is_empty())
        || quota?.lines.iter().any(|line| line.used > 0 || line.held > 0);
    if is_known {
        return Ok(None);
    }
    let (records, labelled, keys) = tokio::join!(
        client.tenants_page(""),
        client.tenant_labels_page(None, ""),
        client.credentials_page("")
    );
    let mut others: BTreeSet<String> = records?.tenants.into_iter().map(|entry| entry.tenant).collect();
    others.extend(if_there(labelled)?.into_iter().flat_map(|page| page.tenants).map(|entry| entry.tenant));
    others.extend(keys?.credentials.into_iter().filter_map(|key| key.tenant));
    Ok((!others.contains(tenant)).then_some(others))
}

//! Finds names of tenants that are probably misspelt.

use std::collections::BTreeSet;

use holdfast_client::{CallError, Client, ErrorReason, v1};
use holdfast_proto::ledger::ids::Quoted;
use holdfast_proto::ledger::plan::{Plan, did_you_mean};

/// The cursor that asks for the first page of a list.
const FIRST_PAGE: &str = "";

/// Returns a warning if the name of a tenant is probably misspelt. Tenants need not be created, so an unknown name is no error.
/// Call this before changing anything for the tenant, because the change makes its name known to the cluster.
pub async fn unknown_tenant(client: &Client, plan: &Plan, tenant: &str) -> Option<String> {
    if plan.tenants.contains_key(tenant) {
        return None;
    }
    // There is no warning if the cluster cannot be asked, or if it knows the tenant.
    let others = others_if_unknown(client, tenant).await.ok()??;
    // The plan's names come first: another one may be an earlier typing error.
    let hints = [
        did_you_mean(tenant, plan.tenants.keys().map(|known| known.as_str())),
        did_you_mean(tenant, others.iter().map(String::as_str)),
    ];
    let hint = hints.iter().find(|hint| !hint.is_empty()).map_or("; check its spelling", String::as_str);
    Some(format!(
        "tenant {} is new: the plan does not list it, and it has no record, label or usage{hint}",
        Quoted(tenant)
    ))
}

/// Returns `None` if the cluster knows `tenant`. Otherwise returns the tenants that it knows, as suggestions for the spelling.
async fn others_if_unknown(client: &Client, tenant: &str) -> Result<Option<BTreeSet<String>>, CallError> {
    if has_data(client, tenant).await? {
        return Ok(None);
    }
    let others = list_known_tenants(client).await?;
    Ok((!others.contains(tenant)).then_some(others))
}

/// Whether the tenant has a record, a label, an amount of its own, or usage.
async fn has_data(client: &Client, tenant: &str) -> Result<bool, CallError> {
    let filter = v1::LimitSubject { tenant: Some(tenant.to_owned()), ..Default::default() };
    let (record, labels, amounts, quota) = tokio::join!(
        client.tenant(tenant, None),
        client.tenant_labels_page(Some(tenant), FIRST_PAGE),
        client.amounts_page(&filter, FIRST_PAGE),
        client.quota(tenant, None),
    );
    let is_known = if_there(record)?
        .is_some_and(|answer| answer.tenant.is_some_and(|entry| entry.record.is_some()))
        || if_there(labels)?.is_some_and(|page| page.tenants.iter().any(|entry| !entry.labels.is_empty()))
        || if_there(amounts)?.is_some_and(|page| !page.amounts.is_empty())
        || quota?.lines.iter().any(|row| row.used > 0 || row.held > 0);
    Ok(is_known)
}

/// The tenants that have a record, a label or a key. Reads only the first page of each list, since there may be a million keys.
async fn list_known_tenants(client: &Client) -> Result<BTreeSet<String>, CallError> {
    let (records, labelled, keys) = tokio::join!(
        client.tenants_page(FIRST_PAGE),
        client.tenant_labels_page(None, FIRST_PAGE),
        client.credentials_page(FIRST_PAGE)
    );
    let mut tenants: BTreeSet<String> = records?.tenants.into_iter().map(|entry| entry.tenant).collect();
    tenants.extend(if_there(labelled)?.into_iter().flat_map(|page| page.tenants).map(|entry| entry.tenant));
    tenants.extend(keys?.credentials.into_iter().filter_map(|key| key.tenant));
    Ok(tenants)
}

/// Converts the result of an optional read. Three errors become `None`: the object does not exist, the caller may not read it, or
/// the server runs an earlier release that lacks the call.
pub fn if_there<T>(answer: Result<T, CallError>) -> Result<Option<T>, CallError> {
    use ErrorReason::{Denied, NotFound, Unsupported};
    match answer {
        Err(error) if matches!(error.reason(), Some(NotFound | Denied | Unsupported)) => Ok(None),
        answer => answer.map(Some),
    }
}

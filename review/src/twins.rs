//! Asks the cluster whether a name is a *twin*: it is new, and differs from a known name only in case, spaces or invisible
//! characters. Ask before the name is created, because it is known afterwards.
//!
//! A member of an earlier release cannot answer. So a failed question finds no twin, and never stops the act.

use holdfast_client::{Client, Key, Labels, v1};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::ids::{CredentialId, LimitId};
use holdfast_proto::ledger::plan::{Plan, TenantRecord};

use super::NAMED_MAX;

/// The most users of a tenant's record that are checked.
const USERS_CHECKED_MAX: usize = 1_000;

/// The most new tenants and users of a plan that are checked.
const PLAN_NAMES_CHECKED_MAX: usize = 1_000;

/// The warnings about the id, the tenant, the user and the labels of a new key.
pub async fn warn_of_key(client: &Client, key: &Key) -> Vec<String> {
    search(client, vec![to_subject(key)]).await.into_iter().map(|twin| twin.warning).collect()
}

/// The warnings about the tenant and the users of a record that is about to be set.
pub async fn warn_of_record(client: &Client, tenant: &str, record: &TenantRecord) -> Vec<String> {
    let whole = v1::TwinSubject { tenant: Some(tenant.to_owned()), ..Default::default() };
    let mut subjects = vec![whole.clone()];
    for user in record.users.keys().take(USERS_CHECKED_MAX) {
        subjects.push(v1::TwinSubject { user: Some(user.to_string()), ..whole.clone() });
    }
    search(client, subjects).await.into_iter().map(|twin| twin.warning).collect()
}

/// The warnings about the labels that a tenant is about to get. Their values are compared with those of all tenants.
pub async fn warn_of_labels(client: &Client, labels: &Labels) -> Vec<String> {
    let subject = v1::TwinSubject { labels: encode_labels(labels), ..Default::default() };
    search(client, vec![subject]).await.into_iter().map(|twin| twin.warning).collect()
}

/// The warnings about the limits, tenants, users and labels that `after` adds. Each continues a sentence that begins with "the plan".
pub(super) async fn warn_of_plan(client: &Client, before: &Plan, after: &Plan) -> Vec<String> {
    let mut subjects = Vec::new();
    for limit in after.limits.iter().filter(|limit| before.limit(&limit.id).is_none()) {
        subjects.push(v1::TwinSubject { limit: Some(limit.id.to_string()), ..Default::default() });
    }
    for (tenant, record) in &after.tenants {
        let whole = v1::TwinSubject { tenant: Some(tenant.to_string()), ..Default::default() };
        let earlier = before.tenants.get(tenant);
        if earlier.is_none() {
            subjects.push(whole.clone());
        }
        for user in record.users.keys() {
            if earlier.is_none_or(|earlier| !earlier.users.contains_key(user)) {
                subjects.push(v1::TwinSubject { user: Some(user.to_string()), ..whole.clone() });
            }
        }
    }
    for (tenant, labels) in &after.tenant_labels {
        if before.tenant_labels.get(tenant) != Some(labels) {
            subjects.push(v1::TwinSubject { labels: encode_labels(labels), ..Default::default() });
        }
    }
    if subjects.is_empty() {
        return Vec::new();
    }
    subjects.truncate(PLAN_NAMES_CHECKED_MAX);
    let twins = search(client, subjects).await;
    let mut warnings = Vec::new();
    for twin in twins.iter().take(NAMED_MAX) {
        warnings.push(format!("may misspell a name: {}", twin.warning));
    }
    if twins.len() > NAMED_MAX {
        warnings.push(format!("may misspell {} names in all", twins.len()));
    }
    warnings
}

/// A message that names the other spelling of a tenant for which an act has found nothing. `None`: it is no twin.
pub async fn find_tenant_refusal(client: &Client, tenant: &str) -> Option<String> {
    find_record_refusal(client, tenant, &[]).await
}

/// Why these limits of a tenant's record must not be changed. `None`: no name is a twin.
pub async fn find_record_refusal(client: &Client, tenant: &str, limits: &[LimitId]) -> Option<String> {
    let mut subjects = vec![v1::TwinSubject { tenant: Some(tenant.to_owned()), ..Default::default() }];
    for limit in limits {
        subjects.push(v1::TwinSubject { limit: Some(limit.to_string()), ..Default::default() });
    }
    search(client, subjects).await.into_iter().next().map(|twin| twin.refusal)
}

/// A message that names the other spelling of a key that was not found. `None`: it is no twin.
pub async fn find_key_refusal(client: &Client, id: &CredentialId) -> Option<String> {
    let subject = v1::TwinSubject { key: Some(id.to_string()), ..Default::default() };
    search(client, vec![subject]).await.pop().map(|twin| twin.refusal)
}

pub(super) fn to_subject(key: &Key) -> v1::TwinSubject {
    let (tenant, user) = match &key.holder {
        Holder::Tenant { tenant, user } => (Some(tenant.to_string()), user.as_ref().map(ToString::to_string)),
        _ => (None, None),
    };
    v1::TwinSubject {
        tenant,
        user,
        key: Some(key.id.to_string()),
        limit: None,
        labels: encode_labels(&key.options.labels),
    }
}

pub(super) async fn search(client: &Client, subjects: Vec<v1::TwinSubject>) -> Vec<v1::Twin> {
    client.search_twins(subjects).await.unwrap_or_default()
}

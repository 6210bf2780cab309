//! `GET /api/quota/{tenant}`: what a tenant has used and has left.

use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use holdfast_client::{CallError, ErrorReason, Labels, Tier, v1};
use holdfast_proto::documents;
use holdfast_proto::figures::main_line;
use holdfast_proto::json::{Instant, SubjectQuota, TierName};
use holdfast_proto::ledger::ids::{TenantId, UserId};
use holdfast_proto::words::Word;
use schemars::JsonSchema;
use serde::Serialize;

use super::{JsonApi, labels};
use crate::answer::{ErrorAnswer, format_for_message};
use crate::identity::Caller;

/// The limits of a subject, and the figures of the tenant's main limit
#[derive(Serialize, JsonSchema)]
pub(super) struct Quota {
    #[serde(flatten)]
    all: SubjectQuota,
    #[serde(flatten)]
    main: Option<MainLimit>,
    /// The worst tier of these limits
    tier: TierName,
    /// Set if `after` has asked for a page, and limits by route, model or region have more lines
    #[serde(skip_serializing_if = "String::is_empty")]
    next: String,
}

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
documents! {
    struct MainLimit::of(row: &v1::QuotaLine) {
        used: u64 = row.used,
        held: u64 = row.held,
        limit: Option<u64> = row.limit,
        remaining: Option<u64> = row.remaining,
        lasting?: Option<u64> = Some(row.lasting).filter(|lasting| *lasting > 0),
        ratio: f64 = row.ratio_ppm as f64 / 1e6,
        resetAt: Option<Instant> = row.reset_at_ms.map(Instant),
    }
}

/// The query parameters.
struct Options<'a> {
    /// Adds the limits of this user.
    user: Option<&'a str>,
    /// Adds the limits that are keyed by these labels.
    labels: Labels,
    /// `next` of the page before, or empty for the first page. `None`: all rows.
    after: Option<&'a str>,
}

impl Options<'_> {
    fn read(query: &[(String, String)]) -> Result<Options<'_>, String> {
        let mut user = None;
        let mut after = None;
        let mut labels = Vec::new();
        for (name, value) in query {
            let earlier = match name.as_str() {
                "user" => user.replace(value.as_str()),
                "after" => after.replace(value.as_str()),
                "label" => {
                    labels.push(value.split_once('=').ok_or("label must be NAME=VALUE")?);
                    None
                }
                _ => {
                    return Err(format!(
                        "{:?} is an unknown parameter; use user, label or after",
                        format_for_message(name)
                    ));
                }
            };
            if earlier.is_some() {
                return Err(format!("the parameter {name} comes twice"));
            }
        }
        let labels = Labels::new(labels).map_err(|error| error.to_string())?;
        Ok(Options { user, labels, after })
    }
}

/// A tenant sees only its own quota. A user sees their own quota and their tenant's. A key sees the limits of its own labels
/// without asking. An operator sees all quotas.
pub(super) async fn get(
    State(api): State<Arc<JsonApi>>,
    tenant: Result<Path<String>, PathRejection>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
    Extension(caller): Extension<Arc<Caller>>,
) -> Result<Json<Quota>, ErrorAnswer> {
    let Query(query) = query.map_err(|error| error.body_text())?;
    let options = Options::read(&query)?;
    let tenant = tenant.ok().and_then(|Path(tenant)| tenant.parse::<TenantId>().ok());
    let tenant = tenant.ok_or_else(ErrorAnswer::not_found)?;
    let user = options.user.map(str::parse::<UserId>);
    let user = user.transpose().map_err(|error| ErrorAnswer::invalid(&format!("user {error}")))?;
    let user = api.config.access.spelling().optional(user);
    if !may_see(&caller, &tenant, user.as_ref()) {
        return Err(ErrorAnswer::not_found());
    }
    let _permit = api.quota_reads.take(caller.tenant(), 1).map_err(ErrorAnswer::gateway_busy)?;
    let labels = labels_to_read(&api, &caller, options.labels).await?;
    Ok(Json(document(&api, &caller, &tenant, user.as_ref(), labels, options.after).await?))
}

/// The labels that a caller asks for, and those of its key.
pub(super) async fn labels_to_read(
    api: &JsonApi,
    caller: &Caller,
    requested: Labels,
) -> Result<Labels, ErrorAnswer> {
    if !requested.is_empty() {
        let policy = api.admission.wait_for_policy().await;
        let policy =
            policy.ok_or_else(|| ErrorAnswer::ledger_unavailable(&api.breaker.explain_missing_plan()))?;
        let accepted = policy.plan().accept_labels(&policy.plan().sort_labels(&requested));
        accepted.map_err(|problem| ErrorAnswer::invalid(&problem))?;
        if !requested.iter().all(|(name, value)| labels::may_see(caller, name, value, Some(&policy))) {
            return Err(ErrorAnswer::not_found());
        }
    }
    Ok(match caller {
        Caller::Tenant { labels, .. } => requested.joined(labels),
        _ => requested,
    })
}

/// If this is false, the answer is the same as for a tenant that does not exist.
fn may_see(caller: &Caller, tenant: &TenantId, user: Option<&UserId>) -> bool {
    match caller {
        Caller::Operator(_) | Caller::Gateway(_) | Caller::Observer(_) => true,
        Caller::Tenant { tenant: own, user: own_user, .. } => {
            own == tenant && (own_user.is_none() || user.is_none() || own_user.as_ref() == user)
        }
    }
}

/// A page of the limits. Without `after` all of them, since programs of 0.2.0 know no pages.
pub(super) async fn document(
    api: &JsonApi,
    caller: &Caller,
    tenant: &TenantId,
    user: Option<&UserId>,
    labels: Labels,
    after: Option<&str>,
) -> Result<Quota, ErrorAnswer> {
    let user = user.map(UserId::as_str);
    let client = api.client.with_fast_failure();
    let quota = match after {
        Some(after) => client.quota_page(tenant.as_str(), user, &labels, after).await,
        None => client.quota_with(tenant.as_str(), user, &labels).await,
    };
    let mut quota = quota.map_err(convert_call_error)?;
    let policy = api.admission.policy();
    quota.freezes.retain(|freeze| {
        freeze.scope.iter().all(|scope| labels::may_see_all(caller, &scope.labels, policy.as_deref()))
    });
    let worst = quota.lines.iter().filter_map(|row| Tier::of_number(row.tier)).max().unwrap_or_default();
    let all = SubjectQuota::of(tenant.as_str(), user, &quota);
    let main = main_line(quota.lines.iter());
    Ok(Quota { all, main: main.map(MainLimit::of), tier: TierName(worst.number()), next: quota.next })
}

/// The answer to the caller when a call to the ledger has failed. If the ledger refuses the gateway itself, the caller can only wait.
pub(super) fn convert_call_error(error: CallError) -> ErrorAnswer {
    match error.without_access() {
        CallError::Invalid(failure) => ErrorAnswer::invalid(&failure.message),
        CallError::Rejected(failure) => {
            ErrorAnswer::new(axum::http::StatusCode::CONFLICT, "refused", failure.to_string())
        }
        CallError::Unavailable(failure) if failure.reason == ErrorReason::Overloaded => {
            ErrorAnswer::limiter_busy(&failure)
        }
        CallError::Unavailable(failure) => ErrorAnswer::ledger_unavailable(&(&failure).into()),
        CallError::Unknown(unknown) => outcome_unknown(format!(
            "the change may have been made ({}); check before you repeat it",
            unknown.why
        )),
    }
}

/// The answer if a change was made, or may have been.
pub(super) fn outcome_unknown(detail: String) -> ErrorAnswer {
    ErrorAnswer::new(axum::http::StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", detail)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_gateway_without_access_does_not_blame_its_caller() {
        use holdfast_client::Failure;
        let refused = CallError::Rejected(Failure::new(ErrorReason::Unauthenticated, "no credential"));
        assert_eq!(convert_call_error(refused).code(), "limiter_unavailable");
    }

    #[test]
    fn everybody_sees_what_is_theirs() {
        let caller = |user: Option<&str>| {
            Caller::without_key("acme".parse().unwrap(), user.map(|user| user.parse().unwrap()))
        };
        let sees = |caller: &Caller, tenant: &str, user: Option<&str>| {
            may_see(caller, &tenant.parse().unwrap(), user.map(|user| user.parse().unwrap()).as_ref())
        };
        let (tenant, ada) = (caller(None), caller(Some("ada")));
        assert!(sees(&tenant, "acme", None) && sees(&tenant, "acme", Some("bob")));
        assert!(sees(&ada, "acme", None) && sees(&ada, "acme", Some("ada")));
        assert!(!sees(&ada, "acme", Some("bob")));
        assert!(!sees(&tenant, "beta", None) && !sees(&ada, "beta", Some("ada")));
        assert!(sees(&Caller::Operator("op".parse().unwrap()), "beta", Some("bob")));
    }
}

//! `POST /admin/quota/set`: an operator sets the usage or the limit of a tenant, or of a key or a run in it.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::{Extension, Json};
use holdfast_client::v1::{Level, LimitSubject, QuotaLine, Unit};
use holdfast_client::{CallError, Client, ErrorReason, Labels};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::ledger::ids::{ActorName, AdjustmentId, LimitId, TenantId};
use holdfast_proto::ledger::labels::{LineageId, SetAmount};
use holdfast_proto::ledger::plan::Override;
use holdfast_proto::ledger::record::{Lane, LineageKey};
use holdfast_proto::ledger::{Adjust, Adjustment};
use schemars::JsonSchema;

use super::quota::{Quota, convert_call_error, document, labels_to_read, outcome_unknown};
use super::reservations::{Id, Name};
use super::{JsonApi, labels};
use crate::answer::ErrorAnswer;
use crate::identity::{Caller, Visitor};
use crate::llm::Body;

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields, extend("anyOf" = [
    {"required": ["used"], "properties": {"used": {"type": "integer"}}},
    {"required": ["limit"], "properties": {"limit": {"type": "integer"}}}
]))]
pub(super) struct SetQuota {
    #[schemars(rename = "tenantId", with = "Name<TenantId>")]
    tenant: TenantId,
    /// For a limit below the tenant: all labels by which it is keyed
    #[schemars(with = "Option<holdfast_proto::json::Labels>")]
    labels: Labels,
    /// The amount that counts as used in the running period
    used: Option<u64>,
    /// The limit of this tenant from now on
    limit: Option<u64>,
    /// The id of the limit. Default: the tenant's total in tokens, or the only limit that is keyed by `labels`
    #[schemars(rename = "limitId", with = "Option<Id<LimitId>>")]
    limit_id: Option<String>,
    /// The reason that the event records
    #[schemars(with = "Option<String>", length(min = 1, max = 256))]
    reason: String,
}

impl SetQuota {
    /// Reads a body. Ignores the content type, since `curl -d` always sends the content type of a form.
    fn read(text: &[u8]) -> Result<SetQuota, ErrorAnswer> {
        const FIELDS: [&str; 6] = ["tenantId", "labels", "used", "limit", "limitId", "reason"];
        let body = Body::parse(text)?;
        if let Some(unknown) = body.fields().find(|field| !FIELDS.contains(field)) {
            let known = FIELDS.join(", ");
            return Err(ErrorAnswer::invalid(&format!(
                "{unknown:?} is an unknown field; the allowed fields are {known}"
            )));
        }
        let tenant: String =
            body.read("tenantId")?.ok_or_else(|| ErrorAnswer::invalid("tenantId is missing"))?;
        let reason: Option<String> = body.read("reason")?;
        let reason = reason.as_deref().unwrap_or("set by POST /admin/quota/set");
        let labels = body.raw("labels").map_or(Ok(Labels::NONE), labels::parse_json);
        let set = SetQuota {
            labels: labels?,
            tenant: tenant.parse().map_err(|error| ErrorAnswer::invalid(&format!("tenantId {error}")))?,
            used: body.read_whole("used")?,
            limit: body.read_whole("limit")?,
            limit_id: body.read("limitId")?,
            reason: checked_reason(reason).map_err(|error| ErrorAnswer::invalid(&error.to_string()))?,
        };
        if set.used.is_none() && set.limit.is_none() {
            return Err(ErrorAnswer::invalid("nothing to set: `used`, `limit` or both are needed"));
        }
        Ok(set)
    }
}

/// Changes the limit first, then the usage: the other way round, a new usage could be over the old limit and make debt. Answers with
/// the tenant's new quota.
///
/// A refusal changes nothing. If something fails after the first change, the answer is that for an unknown outcome. The gateway
/// does not set the limit back: a raised limit may have repaid debt, which would not come back.
pub(super) async fn post(
    State(api): State<Arc<JsonApi>>,
    Extension(caller): Extension<Arc<Caller>>,
    Extension(visitor): Extension<Arc<Visitor>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<Quota>, ErrorAnswer> {
    // The table of routes lets only operators through.
    let Caller::Operator(actor) = caller.as_ref() else { return Err(ErrorAnswer::not_found()) };
    let client = visitor.client(&api.client)?;
    let set = SetQuota::read(&body.map_err(|error| ErrorAnswer::invalid(&error.body_text()))?)?;
    let tenant = set.tenant;
    let labels = labels_to_read(&api, &caller, set.labels).await?;

    // Find the limit in the current quota, and check that it allows this change.
    let quota = api.client.quota_with(tenant.as_str(), None, &labels).await.map_err(convert_call_error)?;
    let row = find_row(&quota.lines, set.limit_id.as_deref(), &labels)?;
    if set.used.is_some() && row.epoch_start_ms.is_none() {
        let detail = format!("{} is not a total: you can set `limit`, but not `used`", row.limit_id);
        return Err(ErrorAnswer::invalid(&detail));
    }
    if let (Some(_), Some(key)) = (set.used, other_key(row)) {
        let detail = format!(
            "{} counts each {key} by itself: `used` cannot be set here; use `holdfast adjust`",
            row.limit_id
        );
        return Err(ErrorAnswer::invalid(&detail));
    }
    let limit: LimitId =
        row.limit_id.parse().map_err(|error| ErrorAnswer::invalid(&format!("limitId {error}")))?;

    // Make the changes.
    let new_limit = set.limit.filter(|amount| row.limit != Some(*amount));
    if let Some(amount) = new_limit {
        set_limit(&client, &tenant, &limit, &labels, amount, actor).await.map_err(convert_change_error)?;
    }
    if let Some(used) = set.used {
        let booked =
            set_used(&client, &tenant, limit.clone(), &labels, used, actor.clone(), set.reason).await;
        booked.map_err(|error| match new_limit {
            Some(_) => partial_change_error(&limit, &error),
            None => convert_change_error(error),
        })?;
    }

    // Read the new quota for the response.
    let has_changed = new_limit.is_some() || set.used.is_some();
    let quota = document(&api, &caller, &tenant, None, labels, None).await.map_err(|error| {
        if has_changed {
            outcome_unknown("everything is set, but the new figures cannot be read".to_owned())
        } else {
            error
        }
    })?;
    Ok(Json(quota))
}

/// The key other than the tenant by which a limit counts, if the ledger has such accounts for the limit.
fn other_key(row: &QuotaLine) -> Option<&'static str> {
    let keys = [("route", &row.route), ("model", &row.model), ("region", &row.region)];
    keys.into_iter().find(|(_, value)| value.is_some()).map(|(key, _)| key)
}

/// The answer if a change has failed. The ledger has checked the credential of the operator, not that of the gateway.
fn convert_change_error(error: CallError) -> ErrorAnswer {
    match error {
        CallError::Rejected(failure) if failure.reason == ErrorReason::Unauthenticated => {
            ErrorAnswer::unauthenticated(&failure.message)
        }
        CallError::Rejected(failure) if failure.reason == ErrorReason::Denied => {
            ErrorAnswer::new(StatusCode::FORBIDDEN, "operators_only", failure.message)
        }
        other => convert_call_error(other),
    }
}

/// The answer if the limit was changed, but the change of the usage may have failed.
fn partial_change_error(limit: &LimitId, error: &CallError) -> ErrorAnswer {
    let usage = match error {
        CallError::Unknown(_) => "the usage may be set",
        _ => "the usage is not set",
    };
    outcome_unknown(format!("limit {limit} is set, and {usage} ({error}); send the request again"))
}

/// The quota row of the named limit. Without a name: of the only limit that is keyed by the labels, or without labels, of the
/// tenant's only total in tokens.
fn find_row<'a>(
    rows: &'a [QuotaLine],
    named: Option<&str>,
    labels: &Labels,
) -> Result<&'a QuotaLine, ErrorAnswer> {
    if !labels.is_empty() {
        let wanted = encode_labels(labels);
        let fits = |row: &&QuotaLine| row.labels == wanted && named.is_none_or(|named| row.limit_id == named);
        let limit = named.map_or("limit".to_owned(), |named| format!("limit {named:?}"));
        return require_single_row(
            rows.iter().filter(fits),
            &format!("the tenant has no {limit} that is keyed by exactly these labels"),
        );
    }
    let of_tenant = || rows.iter().filter(|row| row.level() == Level::Tenant);
    if let Some(named) = named {
        let missing = || ErrorAnswer::invalid(&format!("there is no limit {named:?} at the tenant level"));
        return of_tenant().find(|row| row.limit_id == named).ok_or_else(missing);
    }
    let totals = of_tenant().filter(|row| row.unit() == Unit::Tokens && row.epoch_start_ms.is_some());
    require_single_row(totals, "the tenant has no total in tokens: name a limit with `limitId`")
}

/// The only one of some rows. `missing_message`: the message if there is none.
fn require_single_row<'a>(
    rows: impl Iterator<Item = &'a QuotaLine>,
    missing_message: &str,
) -> Result<&'a QuotaLine, ErrorAnswer> {
    let mut rows: Vec<_> = rows.collect();
    // A limit has a row for each of its routes, models and regions.
    rows.dedup_by_key(|row| &row.limit_id);
    match rows.as_slice() {
        [row] => Ok(row),
        [] => Err(ErrorAnswer::invalid(missing_message)),
        several => {
            let names: Vec<_> = several.iter().map(|row| row.limit_id.as_str()).collect();
            Err(ErrorAnswer::invalid(&format!("which limit? name one with `limitId`: {}", names.join(", "))))
        }
    }
}

/// Overrides the amount of one limit. The rest of the tenant's record stays as it is.
async fn set_limit(
    client: &Client,
    tenant: &TenantId,
    limit: &LimitId,
    labels: &Labels,
    amount: u64,
    actor: &ActorName,
) -> Result<(), CallError> {
    let amount = Override::Amount { amount, burst: None };
    let subject = LineageId::new(&lineage(tenant, limit.clone()), labels);
    // An override is stored either for one subject or in the tenant's record. The first kind is needed with labels, and
    // if such an override exists already, because it takes precedence over the record.
    if !labels.is_empty() || has_amount(client, &(&subject).into()).await? {
        let set = SetAmount { subject: Arc::new(subject), amount: Some(amount), actor: actor.clone() };
        return client.set_amount(&set).await.map(drop);
    }
    let change = client.change_tenant(tenant.as_str(), None, actor.as_str(), |record| {
        record.overrides.insert(limit.clone(), amount);
    });
    change.await.map(drop)
}

/// Whether an amount was set for exactly this subject. It would hide a change of the tenant's record.
async fn has_amount(client: &Client, subject: &LimitSubject) -> Result<bool, CallError> {
    let mut after = String::new();
    loop {
        let page = client.amounts_page(subject, &after).await?;
        let is_found = page.amounts.iter().any(|entry| entry.subject.as_ref() == Some(subject));
        if is_found || page.next.is_empty() {
            return Ok(is_found);
        }
        after = page.next;
    }
}

/// The key of the tenant's accounts of this limit over all periods.
fn lineage(tenant: &TenantId, limit: LimitId) -> LineageKey {
    let tenant = Some(tenant.clone());
    LineageKey { limit, tenant, user: None, route: None, model: None, region: None, lane: Lane::Enforced }
}

async fn set_used(
    client: &Client,
    tenant: &TenantId,
    limit: LimitId,
    labels: &Labels,
    used: u64,
    actor: ActorName,
    reason: String,
) -> Result<(), CallError> {
    let id = AdjustmentId::from_parts(client.ledger_ms(), rand::random());
    let what = Adjustment::SetUsed(used);
    let adjust = Adjust {
        id,
        lineage: Arc::new(lineage(tenant, limit)),
        epoch_start_ms: None,
        what,
        actor,
        reason,
        labels: labels.clone(),
    };
    client.adjust(&adjust).await.map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_client::Failure;

    use super::*;
    use crate::answer::Style;

    #[test]
    fn an_operator_learns_that_the_credential_does_not_count() {
        let code = |reason| convert_change_error(CallError::Rejected(Failure::new(reason, ""))).code();
        assert_eq!(code(ErrorReason::Unauthenticated), "invalid_api_key");
        assert_eq!(code(ErrorReason::Denied), "operators_only");
    }

    /// Such a refusal must not look like one that has changed nothing.
    #[test]
    fn a_change_in_part_is_told() {
        let limit = "tokens".parse().unwrap();
        let full = CallError::Unavailable(Failure::new(ErrorReason::Overloaded, "no room"));
        let answer = partial_change_error(&limit, &full);
        assert_eq!(answer.code(), "outcome_unknown");
        let text = answer.to_headers_and_body(Style::Problem).1;
        assert!(text.contains("limit tokens is set, and the usage is not set"), "{text}");
    }
}

//! What subjects have used and have left, and who is frozen.

use holdfast_client::v1;
use holdfast_proto::json::{freeze_document, instant, put_u64, quota_line_document, subject_document};
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::ledger::plan::{LabelSource, Plan, runs_out_ms};
use serde_json::{Map, Value, json};

use super::call::{Call, cursor, listed, ok};
use super::problem::Answer;

pub(super) async fn of_subject(call: &Call) -> Answer {
    let v1::LimitSubject { tenant, user, labels, .. } = call.subject()?;
    let request = v1::GetQuotaRequest {
        tenant: tenant.clone().unwrap_or_default(),
        user: user.clone(),
        global: tenant.is_none(),
        shadow: call.is_second("lane", ["enforced", "shadow"])?,
        page: Some(call.page()?),
        labels,
        ..Default::default()
    };
    let (quota, plan) = (call.client.quota_part(request).await?, call.plan().await?);
    let plan = plan.as_ref().map(|(_, plan)| plan.as_ref());
    ok(json!({
        "tenant": tenant,
        "user": user,
        "at": instant(quota.at_ms),
        "currency": plan.and_then(|plan| plan.currency.as_deref()),
        "limits": lines(tenant.as_deref(), &quota),
        "freezes": freezes_shown(call, &quota, plan),
        "next": cursor(&quota.next),
    }))
}

pub(super) async fn list(call: &Call) -> Answer {
    let (filter, largest) = (call.subject()?, call.is_second("order", ["fullest", "largest"])?);
    if largest && filter.limit.is_empty() {
        return Err("order=largest needs a limit, since limits have different units".into());
    }
    let request = v1::SearchBalancesRequest {
        filter: Some(filter),
        largest,
        most: call.page()?.entries_max,
        stale: false,
    };
    let found = call.client.search_balances(request).await?;
    let balances = found
        .lines
        .iter()
        .filter_map(|top| Some(line(top.tenant.as_deref(), top.quota.as_ref()?, found.at_ms)));
    let balances: Value = balances.collect();
    ok(
        json!({"at": instant(found.at_ms), "currency": call.currency().await?, "subjects": found.subjects, "balances": balances}),
    )
}

pub(super) async fn freezes(call: &Call) -> Answer {
    let request =
        v1::SearchFreezesRequest { tenant: call.subject()?.tenant, page: Some(call.page()?), stale: false };
    let found = call.client.search_freezes(request).await?;
    listed("freezes", found.freezes.iter().map(freeze_document), &found.next)
}

pub(super) fn lines(tenant: Option<&str>, quota: &v1::GetQuotaResponse) -> Value {
    quota.lines.iter().map(|one| line(tenant, one, quota.at_ms)).collect()
}

/// The freezes of a quota. As in `/api/quota`, members and keys do not see those of other people's keys and projects.
pub(super) fn freezes_shown(call: &Call, quota: &v1::GetQuotaResponse, plan: Option<&Plan>) -> Value {
    let (visitor, prefix) = (&call.visitor, super::keys::own_prefix(call));
    let is_own = |label: &v1::Label| {
        visitor.labels().get(&label.name) == Some(&label.value)
            || label.name == KEY && prefix.as_ref().is_some_and(|prefix| label.value.starts_with(prefix))
            || plan.and_then(|plan| plan.source_of(&label.name)) == Some(LabelSource::Caller)
    };
    let sees_all = !matches!(visitor.role_name(), "caller" | "member");
    let is_shown = |freeze: &&v1::FreezeInForce| {
        sees_all || freeze.scope.iter().flat_map(|scope| &scope.labels).all(is_own)
    };
    quota.freezes.iter().filter(is_shown).map(freeze_document).collect()
}

pub(super) fn subject_of(tenant: Option<&str>, line: &v1::QuotaLine) -> v1::LimitSubject {
    let v1::QuotaLine { limit_id: limit, user, route, model, region, labels, .. } = line.clone();
    v1::LimitSubject { limit, tenant: tenant.map(str::to_owned), user, route, model, region, labels }
}

/// A balance with the subject that changes of it name, and its forecast.
pub(super) fn line(tenant: Option<&str>, line: &v1::QuotaLine, at_ms: u64) -> Value {
    let mut document = quota_line_document(line);
    document["subject"] = subject_document(&subject_of(tenant, line)).into();
    document["forecast"] = forecast(line, at_ms).into();
    document
}

/// Where the pace since the start of the period leads. `None`: the limit has no period, or less than a tenth of it has passed.
fn forecast(line: &v1::QuotaLine, at_ms: u64) -> Option<Map<String, Value>> {
    let period = line.epoch_start_ms?..line.reset_at_ms?;
    let (whole_ms, passed_ms) = (period.end.checked_sub(period.start)?, at_ms.checked_sub(period.start)?);
    let at_reset = (u128::from(line.used) * u128::from(whole_ms))
        .checked_div(passed_ms.into())
        .filter(|_| passed_ms >= whole_ms / 10)?;
    let left =
        line.remaining.map(|remaining| remaining.saturating_add(line.held).saturating_add(line.in_shards));
    let runs_out = left.and_then(|left| runs_out_ms(line.used, left, period, at_ms));
    let mut object = Map::from_iter([("runs_out_at".to_owned(), runs_out.map(instant).into())]);
    put_u64(&mut object, "at_reset", u64::try_from(at_reset).unwrap_or(u64::MAX));
    Some(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forecast_goes_on_at_the_pace_so_far() {
        const DAY_MS: u64 = 86_400_000;
        let (epoch_start_ms, reset_at_ms) = (Some(0), Some(30 * DAY_MS));
        let month = v1::QuotaLine {
            used: 500,
            remaining: Some(500),
            epoch_start_ms,
            reset_at_ms,
            ..Default::default()
        };
        let on = |day: u64| Value::from(forecast(&month, day * DAY_MS));
        assert_eq!(on(10), json!({"runs_out_at": "1970-01-21T00:00:00Z", "at_reset": 1500}));
        assert_eq!(on(20), json!({"runs_out_at": null, "at_reset": 750}));
        assert_eq!((on(0), on(2)), (Value::Null, Value::Null));
    }
}

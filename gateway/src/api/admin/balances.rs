//! Handlers of the admin API that read balances and freezes.

use holdfast_client::v1;
use holdfast_proto::documents;
use holdfast_proto::json::{Freeze, Instant, Limit, Rates, SubjectNames};
use holdfast_proto::ledger::plan::{Plan, is_too_early_to_forecast, runs_out_ms};

use super::call::{Call, cursor, page};
use super::problem::Answer;

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A `let` before the braces is a local variable of the constructor.
// `..name: T` puts the fields of the document `T` into the same JSON object.
documents! {
    pub(super) struct SubjectLimits::of(
        tenant: Option<String>, user: Option<String>, quota: &v1::GetQuotaResponse, plan: Option<&Plan>
    ) {
        /// The tier of the plan that the tenant is in, such as `pro`
        plan_tier?: Option<String> = quota.plan_tier.clone(),
        limits: Vec<Balance> = list_balances(tenant.as_deref(), quota),
        freezes: Vec<Freeze> = quota.freezes.iter().map(Freeze::of).collect(),
        tenant: Option<String> = tenant,
        user: Option<String> = user,
        at: Instant = Instant(quota.at_ms),
        currency: Option<String> = plan.and_then(|plan| plan.currency.clone()),
        next: Option<String> = cursor(&quota.next),
    }

    pub(super) struct Balances::of(found: &v1::SearchBalancesResponse, currency: Option<String>)
        let balance = |top: &v1::TopLine| Some(Balance::of(top.tenant.as_deref(), top.quota.as_ref()?, found.at_ms));
    {
        at: Instant = Instant(found.at_ms),
        currency: Option<String> = currency,
        subjects: u64 = found.subjects,
        balances: Vec<Balance> = found.lines.iter().filter_map(balance).collect(),
    }

    /// A balance with the subject that changes of it name, and its forecast
    pub(super) struct Balance::of(tenant: Option<&str>, row: &v1::QuotaLine, at_ms: u64) {
        ..limit: Limit = Limit::of(row),
        subject: SubjectNames = SubjectNames::of(&subject_of(tenant, row)),
        forecast: Option<Forecast> = forecast(row, at_ms),
    }
}

documents! {
    /// Where the pace since the start of the period leads
    pub(super) struct Forecast {
        runs_out_at: Option<Instant>,
        at_reset: u64,
    }
}

page!(Freezes { freezes: Freeze });

pub(super) async fn get_subject_limits(call: &Call) -> Answer<SubjectLimits> {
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
    let quota = call.client.quota_part(request).await?;
    let plan = call.plan().await?;
    Ok(SubjectLimits::of(tenant, user, &quota, plan.as_ref().map(|(_, plan)| plan.as_ref())))
}

pub(super) async fn list(call: &Call) -> Answer<Balances> {
    let filter = call.subject()?;
    let largest = call.is_second("order", ["fullest", "largest"])?;
    if largest && filter.limit.is_empty() {
        return Err("order=largest needs a limit, since limits have different units".into());
    }
    let request = v1::SearchBalancesRequest {
        filter: Some(filter),
        largest,
        most: call.page()?.entries_max,
        stale: false,
    };
    Ok(Balances::of(&call.client.search_balances(request).await?, call.currency().await?))
}

pub(super) async fn list_rates(call: &Call) -> Answer<Rates> {
    let v1::LimitSubject { tenant, user, .. } = call.subject()?;
    let request = v1::SearchRatesRequest { tenant, user };
    Ok(Rates::of(&call.client.search_rates(request).await?))
}

pub(super) async fn freezes(call: &Call) -> Answer<Freezes> {
    let request =
        v1::SearchFreezesRequest { tenant: call.subject()?.tenant, page: Some(call.page()?), stale: false };
    let found = call.client.search_freezes(request).await?;
    Ok(Freezes::of(found.freezes.iter().map(Freeze::of), &found.next))
}

pub(super) fn list_balances(tenant: Option<&str>, quota: &v1::GetQuotaResponse) -> Vec<Balance> {
    quota.lines.iter().map(|one| Balance::of(tenant, one, quota.at_ms)).collect()
}

pub(super) fn subject_of(tenant: Option<&str>, row: &v1::QuotaLine) -> v1::LimitSubject {
    let v1::QuotaLine { limit_id: limit, user, route, model, region, labels, .. } = row.clone();
    v1::LimitSubject { limit, tenant: tenant.map(str::to_owned), user, route, model, region, labels }
}

/// Extrapolates the usage so far linearly to the end of the period. `None` if the limit has no period, or less than a
/// tenth of it has passed.
fn forecast(row: &v1::QuotaLine, at_ms: u64) -> Option<Forecast> {
    let period = row.epoch_start_ms?..row.reset_at_ms?;
    let whole_ms = period.end.checked_sub(period.start)?;
    let passed_ms = at_ms.checked_sub(period.start)?;
    if is_too_early_to_forecast(&period, at_ms) {
        return None;
    }
    let at_reset = (u128::from(row.used) * u128::from(whole_ms)).checked_div(passed_ms.into())?;
    // What reservations and emergency shards hold is not spent yet, so it counts as left.
    let left =
        row.remaining.map(|remaining| remaining.saturating_add(row.held).saturating_add(row.in_shards));
    let runs_out = left.and_then(|left| runs_out_ms(row.used, left, period, at_ms));
    Some(Forecast {
        runs_out_at: runs_out.map(Instant),
        at_reset: u64::try_from(at_reset).unwrap_or(u64::MAX),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
        let on = |day: u64| json!(forecast(&month, day * DAY_MS));
        assert_eq!(on(10), json!({"runs_out_at": "1970-01-21T00:00:00Z", "at_reset": 1500}));
        assert_eq!(on(20), json!({"runs_out_at": null, "at_reset": 750}));
        assert_eq!((on(0), on(2)), (Value::Null, Value::Null));
    }
}

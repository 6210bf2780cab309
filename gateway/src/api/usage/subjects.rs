//! What tenants and users, and all together, have used of a limit.

use std::cmp::Reverse;

use axum::http::StatusCode;
use holdfast_client::v1::{QuotaLine, TopLine};
use holdfast_proto::figures::{main_limit, used_up_at_ms};
use holdfast_proto::json::{instant, put_u64, quota_line_document};
use holdfast_proto::ledger::plan::{Level, Match};
use serde_json::{Map, Value};

use super::{Usage, UsageQuery, of_read};
use crate::answer::ErrorAnswer;
use crate::api::JsonApi;

const TOP: [&str; 14] = [
    "tenant",
    "user",
    "id",
    "unit",
    "used",
    "held",
    "limit",
    "remaining",
    "share",
    "ratio",
    "tier",
    "debt",
    "reset_at",
    "used_up_at",
];
const GLOBAL: [&str; 10] =
    ["id", "unit", "used", "held", "limit", "remaining", "ratio", "tier", "reset_at", "used_up_at"];

/// What else a limit may be keyed by.
const KEYS: [&str; 3] = ["route", "model", "region"];

/// The subjects that have used most of a limit.
pub(super) async fn top(api: &JsonApi, asked: &UsageQuery, level: Level) -> Result<Usage, ErrorAnswer> {
    let policy = api.admission.awaited_policy().await;
    let policy = policy.ok_or_else(|| ErrorAnswer::ledger_unavailable(api.reach.why_no_plan()))?;
    let plan = policy.plan();
    let of_level = || plan.limits.iter().filter(|limit| limit.level() == level);
    let limit = match &asked.limit {
        Some(limit) => limit,
        None => {
            // Without a total, a rate also shows who uses most.
            let main = main_limit(plan, level)
                .or_else(|| of_level().min_by_key(|limit| limit.matches != Match::default()));
            &main.ok_or_else(|| no_limit(level))?.id
        }
    };
    if let Some(other) = plan.limit(limit).filter(|limit| limit.level() != level) {
        let detail = format!(
            "the limit {limit} is of the level {}, not {}; name another one",
            other.level().as_str(),
            level.as_str()
        );
        return Err(ErrorAnswer::invalid(&detail));
    }
    let tenant = asked.tenant.as_ref().map(|tenant| tenant.as_str());
    let top = api.client.top(limit.as_str(), tenant, asked.most).await.map_err(of_read)?;
    let mut about = heading(if level == Level::User { "users" } else { "tenants" }, top.revision, top.at_ms);
    put_u64(&mut about, "generation", top.generation);
    about.insert("limit".into(), limit.as_str().into());
    about.insert("unit".into(), plan.limit(limit).map(|limit| limit.unit.as_str()).into());
    about.insert("currency".into(), plan.currency.clone().into());
    about.insert("limits".into(), of_level().map(|limit| Value::from(limit.id.as_str())).collect());
    put_u64(&mut about, "subjects", top.subjects);
    let [used, held] = [("used", &top.used), ("held", &top.held)].map(|(name, sum)| {
        let sum: u128 = sum.parse().unwrap_or(0);
        put_u128(&mut about, name, sum);
        sum
    });
    let all = used.saturating_add(held);
    let line = |line: &TopLine| {
        let quota = line.quota.clone().unwrap_or_default();
        let mut document = line_of(&quota, top.at_ms);
        document.insert("tenant".into(), line.tenant.clone().into());
        document.insert("user".into(), quota.user.clone().into());
        document.insert("share".into(), share(&quota, all).into());
        document
    };
    let scope = plan.limit(limit).map(|limit| &limit.scope);
    let keys = scope.map_or([false; 3], |scope| [scope.route, scope.model, scope.region]);
    Ok(Usage {
        lines: top.lines.iter().map(line).collect(),
        about,
        columns: columns(&TOP, keys, plan.has_labels),
    })
}

/// The limits of the global level, then those of groups.
pub(super) async fn global(api: &JsonApi, asked: &UsageQuery) -> Result<Usage, ErrorAnswer> {
    let mut quota = api.client.quota_global().await.map_err(of_read)?;
    let mut about = heading("global", quota.revision, quota.at_ms);
    put_u64(&mut about, "generation", quota.generation);
    let policy = api.admission.policy();
    let plan = policy.as_ref().map(|policy| policy.plan());
    about.insert("currency".into(), plan.and_then(|plan| plan.currency.clone()).into());
    // If there are more groups than lines, those nearest to their end are shown.
    quota.lines.sort_by_key(|line| (!line.labels.is_empty()).then_some(Reverse(line.ratio_ppm)));
    let lines = quota.lines.iter().take(asked.most as usize).map(|line| line_of(line, quota.at_ms));
    let has_labels = plan.is_some_and(|plan| plan.has_labels);
    let lines: Vec<_> = lines.collect();
    let keys = KEYS.map(|key| lines.iter().any(|line| line.contains_key(key)));
    Ok(Usage { lines, about, columns: columns(&GLOBAL, keys, has_labels) })
}

/// The usual columns, then those of [`KEYS`] that tell the lines apart, then `labels` if the plan has labels.
fn columns(usual: &[&'static str], keys: [bool; 3], has_labels: bool) -> Vec<&'static str> {
    let further = KEYS.into_iter().zip(keys).chain([("labels", has_labels)]);
    usual.iter().copied().chain(further.filter_map(|(name, is_there)| is_there.then_some(name))).collect()
}

/// The members that every answer has.
pub(super) fn heading(by: &str, revision: u64, at_ms: u64) -> Map<String, Value> {
    let mut about = Map::new();
    about.insert("by".into(), by.into());
    about.insert("at".into(), instant(at_ms).into());
    put_u64(&mut about, "revision", revision);
    about
}

fn no_limit(level: Level) -> ErrorAnswer {
    let detail = format!("the plan has no limit at the {} level", level.as_str());
    ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", detail)
}

/// A line with the limit, what is used and left, and when it is used up.
fn line_of(line: &QuotaLine, at_ms: u64) -> Map<String, Value> {
    let mut document = match quota_line_document(line) {
        Value::Object(document) => document,
        _ => Map::new(),
    };
    document.insert("used_up_at".into(), used_up_at_ms(line, at_ms).map(instant).into());
    document
}

/// The part of all usage that a subject has, from 0 to 1.
fn share(line: &QuotaLine, all: u128) -> f64 {
    let own = u128::from(line.used) + u128::from(line.held);
    let millionths = (own * 1_000_000).checked_div(all).unwrap_or(0).min(1_000_000);
    millionths as f64 / 1e6
}

/// As [`put_u64`]. A number that does not fit is only exact as text.
fn put_u128(object: &mut Map<String, Value>, name: &str, value: u128) {
    put_u64(object, name, u64::try_from(value).unwrap_or(u64::MAX));
    if value > u128::from(u64::MAX) {
        object.insert(format!("{name}_str"), value.to_string().into());
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn shares_and_large_sums_are_exact() {
        let line = |used| QuotaLine { used, ..QuotaLine::default() };
        assert_eq!(share(&line(1), 3), 0.333_333);
        assert_eq!(share(&line(u64::MAX), u128::from(u64::MAX)), 1.0);
        assert_eq!(share(&line(0), 0), 0.0);
        let mut object = Map::new();
        put_u128(&mut object, "used", u128::from(u64::MAX) + 1);
        assert_eq!(object["used_str"], "18446744073709551616");
    }
}

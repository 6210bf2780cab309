//! The tables of `GET /api/usage` about limits: the tenants or users that have used most of a limit, and the usage of
//! the limits that tenants share.

use std::cmp::Reverse;

use axum::http::StatusCode;
use holdfast_client::v1::{QuotaLine, TopLine};
use holdfast_proto::documents;
use holdfast_proto::figures::{main_limit, used_up_at_ms};
use holdfast_proto::json::{Bare, ID_PATTERN, Instant, Limit, UnitName};
use holdfast_proto::ledger::plan::{Level, Match};
use holdfast_proto::words::Word;

use super::{Figures, Usage, UsageQuery, convert_read_error};
use crate::answer::ErrorAnswer;
use crate::api::JsonApi;

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// `..name: T` puts the fields of the document `T` into the same JSON object.
// A `let` before the braces is a local variable of the constructor.
documents! {
    pub(in crate::api) struct SubjectUsage {
        ..all: AllSubjects,
        #[schemars(extend("enum" = ["tenants", "users"]))]
        by: &'static str,
        at: Instant,
        revision: u64,
        generation: u64,
        #[schemars(length(min = 1, max = 128), pattern(ID_PATTERN))]
        limit: String,
        unit: Option<UnitName>,
        currency: Option<String>,
        /// All limits of this level
        limits: Vec<String>,
        /// How many have used or hold something
        subjects: u64,
        lines: Vec<SubjectLine>,
    }

    pub(in crate::api) struct GlobalUsage {
        #[schemars(extend("enum" = ["global"]))]
        by: &'static str,
        at: Instant,
        revision: u64,
        generation: u64,
        currency: Option<String>,
        lines: Vec<UsedLimit>,
    }
}

documents! {
    // Beyond 64 bits, only the text is exact.
    pub(in crate::api) struct AllSubjects::of(used: u128, held: u128)
        let number = |sum: u128| Bare(u64::try_from(sum).unwrap_or(u64::MAX));
        let text = |sum: u128| (sum > 1 << 53).then(|| sum.to_string());
    {
        /// What all of them have used
        used: Bare = number(used),
        used_str?: Option<String> = text(used),
        /// What all of them hold
        held: Bare = number(held),
        held_str?: Option<String> = text(held),
    }

    pub(in crate::api) struct UsedLimit::of(row: &QuotaLine, at_ms: u64) {
        ..limit: Limit = Limit::of(row),
        /// When it is used up at the present rate. `null`: not before its reset, too early to tell, or it is not a total
        used_up_at: Option<Instant> = used_up_at_ms(row, at_ms).map(Instant),
    }

    pub(in crate::api) struct SubjectLine::of(row: &TopLine, at_ms: u64, all: u128)
        let quota = row.quota.clone().unwrap_or_default();
    {
        ..limit: UsedLimit = UsedLimit::of(&quota, at_ms),
        tenant: Option<String> = row.tenant.clone(),
        /// The part of all usage, from 0 to 1
        #[schemars(range(min = 0, max = 1))]
        share: f64 = share(&quota, all),
        user: Option<String> = quota.user,
    }
}

/// The CSV columns of the table of tenants or users.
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
/// The CSV columns of the table of shared limits.
const GLOBAL: [&str; 10] =
    ["id", "unit", "used", "held", "limit", "remaining", "ratio", "tier", "reset_at", "used_up_at"];

/// Further attributes by which a limit may have separate balances. The arrays named `keys` have one flag for each, in
/// this order.
const KEYS: [&str; 3] = ["route", "model", "region"];

/// The subjects that have used most of a limit.
pub(super) async fn top(api: &JsonApi, query: &UsageQuery, level: Level) -> Figures {
    let policy = api.admission.wait_for_policy().await;
    let policy =
        policy.ok_or_else(|| ErrorAnswer::ledger_unavailable(&api.breaker.explain_missing_plan()))?;
    let plan = policy.plan();
    let limits_at_level = || plan.limits.iter().filter(|limit| limit.level() == level);
    let limit = match &query.limit {
        Some(limit) => limit,
        None => {
            // If the plan has no main budget at this level, take another limit, such as a rate. Prefer one that matches
            // all requests.
            let main = main_limit(plan, level).or_else(|| {
                limits_at_level()
                    .min_by_key(|limit| limit.is_upstream_limit() || limit.matches != Match::default())
            });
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

    // Read the largest balances of this limit, and build the document.
    let tenant = query.tenant.as_ref().map(|tenant| tenant.as_str());
    let top = api
        .client
        .top(limit.as_str(), tenant, &Default::default(), query.most)
        .await
        .map_err(convert_read_error)?;
    let [used, held] = [&top.used, &top.held].map(|sum| sum.parse::<u128>().unwrap_or(0));
    let row = |row| SubjectLine::of(row, top.at_ms, used.saturating_add(held));
    let usage = SubjectUsage {
        all: AllSubjects::of(used, held),
        by: if level == Level::User { "users" } else { "tenants" },
        at: Instant(top.at_ms),
        revision: top.revision,
        generation: top.generation,
        limit: limit.to_string(),
        unit: plan.limit(limit).map(|limit| UnitName(limit.unit.number())),
        currency: plan.currency.clone(),
        limits: limits_at_level().map(|limit| limit.id.to_string()).collect(),
        subjects: top.subjects,
        lines: top.lines.iter().map(row).collect(),
    };
    let scope = plan.limit(limit).map(|limit| &limit.scope);
    let keys = scope.map_or([false; 3], |scope| [scope.route, scope.model, scope.region]);
    Ok((Usage::Subjects(usage), columns(&TOP, keys, plan.has_labels)))
}

/// The limits of the global level, then those of groups.
pub(super) async fn global(api: &JsonApi, query: &UsageQuery) -> Figures {
    let mut quota = api.client.quota_global(&Default::default()).await.map_err(convert_read_error)?;
    let policy = api.admission.policy();
    let plan = policy.as_ref().map(|policy| policy.plan());
    // Limits without labels come first, then the groups with the fullest limits, so that these remain when the table is
    // cut.
    quota.lines.sort_by_key(|row| (!row.labels.is_empty()).then_some(Reverse(row.ratio_ppm)));
    quota.lines.truncate(query.most as usize);
    let has = |key: fn(&QuotaLine) -> &Option<String>| quota.lines.iter().any(|row| key(row).is_some());
    let keys = [has(|row| &row.route), has(|row| &row.model), has(|row| &row.region)];
    let usage = GlobalUsage {
        by: "global",
        at: Instant(quota.at_ms),
        revision: quota.revision,
        generation: quota.generation,
        currency: plan.and_then(|plan| plan.currency.clone()),
        lines: quota.lines.iter().map(|row| UsedLimit::of(row, quota.at_ms)).collect(),
    };
    Ok((Usage::Global(usage), columns(&GLOBAL, keys, plan.is_some_and(|plan| plan.has_labels))))
}

/// The usual columns, then those of [`KEYS`] that tell the rows apart, then `labels` if the plan has labels.
fn columns(usual: &[&'static str], keys: [bool; 3], has_labels: bool) -> Vec<&'static str> {
    let further = KEYS.into_iter().zip(keys).chain([("labels", has_labels)]);
    usual.iter().copied().chain(further.filter_map(|(name, is_there)| is_there.then_some(name))).collect()
}

fn no_limit(level: Level) -> ErrorAnswer {
    let detail = format!("the plan has no limit at the {} level", level.as_str());
    ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", detail)
}

/// The part of all usage that a subject has, from 0 to 1.
fn share(row: &QuotaLine, all: u128) -> f64 {
    let used_and_held = u128::from(row.used) + u128::from(row.held);
    let millionths = (used_and_held * 1_000_000).checked_div(all).unwrap_or(0).min(1_000_000);
    millionths as f64 / 1e6
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn shares_and_large_sums_are_exact() {
        let row = |used| QuotaLine { used, ..QuotaLine::default() };
        assert_eq!(share(&row(1), 3), 0.333_333);
        assert_eq!(share(&row(u64::MAX), u128::from(u64::MAX)), 1.0);
        assert_eq!(share(&row(0), 0), 0.0);
        let object = holdfast_proto::json::value(AllSubjects::of(u128::from(u64::MAX) + 1, 0));
        assert_eq!(object["used_str"], "18446744073709551616");
    }
}

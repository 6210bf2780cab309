//! Groups a usage report by the tier that each tenant is in now. Rows have no tier, so the report is summed by tenant first.

use std::collections::BTreeMap;

use holdfast_proto::usage::Sums;

use crate::api::Context;
use crate::usage::add_sums;

const TIER: &str = "tier";

/// The values of a report's line, its currency, and its sums.
type ReportRow = (Vec<String>, String, Sums);

/// Puts `tenant` in the place of `tier`, and returns that place. A label with this name comes first.
pub(super) fn replace_by_tenant(cx: &Context, by: &mut [String]) -> Option<usize> {
    let position = by.iter().position(|name| name == TIER)?;
    if cx.replica().read(|book| book.plan().is_some_and(|active| active.plan.labels.contains_key(TIER))) {
        return None;
    }
    by[position] = "tenant".to_owned();
    Some(position)
}

/// Adds up the rows of all tenants that have the same tier. `position`: where the values have the tenant.
pub(super) fn merge_by_tier(cx: &Context, rows: Vec<ReportRow>, position: usize) -> Vec<ReportRow> {
    let mut merged = BTreeMap::<_, Sums>::new();
    for (mut values, currency, sums) in rows {
        let tenant = values[position].parse().ok();
        let tier = tenant.and_then(|tenant| cx.replica().read(|book| book.plan_tier_of(&tenant).cloned()));
        values[position] = tier.map(|tier| tier.to_string()).unwrap_or_default();
        add_sums(merged.entry((values, currency)).or_default(), &sums);
    }
    merged.into_iter().map(|((values, currency), sums)| (values, currency, sums)).collect()
}

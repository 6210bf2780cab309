//! Finds out who would be blocked at once if a new plan were published. These are the balances that have already used
//! the lower amount which the new plan allows.

use std::collections::BTreeMap;

use holdfast_client::v1;
use holdfast_proto::documents;
use holdfast_proto::figures::has_all;
use holdfast_proto::json::{SubjectNames, UnitName};
use holdfast_proto::ledger::labels::LineageId;
use holdfast_proto::ledger::plan::{Limit, Plan, Rule, TenantRecord};

use super::balances::subject_of;
use super::call::Call;
use super::problem::Problem;

/// The maximum number of balances in the result.
const NAMED_MAX: usize = 20;

/// How many of a limit's largest balances are looked at.
const LOOKED_AT: u32 = 1_000;

/// `before` is active, and `diff` compares it with `after`.
pub(super) async fn list_stopped_balances(
    call: &Call,
    before: &Plan,
    after: &Plan,
    diff: &v1::DiffPlansResponse,
) -> Result<Vec<Stopped>, Problem> {
    // Check only totals (budgets for a period) that may change, and that the new plan has in the same unit.
    let totals = before.limits.iter().filter(|old| old.shape.calendar().is_some() && may_change(old, diff));
    let totals: Vec<_> = totals
        .filter_map(|old| Some((old, after.limit(&old.id).filter(|new| new.unit == old.unit)?)))
        .collect();
    let mut blocked = Vec::new();
    if totals.is_empty() {
        return Ok(blocked);
    }
    let tenant_records = call.client.tenants().await?.tenants;
    let tenant_records: BTreeMap<_, _> = tenant_records
        .into_iter()
        .filter_map(|entry| Some((entry.tenant, TenantRecord::try_from(&entry.record?).ok()?)))
        .collect();
    for (old, new) in totals {
        let filter = Some(v1::LimitSubject { limit: old.id.to_string(), ..Default::default() });
        let largest = call.client.search_balances(v1::SearchBalancesRequest {
            filter,
            largest: true,
            most: LOOKED_AT,
            stale: false,
        });
        let change = LimitChange { before, after, old, new };
        let stopped = |top| check_balance(top, &change, &tenant_records, diff);
        blocked.extend(largest.await?.lines.into_iter().filter_map(stopped).take(NAMED_MAX - blocked.len()));
        if blocked.len() == NAMED_MAX {
            break;
        }
    }
    Ok(blocked)
}

/// One limit in both plans: `old` is in the plan `before`, and `new` is in the plan `after`.
struct LimitChange<'a> {
    before: &'a Plan,
    after: &'a Plan,
    old: &'a Limit,
    new: &'a Limit,
}

/// Returns the balance if the change lowers its amount, and it has already used or holds all of the new amount.
fn check_balance(
    top: v1::TopLine,
    change: &LimitChange<'_>,
    tenant_records: &BTreeMap<String, TenantRecord>,
    diff: &v1::DiffPlansResponse,
) -> Option<Stopped> {
    let LimitChange { before, after, old, new } = *change;
    let row = top.quota?;
    let wire = subject_of(top.tenant.as_deref(), &row);
    let subject = LineageId::try_from(&wire).ok()?;
    if is_hidden(&wire, diff) {
        return None;
    }
    let amount = |plan: &Plan, limit: &Limit| {
        let record = subject
            .tenant
            .as_ref()
            .and_then(|tenant| plan.record_for(tenant, tenant_records.get(tenant.as_str())));
        match plan.effective_rule(limit, record, subject.user.as_ref()) {
            Rule::Period { limit, .. } => Some(limit),
            _ => None,
        }
    };
    let old_amount = amount(before, old);
    let new_amount = amount(after, new)?;
    // Boosts, grants and carry-over raise a balance above the plan's amount. They still apply under the new
    // plan.
    let added = old_amount.zip(row.limit).map_or(0, |(old_amount, limit)| limit.saturating_sub(old_amount));
    let is_stopped = old_amount.is_none_or(|old_amount| new_amount < old_amount)
        && row.used.saturating_add(row.held) >= new_amount.saturating_add(added);
    is_stopped.then(|| Stopped::of(&wire, &row, old_amount, new_amount))
}

/// Whether a change names the limit or a tier.
fn may_change(limit: &Limit, diff: &v1::DiffPlansResponse) -> bool {
    let mut texts = diff
        .changes
        .iter()
        .flat_map(|change| change.before.iter().chain(&change.after).chain([&change.path]));
    texts.any(|text| text.contains(limit.id.as_str()) || text.contains("tier"))
}

/// Whether this subject has an override, so that the change of the plan does not affect it.
fn is_hidden(subject: &v1::LimitSubject, diff: &v1::DiffPlansResponse) -> bool {
    let mut amounts = diff
        .hidden_amounts
        .iter()
        .filter(|hidden| !hidden.by_record)
        .filter_map(|hidden| hidden.subject.as_ref());
    amounts.any(|overridden| overridden.limit == subject.limit && has_all(subject, overridden))
}

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
documents! {
    /// A balance that has used what the new plan allows
    pub(super) struct Stopped::of(subject: &v1::LimitSubject, row: &v1::QuotaLine, before: Option<u64>, after: u64) {
        subject: SubjectNames = SubjectNames::of(subject),
        unit: UnitName = UnitName(row.unit),
        used: u64 = row.used,
        before: Option<u64> = before,
        after: u64 = after,
    }
}

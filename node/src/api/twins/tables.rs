//! The places in the book that make a name known. Freezes and amounts are among them, so that each can be removed under
//! the spelling that it has.

use holdfast_ledger::credential::{CredentialRow, Holder};
use holdfast_ledger::ids::{CredentialId, TenantId, UserId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::TenantRecord;
use holdfast_ledger::registry::EntryKey;
use holdfast_ledger::{Book, Labels};
use holdfast_proto::v1;
use prost::Message;

use super::comparison::{Comparison, Names};
use crate::api::access::Permissions;
use crate::api::access::records::{read_person_record, record_key};
use crate::limits::{PEOPLE_PER_LOOK, TOP_SLOTS_PER_LOOK, TWIN_ROWS_PER_LOOK};

/// Finds the names that have an index, so that most acts scan no table.
pub(super) fn look_up(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    subjects: &[Names<'_>],
) {
    for names in subjects {
        if let Some(tenant) = names.tenant.and_then(|name| TenantId::new(name).ok()) {
            let is_planned =
                book.plan().is_some_and(|published| published.plan.tenants.contains_key(&tenant));
            if is_planned || book.tenant(&tenant).is_some_and(|row| row.record.is_some()) {
                compare_subject(comparison, permissions, &tenant, None);
            }
        }
        if let Some(user) = names.user.and_then(|name| UserId::new(name).ok())
            && let (record, Some(_)) = read_person_record(book, &user)
        {
            compare_person(comparison, permissions, &user, &record);
        }
        if let Some(id) = names.key.and_then(|name| CredentialId::new(name).ok())
            && let Some(row) = book.credential(&id)
        {
            compare_key(comparison, permissions, row);
        }
    }
}

pub(super) fn read_plan(comparison: &mut Comparison, permissions: Permissions<'_>, book: &Book) {
    let Some(published) = book.plan() else { return };
    let plan = &published.plan;
    // A lead uses limits, routes and models, but may not read the plan.
    let may_be_shown = permissions.sees_all();
    let mut models: Vec<&String> = plan.prices.iter().flat_map(|prices| prices.models.keys()).collect();
    let mut regions: Vec<&String> = Vec::new();
    for limit in &plan.limits {
        comparison.compare_usable(Names { limit: Some(limit.id.as_str()), ..Names::default() }, may_be_shown);
        models.extend(&limit.matches.model);
        regions.extend(&limit.matches.region);
    }
    for route in &plan.routes {
        comparison
            .compare_usable(Names { route: Some(route.name.as_str()), ..Names::default() }, may_be_shown);
        models.extend(&route.matches.model);
        regions.extend(&route.matches.region);
    }
    for region in regions {
        comparison.compare_usable(Names { region: Some(region.as_str()), ..Names::default() }, may_be_shown);
    }
    for model in models {
        comparison.compare_usable(Names { model: Some(model.as_str()), ..Names::default() }, may_be_shown);
    }
    if comparison.knows_all() {
        return;
    }
    for (name, label) in &plan.labels {
        for labels in label.values.iter().filter_map(|value| Labels::new([(name, value)]).ok()) {
            comparison.compare_usable(Names { labels: Some(&labels), ..Names::default() }, may_be_shown);
        }
    }
    for (tenant, record) in &plan.tenants {
        compare_record(comparison, permissions, tenant, record);
    }
    for (tenant, labels) in &plan.tenant_labels {
        compare_labels(comparison, permissions, tenant, labels);
    }
}

pub(super) fn read_keys(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    after: Option<CredentialId>,
) -> Option<CredentialId> {
    let rows: Vec<_> = book.credentials_after(after.as_ref()).take(TWIN_ROWS_PER_LOOK).collect();
    for row in &rows {
        compare_key(comparison, permissions, row);
    }
    rows.get(TWIN_ROWS_PER_LOOK - 1).map(|row| row.id.clone())
}

pub(super) fn read_records(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    after: Option<TenantId>,
) -> Option<TenantId> {
    let rows: Vec<_> = book.tenants_after(after.as_ref()).take(TWIN_ROWS_PER_LOOK).collect();
    for row in &rows {
        if let Some(record) = row.record.as_deref() {
            compare_record(comparison, permissions, &row.tenant, record);
        }
    }
    rows.get(TWIN_ROWS_PER_LOOK - 1).map(|row| row.tenant.clone())
}

pub(super) fn read_labels(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    after: Option<TenantId>,
) -> Option<TenantId> {
    let rows: Vec<_> = book.tenant_labels_after(after.as_ref()).take(TWIN_ROWS_PER_LOOK).collect();
    for row in &rows {
        compare_labels(comparison, permissions, &row.tenant, &row.labels);
    }
    rows.get(TWIN_ROWS_PER_LOOK - 1).map(|row| row.tenant.clone())
}

pub(super) fn read_webhooks(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    after: Option<TenantId>,
) -> Option<TenantId> {
    let rows: Vec<_> = book.webhooks_after(after.as_ref()).take(TWIN_ROWS_PER_LOOK).collect();
    for row in &rows {
        compare_subject(comparison, permissions, &row.tenant, None);
    }
    rows.get(TWIN_ROWS_PER_LOOK - 1).map(|row| row.tenant.clone())
}

/// A part ends between two tenants. The position is the first tenant of the next part.
pub(super) fn read_freezes(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    from: Option<TenantId>,
) -> Option<TenantId> {
    let first = from.or_else(|| book.freezes().next().map(|freeze| freeze.scope.tenant.clone()))?;
    let mut previous = None;
    for (count, freeze) in book.freezes_from(&first).enumerate() {
        let scope = &freeze.scope;
        if count >= TWIN_ROWS_PER_LOOK && previous != Some(&scope.tenant) {
            return Some(scope.tenant.clone());
        }
        previous = Some(&scope.tenant);
        comparison
            .compare_setting(Names::from_freeze(scope, &freeze.labels), || permissions.leads(&scope.tenant));
    }
    None
}

pub(super) fn read_people(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    after: Option<EntryKey>,
) -> Option<EntryKey> {
    let after = after.unwrap_or_else(|| record_key(""));
    let (entries, next) = book.entries_after(&after, false, PEOPLE_PER_LOOK, 0);
    for entry in &entries {
        if let Ok(user) = UserId::new(&*entry.key.name)
            && let Ok(record) = v1::PersonRecord::decode(&*entry.value.bytes)
        {
            compare_person(comparison, permissions, &user, &record);
        }
    }
    next
}

pub(super) fn read_amounts(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    after: Option<LineageId>,
) -> Option<LineageId> {
    let rows: Vec<_> = book.amounts_after(after.as_ref(), None).take(TWIN_ROWS_PER_LOOK).collect();
    for row in rows.iter().filter(|row| row.amount.is_some()) {
        comparison
            .compare_setting(Names::from_lineage(&row.subject), || sees_lineage(permissions, &row.subject));
    }
    rows.get(TWIN_ROWS_PER_LOOK - 1).map(|row| LineageId::clone(&row.subject))
}

pub(super) fn read_balances(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    book: &Book,
    from: Option<u32>,
) -> Option<u32> {
    // Only the names are needed, so this filter accepts no balance.
    let compare = |lineage: &LineageId| {
        comparison.compare(Names::from_lineage(lineage), || sees_lineage(permissions, lineage));
        false
    };
    book.find_balances((from.unwrap_or(0), TOP_SLOTS_PER_LOOK), 0, compare).1
}

fn compare_subject(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    tenant: &TenantId,
    user: Option<&UserId>,
) {
    comparison.compare(Names::from_subject(tenant, user), || permissions.sees(tenant, user));
}

fn compare_labels(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    tenant: &TenantId,
    labels: &Labels,
) {
    let names = Names { labels: Some(labels), ..Names::from_subject(tenant, None) };
    comparison.compare(names, || permissions.sees(tenant, None));
}

fn compare_record(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    tenant: &TenantId,
    record: &TenantRecord,
) {
    compare_subject(comparison, permissions, tenant, None);
    for user in record.users.keys() {
        compare_subject(comparison, permissions, tenant, Some(user));
    }
}

fn compare_key(comparison: &mut Comparison, permissions: Permissions<'_>, row: &CredentialRow) {
    let holder = match &row.credential.holder {
        Holder::Tenant { tenant, user } => Names::from_subject(tenant, user.as_ref()),
        _ => Names::default(),
    };
    let names = Names { key: Some(row.id.as_str()), labels: Some(&row.options.labels), ..holder };
    comparison.compare(names, || permissions.sees_key(row));
}

fn compare_person(
    comparison: &mut Comparison,
    permissions: Permissions<'_>,
    user: &UserId,
    record: &v1::PersonRecord,
) {
    comparison.compare(Names { user: Some(user.as_str()), ..Names::default() }, || permissions.sees_all());
    for team in record.facts.iter().flat_map(|facts| &facts.teams) {
        if let Ok(tenant) = TenantId::new(team) {
            compare_subject(comparison, permissions, &tenant, Some(user));
        }
    }
}

fn sees_lineage(permissions: Permissions<'_>, lineage: &LineageId) -> bool {
    match &lineage.tenant {
        Some(tenant) => permissions.sees(tenant, lineage.user.as_ref()),
        None => permissions.sees_all(),
    }
}

//! Builds the advice in an error message when a command names a limit, tier, route or label that does not fit the
//! active plan. The advice lists the valid choices.

use holdfast_client::{Client, Labels};
use holdfast_ledger::ids::RouteName;
use holdfast_ledger::labels::{KEY, LineageId};
use holdfast_ledger::plan::{LabelSource, Level, Limit, Plan, TenantRecord, did_you_mean};

use crate::calls::read_active_plan;
use crate::failure::{Failure, Outcome};

/// Advice for a failed adjustment. If the plan does not have the limit, lists the plan's limits of the same level
/// (global, tenant or user). If the subject does not match the limit's scope, lists the options that the scope needs.
pub async fn advise_on_adjustment(client: &Client, subject: &LineageId) -> Option<String> {
    let plan = read_active_plan(client).await.ok()?;
    if let Some(limit) = plan.limit(&subject.limit) {
        return (!has_exact_scope(limit, subject)).then(|| options(limit));
    }
    let level = subject.owner();
    let has_labels = subject.has_labels();
    let similar_limits =
        limits(&plan, |limit| limit.scope.level == level && limit.labels.is_empty() != has_labels);
    Some(if has_labels {
        format!("Limits of such subjects: {similar_limits}.")
    } else {
        format!("Limits of the {} level: {similar_limits}.", level.as_str())
    })
}

/// Advice for an amount that was refused: the plan's limits, or the options that name a subject of this one.
pub fn advise_on_amount(plan: &Plan, subject: &LineageId) -> Option<String> {
    match plan.limit(&subject.limit) {
        Some(limit) => (!has_exact_scope(limit, subject)).then(|| options(limit)),
        None => Some(format!("Limits of the plan: {}.", limits(plan, |_| true))),
    }
}

/// Whether a subject has exactly the values that a limit is keyed by.
pub fn has_exact_scope(limit: &Limit, subject: &LineageId) -> bool {
    let scope = limit.scope;
    subject.owner() == scope.level
        && subject.tenant.is_some() == (scope.level > Level::Global)
        && subject.built_in().map(|value| value.is_some()) == [scope.route, scope.model, scope.region]
        && subject.each_label().map(|(name, _)| name).eq(&limit.labels)
}

/// The options that name a subject of this limit.
fn options(limit: &Limit) -> String {
    let scope = limit.scope;
    let keys = [
        ("--tenant", scope.level != Level::Global),
        ("--user", scope.level == Level::User),
        ("--route", scope.route),
        ("--model", scope.model),
        ("--region", scope.region),
    ];
    let keys = keys.into_iter().filter(|(_, wanted)| *wanted).map(|(option, _)| option.to_owned());
    let wanted: Vec<String> =
        keys.chain(limit.labels.iter().map(|name| format!("--label {name}=VALUE"))).collect();
    if wanted.is_empty() {
        "This limit is for everybody together: name no tenant.".to_owned()
    } else {
        format!("Name the subject of this limit with {}.", wanted.join(", "))
    }
}

/// Advice for a record that names a tier or limit that the plan does not have. Lists the plan's tiers, or the limits that a
/// record can change. `before` is the record before the change; it may be older than the plan.
pub async fn advise_on_record(
    client: &Client,
    before: &TenantRecord,
    record: &TenantRecord,
) -> Option<String> {
    let plan = read_active_plan(client).await.ok()?;
    let mut choices = Vec::new();
    if record.tier.as_ref().is_some_and(|tier| !plan.tiers.contains_key(tier)) {
        choices.push(format!("Tiers of the plan: {}.", join_names(plan.tiers.keys())));
    }
    let unknown_limits: Vec<_> =
        record.overrides.keys().filter(|limit| plan.limit(limit).is_none()).collect();
    if !unknown_limits.is_empty() {
        let changeable_limits = limits(&plan, |limit| limit.scope.level != Level::Global);
        choices.push(format!("Limits that a record can change: {changeable_limits}."));
    }
    for removed_limit in unknown_limits.into_iter().filter(|limit| before.overrides.contains_key(*limit)) {
        choices.push(format!(
            "The record already names {removed_limit}, which the plan no longer has: remove it with --no-limit {removed_limit}."
        ));
    }
    (!choices.is_empty()).then(|| choices.join("\n"))
}

/// Refuses labels that cannot select any balance, because a read with them would look as if nothing was used.
/// `of_tenant` is true for a read of a tenant, and false for a read of groups. The check is skipped if the caller
/// cannot read the plan.
pub async fn check_labels(client: &Client, labels: &Labels, of_tenant: bool) -> Outcome {
    let plan = if labels.is_empty() { None } else { read_active_plan(client).await.ok() };
    let Some(plan) = plan else { return Ok(()) };
    let problem = labels.iter().find_map(|(name, _)| match plan.source_of(name) {
        None => {
            let hint = did_you_mean(name, plan.labels.keys().map(String::as_str).chain([KEY]));
            Some(format!("the active plan has no label {name}{hint}"))
        }
        Some(LabelSource::Tenant) if of_tenant => {
            Some(format!("the label {name} names a group of tenants; use --global in place of the tenant"))
        }
        Some(LabelSource::Caller | LabelSource::Credential) if !of_tenant => {
            Some(format!("the label {name} stands below a tenant; name the tenant in place of --global"))
        }
        Some(_) => None,
    });
    problem.map_or(Ok(()), |problem| Err(Failure::usage(problem)))
}

/// For a route that the plan does not have: the plan's routes.
pub async fn advise_on_route(client: &Client, route: &RouteName) -> Option<String> {
    let plan = read_active_plan(client).await.ok()?;
    let is_unknown = route.as_str() != RouteName::ALL && plan.routes.iter().all(|known| known.name != *route);
    is_unknown
        .then(|| format!("Routes of the plan: {}.", join_names(plan.routes.iter().map(|known| &known.name))))
}

/// The ids of the limits that fit.
pub fn limits(plan: &Plan, fits: impl Fn(&Limit) -> bool) -> String {
    join_names(plan.limits.iter().filter(|limit| fits(limit)).map(|limit| &limit.id))
}

fn join_names(names: impl Iterator<Item = impl ToString>) -> String {
    let names: Vec<String> = names.map(|name| name.to_string()).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

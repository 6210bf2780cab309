//! Advice after a wrong name: lists the limits and tiers of the plan in force.

use holdfast_client::Client;
use holdfast_ledger::ids::RouteName;
use holdfast_ledger::plan::{Level, Plan, Scope, TenantRecord};
use holdfast_ledger::record::LineageKey;

use super::plan::in_force;

/// Advice for a failed adjustment. If the plan does not have the limit, lists the plan's limits of the same level. If the
/// adjustment does not name the keys of the limit, lists the options that name them.
pub async fn for_adjustment(client: &Client, subject: &LineageKey) -> Option<String> {
    let plan = in_force(client).await.ok()?;
    if let Some(limit) = plan.limit(&subject.limit) {
        return options(limit.scope, subject);
    }
    let level = match (&subject.tenant, &subject.user) {
        (_, Some(_)) => Level::User,
        (Some(_), None) => Level::Tenant,
        (None, None) => Level::Global,
    };
    Some(format!("Limits of the {} level: {}.", level.as_str(), limits(&plan, |found| found == level)))
}

/// The options that name a subject of this scope, unless exactly these were given.
fn options(scope: Scope, subject: &LineageKey) -> Option<String> {
    let keys = [
        ("--tenant", scope.level != Level::Global, subject.tenant.is_some()),
        ("--user", scope.level == Level::User, subject.user.is_some()),
        ("--route", scope.route, subject.route.is_some()),
        ("--model", scope.model, subject.model.is_some()),
        ("--region", scope.region, subject.region.is_some()),
    ];
    if keys.iter().all(|(_, wanted, given)| wanted == given) {
        return None;
    }
    let wanted: Vec<&str> =
        keys.iter().filter(|(_, wanted, _)| *wanted).map(|(option, _, _)| *option).collect();
    Some(match wanted.is_empty() {
        true => "This limit is for everybody together: name no tenant.".to_owned(),
        false => format!("Name the subject of this limit with {}.", wanted.join(", ")),
    })
}

/// Advice for a record that names a tier or limit that the plan does not have. Lists the plan's tiers, or the limits that a
/// record can change. `before` is the record before the change; it may be older than the plan.
pub async fn for_record(client: &Client, before: &TenantRecord, record: &TenantRecord) -> Option<String> {
    let plan = in_force(client).await.ok()?;
    let mut choices = Vec::new();
    if record.tier.as_ref().is_some_and(|tier| !plan.tiers.contains_key(tier)) {
        choices.push(format!("Tiers of the plan: {}.", listed(plan.tiers.keys())));
    }
    let unknown: Vec<_> = record.overrides.keys().filter(|limit| plan.limit(limit).is_none()).collect();
    if !unknown.is_empty() {
        let known = limits(&plan, |level| level != Level::Global);
        choices.push(format!("Limits that a record can change: {known}."));
    }
    for old in unknown.into_iter().filter(|limit| before.overrides.contains_key(*limit)) {
        choices.push(format!(
            "The record already names {old}, which the plan no longer has: remove it with --no-limit {old}."
        ));
    }
    (!choices.is_empty()).then(|| choices.join("\n"))
}

/// For a route that the plan does not have: the plan's routes.
pub async fn for_route(client: &Client, route: &RouteName) -> Option<String> {
    let plan = in_force(client).await.ok()?;
    let is_unknown = plan.routes.iter().all(|known| known.name != *route);
    is_unknown
        .then(|| format!("Routes of the plan: {}.", listed(plan.routes.iter().map(|known| &known.name))))
}

/// The ids of the limits whose level fits.
pub fn limits(plan: &Plan, fits: impl Fn(Level) -> bool) -> String {
    listed(plan.limits.iter().filter(|limit| fits(limit.scope.level)).map(|limit| &limit.id))
}

fn listed(names: impl Iterator<Item = impl ToString>) -> String {
    let names: Vec<String> = names.map(|name| name.to_string()).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

//! Finds the amounts, freezes and matches that miss the requests that they are probably meant for.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::{Policy, list_freeze_scopes};
use holdfast_client::{Amounts, Client, v1};
use holdfast_proto::ErrorReason;
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::figures::Blockage;
use holdfast_proto::json::words::argument;
use holdfast_proto::ledger::Unit;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::ids::{CredentialId, RouteName};
use holdfast_proto::ledger::labels::{KEY, Labels, LineageId};
use holdfast_proto::ledger::plan::{
    LabelSource, Limit, Match, Plan, PlanError, Rollout, TenantRecord, pattern_matches,
};
use holdfast_proto::ledger::record::FreezeScope;
use holdfast_proto::ledger::rules::RULES_VERSION_MAX;
use holdfast_proto::words::Word;

use super::Review;
use super::budgets::amount_text;

/// A warning if the amount of this subject applies to no request, or to none of a gateway.
pub fn warn_of_amount(plan: &Plan, subject: &LineageId) -> Option<String> {
    if let Some(why) = why_no_effect(plan, subject) {
        return Some(format!("the amount has no effect: {why}"));
    }
    let model = subject.model()?;
    let policy = Policy::for_plan(Arc::new(plan.clone()), RULES_VERSION_MAX);
    let counted = find_counted_name(&policy, &subject.into())?;
    Some(format!(
        "the amount has no effect at gateways, which count {:?} as {counted:?}; set it for that name",
        model.as_str()
    ))
}

/// A warning if a tenant has an anchor that no limit follows.
pub fn warn_of_anchor(plan: &Plan, record: &TenantRecord) -> Option<String> {
    (record.anchor.is_some() && !plan.limits.iter().any(Limit::is_anchored))
        .then(|| "the anchor has no effect, because no period in the plan has `starts_on: anchor`".to_owned())
}

/// After a change of tier: a warning for each limit of the tiers on which the tenant keeps an amount of its own.
pub async fn warn_of_tier(client: &Client, plan: &Plan, tenant: &str, record: &TenantRecord) -> Vec<String> {
    let of_tiers = BTreeSet::from_iter(plan.tiers.values().flat_map(|amounts| amounts.keys()));
    let mut warnings = Vec::new();
    for limit in of_tiers {
        let subject = v1::LimitSubject {
            limit: limit.to_string(),
            tenant: Some(tenant.to_owned()),
            ..Default::default()
        };
        // The amount of the whole tenant sorts first, so one page is enough.
        let amounts = client.amounts_page(&subject, "").await.unwrap_or_default().amounts;
        let tenant = argument(tenant);
        let command = if amounts.iter().any(|amount| amount.subject.as_ref() == Some(&subject)) {
            format!("`holdfast limit unset {limit} --tenant {tenant}`")
        } else if record.overrides.contains_key(limit) {
            format!("`holdfast tenant set {tenant} --no-limit {limit}`")
        } else {
            continue;
        };
        warnings.push(format!(
            "the tenant keeps its own amount of {limit} instead of the tier's; {command} removes it"
        ));
    }
    warnings
}

/// A warning if a freeze may miss its requests: in a dry run, or because its model, region or key is not known.
pub async fn warn_of_freeze(
    client: &Client,
    plan: &Plan,
    scope: &FreezeScope,
    labels: &Labels,
) -> Option<String> {
    let warnings = [
        warn_of_dry_runs(plan, scope),
        warn_of_frozen_model(plan, scope),
        warn_of_frozen_region(plan, scope),
        warn_of_frozen_key(client, labels).await,
    ];
    warnings.into_iter().flatten().reduce(|first, second| format!("{first}. Also, {second}"))
}

/// A warning if a freeze or a close covers a route that is not enforced for everybody.
pub fn warn_of_dry_runs(plan: &Plan, scope: &FreezeScope) -> Option<String> {
    let covered =
        plan.routes.iter().filter(|route| scope.only_route().is_none_or(|only| *only == route.name));
    let names: Vec<&str> =
        covered.filter(|route| route.rollout != Rollout::Enforce).map(|route| route.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "a dry run refuses nothing, so requests with a valid key may still pass on {}",
            names.join(", ")
        )
    })
}

async fn warn_of_frozen_key(client: &Client, labels: &Labels) -> Option<String> {
    let id = labels.get(KEY)?;
    let is_unknown = client.credential(id).await.err()?.reason() == Some(ErrorReason::NotFound);
    is_unknown.then(|| format!("no key has the id {id:?}; check its spelling"))
}

/// A warning if a key that has just been made does not work.
pub async fn warn_of_stopped_key(client: &Client, plan: Option<&Plan>, id: &CredentialId) -> Option<String> {
    let key = match client.credential(id.as_str()).await {
        Ok(key) => key,
        Err(error) => return Some(format!("it is not known whether a freeze stops this key: {error}")),
    };
    if !key.stopped.is_empty() {
        return Some(format!("this key does not work: {}", key.stopped));
    }
    let Some(freeze) = &key.freeze else {
        let why =
            find_missing_label(client, plan?, &key).await.or(find_empty_budget(client, plan?, &key).await)?;
        return Some(format!("requests with this key are refused, because {why}"));
    };
    let why = match freeze.kind() {
        v1::FreezeKind::Close => "its tenant is closed",
        v1::FreezeKind::Person => "its user is frozen or removed",
        v1::FreezeKind::Unspecified => "a freeze stops it",
    };
    let place = if freeze.route == RouteName::ALL {
        String::new()
    } else {
        format!(" on the route {:?}", freeze.route)
    };
    Some(format!("requests with this key are refused{place}, because {why}"))
}

/// Names a label that the plan requires, and that a key or its tenant lacks.
async fn find_missing_label(client: &Client, plan: &Plan, key: &v1::CredentialEntry) -> Option<String> {
    let tenant = key.tenant.as_deref()?;
    let mut labels = key.labels.clone();
    let tenants = client.tenant_labels_page(Some(tenant), "").await.ok()?.tenants;
    labels.extend(tenants.into_iter().flat_map(|entry| entry.labels));
    let required = plan.labels.iter().filter(|(_, label)| label.required);
    let mut missing = required.filter(|(name, _)| labels.iter().all(|label| label.name != **name));
    missing.find_map(|(name, label)| match label.source {
        LabelSource::Credential => {
            Some(format!("it lacks the label {name}; `holdfast key rotate` adds it with --with {name}=VALUE"))
        }
        LabelSource::Tenant => Some(format!("its tenant lacks the label {name}")),
        LabelSource::Caller => None,
    })
}

/// Names a budget that counts all requests of a key, and has nothing left.
async fn find_empty_budget(client: &Client, plan: &Plan, key: &v1::CredentialEntry) -> Option<String> {
    if plan.routes.iter().any(|route| route.rollout == Rollout::Shadow) {
        return None;
    }
    let labels =
        decode_labels("labels", &key.labels).ok()?.joined(&Labels::new([(KEY, key.id.as_str())]).ok()?);
    let quota = client.quota_with(key.tenant.as_deref()?, key.user.as_deref(), &labels).await.ok()?;
    let mut empty = quota
        .lines
        .iter()
        .filter(|row| matches!(Blockage::find(row), Some(Blockage::Spent | Blockage::Debt)));
    empty.find_map(|row| {
        let limit = plan.limits.iter().find(|limit| limit.id.as_str() == row.limit_id)?;
        let is_split = limit.scope.route || limit.scope.model || limit.scope.region;
        (row.epoch_start_ms.is_some() && !is_split && limit.matches == Match::default())
            .then(|| format!("nothing is left of {}", limit.id))
    })
}

/// A warning if the running period of a budget has less than the amount that has just been set. `after` is its balance.
pub fn warn_of_period(plan: &Plan, after: &v1::QuotaLine) -> Option<String> {
    let (limit, amount) = after.limit.zip(after.amount).filter(|(limit, amount)| limit < amount)?;
    let unit = Unit::of_number(after.unit)?;
    let [limit, amount] = [limit, amount].map(|amount| amount_text(plan, unit, amount));
    Some(format!("this period has only {limit} instead of {amount}, because adjustments have taken from it"))
}

/// A warning if models are still frozen for the same callers after an unfreeze. One of them may be a name
/// of the unfrozen model, such as an alias that only the gateways know, or its listed name in an earlier plan.
pub async fn warn_after_unfreeze(client: &Client, lifted: &FreezeScope, labels: &Labels) -> Option<String> {
    let Ok(quota) =
        client.quota_with(lifted.tenant.as_str(), lifted.user.as_ref().map(UserId::as_str), labels).await
    else {
        return Some(
            "the remaining freezes could not be read, so a model may still have a freeze on this route"
                .to_owned(),
        );
    };
    let scopes = quota.freezes.into_iter().filter_map(|freeze| freeze.scope);
    let on_route = scopes.filter(|scope| scope.route == lifted.route.as_str());
    let names: BTreeSet<String> = on_route.filter_map(|scope| Some(format!("{:?}", scope.model?))).collect();
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "these models still have a freeze on this route: {}. A freeze holds for all names of its model",
        Vec::from_iter(names).join(", ")
    ))
}

fn warn_of_frozen_region(plan: &Plan, scope: &FreezeScope) -> Option<String> {
    let region = scope.region.as_ref()?.as_str();
    let of_routes = plan.routes.iter().flat_map(|route| &route.matches.region);
    let of_limits = plan.limits.iter().flat_map(|limit| &limit.matches.region);
    of_routes.chain(of_limits).all(|known| known != region).then(|| {
        format!("the plan does not name the region {region:?}; check that the gateways' `region` has exactly this spelling")
    })
}

fn warn_of_frozen_model(plan: &Plan, scope: &FreezeScope) -> Option<String> {
    let model = scope.model.as_ref()?.as_str();
    let is_listed = plan.prices.as_ref().is_some_and(|prices| prices.models.contains_key(model));
    let has_listed_name = list_freeze_scopes(Some(plan), scope).len() > 1;
    (!is_listed && !has_listed_name).then(|| {
        format!("the plan's prices do not list {model:?}, so the freeze stops no other spelling; check how callers write it")
    })
}

/// Why no request can get the amount of a subject under this plan.
pub fn why_no_effect(plan: &Plan, subject: &LineageId) -> Option<String> {
    let Some(limit) = plan.limit(&subject.limit) else {
        return Some("the plan has no such limit".to_owned());
    };
    let [route, model, region] = subject.built_in().map(|value| value.is_some());
    // A subject may name fewer values than the limit's scope has, but no value outside that scope.
    let is_outside_scope = subject.owner() > limit.scope.level
        || (route && !limit.scope.route)
        || (model && !limit.scope.model)
        || (region && !limit.scope.region)
        || subject.each_label().any(|(name, _)| !limit.labels.iter().any(|scope_label| scope_label == name));
    if is_outside_scope {
        return Some(format!("the limit is keyed by {}", limit.scope_text()));
    }
    if subject.route().is_some_and(|route| plan.route(&route).is_none()) {
        return Some("the plan has no such route".to_owned());
    }
    let is_matched = |patterns: &[String], value: &str| {
        patterns.is_empty() || patterns.iter().any(|pattern| pattern_matches(pattern, value))
    };
    if subject.tenant.as_ref().is_some_and(|tenant| !is_matched(&limit.audience.tenant, tenant.as_str())) {
        return Some("the limit matches other tenants".to_owned());
    }
    if subject.model().is_some_and(|model| !is_matched(&limit.matches.model, model.as_str())) {
        return Some("the limit matches other models".to_owned());
    }
    subject.each_label().find_map(|(name, value)| {
        if limit.audience.labels.get(name).is_some_and(|patterns| !is_matched(patterns, value)) {
            return Some(format!("the limit matches other values of {name}"));
        }
        // Skip labels of tenants: a tenant keeps its value even after a later plan removes it from the allowed values.
        let label = plan.labels.get(name).filter(|label| label.source != LabelSource::Tenant)?;
        let is_allowed = label.values.is_empty() || label.values.contains(value);
        (!is_allowed).then(|| format!("the plan does not allow this value of {name}"))
    })
}

/// The name under which gateways count the subject's model. `None` if that is the subject's own spelling.
pub fn find_counted_name(policy: &Policy, subject: &v1::LimitSubject) -> Option<String> {
    // Only a request can be renamed, so build one. Placeholders fill the fields that the subject lacks.
    let mut request = Request {
        tenant: subject.tenant.as_deref().unwrap_or("any").parse().ok()?,
        user: subject.user().parse().ok(),
        route: subject.route.as_deref().unwrap_or("chat.generate").parse().ok()?,
        model: Some(subject.model().parse().ok()?),
        region: subject.region().parse().ok(),
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE,
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    policy.rename_model(&mut request).ok()?;
    request.model.map(|name| name.to_string()).filter(|name| name != subject.model())
}

impl Review {
    /// Models in the `match` of a limit or a route that the prices list in another case.
    pub(super) fn check_model_spellings(&self) -> Vec<PlanError> {
        let keys = ["match", "model"];
        let mut warnings = Vec::new();
        for limit in self.plan.limits.iter().filter(|limit| !limit.is_upstream_limit()) {
            let problem = self.find_misspelled_model(&limit.matches);
            warnings.extend(problem.map(|problem| self.make_limit_error(limit, &keys, problem)));
        }
        for (at, route) in self.plan.routes.iter().enumerate() {
            let problem = self.find_misspelled_model(&route.matches);
            warnings.extend(problem.map(|problem| self.make_route_error(at, &keys, problem)));
        }
        warnings
    }

    fn find_misspelled_model(&self, matches: &Match) -> Option<String> {
        let models = &self.plan.prices.as_ref()?.models;
        let is_matched = |name: &str| matches.model.iter().any(|pattern| pattern_matches(pattern, name));
        matches.model.iter().find_map(|pattern| {
            if models.keys().any(|name| pattern_matches(pattern, name)) {
                return None;
            }
            let lower = pattern.to_ascii_lowercase();
            let listed = models
                .keys()
                .find(|name| pattern_matches(&lower, &name.to_ascii_lowercase()) && !is_matched(name))?;
            Some(format!(
                "{pattern:?} misses the model {listed:?}, because the case differs; write it as the prices do"
            ))
        })
    }
}

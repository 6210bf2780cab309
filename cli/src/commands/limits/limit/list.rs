//! `holdfast limit list`: lists the amounts that commands have set for single subjects, such as a tenant or a key. It
//! marks those that have no effect under the active plan.

use std::iter::once_with;

use holdfast_client::v1;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::plan::{LabelSource, Override, Plan, pattern_matches};
use holdfast_proto::json;
use serde_json::{Map, Value};

use super::read_entry;
use crate::calls::{self, read_plan_if_allowed};
use crate::failure::Outcome;
use crate::listing::Listing;
use crate::output::{document, progress};
use crate::settings::Settings;
use crate::show::{Money, instant, override_text, owner_text};

/// Lists the amounts whose subjects have all values of the filter.
pub async fn run(settings: &Settings, filter: &v1::LimitSubject) -> Outcome {
    let client = calls::client(settings)?;
    let plan = read_plan_if_allowed(&client).await?;
    let unknown_limit =
        plan.as_ref().zip(filter.limit.parse().ok()).filter(|(plan, limit)| plan.limit(limit).is_none());
    let unknown_limit =
        unknown_limit.map(|(plan, limit)| format!("; {}", plan.no_limit(&limit))).unwrap_or_default();
    let money = Money::new(plan);
    let mut list = Listing::new(settings.output, "amounts", ["limit", "for", "amount", "set", "by", "note"]);
    let mut after = String::new();
    let bar = progress("amounts found");
    loop {
        let page = client.amounts_page(filter, &after).await;
        let page = page.map_err(|error| calls::failure("limit list", error))?;
        bar.inc(page.amounts.len() as u64);
        for entry in &page.amounts {
            let (Some((subject, amount)), Some(wire)) = (read_entry(entry), &entry.subject) else { continue };
            let no_effect = money.plan().and_then(|plan| why_no_effect(plan, &subject));
            let row = || {
                [
                    wire.limit.clone(),
                    owner_text(wire),
                    override_text(&wire.limit, amount, &money),
                    instant(entry.set_at_ms),
                    entry.actor.clone(),
                    no_effect.as_ref().map(|why| format!("no effect: {why}")).unwrap_or_default(),
                ]
            };
            list.add(|| document(entry, amount, no_effect.as_deref()), once_with(row));
        }
        after = page.next;
        if !bar.suspend(|| list.end_page())? || after.is_empty() {
            bar.finish_and_clear();
            let about = document! { revision: page.revision };
            return list.end(about, &format!("no amounts found{unknown_limit}\n"), "");
        }
    }
}

fn document(entry: &v1::AmountEntry, amount: Override, no_effect: Option<&str>) -> Map<String, Value> {
    document! {
        ..entry.subject.as_ref().map(json::SubjectNames::of),
        ..json::LimitAmount::of(amount),
        generation: entry.generation, set_at: instant(entry.set_at_ms), actor: entry.actor, no_effect,
    }
}

/// Why no request can get the amount of a subject under this plan.
pub(super) fn why_no_effect(plan: &Plan, subject: &LineageId) -> Option<String> {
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

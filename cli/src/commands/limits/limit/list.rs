//! `holdfast limit list`: lists the amounts that commands have set for single subjects, such as a tenant or a key. It
//! marks those that have no effect under the active plan.

use std::iter::once_with;

use holdfast_client::v1;
use holdfast_ledger::plan::Override;
use holdfast_proto::json;
use holdfast_review::effects::why_no_effect;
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

//! The check of `holdfast doctor` for imported prices that are older than those in this program.

use std::collections::BTreeSet;

use holdfast_ledger::plan::Plan;

use super::Observations;
use super::findings::Findings;
use super::findings::Level::{Unchecked, Warning};
use super::names::format_first_names;
use crate::calls;
use crate::commands::labels::if_there;
use crate::commands::limits::plan::first;
use crate::failure::Outcome;
use crate::prices::marks::{Origin, read_import_date, read_marks};
use crate::settings::Settings;

/// The models for which this program knows a newer price than the active plan. Needs no quorum.
pub async fn find_old_prices(settings: &Settings) -> Outcome<BTreeSet<String>> {
    let client = calls::client(settings)?.with_stale_reads();
    let active = if_there(client.plan(None).await).map_err(|error| calls::failure("doctor", error))?;
    Ok(active.and_then(|active| compare(&active.document, client.ledger_ms())).unwrap_or_default())
}

fn compare(document: &str, now_ms: u64) -> Option<BTreeSet<String>> {
    if read_import_date(document)? >= read_import_date(first::PLAN)? {
        return None;
    }
    let (plan, own) = Plan::parse(document).ok().zip(Plan::parse(first::PLAN).ok())?;
    let active = plan.prices.filter(|_| plan.currency == own.currency)?.at(now_ms);
    let marks = read_marks(document);
    let mut newer = own.prices?.at(now_ms).models;
    newer.retain(|key, price| {
        let is_imported = marks.get(key) != Some(&Origin::Own);
        is_imported
            && active
                .models
                .get(key)
                .is_some_and(|old| old.classes() != price.classes() || old.later.len() < price.later.len())
    });
    Some(newer.into_keys().collect())
}

pub fn check(observed: &Observations, findings: &mut Findings) {
    match &observed.old_prices {
        Err(failure) => findings.add(Unchecked, &failure.problem, "See the check `quorum`."),
        Ok(models) if models.is_empty() => {}
        Ok(models) => findings.add(
            Warning,
            format!(
                "The plan's imported prices are older than those in this program, and differ for {}.",
                format_first_names(models)
            ),
            "Run `holdfast prices update`, with the options of your last import.",
        ),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_older_imported_prices_are_named() {
        let plan = |date: &str| {
            format!(
                "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{{ name: all }}]\nlimits: {{}}\nprices:\n  models:\n    \
                 # From the price list of LiteLLM, read on {date}.\n    gpt-5: {{ input: 0, output: 0 }}\n    \
                 gpt-5-mini: {{ input: 0, output: 0 }} # own price\n"
            )
        };
        assert_eq!(compare(&plan("2027-01-01"), 0).unwrap(), ["gpt-5".to_owned()].into());
        assert_eq!(compare(&plan("2099-01-01"), 0), None);
        assert_eq!(compare(first::PLAN, 0), None);
    }
}

//! Finds the earlier publishes that a new plan undoes, usually because it was made from an old copy.
//!
//! Only the content counts. A marker in the copy would break scripts that compare `plan get` with their file, and most
//! files would not have it. The publisher's name does not count either: people share the admin's key, and one person
//! may use both the console and a file.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::v1;
use holdfast_proto::json::instant;
use holdfast_proto::ledger::plan::Change;

use super::NAMED_MAX;

/// An earlier publish.
pub(super) struct Publication {
    pub(super) head: v1::PlanHead,
    /// The changes from the active plan to the plan that this publish has replaced.
    pub(super) way_back: Vec<Change>,
}

fn collect_values(changes: &[Change]) -> BTreeSet<(&str, Option<&str>)> {
    changes.iter().map(|change| (change.path.as_str(), change.after.as_deref())).collect()
}

/// A warning for each publish that loses a value by `changes`. `history` has the newest publish first.
pub(super) fn describe_undone(changes: &[Change], history: &[Publication]) -> Vec<String> {
    let wanted = collect_values(changes);
    // For each path, the index of the publish that has set the active value.
    let mut authors = BTreeMap::new();
    let mut undone: BTreeMap<usize, BTreeSet<&str>> = BTreeMap::new();
    let mut later = BTreeSet::new();
    for (at, publication) in history.iter().enumerate() {
        let way_back = collect_values(&publication.way_back);
        let mut replaced_count = 0;
        let mut restored = Vec::new();
        for value in way_back.difference(&later) {
            let author = *authors.entry(value.0).or_insert(at);
            replaced_count += 1;
            if wanted.contains(value) {
                restored.push((author, value.0));
            }
        }
        // An old copy lacks all of a publish, except where its own edits overlap. A plan that keeps most of it was made later.
        if 2 * restored.len() >= replaced_count {
            for (author, path) in restored {
                undone.entry(author).or_default().insert(path);
            }
        }
        later = way_back;
    }
    let mut warnings =
        Vec::from_iter(undone.iter().take(NAMED_MAX).map(|(at, paths)| describe(&history[*at].head, paths)));
    if undone.len() > NAMED_MAX {
        warnings.push(format!("undoes changes of {} generations in all", undone.len()));
    }
    warnings
}

fn describe(head: &v1::PlanHead, paths: &BTreeSet<&str>) -> String {
    let mut named = Vec::from_iter(paths.iter().copied().take(NAMED_MAX)).join(", ");
    if paths.len() > NAMED_MAX {
        named += &format!(" and {} more", paths.len() - NAMED_MAX);
    }
    let generation = head.generation;
    format!(
        "undoes what {} published in generation {generation} at {}: {named}. If you want to keep that, copy it from \
         `holdfast plan get --generation {generation}`",
        head.actor,
        instant(head.published_at_ms)
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::ledger::plan::Plan;

    use super::*;

    /// Each digit is the amount of one of the limits `l0`, `l1` and so on. With 0, the plan lacks that limit.
    fn plan(amounts: &str) -> Plan {
        let mut text = "schema: admissionBudget.v1\nroutes: [{ name: all }]\nlimits:\n".to_owned();
        for (at, amount) in amounts.chars().enumerate().filter(|(_, amount)| *amount != '0') {
            text += &format!("  l{at}: {{ scope: tenant, unit: slots, concurrency: {amount} }}\n");
        }
        Plan::parse(&text).unwrap()
    }

    #[test]
    fn a_plan_that_lacks_a_publish_is_told_from_an_edit_of_the_active_plan() {
        for (published, next, expected) in [
            (&["111", "211"][..], "113", &[(2, "limits.l0.amount")][..]),
            (&["111", "211"], "213", &[]),
            (&["111", "211"], "311", &[]),
            (&["111", "211"], "211", &[]),
            (&["011", "111"], "013", &[(2, "limits.l0")]),
            (&["111", "011"], "113", &[(2, "limits.l0")]),
            (&["111", "211", "311"], "113", &[(3, "limits.l0.amount")]),
            (&["111", "211", "221"], "113", &[(3, "limits.l1.amount"), (2, "limits.l0.amount")]),
            (&["111", "211", "222"], "122", &[(2, "limits.l0.amount")]),
            (&["111", "211", "111"], "113", &[]),
            (&["111", "222"], "122", &[]),
        ] {
            let active = plan(published.last().unwrap());
            let publication = |at: usize| Publication {
                head: v1::PlanHead { generation: at as u64 + 1, ..Default::default() },
                way_back: active.diff(&plan(published[at - 1])),
            };
            let history = Vec::from_iter((1..published.len()).rev().map(publication));
            let warnings = describe_undone(&active.diff(&plan(next)), &history);
            assert_eq!(warnings.len(), expected.len(), "{published:?} {next}: {warnings:?}");
            for (warning, (generation, path)) in warnings.iter().zip(expected) {
                assert!(warning.contains(&format!("in generation {generation} ")), "{warning}");
                assert!(warning.contains(&format!(": {path}. ")), "{warning}");
            }
        }
    }
}

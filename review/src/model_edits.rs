//! Warns of an edit that may change the name under which a model is counted. That name depends on the models that limits and
//! routes match, and on the entries of the prices. A budget with `+model` keeps its balances under it.

use std::collections::BTreeSet;

use holdfast_proto::ledger::plan::{Limit, Plan, PlanError};

use super::{Review, format_first_names};

/// One model or pattern in the `match` of a limit or a route, or in the prices.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MatchedModel<'a> {
    model: &'a str,
    section: &'static str,
    owner: &'a str,
}

fn list_matched_models(plan: &Plan) -> BTreeSet<MatchedModel<'_>> {
    let limits = plan.limits.iter().map(|limit| ("limits", limit.id.as_str(), &limit.matches));
    let routes = plan.routes.iter().map(|route| ("routes", route.name.as_str(), &route.matches));
    let mut all = BTreeSet::new();
    for (section, owner, matches) in limits.chain(routes) {
        all.extend(matches.model.iter().map(|model| MatchedModel { model, section, owner }));
    }
    let priced = plan.prices.iter().flat_map(|book| book.models.keys());
    all.extend(priced.map(|model| MatchedModel { model, section: "prices", owner: "" }));
    all
}

fn is_budget_per_model(limit: &Limit) -> bool {
    limit.scope.model && limit.shape.calendar().is_some()
}

impl Review {
    /// A warning for each budget with `+model`, if a `match` or the prices have other models than in the plan `before`. A budget that is new has
    /// no balance to lose.
    pub(super) fn check_counted_names(&self, before: &Plan) -> Vec<PlanError> {
        let old = list_matched_models(before);
        let new = list_matched_models(&self.plan);
        let mut edited: Vec<&str> = old.symmetric_difference(&new).map(|matched| matched.model).collect();
        edited.dedup();
        if edited.is_empty() {
            return Vec::new();
        }
        let problem = format!(
            "has a balance for each model, and this edit adds or removes {} in a `match` or in the prices. A model may then be counted \
             under another of its names: its balance starts again from zero, and amounts that were set stay with the old name. After the next requests, \
             check the names in `holdfast quota`, and set the amounts of `holdfast limit list` again for each new name",
            format_first_names(&edited)
        );
        let budgets = self.plan.limits.iter().filter(|limit| {
            is_budget_per_model(limit) && before.limit(&limit.id).is_some_and(is_budget_per_model)
        });
        budgets.map(|limit| self.make_limit_error(limit, &["scope"], problem.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: all }
limits:
  each: { scope: tenant+model, unit: tokens, period: { limit: 900, every: month } }
  slots: { scope: tenant, unit: slots, concurrency: 9, match: { model: [big, tiny] } }
";

    fn warn(before: &str, after: &str) -> Vec<PlanError> {
        Review::of(after).unwrap().list_edit_warnings(&Plan::parse(before).unwrap())
    }

    #[test]
    fn a_model_that_enters_or_leaves_a_match_is_named() {
        for edited in [
            format!("{PLAN}currency: USD\nprices: {{ models: {{ smart: {{ input: 1, output: 1 }} }} }}\n"),
            PLAN.replace("[big, tiny]", "[big, tiny, smart]"),
            PLAN.replace("routes:\n", "routes:\n  - { name: own, match: { model: smart } }\n"),
            format!(
                "{PLAN}  more: {{ scope: tenant, unit: slots, concurrency: 1, match: {{ model: smart }} }}\n"
            ),
        ] {
            for warnings in [warn(PLAN, &edited), warn(&edited, PLAN)] {
                assert_eq!(warnings.len(), 1, "{edited}");
                assert_eq!(warnings[0].path, "limits.each.scope");
                assert!(warnings[0].problem.contains("removes \"smart\" in"), "{}", warnings[0].problem);
            }
        }
    }

    #[test]
    fn other_edits_and_plans_without_such_a_balance_get_no_warning() {
        for edited in [PLAN.replace("900", "800"), PLAN.replace("[big, tiny]", "[tiny, big]")] {
            assert!(warn(PLAN, &edited).is_empty(), "{edited}");
        }
        let per_tenant = PLAN.replace("tenant+model", "tenant");
        let rate = PLAN.replace("period: { limit: 900, every: month }", "bucket: { amount: 900 }");
        for (before, after) in [(&*per_tenant, &*per_tenant), (&*rate, &*rate), (&*per_tenant, PLAN)] {
            assert!(warn(before, &after.replace("tiny", "smart")).is_empty(), "{after}");
        }
    }
}

//! Counts the decisions of the shadow lane by route, and compares the counts with the ledger's.

use std::collections::BTreeMap;

use holdfast_ledger::Book;
use holdfast_ledger::shadow::ShadowDecision;

use super::Tally;
use crate::found::Kind;
use crate::lanes::Rollout;
use crate::plans::ROUTES;

/// Decisions: admitted by tier, refused by limit, and undecided.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decisions {
    admitted: [u64; 3],
    refused: BTreeMap<String, u64>,
    undecided: u64,
}

impl Tally {
    pub(super) fn count_shadow(&mut self, route: &str, decision: &ShadowDecision) {
        let Some(route) = ROUTES.iter().find(|name| **name == route) else { return };
        let counts = self.shadows.entry(route).or_default();
        match decision {
            ShadowDecision::Admitted { tier } => counts.admitted[*tier as usize] += 1,
            ShadowDecision::Rejected(rejection) => {
                *counts.refused.entry(rejection.limit.as_str().to_owned()).or_default() += 1;
            }
            ShadowDecision::Undecided(_) => counts.undecided += 1,
        }
    }

    /// Removes the counts of routes that are now fully enforced, since these have no shadow lane.
    pub(super) fn forget_shadows(&mut self) {
        let Some(plan) = &self.plan else { return };
        self.shadows
            .retain(|name, _| plan.route(name).is_some_and(|route| route.rollout != Rollout::Everybody));
    }

    pub(super) fn compare_shadows(&mut self, book: &Book) {
        let shown: BTreeMap<&str, Decisions> = book
            .shadow_counts()
            .map(|counts| {
                let refused =
                    counts.rejected.iter().map(|(limit, count)| (limit.as_str().to_owned(), *count));
                let decisions = Decisions {
                    admitted: counts.admitted,
                    refused: refused.collect(),
                    undecided: counts.undecided,
                };
                (counts.route.as_str(), decisions)
            })
            .collect();
        if shown != self.shadows {
            let detail = format!("the shadow lane shows {shown:?}, expected {:?}", self.shadows);
            self.report_violation(Kind::Conservation, || detail);
        }
    }
}

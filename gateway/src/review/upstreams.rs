//! Checks the limits in a plan that describe a provider's own rate limits. It warns if two such limits apply to the
//! same request, but count its tokens differently.

use holdfast_proto::ledger::plan::{Limit, PlanError, pattern_matches};
use holdfast_proto::ledger::unit::Unit;

use super::Review;

impl Review {
    /// A reservation has one amount of tokens, so two limits on one attempt cannot weigh them differently.
    pub(super) fn check_token_weights(&self, limit: &Limit) -> Option<PlanError> {
        if limit.unit != Unit::Tokens {
            return None;
        }
        let settings = self.extension.limits.get(&limit.id)?;
        let (other, _) = self.extension.limits.range(..limit.id.clone()).find(|(id, other_settings)| {
            let counts_same_models = |other: &Limit| {
                other.is_upstream_limit()
                    && other.unit == Unit::Tokens
                    && overlap(&other.matches.model, &limit.matches.model)
            };
            other_settings.counts != settings.counts
                && overlap(&other_settings.upstreams, &settings.upstreams)
                && self.plan.limit(id).is_some_and(counts_same_models)
        })?;
        let problem = format!(
            "counts tokens differently from {other}, so both get the larger amount. Give them the same `counts`"
        );
        Some(self.make_limit_error(limit, &[], problem))
    }
}

/// Whether some name fits both lists of patterns. An empty list fits all names.
fn overlap(one: &[String], other: &[String]) -> bool {
    let covers = |wide: &str, narrow: &str| pattern_matches(wide, narrow.trim_end_matches('*'));
    one.is_empty()
        || other.is_empty()
        || one.iter().any(|a| other.iter().any(|b| covers(a, b) || covers(b, a)))
}

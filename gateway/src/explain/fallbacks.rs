//! Warns if a request would go to a fallback before its own model. The limits and freezes of that model then do not stop it.
//! This is no part of the decision, because it differs between paths and gateways, and may end within seconds.

use holdfast_proto::ledger::command::Request;

use super::Trial;
use super::forwarded::{Forwarding, Site, order_candidates};
use crate::config::PathRule;

impl Trial<'_> {
    pub(super) fn check_fallbacks(&self, site: &Site<'_>, request: &Request) -> Option<String> {
        let request = &site.add_region(request);
        let name = request.model.as_ref()?.as_str();
        let fallbacks = site.config.fallbacks.get(name)?;
        site.list_paths(request).find_map(|rule| {
            let fallback = self.find_early_fallback(site, request, fallbacks, &rule)?;
            Some(format!(
                "the model {name:?} is failing or overloaded at this gateway. For now, requests such as those to {} may go first \
                 to the fallback {fallback:?}. Limits and freezes that are only for {name:?} do not apply there. Ask about the \
                 fallback too",
                rule.path
            ))
        })
    }

    /// The fallback that the request reaches without an attempt, even if the ledger refuses each model before it.
    fn find_early_fallback(
        &self,
        site: &Site<'_>,
        request: &Request,
        fallbacks: &[String],
        rule: &PathRule,
    ) -> Option<String> {
        let Forwarding::Candidates(mut all) =
            self.find_on_path(site, request, 0, request.model.as_ref()?, rule)
        else {
            return None;
        };
        for (fallback, rank) in fallbacks.iter().filter_map(|name| name.parse().ok()).zip(1..) {
            if let Forwarding::Candidates(more) = self.find_on_path(site, request, rank, &fallback, rule) {
                all.extend(more);
            }
        }
        let mut candidates = order_candidates(all, request, rule);
        loop {
            let next = candidates.choose_next()?.clone();
            if let Some(fallback) = next.group.fallback() {
                return Some(fallback.to_owned());
            }
            let is_frozen = site.admission.is_model_frozen(request, next.model());
            candidates.skip_refused(&next.group, is_frozen);
        }
    }
}

//! Warns if a request would go to a fallback before its own model. The limits and freezes of that model then do not stop it.
//! This is no part of the decision, because it differs between paths and gateways, and may end within seconds.

use holdfast_proto::ledger::command::Request;

use super::prediction::{Forwarding, Trial, is_resting};
use crate::config::PathRule;

impl Trial<'_> {
    pub(super) fn check_fallbacks(&self, request: &Request) -> Option<String> {
        let request = &self.add_region(request);
        let name = request.model.as_ref()?.as_str();
        let fallbacks = self.call.api.config.fallbacks.get(name)?;
        self.list_paths(request).filter(|rule| self.is_postponed(request, name, rule)).find_map(|rule| {
            let fallback = fallbacks.iter().find(|fallback| self.has_working_upstream(request, fallback, &rule))?;
            Some(format!(
                "the model {name:?} is failing or overloaded at this gateway. For now, requests such as those to {} may go first \
                 to the fallback {fallback:?}, and only its limits and freezes apply there. Ask about that model too",
                rule.path
            ))
        })
    }

    /// Whether only resting candidates of this name may be left, once the ledger has refused its other models.
    fn is_postponed(&self, request: &Request, name: &str, rule: &PathRule) -> bool {
        let Forwarding::Candidates(candidates) = self.find_on_path(request, name, rule) else {
            return false;
        };
        let (resting, working): (Vec<_>, Vec<_>) =
            candidates.ordered.iter().partition(|(upstream, _)| is_resting(upstream, request, name, rule));
        let admission = &self.call.api.admission;
        let are_frozen = working.iter().all(|(upstream, _)| {
            admission.is_model_frozen(request, &self.labels, upstream.config.model_for(name))
        });
        resting
            .iter()
            .filter(|(_, names)| working.iter().all(|(_, other)| other != names))
            .any(|(_, names)| are_frozen || Some(names) == candidates.preferred.as_ref())
    }

    fn has_working_upstream(&self, request: &Request, name: &str, rule: &PathRule) -> bool {
        let Forwarding::Candidates(candidates) = self.find_on_path(request, name, rule) else {
            return false;
        };
        candidates.ordered.iter().any(|(upstream, _)| !is_resting(upstream, request, name, rule))
    }
}

//! Makes an admitted request cheaper, for example with another model, when a budget is nearly used up. The ledger
//! reports the budget's quota tier, and the plan says what to change in each tier.

use std::sync::Arc;

use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{Rewrite, Route};

use super::RoutedRequest;
use super::models::is_frozen;
use super::reserve::{AdmittedRequest, GroupRequest};
use super::shorten::takes_bound;
use crate::answer::ErrorAnswer;
use crate::llm::degrade;
use crate::upstream::Upstream;
use crate::upstream::candidates::{Candidate, Group};

impl RoutedRequest {
    /// Applies the changes for the tier of an admitted request. If they name a cheaper model, its candidates replace
    /// the group's. Returns whether the request has changed.
    pub(crate) fn degrade(
        &mut self,
        hold: &mut AdmittedRequest,
        route: Option<&Route>,
    ) -> Result<bool, ErrorAnswer> {
        let GroupRequest { group, parsed, .. } = &mut hold.own;
        let rewrite = route.and_then(|route| route.degrade.at(hold.grant.tier()));
        let Some((rewrite, body)) = rewrite.zip(parsed.body.as_mut()) else { return Ok(false) };
        let max_tokens = rewrite.max_tokens.filter(|_| takes_bound(self.incoming.head.uri.path()));
        let before = body.clone();
        degrade(
            parsed.form,
            body,
            &Rewrite { models: Vec::new(), max_tokens, without: rewrite.without.clone() },
        )?;
        if let Some((cheaper, upstreams)) = self.find_cheaper(group, rewrite) {
            body.set("model", &cheaper.as_str());
            self.candidates.replace(group, upstreams, Some(cheaper));
        }
        Ok(before.fields().chain(body.fields()).any(|field| before.raw(field) != body.raw(field)))
    }

    /// The cheaper model that the plan names for this group, and the upstreams at which the caller may use it. `None`
    /// if either is missing.
    fn find_cheaper<'a>(
        &self,
        group: &Group,
        rewrite: &'a Rewrite,
    ) -> Option<(&'a ModelName, Vec<Arc<Upstream>>)> {
        let original = self
            .candidates
            .in_group(group)
            .filter(|original| group.name.is_some() && original.cheaper.is_none());
        let cheaper = self.incoming.policy.find_cheaper_model(rewrite, original.map(Candidate::model))?;
        Some((cheaper, self.list_upstreams_of_cheaper(cheaper)?))
    }

    /// The upstreams at which the caller may use a cheaper model. `None` if there is none.
    pub(super) fn list_upstreams_of_cheaper(&self, cheaper: &ModelName) -> Option<Vec<Arc<Upstream>>> {
        let serving = self.store.services.upstreams.for_model(
            self.incoming.api,
            cheaper.as_str(),
            self.incoming.affinity(),
        );
        let allowed = serving.and_then(|mut upstreams| {
            self.models.keep_allowed(&mut upstreams, std::iter::once(cheaper.as_str())).map(|()| upstreams)
        });
        let Ok(mut upstreams) = allowed else {
            tracing::warn!(
                model = cheaper.as_str(),
                "the plan degrades a request to a model that no upstream takes for it, or that its caller may not use; the request \
                 keeps its own"
            );
            return None;
        };
        upstreams
            .retain(|upstream| !is_frozen(&self.store.services, &self.incoming, upstream, cheaper.as_str()));
        (!upstreams.is_empty()).then_some(upstreams)
    }
}

//! Makes a request cheaper, for example with another model, when a budget is nearly used up. The ledger reports the budget's quota
//! tier, and the plan says what to change in each tier.
//!
//! Usually the request changes after its admission. If the money left is too little for that admission, it changes first, and
//! reserves once more.

use std::sync::Arc;

use holdfast_client::Tier;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{Rewrite, Route};

use super::RoutedRequest;
use super::models::is_frozen;
use super::reserve::{AdmittedRequest, GroupRequest};
use super::shorten::takes_bound;
use crate::answer::ErrorAnswer;
use crate::llm::degrade;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::usage::hold::find_prices;
use crate::upstream::Upstream;
use crate::upstream::candidates::{Candidate, Group};

impl RoutedRequest {
    /// Applies the changes for the tier of an admitted request. If they name a cheaper model, its candidates replace
    /// the group's, and its price counts from here on. Returns whether the request has changed.
    pub(crate) fn degrade(
        &mut self,
        admitted: &mut AdmittedRequest,
        route: Option<&Route>,
    ) -> Result<bool, ErrorAnswer> {
        let own = &mut admitted.own;
        let Some(rewrite) = route.and_then(|route| route.degrade.at(admitted.grant.tier())) else {
            return Ok(false);
        };
        if own.parsed.body.is_none() || self.is_spent(&own.group) {
            return Ok(false);
        }
        let has_changed = self.change_body(&mut own.parsed, rewrite)?;
        let Some((cheaper, upstreams)) = self.find_cheaper(&own.group, rewrite) else {
            return Ok(has_changed);
        };
        let is_other_model = own.group.name.as_ref() != Some(cheaper);
        if let Some(body) = &mut own.parsed.body {
            body.set("model", &cheaper.as_str());
        }
        self.candidates.replace(&own.group, upstreams, Some(cheaper));
        self.take_cheaper_price(own);
        Ok(has_changed || is_other_model)
    }

    /// Lets a group reserve once more, after only spent money has refused it. False: the plan makes this request no cheaper.
    pub(crate) fn degrade_refused(&mut self, refused: &GroupRequest) -> bool {
        let GroupRequest { group, request, parsed, .. } = refused;
        if !self.candidates.may_change_model() || self.is_spent(group) || parsed.body.is_none() {
            return false;
        }
        let policy = Arc::clone(&self.incoming.policy);
        let Some(rewrite) = policy.find_rewrite(request, Tier::DegradedHeavy) else { return false };
        let mut cheaper = self.find_cheaper(group, rewrite);
        if let Some((name, upstreams)) = &mut cheaper {
            upstreams.retain(|upstream| policy.price(upstream.config.model_for(name.as_str())).is_some());
        }
        match cheaper.filter(|(_, upstreams)| !upstreams.is_empty()) {
            Some((name, upstreams)) => self.candidates.replace(group, upstreams, Some(name)),
            None if self.change_body(&mut parsed.clone(), rewrite).unwrap_or(false) => {}
            None => return false,
        }
        self.spent_groups.push(group.clone());
        true
    }

    /// Whether a group reserves for the request as the heavy tier changes it.
    pub(crate) fn is_spent(&self, group: &Group) -> bool {
        self.spent_groups.contains(group)
    }

    /// Applies all of a rule but its model. Returns whether the body has changed.
    pub(super) fn change_body(
        &self,
        parsed: &mut ParsedRequest,
        rewrite: &Rewrite,
    ) -> Result<bool, ErrorAnswer> {
        let Some(body) = &mut parsed.body else { return Ok(false) };
        let max_tokens = rewrite.max_tokens.filter(|_| takes_bound(self.incoming.head.uri.path()));
        let before = body.clone();
        degrade(
            parsed.form,
            body,
            &Rewrite { models: Vec::new(), max_tokens, without: rewrite.without.clone() },
        )?;
        Ok(before.fields().chain(body.fields()).any(|field| before.raw(field) != body.raw(field)))
    }

    /// Gives an admitted request the prices of the group's new candidates. If one has none, the admitted prices stay.
    fn take_cheaper_price(&self, own: &mut GroupRequest) {
        let Some(first) = self.candidates.in_group(&own.group).next() else { return };
        if own.price.is_none() || own.parsed.media.is_some() {
            return;
        }
        let mut cheaper = self.copy_for(first);
        let settings = &self.services().config.requests;
        if let Ok(price) = find_prices(&self.incoming.policy, &own.request, &mut cheaper, settings) {
            own.price = price;
            own.parsed.model = cheaper.model;
            own.parsed.other_models = cheaper.other_models;
            own.parsed.prices = cheaper.prices;
        }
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

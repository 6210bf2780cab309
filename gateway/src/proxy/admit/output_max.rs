//! Fits the maximum of a completion to a model that the caller has not named: a fallback, a cheaper model, or the model
//! of an alias. The caller could not know that model's own maximum.

use super::RoutedRequest;
use crate::llm::lower_completion;
use crate::proxy::request::parsed::ParsedRequest;
use crate::upstream::candidates::{Candidate, Group};

impl RoutedRequest {
    /// Whether the provider gets another model than the caller has named.
    pub(crate) fn is_substitute(&self, candidate: &Candidate) -> bool {
        candidate.model() != self.incoming.model()
    }

    /// The largest maximum that a candidate may get. `None`: it gets the request's own.
    pub(crate) fn find_output_max(&self, candidate: &Candidate) -> Option<u64> {
        if !self.is_substitute(candidate) {
            return None;
        }
        self.incoming.policy.resolve(candidate.model()).output_max
    }

    /// Lowers the request's maximum to the largest that any candidate of the group may get, so that nothing is held for tokens
    /// that none can use. Returns whether the request has changed.
    pub(crate) fn lower_to_output_max(&self, group: &Group, parsed: &mut ParsedRequest) -> bool {
        let mut candidates = self.candidates.in_group(group);
        let most =
            candidates.try_fold(0, |most: u64, candidate| Some(most.max(self.find_output_max(candidate)?)));
        let Some((most, body)) = most.filter(|most| *most > 0).zip(parsed.body.as_mut()) else {
            return false;
        };
        let is_lowered = lower_completion(parsed.form, body, most);
        if is_lowered {
            parsed.estimate_changed_body();
        }
        is_lowered
    }
}

//! Judges a request that has waited like a new one: by the current credential, plan and upstreams. Its body is not parsed again.

use std::sync::Arc;

use holdfast_client::{SentLabels, v1};

use super::models::is_frozen;
use super::{RoutedRequest, choose_candidates};
use crate::answer::ErrorAnswer;
use crate::identity::count_unchecked;
use crate::proxy::receive::identify::identify_again;
use crate::proxy::receive::labels;
use crate::proxy::stored::Store;
use crate::upstream::candidates::Candidates;

impl RoutedRequest {
    /// Returns whether anything has changed. Earlier estimates and candidates are then out of date. `store` is the current one.
    /// The candidates of `attempts` do not come back.
    ///
    /// # Errors
    /// A new request would be refused.
    pub(crate) async fn refresh(
        &mut self,
        store: &Arc<Store>,
        attempts: &[v1::UsageAttempt],
    ) -> Result<bool, ErrorAnswer> {
        let services = &store.services;
        let incoming = &mut self.incoming;
        let of_credential = identify_again(services, incoming).await;
        let of_credential = of_credential.inspect_err(|error| count_unchecked(&services.admission, error))?;
        let policy = services.admission.policy().unwrap_or_else(|| Arc::clone(&incoming.policy));
        let policy = policy.with_model_settings(services.model_settings());
        let mut labels =
            SentLabels { named: labels::labels(&incoming.head.headers, policy.plan())?, of_credential };
        if self.is_free {
            labels = labels::without_new_values(labels, policy.plan());
        }

        // The ledger does not see a cheaper model, so it cannot check its freezes.
        let has_frozen_model = self.candidates.iter().any(|candidate| {
            candidate.cheaper.is_some()
                && is_frozen(services, incoming, &candidate.upstream, candidate.name())
        });
        if Arc::ptr_eq(store, &self.store)
            && Arc::ptr_eq(&policy, &incoming.policy)
            && labels == incoming.request.labels
            && !has_frozen_model
        {
            return Ok(false);
        }

        incoming.policy = policy;
        incoming.request.labels = labels;
        self.restore_address();
        let (models, candidates) = choose_candidates(services, &mut self.incoming, self.runs_anywhere)?;
        let earlier = std::mem::replace(&mut self.candidates, candidates);
        self.models = models;
        self.store = Arc::clone(store);
        self.keep_cheaper_model(&earlier);
        self.candidates.continue_from(&earlier, attempts);
        Ok(true)
    }

    /// A request that was degraded keeps its cheaper model, and so its position in that model's line, if it may still use it.
    fn keep_cheaper_model(&mut self, earlier: &Candidates) {
        let Some((cheaper, old)) = earlier.iter().find_map(|old| Some((old.cheaper.as_ref()?, old))) else {
            return;
        };
        let new = self.candidates.iter().find(|new| new.group.name == old.group.name);
        if let Some((group, upstreams)) =
            new.map(|new| new.group.clone()).zip(self.list_upstreams_of_cheaper(cheaper))
        {
            self.candidates.replace(&group, upstreams, Some(cheaper));
        }
    }
}

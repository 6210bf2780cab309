//! Rewrites a request to a cheaper one, if the plan says so for the tier of its admission.

use holdfast_client::Tier;
use holdfast_proto::ledger::plan::{Rewrite, Route};

use super::RoutedRequest;
use super::shorten::takes_bound;
use crate::answer::ErrorAnswer;
use crate::llm::degrade;
use crate::proxy::services::Services;

impl RoutedRequest {
    pub(crate) fn degrade(
        &mut self,
        services: &Services,
        route: Option<&Route>,
        tier: Tier,
    ) -> Result<(), ErrorAnswer> {
        let Some(rewrite) = route.and_then(|route| route.degrade.at(tier)) else {
            return Ok(());
        };
        let Some(body) = &mut self.asked.parsed.body else { return Ok(()) };
        let max_tokens = rewrite.max_tokens.filter(|_| takes_bound(self.asked.head.uri.path()));
        degrade(
            self.asked.parsed.form,
            body,
            &Rewrite { models: Vec::new(), max_tokens, without: rewrite.without.clone() },
        )?;

        let Some(said) = self.models.said.as_deref() else { return Ok(()) };
        let policy = &self.models.policy;
        let behind = self.upstreams.iter().map(|upstream| upstream.config.model_for(said));
        let Some(cheaper) =
            behind.flat_map(|model| policy.names_of(model)).find_map(|name| rewrite.model(name))
        else {
            return Ok(());
        };
        let (cheaper, home) =
            (cheaper.as_str(), self.asked.ids.as_ref().map(|ids| ids.home).unwrap_or_default());
        let found = services.upstreams.for_model(self.asked.api, cheaper, home).and_then(|mut upstreams| {
            self.models.keep_allowed(&mut upstreams, std::iter::once(cheaper)).map(|()| upstreams)
        });
        let Ok(upstreams) = found else {
            tracing::warn!(
                model = cheaper,
                "the plan degrades a request to a model that no upstream takes for it, or that its caller may not use; the request \
                 keeps its own"
            );
            return Ok(());
        };
        body.set("model", &cheaper);
        // Each attempt takes the price of its upstream's model.
        (self.upstreams, self.models.said) = (upstreams, Some(cheaper.to_owned()));
        self.share_load();
        Ok(())
    }
}

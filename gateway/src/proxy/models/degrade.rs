//! Rewrites a request to a cheaper one, if the plan says so for the tier of its admission.

use holdfast_proto::ledger::plan::{Rewrite, Route};

use crate::answer::ErrorAnswer;
use crate::llm::degrade;
use crate::proxy::budget_end::takes_bound;
use crate::proxy::exchange::Exchange;

impl Exchange {
    pub(in crate::proxy) fn degrade(&mut self, route: Option<&Route>) -> Result<(), ErrorAnswer> {
        let Some(rewrite) = route.and_then(|route| route.degrade.at(self.admitted.tier())) else {
            return Ok(());
        };
        let Some(body) = &mut self.read.parsed.body else { return Ok(()) };
        let max_tokens = rewrite.max_tokens.filter(|_| takes_bound(self.read.head.uri.path()));
        degrade(
            self.read.parsed.form,
            body,
            &Rewrite { models: Vec::new(), max_tokens, without: rewrite.without.clone() },
        )?;

        let Some(said) = self.read.models.said.as_deref() else { return Ok(()) };
        let policy = &self.read.models.policy;
        let behind = self.read.upstreams.iter().map(|upstream| upstream.config.model_for(said));
        let Some(cheaper) =
            behind.flat_map(|model| policy.names_of(model)).find_map(|name| rewrite.model(name))
        else {
            return Ok(());
        };
        let (cheaper, home) =
            (cheaper.as_str(), self.read.ids.as_ref().map(|ids| ids.home).unwrap_or_default());
        let found = self.proxy.upstreams.for_model(self.read.api, cheaper, home).and_then(|mut upstreams| {
            self.read.models.keep_allowed(&mut upstreams, std::iter::once(cheaper)).map(|()| upstreams)
        });
        let Ok(mut upstreams) = found else {
            tracing::warn!(
                model = cheaper,
                "the plan degrades a request to a model that no upstream takes for it, or that its caller may not use; the request \
                 keeps its own"
            );
            return Ok(());
        };
        body.set("model", &cheaper);
        self.read.conversation.inspect(|conversation| crate::upstream::share(&mut upstreams, *conversation));
        // Each attempt takes the price of its upstream's model.
        (self.read.upstreams, self.read.models.said) = (upstreams, Some(cheaper.to_owned()));
        Ok(())
    }
}

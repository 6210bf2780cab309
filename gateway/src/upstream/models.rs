//! Which of a name's upstreams a caller may use, and which names the ledger gets for their models. This needs no HTTP
//! request, so the proxy and the admin API's `explain` make the same choice.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::{AllowedModels, ModelNames, Policy};
use holdfast_proto::ledger::command::Request;

use super::Upstream;
use crate::answer::ErrorAnswer;

/// The models that one request names.
#[derive(Clone, Copy)]
pub(crate) struct RequestedModels<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) request: &'a Request,
    /// The name that the caller has sent, or a fallback. It may be an alias.
    pub(crate) name: &'a str,
    /// The names that the request has beside it.
    pub(crate) further: &'a [String],
}

impl RequestedModels<'_> {
    /// The names for the ledger, if the models at all these upstreams may answer under one reservation.
    pub(crate) fn name_together(&self, upstreams: &[Arc<Upstream>]) -> Result<ModelNames, ErrorAnswer> {
        let at_each = |name| upstreams.iter().map(move |upstream| upstream.config.model_for(name));
        let main_models: Vec<&str> = at_each(self.name).collect();
        let further_models: Vec<&str> = self.further.iter().flat_map(|name| at_each(name.as_str())).collect();
        let names = self.policy.name_models(self.request, &main_models, &further_models);
        names.map_err(|ambiguous| ErrorAnswer::ambiguous_model(&ambiguous))
    }

    /// Each upstream with the names of its own model. Later upstreams whose names are ambiguous are left out.
    ///
    /// # Errors
    /// The names at the first upstream are ambiguous.
    pub(crate) fn name_each(
        &self,
        upstreams: Vec<Arc<Upstream>>,
    ) -> Result<Vec<(Arc<Upstream>, ModelNames)>, ErrorAnswer> {
        let mut named = Vec::with_capacity(upstreams.len());
        for upstream in upstreams {
            match self.name_together(std::slice::from_ref(&upstream)) {
                Ok(names) => named.push((upstream, names)),
                Err(ambiguous) if named.is_empty() => return Err(ambiguous),
                Err(_) => {}
            }
        }
        Ok(named)
    }
}

/// Keeps the upstreams at which the caller may use all these names.
///
/// # Errors
/// A list of allowed models leaves no upstream.
pub(crate) fn keep_allowed<'a>(
    allowed: &AllowedModels,
    upstreams: &mut Vec<Arc<Upstream>>,
    names: impl Iterator<Item = &'a str> + Clone,
) -> Result<(), ErrorAnswer> {
    let mut refusal = None;
    upstreams.retain(|upstream| {
        let refusing =
            |name| Some((name, allowed.find_refusing_list(name, upstream.config.model_for(name))?));
        let found = names.clone().find_map(refusing);
        refusal = refusal.or(found);
        found.is_none()
    });
    if let Some((name, list)) = refusal
        && upstreams.is_empty()
    {
        return Err(ErrorAnswer::model_not_allowed(name, list));
    }
    Ok(())
}

//! The models of a forwarded request: whether its caller may use them, which names the ledger gets for them, and which model each
//! upstream gets.
//!
//! The *requested name* is the model name that the caller has sent, which may be an alias.
//!
//! The body keeps the name that the caller has said until it goes to an upstream. Prices are those of the providers' models.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::AllowedModels;
use holdfast_proto::ledger::ids::ModelName;

use crate::answer::ErrorAnswer;
use crate::limits::MODELS_PER_REQUEST_MAX;
use crate::llm::{Body, Form};
use crate::proxy::receive::azure::deployment_in;
use crate::proxy::receive::parse::IncomingRequest;
use crate::proxy::receive::query;
use crate::proxy::services::Services;
use crate::upstream::candidates::{Candidate, Group};
use crate::upstream::{RequestedModels, Upstream, keep_allowed, model_in_path};

/// What a request needs to know of its models while it runs.
pub(crate) struct Models {
    /// The further names in its body that have a price of their own.
    pub(crate) further: Vec<String>,
    pub(crate) allowed: AllowedModels,
}

impl Models {
    pub(super) fn new(incoming: &IncomingRequest) -> Models {
        Models {
            further: incoming.parsed.other_models.clone(),
            allowed: incoming.policy.allowed_models(&incoming.request),
        }
    }

    /// The candidates that the caller may use: those of the requested name at `upstreams`, then those of each fallback. Without
    /// `may_change_model`, as many as possible share one reservation, and there is no fallback.
    ///
    /// # Errors
    /// The requested name has no candidate that the caller may use.
    pub(super) fn list_candidates(
        &self,
        services: &Services,
        incoming: &mut IncomingRequest,
        mut upstreams: Vec<Arc<Upstream>>,
        may_change_model: bool,
    ) -> Result<Vec<Candidate>, ErrorAnswer> {
        let is_parsed = incoming.parsed.form != Form::Plain;
        let models_in_query = query::models(&incoming.head.uri);
        self.keep_allowed(&mut upstreams, models_in_query.iter().map(String::as_str))?;
        if is_parsed && !models_in_query.is_empty() {
            incoming.head.uri =
                query::without_models(&incoming.head.uri, &models_in_query, incoming.model())?;
        }
        let further_names = self.list_further_names(incoming)?;

        let group = Group::new(0, incoming.request.model.clone());
        if !may_change_model {
            let main_model = is_parsed.then(|| incoming.model());
            self.keep_allowed(
                &mut upstreams,
                main_model.into_iter().chain(further_names.iter().map(String::as_str)),
            )?;
            if is_parsed {
                // If all are frozen, the ledger refuses the request.
                if !upstreams.iter().all(|upstream| is_frozen(services, incoming, upstream, incoming.model()))
                {
                    upstreams.retain(|upstream| !is_frozen(services, incoming, upstream, incoming.model()));
                }
                return list_for_one_reservation(incoming, &group, &further_names, upstreams);
            }
            return Ok(upstreams
                .into_iter()
                .map(|upstream| Candidate::new(upstream, group.clone()))
                .collect());
        }

        // The model may change: the requested name has rank 0, and its fallbacks follow.
        let mut candidates = Vec::with_capacity(upstreams.len());
        self.add_candidates(&mut candidates, incoming, &group, &further_names, upstreams)?;
        for (fallback, rank) in services.config.fallbacks.get(incoming.model()).into_iter().flatten().zip(1..)
        {
            let Ok(name) = fallback.parse() else { continue };
            let group = Group::new(rank, Some(name));
            let upstreams = services.upstreams.for_model(incoming.api, fallback, incoming.affinity());
            if let Err(why) = upstreams.and_then(|upstreams| {
                self.add_candidates(&mut candidates, incoming, &group, &further_names, upstreams)
            }) {
                tracing::debug!(fallback, why = why.detail(), "a fallback is left out");
            }
        }
        Ok(candidates)
    }

    /// Adds the candidates of one name, each with the names of its own model.
    fn add_candidates(
        &self,
        all: &mut Vec<Candidate>,
        incoming: &IncomingRequest,
        group: &Group,
        others: &[String],
        mut upstreams: Vec<Arc<Upstream>>,
    ) -> Result<(), ErrorAnswer> {
        // Without a model, a stored prompt chooses one.
        let name = group.name.as_ref().map_or("", ModelName::as_str);
        self.keep_allowed(&mut upstreams, std::iter::once(name).chain(others.iter().map(String::as_str)))?;
        for (upstream, ledger_names) in describe_models(incoming, name, others).name_each(upstreams)? {
            let candidate = Candidate::new(upstream, group.with_ledger_names(ledger_names));
            if !all.iter().any(|earlier| earlier.is_same_as(&candidate)) {
                all.push(candidate);
            }
        }
        Ok(())
    }

    /// The names that the body and the path have beside the request's model. Empty if the plan does not care about them.
    fn list_further_names(&self, incoming: &IncomingRequest) -> Result<Vec<String>, ErrorAnswer> {
        if self.allowed.is_all() && !incoming.policy.distinguishes_models() {
            return Ok(Vec::new());
        }
        let mut names = match &incoming.parsed.body {
            Some(body) => body.models(),
            None if self.allowed.is_all() => Vec::new(),
            None => {
                Body::from_bytes(incoming.parsed.bytes.clone()).map(|body| body.models()).unwrap_or_default()
            }
        };
        let path = incoming.head.uri.path();
        names.extend(model_in_path(path).or_else(|| deployment_in(path)));
        let is_other = |name: &String| incoming.request.model.is_none() || name != incoming.model();
        if names.iter().filter(|name| is_other(name)).count() > MODELS_PER_REQUEST_MAX {
            return Err(ErrorAnswer::invalid(&format!(
                "the request names more than {MODELS_PER_REQUEST_MAX} further models; name fewer"
            )));
        }
        // If the body names the requested model twice, that model may still answer in a fallback.
        names.retain(|name| is_other(name) || self.further.contains(name));
        Ok(names)
    }

    /// Keeps the upstreams at which the caller may use all these names.
    pub(super) fn keep_allowed<'a>(
        &self,
        upstreams: &mut Vec<Arc<Upstream>>,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(), ErrorAnswer> {
        keep_allowed(&self.allowed, upstreams, names)
    }
}

/// Whether a model is frozen for this request. The gateway checks this itself if the model would run under the
/// reservation of another model, because the ledger cannot check it then.
pub(super) fn is_frozen(
    services: &Services,
    incoming: &IncomingRequest,
    upstream: &Upstream,
    name: &str,
) -> bool {
    services.admission.is_model_frozen(&incoming.request, upstream.config.model_for(name))
}

fn describe_models<'a>(
    incoming: &'a IncomingRequest,
    name: &'a str,
    further: &'a [String],
) -> RequestedModels<'a> {
    RequestedModels { policy: &incoming.policy, request: &incoming.request, name, further }
}

/// The candidates of a request that is admitted only once. They are one group if one reservation can count all their models.
/// Otherwise the last group has the first upstream that works, and those that fit with it. The resting upstreams before it stay
/// in groups of their own, in case a limit refuses that group.
fn list_for_one_reservation(
    incoming: &IncomingRequest,
    group: &Group,
    others: &[String],
    mut upstreams: Vec<Arc<Upstream>>,
) -> Result<Vec<Candidate>, ErrorAnswer> {
    let models = describe_models(incoming, incoming.model(), others);
    let mut candidates = Vec::new();
    while !upstreams.is_empty() {
        let fitting = take_fitting(incoming, &models, &mut upstreams);
        let group = match models.name_together(&fitting) {
            Ok(names) => group.with_ledger_names(names),
            Err(error) if candidates.is_empty() => return Err(error),
            Err(_) => break,
        };
        candidates.splice(..0, fitting.into_iter().map(|upstream| Candidate::new(upstream, group.clone())));
    }
    Ok(candidates)
}

/// Takes the upstreams of one group. Only those that were passed over because they rest remain in `upstreams`.
fn take_fitting(
    incoming: &IncomingRequest,
    models: &RequestedModels<'_>,
    upstreams: &mut Vec<Arc<Upstream>>,
) -> Vec<Arc<Upstream>> {
    let mut all = std::mem::take(upstreams);
    if models.name_together(&all).is_ok() {
        return all;
    }
    let works = |upstream: &Arc<Upstream>| {
        !upstream.is_resting(&incoming.kind, upstream.config.model_for(incoming.model()), 0)
    };
    let first = all.iter().position(works).unwrap_or(0);
    let mut fitting = vec![all.remove(first)];
    for (at, other) in all.into_iter().enumerate() {
        fitting.push(other);
        if models.name_together(&fitting).is_err() {
            upstreams.extend(fitting.pop().filter(|_| at < first));
        }
    }
    fitting
}

//! The models of a forwarded request: whether its caller may use them, under which name the ledger counts it, and which model each
//! upstream gets.
//!
//! The body keeps the name that the caller has said until it goes to an upstream. Prices are those of the providers' models.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::Uri;
use holdfast_client::SentLabels;
use holdfast_client::admission::parts::policy::{Allowed, Policy};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;

use crate::answer::ErrorAnswer;
use crate::limits::MODELS_PER_REQUEST_MAX;
use crate::llm::{Body, Form};
use crate::proxy::receive::azure::deployment_in;
use crate::proxy::receive::query;
use crate::proxy::request::parsed::ParsedRequest;
use crate::upstream::{Upstream, model_in_path};

/// What a request needs to know of its models while it runs.
pub(crate) struct Models {
    /// The name of its model, which may be an alias. `None` if it names none.
    pub(crate) said: Option<String>,
    /// The further names in its body that have a price of their own.
    pub(crate) further: Vec<String>,
    pub(crate) allowed: Allowed,
    pub(crate) policy: Arc<Policy>,
    /// The request, if it may ask for a list of models.
    pub(crate) asker: Option<Box<Request>>,
}

impl Models {
    pub(crate) fn of(
        policy: &Arc<Policy>,
        request: &Request,
        labels: &SentLabels,
        parsed: &ParsedRequest,
    ) -> Models {
        let said = request.model.as_ref().map(ToString::to_string);
        Models {
            said,
            further: parsed.other_models.clone(),
            allowed: policy.allowed(request, labels),
            policy: Arc::clone(policy),
            asker: (parsed.form == Form::Plain).then(|| Box::new(request.clone())),
        }
    }

    /// The name of the request's model, or an empty text.
    pub(crate) fn said(&self) -> &str {
        self.said.as_deref().unwrap_or_default()
    }

    /// Keeps the upstreams whose models the caller may use. Gives `request` the name under which it is counted, and `parsed` all
    /// the providers' models that may answer, so that the hold pays for the dearest.
    ///
    /// # Errors
    /// No upstream is left.
    pub(crate) fn choose(
        &self,
        address: &mut Uri,
        parsed: &mut ParsedRequest,
        request: &mut Request,
        upstreams: &mut Vec<Arc<Upstream>>,
    ) -> Result<(), ErrorAnswer> {
        let in_query = query::models(address);
        self.keep_allowed(upstreams, in_query.iter().map(String::as_str))?;
        if parsed.form != Form::Plain && !in_query.is_empty() {
            *address = query::without_models(address, &in_query, self.said())?;
        }
        if self.allowed.is_all() && !self.policy.looks_at_models() {
            // Freezes, routes and reports still need the counted name.
            self.policy
                .rename_model(request)
                .map_err(|ambiguous| ErrorAnswer::ambiguous_model(&ambiguous))?;
            return Ok(());
        }
        let mut names = match &parsed.body {
            Some(body) => body.models(),
            None if self.allowed.is_all() => Vec::new(),
            None => Body::of(parsed.bytes.clone()).map(|body| body.models()).unwrap_or_default(),
        };
        names.extend(model_in_path(address.path()).or_else(|| deployment_in(address.path())));
        names.retain(|name| Some(name) != self.said.as_ref());
        if names.len() > MODELS_PER_REQUEST_MAX {
            return Err(ErrorAnswer::invalid(&format!(
                "the request names more than {MODELS_PER_REQUEST_MAX} further models; name fewer"
            )));
        }
        // Without a model, a stored prompt chooses one.
        let own = (parsed.form != Form::Plain).then(|| self.said());
        self.keep_allowed(upstreams, own.into_iter().chain(names.iter().map(String::as_str)))?;
        if parsed.form != Form::Plain {
            request.model = self.counted_name(request, &names, upstreams)?;
            let first = upstreams.first().map_or(self.said(), |first| first.config.model_for(self.said()));
            let at_each = |name| upstreams.iter().map(move |upstream| upstream.config.model_for(name));
            let spare = at_each(self.said()).filter(|model| *model != first);
            let others: BTreeSet<&str> =
                self.further.iter().flat_map(|name| at_each(name)).chain(spare).collect();
            (parsed.model, parsed.other_models) =
                (first.parse().ok(), others.into_iter().map(str::to_owned).collect());
        }
        Ok(())
    }

    /// Keeps the upstreams at which the caller may use all these names.
    pub(super) fn keep_allowed<'a>(
        &self,
        upstreams: &mut Vec<Arc<Upstream>>,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(), ErrorAnswer> {
        let mut refusal = None;
        upstreams.retain(|upstream| {
            let refusing = |name| Some((name, self.allowed.refusing(name, upstream.config.model_for(name))?));
            let found = names.clone().find_map(refusing);
            refusal = refusal.or(found);
            found.is_none()
        });
        match refusal.filter(|_| upstreams.is_empty()) {
            Some((name, list)) => Err(ErrorAnswer::model_not_allowed(name, list)),
            None => Ok(()),
        }
    }

    /// The name for the ledger. If no name fits the limits of all upstreams' models, keeps only the first upstream that works, and
    /// those that fit with it.
    fn counted_name(
        &self,
        request: &Request,
        further: &[String],
        upstreams: &mut Vec<Arc<Upstream>>,
    ) -> Result<Option<ModelName>, ErrorAnswer> {
        let name_at = |upstreams: &[Arc<Upstream>]| {
            let at_each = |name| upstreams.iter().map(move |upstream| upstream.config.model_for(name));
            let own: Vec<&str> = at_each(self.said()).collect();
            let further: Vec<&str> = further.iter().flat_map(|name| at_each(name.as_str())).collect();
            self.policy.counted_name(request, &own, &further).transpose()
        };
        if let Ok(name) = name_at(upstreams) {
            return Ok(name);
        }
        let first = upstreams.iter().position(|upstream| upstream.is_well()).unwrap_or(0);
        let mut others = std::mem::take(upstreams);
        upstreams.extend((first < others.len()).then(|| others.remove(first)));
        for other in others {
            upstreams.push(other);
            if name_at(upstreams).is_err() {
                upstreams.pop();
            }
        }
        name_at(upstreams).map_err(|ambiguous| ErrorAnswer::ambiguous_model(&ambiguous))
    }
}

//! What the plan says about a model that may have several names: its price, and who may use it.

use std::sync::Arc;

use holdfast_proto::figures::add_cost_at;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{ModelList, Plan, Price};

use super::names::list_names;
use super::prices::strip_snapshot;
use super::{ModelSettings, Policy, ResolvedModel, empty_cache, resolve};

/// What the policy caches about a provider's model.
#[derive(Debug)]
pub(super) struct KnownModel {
    resolved: Arc<ResolvedModel>,
    pub(super) names: Vec<ModelName>,
}

/// The lists of allowed models that bind a caller.
#[derive(Debug)]
pub struct AllowedModels {
    plan: Arc<Plan>,
    model_settings: Arc<ModelSettings>,
    names: Vec<String>,
}

impl AllowedModels {
    /// Whether the caller may use every model.
    pub fn is_all(&self) -> bool {
        self.names.is_empty()
    }

    /// The first list that allows neither the requested name nor the provider's model, with the list's name. An entry
    /// also allows the snapshots of its model. It does not count if it is an alias that leads only to other models.
    pub fn find_refusing_list(&self, requested: &str, model: &str) -> Option<(&str, &ModelList)> {
        let mut lists =
            self.names.iter().filter_map(|name| Some((name.as_str(), self.plan.allowed_models.get(name)?)));
        let allows =
            |list: &ModelList, name: &str| list.allows(name) && !self.model_settings.is_hidden_by_alias(name);
        let names = [Some(model), strip_snapshot(model)];
        lists.find(|(_, list)| {
            !list.allows(requested) && !names.iter().flatten().any(|name| allows(list, name))
        })
    }
}

impl Policy {
    /// The lists that bind the caller of a request.
    pub fn allowed_models(&self, request: &Request) -> AllowedModels {
        let Request { tenant, user, .. } = request;
        let applies = |list: &ModelList| {
            let tier = self.plan.tier_of(self.record(tenant));
            list.applies_to(tenant, tier, user.as_ref(), &request.labels.of_credential)
        };
        let lists = self.plan.allowed_models.iter().filter(|(_, list)| applies(list));
        AllowedModels {
            plan: Arc::clone(&self.plan),
            model_settings: Arc::clone(&self.model_settings),
            names: lists.map(|(name, _)| name.clone()).collect(),
        }
    }

    /// Whether there is an alias, or a limit that tells models apart.
    pub fn distinguishes_models(&self) -> bool {
        self.model_settings.has_aliases()
            || self.plan.limits.iter().any(|limit| limit.scope.model || !limit.matches.model.is_empty())
    }

    /// The providers' models that may answer to a name.
    pub fn models_behind<'a>(&'a self, name: &'a str) -> Vec<&'a str> {
        self.model_settings.models_behind(name)
    }

    /// A provider's model and its aliases.
    pub(super) fn list_with_aliases<'a>(&'a self, model: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::once(model).chain(self.model_settings.aliases_of(model))
    }

    /// What the plan says about a provider's model.
    pub fn resolve(&self, model: &str) -> Arc<ResolvedModel> {
        Arc::clone(&self.look_up(model).resolved)
    }

    pub(super) fn look_up(&self, model: &str) -> Arc<KnownModel> {
        if let Some(known) = self.known_models.get(model) {
            return known;
        }
        let resolved = Arc::new(self.resolve_uncached(model));
        let names = list_names(self.prices(), &self.model_settings, model, &resolved);
        let known = Arc::new(KnownModel { resolved, names });
        self.known_models.insert(model.to_owned(), Arc::clone(&known));
        known
    }

    fn resolve_uncached(&self, model: &str) -> ResolvedModel {
        let Some(book) = self.prices() else { return ResolvedModel::default() };
        let mut resolved = resolve(book, &self.model_settings, model);
        if let Some(currency) = &self.plan.currency {
            resolved.add_makers_terms(model, currency);
        }
        resolved
    }

    /// The price of a provider's model, if the plan has one.
    pub fn price(&self, model: &str) -> Option<Arc<Price>> {
        self.resolve(model).price.clone()
    }

    /// Of the models behind a requested name, the one whose price decides the held amount: a model without a price, or
    /// else the most expensive one. It bypasses the cache, because lists and explanations must not evict the models of
    /// real requests.
    pub fn resolve_for_hold<'a>(&'a self, requested: &'a str) -> (&'a str, ResolvedModel) {
        let behind =
            self.models_behind(requested).into_iter().map(|model| (model, self.resolve_uncached(model)));
        behind
            .max_by_key(|(_, resolved)| (resolved.price.is_none(), resolved.price_sum()))
            .unwrap_or_default()
    }

    /// Completes a request as a gateway would: sets the names of its model, and adds the cost of the
    /// tokens. `prompt` is the number of input tokens. Returns false if no cost was added: the request names money
    /// itself, no limit counts money, or there is no price.
    pub fn complete_request(&self, request: &mut Request, prompt: u64, upstream: Option<&str>) -> bool {
        let (_, resolved) = self.resolve_for_hold(request.model.as_ref().map_or("", |model| model.as_str()));
        // If no name matches all limits, the request gets the best one. That is good enough to explain its limits.
        let _ = self.rename_model(request);
        let upstreams = Vec::from_iter(upstream.map(str::to_owned));
        self.counts_money(request) && add_cost_at(request, resolved.price.as_deref(), prompt, &upstreams)
    }

    /// This policy with these settings.
    pub fn with_model_settings(self: Arc<Self>, settings: &Arc<ModelSettings>) -> Arc<Policy> {
        if Arc::ptr_eq(&self.model_settings, settings) {
            return self;
        }
        let model_settings = Arc::clone(settings);
        Arc::new(Policy { model_settings, known_models: empty_cache(), ..Policy::clone(&self) })
    }

    /// What the gateway's configuration says about models.
    pub fn model_settings(&self) -> &ModelSettings {
        &self.model_settings
    }
}

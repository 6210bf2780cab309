//! Chooses the *counted name* of a request: the name of its model under which the ledger keeps balances and usage.
//!
//! It is the name that matches most limits. For example, `fast` is an alias of `gpt-4o-mini`, and the only limit on a model
//! names `fast`. A request for `gpt-4o-mini` is then counted as `fast`.
//! The choice must not change, or balances of limits with `+model` would move.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ModelName};
use holdfast_proto::ledger::plan::{Limit, Plan, PriceBook, pattern_matches, pattern_of};
use holdfast_proto::ledger::record::FreezeScope;

use super::{ModelNames, ModelSettings, Policy, PriceSource, resolve};

/// The error if a request's models have different limits. Only one of them answers, so a limit would miss the request, or
/// count it wrongly.
#[derive(Debug)]
pub struct AmbiguousModel {
    /// The name that fits the most limits.
    pub best: ModelName,
    /// Another name, and a limit that only this one fits.
    pub other: ModelName,
    pub limit: LimitId,
}

impl std::fmt::Display for AmbiguousModel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let best = self.best.as_str();
        write!(
            f,
            "this request is for {best:?} and for {:?}, which have different limits, and it can be counted under only one name; an \
             operator has to add {best:?} to the models of the limit {}",
            self.other.as_str(),
            self.limit
        )
    }
}

/// A name that a request could be counted under, and what would then apply to the request.
struct NameChoice {
    name: ModelName,
    limits: BTreeSet<LimitId>,
    /// The index of its route in the plan.
    route: Option<usize>,
    /// Whether one of the limits has a balance for each model.
    has_balance_per_model: bool,
}

/// How good a `NameChoice` is. A greater rank is better. The fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NameRank {
    /// False for a further model that the plan does not list, if a limit has a balance for each model. Otherwise a caller could
    /// get a new balance with each name that it invents.
    is_eligible: bool,
    limit_count: usize,
    /// An earlier route of the plan is better. No route is worst.
    route_index: Option<Reverse<usize>>,
    /// The price of an additional model that is preferred because it costs more. 0 for all other models.
    price_rank: u64,
    /// An earlier model of the request is better.
    model_index: Reverse<usize>,
    /// Whether the name has its own price.
    is_priced: bool,
}

impl Policy {
    /// The name under which the plan lists a provider's model, if that is another name and the ledger counts under it.
    pub fn listed_name(&self, model: &str) -> Option<String> {
        self.resolve(model).listed.as_ref().filter(|listed| *listed != model).cloned()
    }

    /// Gives a request the names of its model. That model is the name that the caller sent, which may be an alias.
    ///
    /// # Errors
    /// The models behind the name have different limits. The request then has the best name.
    pub fn rename_model(&self, request: &mut Request) -> Result<(), AmbiguousModel> {
        let Some(requested) = request.model.clone() else { return Ok(()) };
        let models = self.models_behind(requested.as_str());
        let counted = self.choose_counted_name(request, &models, &[]).transpose();
        request.model = counted.as_ref().map_or_else(|ambiguous| Some(ambiguous.best.clone()), Clone::clone);
        if let Some(name) = &request.model {
            request.other_names = self.list_other_names(name.as_str(), &models);
        }
        counted.map(drop)
    }

    /// The names that the ledger gets for a request. They do not depend on which name the caller sent.
    ///
    /// `own`: the providers' models behind the requested name, the preferred one first. `further`: additional models
    /// that the request body names. They add no other names, or a caller could choose a milder route by listing a model.
    ///
    /// # Errors
    /// The models have different limits.
    pub fn name_models(
        &self,
        request: &Request,
        own: &[&str],
        further: &[&str],
    ) -> Result<ModelNames, AmbiguousModel> {
        let Some(counted) = self.choose_counted_name(request, own, further).transpose()? else {
            return Ok(ModelNames::default());
        };
        Ok(ModelNames { others: self.list_other_names(counted.as_str(), own), counted: Some(counted) })
    }

    /// `None` if no model has a valid name.
    fn choose_counted_name(
        &self,
        request: &Request,
        own: &[&str],
        further: &[&str],
    ) -> Option<Result<ModelName, AmbiguousModel>> {
        // A single model with a single name leaves nothing to choose.
        if let ([model], []) = (own, further)
            && self.model_settings.aliases_of(model).next().is_none()
            && self.listed_name(model).is_none()
        {
            return model.parse().ok().map(Ok);
        }
        let ranked = self.rank_choices(request, own, further);
        // If several names are equally good, the first one wins.
        let (rank, best) = ranked.iter().min_by_key(|(rank, _)| Reverse(*rank))?;
        let best_model = own.get(rank.model_index.0).copied();
        let checked = self.check_same_limits(request, best, best_model, own.iter().chain(further).copied());
        Some(checked.map(|()| best.name.clone()))
    }

    /// Checks that the model with the best name has the limits of all `models`. `best_model` is `None` if that is a
    /// further model, whose other names the ledger does not get.
    fn check_same_limits<'a>(
        &self,
        request: &Request,
        best: &NameChoice,
        best_model: Option<&str>,
        models: impl Iterator<Item = &'a str>,
    ) -> Result<(), AmbiguousModel> {
        let describe_names = |model: &str| -> Vec<NameChoice> {
            let known = self.look_up(model);
            known.names.iter().filter_map(|name| self.describe_choice(request, name.as_str())).collect()
        };
        let others: Vec<NameChoice> =
            models.filter(|model| Some(*model) != best_model).flat_map(describe_names).collect();
        if others.is_empty() {
            return Ok(());
        }
        let mut covered = best.limits.clone();
        covered.extend(best_model.into_iter().flat_map(describe_names).flat_map(|choice| choice.limits));
        check_covered(best, &covered, others.iter())
    }

    /// Lists and ranks all names of the requested models and of the additional models in `further`.
    fn rank_choices(
        &self,
        request: &Request,
        requested: &[&str],
        further: &[&str],
    ) -> Vec<(NameRank, NameChoice)> {
        let price_book = self.plan.prices.as_ref();
        let price_of = |model: &str| self.resolve(model).price_sum();
        let mut ranked = Vec::new();
        for (index, model) in requested.iter().chain(further).enumerate() {
            for choice in self.list_choices(request, model) {
                // If a limit has a balance per model, prefer an additional model that costs more than all requested
                // ones. Otherwise a caller could get a new balance for an expensive model by naming any cheap model
                // before it.
                let is_further = index >= requested.len();
                let costs_more = is_further
                    && choice.has_balance_per_model
                    && requested.iter().all(|other| price_of(other) < price_of(model));
                let price_rank = if costs_more { price_of(model) } else { 0 };
                let is_priced =
                    price_book.is_some_and(|price_book| has_own_price(price_book, choice.name.as_str()));
                let is_eligible =
                    !(is_further && choice.has_balance_per_model) || self.is_known_name(choice.name.as_str());
                let rank = NameRank {
                    is_eligible,
                    limit_count: choice.limits.len(),
                    route_index: choice.route.map(Reverse),
                    price_rank,
                    model_index: Reverse(index),
                    is_priced,
                };
                ranked.push((rank, choice));
            }
        }
        ranked
    }

    /// Whether a name is an alias, or has an entry in the prices.
    fn is_known_name(&self, name: &str) -> bool {
        self.model_settings.is_alias(name)
            || self.plan.prices.as_ref().is_some_and(|book| book.models.contains_key(&*pattern_of(name)))
    }

    /// The names of a provider's model. Its listed name replaces a spelling, unless a limit or a route fits only the spelling.
    fn list_choices(&self, request: &Request, model: &str) -> Vec<NameChoice> {
        let describe = |name: &str| self.describe_choice(request, name);
        let as_spelt: Vec<NameChoice> = self.list_with_aliases(model).filter_map(describe).collect();
        let Some(listed) = self.listed_name(model) else { return as_spelt };
        let mut names: Vec<&str> = self.list_with_aliases(&listed).collect();
        // A model that has the price of an alias is reported under that alias.
        let insert_at = if self.resolve(model).source == PriceSource::Alias { 0 } else { names.len() };
        names.splice(insert_at..insert_at, self.model_settings.aliases_of(model));
        let as_listed: Vec<NameChoice> = names.into_iter().filter_map(describe).collect();

        let fits_all_limits = |choice: &NameChoice| {
            as_spelt.iter().chain(&as_listed).all(|other| other.limits.is_subset(&choice.limits))
        };
        let spelling_route =
            as_spelt.iter().find(|choice| choice.name.as_str() == model).and_then(|choice| choice.route);
        let fits_route = spelling_route.is_none_or(|at| self.plan.routes[at].matches.takes_model(&listed));
        if fits_route && as_listed.iter().any(fits_all_limits) { as_listed } else { as_spelt }
    }

    /// `None` if the name is not valid.
    fn describe_choice(&self, request: &Request, name: &str) -> Option<NameChoice> {
        let name: ModelName = name.parse().ok()?;
        let named = Request { model: Some(name.clone()), other_names: OtherNames::NONE, ..request.clone() };
        let limits: Vec<&Limit> =
            self.plan.limits_for(&named).filter(|limit| self.may_limit_apply(limit, request)).collect();
        Some(NameChoice {
            name,
            route: self.plan.routes.iter().position(|route| route.matches.matches(&named)),
            has_balance_per_model: limits.iter().any(|limit| limit.scope.model),
            limits: limits.into_iter().map(|limit| limit.id.clone()).collect(),
        })
    }

    /// False if a limit is for other tenants or tiers. Only the ledger knows all labels.
    pub(crate) fn may_limit_apply(&self, limit: &Limit, request: &Request) -> bool {
        let fits = |patterns: &[String], name: Option<&str>| {
            patterns.is_empty()
                || name.is_some_and(|name| patterns.iter().any(|pattern| pattern_matches(pattern, name)))
        };
        let tier = self.plan.tier_of(self.record(&request.tenant));
        fits(&limit.audience.tenant, Some(request.tenant.as_str()))
            && fits(&limit.audience.tier, tier.map(|tier| tier.as_str()))
    }
}

/// Fails if one of the other names has a limit that is not `covered`.
fn check_covered<'a>(
    best: &NameChoice,
    covered: &BTreeSet<LimitId>,
    others: impl Iterator<Item = &'a NameChoice>,
) -> Result<(), AmbiguousModel> {
    for other in others {
        if let Some(limit) = other.limits.difference(covered).next() {
            return Err(AmbiguousModel {
                best: best.name.clone(),
                other: other.name.clone(),
                limit: limit.clone(),
            });
        }
    }
    Ok(())
}

/// Whether a key of the book, other than `*`, fits exactly this name.
fn has_own_price(book: &PriceBook, name: &str) -> bool {
    book.models.contains_key(&*pattern_of(name))
        || book.models.keys().any(|pattern| pattern != "*" && pattern_matches(pattern, name))
}

/// The scopes that a freeze or an unfreeze acts on: `scope` itself, and a copy for each other name under which its
/// model may be counted. The copies are for programs that send no other names, because they
/// call the ledger directly.
pub fn list_freeze_scopes(plan: Option<&Plan>, scope: &FreezeScope) -> Vec<FreezeScope> {
    let names = plan.zip(scope.model.as_ref()).map(|(plan, model)| list_counted_names(plan, model.as_str()));
    let models = names.unwrap_or_default().into_iter().filter_map(|name| name.parse().ok());
    let others = models.filter(|model| scope.model.as_ref() != Some(model));
    let other_scopes = others.map(|model| FreezeScope { model: Some(model), ..scope.clone() });
    std::iter::once(scope.clone()).chain(other_scopes).collect()
}

/// The listed name of a model, and those of its spellings that limits and routes name.
fn list_counted_names(plan: &Plan, model: &str) -> BTreeSet<String> {
    let listed_name = |name: &str| resolve(plan.prices.as_ref()?, &ModelSettings::default(), name).listed;
    let Some(listed) = listed_name(model) else { return BTreeSet::new() };
    let models_in_limits = plan.limits.iter().flat_map(|limit| &limit.matches.model);
    let named = models_in_limits.chain(plan.routes.iter().flat_map(|route| &route.matches.model));
    let spellings = named.filter(|name| !name.contains('*') && listed_name(name).as_ref() == Some(&listed));
    spellings.cloned().chain([listed.clone()]).collect()
}

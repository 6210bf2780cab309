//! Chooses the model name that the gateway sends to the ledger. A model can have several names: aliases, names with a
//! date, and other spellings. The ledger takes only one name for a request, so the chosen name must match all limits on
//! that model. It is the *counted name*.
//!
//! For example, `fast` is an alias of `gpt-4o-mini`, and the only limit on a model names `fast`. A request for `gpt-4o-mini`
//! is then counted as `fast`, so that a caller cannot avoid the limit by using the other name.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ModelName};
use holdfast_proto::ledger::plan::{Limit, Plan, PriceBook, pattern_matches, pattern_of};
use holdfast_proto::ledger::record::FreezeScope;
use holdfast_proto::ledger::rules::LISTED_NAMES;

use super::{ModelSettings, Policy, PriceSource, resolve};

/// The error if no single name matches all limits on a request's models. The ledger takes only one name, so at least
/// one limit would not count the request.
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
    ///
    /// Always `None` before the rules version `LISTED_NAMES`. During an upgrade, old and new gateways would otherwise
    /// send different names for the same request, and so different digests.
    pub fn listed_name(&self, model: &str) -> Option<String> {
        if self.rules_version < LISTED_NAMES {
            return None;
        }
        self.resolve(model).listed.as_ref().filter(|listed| *listed != model).cloned()
    }

    /// Gives a request the name under which it is counted. Its model is the name that the caller sent, which may be an alias.
    ///
    /// # Errors
    /// No name fits all limits. The request then has the best one.
    pub fn rename_model(&self, request: &mut Request) -> Result<(), AmbiguousModel> {
        let Some(requested) = request.model.clone() else { return Ok(()) };
        let counted = self.counted_name(request, &self.models_behind(requested.as_str()), &[]).transpose();
        request.model = counted.as_ref().map_or_else(|ambiguous| Some(ambiguous.best.clone()), Clone::clone);
        counted.map(drop)
    }

    /// The name under which the ledger counts a request. It does not depend on which name the caller sent.
    ///
    /// `own`: the providers' models behind the requested name, the preferred one first. `further`: additional models
    /// that the request body names. Returns `None` if none of them has a valid name.
    pub fn counted_name(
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
        let (_, best) = ranked.iter().min_by_key(|(rank, _)| Reverse(*rank))?;
        // Look for a limit that another name matches, but the best name does not.
        let missed =
            ranked.iter().find_map(|(_, other)| Some((other, other.limits.difference(&best.limits).next()?)));
        Some(match missed {
            None => Ok(best.name.clone()),
            Some((other, limit)) => Err(AmbiguousModel {
                best: best.name.clone(),
                other: other.name.clone(),
                limit: limit.clone(),
            }),
        })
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
                let rank = NameRank {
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

    /// The names of a provider's model. Its listed name replaces a spelling, unless a limit or a route fits only the spelling.
    fn list_choices(&self, request: &Request, model: &str) -> Vec<NameChoice> {
        let describe = |name: &str| self.describe_choice(request, name);
        let as_spelt: Vec<NameChoice> = self.list_model_names(model).filter_map(describe).collect();
        let Some(listed) = self.listed_name(model) else { return as_spelt };
        let mut names: Vec<&str> = self.list_model_names(&listed).collect();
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
        let named = Request { model: Some(name.clone()), ..request.clone() };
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

/// Whether a key of the book, other than `*`, fits exactly this name.
fn has_own_price(book: &PriceBook, name: &str) -> bool {
    book.models.contains_key(&*pattern_of(name))
        || book.models.keys().any(|pattern| pattern != "*" && pattern_matches(pattern, name))
}

/// The scopes that a freeze or an unfreeze acts on: `scope` itself, and a copy for each other name under which its
/// model may be counted. Gateways send the listed name, unless a limit or a route names another spelling. A program
/// that calls the ledger directly sends its own spelling.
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

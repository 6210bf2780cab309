//! What the plan says about a model that may have several names: its price, the name under which the ledger counts it, and who
//! may use it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_proto::ledger::SentLabels;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{LimitId, ModelName};
use holdfast_proto::ledger::plan::{Limit, ModelList, Plan, Price, PriceBook, pattern_matches, pattern_of};
use quick_cache::sync::Cache;

use super::Policy;
use crate::admission::parts::limits::PRICES_CACHED_MAX;

/// The aliases of all upstreams, in the order of the configuration.
#[derive(Debug, Default)]
pub struct Aliases {
    /// For each alias, the models that answer to it.
    models: BTreeMap<String, Vec<String>>,
    /// For each model, its aliases.
    of_model: BTreeMap<String, Vec<String>>,
    /// All aliases, and all patterns in the upstreams' `models`.
    served: BTreeSet<String>,
}

impl Aliases {
    /// Adds an alias that one upstream has for `model`. `behind`: the models that answer to it at all upstreams.
    pub fn add(&mut self, alias: &str, model: &str, behind: Vec<String>) {
        self.of_model.entry(model.to_owned()).or_default().push(alias.to_owned());
        self.models.insert(alias.to_owned(), behind);
        self.served.insert(alias.to_owned());
    }

    /// Adds a pattern of models that an upstream serves.
    pub fn serve(&mut self, pattern: &str) {
        self.served.insert(pattern.to_owned());
    }

    fn aliases_of(&self, model: &str) -> impl Iterator<Item = &str> {
        self.of_model.get(model).into_iter().flatten().map(String::as_str)
    }

    /// Whether callers that say this name get only other models. The plan may then mean the alias by it.
    fn hides(&self, model: &str) -> bool {
        self.models.get(model).is_some_and(|behind| behind.iter().all(|other| other != model))
    }

    /// The price of a provider's model: its own, else the dearest of its aliases, else that of all other models.
    pub fn price<'a>(&self, book: &'a PriceBook, model: &str) -> Option<&'a Arc<Price>> {
        let of_aliases = || {
            let priced = self.aliases_of(model).filter(|alias| has_own_price(book, alias));
            priced.filter_map(|alias| book.price(alias)).max_by_key(|price| dearness(price))
        };
        if self.of_model.contains_key(model) && !has_own_price(book, model) {
            return of_aliases().or_else(|| listed_or_guessed(book, model));
        }
        let hidden = self.hides(model).then(of_aliases).flatten();
        listed_or_guessed(book, model).into_iter().chain(hidden).max_by_key(|price| dearness(price))
    }
}

impl Policy {
    /// This policy with these aliases.
    pub fn with_aliases(self: Arc<Self>, aliases: &Arc<Aliases>) -> Arc<Policy> {
        if Arc::ptr_eq(&self.aliases, aliases) {
            return self;
        }
        // Prices depend on aliases.
        let prices = Arc::new(Cache::new(PRICES_CACHED_MAX));
        Arc::new(Policy { aliases: Arc::clone(aliases), prices, ..Arc::unwrap_or_clone(self) })
    }

    /// The aliases and the patterns of models that the upstreams name.
    pub fn served(&self) -> &BTreeSet<String> {
        &self.aliases.served
    }
}

/// A provider may accept another spelling of a model, such as `openai/O1-pro:nitro`. So the guess for an unknown name is at least the
/// price of the plain name. A plan that makes unknown models free has not guessed.
fn listed_or_guessed<'a>(book: &'a PriceBook, model: &str) -> Option<&'a Arc<Price>> {
    let price = book.price(model)?;
    if dearness(price) == 0 || has_own_price(book, model) {
        return Some(price);
    }
    let plain = model.rsplit('/').next()?.split(':').next()?.to_ascii_lowercase();
    let names = [plain.as_str(), undated(plain.trim_end_matches("-latest"))];
    names.into_iter().filter_map(|name| book.price(name)).chain([price]).max_by_key(|price| dearness(price))
}

/// A model's name without the date or the number of its version.
pub fn undated(model: &str) -> &str {
    let is_number = |part: &str| part.len() >= 2 && part.bytes().all(|byte| byte.is_ascii_digit());
    let mut stem = model;
    while let Some((before, _)) = stem.rsplit_once(['-', '@']).filter(|(_, last)| is_number(last)) {
        stem = before;
    }
    stem
}

fn has_own_price(book: &PriceBook, name: &str) -> bool {
    book.models.contains_key(&*pattern_of(name))
        || book.models.keys().any(|pattern| pattern != "*" && pattern_matches(pattern, name))
}

fn dearness(price: &Price) -> u64 {
    price.input.saturating_add(price.output)
}

/// No name of a request's models fits all limits on them. The ledger knows one model of a request, so one limit would not count it.
#[derive(Debug)]
pub struct Ambiguous {
    /// The name that fits the most limits.
    pub best: ModelName,
    /// Another name, and a limit that only this one fits.
    pub other: ModelName,
    pub limit: LimitId,
}

/// The lists of allowed models that bind a caller.
#[derive(Debug)]
pub struct Allowed {
    plan: Arc<Plan>,
    aliases: Arc<Aliases>,
    names: Vec<String>,
}

impl Allowed {
    /// Whether the caller may use every model.
    pub fn is_all(&self) -> bool {
        self.names.is_empty()
    }

    /// The first list that has neither the name that the caller has said nor the model behind it, with its name.
    pub fn refusing(&self, said: &str, model: &str) -> Option<(&str, &ModelList)> {
        let mut lists =
            self.names.iter().filter_map(|name| Some((name.as_str(), self.plan.allowed_models.get(name)?)));
        lists.find(|(_, list)| !list.allows(said) && (!list.allows(model) || self.aliases.hides(model)))
    }
}

impl Policy {
    /// The lists that bind the caller of a request.
    pub fn allowed(&self, request: &Request, labels: &SentLabels) -> Allowed {
        let Request { tenant, user, .. } = request;
        let binds = |list: &ModelList| {
            let tier = self.plan.tier_of(self.record(tenant));
            list.applies_to(tenant, tier, user.as_ref(), &labels.of_credential)
        };
        let lists = self.plan.allowed_models.iter().filter(|(_, list)| binds(list));
        Allowed {
            plan: Arc::clone(&self.plan),
            aliases: Arc::clone(&self.aliases),
            names: lists.map(|(name, _)| name.clone()).collect(),
        }
    }

    /// Whether there is an alias, or a limit that tells models apart.
    pub fn looks_at_models(&self) -> bool {
        !self.aliases.models.is_empty()
            || self.plan.limits.iter().any(|limit| limit.scope.model || !limit.matches.model.is_empty())
    }

    /// The providers' models that may answer to a name.
    pub fn models_behind<'a>(&'a self, name: &'a str) -> Vec<&'a str> {
        match self.aliases.models.get(name) {
            Some(models) => models.iter().map(String::as_str).collect(),
            None => vec![name],
        }
    }

    /// A provider's model and its aliases.
    pub fn names_of<'a>(&'a self, model: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::once(model).chain(self.aliases.aliases_of(model))
    }

    /// The name under which the ledger counts a request. It does not depend on which name the caller has said.
    ///
    /// `own`: the providers' models behind the request's model, the preferred one first. `further`: those that the body names besides.
    /// `None` if none of them has a valid name.
    pub fn counted_name(
        &self,
        request: &Request,
        own: &[&str],
        further: &[&str],
    ) -> Option<Result<ModelName, Ambiguous>> {
        if let ([model], []) = (own, further)
            && !self.aliases.of_model.contains_key(*model)
        {
            return model.parse().ok().map(Ok);
        }
        let book = self.plan.prices.as_ref();
        let dearness_of = |model: &str| self.price(model).map_or(0, |price| dearness(&price));
        let mut candidates = Vec::new();
        for (at, model) in own.iter().chain(further).enumerate() {
            for name in self.names_of(model).filter_map(|name| name.parse::<ModelName>().ok()) {
                let named = Request { model: Some(name.clone()), ..request.clone() };
                let limits: Vec<&Limit> =
                    self.plan.limits_for(&named).filter(|limit| self.may_bind(limit, request)).collect();
                let route = self.plan.routes.iter().position(|route| route.matches.matches(&named));
                // Otherwise any cheap model in front of a dear one would open a new balance for it.
                let has_balances = limits.iter().any(|limit| limit.scope.model);
                let is_further = at >= own.len();
                let is_dearer =
                    is_further && has_balances && own.iter().all(|own| dearness_of(own) < dearness_of(model));
                let dearer = if is_dearer { dearness_of(model) } else { 0 };
                let is_priced = book.is_some_and(|book| has_own_price(book, name.as_str()));
                let rank = (limits.len(), route.map(Reverse), dearer, Reverse(at), is_priced);
                let limits: BTreeSet<LimitId> = limits.into_iter().map(|limit| limit.id.clone()).collect();
                candidates.push((rank, name, limits));
            }
        }
        // Of equal ones, the first.
        let (_, best, counting) = candidates.iter().min_by_key(|(rank, ..)| Reverse(*rank))?;
        let missed =
            candidates.iter().find_map(|(_, name, limits)| Some((name, limits.difference(counting).next()?)));
        Some(match missed {
            None => Ok(best.clone()),
            Some((other, limit)) => {
                Err(Ambiguous { best: best.clone(), other: other.clone(), limit: limit.clone() })
            }
        })
    }

    /// False if a limit is for other tenants or tiers. Only the ledger knows all labels.
    fn may_bind(&self, limit: &Limit, request: &Request) -> bool {
        let fits = |patterns: &[String], name: Option<&str>| {
            patterns.is_empty()
                || name.is_some_and(|name| patterns.iter().any(|pattern| pattern_matches(pattern, name)))
        };
        let tier = self.plan.tier_of(self.record(&request.tenant));
        fits(&limit.audience.tenant, Some(request.tenant.as_str()))
            && fits(&limit.audience.tier, tier.map(|tier| tier.as_str()))
    }
}

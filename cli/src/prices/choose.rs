//! Selects the models to import from a price list. If several providers offer a model under the same name, it chooses
//! one of their prices.
//!
//! A price's *rank* is a list of its main amounts, by which prices are compared.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_matches;

use super::{Model, Notes, Reader, Reason, makers};

/// Which models to take; everything if empty.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// The chosen providers. The price of an earlier provider takes precedence.
    pub providers: Vec<String>,
    /// Patterns on the models' names.
    pub models: Vec<String>,
}

/// Parses a provider pattern. Both price lists write provider names in lower case.
pub fn check_provider(text: &str) -> Result<String, String> {
    check_pattern(&text.to_lowercase())
}

/// Parses a pattern: a name, or a prefix followed by `*`.
pub fn check_pattern(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("is empty".into());
    }
    if text.trim_suffix('*').contains('*') {
        return Err("has a * before its end".into());
    }
    Ok(text.to_owned())
}

impl Choice {
    /// Whether a model is chosen.
    pub fn has(&self, provider: &str, name: &str) -> bool {
        let is_from_one = || self.providers.iter().any(|wanted| is_from(provider, wanted));
        let fits_one = || self.models.iter().any(|pattern| pattern_matches(pattern, name));
        (self.providers.is_empty() || is_from_one()) && (self.models.is_empty() || fits_one())
    }
}

/// One model for each name that was read.
///
/// # Errors
/// The list has nothing from one of the chosen providers. The message says which ones it has.
pub fn choose(listed: Vec<Model>, reader: &mut Reader) -> Result<BTreeMap<String, Model>, String> {
    let Reader { choice, providers, notes, .. } = reader;
    let is_missing = |wanted: &&String| !providers.iter().any(|provider| is_from(provider, wanted));
    if let Some(missing) = choice.providers.iter().find(is_missing) {
        let known: Vec<&str> = providers.iter().map(String::as_str).collect();
        return Err(format!(
            "nothing in the list is from {missing:?}; its providers are {}",
            known.join(", ")
        ));
    }
    let mut by_name: BTreeMap<String, Vec<(usize, Model)>> = BTreeMap::new();
    for model in listed {
        if model.name.parse::<ModelName>().is_err() {
            notes.add(Reason::WrongName, &model.name, &model.provider);
            continue;
        }
        let provider_index = choice.providers.iter().position(|wanted| is_from(&model.provider, wanted));
        by_name.entry(model.name.clone()).or_default().push((provider_index.unwrap_or(0), model));
    }
    let is_of_maker = |model: &&Model| makers::rank_maker(&model.provider, &model.name).is_some();
    let maker_prices = by_name.values().flatten().map(|(_, model)| model).filter(is_of_maker);
    let maker_prices = maker_prices.map(|model| (strip_reseller(&model.name), model.price.rank())).collect();
    let pick_for_name = |(name, models)| Some((name, pick_model(models, choice, &maker_prices, notes)?));
    let chosen: BTreeMap<String, Model> = by_name.into_iter().filter_map(pick_for_name).collect();
    notes.forget_others(&chosen.values().map(|model| model.key.as_str()).collect());
    for model in chosen.values().filter(|model| model.price.is_free()) {
        notes.add(Reason::Free, &model.name, "");
    }
    Ok(chosen)
}

/// Whether `provider` matches `wanted`. LiteLLM appends the model family to some providers, as in `vertex_ai-anthropic_models`.
fn is_from(provider: &str, wanted: &str) -> bool {
    pattern_matches(wanted, provider)
        || provider.strip_prefix(wanted).is_some_and(|rest| rest.starts_with('-'))
}

/// The part of a name after the last `/`, in lower case. This removes the prefixes of resellers.
fn strip_reseller(name: &str) -> String {
    name.rsplit('/').next().unwrap_or(name).to_lowercase()
}

/// Picks one of several models with the same name. Each model comes with the index of its provider in the choice. Prefers the maker,
/// then a reseller that asks the maker's price, then the most frequent price, then the highest. A reseller's price of 0 often belongs
/// to a subscription, so it comes last. `maker_prices`: the makers' models, each with its price.
fn pick_model(
    mut models: Vec<(usize, Model)>,
    choice: &Choice,
    maker_prices: &BTreeSet<(String, Vec<u64>)>,
    notes: &mut Notes,
) -> Option<Model> {
    // Only models of the provider that the user listed first are candidates.
    let first = models.iter().map(|(provider_index, _)| *provider_index).min()?;
    models.retain(|(provider_index, _)| *provider_index == first);
    let mut frequency = BTreeMap::new();
    for (_, model) in &models {
        *frequency.entry(model.price.rank()).or_insert(0_usize) += 1;
    }
    if frequency.len() > 1 {
        for (_, model) in &models {
            notes.add(Reason::SeveralPrices, &model.name, &model.provider);
        }
    }
    let best = models.into_iter().min_by_key(|(_, model)| {
        let rank = model.price.rank();
        let is_exact_provider = choice.providers.get(first) == Some(&model.provider);
        let maker_rank = makers::rank_maker(&model.provider, &model.name).unwrap_or(usize::MAX);
        let has_maker_price = maker_prices.contains(&(strip_reseller(&model.name), rank.clone()));
        // Of a maker's entries with and without its prefix, the one with more prices counts.
        let is_resold = !model.is_plain && maker_rank == usize::MAX;
        // The smallest key wins, and `false` sorts before `true`.
        let origin = (!is_exact_provider, maker_rank, model.price.is_free(), !has_maker_price, is_resold);
        (origin, Reverse(frequency.get(&rank).copied()), Reverse(rank), Reverse(model.price.count_details()))
    });
    best.map(|(_, model)| model)
}

/// Drops models if there are more than `most`. Names with a `/` are dropped first: they are names of resellers and regions.
pub fn drop_excess_models(models: &mut BTreeMap<String, Model>, most: usize, notes: &mut Notes) {
    let mut names: Vec<String> = models.keys().cloned().collect();
    names.sort_by_key(|name| name.matches('/').count());
    for name in names.iter().skip(most) {
        models.remove(name);
        notes.add(Reason::TooMany, name, "");
    }
}

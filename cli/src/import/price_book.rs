//! Writes the `prices` of an imported plan. It has no guess: a model whose price is not certain is marked, and a budget refuses it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::admission::engine::policy::strip_date;
use holdfast_ledger::limits::PRICES_PER_PLAN_MAX;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::At;

use super::MARK;
use super::budget::{CURRENCY, LimitKind};
use super::limits::Limit;
use super::models::ModelGroup;
use super::notes::Notes;
use super::price_list::PriceList;
use crate::prices::marks::write_import_date;
use crate::prices::{Price, merge_by_upstream, write_price, write_word};

/// What a name costs at one upstream.
#[derive(Debug)]
pub struct Offer {
    pub upstream: String,
    /// The key of the price in the plan.
    pub pattern: String,
    /// The provider's name of the model.
    pub model: String,
    pub price: Price,
}

/// The offers by the key of their price, and by the provider's model.
#[derive(Default)]
struct Offers<'a> {
    models_by_pattern: BTreeMap<&'a str, BTreeSet<&'a str>>,
    by_model: BTreeMap<&'a str, Vec<&'a Offer>>,
}

impl<'a> Offers<'a> {
    fn new(all: &'a [Offer]) -> Offers<'a> {
        let mut offers = Offers::default();
        for offer in all {
            offers.models_by_pattern.entry(&offer.pattern).or_default().insert(&offer.model);
            offers.by_model.entry(&offer.model).or_default().push(offer);
        }
        offers
    }

    /// The price under a key, if it differs between upstreams. `highest`: the highest price of the key's own deployments.
    ///
    /// A gateway finds a price by the provider's model, whichever name the caller has sent. It takes the entry of that model, or else of
    /// its most expensive alias. So an entry also needs the upstreams of the model's other names.
    fn merge(&self, pattern: &str, highest: &Price, at: &At, notes: &mut Notes) -> Option<Price> {
        let offers = self.models_by_pattern.get(pattern)?.iter().flat_map(|model| &self.by_model[model]);
        let (own, others): (Vec<&Offer>, Vec<&Offer>) = offers.partition(|offer| offer.pattern == pattern);
        let mut by_upstream =
            BTreeMap::from_iter(own.iter().map(|offer| (offer.upstream.as_str(), &offer.price)));
        for offer in others {
            if *by_upstream.entry(&offer.upstream).or_insert(&offer.price) != &offer.price {
                let text = format!(
                    "has the same model and upstream as {:?}; at the gateway, both pay one of the two prices",
                    offer.pattern
                );
                notes.add(at, format!("model {pattern}"), text);
            }
        }
        by_upstream
            .values()
            .any(|price| *price != highest)
            .then(|| merge_by_upstream(highest, &Vec::from_iter(by_upstream)))
    }
}

/// The section, or an empty text if the plan needs none.
pub fn render(
    groups: &[ModelGroup],
    offers: &[Offer],
    list: Option<&PriceList>,
    limits: &[Limit],
    notes: &mut Notes,
) -> String {
    let has_money = limits.iter().any(|limit| matches!(limit.kind, LimitKind::Money(_)));
    if !has_money && groups.iter().all(|group| group.prices.is_empty()) {
        return String::new();
    }
    let lines = collect_lines(groups, &Offers::new(offers), notes);
    if let Some((pattern, (at, _))) = lines.iter().nth(PRICES_PER_PLAN_MAX) {
        let left_out = lines.len() - PRICES_PER_PLAN_MAX;
        notes.add(
            at,
            pattern,
            format!("{left_out} models have no price here: a plan has at most {PRICES_PER_PLAN_MAX}"),
        );
    }
    let mut text =
        "\nprices:\n  unknown: refuse # under a limit on money, a model needs a price\n".to_owned();
    text += if lines.is_empty() { "  models: {}\n" } else { "  models:\n" };
    for (pattern, (at, price)) in lines.iter().take(PRICES_PER_PLAN_MAX) {
        text += &format!("    {}: {} # {at}\n", write_word(pattern), write_price(price, CURRENCY));
    }
    for group in groups {
        let Some(at) = &group.unpriced_at else { continue };
        text += &format!(
            "    # {MARK}: {}: {{ input: ? USD, output: ? USD }} # {at}\n",
            write_word(&group.pattern)
        );
        let (places, other_way) = match list {
            Some(_) => {
                ("this file or in the price list", "name its entry of the list in model_info.base_model")
            }
            None => ("this file", "give LiteLLM's price list with --prices"),
        };
        let note = format!(
            "has no price in {places}, so a limit on money refuses it; write its price into the plan at {MARK}, or {other_way}"
        );
        notes.add(at, format!("model {}", group.name), note);
    }
    if list.is_some() { write_import_date(&text) } else { text }
}

/// The prices by their keys, each with its origin.
fn collect_lines<'a>(
    groups: &'a [ModelGroup],
    offers: &Offers<'_>,
    notes: &mut Notes,
) -> BTreeMap<String, (&'a At, Price)> {
    let mut lines = BTreeMap::new();
    // As in LiteLLM, a model's own name goes before a wildcard that has the name too.
    let (wildcards, exact): (Vec<_>, Vec<_>) = groups.iter().partition(|group| group.name.ends_with('*'));
    for group in exact.into_iter().chain(wildcards) {
        // A dated name follows its plain name, which may have further upstreams.
        let is_twin = |pattern: &str, price| {
            strip_date(pattern).is_some_and(|plain| group.prices.get(plain) == Some(price))
        };
        for (pattern, highest) in group.prices.iter().filter(|(pattern, price)| !is_twin(pattern, price)) {
            let price = offers.merge(pattern, highest, &group.at, notes).unwrap_or_else(|| highest.clone());
            let aliases = group.aliases.iter().filter(|_| *pattern == group.pattern);
            for key in aliases.chain([pattern]) {
                lines.entry(key.clone()).or_insert_with(|| (&group.at, price.clone()));
            }
        }
    }
    // A response pays the entry of the model that it names. So the models behind a router must not include those of other deployments.
    let listed_names = groups.iter().flat_map(|group| &group.listed_names).map(Option::as_deref);
    let own_names: Option<Vec<&str>> =
        listed_names.chain(offers.by_model.keys().map(|model| Some(*model))).collect();
    let own_names = own_names.map(|names| BTreeSet::from_iter(names.into_iter().map(simplify_name)));
    for group in groups.iter().filter(|group| !group.routed_models.is_empty()) {
        let Some(own_names) = &own_names else {
            let text = "is a router: add the prices of the models behind it, or name each Azure deployment's model in model_info.base_model";
            notes.add(&group.at, format!("model {}", group.name), text);
            continue;
        };
        for model in
            group.routed_models.iter().filter(|model| !own_names.contains(&simplify_name(&model.name)))
        {
            lines
                .entry(pattern_of(&model.name).into_owned())
                .or_insert_with(|| (&group.at, model.price.clone()));
        }
    }
    for group in groups.iter().filter(|group| group.unpriced_at.is_some()) {
        for key in group.aliases.iter().chain([&group.pattern]) {
            lines.remove(key);
        }
    }
    lines
}

/// A model's name without its prefixes and its date, in lower case.
fn simplify_name(name: &str) -> String {
    let name = name.rsplit('/').next().unwrap_or(name);
    strip_date(name).unwrap_or(name).to_lowercase()
}

//! Merges several prices of a model into one, under which every usage costs at least as much as under each of them.
//!
//! A plan derives what a price leaves out, so the higher of the written amounts is not enough. Instead, each amount of
//! the result is the higher of those that the ledger bills under the same options and for the same length of prompt.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::sync::Arc;

use holdfast_ledger::Plan;
use holdfast_ledger::limits::{PRICE_CONDITIONS_MAX, PRICE_DATES_MAX};
use holdfast_ledger::plan::{self, Conditions, Metered, TOKENS_PER_PRICE, TokenClasses, UPSTREAM};

use super::is_word;
use super::price::{Item, Price, Rates, Table, scale_amount};
use super::write::write_price;

/// One way in which a price may bill the requests that have certain options.
struct Tariff {
    /// The price with at most one table, and without factors.
    price: plan::Price,
    options: Conditions,
    /// The factors that the result has in its table, since a plan cannot have a table and a factor for one condition.
    percents: Vec<u32>,
}

/// A price that is merged.
struct Source<'a> {
    price: &'a Price,
    parsed: Arc<plan::Price>,
}

/// The places at which the merged price needs an amount.
struct Shape {
    lengths: BTreeSet<u64>,
    items: BTreeSet<Item>,
    /// The conditions of its tables.
    combinations: BTreeSet<Conditions>,
    /// The conditions of its factors.
    factors: BTreeSet<Conditions>,
}

/// Merges two prices. If a plan cannot hold one of them, returns that one, so that the check of the plan reports it.
pub fn merge_prices(one: &Price, other: &Price) -> Price {
    merge(&[one, other], &[])
}

/// A price that is `usual`, except at these upstreams.
pub fn merge_by_upstream(usual: &Price, upstreams: &[(&str, &Price)]) -> Price {
    merge(&[usual], upstreams)
}

fn merge(usual: &[&Price], upstreams: &[(&str, &Price)]) -> Price {
    let (names, own): (Vec<&str>, Vec<&Price>) = upstreams.iter().copied().unzip();
    let prices = [usual, &own].concat();
    let merge_at = |time| merge_present(&Vec::from_iter(prices.iter().map(|price| price.at(time))), &names);
    let times = BTreeSet::from_iter(prices.iter().flat_map(|price| price.later.keys().copied()));
    let later = times.into_iter().take(PRICE_DATES_MAX).map(|time| (time, merge_at(Some(time)))).collect();
    Price { later, ..merge_at(None) }
}

/// The last prices are those of `upstreams`.
fn merge_present(prices: &[&Price], upstreams: &[&str]) -> Price {
    let mut sources = Vec::new();
    for price in prices {
        let Some(parsed) = parse_as_in_plan(price) else { return (*price).clone() };
        sources.push(Source { price, parsed });
    }
    let shape = Shape::of(&sources, !upstreams.is_empty());
    let (usual_sources, own_sources) = sources.split_at(sources.len() - upstreams.len());
    let usual = shape.fill(usual_sources);
    let mut merged = usual.clone();
    for (upstream, source) in upstreams.iter().zip(own_sources.chunks(1)).filter(|(name, _)| is_word(name)) {
        add_upstream(&mut merged, upstream, shape.fill(source), &usual);
    }
    if merged.tables.len() + merged.factors.len() > PRICE_CONDITIONS_MAX {
        merged = shape.fill(&sources);
    }
    merged.input_max = sources.iter().filter_map(|source| source.price.input_max).max();
    // All models must accept the maximum of a completion.
    merged.output_max = sources.iter().filter_map(|source| source.price.output_max).min();
    drop_derived_rates(&mut merged);
    merged
}

/// Adds the conditions under which an upstream has its `own` price instead of the `usual` one. Both have the same shape.
fn add_upstream(merged: &mut Price, upstream: &str, own: Price, usual: &Price) {
    let at_upstream = |mut conditions: Conditions| {
        conditions.insert(UPSTREAM.to_owned(), upstream.to_owned());
        conditions
    };
    if own.base != usual.base || own.tables != usual.tables {
        let tables = once((Conditions::new(), own.base)).chain(own.tables);
        merged.tables.extend(tables.map(|(conditions, table)| (at_upstream(conditions), table)));
    }
}

impl Shape {
    /// `is_exact`: a factor that differs between the sources becomes a table, since it could not depend on the upstream otherwise.
    fn of(sources: &[Source<'_>], is_exact: bool) -> Shape {
        let prices = || sources.iter().map(|source| source.price);
        let tables =
            Vec::from_iter(prices().flat_map(|price| once(&price.base).chain(price.tables.values())));
        let factors = prices().flat_map(|price| price.factors.keys());
        let differs = |conditions: &&Conditions| {
            is_exact
                && prices()
                    .any(|price| price.factors.get(*conditions) != sources[0].price.factors.get(*conditions))
        };
        let combinations = combine_conditions(
            prices().flat_map(|price| price.tables.keys()).chain(factors.clone().filter(differs)),
        );
        Shape {
            lengths: tables.iter().flat_map(|table| table.above.keys().copied()).collect(),
            items: list_items(&tables),
            factors: factors.filter(|conditions| !combinations.contains(*conditions)).cloned().collect(),
            combinations,
        }
    }

    /// The price that has the highest amount of these sources at each place.
    fn fill(&self, sources: &[Source<'_>]) -> Price {
        let mut filled = Price::default();
        for options in &self.combinations {
            let of_source =
                |source: &Source<'_>| list_tariffs(source.price, &source.parsed, options, &self.combinations);
            let tariffs = Vec::from_iter(sources.iter().flat_map(of_source));
            let table = filled.table(options.clone());
            for above in once(None).chain(self.lengths.iter().copied().map(Some)) {
                for item in &self.items {
                    let highest = tariffs.iter().filter_map(|tariff| tariff.find_rate(*item, above)).max();
                    table.rates_mut(above).extend(highest.map(|amount| (*item, amount)));
                }
            }
        }
        // A discount of only one price stays as 100 %, since the gateway refuses a service tier that has no price.
        for conditions in &self.factors {
            let percents =
                sources.iter().map(|source| source.price.factors.get(conditions).copied().unwrap_or(100));
            filled.factors.extend(percents.max().map(|percent| (conditions.clone(), percent)));
        }
        filled
    }
}

/// The price as the ledger reads it from a plan.
fn parse_as_in_plan(price: &Price) -> Option<Arc<plan::Price>> {
    const HEAD: &str = "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: all }]\nlimits: {}\n";
    let document = format!("{HEAD}prices:\n  models:\n    model: {}\n", write_price(price, "USD"));
    Plan::parse(&document).ok()?.prices?.models.remove("model")
}

/// All that has a price in one of the tables. If a class of tokens has one, all classes have.
fn list_items(tables: &[&Table]) -> BTreeSet<Item> {
    let all_rates = tables.iter().flat_map(|table| once(&table.rates).chain(table.above.values()));
    let mut items: BTreeSet<Item> = all_rates.flat_map(|rates| rates.keys().copied()).collect();
    if items.iter().any(|item| item.is_class()) {
        items.extend(Item::CLASSES);
    }
    items
}

/// Each set of these conditions that one request can meet, also the empty set. Only one table applies to a request, so
/// each needs its own.
fn combine_conditions<'a>(all: impl Iterator<Item = &'a Conditions>) -> BTreeSet<Conditions> {
    let mut combinations = BTreeSet::from([Conditions::new()]);
    for conditions in all {
        for known in combinations.clone() {
            let mut joined = known.clone();
            joined.extend(conditions.clone());
            if fits(&known, &joined) {
                combinations.insert(joined);
            }
        }
    }
    combinations
}

fn fits(conditions: &Conditions, options: &Conditions) -> bool {
    conditions.iter().all(|(name, value)| options.get(name) == Some(value))
}

/// There are several tariffs if several tables fit equally well. The usage then decides which one costs most.
fn list_tariffs(
    price: &Price,
    parsed: &plan::Price,
    options: &Conditions,
    combinations: &BTreeSet<Conditions>,
) -> Vec<Tariff> {
    let mut percents = Vec::new();
    for (conditions, percent) in &price.factors {
        if combinations.contains(conditions) && fits(conditions, options) {
            percents.push(*percent);
        }
    }
    let make_tariff = |tables: BTreeMap<Conditions, plan::Price>| Tariff {
        price: plan::Price {
            tables,
            factors: BTreeMap::new(),
            service_tiers: BTreeMap::new(),
            ..parsed.clone()
        },
        options: options.clone(),
        percents: percents.clone(),
    };
    let fitting = || parsed.tables.iter().filter(|(conditions, _)| fits(conditions, options));
    let Some(most) = fitting().map(|(conditions, _)| conditions.len()).max() else {
        return vec![make_tariff(BTreeMap::new())];
    };
    fitting()
        .filter(|(conditions, _)| conditions.len() == most)
        .map(|(conditions, table)| make_tariff(BTreeMap::from([(conditions.clone(), table.clone())])))
        .collect()
}

impl Tariff {
    /// What the ledger bills for an item if the prompt is just longer than `above`. `None`: the item has no price.
    fn find_rate(&self, item: Item, above: Option<u64>) -> Option<u64> {
        let class = if item.is_class() { Some(item) } else { item.parent() };
        let tokens = make_tokens(class, above.map_or(0, |tokens| tokens.saturating_add(1)));
        let mut used = Metered { tokens, options: self.options.clone(), ..Metered::default() };
        if !item.is_class() {
            used = used.with(item.name(), 1);
        }
        let bill = self.price.bill(&used);
        let find_billed = |wanted: Item| bill.items.iter().find(|billed| billed.name == wanted.name());
        // A part of a class that has no price of its own is billed with its class.
        let mut amount = find_billed(item).or_else(|| find_billed(class?))?.price?;
        if matches!(item, Item::Each(_)) {
            return Some(amount / TOKENS_PER_PRICE);
        }
        for percent in &self.percents {
            amount = scale_amount(amount, (u64::from(*percent), 100));
        }
        Some(amount)
    }
}

/// The tokens of a request with a prompt of this length, and with at least one token of `class`.
fn make_tokens(class: Option<Item>, prompt: u64) -> TokenClasses {
    let none = TokenClasses::default();
    let count = prompt.max(1);
    match class {
        Some(Item::Input) => TokenClasses { input: count, ..none },
        Some(Item::Cached) => TokenClasses { cached: count, ..none },
        Some(Item::CacheWrite) => TokenClasses { cache_write: count, ..none },
        Some(Item::CacheWriteHour) => TokenClasses { cache_write_hour: count, ..none },
        Some(Item::AudioInput) => TokenClasses { audio_input: count, ..none },
        Some(Item::Output) => TokenClasses { input: prompt, output: 1, ..none },
        Some(Item::Reasoning) => TokenClasses { input: prompt, reasoning: 1, ..none },
        Some(Item::AudioOutput) => TokenClasses { input: prompt, audio_output: 1, ..none },
        Some(Item::PerMillion(_) | Item::Each(_)) | None => TokenClasses { input: prompt, ..none },
    }
}

/// Removes amounts that a plan would derive anyway, so that the price stays readable.
fn drop_derived_rates(price: &mut Price) {
    let base_rates = price.base.rates.clone();
    // Without classes, a table could become empty.
    if !base_rates.contains_key(&Item::Input) {
        return;
    }
    let mut constants = base_rates.clone();
    constants.retain(|item, _| !item.is_class());
    for rates in price.all_rates() {
        constants.retain(|item, amount| rates.get(item) == Some(&*amount));
    }
    let shorten = |rates: &mut Rates, outer: &Rates| {
        let whole = rates.clone();
        rates.retain(|item, _| !constants.contains_key(item) && !follows_parent(*item, &whole, outer));
    };
    for table in price.tables.values_mut() {
        for long_rates in table.above.values_mut() {
            shorten(long_rates, &table.rates);
        }
        shorten(&mut table.rates, &base_rates);
    }
    for long_rates in price.base.above.values_mut() {
        shorten(long_rates, &base_rates);
    }
    price.base = price.base.without_default_classes();
}

/// Whether a class costs as much as its parent, both in `rates` and in the `outer` rates from which a plan derives them.
fn follows_parent(item: Item, rates: &Rates, outer: &Rates) -> bool {
    let Some(parent) = item.parent() else { return false };
    item.is_class() && rates.get(&item) == rates.get(&parent) && outer.get(&item) == outer.get(&parent)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::prices::price::{IMAGE_OUTPUT, SERVICE_TIER, SPEED, make_condition};

    const QUANTITIES: [Item; 5] = [
        IMAGE_OUTPUT,
        Item::PerMillion("image_input"),
        Item::PerMillion("seconds"),
        Item::Each("web_search_requests"),
        Item::Each("requests"),
    ];
    const OPTIONS: [(&str, &str); 5] = [
        (SERVICE_TIER, "batch"),
        (SERVICE_TIER, "priority"),
        (SPEED, "fast"),
        ("inference_geo", "us"),
        ("search_context_size", "high"),
    ];

    /// The amounts are powers of two, so that no derived amount is rounded.
    fn draw_rates(random: &mut ChaCha8Rng) -> Rates {
        let mut rates = Rates::new();
        for item in Item::CLASSES.into_iter().chain(QUANTITIES) {
            let is_main = matches!(item, Item::Input | Item::Output);
            if is_main || random.random_bool(0.3) {
                let amount = 1_u64 << random.random_range(24..=28_u32);
                rates.insert(item, if random.random_bool(0.05) { 0 } else { amount });
            }
        }
        rates
    }

    fn draw_table(random: &mut ChaCha8Rng) -> Table {
        let mut table = Table { rates: draw_rates(random), ..Table::default() };
        for tokens in [100, 200, 300] {
            if random.random_bool(0.25) {
                table.above.insert(tokens, draw_rates(random));
            }
        }
        table
    }

    fn draw_price(random: &mut ChaCha8Rng) -> Price {
        let mut price = Price { base: draw_table(random), ..Price::default() };
        let singles = OPTIONS.map(|(option, value)| make_condition(option, value));
        let pair: Conditions = singles[0].clone().into_iter().chain(singles[4].clone()).collect();
        for conditions in singles.into_iter().chain([pair]) {
            if random.random_bool(0.2) {
                price.tables.insert(conditions, draw_table(random));
            } else if random.random_bool(0.4) {
                price.factors.insert(conditions, [50, 200, 400][random.random_range(0..3_usize)]);
            }
        }
        price
    }

    fn draw_usage(random: &mut ChaCha8Rng) -> Metered {
        let mut draw_count = || if random.random_bool(0.3) { random.random_range(0..250_u64) } else { 0 };
        let mut used = Metered::of(TokenClasses {
            input: draw_count(),
            output: draw_count(),
            cached: draw_count(),
            reasoning: draw_count(),
            cache_write: draw_count(),
            cache_write_hour: draw_count(),
            audio_input: draw_count(),
            audio_output: draw_count(),
        });
        for item in QUANTITIES {
            used = used.with(item.name(), draw_count());
        }
        for (option, value) in OPTIONS {
            if random.random_bool(0.3) {
                used = used.with_option(option, value);
            }
        }
        used
    }

    #[test]
    fn no_usage_costs_less_under_a_merged_price() {
        for seed in 0..200 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let sources = [draw_price(&mut random), draw_price(&mut random)];
            let merged = parse_as_in_plan(&merge_prices(&sources[0], &sources[1])).unwrap();
            for source in &sources {
                let source = parse_as_in_plan(source).unwrap();
                for (option, value) in OPTIONS {
                    assert!(merged.knows(option, value) || !source.knows(option, value), "seed {seed}");
                }
                for _ in 0..100 {
                    let used = draw_usage(&mut random);
                    assert!(merged.bill(&used).cost() >= source.bill(&used).cost(), "seed {seed}: {used:?}");
                }
            }
        }
    }

    #[test]
    fn each_upstream_keeps_its_own_price_before_and_after_a_date() {
        let from: plan::UtcTime = "2099-01-01".parse().unwrap();
        let in_force = |price: &Price, unix_ms| {
            let models = [(String::new(), parse_as_in_plan(price).unwrap())].into();
            plan::PriceBook { models, ..Default::default() }.at(unix_ms).models.remove("").unwrap()
        };
        for seed in 0..100 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let [mut one, other, later] = [(); 3].map(|()| {
                let mut price = draw_price(&mut random);
                // What only one price has is not free at the other, and tables that tie are merged.
                price.retain(|item, _| item.is_class());
                price.tables.retain(|conditions, _| conditions.keys().eq([SERVICE_TIER]));
                price.factors.retain(|conditions, _| conditions.keys().eq([SPEED]));
                price
            });
            let first = one.clone();
            one.later.insert(from, later.clone());
            let merged = merge_by_upstream(&other, &[("a", &one), ("b", &other)]);
            for (unix_ms, upstream, source) in
                [(0, "a", &first), (from.unix_ms(), "a", &later), (from.unix_ms(), "b", &other)]
            {
                let [merged, source] = [&merged, source].map(|price| in_force(price, unix_ms));
                for _ in 0..30 {
                    let used = draw_usage(&mut random).with_option(UPSTREAM, upstream);
                    assert_eq!(merged.bill(&used).cost(), source.bill(&used).cost(), "seed {seed}: {used:?}");
                }
            }
        }
    }

    #[test]
    fn a_merged_price_has_only_what_a_plan_cannot_derive() {
        let make_price = |input, output| {
            let mut price = Price::default();
            price.put(Conditions::new(), None, Item::Input, input);
            price.put(Conditions::new(), None, Item::Output, output);
            price.factors.insert(make_condition(SERVICE_TIER, "batch"), 50);
            price
        };
        let mut tiered = make_price(3_000_000, 15_000_000);
        tiered.put(Conditions::new(), Some(200_000), Item::Input, 6_000_000);
        tiered.put(Conditions::new(), None, Item::Each("web_search_requests"), 10_000);
        tiered.factors.insert(make_condition(SERVICE_TIER, "flex"), 50);
        assert_eq!(
            write_price(&merge_prices(&tiered, &make_price(4_000_000, 10_000_000)), "USD"),
            "{ input: 4 USD, output: 15 USD, each: { web_search_requests: 0.01 USD }, \
             above: { 200000: { input: 6 USD, output: 15 USD } }, discount: { batch: 50% }, \
             when: { service_tier=flex: 100% } }"
        );
    }
}

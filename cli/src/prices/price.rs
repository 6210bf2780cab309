//! Holds all prices of one model during the import of a price list, and reduces them to the shortest form that a plan
//! allows. A model has base prices, and may have other prices for long prompts or for request options such as a service
//! tier.
//!
//! `Conditions` are the options that a request must have, such as `service_tier=batch`. Their prices are either a whole
//! *table*, or a *factor*: one percentage of the base prices. A class without a price has that of its *parent*; for
//! example, cached tokens then cost as much as input.

use std::collections::BTreeMap;

use holdfast_ledger::limits::FACTOR_PERCENT_MAX;
use holdfast_ledger::plan::{self, CLASSES, Conditions, TOKEN_PARTS, TOKENS_PER_PRICE, UtcTime};

/// The option that names the service tier.
pub const SERVICE_TIER: &str = "service_tier";
/// The option that names the speed.
pub const SPEED: &str = "speed";
/// The option that names the mode of reasoning.
pub const REASONING_MODE: &str = "reasoning_mode";

/// Pictures that were made.
pub const IMAGES: Item = Item::Each("images");
/// Pictures in the request.
pub const INPUT_IMAGES: Item = Item::Each("input_images");
/// Pixels that were made.
pub const PIXELS: Item = Item::PerMillion("pixels");
/// Tokens of pictures that were made.
pub const IMAGE_OUTPUT: Item = Item::PerMillion("image_output");

/// What a price is for, in the order in which a plan lists it. The classes of tokens are in the order of [`CLASSES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// Tokens of the prompt.
    Input,
    /// Tokens of the completion.
    Output,
    /// Cached tokens.
    Cached,
    /// Reasoning tokens.
    Reasoning,
    /// Tokens written to the cache.
    CacheWrite,
    /// Tokens written to the cache for an hour or longer.
    CacheWriteHour,
    /// Audio tokens in the prompt.
    AudioInput,
    /// Audio tokens in the completion.
    AudioOutput,
    /// Another quantity, by the million.
    PerMillion(&'static str),
    /// Another quantity, by the piece. Factors do not change its price.
    Each(&'static str),
}

/// Amounts in millionths of the plan's currency: for one piece of an [`Item::Each`], and for a million of all others.
pub type Rates = BTreeMap<Item, u64>;

/// The prices under one condition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The prices.
    pub rates: Rates,
    /// Prices of requests whose prompt has more tokens than the key.
    pub above: BTreeMap<u64, Rates>,
}

/// All prices of a model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Price {
    /// Those of a request without options.
    pub base: Table,
    /// Those of requests with options.
    pub tables: BTreeMap<Conditions, Table>,
    /// What requests with options cost, in percent.
    pub factors: BTreeMap<Conditions, u32>,
    /// The longest prompt that the model takes, tokens.
    pub input_max: Option<u64>,
    /// The longest completion that the model takes, tokens.
    pub output_max: Option<u64>,
    /// Whole prices that replace this one, by their beginning.
    pub later: BTreeMap<UtcTime, Price>,
}

/// The condition that an option has a value.
pub fn make_condition(option: &str, value: &str) -> Conditions {
    [(option.to_owned(), value.to_owned())].into()
}

/// `amount` times `after` divided by `before`, rounded up.
pub fn scale_amount(amount: u64, (after, before): (u64, u64)) -> u64 {
    let product = u128::from(amount) * u128::from(after);
    u64::try_from(product.div_ceil(before.max(1).into())).unwrap_or(u64::MAX)
}

impl Item {
    /// The classes of tokens.
    pub const CLASSES: [Item; 8] = [
        Item::Input,
        Item::Output,
        Item::Cached,
        Item::Reasoning,
        Item::CacheWrite,
        Item::CacheWriteHour,
        Item::AudioInput,
        Item::AudioOutput,
    ];

    /// Its name in a plan.
    pub fn name(self) -> &'static str {
        match self {
            Item::PerMillion(name) | Item::Each(name) => name,
            class => CLASSES[Item::CLASSES.iter().take_while(|other| **other != class).count()],
        }
    }

    /// Whether it is a class of tokens.
    pub fn is_class(self) -> bool {
        !matches!(self, Item::PerMillion(_) | Item::Each(_))
    }

    /// The class whose price it has if it has none of its own.
    pub(super) fn parent(self) -> Option<Item> {
        match self {
            Item::Input | Item::Output | Item::Each(_) => None,
            Item::Cached | Item::CacheWrite | Item::AudioInput => Some(Item::Input),
            Item::Reasoning | Item::AudioOutput => Some(Item::Output),
            Item::CacheWriteHour => Some(Item::CacheWrite),
            Item::PerMillion(name) => {
                let (_, class) = TOKEN_PARTS.iter().find(|(part, _)| *part == name)?;
                Item::CLASSES.into_iter().find(|item| item.name() == *class)
            }
        }
    }

    fn is_of_completion(self) -> bool {
        self == Item::Output || self.parent().is_some_and(Item::is_of_completion)
    }
}

/// A plan's price of a quantity.
fn read_quantity(name: &str, rate: plan::Rate) -> (Item, u64) {
    // The other names of items are constants. The command ends soon, so these few may stay in memory too.
    let name = name.to_owned().leak();
    if rate.is_fixed {
        (Item::Each(name), rate.per_million / TOKENS_PER_PRICE)
    } else {
        (Item::PerMillion(name), rate.per_million)
    }
}

/// The amounts of a plan's price, without those that the plan derives from `base`.
fn read_rates(price: &plan::Price, base: &plan::Price) -> Rates {
    let own: Rates = Item::CLASSES.into_iter().zip(price.classes()).collect();
    let of_base: Rates = Item::CLASSES.into_iter().zip(base.classes()).collect();
    let derive = |class: &Item| match class.parent() {
        Some(parent) => scale_amount(of_base[class], (own[&parent], of_base[&parent])),
        None => of_base[class],
    };
    let mut rates = own.clone();
    rates.retain(|class, amount| *amount != derive(class));
    rates.extend(price.quantities.iter().map(|(name, rate)| read_quantity(name, *rate)));
    rates
}

impl Table {
    fn from_plan(table: &plan::Price, base: &plan::Price) -> Table {
        let above = table.above.iter().map(|(tokens, price)| (*tokens, read_rates(price, table))).collect();
        Table { rates: read_rates(table, base), above }
    }

    /// The prices above a length of the prompt, or the others.
    pub fn rates_mut(&mut self, above: Option<u64>) -> &mut Rates {
        match above {
            Some(tokens) => self.above.entry(tokens).or_default(),
            None => &mut self.rates,
        }
    }

    /// What an item costs, by its own price or that of its class.
    pub fn cost(&self, item: Item) -> Option<u64> {
        self.rates.get(&item).copied().or_else(|| self.cost(item.parent()?))
    }

    /// This table without the classes that only repeat their parent. They then follow an edit of the parent.
    pub fn without_default_classes(&self) -> Table {
        let is_default = |item: Item, amount: u64| {
            item.is_class() && item.parent().and_then(|parent| self.cost(parent)) == Some(amount)
        };
        let mut shorter = self.clone();
        shorter.rates.retain(|item, amount| !is_default(*item, *amount));
        shorter
    }

    /// What an item costs in a request with a long prompt. `None` also if the plan would compute the price.
    fn cost_above(&self, tokens: u64, item: Item) -> Option<u64> {
        let own = self.above.get(&tokens)?.get(&item).copied();
        own.or_else(|| self.cost_above(tokens, item.parent().filter(|_| !self.rates.contains_key(&item))?))
    }

    /// Fills in the prices of input, output and per-million items that this service tier lacks, since a plan would
    /// charge the base price for them. Each is the base price, scaled by the ratio of the tier's input or output price
    /// to that of `base`.
    fn complete(&mut self, base: &Table) {
        let ratio = |item| Some((*self.rates.get(&item)?, base.cost(item).filter(|cost| *cost > 0)?));
        let input = ratio(Item::Input);
        let output = ratio(Item::Output);
        let (Some(input), Some(output)) = (input.or(output), output.or(input)) else { return };
        let fill = |tier_rates: &mut Rates, base_rates: &Rates| {
            for (item, amount) in base_rates {
                if matches!(item, Item::Input | Item::Output | Item::PerMillion(_)) {
                    let ratio = if item.is_of_completion() { output } else { input };
                    tier_rates.entry(*item).or_insert(scale_amount(*amount, ratio));
                }
            }
        };
        fill(&mut self.rates, &base.rates);
        if !self.above.is_empty() {
            for (tokens, rates) in &base.above {
                fill(self.above.entry(*tokens).or_default(), rates);
            }
        }
    }

    /// The whole percentage that turns the prices of `base` into all prices of this table. `None` if there is no such
    /// percentage, or if it is too high for a plan.
    fn percent_of(&self, base: &Table) -> Option<u32> {
        let main = |item| Some((*self.rates.get(&item)?, base.cost(item).filter(|cost| *cost > 0)?));
        let (tier_price, base_price) = main(Item::Input).or_else(|| main(Item::Output))?;
        // Rounding up in half percents and then halving gives the nearest whole percentage.
        let percent = u32::try_from(scale_amount(tier_price, (200, base_price)) / 2).ok()?;
        // Both amounts may have been rounded up to a millionth.
        let tolerance = u64::from(percent.div_ceil(100));
        let fits = |item: &Item, tier_price: &u64, base_price: Option<u64>| match item {
            Item::Each(_) => base_price == Some(*tier_price),
            _ => base_price.is_some_and(|base_price| {
                scale_amount(base_price, (percent.into(), 100)).abs_diff(*tier_price) <= tolerance
            }),
        };
        let mut long_prompt_rates =
            self.above.iter().flat_map(|(tokens, rates)| rates.iter().map(|rate| (*tokens, rate)));
        let is_uniform = self.rates.iter().all(|(item, tier_price)| fits(item, tier_price, base.cost(*item)))
            && long_prompt_rates
                .all(|(tokens, (item, tier_price))| fits(item, tier_price, base.cost_above(tokens, *item)));
        Some(percent).filter(|percent| is_uniform && *percent <= FACTOR_PERCENT_MAX)
    }
}

impl Price {
    /// The table of a condition; the base for none.
    pub fn table(&mut self, conditions: Conditions) -> &mut Table {
        if conditions.is_empty() { &mut self.base } else { self.tables.entry(conditions).or_default() }
    }

    /// The price that is in force at a time. `None` stands for the present.
    pub fn at(&self, time: Option<UtcTime>) -> &Price {
        time.and_then(|time| self.later.range(..=time).next_back()).map_or(self, |(_, price)| price)
    }

    /// Sets a price. Of two for the same thing, the higher one counts.
    pub fn put(&mut self, conditions: Conditions, above: Option<u64>, item: Item, amount: u64) {
        let known = self.table(conditions).rates_mut(above).entry(item).or_default();
        *known = amount.max(*known);
    }

    /// The prices by which models are compared: input and output. If both are 0, the prices of the items that are not
    /// classes follow.
    pub fn rank(&self) -> Vec<u64> {
        let main = [Item::Input, Item::Output].map(|item| self.base.cost(item).unwrap_or(0));
        let others = self.base.rates.iter().filter(|(item, _)| !item.is_class() && main == [0, 0]);
        main.into_iter().chain(others.map(|(_, amount)| *amount)).collect()
    }

    /// Whether a request without options costs nothing.
    pub fn is_free(&self) -> bool {
        self.base.rates.values().all(|amount| *amount == 0)
    }

    /// How many amounts and factors it has.
    pub fn count_details(&self) -> usize {
        self.base.rates.len() + self.base.above.len() + self.tables.len() + self.factors.len()
    }

    pub(super) fn all_rates(&mut self) -> impl Iterator<Item = &mut Rates> {
        let tables = std::iter::once(&mut self.base).chain(self.tables.values_mut());
        tables.flat_map(|table| std::iter::once(&mut table.rates).chain(table.above.values_mut()))
    }

    /// Keeps the amounts for which `is_kept` is true. Returns whether one above 0 was removed.
    pub fn retain(&mut self, is_kept: impl Fn(Item, u64) -> bool) -> bool {
        let mut is_changed = false;
        for rates in self.all_rates() {
            is_changed |= rates.iter().any(|(item, amount)| *amount > 0 && !is_kept(*item, *amount));
            rates.retain(|item, amount| is_kept(*item, *amount));
        }
        for table in std::iter::once(&mut self.base).chain(self.tables.values_mut()) {
            table.above.retain(|_, rates| !rates.is_empty());
        }
        self.tables.retain(|_, table| *table != Table::default());
        is_changed
    }

    /// Takes from a plan's price what this one says nothing about: fees for tools, and prices for options and long prompts. Returns
    /// whether it has taken prices of tokens, which do not follow the list's.
    pub fn keep_unlisted(&mut self, before: &plan::Price) -> bool {
        let listed_items: Vec<&str> = self.all_rates().flatten().map(|(item, _)| item.name()).collect();
        for (name, rate) in &before.quantities {
            if rate.is_fixed && name.ends_with("_requests") && !listed_items.contains(&name.as_str()) {
                self.base.rates.extend([read_quantity(name, *rate)]);
            }
        }
        let listed_values: Vec<String> =
            self.factors.keys().chain(self.tables.keys()).flat_map(Conditions::values).cloned().collect();
        let tiers =
            before.service_tiers.iter().map(|(tier, percent)| (make_condition(SERVICE_TIER, tier), *percent));
        let is_listed =
            |conditions: &Conditions| conditions.values().all(|value| listed_values.contains(value));
        self.factors
            .extend(tiers.chain(before.factors.clone()).filter(|(conditions, _)| !is_listed(conditions)));

        let mut has_own_amounts = false;
        for later in self.later.values_mut() {
            has_own_amounts |= later.keep_unlisted(before);
        }
        for (conditions, table) in before.tables.iter().filter(|(conditions, _)| !is_listed(conditions)) {
            self.tables.insert(conditions.clone(), Table::from_plan(table, before));
            has_own_amounts = true;
        }
        if self.base.above.is_empty() && !before.above.is_empty() {
            self.base.above = Table::from_plan(before, before).above;
            has_own_amounts = true;
        }
        has_own_amounts
    }

    /// Multiplies all amounts that factors change. `millionths`: 1 100 000 adds a tenth.
    pub fn scale(&mut self, millionths: u64) {
        for later in self.later.values_mut() {
            later.scale(millionths);
        }
        for (item, amount) in self.all_rates().flatten() {
            if !matches!(item, Item::Each(_)) {
                *amount = scale_amount(*amount, (millionths, 1_000_000));
            }
        }
    }

    /// Brings what a list says into the form of a plan: whole tables for service tiers, or factors where that is the same.
    pub fn normalize(&mut self) {
        let is_tier = |conditions: &Conditions| {
            [SERVICE_TIER, SPEED, REASONING_MODE].iter().any(|o| conditions.contains_key(*o))
        };
        // OpenAI has two names for this tier.
        if let Some(table) = self.tables.get(&make_condition(SERVICE_TIER, "priority")).cloned() {
            self.tables.entry(make_condition(SERVICE_TIER, "fast")).or_insert(table);
        }
        let (tiers, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            std::mem::take(&mut self.tables).into_iter().partition(|(conditions, _)| is_tier(conditions));
        for (conditions, mut table) in tiers {
            // The table says what a factor for the same condition would say again.
            self.factors.remove(&conditions);
            table.complete(&self.base);
            if let Some(percent) = table.percent_of(&self.base) {
                self.factors.insert(conditions, percent);
                continue;
            }
            // Only one table applies to a request. So each combination of this tier with other options needs its own
            // table.
            for (other_conditions, other_table) in &others {
                let mut both = conditions.clone();
                let mut joined = table.clone();
                both.extend(other_conditions.clone());
                joined.rates = other_table.rates.clone().into_iter().chain(joined.rates).collect();
                self.tables.insert(both, joined);
            }
            self.tables.insert(conditions, table);
        }
        self.tables.extend(others);
    }
}

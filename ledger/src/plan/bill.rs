//! The cost of one request: each quantity times its price, times the factors.
//!
//! A *table* is an alternative set of prices for requests with certain options. `above` has the prices for long
//! prompts. A *factor* is a percentage that multiplies the cost, such as a discount.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::price::{CLASSES, Conditions, Price, Rate, TOKENS_PER_PRICE, TokenClasses, scale_price};
use crate::exact::Exact;
use crate::unit::saturate;

/// Quantities that are tokens of a class, each with that class. If a price does not name one, it has the price of its class.
pub const TOKEN_PARTS: [(&str, &str); 6] = [
    ("cached_audio", "cached"),
    ("cached_image", "cached"),
    ("image_input", "input"),
    ("video_input", "input"),
    ("image_output", "output"),
    ("video_output", "output"),
];

/// The option that names the upstream which has answered.
pub const UPSTREAM: &str = "upstream";

/// The quantity that every request has once, unless it says otherwise.
const REQUESTS: &str = "requests";

/// The options whose values `discount` and `surcharge` name.
const TIER_OPTIONS: [&str; 2] = ["service_tier", "speed"];

/// With more factors, the divisor of a cost could overflow.
const FACTORS_MAX: usize = 4;

/// What a request has used, or may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metered {
    /// Its tokens.
    pub tokens: TokenClasses,
    /// All else that may have a price, by name. The [`TOKEN_PARTS`] are also in `tokens`.
    pub quantities: BTreeMap<String, u64>,
    /// What prices may depend on, such as `service_tier`.
    pub options: BTreeMap<String, String>,
}

/// One item of a [`Bill`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BillItem {
    /// A class of tokens, or another quantity.
    pub name: Cow<'static, str>,
    /// How many were used.
    pub quantity: u64,
    /// What a million cost. `None`: the plan does not say, and they cost nothing.
    pub price: Option<u64>,
}

/// The arithmetic of a cost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bill {
    /// What was used.
    pub items: Vec<BillItem>,
    /// Factors of the sum, as (name, percent). A factor of 100 changes nothing, and only says where the prices come
    /// from.
    pub factors: Vec<(String, u32)>,
}

impl Metered {
    /// Only tokens.
    pub fn of(tokens: TokenClasses) -> Metered {
        Metered { tokens, ..Metered::default() }
    }

    /// The same with a quantity.
    #[must_use]
    pub fn with(mut self, name: &str, quantity: u64) -> Metered {
        self.quantities.insert(name.to_owned(), quantity);
        self
    }

    /// The same with an option.
    #[must_use]
    pub fn with_option(mut self, name: &str, value: &str) -> Metered {
        self.options.insert(name.to_owned(), value.to_owned());
        self
    }

    fn fits(&self, conditions: &Conditions) -> bool {
        conditions.iter().all(|(name, value)| self.options.get(name) == Some(value))
    }
}

/// Conditions as a plan has them: `quality=hd,size=1024x1024`.
pub(super) fn write_conditions(conditions: &Conditions) -> String {
    conditions.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
}

/// The items of a bill that are not whole classes of tokens.
struct QuantityItems {
    /// Items to which the factors apply.
    other_items: Vec<BillItem>,
    /// Fixed fees, to which they do not apply.
    fixed_items: Vec<BillItem>,
}

/// Makes the items for a request's named quantities. `counts`: the tokens of each class that are not billed yet.
fn bill_quantities(
    used: &Metered,
    find_rate: impl Fn(&str) -> Option<Rate>,
    counts: &mut [u64],
) -> QuantityItems {
    let mut other_items = Vec::new();
    let mut fixed_items = Vec::new();
    let implicit_request = (!used.quantities.contains_key(REQUESTS)).then_some((REQUESTS, 1));
    let named = used.quantities.iter().map(|(name, quantity)| (name.as_str(), *quantity));
    for (name, mut quantity) in named.chain(implicit_request) {
        let rate = find_rate(name);
        let part_of = TOKEN_PARTS.iter().find(|(part, _)| *part == name);
        if rate.is_none() && (part_of.is_some() || name == REQUESTS) {
            continue;
        }
        // Tokens with their own price are subtracted from their class, so that they are not billed twice.
        if let Some(class) = part_of.and_then(|(_, of)| CLASSES.iter().position(|class| class == of)) {
            quantity = quantity.min(counts[class]);
            counts[class].decrease(quantity);
        }
        let list = if rate.is_some_and(|rate| rate.is_fixed) { &mut fixed_items } else { &mut other_items };
        let price = rate.map(|Rate { per_million, .. }| per_million);
        list.extend((quantity > 0).then(|| BillItem { name: name.to_owned().into(), quantity, price }));
    }
    QuantityItems { other_items, fixed_items }
}

impl Price {
    /// Whether a quantity has a price, in any of the tables.
    pub fn names(&self, quantity: &str) -> bool {
        self.quantities.contains_key(quantity)
            || self.above.values().chain(self.tables.values()).any(|table| table.names(quantity))
    }

    /// Whether the price says what this value of an option costs.
    pub fn knows(&self, option: &str, value: &str) -> bool {
        let mut conditions = self.factors.keys().chain(self.tables.keys());
        (TIER_OPTIONS.contains(&option) && self.service_tiers.contains_key(value))
            || conditions.any(|conditions| conditions.get(option).is_some_and(|known| known == value))
    }

    /// The upstreams that the price's conditions name. A name may come several times.
    pub fn list_upstreams(&self) -> impl Iterator<Item = &String> {
        self.factors.keys().chain(self.tables.keys()).filter_map(|conditions| conditions.get(UPSTREAM))
    }

    /// The highest bill at one of these upstreams. If the list is empty, any upstream may answer.
    pub fn bill_at_dearest(&self, upstreams: &[String], used: &Metered) -> Bill {
        if self.list_upstreams().next().is_none() {
            return self.bill(used);
        }
        let bill_at = |upstream: &String| self.bill(&used.clone().with_option(UPSTREAM, upstream));
        let highest = match upstreams {
            [] => self.list_upstreams().map(bill_at).chain([self.bill(used)]).max_by_key(Bill::cost),
            _ => upstreams.iter().map(bill_at).max_by_key(Bill::cost),
        };
        highest.unwrap_or_default()
    }

    /// Computes a request's bill. Of the tables that match its options, the one with the most conditions is used. If
    /// there are several, the most expensive one is used.
    pub fn bill(&self, used: &Metered) -> Bill {
        let fitting = || self.tables.iter().filter(|(conditions, _)| used.fits(conditions));
        let most = fitting().map(|(conditions, _)| conditions.len()).max();
        let best = fitting().filter(|(conditions, _)| Some(conditions.len()) == most);
        let bills = best.map(|table| self.bill_with_table(Some(table), used));
        bills.max_by_key(Bill::cost).unwrap_or_else(|| self.bill_with_table(None, used))
    }

    fn bill_with_table(&self, table: Option<(&Conditions, &Price)>, used: &Metered) -> Bill {
        let prompt = used.tokens.prompt();
        let long_price = self.find_long_prompt_price(prompt);
        let table_long_price = table.and_then(|(_, table)| table.find_long_prompt_price(prompt));
        // The token prices come from the table if there is one, and from its long-prompt prices if they apply. A table
        // without any long-prompt prices is raised by the same ratio as the base prices.
        let class_prices = match (table, table_long_price, long_price) {
            (_, Some(long_price), _) | (None, _, Some(long_price)) => long_price.classes(),
            (Some((_, table)), _, Some(long_price)) if table.above.is_empty() => {
                let [table_prices, base, long_price] = [table, self, long_price].map(Price::classes);
                std::array::from_fn(|class| scale_price(table_prices[class], base[class], long_price[class]))
            }
            (Some((_, table)), ..) => table.classes(),
            (None, ..) => self.classes(),
        };
        // Other quantities take their price from the first of these that has one.
        let tables = [table_long_price, table.map(|(_, table)| table), long_price, Some(self)];
        let find_rate =
            |name: &str| tables.iter().flatten().find_map(|table| table.quantities.get(name)).copied();

        let mut counts = used.tokens.counts();
        let QuantityItems { other_items, mut fixed_items } = bill_quantities(used, find_rate, &mut counts);
        let tokens = (0..CLASSES.len()).filter(|class| counts[*class] > 0).map(|class| BillItem {
            name: CLASSES[class].into(),
            quantity: counts[class],
            price: Some(class_prices[class]),
        });
        let mut bill =
            Bill { items: tokens.chain(other_items).collect(), factors: self.collect_factors(used) };
        // Factors must not apply to fixed fees. So they are multiplied into the other prices before these fees are
        // added.
        if !fixed_items.is_empty() || bill.factors.len() > FACTORS_MAX {
            bill.fold_factors();
        }
        bill.items.append(&mut fixed_items);
        bill.factors.extend(table.map(|(conditions, _)| (write_conditions(conditions), 100)));
        bill
    }

    fn find_long_prompt_price(&self, tokens: u64) -> Option<&Price> {
        self.above.range(..tokens).next_back().map(|(_, price)| price)
    }

    fn collect_factors(&self, used: &Metered) -> Vec<(String, u32)> {
        let tiers = TIER_OPTIONS.iter().filter_map(|option| used.options.get(*option));
        let mut factors: Vec<_> =
            tiers.filter_map(|tier| Some((tier.clone(), *self.service_tiers.get(tier)?))).collect();
        factors.dedup();
        let fitting = self.factors.iter().filter(|(conditions, _)| used.fits(conditions));
        factors.extend(fitting.map(|(conditions, percent)| (write_conditions(conditions), *percent)));
        factors
    }
}

impl Bill {
    /// The cost, rounded up to a whole millionth, at most `u64::MAX`.
    pub fn cost(&self) -> u64 {
        let percents = self.factors.iter().map(|(_, percent)| u128::from(*percent));
        // The sum of several products of two u64 may overflow u128. Then the cost is above `u64::MAX` at any factors.
        let mut sum = self.items.iter().fold(0_u128, |sum, item| {
            sum.saturating_add(u128::from(item.quantity).times(item.price.unwrap_or(0).into()))
        });
        let mut divisor = u128::from(TOKENS_PER_PRICE);
        for percent in percents.filter(|percent| *percent != 100) {
            sum = sum.saturating_mul(percent);
            divisor = divisor.saturating_mul(100);
        }
        saturate(sum.div_ceil(divisor))
    }

    /// The names of what was used and has no price.
    pub fn unpriced(&self) -> impl Iterator<Item = &str> {
        self.items.iter().filter(|item| item.price.is_none()).map(|item| &*item.name)
    }

    /// Adds another part of the same request, such as the answer of a second model. An item that this bill has at another price gets
    /// `label` behind its name.
    pub fn add(&mut self, mut other: Bill, label: &str) {
        if self.factors != other.factors {
            self.fold_factors();
            other.fold_factors();
            self.factors.extend(other.factors.into_iter().find(|_| self.factors.is_empty()));
        }
        for mut item in other.items {
            if self.items.iter().any(|existing| existing.name == item.name && existing.price != item.price) {
                item.name = format!("{} ({label})", item.name).into();
            }
            match self
                .items
                .iter_mut()
                .find(|existing| existing.name == item.name && existing.price == item.price)
            {
                Some(existing) => existing.quantity = existing.quantity.saturating_add(item.quantity),
                None => self.items.push(item),
            }
        }
    }

    /// Multiplies the prices by the factors, so that items can follow to which the factors do not apply.
    fn fold_factors(&mut self) {
        if self.factors.iter().all(|(_, percent)| *percent == 100) {
            return;
        }
        let mut names = Vec::new();
        for (name, percent) in self.factors.drain(..) {
            for price in self.items.iter_mut().filter_map(|item| item.price.as_mut()) {
                *price = saturate(u128::from(*price).times(percent.into()).div_ceil(100));
            }
            names.push(if percent == 100 { name } else { format!("{name} at {percent}%") });
        }
        self.factors.push((format!("in the prices: {}", names.join(", ")), 100));
    }
}

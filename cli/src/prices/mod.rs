//! Reads the price lists of LiteLLM and models.dev, and writes them as the `prices` of a plan.

mod choose;
mod decimal;
mod lite_llm;
mod merge;
mod models_dev;
mod notes;
#[cfg(test)]
mod tests;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

pub use choose::{Choice, bounded, check_pattern, check_provider, choose};
pub use decimal::Decimal;
pub use merge::merged;
pub use notes::{Notes, Reason};
pub use write::{Line, block, write_money, write_word};

/// A class of tokens, in the order in which a price lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Of the prompt.
    Input,
    /// Of the completion.
    Output,
    /// Cached.
    Cached,
    /// Reasoning.
    Reasoning,
    /// Written to the cache.
    CacheWrite,
    /// Written to the cache for an hour.
    CacheWriteHour,
    /// Audio in the prompt.
    AudioInput,
    /// Audio in the completion.
    AudioOutput,
}

/// What a million tokens of each class cost, in millionths of the plan's currency.
pub type Rates = BTreeMap<Class, u64>;

/// A model with its price.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model {
    /// The name that callers send.
    pub name: String,
    /// The provider that asks this price.
    pub provider: String,
    /// Whether the list has the model under its own name, without a provider. Then this is the price of its maker.
    pub is_of_maker: bool,
    /// The price.
    pub rates: Rates,
    /// Prices of requests whose prompt has more tokens than the key.
    pub above: BTreeMap<u64, Rates>,
    /// What service tiers cost, in percent of the price.
    pub service_tiers: BTreeMap<&'static str, u32>,
}

/// The fields of a JSON object. Numbers stay text.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Reads the chosen models of a list, and notes what does not fit into a plan.
pub struct Reader {
    /// What one dollar costs in the plan's currency.
    rate: Decimal,
    choice: Choice,
    /// The providers in the list.
    providers: BTreeSet<String>,
    /// The notes.
    pub notes: Notes,
}

/// Reads a price list. `None`: it is neither LiteLLM's nor models.dev's.
pub fn read(text: &str, reader: &mut Reader) -> Option<Vec<Model>> {
    let entries: Fields<'_> = serde_json::from_str(text).ok()?;
    let has = |is_wanted: fn(&str) -> bool| {
        let mut entries = entries.values().filter_map(|entry| fields(entry));
        entries.any(|entry| entry.keys().any(|key| is_wanted(key)))
    };
    if has(|key| key == "models") {
        Some(models_dev::read(&entries, reader))
    } else if has(|key| key.contains("cost_per_")) {
        Some(lite_llm::read(&entries, reader))
    } else {
        None
    }
}

/// The fields of a value, if it is an object.
fn fields(value: &RawValue) -> Option<Fields<'_>> {
    serde_json::from_str(value.get()).ok()
}

/// The fields of an object in another one.
fn inner<'a>(outer: &Fields<'a>, name: &str) -> Option<Fields<'a>> {
    fields(outer.get(name).copied()?)
}

/// A whole number that is not negative.
fn whole(value: &RawValue) -> Option<u64> {
    Decimal::parse(value.get())?.rounded_up(0).map(|(number, _)| number)
}

/// Whether a value has an amount that is not 0.
fn has_amount(value: &RawValue) -> bool {
    value.get().contains(|c: char| ('1'..='9').contains(&c))
}

impl Reader {
    /// Creates a reader that has not read a list yet.
    pub fn new(rate: Decimal, choice: Choice) -> Reader {
        Reader { rate, choice, providers: BTreeSet::new(), notes: Notes::default() }
    }

    /// Whether a model is chosen.
    fn wants(&mut self, provider: &str, name: &str) -> bool {
        self.providers.insert(provider.to_owned());
        self.choice.has(provider, name)
    }

    /// The price of a million tokens. `power`: the power of ten that converts the list's dollar amount to this price.
    fn amount(&mut self, model: &str, value: &RawValue, power: i64) -> Option<u64> {
        if value.get() == "null" {
            return None;
        }
        let dollars = Decimal::parse(value.get());
        let amount = dollars.and_then(|dollars| dollars.times(self.rate).rounded_up(power));
        if amount.is_none() {
            self.notes.add(Reason::Unreadable, model, value.get());
        } else if dollars
            .and_then(|dollars| dollars.rounded_up(power))
            .is_some_and(|(_, is_changed)| is_changed)
        {
            self.notes.add(Reason::RoundedUp, model, value.get());
        }
        amount.map(|(amount, _)| amount)
    }

    /// Returns the model if it has a price for tokens. `others`: the fields with its prices for anything else.
    fn finish(&mut self, listed_as: &str, mut model: Model, others: &[&str]) -> Option<Model> {
        let price = |class| model.rates.get(&class).copied();
        let is_priced = match (price(Class::Input), price(Class::Output)) {
            (Some(0), Some(0)) => others.is_empty(),
            (input, output) => input.is_some() && output.is_some(),
        };
        if !is_priced {
            self.notes.add(Reason::NoTokenPrice, listed_as, &others.join(", "));
            return None;
        }
        for other in others {
            self.notes.add(Reason::OtherPrices, listed_as, other);
        }
        // In a price list, 0 means that cache writes cost no more than the rest of the prompt.
        let costs = |class: &Class, amount: &mut u64| {
            *amount > 0 || !matches!(class, Class::CacheWrite | Class::CacheWriteHour)
        };
        model.rates.retain(costs);
        model.above.values_mut().for_each(|rates| rates.retain(costs));
        model.above.retain(|_, rates| !rates.is_empty());
        Some(model)
    }
}

//! Reads the price lists of LiteLLM and models.dev, and writes them as the `prices` of a plan.

mod choose;
#[cfg(test)]
mod field_tests;
mod lite_llm;
mod lite_llm_fields;
mod makers;
pub mod marks;
mod merge;
mod models_dev;
mod notes;
mod pictures;
mod price;
mod retired;
pub mod schedule;
#[cfg(test)]
mod tests;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::SERVICE_TIER_BYTES_MAX;
use serde_json::value::RawValue;

pub use choose::{Choice, check_pattern, check_provider, choose, drop_excess_models};
pub use holdfast_review::edit::write_word;
pub use holdfast_spreadsheet::Decimal;
pub use lite_llm_fields::is_price;
pub use merge::{merge_by_upstream, merge_prices};
pub use notes::{Notes, Reason};
use price::{IMAGE_OUTPUT, IMAGES, INPUT_IMAGES, PIXELS};
pub use price::{Item, Price};
pub use retired::add_retired_models;
pub use write::{Line, block, merge_into_plan, write_money, write_price};

/// Pairs of prices that state the same cost in two units. A request must not pay both, so the first is dropped if the
/// second is above 0.
const SAME_COST: [(Item, Item); 7] = [
    (IMAGES, IMAGE_OUTPUT),
    (PIXELS, IMAGE_OUTPUT),
    (PIXELS, IMAGES),
    (INPUT_IMAGES, Item::Input),
    (Item::PerMillion("seconds"), Item::Input),
    (Item::PerMillion("seconds"), Item::Output),
    (Item::PerMillion("characters"), Item::Input),
];

/// A model with its price.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model {
    /// The name that callers send.
    pub name: String,
    /// Its name in the list, and in notes.
    pub key: String,
    /// The provider that asks this price.
    pub provider: String,
    /// Whether the list has the model under its own name, without a provider.
    pub is_plain: bool,
    /// The price.
    pub price: Price,
    /// The factors of the provider's addresses in regions, in millionths. The empty name stands for every region.
    pub regions: BTreeMap<String, u64>,
}

impl Model {
    /// Changes the price to that of the provider's address in a region. An answer does not say at which address it was made.
    pub fn move_to(&mut self, region: &str) {
        let regions = std::mem::take(&mut self.regions);
        if let Some(factor) = regions.get(region).or(regions.get(""))
            && region != "global"
        {
            self.price.scale(*factor);
        }
    }
}

/// A model while it is read.
#[derive(Default)]
struct Draft {
    model: Model,
    /// What it does, in LiteLLM's words; empty if that is not known.
    mode: String,
    /// Whether it needs prices for input and output.
    is_text: bool,
    /// The fields with prices that a plan cannot hold.
    left_out: Vec<String>,
}

impl Draft {
    fn new(key: &str, name: &str, provider: &str) -> Draft {
        let [key, name, provider] = [key, name, provider].map(str::to_owned);
        Draft { model: Model { name, key, provider, ..Model::default() }, ..Draft::default() }
    }

    fn leave_out(&mut self, field: &str, value: &RawValue) {
        if has_amount(value) && !self.left_out.iter().any(|known| known == field) {
            self.left_out.push(field.to_owned());
        }
    }

    /// Whether the price covers the model's main work. Otherwise its requests would be free, or nearly so.
    fn is_priced(&self) -> bool {
        let price = &self.model.price;
        let has_input_and_output =
            [Item::Input, Item::Output].map(|class| price.base.rates.contains_key(&class));
        let is_main = |item: &Item| !item.name().ends_with("_requests");
        let has_main_cost = price.base.rates.iter().any(|(item, amount)| is_main(item) && *amount > 0);
        // A price is complete with both input and output. A model that writes no text may instead have only prices that
        // are not for token classes.
        let is_complete = match has_input_and_output {
            [true, true] => true,
            _ => {
                !self.is_text
                    && !price.base.rates.is_empty()
                    && price.base.rates.keys().all(|item| !item.is_class())
            }
        };
        // Accept a price of 0 only if no field was left out, since that field may hold the real cost.
        is_complete && (has_main_cost || self.left_out.is_empty())
    }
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
    } else if has(|key| key.contains("cost_per_") || key == "tiered_pricing") {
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
fn nested_fields<'a>(outer: &Fields<'a>, name: &str) -> Option<Fields<'a>> {
    fields(outer.get(name).copied()?)
}

fn text(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// Whether a plan can have this as the value of an option.
fn is_word(text: &str) -> bool {
    (1..=SERVICE_TIER_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
}

/// The time for prices, ms since the Unix epoch.
pub fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().try_into().unwrap_or(0)
}

/// A number that is not negative. Some lists have their numbers in quotes.
fn parse_number(value: &RawValue) -> Option<Decimal> {
    Decimal::parse(value.get().trim_matches('"'))
}

/// The same, rounded up to a whole number.
fn parse_whole_number(value: &RawValue) -> Option<u64> {
    parse_number(value)?.scale_and_round_up(0).map(|(number, _)| number)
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

    /// Takes the providers that the list does not have out of the choice.
    pub fn forget_missing_providers(&mut self) {
        self.choice.providers.retain(|wanted| self.providers.contains(wanted));
    }

    /// Whether a model is chosen.
    fn wants(&mut self, provider: &str, name: &str) -> bool {
        self.providers.insert(provider.to_owned());
        self.choice.has(provider, name)
    }

    /// An amount in millionths of the plan's currency. `power`: the power of ten that converts the list's dollars to it.
    fn convert_amount(&mut self, model: &str, value: &RawValue, power: i64) -> Option<u64> {
        self.convert_amount_times(model, value, power, Decimal::ONE)
    }

    /// The same for `count` pieces.
    fn convert_amount_times(
        &mut self,
        model: &str,
        value: &RawValue,
        power: i64,
        count: Decimal,
    ) -> Option<u64> {
        if value.get() == "null" {
            return None;
        }
        let dollars = parse_number(value).map(|dollars| dollars.multiply(count));
        let amount = dollars.and_then(|dollars| dollars.multiply(self.rate).scale_and_round_up(power));
        if amount.is_none() {
            self.notes.add(Reason::Unreadable, model, value.get());
        } else if dollars
            .and_then(|dollars| dollars.scale_and_round_up(power))
            .is_some_and(|(_, is_changed)| is_changed)
        {
            self.notes.add(Reason::RoundedUp, model, value.get());
        }
        amount.map(|(amount, _)| amount)
    }

    /// Returns the model if it has a price that a plan can hold.
    fn finish(&mut self, draft: Draft) -> Option<Model> {
        let is_priced = draft.is_priced();
        let Draft { mut model, left_out, .. } = draft;
        let reason = if is_priced { Reason::OtherPrices } else { Reason::NoTokenPrice };
        for field in left_out.iter() {
            self.notes.add(reason, &model.key, field);
        }
        if !is_priced {
            if left_out.is_empty() {
                self.notes.add(reason, &model.key, "");
            }
            return None;
        }
        let price = &mut model.price;
        for (duplicate, kept) in SAME_COST {
            let has_kept_price = price.base.rates.get(&kept).is_some_and(|amount| *amount > 0);
            if has_kept_price && price.retain(|item, _| item != duplicate) {
                self.notes.add(Reason::SameCost, &model.key, duplicate.name());
            }
        }
        // In a price list, 0 means that cache writes cost no more than the rest of the prompt.
        price.retain(|item, amount| amount > 0 || !matches!(item, Item::CacheWrite | Item::CacheWriteHour));
        // The same holds for a service tier's cached tokens, if the model has no price for those.
        if !price.base.rates.contains_key(&Item::Cached) {
            price.retain(|item, amount| amount > 0 || item != Item::Cached);
        }
        price.normalize();
        Some(model)
    }
}

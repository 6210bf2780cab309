//! Reads a provider's own statement: what it has counted and charged, by day and model.

mod answers;
pub mod models;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use jiff::civil::Date;

/// Providers state fractions of a millionth. So costs are added up in billionths, and rounded once.
const COST_DIGITS: i64 = 9;

/// One entry of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Item {
    day: Date,
    /// Empty: the entry names none.
    model: String,
    tokens: Option<i128>,
    /// Billionths of the currency.
    cost: Option<i128>,
}

/// The tokens and the cost of one day and model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Of all classes.
    pub tokens: i128,
    /// Millionths of the currency.
    pub micros: i128,
}

/// What some files of one provider say together.
#[derive(Debug, Default)]
pub struct ProviderBill {
    items: Vec<Item>,
    /// The days that the files speak of, also those without usage.
    days: BTreeSet<Date>,
    /// The currencies that the files name, in capitals. A sign such as `$` stays a sign.
    pub currencies: BTreeSet<String>,
    /// Whether a file is the answer of an API, whose days are those of UTC.
    pub is_in_utc: bool,
    pages: answers::Pages,
    /// The current *source*: the name of the file that is being read, and a counter that grows with each file and each
    /// page of an API.
    source: (String, usize),
    /// The source in which each figure was first seen. The key is (start in seconds, model or group, whether it is a
    /// cost).
    sources: BTreeMap<(i64, String, bool), (String, usize)>,
    /// The warnings, by file and kind: the text of the first case, and the number of cases.
    doubts: BTreeMap<(String, &'static str), (String, usize)>,
}

impl ProviderBill {
    /// Adds a file: answers of an API, or CSV. The error says where the file is wrong.
    pub fn add(&mut self, file: &str, bytes: Vec<u8>) -> Result<(), String> {
        self.source = (file.to_owned(), self.source.1 + 1);
        let text = holdfast_spreadsheet::decode(&bytes)?;
        if text.trim_start().starts_with(['{', '[']) {
            answers::read(&text, self)
        } else {
            table::read(&text, self)
        }
    }

    /// Adds an entry. Warns if another file or page has a figure with the same `start_s` and `name`, since the usage
    /// may then be counted twice.
    fn push(&mut self, item: Item, start_s: i64, name: String) {
        for (is_cost, figure) in [(true, item.cost), (false, item.tokens)] {
            let key = figure.map(|_| (start_s, name.clone(), is_cost));
            let first_source =
                key.map(|key| self.sources.entry(key).or_insert_with(|| self.source.clone()).clone());
            if let Some((other_file, _)) = first_source.filter(|first_source| *first_source != self.source) {
                let Item { day, model, .. } = &item;
                let text = format!(
                    "it and {other_file} both have {model:?} on {day}, and both are counted; if that is the same usage, leave one out"
                );
                self.add_warning("overlap", text);
            }
        }
        self.items.push(item);
    }

    fn add_warning(&mut self, kind: &'static str, text: String) {
        self.doubts.entry((self.source.0.clone(), kind)).or_insert((text, 0)).1 += 1;
    }

    /// Why the sums may not be those of the provider's bill.
    pub fn warnings(&self) -> Vec<String> {
        let doubts = self.doubts.iter().map(|((file, _), (text, count))| match count {
            1 => format!("{file}: {text}"),
            _ => format!("{file}: {text} (cases like this: {count})"),
        });
        self.pages.describe_missing().chain(doubts).collect()
    }

    /// From the first day to the last one. `None`: the files have no day.
    pub fn days(&self) -> Option<RangeInclusive<Date>> {
        Some(*self.days.first()?..=*self.days.last()?)
    }

    /// Whether the files have tokens.
    pub fn has_tokens(&self) -> bool {
        self.items.iter().any(|item| item.tokens.is_some())
    }

    /// Whether the files have costs.
    pub fn has_cost(&self) -> bool {
        self.items.iter().any(|item| item.cost.is_some())
    }

    /// Whether both tokens and costs, as far as the files have them, are split by model.
    pub fn is_by_model(&self) -> bool {
        let named = || self.items.iter().filter(|item| !item.model.is_empty());
        self.has_tokens() == named().any(|item| item.tokens.is_some())
            && self.has_cost() == named().any(|item| item.cost.is_some())
    }

    /// The sums by day and model. The model is empty unless [`ProviderBill::is_by_model`].
    pub fn rows(&self) -> BTreeMap<(Date, String), Figures> {
        let mut sums = BTreeMap::<_, (i128, i128)>::new();
        let is_by_model = self.is_by_model();
        for Item { day, model, tokens, cost } in &self.items {
            let sum =
                sums.entry((*day, if is_by_model { model.clone() } else { String::new() })).or_default();
            *sum = (sum.0 + tokens.unwrap_or(0), sum.1 + cost.unwrap_or(0));
        }
        let figures =
            |(tokens, cost): (i128, i128)| Figures { tokens, micros: (cost + 500).div_euclid(1_000) };
        sums.into_iter().map(|(key, sum)| (key, figures(sum))).collect()
    }
}

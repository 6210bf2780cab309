//! Writes prices in plan syntax.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_ledger::limits::SURCHARGE_PERCENT_MAX;
use holdfast_ledger::plan::{Conditions, pattern_of};
use holdfast_proto::money::short_decimal;

use holdfast_review::edit::{with_entries, write_word};
use holdfast_yaml::{Limits, read_strict};

use super::Model;
use super::price::{Item, Price, Rates, SERVICE_TIER, Table};

/// A model in plan syntax.
#[derive(Clone, Debug)]
pub struct Line {
    /// Its key, in quotes if YAML needs them.
    key: String,
    /// The keys of its price with their values, except for the three below.
    parts: Vec<String>,
    /// The longest completion that the model takes, tokens.
    pub output_max: Option<u64>,
    /// Whether the price has `final`.
    pub is_final: bool,
    /// The key `from` with its value. It comes last.
    later: Option<String>,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.write_price())
    }
}

/// The `prices` of a plan.
pub fn block<'a>(lines: impl Iterator<Item = &'a Line>) -> String {
    let lines: String = lines.map(|line| format!("    {line}\n")).collect();
    format!("prices:\n  models:\n{lines}")
}

/// Inserts these prices into a valid plan, each under its key in the price book. If the document has no prices yet, `head` is
/// written before them. Returns `None` if the layout of the document is not supported. The caller checks the result, too.
pub fn merge_into_plan(document: &str, lines: &BTreeMap<String, Line>, head: &str) -> Option<String> {
    if read_strict(document, Limits::NONE).ok()?.entry("prices").is_some() {
        let prices = lines.iter().map(|(key, line)| (key.clone(), line.write_price())).collect();
        return with_entries(document, &["prices", "models"], &prices);
    }
    let newline = if document.contains("\r\n") { "\r\n" } else { "\n" };
    let end = if document.ends_with('\n') { "" } else { "\n" };
    let whole =
        document.to_owned() + &format!("{end}\n{head}{}", block(lines.values())).replace('\n', newline);
    read_strict(&whole, Limits::NONE).is_ok().then_some(whole)
}

impl Line {
    /// Writes a model's prices.
    pub fn from_model(model: &Model, currency: &str) -> Line {
        Line::from_price(write_key(&model.name), &model.price, currency)
    }

    fn from_price(key: String, price: &Price, currency: &str) -> Line {
        let output_max = price.output_max.filter(is_token_count);
        let mut parts = write_parts(price, &price.base.without_default_classes(), currency);
        parts.extend(price.input_max.filter(is_token_count).map(|tokens| format!("input_max: {tokens}")));
        Line { key, parts, output_max, is_final: false, later: write_later(price, currency) }
    }

    /// Its price, in braces.
    fn write_price(&self) -> String {
        let mut parts = self.parts.clone();
        parts.extend(self.output_max.map(|tokens| format!("output_max: {tokens}")));
        parts.extend(self.is_final.then(|| "final: true".to_owned()));
        parts.extend(self.later.clone());
        in_braces(&parts)
    }

    /// The same price under another key of the price book.
    pub fn with_key(&self, key: &str) -> Line {
        Line { key: write_word(key), ..self.clone() }
    }
}

/// A price, in braces.
pub fn write_price(price: &Price, currency: &str) -> String {
    Line::from_price(String::new(), price, currency).write_price()
}

/// Whether a plan can have this as `input_max` or `output_max`.
fn is_token_count(tokens: &u64) -> bool {
    (1..=u64::from(u32::MAX)).contains(tokens)
}

/// The key `from`. A later price inherits what it leaves out, so it must name all that the price before it names.
fn write_later(first: &Price, currency: &str) -> Option<String> {
    let has_options = |price: &Price| !(price.factors.is_empty() && price.tables.is_empty());
    let mut entries = Vec::new();
    let mut before = first;
    for (from, price) in &first.later {
        let mut base = price.base.without_default_classes();
        for item in before.base.without_default_classes().rates.into_keys() {
            base.rates.entry(item).or_insert(price.base.cost(item).unwrap_or(0));
        }
        let mut parts = write_parts(price, &base, currency);
        parts
            .extend((base.above.is_empty() && !before.base.above.is_empty()).then(|| "above: {}".to_owned()));
        parts.extend((has_options(before) && !has_options(price)).then(|| "when: {}".to_owned()));
        entries.push(format!("\"{from}\": {}", in_braces(&parts)));
        before = price;
    }
    write_section(&("from", entries))
}

/// `base`: the base prices, as they are to be written.
fn write_parts(price: &Price, base: &Table, currency: &str) -> Vec<String> {
    let mut discounts = Vec::new();
    let mut surcharges = Vec::new();
    let mut when = Vec::new();
    for (conditions, percent) in &price.factors {
        // A factor for a service tier alone is written in the short form, under `discount` or `surcharge`. All others
        // go under `when`. So does the tier `fast`, since its short form would also match `speed=fast`.
        let is_short = |tier: &&String| conditions.len() == 1 && *tier != "fast" && !tier.contains('.');
        match conditions.get(SERVICE_TIER).filter(is_short).map(|tier| write_word(tier)) {
            Some(tier) if *percent < 100 => discounts.push(format!("{tier}: {}%", 100 - percent)),
            Some(tier) if (101..=100 + SURCHARGE_PERCENT_MAX).contains(percent) => {
                surcharges.push(format!("{tier}: {}%", percent - 100));
            }
            _ => when.push(format!("{}: {percent}%", write_conditions(conditions))),
        }
    }
    for (conditions, table) in &price.tables {
        when.push(format!("{}: {}", write_conditions(conditions), in_braces(&write_table(table, currency))));
    }
    let mut parts = write_table(base, currency);
    parts.extend(
        [("discount", discounts), ("surcharge", surcharges), ("when", when)].iter().filter_map(write_section),
    );
    parts
}

fn in_braces(parts: &[String]) -> String {
    format!("{{ {} }}", parts.join(", "))
}

/// A key with its entries, if it has some.
fn write_section((key, parts): &(&str, Vec<String>)) -> Option<String> {
    (!parts.is_empty()).then(|| format!("{key}: {}", in_braces(parts)))
}

fn write_conditions(conditions: &Conditions) -> String {
    let parts: Vec<String> = conditions.iter().map(|(name, value)| format!("{name}={value}")).collect();
    if parts.len() > 1 { format!("\"{}\"", parts.join(",")) } else { parts.concat() }
}

fn write_table(table: &Table, currency: &str) -> Vec<String> {
    let above = table.above.iter();
    let above =
        above.map(|(tokens, rates)| format!("{tokens}: {}", in_braces(&write_rates(rates, currency))));
    let mut parts = write_rates(&table.rates, currency);
    parts.extend(write_section(&("above", above.collect())));
    parts
}

fn write_rates(rates: &Rates, currency: &str) -> Vec<String> {
    let written = |is_wanted: fn(Item) -> bool| -> Vec<String> {
        let rates = rates.iter().filter(|(item, _)| is_wanted(**item));
        rates.map(|(item, amount)| format!("{}: {}", item.name(), write_money(*amount, currency))).collect()
    };
    let mut parts = written(Item::is_class);
    parts.extend(write_section(&("per_million", written(|item| matches!(item, Item::PerMillion(_))))));
    parts.extend(write_section(&("each", written(|item| matches!(item, Item::Each(_))))));
    parts
}

/// For example `0.075 USD`, `2.50 USD` and `10 USD`.
pub fn write_money(micros: u64, currency: &str) -> String {
    match micros {
        0 => "0".into(),
        _ => format!("{} {currency}", short_decimal(micros).trim_end_matches(".00")),
    }
}

/// The key of a model: the pattern that fits only its name.
fn write_key(name: &str) -> String {
    write_word(&pattern_of(name))
}

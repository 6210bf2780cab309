//! Writes prices in plan syntax.

use std::fmt;

use holdfast_ledger::ids::is_id;
use holdfast_ledger::plan::pattern_of;

use super::{Class, Model, Rates};

const MICROS: u64 = 1_000_000;

impl Class {
    fn key(self) -> &'static str {
        match self {
            Class::Input => "input",
            Class::Output => "output",
            Class::Cached => "cached",
            Class::Reasoning => "reasoning",
            Class::CacheWrite => "cache_write",
            Class::CacheWriteHour => "cache_write_hour",
            Class::AudioInput => "audio_input",
            Class::AudioOutput => "audio_output",
        }
    }
}

/// A model in plan syntax.
#[derive(Clone, Debug)]
pub struct Line {
    /// Its key, in quotes if YAML needs them.
    key: String,
    /// Its price, in braces.
    pub price: String,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.price)
    }
}

/// The `prices` of a plan.
pub fn block<'a>(lines: impl Iterator<Item = &'a Line>) -> String {
    let lines: String = lines.map(|line| format!("    {line}\n")).collect();
    format!("prices:\n  models:\n{lines}")
}

impl Line {
    /// Writes a model's prices. The model must not list a service tier that costs exactly 100 % of the usual price.
    pub fn of(model: &Model, currency: &str) -> Line {
        let mut parts = vec![write_rates(&model.rates, currency)];
        let in_braces = |parts: Vec<String>| format!("{{ {} }}", parts.join(", "));
        if !model.above.is_empty() {
            let above = model.above.iter();
            let above =
                above.map(|(tokens, rates)| format!("{tokens}: {{ {} }}", write_rates(rates, currency)));
            parts.push(format!("above: {}", in_braces(above.collect())));
        }
        let changes = |by: fn(u32) -> Option<u32>| -> Vec<String> {
            let tiers = model.service_tiers.iter();
            tiers.filter_map(|(tier, percent)| Some(format!("{tier}: {}%", by(*percent)?))).collect()
        };
        for (key, tiers) in [
            ("discount", changes(|percent| 100_u32.checked_sub(percent))),
            ("surcharge", changes(|percent| percent.checked_sub(100))),
        ] {
            if !tiers.is_empty() {
                parts.push(format!("{key}: {}", in_braces(tiers)));
            }
        }
        Line { key: write_key(&model.name), price: in_braces(parts) }
    }
}

fn write_rates(rates: &Rates, currency: &str) -> String {
    let rate =
        |(class, amount): (&Class, &u64)| format!("{}: {}", class.key(), write_money(*amount, currency));
    rates.iter().map(rate).collect::<Vec<_>>().join(", ")
}

/// For example `0.075 USD`, `2.50 USD` and `10 USD`.
pub fn write_money(micros: u64, currency: &str) -> String {
    let (whole, fraction) = (micros / MICROS, micros % MICROS);
    if micros == 0 {
        return "0".into();
    }
    if fraction == 0 {
        return format!("{whole} {currency}");
    }
    let fraction = format!("{fraction:06}");
    format!("{whole}.{:0<2} {currency}", fraction.trim_end_matches('0'))
}

/// The key of a model: the pattern that fits only its name.
fn write_key(name: &str) -> String {
    write_word(&pattern_of(name))
}

/// A name or a pattern, in quotes if YAML needs them.
pub fn write_word(text: &str) -> String {
    let is_plain = is_id(text) && text != "null" && !text.ends_with(':');
    if is_plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

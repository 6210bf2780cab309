//! LiteLLM's `model_prices_and_context_window.json`: dollars for one token, by LiteLLM's own name for a model.

use std::collections::BTreeMap;

use holdfast_ledger::limits::SURCHARGE_PERCENT_MAX;
use serde_json::value::RawValue;

use super::{Class, Fields, Model, Rates, Reader, Reason, fields, has_amount, whole};

/// Entries that are not models.
const OTHER_ENTRIES: [&str; 2] = ["sample_spec", "fallback_generalizations"];

/// The fields with token prices. A field may have a suffix, so each name is listed before any name that is its prefix.
const CLASSES: [(&str, Class); 8] = [
    ("input_cost_per_token", Class::Input),
    ("output_cost_per_token", Class::Output),
    ("cache_read_input_token_cost", Class::Cached),
    ("output_cost_per_reasoning_token", Class::Reasoning),
    ("cache_creation_input_token_cost_above_1hr", Class::CacheWriteHour),
    ("cache_creation_input_token_cost", Class::CacheWrite),
    ("input_cost_per_audio_token", Class::AudioInput),
    ("output_cost_per_audio_token", Class::AudioOutput),
];

/// From dollars for a token to millionths for a million tokens.
const POWER: i64 = 12;

/// The classes of a service tier count as one discount if they differ by at most this many percentage points.
const DIFFERENCE_MAX: u32 = 2;

/// Reads all models.
pub fn read(entries: &Fields<'_>, reader: &mut Reader) -> Vec<Model> {
    let mut found = Vec::new();
    for (key, entry) in entries.iter().filter(|(key, _)| !OTHER_ENTRIES.contains(&key.as_str())) {
        if let Some(fields) = fields_of(entries, entry) {
            found.extend(read_model(key, &fields, reader));
        }
    }
    found
}

/// The fields of an entry. For an alias, returns the fields of its target.
fn fields_of<'a>(entries: &Fields<'a>, entry: &'a RawValue) -> Option<Fields<'a>> {
    let own = fields(entry)?;
    match own.get("alias_of").and_then(|name| entries.get(&text(name)?)) {
        Some(other) => fields(other),
        None => Some(own),
    }
}

fn text(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

fn read_model(key: &str, fields: &Fields<'_>, reader: &mut Reader) -> Option<Model> {
    let word = |name: &str| fields.get(name).and_then(|value| text(value)).unwrap_or_default();
    let provider = word("litellm_provider");
    let name = without_provider(key, &provider).to_owned();
    if !reader.wants(&provider, &name) {
        return None;
    }
    let mut model = Model { is_of_maker: name == key, name, provider, ..Model::default() };
    let mut tiers: BTreeMap<&'static str, Rates> = BTreeMap::new();
    let mut others = Vec::new();
    for (field, value) in fields {
        let rates = match part_of(field) {
            Some((class, None, None)) => Some((class, &mut model.rates)),
            Some((class, Some(tokens), None)) => Some((class, model.above.entry(tokens).or_default())),
            Some((class, None, Some(tier))) => Some((class, tiers.entry(tier).or_default())),
            // A service tier changes the price of a long prompt in the same way as the base price.
            Some((_, Some(_), Some(_))) => None,
            None if field == "tiered_pricing" => {
                read_ranges(key, value, &mut model, reader);
                None
            }
            None => {
                if (field.contains("cost") || field.contains("pricing")) && has_amount(value) {
                    others.push(field.as_str());
                }
                None
            }
        };
        if let Some((class, rates)) = rates
            && let Some(amount) = reader.amount(key, value, POWER)
        {
            rates.insert(class, amount);
        }
    }
    // These have no completion, and often no price for it.
    if matches!(word("mode").as_str(), "embedding" | "rerank" | "moderation") {
        model.rates.entry(Class::Output).or_insert(0);
    }
    for (tier, rates) in tiers {
        let note = |reason| reader.notes.add(reason, key, tier);
        if let Some(percent) = percent_of(&rates, &model.rates, note) {
            model.service_tiers.insert(tier, percent);
        }
    }
    reader.finish(key, model, &others)
}

/// The name that the provider has for the model. LiteLLM puts the provider before most names.
fn without_provider<'a>(key: &'a str, provider: &str) -> &'a str {
    let is_provider = |first: &str| {
        provider.strip_prefix(first).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
    };
    key.split_once('/').filter(|(first, _)| is_provider(first)).map_or(key, |(_, name)| name)
}

/// Splits a field name into its class, the prompt length above which it applies, and its service tier. `None`: the field is not a
/// token price of a known class.
fn part_of(field: &str) -> Option<(Class, Option<u64>, Option<&'static str>)> {
    let (class, rest) =
        CLASSES.iter().find_map(|(name, class)| Some((*class, field.strip_prefix(*name)?)))?;
    let (above, rest) = match rest.strip_prefix("_above_") {
        None => (None, rest),
        Some(rest) => {
            let (thousands, rest) = rest.split_once("k_tokens")?;
            (Some(thousands.parse::<u64>().ok()?.checked_mul(1_000)?), rest)
        }
    };
    let tier = match rest {
        "" => None,
        "_flex" => Some("flex"),
        "_priority" => Some("priority"),
        "_batches" => Some("batch"),
        _ => return None,
    };
    Some((class, above, tier))
}

/// Reads `tiered_pricing`: prices by the length of the prompt, `range: [from, to]`.
fn read_ranges(key: &str, value: &RawValue, model: &mut Model, reader: &mut Reader) {
    let ranges: Vec<Fields<'_>> = serde_json::from_str(value.get()).unwrap_or_default();
    for range in &ranges {
        let bounds: Option<Vec<&RawValue>> =
            range.get("range").and_then(|bounds| serde_json::from_str(bounds.get()).ok());
        let rates = match bounds.and_then(|bounds| whole(bounds.first()?)) {
            None => continue,
            Some(0) => &mut model.rates,
            Some(from) => model.above.entry(from).or_default(),
        };
        for (field, value) in range {
            if let Some((class, None, None)) = part_of(field)
                && let Some(amount) = reader.amount(key, value, POWER)
            {
                rates.entry(class).or_insert(amount);
            }
        }
    }
}

/// The price of a service tier in percent of the base price. Uses the input or output percentage, whichever is higher. Calls
/// `note` for what a plan cannot express.
fn percent_of(tier: &Rates, price: &Rates, mut note: impl FnMut(Reason)) -> Option<u32> {
    let percent = |class: &Class| {
        let (tier, price) = (u128::from(*tier.get(class)?), u128::from(*price.get(class)?));
        let percent = (tier * 100 + price / 2).checked_div(price)?;
        Some(u32::try_from(percent).unwrap_or(u32::MAX))
    };
    let highest = [Class::Input, Class::Output].iter().filter_map(percent).max()?;
    if tier.keys().filter_map(percent).any(|other| other.abs_diff(highest) > DIFFERENCE_MAX) {
        note(Reason::ServiceTier);
    }
    let most = 100 + SURCHARGE_PERCENT_MAX;
    if highest > most {
        note(Reason::Surcharge);
    }
    Some(highest.min(most)).filter(|percent| *percent != 100)
}

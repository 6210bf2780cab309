//! Reads the price list of models.dev, `api.json`. It has prices in dollars for a million tokens, by provider and
//! model.

use holdfast_ledger::plan::Conditions;

use super::price::{Item, REASONING_MODE, SERVICE_TIER, SPEED, make_condition};
use super::{Draft, Fields, Model, Reader, Reason, fields, is_word, nested_fields, parse_whole_number, text};

/// The fields with prices. docs/reference/price-lists.md has the same table.
pub const FIELDS: [(&str, Item); 7] = [
    ("input", Item::Input),
    ("output", Item::Output),
    ("cache_read", Item::Cached),
    ("reasoning", Item::Reasoning),
    ("cache_write", Item::CacheWrite),
    ("input_audio", Item::AudioInput),
    ("output_audio", Item::AudioOutput),
];

/// Fields with prices by prompt length. The second field exists for older programs and does not state the length.
const TIERS: &str = "tiers";
const LONG: &str = "context_over_200k";

/// From dollars to millionths.
const POWER: i64 = 6;

/// Reads all models.
pub fn read(entries: &Fields<'_>, reader: &mut Reader) -> Vec<Model> {
    let mut found = Vec::new();
    for (provider, entry) in entries {
        let models = fields(entry).and_then(|entry| nested_fields(&entry, "models")).unwrap_or_default();
        for (name, model) in &models {
            if reader.wants(provider, name) {
                found.extend(read_model(provider, name, &fields(model).unwrap_or_default(), reader));
            }
        }
    }
    found
}

fn read_model(provider: &str, name: &str, model: &Fields<'_>, reader: &mut Reader) -> Option<Model> {
    let mut draft = Draft::new(&format!("{provider}/{name}"), name, provider);
    draft.is_text = true;
    let limit = nested_fields(model, "limit").unwrap_or_default();
    draft.model.price.input_max =
        ["input", "context"].iter().find_map(|name| parse_whole_number(limit.get(*name)?));
    draft.model.price.output_max = limit.get("output").and_then(|tokens| parse_whole_number(tokens));
    read_cost(&mut draft, &nested_fields(model, "cost").unwrap_or_default(), &Conditions::new(), reader);
    let modes = nested_fields(model, "experimental")
        .and_then(|more| nested_fields(&more, "modes"))
        .unwrap_or_default();
    for (mode, entry) in &modes {
        let entry = fields(entry).unwrap_or_default();
        let Some(cost) = entry.get("cost") else { continue };
        match conditions_of(mode, &entry).zip(fields(cost)) {
            Some((conditions, cost)) => read_cost(&mut draft, &cost, &conditions, reader),
            None => draft.leave_out(&format!("experimental.modes.{mode}"), cost),
        }
    }
    let model = reader.finish(draft)?;
    if model.price.base.rates.contains_key(&Item::CacheWrite) {
        reader.notes.add(Reason::NoLongCache, &model.key, "");
    }
    Some(model)
}

/// The options that ask for a mode: those in the body of its requests. A mode without a body is a service tier.
fn conditions_of(mode: &str, entry: &Fields<'_>) -> Option<Conditions> {
    let Some(body) = nested_fields(entry, "provider").and_then(|provider| nested_fields(&provider, "body"))
    else {
        return is_word(mode).then(|| make_condition(SERVICE_TIER, mode));
    };
    let mut conditions = Conditions::new();
    for (name, value) in &body {
        let (option, value) = match fields(value).filter(|inner| name == "reasoning" && inner.len() == 1) {
            Some(inner) => (REASONING_MODE, *inner.get("mode")?),
            None => (*[SERVICE_TIER, SPEED].iter().find(|option| *option == name)?, *value),
        };
        conditions.insert(option.to_owned(), text(value).filter(|value| is_word(value))?);
    }
    Some(conditions).filter(|conditions| !conditions.is_empty())
}

fn read_cost(draft: &mut Draft, cost: &Fields<'_>, conditions: &Conditions, reader: &mut Reader) {
    // Each table has the prompt length above which it applies; `None` is the base price. `LONG` is read only if `TIERS`
    // is absent, empty or unreadable.
    let mut tables = vec![(None, cost.clone())];
    let tiers = cost.get(TIERS).map(|tiers| (*tiers, serde_json::from_str::<Vec<Fields<'_>>>(tiers.get())));
    match tiers {
        Some((whole_field, Ok(tiers))) if !tiers.is_empty() => {
            for mut tier in tiers {
                let threshold = tier.remove("tier").and_then(fields).unwrap_or_default();
                let is_length =
                    threshold.get("type").is_none_or(|kind| text(kind).as_deref() == Some("context"));
                match threshold.get("size").and_then(|size| parse_whole_number(size)) {
                    Some(size) if is_length => tables.push((Some(size), tier)),
                    _ => draft.leave_out(TIERS, whole_field),
                }
            }
        }
        other => {
            if let Some((whole_field, _)) = other {
                draft.leave_out(TIERS, whole_field);
            }
            tables.extend(nested_fields(cost, LONG).map(|long| (Some(200_000), long)));
        }
    }
    for (above, table) in tables {
        for (field, value) in table.iter().filter(|(field, _)| ![TIERS, LONG].contains(&field.as_str())) {
            let Some((_, item)) = FIELDS.iter().find(|(name, _)| name == field) else {
                draft.leave_out(field, value);
                continue;
            };
            if let Some(amount) = reader.convert_amount(&draft.model.key, value, POWER) {
                draft.model.price.put(conditions.clone(), above, *item, amount);
            }
        }
    }
}

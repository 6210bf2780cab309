//! models.dev's `api.json`: dollars for a million tokens, by provider and model.

use super::{Class, Fields, Model, Rates, Reader, fields, has_amount, inner, whole};

/// The fields with prices of tokens.
const CLASSES: [(&str, Class); 7] = [
    ("input", Class::Input),
    ("output", Class::Output),
    ("cache_read", Class::Cached),
    ("reasoning", Class::Reasoning),
    ("cache_write", Class::CacheWrite),
    ("input_audio", Class::AudioInput),
    ("output_audio", Class::AudioOutput),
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
        let models = fields(entry).and_then(|entry| inner(&entry, "models")).unwrap_or_default();
        for (name, model) in &models {
            let cost = fields(model).and_then(|model| inner(&model, "cost")).unwrap_or_default();
            found.extend(read_model(provider, name, &cost, reader));
        }
    }
    found
}

fn read_model(provider: &str, name: &str, cost: &Fields<'_>, reader: &mut Reader) -> Option<Model> {
    if !reader.wants(provider, name) {
        return None;
    }
    let listed_as = format!("{provider}/{name}");
    let mut model = Model { name: name.to_owned(), provider: provider.to_owned(), ..Model::default() };
    model.rates = read_rates(&listed_as, cost, reader);
    let tiers: Option<Vec<Fields<'_>>> =
        cost.get(TIERS).and_then(|tiers| serde_json::from_str(tiers.get()).ok());
    match tiers {
        Some(tiers) => {
            for tier in &tiers {
                if let Some(size) = inner(tier, "tier").and_then(|tier| whole(tier.get("size")?)) {
                    model.above.insert(size, read_rates(&listed_as, tier, reader));
                }
            }
        }
        None => {
            if let Some(long) = inner(cost, LONG) {
                model.above.insert(200_000, read_rates(&listed_as, &long, reader));
            }
        }
    }
    let is_known =
        |field: &str| field == TIERS || field == LONG || CLASSES.iter().any(|(name, _)| *name == field);
    let others = cost.iter().filter(|(field, value)| !is_known(field) && has_amount(value));
    let others: Vec<&str> = others.map(|(field, _)| field.as_str()).collect();
    reader.finish(&listed_as, model, &others)
}

fn read_rates(listed_as: &str, cost: &Fields<'_>, reader: &mut Reader) -> Rates {
    let rate =
        |(field, class): &(&str, Class)| Some((*class, reader.amount(listed_as, cost.get(*field)?, POWER)?));
    CLASSES.iter().filter_map(rate).collect()
}

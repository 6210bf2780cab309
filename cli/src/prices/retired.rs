//! The last prices of models that their maker has retired. The lists drop such a model while resellers still serve it,
//! and a plan's pattern for its family, such as `claude-opus-*`, would then charge the lower price of a newer model.
//!
//! `retired.json` has the form of LiteLLM's list (MIT licence), and the amounts that this list had for these models.
//! The prices of batches are half of those, as for the other Claudes in the list.

use std::collections::BTreeMap;

use holdfast_client::admission::engine::policy::{ModelSettings, PriceSource, resolve};
use holdfast_ledger::plan::PriceBook;

use super::{Model, Reader, read};

const RETIRED: &str = include_str!("retired.json");

/// Adds each retired model for which a pattern in `book` charges too little, if `models` has others of its maker.
/// `reader` has read `models`.
pub fn add_retired_models(models: &mut BTreeMap<String, Model>, book: &PriceBook, reader: &Reader) {
    let mut own_reader = Reader::new(reader.rate, reader.choice.clone());
    for model in read(RETIRED, &mut own_reader).unwrap_or_default() {
        let has_maker = models.values().any(|listed| listed.provider == model.provider);
        let resolved = resolve(book, &ModelSettings::default(), &model.name);
        let price_sum = model.price.rank().into_iter().fold(0, u64::saturating_add);
        if has_maker && resolved.source == PriceSource::Pattern && resolved.price_sum() < price_sum {
            models.entry(model.name.clone()).or_insert(model);
        }
    }
}

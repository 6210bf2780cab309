//! Converts the price of a model to and from its stored format. The gateway's journal keeps the price of each batch and
//! background response, so that the work is billed at the same price after a restart.

use std::collections::BTreeMap;

use holdfast_proto::ledger::plan::{Conditions, Price, Rate};
use serde::{Deserialize, Serialize};

/// For each quantity, such as web searches: the price of a million, and whether that price is fixed, so that no factor
/// applies.
type Quantities = BTreeMap<String, (u64, bool)>;

/// The key of [`Price::input_max`] among the quantities. No quantity has a space in its name.
const INPUT_MAX: &str = "input max";

/// A [`Price`] in the journal. An earlier release ignores the fields that may be absent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredPrice {
    /// The prices of the kinds of tokens, in the order that `table` shows.
    classes: [u64; 8],
    /// The prices for long prompts, by the number of prompt tokens above which they apply.
    above: BTreeMap<u64, [u64; 8]>,
    service_tiers: BTreeMap<String, u32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    quantities: Quantities,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    quantities_above: BTreeMap<u64, Quantities>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    factors: Vec<(Conditions, u32)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tables: Vec<(Conditions, StoredPrice)>,
}

impl StoredPrice {
    pub(super) fn from_price(price: &Price) -> StoredPrice {
        let quantities = |price: &Price| {
            price
                .quantities
                .iter()
                .map(|(name, rate)| (name.clone(), (rate.per_million, rate.is_fixed)))
                .chain(price.input_max.map(|tokens| (INPUT_MAX.to_owned(), (tokens, false))))
                .collect()
        };
        let with_quantities = price.above.iter().filter(|(_, price)| !price.quantities.is_empty());
        StoredPrice {
            classes: price.classes(),
            above: price.above.iter().map(|(tokens, price)| (*tokens, price.classes())).collect(),
            service_tiers: price.service_tiers.clone(),
            quantities: quantities(price),
            quantities_above: with_quantities.map(|(tokens, price)| (*tokens, quantities(price))).collect(),
            factors: price.factors.clone().into_iter().collect(),
            tables: price
                .tables
                .iter()
                .map(|(when, table)| (when.clone(), StoredPrice::from_price(table)))
                .collect(),
        }
    }

    pub(super) fn to_price(&self) -> Price {
        let above = |(tokens, classes): (&u64, &[u64; 8])| {
            (*tokens, table(*classes, self.quantities_above.get(tokens)))
        };
        Price {
            above: self.above.iter().map(above).collect(),
            service_tiers: self.service_tiers.clone(),
            factors: self.factors.iter().cloned().collect(),
            tables: self.tables.iter().map(|(when, table)| (when.clone(), table.to_price())).collect(),
            ..table(self.classes, Some(&self.quantities))
        }
    }
}

fn table(classes: [u64; 8], quantities: Option<&Quantities>) -> Price {
    let [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output] =
        classes;
    let rate =
        |(name, &(per_million, is_fixed)): (&String, _)| (name.clone(), Rate { per_million, is_fixed });
    Price {
        input,
        output,
        cached,
        reasoning,
        cache_write,
        cache_write_hour,
        audio_input,
        audio_output,
        quantities: quantities
            .into_iter()
            .flatten()
            .filter(|(name, _)| *name != INPUT_MAX)
            .map(rate)
            .collect(),
        input_max: quantities.and_then(|quantities| quantities.get(INPUT_MAX)).map(|(tokens, _)| *tokens),
        ..Price::default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_proto::ledger::plan::Plan;

    use super::*;

    #[test]
    fn every_part_of_a_price_comes_back() {
        let plan = "
schema: admissionBudget.v1
currency: USD
routes: [{ name: all }]
limits: { l: { scope: tenant, unit: slots, concurrency: 1 } }
prices:
  models:
    m:
      input: 1
      output: 2
      each: { images: 3 }
      discount: { flex: 50% }
      above: { 9: { input: 4, per_million: { image_input: 5 } } }
      when: { speed=fast: 600%, service_tier=priority: { input: 6, above: { 9: { input: 7 } } } }
";
        let price = Plan::parse(plan).unwrap().prices.unwrap().models.remove("m").unwrap();
        let stored = serde_json::to_string(&StoredPrice::from_price(&price)).unwrap();
        assert_eq!(serde_json::from_str::<StoredPrice>(&stored).unwrap().to_price(), *price);
    }
}

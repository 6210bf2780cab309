//! The `prices` of a plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::matching::check_pattern;
use super::reader::{Fields, Place, Problems, shorten};
use super::scalars::{parse_digits, read_amount, read_percent_up_to, read_word};
use crate::exact::Exact;
use crate::limits::{PRICES_PER_PLAN_MAX, SERVICE_TIER_BYTES_MAX, SURCHARGE_PERCENT_MAX};
use crate::plan::{Price, PriceBook, UnknownPrice};
use crate::rules::PRICE_CLASSES;
use crate::unit::{Unit, saturate};

/// The keys of a price: the classes of tokens, then the others.
const KEYS: [&str; 11] = [
    "input",
    "output",
    "cached",
    "reasoning",
    "cache_write",
    "cache_write_hour",
    "audio_input",
    "audio_output",
    "above",
    "discount",
    "surcharge",
];

/// The number of classes in [`KEYS`], and of those that the first rules version has.
const CLASSES: usize = 8;
const FIRST_CLASSES: usize = 4;

/// Reads `{models: {pattern: price}, unknown: refuse or a price}`.
pub(super) fn read_prices(
    place: &Place<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
) -> Option<PriceBook> {
    if currency.is_none() && place.is_map() {
        place.complain(problems, "has prices, but the plan has no \"currency\"");
    }
    let fields = place.fields(problems, &["models", "unknown"]);
    let unknown = match fields.get("unknown") {
        None => UnknownPrice::Refuse,
        Some(place) if place.is_map() => {
            UnknownPrice::Ceiling(Arc::new(read_price(place, problems, currency)))
        }
        Some(place) => read_word(place, problems, &["refuse"]).map(|_| UnknownPrice::Refuse)?,
    };
    let mut models = BTreeMap::new();
    if let Some(place) = fields.require(problems, "models") {
        let entries = place.entries(problems, "a mapping from models to prices");
        if entries.len() > PRICES_PER_PLAN_MAX {
            let count = entries.len();
            place.complain(
                problems,
                format!("has {count} models; at most {PRICES_PER_PLAN_MAX} are possible"),
            );
            return None;
        }
        for (entry, place) in entries {
            if let Err(problem) = check_pattern(&entry.key, problems) {
                problems.add(entry.line, place.path, problem);
            } else {
                models.insert(entry.key.clone(), Arc::new(read_price(&place, problems, currency)));
            }
        }
    }
    Some(PriceBook { models, unknown })
}

/// Reads a price. The caller may use the result only if there are no problems.
fn read_price(place: &Place<'_>, problems: &mut Problems, currency: Option<&str>) -> Price {
    let fields = place.fields(problems, &KEYS);
    for required in ["input", "output"] {
        fields.require(problems, required);
    }
    let mut price = price_of(read_classes(&fields, problems, currency), &Price::default());
    if let Some(place) = fields.get_since(problems, "above", PRICE_CLASSES) {
        price.above = read_above(place, problems, currency, &price);
    }
    price.service_tiers = read_service_tiers(&fields, problems);
    price
}

/// The prices of the classes that are named.
fn read_classes(
    fields: &Fields<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
) -> [Option<u64>; CLASSES] {
    let mut named = [None; CLASSES];
    for (at, (class, key)) in named.iter_mut().zip(KEYS).enumerate() {
        let place = match at < FIRST_CLASSES {
            true => fields.get(key),
            false => fields.get_since(problems, key, PRICE_CLASSES),
        };
        *class = place.and_then(|place| read_amount(place, problems, Unit::Micros, currency));
    }
    named
}

/// Builds a price from the named classes. A class that is not named is derived from its parent class, with the same ratio as in
/// `base`. If `base` is the default price, the class gets the price of its parent.
fn price_of(named: [Option<u64>; CLASSES], base: &Price) -> Price {
    let [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output] = named;
    let (input, output) = (input.unwrap_or(base.input), output.unwrap_or(base.output));
    let of_input = |price: u64| in_proportion(price, base.input, input);
    let of_output = |price: u64| in_proportion(price, base.output, output);
    let cache_write = cache_write.unwrap_or_else(|| of_input(base.cache_write));
    let hour = || in_proportion(base.cache_write_hour, base.cache_write, cache_write);
    Price {
        input,
        output,
        cached: cached.unwrap_or_else(|| of_input(base.cached)),
        reasoning: reasoning.unwrap_or_else(|| of_output(base.reasoning)),
        cache_write,
        cache_write_hour: cache_write_hour.unwrap_or_else(hour),
        audio_input: audio_input.unwrap_or_else(|| of_input(base.audio_input)),
        audio_output: audio_output.unwrap_or_else(|| of_output(base.audio_output)),
        ..Price::default()
    }
}

/// Scales the price `part` by the ratio of `after` to `before`. Rounds up.
fn in_proportion(part: u64, before: u64, after: u64) -> u64 {
    if part == before {
        return after;
    }
    match before {
        0 => part,
        _ => saturate(u128::from(part).times(u128::from(after)).div_ceil(before.into())),
    }
}

/// Reads `{200000: {input: …}}`: prices of requests with a longer prompt.
fn read_above(
    place: &Place<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
    base: &Price,
) -> BTreeMap<u64, Price> {
    let mut above = BTreeMap::new();
    for (entry, place) in place.entries(problems, "a mapping from lengths of the prompt to prices") {
        let fields = place.fields(problems, &KEYS[..CLASSES]);
        let price = price_of(read_classes(&fields, problems, currency), base);
        match parse_digits(&entry.key) {
            Err(problem) => problems.add(entry.line, place.path, problem),
            Ok(tokens) if above.contains_key(&tokens) => {
                problems.add(entry.line, place.path, "is the length of an earlier entry");
            }
            Ok(tokens) => drop(above.insert(tokens, price)),
        }
    }
    above
}

/// Reads `discount` and `surcharge`: what service tiers cost, in percent of the price.
fn read_service_tiers(fields: &Fields<'_>, problems: &mut Problems) -> BTreeMap<String, u32> {
    let mut tiers = BTreeMap::new();
    for (key, most) in [("discount", 100), ("surcharge", SURCHARGE_PERCENT_MAX)] {
        let Some(place) = fields.get_since(problems, key, PRICE_CLASSES) else { continue };
        for (entry, place) in place.entries(problems, "a mapping from service tiers to percentages") {
            let change = read_percent_up_to(&place, problems, 1, most).unwrap_or(0);
            let percent = if key == "discount" { 100.minus(change) } else { change.plus(100) };
            let name = entry.key.as_str();
            if !is_service_tier(name) {
                let rule = format!("a service tier is 1 to {SERVICE_TIER_BYTES_MAX} letters, digits, _ or -");
                problems.add(entry.line, place.path, format!("is {:?}; {rule}", shorten(name)));
            } else if tiers.insert(name.to_owned(), percent).is_some() {
                problems.add(entry.line, place.path, "has a discount, too; leave one of them out");
            }
        }
    }
    tiers
}

fn is_service_tier(name: &str) -> bool {
    (1..=SERVICE_TIER_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

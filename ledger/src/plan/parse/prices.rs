//! The `prices` of a plan. `above` has the prices for long prompts, and `when` those for requests with certain options.
//! `from` has later prices.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::matching::check_pattern;
use super::reader::{Fields, PlanNode, Problems, shorten};
use super::scalars::{parse_digits, read_amount, read_bool, read_integer, read_percent_up_to, read_word};
use crate::exact::Exact;
use crate::limits::{
    FACTOR_PERCENT_MAX, PRICE_CONDITIONS_MAX, PRICE_DATES_MAX, PRICE_QUANTITIES_MAX, PRICES_PER_PLAN_MAX,
    SERVICE_TIER_BYTES_MAX, SURCHARGE_PERCENT_MAX,
};
use crate::plan::price::scale_price;
use crate::plan::{self, Conditions, Price, PriceBook, Rate, TOKENS_PER_PRICE, UnknownPrice, UtcTime};
use crate::rules::{
    DATED_PRICES, FINAL_PRICES, MAKERS_GUESSES, PRICE_CLASSES, PRICE_INPUT_MAX, PRICE_OUTPUT_MAX,
    PRICE_QUANTITIES,
};
use crate::unit::Unit;

/// The keys of a price: the classes of tokens, then the others.
const KEYS: [&str; 18] = [
    "input",
    "output",
    "cached",
    "reasoning",
    "cache_write",
    "cache_write_hour",
    "audio_input",
    "audio_output",
    "per_million",
    "each",
    "above",
    "discount",
    "surcharge",
    "when",
    "input_max",
    "output_max",
    "final",
    "from",
];

/// The number of classes in [`KEYS`], and of those that the first rules version has.
const CLASSES: usize = 8;
const FIRST_CLASSES: usize = 4;

/// How many of [`KEYS`] a price in `above` may have, one in `when`, one in `from`, and that of unknown models.
const KEYS_ABOVE: usize = 10;
const KEYS_WHEN: usize = 11;
const KEYS_LATER: usize = 14;
const KEYS_UNKNOWN: usize = 15;

/// Reads `{models: {pattern: price}, unknown: refuse or a price}`.
pub(super) fn read_prices(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
) -> Option<PriceBook> {
    if currency.is_none() && node.is_map() {
        node.complain(problems, "has prices, but the plan has no \"currency\"");
    }
    let fields = node.fields(problems, &["models", "unknown"]);
    let unknown = match fields.get("unknown") {
        None => UnknownPrice::Refuse,
        Some(node) if node.is_map() => {
            let keys = [&KEYS[..KEYS_UNKNOWN], &["only"]].concat();
            let fields = node.fields(problems, &keys);
            let price = Arc::new(read_price(&fields, problems, currency));
            match fields.get_since(problems, "only", MAKERS_GUESSES) {
                Some(only) => {
                    read_word(only, problems, &["makers"]).map(|_| UnknownPrice::OfMakers(price))?
                }
                None => UnknownPrice::Ceiling(price),
            }
        }
        Some(node) => read_word(node, problems, &["refuse"]).map(|_| UnknownPrice::Refuse)?,
    };
    let mut models = BTreeMap::new();
    if let Some(node) = fields.require(problems, "models") {
        let entries = node.entries(problems, "a mapping from models to prices");
        if entries.len() > PRICES_PER_PLAN_MAX {
            let count = entries.len();
            node.complain(
                problems,
                format!("has {count} models; at most {PRICES_PER_PLAN_MAX} are possible"),
            );
            return None;
        }
        for (entry, node) in entries {
            if let Err(problem) = check_pattern(&entry.key, problems) {
                problems.add(entry.line, node.path, problem);
                continue;
            }
            let fields = node.fields(problems, &KEYS);
            models.insert(entry.key.clone(), Arc::new(read_entry(&entry.key, &fields, problems, currency)));
        }
    }
    Some(PriceBook { models, unknown })
}

/// Reads the price under this key of the book.
fn read_entry(key: &str, fields: &Fields<'_>, problems: &mut Problems, currency: Option<&str>) -> Price {
    let price = read_price(fields, problems, currency);
    let output_max = fields.get_since(problems, "output_max", PRICE_OUTPUT_MAX);
    let output_max = output_max.and_then(|node| read_integer(node, problems, 1, u32::MAX.into()));
    let mut is_final = false;
    if let Some(node) = fields.get_since(problems, "final", FINAL_PRICES) {
        is_final = read_bool(node, problems).unwrap_or(false);
        // Otherwise a caller could choose any name that fits, and pay this price for every model behind it.
        if is_final && plan::is_pattern(key) {
            node.complain(
                problems,
                "applies only to an exact name, not to a pattern; give each name its own entry",
            );
        }
    }
    Price { output_max, is_final, ..price }
}

/// Reads a price. The caller may use the result only if there are no problems.
fn read_price(fields: &Fields<'_>, problems: &mut Problems, currency: Option<&str>) -> Price {
    let has_any = |keys: &[&str]| keys.iter().any(|key| fields.get(key).is_some());
    // `input` and `output` may be left out only if the price names no class, and has `per_million`, `each` or `when`.
    if has_any(&KEYS[..CLASSES]) || !has_any(&["per_million", "each", "when"]) {
        for required in ["input", "output"] {
            fields.require(problems, required);
        }
    }
    let mut price = read_table(fields, problems, currency, &Price::default());
    read_options(fields, problems, currency, &mut price);
    let input_max = fields.get_since(problems, "input_max", PRICE_INPUT_MAX);
    price.input_max = input_max.and_then(|node| read_integer(node, problems, 1, u32::MAX.into()));
    if let Some(node) = fields.get_since(problems, "from", DATED_PRICES) {
        price.later = read_from(node, problems, currency, &price);
    }
    price
}

/// Reads `discount`, `surcharge` and `when`.
fn read_options(fields: &Fields<'_>, problems: &mut Problems, currency: Option<&str>, price: &mut Price) {
    price.service_tiers = read_service_tiers(fields, problems);
    if let Some(node) = fields.get_since(problems, "when", PRICE_QUANTITIES) {
        read_when(node, problems, currency, price);
    }
}

/// Reads `{2027-03-01: {input: …}}`: the prices that follow `first`.
fn read_from(
    whole: &PlanNode<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
    first: &Price,
) -> BTreeMap<UtcTime, Price> {
    let mut later = BTreeMap::new();
    let entries = whole.entries(problems, "a mapping from dates to prices");
    if entries.len() > PRICE_DATES_MAX {
        let problem = format!("has more than {PRICE_DATES_MAX} dates; remove those that have passed");
        whole.complain(problems, problem);
        return later;
    }
    for (entry, node) in entries {
        let last = later.last_key_value();
        let before = last.map_or(first, |(_, price)| price);
        let price = read_later(&node.fields(problems, &KEYS[..KEYS_LATER]), problems, currency, before);
        match entry.key.parse::<UtcTime>() {
            Err(problem) => problems.add(entry.line, node.path, problem),
            Ok(from) if last.is_some_and(|(earlier, _)| from <= *earlier) => {
                problems.add(entry.line, node.path, "must be later than the date before it");
            }
            Ok(from) => drop(later.insert(from, price)),
        }
    }
    later
}

/// Reads a later price. It takes what it leaves out from the price `before`, and prices of tokens change in proportion.
fn read_later(fields: &Fields<'_>, problems: &mut Problems, currency: Option<&str>, before: &Price) -> Price {
    let mut price = read_table(fields, problems, currency, before);
    price.quantities = before.quantities.clone().into_iter().chain(price.quantities).collect();
    let classes = [before.classes(), price.classes()];
    if fields.get("above").is_none() {
        price.above = scale_tables(&before.above, classes);
    }
    if ["discount", "surcharge", "when"].iter().any(|key| fields.get(key).is_some()) {
        read_options(fields, problems, currency, &mut price);
    } else {
        price.service_tiers.clone_from(&before.service_tiers);
        price.factors.clone_from(&before.factors);
        price.tables = scale_tables(&before.tables, classes);
    }
    price
}

/// Changes each class of these tables as the model's own price of that class has changed.
fn scale_tables<K: Clone + Ord>(
    tables: &BTreeMap<K, Price>,
    [before, after]: [[u64; CLASSES]; 2],
) -> BTreeMap<K, Price> {
    let scale = |table: &Price| {
        let own = table.classes();
        let named = std::array::from_fn(|class| Some(scale_price(own[class], before[class], after[class])));
        let above = scale_tables(&table.above, [before, after]);
        Price { above, quantities: table.quantities.clone(), ..build_price(named, table) }
    };
    tables.iter().map(|(key, table)| (key.clone(), scale(table))).collect()
}

/// Reads the prices of classes and quantities, and `above`.
fn read_table(fields: &Fields<'_>, problems: &mut Problems, currency: Option<&str>, base: &Price) -> Price {
    let mut price = build_price(read_classes(fields, problems, currency), base);
    price.quantities = read_quantities(fields, problems, currency);
    if let Some(node) = fields.get_since(problems, "above", PRICE_CLASSES) {
        price.above = read_above(node, problems, currency, &price);
    }
    price
}

/// Reads `per_million` and `each`.
fn read_quantities(
    fields: &Fields<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
) -> BTreeMap<String, Rate> {
    let mut quantities = BTreeMap::new();
    // All prices are stored for a million pieces, so a price under `each` is multiplied.
    for (key, pieces) in [("per_million", 1), ("each", TOKENS_PER_PRICE)] {
        let Some(whole) = fields.get_since(problems, key, PRICE_QUANTITIES) else { continue };
        for (entry, node) in whole.entries(problems, "a mapping from quantities to prices") {
            let price = read_amount(&node, problems, Unit::Micros, currency).unwrap_or(0);
            let name = entry.key.as_str();
            let problem = match price.checked_mul(pieces) {
                None => "is too large for the price of one piece".to_owned(),
                _ if plan::CLASSES.contains(&name) => format!("is a class of tokens; write it beside {key}"),
                _ if !is_word(name) => format!("is no name of a quantity; {}", describe_word_syntax()),
                _ if quantities.contains_key(name) => {
                    "is in per_million, too; leave one of them out".to_owned()
                }
                Some(per_million) => {
                    quantities.insert(name.to_owned(), Rate { per_million, is_fixed: key == "each" });
                    continue;
                }
            };
            problems.add(entry.line, node.path, problem);
        }
        if quantities.len() > PRICE_QUANTITIES_MAX {
            whole.complain(
                problems,
                format!("has too many quantities; a price can have {PRICE_QUANTITIES_MAX}"),
            );
        }
    }
    quantities
}

/// Reads `{speed=fast: 600%, service_tier=priority: {input: …}}`.
fn read_when(whole: &PlanNode<'_>, problems: &mut Problems, currency: Option<&str>, price: &mut Price) {
    let entries = whole.entries(problems, "a mapping from conditions to percentages or prices");
    if entries.len() > PRICE_CONDITIONS_MAX {
        let count = entries.len();
        return whole
            .complain(problems, format!("has {count} entries; at most {PRICE_CONDITIONS_MAX} are possible"));
    }
    for (entry, node) in entries {
        let Some(conditions) = parse_conditions(&entry.key) else {
            let form = "write it as speed=fast, or as \"quality=hd,size=1024x1024\"";
            problems.add(
                entry.line,
                node.path,
                format!("is no condition; {form}; {}", describe_word_syntax()),
            );
            continue;
        };
        if price.factors.contains_key(&conditions) || price.tables.contains_key(&conditions) {
            problems.add(entry.line, node.path, "is the condition of an earlier entry");
        } else if node.is_map() {
            let table = read_table(&node.fields(problems, &KEYS[..KEYS_WHEN]), problems, currency, price);
            price.tables.insert(conditions, table);
        } else if node
            .scalar(problems, "a percentage or a price")
            .is_some_and(|(text, _)| text.ends_with('%'))
        {
            let percent = read_percent_up_to(&node, problems, 0, FACTOR_PERCENT_MAX);
            price.factors.insert(conditions, percent.unwrap_or(100));
        } else {
            // A bare 2 would be 2 %, where somebody means twice the price.
            node.complain(problems, "must be a percentage with its sign, such as 200%, or a price");
        }
    }
}

fn parse_conditions(text: &str) -> Option<Conditions> {
    let mut conditions = Conditions::new();
    for part in text.split(',') {
        let (name, value) = part.split_once('=')?;
        let name = name.trim();
        let value = value.trim();
        if !is_word(name) || !is_word(value) || conditions.insert(name.into(), value.into()).is_some() {
            return None;
        }
    }
    Some(conditions)
}

fn is_word(text: &str) -> bool {
    (1..=SERVICE_TIER_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.:".contains(&byte))
}

fn describe_word_syntax() -> String {
    format!("a name has 1 to {SERVICE_TIER_BYTES_MAX} letters, digits, or any of _-.:")
}

/// The prices of the classes that are named.
fn read_classes(
    fields: &Fields<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
) -> [Option<u64>; CLASSES] {
    let mut named = [None; CLASSES];
    for (at, (class, key)) in named.iter_mut().zip(KEYS).enumerate() {
        let node =
            if at < FIRST_CLASSES { fields.get(key) } else { fields.get_since(problems, key, PRICE_CLASSES) };
        *class = node.and_then(|node| read_amount(node, problems, Unit::Micros, currency));
    }
    named
}

/// Builds a price from the named classes. A class that is not named is derived from its parent class, with the same ratio as in
/// `base`. If `base` is the default price, the class gets the price of its parent.
fn build_price(named: [Option<u64>; CLASSES], base: &Price) -> Price {
    let [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output] = named;
    let input = input.unwrap_or(base.input);
    let output = output.unwrap_or(base.output);
    let of_input = |price: u64| scale_price(price, base.input, input);
    let of_output = |price: u64| scale_price(price, base.output, output);
    let cache_write = cache_write.unwrap_or_else(|| of_input(base.cache_write));
    let hour = || scale_price(base.cache_write_hour, base.cache_write, cache_write);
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

/// Reads `{200000: {input: …}}`: prices of requests with a longer prompt.
fn read_above(
    node: &PlanNode<'_>,
    problems: &mut Problems,
    currency: Option<&str>,
    base: &Price,
) -> BTreeMap<u64, Price> {
    let mut above = BTreeMap::new();
    for (entry, node) in node.entries(problems, "a mapping from lengths of the prompt to prices") {
        let price = read_table(&node.fields(problems, &KEYS[..KEYS_ABOVE]), problems, currency, base);
        match parse_digits(&entry.key) {
            Err(problem) => problems.add(entry.line, node.path, problem),
            Ok(tokens) if above.contains_key(&tokens) => {
                problems.add(entry.line, node.path, "is the length of an earlier entry");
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
        let Some(node) = fields.get_since(problems, key, PRICE_CLASSES) else { continue };
        for (entry, node) in node.entries(problems, "a mapping from service tiers to percentages") {
            let change = read_percent_up_to(&node, problems, 1, most).unwrap_or(0);
            let percent = if key == "discount" { 100.minus(change) } else { change.plus(100) };
            let name = entry.key.as_str();
            if !is_service_tier(name) {
                let rule = format!("a service tier is 1 to {SERVICE_TIER_BYTES_MAX} letters, digits, _ or -");
                problems.add(entry.line, node.path, format!("is {:?}; {rule}", shorten(name)));
            } else if tiers.insert(name.to_owned(), percent).is_some() {
                problems.add(entry.line, node.path, "has a discount, too; leave one of them out");
            }
        }
    }
    tiers
}

fn is_service_tier(name: &str) -> bool {
    (1..=SERVICE_TIER_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

//! Reads LiteLLM's price list, `model_prices_and_context_window.json`. Its keys are LiteLLM's own names for models. Its
//! prices are in dollars for one token or one piece, such as an image.
//!
//! Each entry is read into a `Draft` of a model. An image model may have further entries, one for each quality and
//! size. These *variants* are merged into the model's price at the end.
//!
//! Amounts are scaled by a power of ten: 6 converts to millionths, and 2 converts a factor to percent.

use std::collections::BTreeMap;

use holdfast_ledger::limits::{FACTOR_PERCENT_MAX, PRICE_DATES_MAX};
use holdfast_ledger::plan::Conditions;
use serde_json::value::RawValue;

use super::lite_llm_fields::{Meaning, PICTURES, is_price, parse_field_name};
use super::pictures::{self, Variant};
use super::price::{IMAGE_OUTPUT, IMAGES, INPUT_IMAGES, Item, PIXELS, SPEED, make_condition};
use super::schedule::{self, Schedule};
use super::{
    Decimal, Draft, Fields, Model, Reader, Reason, fields, has_amount, nested_fields, now_ms, parse_number,
    parse_whole_number, text,
};

/// Entries that are not models.
const OTHER_ENTRIES: [&str; 2] = ["sample_spec", "fallback_generalizations"];

/// The modes of models that write text. They need a price for input and one for output.
const TEXT_MODES: [&str; 4] = ["chat", "completion", "responses", "realtime"];

const SEARCH_FEES: &str = "search_context_cost_per_query";

/// The makers that charge for a search with any model, although the list has the fee only for some.
const SEARCHING: [&str; 3] = ["openai", "anthropic", "gemini"];

/// Reads a field that is more than one amount. It gets the name of the field and its value.
type FieldReader = fn(&mut Draft, &str, &RawValue, &mut Reader);

/// The fields that hold more than one amount: the prefix of each name, and its reader.
pub const COMPOUND_FIELDS: [(&str, FieldReader); 6] = [
    ("tiered_pricing", read_ranges),
    (SEARCH_FEES, read_searches),
    ("provider_specific_entry", read_factors),
    ("background_completion_window_discount_multiplier", read_window),
    ("regional_processing_uplift_multiplier", read_region),
    ("regional_endpoint_uplift_multiplier", read_region),
];

/// By provider and model name: the draft of the first variant, and the price of one image for each set of options.
type Variants = BTreeMap<(String, String), (Draft, BTreeMap<Conditions, u64>)>;

/// Reads all models.
pub fn read(entries: &Fields<'_>, reader: &mut Reader) -> Vec<Model> {
    let mut drafts = Vec::new();
    let usual_fees = usual_search_fees(entries);
    let mut variants = Variants::new();
    let now_ms = now_ms();
    for (key, entry) in entries.iter().filter(|(key, _)| !OTHER_ENTRIES.contains(&key.as_str())) {
        let Some(fields) = fields_of(entries, entry) else { continue };
        let Schedule { current: fields, later } = Schedule::read(fields, now_ms);
        let text_field = |name: &str| fields.get(name).and_then(|value| text(value)).unwrap_or_default();
        let provider = text_field("litellm_provider");
        let mode = text_field("mode");
        let name = without_provider(key, &provider);
        let variant = if PICTURES.contains(&mode.as_str()) { pictures::parse_variant(name) } else { None };
        let name = variant.as_ref().map_or(name, |variant| without_provider(variant.model, &provider));
        if !reader.wants(&provider, name) {
            continue;
        }

        let read_draft = |fields: &Fields<'_>, reader: &mut Reader| {
            let mut draft = Draft::new(key, name, &provider);
            draft.model.is_plain = name == key;
            draft.is_text = TEXT_MODES.contains(&mode.as_str());
            draft.mode.clone_from(&mode);
            read_fields(&mut draft, fields, variant.as_ref(), reader);
            if draft.is_text {
                complete_text_model(&mut draft, fields, usual_fees.get(&provider).copied(), reader);
            }
            add_defaults(&mut draft);
            draft
        };
        let mut draft = read_draft(&fields, reader);
        for (from, fields) in later {
            let later_draft = read_draft(&fields, reader);
            // The price of a variant becomes a part of another entry's price.
            if variant.is_none() && later_draft.is_priced() && draft.model.price.later.len() < PRICE_DATES_MAX
            {
                draft.model.price.later.extend(reader.finish(later_draft).map(|model| (from, model.price)));
            } else {
                draft.left_out.push(schedule::FIELD.to_owned());
            }
        }

        // A variant with a price per image is merged later. Every other entry is a model.
        let price = draft.model.price.base.cost(IMAGES);
        let Some((variant, amount)) = variant.zip(price) else {
            drafts.push(draft);
            continue;
        };
        let steps = variant.has_steps.then(|| "the number of steps".to_owned());
        for field in std::mem::take(&mut draft.left_out).into_iter().chain(steps) {
            reader.notes.add(Reason::OtherPrices, key, &field);
        }
        draft.model.price.base.rates.remove(&IMAGES);
        let (_, prices) = variants.entry((provider, name.to_owned())).or_insert((draft, BTreeMap::new()));
        let highest = prices.entry(variant.conditions).or_default();
        *highest = amount.max(*highest);
    }
    merge_variants(variants, &mut drafts);
    drafts.into_iter().filter_map(|draft| reader.finish(draft)).collect()
}

/// Reads the model's maxima, and gives it the fee that its maker usually takes for a search.
fn complete_text_model(
    draft: &mut Draft,
    fields: &Fields<'_>,
    usual_fee: Option<&RawValue>,
    reader: &mut Reader,
) {
    const SEARCHES: Item = Item::Each("web_search_requests");
    let Model { key, provider, price, .. } = &mut draft.model;
    let read_tokens = |name: &str| fields.get(name).and_then(|tokens| parse_whole_number(tokens));
    price.input_max = read_tokens("max_input_tokens");
    price.output_max = read_tokens("max_output_tokens");
    let Some(usual_fee) = usual_fee.and_then(|fee| reader.convert_amount(key, fee, 6)) else { return };
    if !fields.contains_key(SEARCH_FEES) {
        price.put(Conditions::new(), None, SEARCHES, usual_fee);
        reader.notes.add(Reason::UsualSearchFee, key, "");
    } else if let Some(fee) =
        price.base.rates.get_mut(&SEARCHES).filter(|fee| provider == "openai" && **fee > usual_fee)
    {
        // OpenAI takes the higher fee only for its tool `web_search_preview`.
        let listed_fee = std::mem::replace(fee, usual_fee);
        price.put(make_condition("search_tool", "preview"), None, SEARCHES, listed_fee);
    }
}

/// Adds the variants' prices to their model. If the model has no entry of its own, its first variant takes that role.
fn merge_variants(variants: Variants, drafts: &mut Vec<Draft>) {
    for ((provider, name), (first, prices)) in variants {
        let is_same_model = |draft: &Draft| draft.model.name == name && draft.model.provider == provider;
        if !drafts.iter().any(is_same_model) {
            drafts.push(first);
        }
        for draft in drafts.iter_mut().filter(|draft| is_same_model(draft)) {
            pictures::add(&mut draft.model.price, &prices);
        }
    }
}

/// The most frequent fee for a search at each of [`SEARCHING`].
fn usual_search_fees<'a>(entries: &Fields<'a>) -> BTreeMap<String, &'a RawValue> {
    let mut counts = BTreeMap::<_, (usize, _)>::new();
    for entry in entries.values().filter_map(|entry| fields(entry)) {
        let provider = entry.get("litellm_provider").and_then(|name| text(name));
        let fee = nested_fields(&entry, SEARCH_FEES)
            .and_then(|sizes| sizes.get("search_context_size_medium").copied());
        if let Some((provider, fee)) = provider.filter(|name| SEARCHING.contains(&name.as_str())).zip(fee) {
            counts.entry((provider, fee.get())).or_insert((0, fee)).0 += 1;
        }
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, (count, _))| *count);
    // Later entries overwrite earlier ones, so each provider keeps its most frequent fee.
    counts.into_iter().map(|((provider, _), (_, fee))| (provider, fee)).collect()
}

/// The fields of an entry. For an alias, returns the fields of its target.
fn fields_of<'a>(entries: &Fields<'a>, entry: &'a RawValue) -> Option<Fields<'a>> {
    let own = fields(entry)?;
    match own.get("alias_of").and_then(|name| entries.get(&text(name)?)) {
        Some(other) => fields(other),
        None => Some(own),
    }
}

/// The name that the provider has for the model. LiteLLM puts the provider before most names.
fn without_provider<'a>(key: &'a str, provider: &str) -> &'a str {
    let is_provider = |first: &str| {
        provider.strip_prefix(first).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
    };
    key.split_once('/').filter(|(first, _)| is_provider(first)).map_or(key, |(_, name)| name)
}

fn read_fields(draft: &mut Draft, fields: &Fields<'_>, variant: Option<&Variant<'_>>, reader: &mut Reader) {
    let pixels = variant.and_then(|variant| Decimal::parse(&variant.pixels?.to_string()));
    for (field, value) in fields {
        if let Some((_, read)) = COMPOUND_FIELDS.iter().find(|(name, _)| field.starts_with(name)) {
            read(draft, field, value, reader);
        } else if let Some(Meaning { item, power, above, conditions, is_guess }) =
            parse_field_name(field, &draft.mode)
        {
            // For a variant with a known size, a price per pixel becomes a price per image. Its price per input image
            // means the generated image, unless that has its own field.
            let (item, power, count) = match pixels {
                Some(pixels) if item == PIXELS => (IMAGES, 6, pixels),
                Some(_) if item == INPUT_IMAGES && !fields.contains_key("output_cost_per_image") => {
                    (IMAGES, power, Decimal::ONE)
                }
                _ => (item, power, Decimal::ONE),
            };
            let Some(amount) = reader.convert_amount_times(&draft.model.key, value, power, count) else {
                continue;
            };
            draft.model.price.put(conditions, above, item, amount);
            if is_guess {
                reader.notes.add(Reason::GuessedTier, &draft.model.key, field);
            }
        } else if field.contains("_dbu_") && has_amount(value) {
            reader.notes.add(Reason::SameCost, &draft.model.key, field);
        } else if is_price(field) {
            draft.leave_out(field, value);
        }
    }
}

/// Adds the prices that the list only implies for models that write no text.
fn add_defaults(draft: &mut Draft) {
    let rates = &mut draft.model.price.base.rates;
    let is_image_output = |item: &Item| [IMAGES, PIXELS, IMAGE_OUTPUT].contains(item);
    // LiteLLM has the price of a picture under either name.
    if !rates.iter().any(|(item, amount)| is_image_output(item) && *amount > 0)
        && let Some(amount) = rates.remove(&INPUT_IMAGES)
    {
        rates.insert(IMAGES, amount);
    }
    if draft.is_text
        || draft.mode.is_empty()
        || !rates.keys().any(|item| item.is_class() || *item == IMAGE_OUTPUT)
    {
        return;
    }
    // A response may report plain input and output tokens. If those have no price, they get the model's price for audio
    // or image tokens.
    for (class, kinds) in
        [(Item::Input, &[Item::AudioInput][..]), (Item::Output, &[IMAGE_OUTPUT, Item::AudioOutput])]
    {
        let media_price = kinds.iter().find_map(|kind| rates.get(kind).copied()).unwrap_or(0);
        let amount = rates.entry(class).or_default();
        if *amount == 0 {
            *amount = media_price;
        }
    }
}

/// Reads `tiered_pricing`: prices by the length of the prompt, `range: [from, to]`.
fn read_ranges(draft: &mut Draft, name: &str, value: &RawValue, reader: &mut Reader) {
    let Ok(ranges) = serde_json::from_str::<Vec<Fields<'_>>>(value.get()) else {
        return draft.leave_out(name, value);
    };
    for range in &ranges {
        let bounds: Option<Vec<&RawValue>> =
            range.get("range").and_then(|bounds| serde_json::from_str(bounds.get()).ok());
        let from = bounds.and_then(|bounds| parse_whole_number(bounds.first()?));
        for (field, value) in range.iter().filter(|(field, _)| is_price(field)) {
            match from.zip(parse_field_name(field, &draft.mode)) {
                Some((from, Meaning { item, power, above: None, conditions, is_guess: false })) => {
                    if let Some(amount) = reader.convert_amount(&draft.model.key, value, power) {
                        draft.model.price.put(conditions, Some(from).filter(|from| *from > 0), item, amount);
                    }
                }
                _ => draft.leave_out(&format!("{name}.{field}"), value),
            }
        }
    }
}

/// Reads the fee for a search, by the size of its context.
fn read_searches(draft: &mut Draft, name: &str, value: &RawValue, reader: &mut Reader) {
    let Some(sizes) = fields(value) else { return draft.leave_out(name, value) };
    let mut fees = BTreeMap::new();
    for (field, value) in &sizes {
        match field.strip_prefix("search_context_size_").filter(|size| super::is_word(size)) {
            Some(size) => {
                fees.extend(reader.convert_amount(&draft.model.key, value, 6).map(|fee| (size, fee)))
            }
            None => draft.leave_out(&format!("{name}.{field}"), value),
        }
    }
    let Some(&default_fee) = fees.get("medium").or(fees.values().max()) else { return };
    // These models search for each request, and their answers do not count it.
    let Model { name: model, provider, price, .. } = &mut draft.model;
    let always_searches =
        model.contains("-search-") || (provider == "perplexity" && !model.contains("deep-research"));
    let item =
        Item::Each(if always_searches && draft.mode == "chat" { "requests" } else { "web_search_requests" });
    price.put(Conditions::new(), None, Item::Each("web_search_requests"), 0);
    price.put(Conditions::new(), None, item, default_fee);
    for (size, fee) in fees.into_iter().filter(|(_, fee)| *fee != default_fee) {
        price.put(make_condition("search_context_size", size), None, item, fee);
    }
}

/// Reads `{"fast": 6, "us": 1.1}`: the factors of a speed and of regions. The field has other settings too.
fn read_factors(draft: &mut Draft, name: &str, value: &RawValue, reader: &mut Reader) {
    for (field, value) in fields(value).unwrap_or_default() {
        let is_word = super::is_word(&field) && field.bytes().all(|byte| byte.is_ascii_lowercase());
        let Some(factor) = parse_number(value).filter(|_| is_word) else {
            if is_price(&field) || is_price(value.get()) {
                draft.leave_out(&format!("{name}.{field}"), value);
            }
            continue;
        };
        let (percent, is_rounded) = factor.scale_and_round_up(2).unwrap_or((u64::MAX, false));
        let percent = u32::try_from(percent).unwrap_or(u32::MAX);
        if is_rounded || percent > FACTOR_PERCENT_MAX {
            reader.notes.add(Reason::Surcharge, &draft.model.key, &field);
        }
        let option = if field.ends_with("fast") { SPEED } else { "inference_geo" };
        draft.model.price.factors.insert(make_condition(option, &field), percent.min(FACTOR_PERCENT_MAX));
    }
}

/// Reads the factor of a background response with the completion window that ends the name of the field.
fn read_window(draft: &mut Draft, name: &str, value: &RawValue, _: &mut Reader) {
    let window =
        name.split_once("multiplier_").map(|(_, window)| window).filter(|window| super::is_word(window));
    let percent = parse_number(value).and_then(|factor| u32::try_from(factor.scale_and_round_up(2)?.0).ok());
    match window.zip(percent.filter(|percent| *percent <= FACTOR_PERCENT_MAX)) {
        Some((window, percent)) => {
            _ = draft.model.price.factors.insert(make_condition("completion_window", window), percent)
        }
        None => draft.leave_out(name, value),
    }
}

/// Reads the factor of the provider's address in one region, which ends the name of the field, or in every region.
fn read_region(draft: &mut Draft, name: &str, value: &RawValue, _: &mut Reader) {
    let region = name.split_once("multiplier_").map_or("", |(_, region)| region);
    match parse_number(value).and_then(|factor| factor.scale_and_round_up(6)) {
        Some((millionths, _)) => drop(draft.model.regions.insert(region.to_owned(), millionths)),
        None => draft.leave_out(name, value),
    }
}

//! Prices of models: those in the configuration, and those of LiteLLM's price list.
//!
//! To read a deployment's own price, this file builds a price list with that single entry, and passes it to the usual
//! reader of price lists.

use std::collections::BTreeMap;

use holdfast_ledger::ids::ModelName;
use holdfast_yaml::{At, Entry, Node, Value};
use serde_json::value::RawValue;

use super::amount;
use super::notes::Notes;
use super::setting::Setting;
use crate::prices::{self, Choice, Decimal, Model, Reader, Reason, is_price, read, schedule};

/// The two main token prices. As in LiteLLM, a deployment that sets one of them gets neither from the list.
const TOKENS: [&str; 2] = ["input_cost_per_token", "output_cost_per_token"];

/// A price list.
pub struct PriceList {
    /// By the names that providers have for their models.
    models: BTreeMap<String, Vec<Model>>,
    /// The entries by their keys.
    entries: BTreeMap<String, Box<RawValue>>,
    notes: prices::Notes,
}

fn new_reader() -> Reader {
    Reader::new(Decimal::ONE, Choice::default())
}

impl PriceList {
    /// Parses a price list. Returns `None` if the text is not a price list.
    pub fn read(text: &str) -> Option<PriceList> {
        let mut models = BTreeMap::<String, Vec<Model>>::new();
        let mut reader = new_reader();
        for model in read(text, &mut reader)? {
            models.entry(model.name.clone()).or_default().push(model);
        }
        Some(PriceList { models, entries: serde_json::from_str(text).ok()?, notes: reader.notes })
    }

    /// Finds the entry with a LiteLLM model name such as `azure/gpt-4o` as its key, or else that provider's model of this name. Another
    /// provider's model of the same name may be something else. `provider` counts if the name has none.
    pub fn find(&self, model: &str, provider: &str) -> Option<&Model> {
        let (provider, name) = model.split_once('/').unwrap_or((provider, model));
        // Some names have an API route before the model, as in `bedrock/converse/nova`. A router's name is followed by its deployment.
        let last_part =
            if name.starts_with("model_router/") { "model_router" } else { name.rsplit('/').next()? };
        let candidates =
            [last_part, name, model].into_iter().filter_map(|name| self.models.get(name)).flatten();
        let fitness = |candidate: &Model| {
            (is_from(&candidate.provider, provider.trim_suffix("_chat")), candidate.key == model)
        };
        let candidates = candidates.filter(|candidate| fitness(candidate) != (false, false));
        candidates.max_by_key(|candidate| {
            (fitness(candidate), candidate.name == name, candidate.is_plain, candidate.price.rank())
        })
    }

    /// The models that Azure's router may choose. It chooses no `pro` model, and a request holds the highest price of the plan.
    pub fn list_routed_models(&self) -> Vec<Model> {
        let names = self.models.keys().filter(|name| !name.contains('/') && !name.contains("-pro"));
        let models = names.filter_map(|name| self.find(&format!("azure/{name}"), ""));
        models.filter(|model| model.price.output_max.is_some()).cloned().collect()
    }

    /// All models behind a wildcard, each with the name that callers send: `beginning`, and what the `*` of `model` stands for.
    /// `model` is what LiteLLM asks for, such as `openai/*` or `openai/gpt-*`.
    pub fn expand_wildcard(&self, beginning: &str, model: &str) -> Vec<(String, &Model)> {
        let Some((provider, fixed)) = model.strip_suffix('*').and_then(|model| model.split_once('/')) else {
            return Vec::new();
        };
        let models = self.models.values().flatten().filter(|model| is_from(&model.provider, provider));
        let named = models
            .filter_map(|model| Some((format!("{beginning}{}", model.name.strip_prefix(fixed)?), model)));
        named.filter(|(name, _)| name.parse::<ModelName>().is_ok()).collect()
    }

    /// Notes what a plan cannot hold of the prices of these models.
    pub fn note_unsupported_prices<'a>(
        &self,
        models: impl Iterator<Item = &'a Model>,
        at: &At,
        path: &str,
        notes: &mut Notes,
    ) {
        for model in models {
            note_left_out(
                self.notes.list_for_model(&model.key).filter(|(reason, _)| *reason == Reason::OtherPrices),
                at,
                path,
                notes,
            );
        }
    }

    fn fields_of(&self, model: &Model) -> BTreeMap<String, String> {
        let fields = self.entries.get(&model.key).and_then(|entry| serde_json::from_str(entry.get()).ok());
        let fields: BTreeMap<String, &RawValue> = fields.unwrap_or_default();
        fields.into_iter().map(|(name, value)| (name, value.get().to_owned())).collect()
    }
}

/// Whether `provider` matches `wanted`. LiteLLM appends the model family to some providers, as in `vertex_ai-anthropic_models`.
fn is_from(provider: &str, wanted: &str) -> bool {
    !wanted.is_empty()
        && provider.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
}

/// The fields with which the configuration itself sets a price for a deployment, as JSON.
pub fn configured_price_fields(info: &Node, params: &Node) -> BTreeMap<String, String> {
    let is_set = |entry: &&Entry| {
        (is_price(&entry.key) || entry.key == "provider_specific_entry") && !entry.node.is_null()
    };
    let entries = info.entries().iter().chain(params.entries()).filter(is_set);
    entries.map(|entry| (entry.key.clone(), to_json(&entry.node))).collect()
}

/// The price of a deployment that has fields of its own. `listed`: the model in the price list, which has the other prices.
pub fn configured_price(
    mut fields: BTreeMap<String, String>,
    mode: Option<&str>,
    listed: Option<(&PriceList, &Model)>,
    (at, path): (&At, &str),
    notes: &mut Notes,
) -> Option<Model> {
    let has_tokens = TOKENS.iter().any(|key| fields.contains_key(*key));
    if has_tokens {
        // As in LiteLLM, a missing input price or output price is 0.
        for key in TOKENS {
            fields.entry(key.to_owned()).or_insert_with(|| "0".to_owned());
        }
    }
    fields.extend(mode.map(|mode| ("mode".to_owned(), quote(mode))));
    let is_free = fields.get(TOKENS[0]).and_then(|price| Decimal::parse(price)).is_some_and(Decimal::is_zero);
    let is_cache_price =
        |name: &str| name.starts_with("cache_") && (name.ends_with("cost") || name.ends_with("hr"));
    // Fill the missing fields from the list. If the deployment has its own token prices, skip the list's other
    // token prices, such as those for service tiers and long prompts: they belong to another base price. Cache
    // prices are still taken, unless the input is free.
    let is_taken = |name: &str| {
        let is_token_price = name.contains("token") || name == "tiered_pricing";
        !fields.contains_key(name) && (!has_tokens || !is_token_price || (is_cache_price(name) && !is_free))
    };
    let mut of_list = listed.map(|(list, model)| list.fields_of(model)).unwrap_or_default();
    of_list.retain(|name, _| is_taken(name));
    if let Some(changes) = of_list.get_mut(schedule::FIELD) {
        *changes = filter_changes(changes, is_taken);
    }
    fields.extend(of_list);
    // The reader recognises LiteLLM's format by a field like this one.
    fields.entry("cost_per_second".to_owned()).or_insert_with(|| "0".to_owned());
    let fields: Vec<String> =
        fields.iter().map(|(name, value)| format!("{}: {value}", quote(name))).collect();
    let key = listed.map_or("model", |(_, model)| model.key.as_str());
    let mut reader = new_reader();
    let models = read(&format!("{{{}: {{{}}}}}", quote(key), fields.join(", ")), &mut reader);
    note_left_out(reader.notes.list_for_model(key), at, path, notes);
    models?.into_iter().next()
}

/// Keeps only some fields in each change of a schedule.
fn filter_changes(schedule: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let mut changes: Vec<BTreeMap<String, &RawValue>> = serde_json::from_str(schedule).unwrap_or_default();
    for change in &mut changes {
        change.retain(|name, _| is_taken(name));
    }
    serde_json::to_string(&changes).unwrap_or_default()
}

fn note_left_out<'a>(
    reasons: impl Iterator<Item = (Reason, &'a str)>,
    at: &At,
    path: &str,
    notes: &mut Notes,
) {
    for (reason, detail) in reasons {
        let detail = detail.escape_debug();
        let text = match reason {
            Reason::NoTokenPrice if detail.to_string().is_empty() => {
                "has only a part of a price, which is not imported: it needs one for input and one for output"
                    .to_owned()
            }
            Reason::NoTokenPrice | Reason::OtherPrices => format!(
                "{detail} is not imported: the gateway does not count this for a model of its `model_info.mode`"
            ),
            Reason::Unreadable => "has a price that is negative or not a number".to_owned(),
            Reason::RoundedUp => "has a price that is rounded up to a millionth of a dollar".to_owned(),
            Reason::SameCost => {
                format!("its price for {detail} is not imported, since another one covers the same cost")
            }
            Reason::GuessedTier => {
                format!("{detail} is unknown, and is taken as the price of a service tier")
            }
            Reason::Surcharge => {
                format!("the factor {detail} is changed to a whole percentage that a plan can have")
            }
            Reason::WrongName
            | Reason::TooMany
            | Reason::SeveralPrices
            | Reason::Free
            | Reason::Regions
            | Reason::NotListed
            | Reason::UsualSearchFee
            | Reason::NoLongCache => continue,
        };
        notes.add(at, path, text);
    }
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A value as JSON. Numbers in quotes become numbers, with all their digits.
fn to_json(node: &Node) -> String {
    match &node.value {
        Value::Scalar { text, .. } => {
            let number = amount::normalize_number(text);
            let is_number = serde_json::from_str::<serde_json::Number>(&number).is_ok();
            if is_number { number.into_owned() } else { quote(text) }
        }
        Value::List(items) => format!("[{}]", items.iter().map(to_json).collect::<Vec<_>>().join(", ")),
        Value::Map(fields) => {
            let field = |entry: &Entry| format!("{}: {}", quote(&entry.key), to_json(&entry.node));
            format!("{{{}}}", fields.iter().map(field).collect::<Vec<_>>().join(", "))
        }
    }
}

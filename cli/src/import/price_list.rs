//! Prices of models: those in the configuration, and those of LiteLLM's price list.

use std::collections::BTreeMap;

use holdfast_ledger::ids::ModelName;
use holdfast_ledger::plan::pattern_of;
use holdfast_yaml::{Entry, Node, Value};

use super::amount;
use super::notes::Notes;
use super::setting::Setting;
use crate::prices::{Choice, Class, Decimal, Model, Reader, Reason, read};

/// A price list by the names that providers have for their models.
pub struct PriceList(BTreeMap<String, Vec<Model>>);

fn reader() -> Reader {
    Reader::new(Decimal::ONE, Choice::default())
}

impl PriceList {
    /// Parses a price list. Returns `None` if the text is not a price list.
    pub fn read(text: &str) -> Option<PriceList> {
        let mut by_name: BTreeMap<String, Vec<Model>> = BTreeMap::new();
        for model in read(text, &mut reader())? {
            by_name.entry(model.name.clone()).or_default().push(model);
        }
        Some(PriceList(by_name))
    }

    /// Finds the price for a LiteLLM model name such as `azure/gpt-4o`. Prefers the price of the named provider, then the price
    /// of the model's maker, then the highest price.
    pub fn find(&self, model: &str) -> Option<Model> {
        let (provider, name) = model.split_once('/').unwrap_or(("", model));
        // Some names have an API route before the model, as in `bedrock/converse/nova`.
        let last = name.rsplit('/').next().unwrap_or(name);
        let same = [last, name, model].into_iter().filter_map(|name| self.0.get(name)).flatten();
        let place = |model: &&Model| {
            let price = [Class::Input, Class::Output].map(|class| model.rates.get(&class).copied());
            (is_from(&model.provider, provider), model.is_of_maker, price)
        };
        same.max_by_key(place).cloned()
    }

    /// The prices of all models behind a wildcard, by pattern. Callers send `beginning` and the provider's name for the model. `model`
    /// is what LiteLLM asks for, such as `openai/*`.
    pub fn behind(&self, beginning: &str, model: &str) -> Vec<(String, Model)> {
        let Some(provider) = model.strip_suffix("/*") else { return Vec::new() };
        let models = self.0.values().flatten().filter(|model| is_from(&model.provider, provider));
        let named = models.map(|model| (format!("{beginning}{}", model.name), model.clone()));
        let named = named.filter(|(name, _)| name.parse::<ModelName>().is_ok());
        named.map(|(name, model)| (pattern_of(&name).into_owned(), model)).collect()
    }
}

/// Whether `provider` matches `wanted`. LiteLLM appends the model family to some providers, as in `vertex_ai-anthropic_models`.
fn is_from(provider: &str, wanted: &str) -> bool {
    !wanted.is_empty()
        && provider.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
}

/// The price that the configuration itself sets for a deployment. Adds notes for the parts that a plan cannot express.
pub fn own_price(info: &Node, params: &Node, path: &str, notes: &mut Notes) -> Option<Model> {
    let is_price = |key: &str| key.contains("cost") || key.contains("pricing");
    let mut fields: BTreeMap<&str, String> = BTreeMap::new();
    for Entry { key, node: value, .. } in
        info.entries().iter().chain(params.entries()).filter(|entry| is_price(&entry.key))
    {
        if !value.is_null() {
            fields.insert(key, json_of(value));
        }
    }
    let tokens = ["input_cost_per_token", "output_cost_per_token"];
    if fields.is_empty() {
        return None;
    }
    if tokens.iter().any(|key| fields.contains_key(key)) {
        // As in LiteLLM, a missing input price or output price is 0.
        for key in tokens {
            fields.entry(key).or_insert_with(|| "0".to_owned());
        }
    }
    // The price list parser needs such a key to recognize the format.
    fields.entry("output_cost_per_image").or_insert_with(|| "0".to_owned());
    let mut text = format!("{{\"model\": {{\"mode\": {}", quoted(info.word("mode").unwrap_or_default()));
    for (key, value) in fields {
        text += &format!(", {}: {value}", quoted(key));
    }
    text += "}}";
    let mut reader = reader();
    let price = read(&text, &mut reader).and_then(|models| models.into_iter().next());
    for (reason, detail) in reader.notes.details() {
        let text = match reason {
            Reason::NoTokenPrice => "has no price for tokens, and a plan has no others".to_owned(),
            Reason::Unreadable => "has a price that is negative or not a number".to_owned(),
            Reason::OtherPrices => format!("{detail} is not imported: a plan has prices for tokens only"),
            Reason::RoundedUp => "has a price that is rounded up to a millionth of a dollar".to_owned(),
            Reason::ServiceTier => {
                format!("the highest price of the service tier {detail} counts for all tokens")
            }
            Reason::Surcharge => {
                format!(
                    "the surcharge of the service tier {detail} did not fit: the highest of a plan counts"
                )
            }
            Reason::WrongName | Reason::TooMany | Reason::SeveralPrices => continue,
        };
        notes.add(&params.at, path, text);
    }
    price
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A value as JSON. Numbers in quotes become numbers, with all their digits.
fn json_of(node: &Node) -> String {
    match &node.value {
        Value::Scalar { text, .. } => {
            let number = amount::plain(text);
            let is_number = serde_json::from_str::<serde_json::Number>(&number).is_ok();
            if is_number { number.into_owned() } else { quoted(text) }
        }
        Value::List(items) => format!("[{}]", items.iter().map(json_of).collect::<Vec<_>>().join(", ")),
        Value::Map(fields) => {
            let field = |entry: &Entry| format!("{}: {}", quoted(&entry.key), json_of(&entry.node));
            format!("{{{}}}", fields.iter().map(field).collect::<Vec<_>>().join(", "))
        }
    }
}

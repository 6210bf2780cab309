//! What a request asks for that costs more than the plain tokens of its model.

use holdfast_proto::ledger::plan::Metered;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::{CODE_RUNS, FILE_SEARCHES, IMAGE_MODEL, IMAGE_MODEL_DEFAULT, IMAGES, WEB_SEARCHES};
use crate::llm::body::{Body, whole_of};

/// The provider's own tools that have a fee, by the beginning of their type.
const TOOLS: [(&str, &str); 5] = [
    ("web_search", WEB_SEARCHES),
    ("file_search", FILE_SEARCHES),
    ("code_interpreter", CODE_RUNS),
    ("code_execution", CODE_RUNS),
    ("image_generation", IMAGES),
];

/// Fields of a request that are options of a price.
const OPTIONS: [&str; 3] = ["service_tier", "speed", "inference_geo"];

/// The options and fees of a request. Neither has tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Asked {
    /// What the request may use. The hold pays for it.
    pub(crate) most: Metered,
    /// What counts if the answer does not say otherwise.
    pub(crate) assumed: Metered,
}

/// An entry of `tools`, `fallbacks` or `plugins`. Schemas of functions may be long, so they are skipped.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    #[serde(rename = "type")]
    kind: Value,
    id: Value,
    model: Value,
    speed: Value,
    max_uses: Value,
    search_context_size: Value,
    quality: Value,
    size: Value,
}

fn entries(body: &Body, field: &str) -> Vec<Entry> {
    let list: Vec<&RawValue> =
        body.raw(field).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    list.into_iter().filter_map(|raw| entry(raw.get())).collect()
}

/// An entry that names a field twice is read as a provider would: the last one counts.
fn entry(text: &str) -> Option<Entry> {
    let whole = || serde_json::from_str::<Value>(text).ok();
    match text.starts_with('"') {
        true => Some(Entry { model: whole()?, ..Entry::default() }),
        false => serde_json::from_str(text).ok().or_else(|| Entry::deserialize(whole()?).ok()),
    }
}

/// The tools of a request, also those that items of its input add.
fn tools(body: &Body) -> Vec<Entry> {
    let added = body.written_at(&["input", "*", "tools", "*"]);
    entries(body, "tools").into_iter().chain(added.into_iter().filter_map(entry)).collect()
}

/// The model that makes pictures for a tool that names none.
pub(in crate::llm) fn default_picture_model(body: &Body) -> Option<String> {
    let is_open = |tool: &Entry| tool.kind == "image_generation" && !tool.model.is_string();
    tools(body).iter().any(is_open).then(|| IMAGE_MODEL_DEFAULT.to_owned())
}

impl Asked {
    pub(crate) fn of(body: &Body) -> Asked {
        let value = |field| body.read::<Value>(field).ok().flatten().unwrap_or_default();
        let mut asked = Asked::default();
        for option in OPTIONS {
            asked.choose(option, &value(option));
        }
        // OpenAI takes both names for one tier, and answers with this one.
        if value("service_tier") == "fast" {
            asked.choose("service_tier", &"priority".into());
        }
        asked.choose("reasoning_mode", &value("reasoning")["mode"]);
        let fast = entries(body, "fallbacks").into_iter().find(|fallback| fallback.speed == "fast");
        asked.most.options.extend(fast.map(|_| ("speed".to_owned(), "fast".to_owned())));

        // A chat with these fields searches once, and its usage does not say so.
        let search = value("web_search_options");
        let is_online = value("model").as_str().is_some_and(|model| model.ends_with(":online"));
        if search.is_object() || is_online || entries(body, "plugins").iter().any(|plugin| plugin.id == "web")
        {
            asked.choose("search_context_size", &search["search_context_size"]);
            asked.most.quantities.insert(WEB_SEARCHES.to_owned(), 1);
            asked.assumed.quantities.insert(WEB_SEARCHES.to_owned(), 1);
        }
        for tool in tools(body) {
            let kind = tool.kind.as_str().unwrap_or_default();
            let Some((_, quantity)) = TOOLS.iter().find(|(stem, _)| kind.starts_with(stem)) else { continue };
            asked.most.quantities.insert((*quantity).to_owned(), whole_of(&tool.max_uses).unwrap_or(1));
            asked.choose("search_context_size", &tool.search_context_size);
            asked.choose("quality", &tool.quality);
            asked.choose("size", &tool.size);
            asked.choose(IMAGE_MODEL, &tool.model);
        }
        // The class bounds such a part, so the whole completion is held at its price.
        if value("modalities").as_array().is_some_and(|kinds| kinds.contains(&"image".into())) {
            asked.most.quantities.insert("image_output".to_owned(), u64::MAX);
        }
        asked
    }

    fn choose(&mut self, option: &str, value: &Value) {
        if let Some(value) = value.as_str() {
            let value: String = value.chars().take(super::charges::NAME_CHARS_MAX).collect();
            self.most.options.insert(option.to_owned(), value.clone());
            self.assumed.options.insert(option.to_owned(), value);
        }
    }
}

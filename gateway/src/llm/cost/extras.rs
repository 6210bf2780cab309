//! Finds the parts of a request that cost more than the plain tokens of its model. These are options, and tools that
//! have a fee, such as a web search.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::ledger::plan::Metered;
use serde_json::Value;

use super::charges::truncate_name;
use super::{
    CODE_RUNS, COMPLETION_WINDOW, CONTAINER, CONTAINER_MEMORY, FILE_SEARCHES, FREE, IMAGE_MODEL,
    IMAGE_MODEL_DEFAULT, IMAGES, REUSED, SEARCH_TOOL, WEB_SEARCHES,
};
use crate::llm::body::{Body, to_whole_number};
use crate::llm::json::{elements, find_members, members, scalar};
use crate::llm::{BACKGROUND_FORM, Form};

/// The provider's own tools that have a fee, by the beginning of their type.
const TOOLS: [(&str, &str); 5] = [
    ("web_search", WEB_SEARCHES),
    ("file_search", FILE_SEARCHES),
    ("code_interpreter", CODE_RUNS),
    ("code_execution", CODE_RUNS),
    ("image_generation", IMAGES),
];

/// The first version of Anthropic's web tools that runs code by itself.
const WEB_TOOLS_WITH_CODE_SINCE: u32 = 20_260_209;

/// Fields of a request that are options of a price.
const OPTIONS: [&str; 3] = ["service_tier", "speed", "inference_geo"];

/// The options and fees of a request. Neither has tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestExtras {
    /// The most that the request may use. The gateway reserves money for this.
    pub(crate) most: Metered,
    /// What counts if the answer does not say otherwise.
    pub(crate) assumed: Metered,
}

/// An entry of `tools`, `fallbacks` or `plugins`. Schemas of functions may be long, so they are skipped.
#[derive(Default)]
struct Entry {
    kind: Value,
    id: Value,
    model: Value,
    speed: Value,
    max_uses: Value,
    search_context_size: Value,
    quality: Value,
    size: Value,
    memory_limit: Value,
    container_id: Value,
    /// Whether it runs in a container of the provider. A shell can also run at the caller.
    is_hosted: bool,
}

fn entries<'a>(body: &'a Body, field: &str) -> impl Iterator<Item = Entry> + use<'a> {
    elements(body.raw(field).unwrap_or_default()).map(entry)
}

/// An entry that names a field twice is read as a provider would: the last one counts.
fn entry(text: &str) -> Entry {
    let mut entry = Entry::default();
    for (name, value) in members(text) {
        if matches!(name.as_str(), "container" | "environment") {
            entry.memory_limit = find_members(value, CONTAINER_MEMORY).last().map(scalar).unwrap_or_default();
            entry.is_hosted = value.starts_with('{')
                && find_members(value, "type").last().map(scalar).is_none_or(|kind| kind != "local");
            entry.container_id = scalar(find_members(value, "container_id").last().unwrap_or(value));
        }
        *match name.as_str() {
            "type" => &mut entry.kind,
            "id" => &mut entry.id,
            "model" => &mut entry.model,
            "speed" => &mut entry.speed,
            "max_uses" => &mut entry.max_uses,
            "search_context_size" => &mut entry.search_context_size,
            "quality" => &mut entry.quality,
            "size" => &mut entry.size,
            _ => continue,
        } = scalar(value);
    }
    entry
}

/// The tools of a request, also those that items of its input add.
fn tools(body: &Body) -> impl Iterator<Item = Entry> {
    // An agent sends many functions with long schemas. They have no fee, and their types are quick to find.
    let is_function = |kind: &str| matches!(kind, r#""function""# | r#""custom""#);
    let has_others = !body.find_raw_values(&["tools", "*", "type"]).all(is_function);
    let listed = has_others.then(|| entries(body, "tools")).into_iter().flatten();
    listed.chain(body.find_raw_values(&["input", "*", "tools", "*"]).map(entry))
}

/// The model that makes pictures for a tool that names none.
pub(in crate::llm) fn default_picture_model(body: &Body) -> Option<String> {
    let lacks_model = |tool: Entry| tool.kind == "image_generation" && !tool.model.is_string();
    tools(body).any(lacks_model).then(|| IMAGE_MODEL_DEFAULT.to_owned())
}

/// The containers that the request's tools name by id.
pub(crate) fn list_container_ids(body: &Body) -> BTreeSet<String> {
    tools(body).filter_map(|tool| tool.container_id.as_str().map(str::to_owned)).collect()
}

/// A container counts once for each gigabyte of its memory, as in OpenAI's prices. `paid_gigabytes` of all are left out.
pub(super) fn scale_containers(
    quantities: &mut BTreeMap<String, u64>,
    requested: &Metered,
    paid_gigabytes: u64,
) {
    if let Some(containers) = quantities.get_mut(CODE_RUNS) {
        *containers =
            containers.saturating_mul(container_gigabytes(requested)).saturating_sub(paid_gigabytes);
    }
}

/// The size of each container of a request.
pub(super) fn container_gigabytes(requested: &Metered) -> u64 {
    find_gigabytes(requested).unwrap_or(1).max(1)
}

fn includes_code_execution(tool_kind: &str) -> bool {
    let version = tool_kind.strip_prefix("web_search_").or_else(|| tool_kind.strip_prefix("web_fetch_"));
    version.and_then(|date| date.parse().ok()).is_some_and(|date: u32| date >= WEB_TOOLS_WITH_CODE_SINCE)
}

fn find_gigabytes(requested: &Metered) -> Option<u64> {
    parse_gigabytes(requested.options.get(CONTAINER_MEMORY)?)
}

pub(crate) fn parse_gigabytes(memory: &str) -> Option<u64> {
    memory.strip_suffix(['g', 'G'])?.parse().ok()
}

impl RequestExtras {
    /// Whether the request names a container by id, and its memory is unknown.
    pub(crate) fn lacks_container_size(assumed: &Metered) -> bool {
        assumed.options.get(CONTAINER).is_some_and(|container| container == REUSED)
    }

    /// `reused_gigabytes`: the memory of the largest container that the request names by id, if it is known.
    pub(crate) fn from_body(form: Form, body: &Body, reused_gigabytes: Option<u64>) -> RequestExtras {
        let raw = |field| body.raw(field).unwrap_or("null");
        let value = |field| scalar(raw(field));
        let mut extras = RequestExtras::default();
        for option in OPTIONS {
            extras.choose(option, &value(option));
        }
        // OpenAI takes both names for one tier, and answers with this one.
        if value("service_tier") == "fast" {
            extras.choose("service_tier", &"priority".into());
        }
        extras.choose(
            "reasoning_mode",
            &find_members(raw("reasoning"), "mode").last().map(scalar).unwrap_or_default(),
        );
        // It can only lower the price. So it needs no rule to be admitted, and does not change the hold.
        let window = find_members(raw("background_options"), COMPLETION_WINDOW).last().map(scalar);
        let is_background = form == BACKGROUND_FORM && value("background") == true;
        if let Some(window) = window.as_ref().and_then(Value::as_str).filter(|_| is_background) {
            extras.assumed.options.insert(COMPLETION_WINDOW.to_owned(), truncate_name(window));
        }
        let fast = entries(body, "fallbacks").find(|fallback| fallback.speed == "fast");
        extras.most.options.extend(fast.map(|_| ("speed".to_owned(), "fast".to_owned())));

        // A chat with these fields searches once, and its usage does not say so.
        let search = raw("web_search_options");
        let is_online = value("model").as_str().is_some_and(|model| model.ends_with(":online"));
        if search.starts_with('{') || is_online || entries(body, "plugins").any(|plugin| plugin.id == "web") {
            extras.choose("search_context_size", &entry(search).search_context_size);
            extras.most.quantities.insert(WEB_SEARCHES.to_owned(), 1);
            extras.assumed.quantities.insert(WEB_SEARCHES.to_owned(), 1);
        }
        extras.note_tools(body, reused_gigabytes);

        // Image tokens are capped at the number of output tokens. So `u64::MAX` reserves the whole completion at the
        // price of image output.
        if elements(raw("modalities")).any(|kind| scalar(kind) == "image") {
            extras.most.quantities.insert("image_output".to_owned(), u64::MAX);
        }
        extras
    }

    /// Notes the billed tools of the request, with their options.
    fn note_tools(&mut self, body: &Body, reused_gigabytes: Option<u64>) {
        if let Some(gigabytes) = reused_gigabytes {
            self.choose(CONTAINER_MEMORY, &format!("{gigabytes}g").into());
        }
        for tool in tools(body) {
            // A response does not say which tool has made a container, so the largest one counts.
            if tool.memory_limit.as_str().and_then(parse_gigabytes) > find_gigabytes(&self.assumed) {
                self.choose(CONTAINER_MEMORY, &tool.memory_limit);
            }
            let kind = tool.kind.as_str().unwrap_or_default();
            if includes_code_execution(kind) {
                self.assumed.options.insert(CONTAINER.to_owned(), FREE.to_owned());
            } else if tool.container_id.is_string() && reused_gigabytes.is_none() {
                self.assumed.options.insert(CONTAINER.to_owned(), REUSED.to_owned());
            }
            let of_kind =
                TOOLS.iter().find(|(stem, _)| kind.starts_with(stem)).map(|(_, quantity)| *quantity);
            let Some(quantity) = of_kind.or((kind == "shell" && tool.is_hosted).then_some(CODE_RUNS)) else {
                continue;
            };
            self.most.quantities.insert(quantity.to_owned(), to_whole_number(&tool.max_uses).unwrap_or(1));
            self.choose("search_context_size", &tool.search_context_size);
            if kind.starts_with("web_search_preview") {
                self.choose(SEARCH_TOOL, &"preview".into());
            }
            self.choose("quality", &tool.quality);
            self.choose("size", &tool.size);
            self.choose(IMAGE_MODEL, &tool.model);
        }
        scale_containers(&mut self.most.quantities, &self.assumed, 0);
    }

    fn choose(&mut self, option: &str, value: &Value) {
        if let Some(value) = value.as_str() {
            let value = truncate_name(value);
            self.most.options.insert(option.to_owned(), value.clone());
            self.assumed.options.insert(option.to_owned(), value);
        }
    }
}

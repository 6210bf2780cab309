//! Reads everything in a provider's response that affects its cost, besides the sum of its tokens. That includes
//! options, quantities such as the number of web searches, and the work of further models. The tables here list the
//! providers' names for these values.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::admission::engine::tools::misplaced_keys::redact_model;
use holdfast_proto::ledger::plan::{Metered, Price, TokenClasses};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::extras::container_gigabytes;
use super::refusals::{Cause, Refusals};
use super::{CODE_RUNS, FILE_SEARCHES, IMAGES, WEB_SEARCHES};
use crate::llm::answer::AnswerMetadata;
use crate::llm::ended_response::{StoredMetered, StoredTokens};
use crate::llm::json::{elements, parse_abridged};
use crate::llm::stream::read_as;
use crate::llm::usage::{self, COMPLETION_DETAILS, PROMPT_DETAILS, is_token_field, number};

/// Bounds on what an upstream can make the gateway keep of one answer.
const QUANTITIES_MAX: usize = 32;
const DEPTH_MAX: usize = 3;
const NAME_CHARS_MAX: usize = 256;

/// Members of a usage that are options of a price.
const OPTIONS: [&str; 4] = ["service_tier", "speed", "inference_geo", "search_context_size"];

/// Members of a usage whose own members are quantities by their name.
const TOOL_COUNTS: [&str; 3] =
    ["server_tool_use", "server_tool_use_details", "server_side_tool_usage_details"];

/// Other providers' names of quantities.
const SYNONYMS: [(&str, &str); 6] = [
    (WEB_SEARCHES, WEB_SEARCHES),
    ("num_search_queries", WEB_SEARCHES),
    ("web_search_calls", WEB_SEARCHES),
    ("file_search_calls", FILE_SEARCHES),
    ("code_interpreter_calls", CODE_RUNS),
    ("prompt_audio_seconds", "seconds"),
];

/// A member of a usage with one of these ends counts something that is likely to have a price.
const BILLABLE_ENDS: [&str; 7] = ["_requests", "_calls", "_queries", "_units", "_used", "_tokens", "seconds"];

/// Where providers say what a request has cost, each with the millionths of a dollar that 1 stands for.
const COSTS: [(&[&str], f64); 4] = [
    (&["cost"], 1e6),
    (&["cost", "total_cost"], 1e6),
    (&["estimated_cost"], 1e6),
    (&["cost_in_usd_ticks"], 1e-4),
];

/// Items of an answer that have a fee, by their type.
const ITEMS: [(&str, &str); 4] = [
    ("web_search_call", WEB_SEARCHES),
    ("file_search_call", FILE_SEARCHES),
    ("code_interpreter_call", CODE_RUNS),
    ("image_generation_call", IMAGES),
];

/// The type of a block in which one of Anthropic's own tools is called.
const SERVER_TOOL_USE: &str = "server_tool_use";

/// What an answer says about its cost. The journal stores it in an [`EndedResponse`](crate::llm::EndedResponse).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Charges {
    pub(super) options: BTreeMap<String, String>,
    /// What the usage counts.
    pub(super) quantities: BTreeMap<String, u64>,
    /// The usage's other numbers, by their path. They count only if a price names them.
    pub(super) numbers: BTreeMap<String, u64>,
    /// What the gateway has counted in the output. It counts if the usage does not say.
    pub(super) counted: BTreeMap<String, u64>,
    /// A container has one fee, however often it runs code.
    #[serde(skip)]
    containers: BTreeSet<String>,
    /// The gigabytes of these containers that earlier answers have paid for.
    #[serde(skip)]
    pub(super) paid_gigabytes: u64,
    /// Only messages have them, and the journal stores none.
    #[serde(skip)]
    pub(super) refusals: Refusals,
    /// Work with a bill of its own. Its tokens are in the sum of the answer.
    pub(super) attempts: Vec<Attempt>,
    /// The tokens of the picture tool, which are not in that sum.
    #[serde(with = "StoredMetered")]
    pub(super) pictures: Metered,
    /// The cost that the provider reports, in millionths of a dollar.
    pub(super) reported: Option<u64>,
}

/// One entry of `iterations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) model: Option<String>,
    #[serde(with = "StoredTokens")]
    pub(super) tokens: TokenClasses,
}

/// An item of a response, or a block of a message.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Item {
    #[serde(rename = "type")]
    kind: Value,
    name: Value,
    status: Value,
    action: Value,
    container_id: Value,
    environment: Value,
    trigger: Option<Cause>,
    quality: Value,
    size: Value,
}

impl Item {
    /// The container in which the provider runs a command. A shell that runs at the caller has none.
    fn find_shell_container(&self) -> Option<&str> {
        if self.kind == "shell_call" {
            return self.environment["container_id"].as_str();
        }
        // A message has one container, which its blocks do not name.
        let runs_code = self.kind == SERVER_TOOL_USE && self.name.as_str()?.ends_with("code_execution");
        runs_code.then_some(SERVER_TOOL_USE)
    }
}

/// The entries of a usage's `iterations` list that are billed separately. Each entry is one call of a model within the
/// request.
pub(in crate::llm) struct Iterations {
    attempts: Vec<Attempt>,
    /// Whether `attempts` also includes the tokens in the usage's top-level counts.
    pub(in crate::llm) are_all: bool,
}

impl Iterations {
    /// `top` has the usage's top-level counts. They cover only the turns of the model that has answered last. They
    /// leave out summaries of the conversation, advisors, attempts that a model has declined, and future kinds of
    /// entries.
    pub(in crate::llm) fn from_usage(usage: &Value, top: TokenClasses) -> Iterations {
        let entries = usage["iterations"].as_array().map_or(&[][..], Vec::as_slice);
        let is_turn =
            |entry: &&Value| matches!(entry["type"].as_str(), Some("message" | "fallback_message") | None);
        let last = entries.iter().rfind(is_turn);
        let has_fallen_back = last.is_some_and(|last| last["type"] == "fallback_message");
        let is_in_top_counts = |entry: &&Value| {
            let is_unnamed = entry["model"].is_null() && !has_fallen_back;
            is_turn(entry) && (is_unnamed || last.is_some_and(|last| last["model"] == entry["model"]))
        };
        let attempt = |entry: &Value| {
            let model = entry["model"].as_str().map(truncate_name).map(redact_model);
            // A declined attempt without a name is the request's own model.
            let model = model.or_else(|| (has_fallen_back && is_turn(&entry)).then(String::new));
            Some(Attempt { model, tokens: usage::read(entry)?.classes })
        };
        let (included, excluded): (Vec<_>, Vec<_>) = entries.iter().partition(is_in_top_counts);
        let included: Vec<_> = included.into_iter().filter_map(attempt).collect();
        let sum = |of: fn(TokenClasses) -> u64| {
            included.iter().map(|turn| of(turn.tokens)).fold(0, u64::saturating_add)
        };
        let covers_top_counts =
            sum(TokenClasses::prompt) >= top.prompt() && sum(TokenClasses::completion) >= top.completion();
        // Prices for long prompts apply to each turn separately. So the turns replace the top-level counts if they
        // cover these counts and add information: more tokens, several turns, or a fallback.
        let are_all = covers_top_counts
            && (sum(TokenClasses::total) > top.total() || included.len() > 1 || has_fallen_back);
        let mut attempts = if are_all { included } else { Vec::new() };
        attempts.extend(excluded.into_iter().filter_map(attempt));
        Iterations { attempts, are_all }
    }

    pub(in crate::llm) fn tokens(&self) -> impl Iterator<Item = TokenClasses> {
        self.attempts.iter().map(|attempt| attempt.tokens)
    }
}

pub(super) fn truncate_name(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

/// Notes a quantity. Providers that know several names for one may fill in only one of them.
fn raise(quantities: &mut BTreeMap<String, u64>, name: &str, quantity: u64) {
    if quantities.len() < QUANTITIES_MAX || quantities.contains_key(name) {
        let known = quantities.entry(truncate_name(name)).or_default();
        *known = quantity.max(*known);
    }
}

/// The value at a path of member names. `Value::pointer` would allocate for each name.
fn find_nested<'a>(object: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(object, |outer, name| outer.get(name))
}

/// The counts of cached audio, image and video tokens in a usage. Each is a part of a wider count, such as input or
/// output.
fn token_parts(usage: &Value) -> impl Iterator<Item = (&'static str, u64)> {
    let most = |objects: &[&str], path: &[&str]| {
        usage::find_members(usage, objects)
            .filter_map(|object| number(find_nested(object, path)?))
            .max()
            .unwrap_or(0)
    };
    let of_cached = |inner_name: &str, outer_name: &str| {
        let inner = most(&PROMPT_DETAILS, &["cached_tokens_details", inner_name]);
        inner.max(most(&["cached_tokens_details"], &[outer_name]))
    };
    let cached_image = of_cached("image_tokens", "cached_image_tokens");
    let parts = [
        ("cached_audio", of_cached("audio_tokens", "cached_audio_tokens")),
        ("cached_image", cached_image),
        ("image_input", most(&PROMPT_DETAILS, &["image_tokens"]).saturating_sub(cached_image)),
        ("video_input", most(&PROMPT_DETAILS, &["video_tokens"])),
        ("image_output", most(&COMPLETION_DETAILS, &["image_tokens"])),
        ("video_output", most(&COMPLETION_DETAILS, &["video_tokens"])),
    ];
    parts.into_iter().filter(|(_, tokens)| *tokens > 0)
}

impl Charges {
    /// The speed if it is not the usual one, else the service tier.
    pub(in crate::llm) fn service_tier(&self) -> Option<&str> {
        let speed = self.options.get("speed").filter(|speed| *speed != "standard");
        speed.or_else(|| self.options.get("service_tier")).map(String::as_str)
    }

    /// The quantities of the usage, and its other numbers that a price names.
    pub(in crate::llm) fn list_quantities<'a>(
        &'a self,
        price: Option<&'a Price>,
    ) -> impl Iterator<Item = (&'a String, &'a u64)> {
        let is_named = move |(path, _): &(&String, &u64)| price.is_some_and(|price| price.names(path));
        self.quantities.iter().chain(self.numbers.iter().filter(is_named))
    }

    /// Reads the members of an answer beside its usage.
    pub(in crate::llm) fn note_answer(&mut self, metadata: &AnswerMetadata<'_>) {
        let tier = metadata.service_tier.and_then(|tier| serde_json::from_str::<&str>(tier.get()).ok());
        self.choose("service_tier", tier);
        self.note_stop(metadata.stop_details);
        let content = metadata.content.map_or("", RawValue::get);
        // Most messages have no block that matters, and need not be parsed.
        if !self.attempts.is_empty() || content.contains(SERVER_TOOL_USE) {
            for block in elements(content) {
                self.note_item(block);
            }
        }
        // Most events of a stream have neither.
        if metadata.output.is_none() && metadata.tool_usage.is_none() {
            return;
        }
        let mut output_charges = Charges::default();
        for item in elements(metadata.output.map_or("", RawValue::get)) {
            output_charges.note_item(item);
        }
        // A stream has brought these items before, or a part of them.
        for (name, count) in &output_charges.counted {
            raise(&mut self.counted, name, *count);
        }
        self.options.append(&mut output_charges.options);
        self.containers.append(&mut output_charges.containers);
        let tools = metadata
            .tool_usage
            .and_then(|tools| parse_abridged(tools.get().as_bytes()))
            .unwrap_or(Value::Null);
        if let Some(searches) = number(&tools["web_search"]["num_requests"]) {
            raise(&mut self.quantities, WEB_SEARCHES, searches);
        }
        if let Some(pictures) = usage::read(&tools["image_gen"]) {
            // All that the tool writes is a picture, unless it says otherwise.
            let used = Metered::of(pictures.classes).with("image_output", pictures.classes.output);
            self.pictures = token_parts(&tools["image_gen"]).fold(used, |used, (name, n)| used.with(name, n));
        }
    }

    /// Reads the `stop_details` of a message.
    pub(in crate::llm) fn note_stop(&mut self, details: Option<&RawValue>) {
        self.refusals.note_end(&read_as(details));
    }

    fn note_fallback(&mut self, block: &Item) {
        if block.kind == "fallback" {
            self.refusals.note_fallback(block.trigger.as_ref().unwrap_or(&Cause::default()));
        }
    }

    /// Counts an item that has a fee. So a caller that hangs up before the usage comes pays it too.
    pub(in crate::llm) fn note_item(&mut self, item: &str) {
        let item: Item = parse_abridged(item.as_bytes()).unwrap_or_default();
        self.note_fallback(&item);
        let is_search = item.kind == SERVER_TOOL_USE && item.name == "web_search";
        let shell_container = item.find_shell_container();
        let of_kind = ITEMS.iter().find(|(kind, _)| item.kind == *kind).map(|(_, quantity)| *quantity);
        let quantity = of_kind.or(is_search.then_some(WEB_SEARCHES)).or(shell_container.map(|_| CODE_RUNS));
        let Some(quantity) = quantity else { return };
        // Opening a page that was found is free.
        let is_free =
            quantity == WEB_SEARCHES && item.action["type"].as_str().is_some_and(|kind| kind != "search");
        let container =
            item.container_id.as_str().or(shell_container).filter(|_| self.containers.len() < QUANTITIES_MAX);
        if item.status == "failed"
            || is_free
            || container.is_some_and(|id| !self.containers.insert(truncate_name(id)))
        {
            return;
        }
        *self.counted.entry(quantity.to_owned()).or_default() += 1;
        self.choose("quality", item.quality.as_str());
        self.choose("size", item.size.as_str());
    }

    /// Passes the id and the gigabytes of each container to `pay`, which returns how many of them are paid already. Those are not
    /// billed. `requested` has the size that the request names.
    pub(crate) fn deduct_containers(&mut self, requested: &Metered, mut pay: impl FnMut(&str, u64) -> u64) {
        // Anthropic's fee is for the minutes of one message, and its blocks name no container.
        let ids = self.containers.iter().filter(|id| *id != SERVER_TOOL_USE);
        self.paid_gigabytes =
            ids.map(|id| pay(id, container_gigabytes(requested))).fold(0, u64::saturating_add);
    }

    /// Reads a usage. Its numbers are cumulative.
    pub(in crate::llm) fn note_usage(&mut self, usage: &Value) {
        for option in OPTIONS {
            self.choose(option, usage[option].as_str());
        }
        self.refusals.lacks_output = usage["output_tokens"] == 0;
        for (name, tokens) in token_parts(usage) {
            raise(&mut self.quantities, name, tokens);
        }
        self.note_numbers(usage, &mut Vec::new());
        if usage["iterations"].is_array()
            && let Some(top) = usage::read(usage)
        {
            self.attempts = Iterations::from_usage(usage, top.classes).attempts;
        }
        let cost = COSTS.iter().find_map(|(path, micros)| Some(find_nested(usage, path)?.as_f64()? * micros));
        // With the platform's own key at a reseller, `cost` is only the reseller's fee.
        let upstream_cost =
            usage["cost_details"]["upstream_inference_cost"].as_f64().filter(|_| usage["is_byok"] == true);
        if let Some(micros) =
            cost.map(|micros| micros + upstream_cost.unwrap_or(0.0) * 1e6).filter(|micros| *micros >= 0.0)
        {
            // As a float, a cost such as 0.07 is slightly too large. That error must not be rounded up to a further
            // millionth.
            self.reported = Some((micros - 1e-6).ceil() as u64);
        }
    }

    /// Sorts the numbers of a usage object, recursively. Tool counts, known names and top-level names that look
    /// billable become `quantities`. Other numbers go to `numbers`, except the usual token counts.
    fn note_numbers<'a>(&mut self, object: &'a Value, path: &mut Vec<&'a str>) {
        for (name, value) in object.as_object().into_iter().flatten() {
            let is_tool_count = path.first().is_some_and(|outer| TOOL_COUNTS.contains(outer));
            let synonym = SYNONYMS.iter().find(|(synonym, _)| synonym == name).map(|(_, quantity)| *quantity);
            path.push(name);
            match value.as_f64().filter(|number| *number >= 0.0).map(|number| number.ceil() as u64) {
                Some(count) if is_tool_count || synonym.is_some() => {
                    raise(&mut self.quantities, synonym.unwrap_or(name), count);
                }
                Some(count) if count > 0 && !is_token_field(name) => {
                    let is_billable = path.len() == 1 && BILLABLE_ENDS.iter().any(|end| name.ends_with(end));
                    raise(
                        if is_billable { &mut self.quantities } else { &mut self.numbers },
                        &path.join("."),
                        count,
                    );
                }
                None if path.len() < DEPTH_MAX => self.note_numbers(value, path),
                _ => {}
            }
            path.pop();
        }
    }

    pub(crate) fn choose(&mut self, option: &str, value: Option<&str>) {
        // Each chunk of a stream may repeat it.
        if let Some(value) = value.filter(|value| self.options.get(option).is_none_or(|known| known != value))
        {
            self.options.insert(option.to_owned(), truncate_name(value));
        }
    }
}

//! The usage that a provider reports.
//!
//! `prompt_tokens` of OpenAI's interfaces include what was read from the provider's cache and written to it. `input_tokens` of
//! Anthropic's Messages API do not. Providers and proxies mix the names of both, so one reader knows them all.

use holdfast_proto::ledger::plan::TokenClasses;
use serde::Deserialize;
use serde_json::Value;

use super::cost::Iterations;
use super::json::AbridgedDocument;

/// Members with a part of the prompt, or of the completion.
pub(super) const PROMPT_DETAILS: [&str; 4] =
    ["prompt_tokens_details", "input_tokens_details", "input_token_details", "prompt_token_details"];
pub(super) const COMPLETION_DETAILS: [&str; 3] =
    ["completion_tokens_details", "output_tokens_details", "output_token_details"];

/// Anthropic's names for tokens that were read from the cache and written to it. The Messages API counts both beside
/// `input_tokens`.
const CACHED_APART: &str = "cache_read_input_tokens";
const WRITTEN_APART: &str = "cache_creation_input_tokens";

/// All names for tokens that were read from the cache (`CACHED`) or written to it (`WRITTEN`).
const CACHED: [&str; 4] = ["cached_tokens", CACHED_APART, "prompt_cache_hit_tokens", "num_cached_tokens"];
const WRITTEN: [&str; 4] =
    ["cache_write_tokens", WRITTEN_APART, "cache_creation_tokens", "cached_creation_tokens"];

/// Fields that split cache write tokens by cache lifetime, and the names of the two lifetimes. Only these two lifetimes have
/// prices.
const LIFETIMES: [&str; 3] = ["cache_creation", "cache_creation_token_details", "cache_write_tokens_details"];
const SHORT: [&str; 4] = [
    "ephemeral_5m_input_tokens",
    "ephemeral_30m_input_tokens",
    "ttl_30m_tokens",
    "claude_cache_creation_5_m_tokens",
];
const LONG: [&str; 4] = [
    "ephemeral_1h_input_tokens",
    "ephemeral_12h_input_tokens",
    "ttl_12h_tokens",
    "claude_cache_creation_1_h_tokens",
];

const REASONING: [&str; 2] = ["reasoning_tokens", "thinking_tokens"];
const AUDIO: [&str; 1] = ["audio_tokens"];

/// Other names of tokens that the sums include.
const COUNTED: [&str; 11] = [
    "prompt_tokens",
    "input_tokens",
    "completion_tokens",
    "output_tokens",
    "total_tokens",
    "text_tokens",
    "image_tokens",
    "prompt_cache_miss_tokens",
    "accepted_prediction_tokens",
    "rejected_prediction_tokens",
    "video_tokens",
];

/// A `usage` object. Providers leave members out, have their own names for some, and add others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "AbridgedDocument")]
pub(super) struct UsageObject(pub(super) Value);

impl From<AbridgedDocument> for UsageObject {
    fn from(usage: AbridgedDocument) -> UsageObject {
        UsageObject(usage.value)
    }
}

/// Tokens of one request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The total.
    pub total: u64,
    /// The tokens by price class.
    pub classes: TokenClasses,
}

impl UsageObject {
    /// The reported tokens. `None` if the object has none.
    pub(super) fn read(&self) -> Option<Usage> {
        let usage = read(&self.0)?;
        let iterations = Iterations::from_usage(&self.0, usage.classes);
        let first = if iterations.are_all { Usage::default() } else { usage };
        Some(
            iterations
                .tokens()
                .map(|classes| Usage { total: classes.total(), classes })
                .fold(first, Usage::plus),
        )
    }

    /// Merges the usage from a later event of the same answer. The numbers of that event are cumulative.
    pub(super) fn update(&mut self, later: UsageObject) {
        // Some providers repeat the prompt with zeros.
        let has_prompt = read(&later.0).is_some_and(|usage| usage.classes.prompt() > 0);
        match (&mut self.0, later.0) {
            (Value::Object(known), Value::Object(members)) => {
                for (name, value) in members {
                    let is_prompt = ["prompt", "input", "cache"].iter().any(|part| name.contains(part));
                    if !value.is_null() && (has_prompt || !is_prompt) {
                        known.insert(name, value);
                    }
                }
            }
            (known, later @ Value::Object(_)) => *known = later,
            _ => {}
        }
    }
}

/// Whether a member of a usage counts tokens that [`read`] has in its classes.
pub(super) fn is_token_field(name: &str) -> bool {
    [&COUNTED[..], &CACHED, &WRITTEN, &SHORT, &LONG, &REASONING, &AUDIO]
        .iter()
        .any(|names| names.contains(&name))
}

/// The tokens of `all` that are not in `part`.
pub(super) fn subtract_tokens(all: TokenClasses, part: TokenClasses) -> TokenClasses {
    combine_by_class(all, part, u64::saturating_sub)
}

fn combine_by_class(one: TokenClasses, two: TokenClasses, join: fn(u64, u64) -> u64) -> TokenClasses {
    let one = one.counts();
    let two = two.counts();
    let [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output] =
        std::array::from_fn(|class| join(one[class], two[class]));
    TokenClasses {
        input,
        output,
        cached,
        reasoning,
        cache_write,
        cache_write_hour,
        audio_input,
        audio_output,
    }
}

/// The tokens of one object, without its `iterations`.
pub(super) fn read(object: &Value) -> Option<Usage> {
    let read_count = |name: &str| object.get(name).and_then(number);
    let prompt_tokens = read_count("prompt_tokens");
    let reported_prompt = first_nonzero(prompt_tokens, read_count("input_tokens"));
    let completion = first_nonzero(read_count("completion_tokens"), read_count("output_tokens"));
    let total = read_count("total_tokens");
    // An object without any of these counts is no usage.
    reported_prompt.or(completion).or(total)?;
    let total = total.unwrap_or(0);

    // The usage object itself comes first in this list, so `[1..]` selects only its detail objects.
    let prompt_objects = with_members(&[object], &PROMPT_DETAILS);
    let lifetimes = with_members(&prompt_objects, &LIFETIMES);
    let cached = find_largest(&prompt_objects, &CACHED);
    // The tokens that were written to the cache: first those with the long lifetime, then all of them.
    let written_long = find_largest(&lifetimes, &LONG);
    let written = find_largest(&prompt_objects, &WRITTEN)
        .max(written_long.saturating_add(find_largest(&lifetimes, &SHORT)));

    let in_cache = cached.saturating_add(written);
    // Decide whether the reported prompt count leaves out the cache tokens, as Anthropic's does.
    let excludes_cache = find_largest(&[object], &[CACHED_APART, WRITTEN_APART]) > 0 && {
        let sum = reported_prompt.unwrap_or(0).saturating_add(completion.unwrap_or(0));
        let is_included = prompt_tokens.is_some_and(|tokens| tokens > 0) || total == sum;
        // Some proxies mix the field names of both APIs. So check the numbers too: a part cannot exceed the whole, and the total
        // must match the sum.
        !is_included || in_cache > reported_prompt.unwrap_or(0) || total == sum.saturating_add(in_cache)
    };
    let prompt =
        reported_prompt.map(|prompt| prompt.saturating_add(if excludes_cache { in_cache } else { 0 }));
    let prompt = prompt.unwrap_or_else(|| completion.map_or(0, |known| total.saturating_sub(known)));

    let completion_objects = with_members(&[object], &COMPLETION_DETAILS);
    let reasoning = find_largest(&completion_objects, &REASONING);
    // Some providers count reasoning apart from the completion. The total shows it. So everything that is not known to be
    // prompt counts as completion, which costs more.
    let completion = completion.unwrap_or(0).max(total.saturating_sub(prompt));
    // Other providers omit reasoning from the total too. Reasoning that exceeds the completion cannot be a part of it.
    let extra_reasoning = if reasoning > completion { reasoning } else { 0 };
    let completion = completion.saturating_add(extra_reasoning);
    let audio_output = find_largest(&completion_objects[1..], &AUDIO).min(completion - reasoning);

    // Each token of the prompt is in one class, also if the parts are larger than the whole.
    let mut input = prompt;
    let mut take = |reported: u64| {
        let part = reported.min(input);
        input -= part;
        part
    };
    let cached = take(cached);
    let cache_write_hour = take(written_long);
    let cache_write = take(written.saturating_sub(written_long));
    let audio_input = take(count_uncached_audio(&prompt_objects[1..]));
    let classes = TokenClasses {
        input,
        output: completion - reasoning - audio_output,
        cached,
        reasoning,
        cache_write,
        cache_write_hour,
        audio_input,
        audio_output,
    };
    Some(Usage { total: total.max(prompt.saturating_add(completion)), classes })
}

/// The prompt's audio tokens that were not read from the cache. The others already count as cached tokens.
fn count_uncached_audio(prompt_details: &[&Value]) -> u64 {
    let objects = with_members(prompt_details, &["cached_tokens_details"]);
    let cache_details = &objects[prompt_details.len()..];
    let cached_audio = find_largest(cache_details, &AUDIO);
    find_largest(prompt_details, &AUDIO).saturating_sub(cached_audio)
}

/// Some servers write whole numbers as `12.0` or `"12"`.
pub(super) fn number(value: &Value) -> Option<u64> {
    if let Value::String(text) = value {
        return text.parse().ok();
    }
    value.as_u64().or_else(|| value.as_f64().filter(|number| *number >= 0.0).map(|number| number as u64))
}

/// The first count that is not 0. Some proxies write the names of both interfaces, with 0 under those that they do not use.
fn first_nonzero(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.filter(|tokens| *tokens > 0).or(other).or(one)
}

/// These objects, then their members with these names.
fn with_members<'a>(objects: &[&'a Value], names: &[&str]) -> Vec<&'a Value> {
    let mut all = objects.to_vec();
    for &object in objects {
        all.extend(find_members(object, names));
    }
    all
}

/// The largest number under these names. Providers that know several names may fill in only one.
fn find_largest(objects: &[&Value], names: &[&str]) -> u64 {
    objects.iter().flat_map(|object| find_members(object, names)).filter_map(number).max().unwrap_or(0)
}

/// The members of an object that have one of these names.
pub(super) fn find_members<'a>(object: &'a Value, names: &[&str]) -> impl Iterator<Item = &'a Value> {
    let members = object.as_object().into_iter().flatten();
    members.filter(|(name, _)| names.contains(&name.as_str())).map(|(_, value)| value)
}

impl Usage {
    /// Returns this usage with `tokens` added to the completion.
    #[must_use]
    pub fn and_output(self, tokens: u64) -> Usage {
        let classes = TokenClasses { output: tokens, ..TokenClasses::default() };
        self.plus(Usage { total: tokens, classes })
    }

    /// If this report has 0 prompt tokens or 0 completion tokens, takes that count from an earlier report of the same answer.
    pub(super) fn fill_from_earlier(self, earlier: Usage) -> Usage {
        let known = |is_reported: bool| if is_reported { self.classes } else { earlier.classes };
        let prompt = known(self.classes.prompt() > 0);
        let TokenClasses { output, reasoning, audio_output, .. } = known(self.classes.completion() > 0);
        let classes = TokenClasses { output, reasoning, audio_output, ..prompt };
        Usage { total: classes.total(), classes }
    }

    /// Counts all tokens as prompt tokens. Embeddings have no completion, and some providers report only the total.
    pub(super) fn count_all_as_prompt(self) -> Usage {
        let input = self.classes.input.saturating_add(self.classes.completion());
        let classes = TokenClasses { input, output: 0, reasoning: 0, audio_output: 0, ..self.classes };
        Usage { total: self.total, classes }
    }

    pub(crate) fn plus(self, other: Usage) -> Usage {
        let classes = combine_by_class(self.classes, other.classes, u64::saturating_add);
        Usage { total: self.total.saturating_add(other.total), classes }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn read(text: &str) -> Option<Usage> {
        serde_json::from_str::<UsageObject>(text).unwrap().read()
    }

    fn classes(text: &str) -> TokenClasses {
        let Usage { total, classes } = read(text).unwrap();
        assert_eq!(total, classes.total(), "{text}");
        classes
    }

    #[test]
    fn a_usage_without_a_total_is_added_up() {
        assert_eq!(read(r#"{"input_tokens":7000,"output_tokens":3000}"#).unwrap().total, 10_000);
        assert_eq!(read(r#"{"prompt_tokens":7000,"completion_tokens":3000}"#).unwrap().total, 10_000);
        assert_eq!(read(r#"{"prompt_tokens":7000}"#).unwrap().total, 7_000);
        assert_eq!(read(r#"{"total_tokens":9}"#).unwrap().total, 9);
        assert_eq!(read("{}"), None);
        assert_eq!(read(r#"{"total_tokens":null,"cost":0.5}"#), None);
    }

    #[test]
    fn reasoning_that_is_counted_apart_is_output() {
        let output = |text: &str| {
            let classes = classes(text);
            (classes.total(), classes.output, classes.reasoning)
        };
        let details = r#""completion_tokens_details":{"reasoning_tokens":386}"#;
        let apart = format!(r#"{{"prompt_tokens":12,"completion_tokens":1,"total_tokens":399,{details}}}"#);
        assert_eq!(output(&apart), (399, 1, 386));
        // Only the total includes the reasoning.
        assert_eq!(output(r#"{"prompt_tokens":12,"completion_tokens":1,"total_tokens":399}"#), (399, 387, 0));
        // The total is missing, or does not include the reasoning either.
        assert_eq!(
            output(&format!(r#"{{"prompt_tokens":12,"completion_tokens":1,{details}}}"#)),
            (399, 1, 386)
        );
        let beside = r#"{"prompt_tokens":12,"completion_tokens":1,"total_tokens":13,"reasoning_tokens":386}"#;
        assert_eq!(output(beside), (399, 1, 386));
        // As OpenAI counts it: a part of the completion.
        let part = format!(r#"{{"prompt_tokens":12,"completion_tokens":387,"total_tokens":399,{details}}}"#);
        assert_eq!(output(&part), (399, 1, 386));
        assert_eq!(output(r#"{"completion_tokens":40,"total_tokens":100}"#), (100, 40, 0));
        assert_eq!(output(r#"{"completion_tokens":18446744073709551615,"total_tokens":1}"#).0, u64::MAX);
    }

    #[test]
    fn written_and_spoken_tokens_have_their_own_classes() {
        let counts = r#""prompt_tokens":10000,"completion_tokens":20,"total_tokens":10020"#;
        let written =
            TokenClasses { input: 1_000, cache_write: 9_000, output: 20, ..TokenClasses::default() };
        for usage in [
            format!(r#"{{{counts},"prompt_tokens_details":{{"cached_tokens":0,"cache_write_tokens":9000}}}}"#),
            format!(r#"{{{counts},"prompt_tokens_details":{{"cache_creation_input_tokens":9000}}}}"#),
            format!(r#"{{{counts},"cache_creation_input_tokens":9000,"cache_read_input_tokens":0}}"#),
            // Some proxies keep Anthropic's way of counting under OpenAI's names.
            r#"{"prompt_tokens":1000,"completion_tokens":20,"cache_creation_input_tokens":9000}"#.to_owned(),
            r#"{"prompt_tokens":1000,"completion_tokens":20,"total_tokens":10020,"cache_creation_input_tokens":9000}"#
                .to_owned(),
        ] {
            assert_eq!(classes(&usage), written, "{usage}");
        }
        let lifetimes = r#""cache_write_tokens":900,"cache_write_tokens_details":{"ttl_30m_tokens":200,"ttl_12h_tokens":700}"#;
        let usage =
            format!(r#"{{"input_tokens":1000,"output_tokens":5,"input_tokens_details":{{{lifetimes}}}}}"#);
        let by_time =
            TokenClasses { input: 100, output: 5, cache_write: 200, cache_write_hour: 700, ..written };
        assert_eq!(classes(&usage), by_time);

        let spoken = r#"{"prompt_tokens":100,"completion_tokens":50,"total_tokens":150,
            "prompt_tokens_details":{"audio_tokens":80,"cached_tokens":10},
            "completion_tokens_details":{"audio_tokens":30,"reasoning_tokens":0}}"#;
        let wanted = TokenClasses {
            input: 10,
            cached: 10,
            audio_input: 80,
            output: 20,
            audio_output: 30,
            ..TokenClasses::default()
        };
        assert_eq!(classes(spoken), wanted);
    }

    #[test]
    fn anthropic_counts_the_cache_beside_the_input() {
        let few = r#"{"input_tokens":1000,"cache_read_input_tokens":10,"output_tokens":5}"#;
        assert_eq!((classes(few).input, classes(few).cached), (1_000, 10));
        // The total shows that `input_tokens` already includes the cached tokens.
        let part =
            r#"{"input_tokens":1000,"cache_read_input_tokens":10,"output_tokens":5,"total_tokens":1005}"#;
        assert_eq!((classes(part).input, classes(part).cached), (990, 10));
    }

    #[test]
    fn tokens_of_other_calls_to_the_provider_are_added() {
        let call = |kind: &str| format!(r#"{{"type":"{kind}","input_tokens":180000,"output_tokens":3500}}"#);
        let (inner, own) =
            (call("compaction"), r#"{"type":"message","input_tokens":23000,"output_tokens":1000}"#);
        let usage = format!(r#"{{"input_tokens":23000,"output_tokens":1000,"iterations":[{inner},{own}]}}"#);
        assert_eq!((classes(&usage).input, classes(&usage).output), (203_000, 4_500));
    }

    /// Whatever a provider leaves out or counts apart, no token is lost and none has two prices.
    #[test]
    fn random_reports_add_up() {
        let mut random = ChaCha8Rng::seed_from_u64(108);
        for _ in 0..20_000 {
            let mut field = |name: &str| {
                let tokens: u64 = random.random_range(0..200);
                if tokens < 50 { format!("\"{name}\":null") } else { format!("\"{name}\":{}", tokens - 50) }
            };
            let [prompt, completion, total] =
                ["prompt_tokens", "completion_tokens", "total_tokens"].map(&mut field);
            let [cached, written, spoken] =
                ["cached_tokens", "cache_write_tokens", "audio_tokens"].map(&mut field);
            let [reasoning, voice] = ["reasoning_tokens", "audio_tokens"].map(&mut field);
            let of_completion = format!("\"completion_tokens_details\":{{{reasoning},{voice}}}");
            let text = if random.random_bool(0.5) {
                format!(
                    "{{{prompt},{completion},{total},{of_completion},\"prompt_tokens_details\":{{{cached},{written},{spoken}}}}}"
                )
            } else {
                let prompt = prompt.replace("prompt_tokens", "input_tokens");
                let completion = completion.replace("completion_tokens", "output_tokens");
                let cached = cached.replace("cached_tokens", "cache_read_input_tokens");
                format!("{{{prompt},{completion},{total},{of_completion},{cached},{written}}}")
            };
            let object: UsageObject = serde_json::from_str(&text).unwrap();
            let Some(Usage { total, classes }) = object.read() else { continue };
            assert_eq!(total, classes.total(), "{text}");
            let of = |names: &[&str]| find_largest(&[&object.0], names);
            let sum = of(&["prompt_tokens", "input_tokens"]) + of(&["completion_tokens", "output_tokens"]);
            assert!(total >= sum && total >= of(&["total_tokens"]), "{text}");
            let reported = find_largest(&with_members(&[&object.0], &COMPLETION_DETAILS), &REASONING);
            assert_eq!(classes.reasoning, reported, "{text}");
        }
    }

    /// The Messages API reports no total, and each part of the prompt for itself. So every number arrives as it is.
    #[test]
    fn random_reports_of_anthropic_are_taken_as_they_are() {
        let mut random = ChaCha8Rng::seed_from_u64(109);
        for _ in 0..5_000 {
            let [input, cached, short, long, output] = [0; 5].map(|_: u64| random.random_range(0..1_000_u64));
            let text = format!(
                r#"{{"input_tokens":{input},"cache_read_input_tokens":{cached},"cache_creation_input_tokens":{},
                "cache_creation":{{"ephemeral_5m_input_tokens":{short},"ephemeral_1h_input_tokens":{long}}},"output_tokens":{output}}}"#,
                short + long
            );
            let (cache_write, cache_write_hour) = (short, long);
            let wanted = TokenClasses {
                input,
                output,
                cached,
                cache_write,
                cache_write_hour,
                ..TokenClasses::default()
            };
            assert_eq!(classes(&text), wanted, "{text}");
        }
    }

    #[test]
    fn every_token_is_in_one_class() {
        let usage = classes(
            r#"{"prompt_tokens":100,"input_tokens":100,"completion_tokens":50,"total_tokens":150,
                "prompt_tokens_details":{"cached_tokens":30,"audio_tokens":0},
                "completion_tokens_details":{"reasoning_tokens":20}}"#,
        );
        let wanted =
            TokenClasses { input: 70, output: 30, cached: 30, reasoning: 20, ..TokenClasses::default() };
        assert_eq!(usage, wanted);
        // More cached tokens than prompt tokens: no count goes below 0.
        let odd = classes(r#"{"prompt_tokens":10,"prompt_tokens_details":{"cached_tokens":30}}"#);
        assert_eq!(odd, TokenClasses { cached: 10, ..TokenClasses::default() });
        assert_eq!(classes(r#"{"total_tokens":9}"#), TokenClasses { output: 9, ..TokenClasses::default() });
        // Values that are not numbers are ignored.
        let odd = classes(
            r#"{"prompt_tokens":12.0,"completion_tokens":"many","prompt_tokens_details":[1],"cost":{"a":1}}"#,
        );
        assert_eq!(odd, TokenClasses { input: 12, ..TokenClasses::default() });
    }
}

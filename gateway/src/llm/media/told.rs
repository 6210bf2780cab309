//! Reads the usage from a provider's response to a media request: images, speech, transcription, rerank or moderation.
//! What the response does not report is estimated.

use holdfast_client::admission::engine::tools::misplaced_keys::redact_model;
use holdfast_proto::ledger::plan::{Metered, Price, TokenClasses};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::request::{HEARD_TOKENS_PER_S, SPOKEN_TOKENS_PER_S, with_options};
use super::sound::seconds_of;
use super::{Media, Medium, OF_TOKENS, QUALITIES, SIZES};
use crate::llm::usage::{Usage, UsageObject};
use crate::llm::{AnswerNames, parse_abridged, tokens_of_text};

/// The fastest plausible speech, in bytes of text per second. So the length of a transcript gives a minimum duration of
/// the recording, whatever its container says.
const SPOKEN_BYTES_PER_S_MAX: u64 = 60;

/// What the response to a media request has reported so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct MediaAnswer {
    /// The tokens and quantities that the provider has reported, and the options that it has used.
    reported: Metered,
    /// The duration of the audio in the answer. For a transcript, the minimum duration of the transcribed recording.
    seconds: Option<u64>,
    /// Bytes of a transcript.
    transcript_bytes: u64,
    /// Whether a stream has reported an error.
    has_failed: bool,
    /// The model that has written an SVG, with its tokens.
    pub(crate) author: Option<(String, Metered)>,
    pub(crate) names: AnswerNames,
}

/// An answer or an event. A member with another form than expected counts as absent.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    #[serde(rename = "type")]
    kind: Value,
    id: Value,
    model: Value,
    quality: Value,
    size: Value,
    text: Value,
    duration: Value,
    error: Value,
    usage: Value,
    svg_usage: Value,
    /// Cohere's usage.
    meta: Value,
}

#[derive(Deserialize)]
struct Images {
    data: Vec<IgnoredAny>,
}

impl MediaAnswer {
    /// Reads a whole answer. `is_json`: whether its headers say so.
    pub(crate) fn read_body(&mut self, media: &Media, body: &[u8], is_json: bool) {
        match media.medium {
            Medium::Speech => self.seconds = seconds_of(body),
            // Never parse a plain-text transcript: the caller controls its words, and could make them look like JSON with a usage.
            Medium::Transcript if media.is_text && !is_json => {
                return self.read_text(&String::from_utf8_lossy(body));
            }
            Medium::Images => {
                if let Ok(images) = serde_json::from_slice::<Images>(body) {
                    self.add("images", images.data.len() as u64);
                }
            }
            _ => {}
        }
        self.read_event(media, body);
    }

    /// Reads the data of an event.
    pub(crate) fn read_event(&mut self, media: &Media, data: &[u8]) {
        let Some(document) = parse_abridged(data) else { return };
        let Document { kind, id, model, quality, size, text, duration, error, usage, svg_usage, meta } =
            document;
        self.has_failed |= !error.is_null() || kind == "error";
        self.names.charges.note_usage(&usage);
        if let Some(id) = id.as_str() {
            self.names.id = id.to_owned();
        }
        if let Some(model) = model.as_str() {
            self.names.model = redact_model(model.to_owned());
        }

        // For images, note the options that the provider has used, and count a completed image.
        for (name, word) in [("quality", quality), ("size", size)] {
            let word = word.as_str().filter(|word| *word != "auto" && media.medium == Medium::Images);
            self.reported.options.extend(word.map(|word| (name.to_owned(), word.to_owned())));
        }
        if media.medium == Medium::Images && kind.as_str().is_some_and(|kind| kind.ends_with(".completed")) {
            self.add("images", 1);
        }

        self.transcript_bytes = self.transcript_bytes.max(text.as_str().map_or(0, |text| text.len() as u64));
        let billed = &meta["billed_units"];
        self.note_quantities(media, &usage, billed, &duration);
        if let Some((model, usage)) = svg_usage["model"].as_str().zip(tokens_of(&svg_usage)) {
            self.author = Some((redact_model(model.to_owned()), Metered::of(usage.classes)));
        }
        if let Some(tokens) = [&usage, billed, &meta["tokens"]].into_iter().find_map(tokens_of) {
            self.note_tokens(media.medium, tokens, &usage);
        }
    }

    /// Records the seconds and search units, if this medium counts them. `billed` is the `billed_units` object of Cohere.
    fn note_quantities(&mut self, media: &Media, usage: &Value, billed: &Value, duration: &Value) {
        let seconds = read_rounded_up(&usage["seconds"])
            .or(read_rounded_up(&usage["prompt_audio_seconds"]))
            .or(read_rounded_up(duration));
        let searches = read_rounded_up(&billed["search_units"]).or(read_rounded_up(&usage["search_units"]));
        for (name, count) in [("seconds", seconds), ("search_units", searches)] {
            let count = count.filter(|count| *count > 0 && media.medium.pieces().contains(&name));
            self.reported.quantities.extend(count.map(|count| (name.to_owned(), count)));
        }
    }

    /// Records the tokens in the price classes of the medium. Each image of a stream has its own usage, so these are added up.
    /// Other streams report their sum, which replaces the earlier report.
    fn note_tokens(&mut self, medium: Medium, reported: Usage, usage: &Value) {
        let earlier = Usage { total: self.reported.tokens.total(), classes: self.reported.tokens };
        let TokenClasses { input, output, .. } = reported.classes;
        self.reported.tokens = match medium {
            Medium::Images => {
                let images = |details: &str| read_rounded_up(&usage[details]["image_tokens"]);
                self.add("image_input", images("input_tokens_details").unwrap_or(0).min(input));
                self.add("image_output", images("output_tokens_details").unwrap_or(output).min(output));
                earlier.plus(reported).classes
            }
            Medium::Speech => TokenClasses {
                output: 0,
                audio_output: output + reported.classes.audio_output,
                ..reported.classes
            },
            Medium::Transcript if reported.classes.audio_input == 0 => {
                TokenClasses { input: 0, audio_input: input, ..reported.classes }
            }
            Medium::Transcript => reported.classes,
            Medium::Rerank | Medium::Moderation => reported.count_all_as_prompt().classes,
        };
    }

    /// Reads plain text or subtitles. The last subtitle ends before the recording does.
    fn read_text(&mut self, text: &str) {
        // The end of a subtitle in seconds, from a line such as `00:01:02,000 --> 00:01:05,500`.
        let end_seconds = |line: &str| {
            let (_, end) = line.split_once(" --> ")?;
            let mut numbers = end.split(['.', ',']).next()?.split(':').take(3).map(str::parse::<u8>);
            numbers.try_fold(0, |sum, number| Some(sum * 60 + u64::from(number.ok()?)))
        };
        self.seconds = text.lines().filter_map(end_seconds).max();
        self.transcript_bytes =
            text.lines().filter(|line| end_seconds(line).is_none()).map(|line| line.len() as u64).sum();
    }

    fn add(&mut self, name: &str, count: u64) {
        let sum = self.reported.quantities.entry(name.to_owned()).or_default();
        *sum = sum.saturating_add(count);
    }

    /// Whether the answer has said all that it will about the usage.
    pub(crate) fn is_complete(&self, media: &Media) -> bool {
        match media.medium {
            Medium::Images => {
                self.reported.quantities.get("images") >= media.expected.quantities.get("images")
            }
            _ => self.reported.tokens.total() > 0 || !self.reported.quantities.is_empty(),
        }
    }

    /// Returns what the request has used, and whether any of its billed numbers is an estimate. What the answer does
    /// not report is taken from the request.
    pub(crate) fn compute_usage(&self, media: &Media, price: Option<&Price>) -> (Metered, bool) {
        // A request that has failed before its first image costs nothing.
        if self.has_failed
            && media.medium == Medium::Images
            && !self.reported.quantities.contains_key("images")
        {
            return (Metered::default().with("requests", 0), true);
        }

        // Begin with the estimate, and overwrite it with what the provider has reported.
        let mut used = self.estimate_usage(media);
        used.options.extend(self.reported.options.clone());
        used.quantities.extend(self.reported.quantities.clone());
        if media.medium == Medium::Images {
            let assumed = with_options(used.clone(), QUALITIES[0], SIZES[0]);
            let reserved_options = media.usage_to_hold(price).options;
            used = if price.is_none_or(|price| media.has_price(&assumed, price)) {
                assumed
            } else {
                // The provider has used options without a price. They are not free: the options of the reservation
                // count instead.
                with_options(Metered { options: reserved_options, ..used }, QUALITIES[0], SIZES[0])
            };
        }
        let mut used = media.keep_priced_usage(used, price);
        let has_tokens = self.reported.tokens.total() > 0;
        if has_tokens {
            used.tokens = self.reported.tokens;
        }

        // Add the other quantities of the response. Remove zeros, and parts of tokens if there are no tokens.
        let is_measured = |name: &str| OF_TOKENS.contains(&name) || media.medium.pieces().contains(&name);
        let other_quantities =
            self.names.charges.list_quantities(price).filter(|(name, _)| !is_measured(name));
        used.quantities.extend(other_quantities.map(|(name, count)| (name.clone(), *count)));
        used.quantities.retain(|name, count| {
            *count > 0 && (used.tokens.total() > 0 || !OF_TOKENS.contains(&name.as_str()))
        });

        let is_guessed =
            |name: &str| used.quantities.contains_key(name) && !self.reported.quantities.contains_key(name);
        let is_estimate = (!has_tokens && used.tokens.total() > 0)
            || ["images", "seconds", "search_units"].into_iter().any(is_guessed);
        (used, is_estimate)
    }

    /// The expected usage, corrected by the size of the answer.
    fn estimate_usage(&self, media: &Media) -> Metered {
        let mut usage = media.expected.clone();
        let expected_seconds = usage.quantities.get("seconds").copied().unwrap_or(0);
        let seconds = match media.medium {
            Medium::Speech => self.seconds.unwrap_or(expected_seconds),
            Medium::Transcript => expected_seconds
                .max(self.seconds.unwrap_or(0))
                .max(self.transcript_bytes / SPOKEN_BYTES_PER_S_MAX),
            _ => return usage,
        };
        let seconds = self.reported.quantities.get("seconds").copied().unwrap_or(seconds);
        if media.medium == Medium::Speech {
            usage.tokens.audio_output = seconds.saturating_mul(SPOKEN_TOKENS_PER_S);
        } else {
            usage.tokens.audio_input = seconds.saturating_mul(HEARD_TOKENS_PER_S);
            usage.tokens.output = if self.transcript_bytes > 0 {
                tokens_of_text(self.transcript_bytes)
            } else {
                usage.tokens.output
            };
        }
        usage.quantities.insert("seconds".to_owned(), seconds);
        usage
    }
}

/// A number, rounded up. Some servers write it as a text.
fn read_rounded_up(value: &Value) -> Option<u64> {
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok())?;
    (number >= 0.0).then(|| number.ceil() as u64)
}

/// Some servers write zeros if they do not count tokens.
fn tokens_of(usage: &Value) -> Option<Usage> {
    UsageObject::deserialize(usage).ok()?.read().filter(|usage| usage.total > 0)
}

//! Reads the server-sent events of a streamed response, without changing them. It collects the reported usage, measures
//! the model's output, and notes whether the stream has ended.
//!
//! A `Step` says what an event contributes to the answer: for example nothing, content, or the end.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::answer::{AnswerMetadata, AnswerNames, Message};
use super::apis::APIS;
use super::events::data_of;
use super::json::FirstElements;
use super::size::{Name, OutputSize, Size};
use super::usage::{Usage, UsageObject};
use super::verdict::{ExpectedFormat, Progress, Step};

/// What a stream has reported so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// The usage, if the provider has reported it. Some providers report it again and again while the answer grows.
    pub usage: Option<Usage>,
    /// Whether the stream has reported its end: `[DONE]`, `message_stop`, or a completed response.
    pub done: bool,
    /// Whether the gateway could not read some event.
    pub has_unread: bool,
    /// Whether the model has written something.
    pub has_written: bool,
    /// `/v1/responses`: the provider's id of the response.
    pub response: Option<String>,
    /// `/v1/responses`: whether the provider has ended the response, with or without success.
    pub is_over: bool,
    /// What the model has written since the last report of the usage.
    unreported: Size,
    /// `/v1/messages`: the usage so far. Each event reports only a part of it.
    parts: UsageObject,
    /// By the index of a choice, the tokens of its completion, if the choices report their own usage.
    completions: BTreeMap<u8, u64>,
    /// `/v1/messages`: the reasoning that the running block has shown.
    pub(super) shown: Size,
    pub(crate) names: AnswerNames,
    pub(crate) progress: Progress,
}

/// An event of a stream, with the members that the APIs read. It is parsed once, whatever API it belongs to.
#[derive(Deserialize)]
#[serde(default)]
#[derive(Default)]
pub(super) struct Event<'a> {
    #[serde(rename = "type", borrow)]
    kind: Option<Name<'a>>,
    #[serde(borrow)]
    choices: Option<FirstElements<Choice<'a>>>,
    /// `/v1/responses`: the next piece of text. `/v1/messages`: the next piece of a block.
    #[serde(borrow)]
    pub(super) delta: Option<&'a RawValue>,
    /// `/v1/messages`: the beginning of a block.
    #[serde(borrow)]
    pub(super) content_block: Option<&'a RawValue>,
    /// `/v1/responses`: a part of the answer, such as a message or a picture.
    #[serde(borrow)]
    pub(super) item: Option<&'a RawValue>,
    usage: Option<UsageObject>,
    #[serde(borrow)]
    service_tier: Option<&'a RawValue>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    #[serde(borrow)]
    model: Option<&'a RawValue>,
    /// `/v1/responses`: the answer.
    #[serde(borrow)]
    pub(super) response: Option<AnswerMetadata<'a>>,
    /// `/v1/messages`: the answer. Errors have a text here.
    #[serde(borrow)]
    pub(super) message: Option<&'a RawValue>,
}

/// The text that a chunk adds to one completion. Other fields are not text of the model.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Choice<'a> {
    #[serde(borrow)]
    index: Option<&'a RawValue>,
    #[serde(borrow)]
    finish_reason: Option<&'a RawValue>,
    text: Option<OutputSize>,
    delta: Option<Message>,
    /// Some providers report the usage only here.
    usage: Option<Box<UsageObject>>,
}

/// An API's reader of events. It gets the event both parsed and as bytes, and returns `None` for events of other APIs.
///
/// The event decides which API reads it, not the request: the streams of unread requests may belong to any API.
pub(super) type ReadEvent = for<'a> fn(&Event<'a>, &'a [u8], &mut Seen) -> Option<Meaning<'a>>;

/// What an event means in its API.
pub(super) struct Meaning<'a> {
    /// What the model has written in it, outside `choices`.
    pub(super) written: Size,
    /// How far it takes the answer, apart from `written`.
    pub(super) step: Step,
    /// Whether the model begins to write.
    pub(super) is_first: bool,
    /// Whether the stream reports its end.
    pub(super) is_last: bool,
    /// The answer, if the event has it elsewhere than in `response`.
    pub(super) answer: Option<AnswerMetadata<'a>>,
    /// Set if the event reports only a part of the usage. Reads the parts so far.
    pub(super) read_merged: Option<fn(&UsageObject) -> Option<Usage>>,
}

impl Meaning<'_> {
    /// An event that only continues the answer.
    pub(super) fn from_output(written: Size) -> Self {
        Meaning {
            written,
            step: Step::Content,
            is_first: false,
            is_last: false,
            answer: None,
            read_merged: None,
        }
    }
}

impl Event<'_> {
    /// Its type. Empty if it has none.
    pub(super) fn kind(&self) -> &str {
        self.kind.as_ref().map_or("", Name::as_str)
    }

    /// The step of an event that no API's reader has recognised, such as a chunk of a chat.
    fn step(&self) -> Step {
        match (self.kind(), &self.choices) {
            (_, choices)
                if self.usage.is_some() && choices.as_ref().is_none_or(|choices| choices.0.is_empty()) =>
            {
                Step::End
            }
            ("ping" | "keepalive", _) | (_, Some(_)) => Step::Empty,
            ("", None) => Step::Foreign,
            _ => Step::Content,
        }
    }

    /// The size of what the model has written in `delta`.
    pub(super) fn delta_size(&self) -> Size {
        // The transcript of a sound comes in events of its own.
        if self.kind().ends_with("audio.delta") {
            Size::default()
        } else {
            read_as::<OutputSize>(self.delta).0
        }
    }
}

/// The step of an event that begins a part of the answer. A text part (`kind_of_text`) is announced before the model
/// has written anything, so its beginning is not content yet.
pub(super) fn step_of_part(part: Option<&RawValue>, kind_of_text: &str) -> Step {
    if read_as::<Event<'_>>(part).kind() == kind_of_text { Step::Empty } else { Step::Content }
}

/// Reads a value in the form that its event has. Empty if it is absent or has another form.
pub(super) fn read_as<'a, T: Default + Deserialize<'a>>(value: Option<&'a RawValue>) -> T {
    value.and_then(|value| serde_json::from_str(value.get()).ok()).unwrap_or_default()
}

/// What one event adds to the answer.
struct EventOutput {
    step: Step,
    has_written: bool,
}

impl Seen {
    /// Reads an event. Returns false if the event reports only the usage.
    pub fn look(&mut self, event: &[u8]) -> bool {
        let Some(data) = data_of(event) else { return true };
        if data.as_ref() == b"[DONE]" {
            self.done = true;
            return true;
        }
        self.progress.look_for_error(event, &data);
        // One check of the whole event is quicker than one for each of its strings.
        let text = str::from_utf8(&data).map_or_else(|_| String::from_utf8_lossy(&data), Cow::from);
        // An event that the gateway cannot read is left to the client.
        let Ok(chunk) = serde_json::from_str::<Event<'_>>(&text) else {
            // Some providers keep the connection alive with other data.
            let is_unread = data.trim_ascii_start().starts_with(b"{");
            self.has_unread |= is_unread;
            self.progress.record_step(if is_unread { Step::Unread } else { Step::Foreign }, false);
            return true;
        };

        let meaning = APIS.iter().find_map(|api| (api.read_event)(&chunk, &data, self));
        let meaning = meaning
            .unwrap_or_else(|| Meaning { step: chunk.step(), ..Meaning::from_output(chunk.delta_size()) });
        let EventOutput { mut step, has_written } = self.record_output(&chunk, &meaning);

        // Read the names and the usage. They are in the event itself, or in the answer that it contains.
        let answer = meaning.answer.or(chunk.response).unwrap_or_default();
        let metadata = AnswerMetadata {
            usage: chunk.usage.or(answer.usage),
            service_tier: chunk.service_tier.or(answer.service_tier),
            ..answer
        };
        self.names.note(answer.id.or(chunk.id), answer.model.or(chunk.model));
        if let Some(usage) = &metadata.usage {
            self.names.charges.note_usage(&usage.0);
        }
        self.names.charges.note_answer(&metadata);
        let usage = match (metadata.usage, meaning.read_merged) {
            (Some(part), Some(read)) => {
                self.parts.update(part);
                read(&self.parts)
            }
            (Some(usage), None) => usage.read(),
            (None, _) => chunk.choices.as_ref().and_then(|choices| self.read_usage_of_choices(&choices.0)),
        };

        // Some providers report the final usage beside an empty choice.
        let reports_output = !meaning.is_first && usage.is_some_and(|usage| usage.classes.completion() > 0);
        if step == Step::Empty && reports_output && !self.progress.has_answer(ExpectedFormat::Api) {
            step = Step::PartEnd;
        }
        self.progress.record_step(step, has_written || usage.is_some_and(|usage| usage.total > 0));
        self.record_usage(usage, meaning.is_first);

        // An event has only the usage if its list of choices is empty.
        usage.is_none() || chunk.choices.is_none_or(|choices| !choices.0.is_empty())
    }

    /// The usage of the whole answer, if one of these choices reports its own. The prompt counts once.
    fn read_usage_of_choices(&mut self, choices: &[Choice<'_>]) -> Option<Usage> {
        let mut whole = None;
        for choice in choices {
            let Some((object, usage)) =
                choice.usage.as_ref().and_then(|object| Some((object, object.read()?)))
            else {
                continue;
            };
            self.names.charges.note_usage(&object.0);
            let index = read_as::<u8>(choice.index);
            self.completions.remove(&index);
            whole = Some(usage.and_output(self.completions.values().copied().fold(0, u64::saturating_add)));
            self.completions.insert(index, usage.classes.completion());
        }
        whole
    }

    /// Measures what the model has written in an event, and notes whether its choices or the stream have ended.
    fn record_output(&mut self, chunk: &Event<'_>, meaning: &Meaning<'_>) -> EventOutput {
        let mut written = meaning.written;
        let mut step = meaning.step;
        for choice in chunk.choices.iter().flat_map(|choices| &choices.0) {
            written.add(choice.text.unwrap_or_default().0);
            written.add(choice.delta.unwrap_or_default().0);
            let is_last = !matches!(read_as::<&str>(choice.finish_reason), "" | "null" | "error");
            // This runs for every event, and `parse` is faster than `read_as`.
            let index = choice.index.and_then(|index| index.get().parse().ok()).unwrap_or(0);
            step = self.progress.record_choice(index, is_last).unwrap_or(step);
        }
        let has_written = written != Size::default();
        if has_written && matches!(step, Step::Empty | Step::Foreign) {
            step = Step::Content;
        }
        self.has_written |= has_written;
        self.unreported.add(written);
        self.done |= meaning.is_last;
        EventOutput { step, has_written }
    }

    /// Stores the usage of an event, if it has one. `is_first`: the model begins to write with this event.
    fn record_usage(&mut self, usage: Option<Usage>, is_first: bool) {
        if let Some(usage) = usage {
            // Some providers write zeros until they know the usage, or for what they have reported before.
            if usage.classes.completion() > 0 || !self.has_written {
                self.unreported = Size::default();
            }
            self.usage = Some(usage.fill_from_earlier(self.usage.unwrap_or_default()));
        }
        if is_first {
            // The model has begun to write, so this usage is not final. One unreported byte records that.
            self.unreported.add(Size::text(1));
        }
        if self.has_written {
            self.usage = self.usage.filter(|usage| usage.total > 0);
        }
    }

    /// An estimate of the completion's tokens that the provider has not reported, from what the model has written.
    pub fn completion_estimate(&self) -> u64 {
        self.unreported.tokens()
    }

    /// The service tier that the provider used, such as `flex` or `priority`. Some prices depend on it.
    pub fn service_tier(&self) -> Option<&str> {
        self.names.charges.service_tier()
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::json;

    use super::*;

    #[test]
    fn what_a_model_writes_counts_under_every_name() {
        let estimate = |events: &[&str]| {
            let mut seen = Seen::default();
            for event in events {
                assert!(seen.look(format!("data: {event}\n\n").as_bytes()));
            }
            assert!(!seen.has_unread && seen.usage.is_none());
            seen.completion_estimate()
        };
        for delta in [
            r#"{"role":"assistant","content":"abcdefghi"}"#,
            r#"{"reasoning":"abcdefghi"}"#,
            r#"{"reasoning_content":"abcdefghi","content":null}"#,
            r#"{"thinking":"abcdefghi"}"#,
            r#"{"refusal":"abcdefghi"}"#,
            r#"{"tool_calls":[{"index":0,"id":"call_1","type":"function","function":{"arguments":"abcdefghi"}}]}"#,
            r#"{"function_call":{"arguments":"abcdefghi"}}"#,
            r#"{"audio":{"id":"a","data":"AAAAAAAAAAAAAAAA","transcript":"abcdefghi"}}"#,
            r#"{"content":[{"type":"thinking","thinking":[{"type":"text","text":"abcdefghi"}]}]}"#,
            // The same text under several names is written once.
            r#"{"reasoning":"abcdefghi","reasoning_details":[{"type":"reasoning.text","text":"abcdefghi","index":0}]}"#,
        ] {
            assert_eq!(
                estimate(&[&format!(r#"{{"choices":[{{"index":0,"delta":{delta}}}]}}"#)]),
                3,
                "{delta}"
            );
        }
        assert_eq!(estimate(&[r#"{"choices":[{"text":"abcdef","index":0}]}"#]), 2);
        assert_eq!(estimate(&[r#"{"type":"response.reasoning_text.delta","delta":"abcdef"}"#]), 2);
        assert_eq!(estimate(&[r#"{"type":"response.output_audio.delta","delta":"AAAA"}"#]), 0);
        assert_eq!(
            estimate(&[r#"{"error":{"message":"overloaded"}}"#, r#"{"type":"error","message":"m"}"#]),
            0
        );
    }

    #[test]
    fn random_pieces_are_as_long_as_the_whole() {
        let mut random = ChaCha8Rng::seed_from_u64(110);
        let fields = ["content", "reasoning", "reasoning_content", "thinking", "refusal"];
        for _ in 0..2_000 {
            let (mut seen, mut tokens) = (Seen::default(), 0);
            for _ in 0..random.random_range(1..20) {
                let field = fields[random.random_range(0..fields.len())];
                let length: usize = random.random_range(0..9);
                // Three bytes, and more in JSON.
                let text = "é\n".repeat(length);
                let event = json!({"choices": [{"index": 0, "delta": {field: text}}]});
                let event = format!("data: {event}\n\n");
                // An event that was cut off has no text.
                let mut cut = seen.clone();
                cut.look(&event.as_bytes()[..random.random_range(0..event.len() - 2)]);
                assert_eq!(cut.completion_estimate(), tokens);
                seen.look(event.as_bytes());
                tokens += length as u64;
                assert_eq!(seen.completion_estimate(), tokens, "{event}");
            }
        }
    }

    #[test]
    fn a_picture_in_a_stream_is_no_text() {
        let mut seen = Seen::default();
        let bytes = "A".repeat(100_000);
        let item = format!(r#"{{"type":"image_generation_call","result":"{bytes}"}}"#);
        assert!(seen.look(
            format!("data: {{\"type\":\"response.output_item.done\",\"item\":{item}}}\n\n").as_bytes()
        ));
        assert_eq!(seen.completion_estimate(), 1_500);
    }

    #[test]
    fn what_comes_after_a_report_of_the_usage_is_not_in_it() {
        let mut seen = Seen::default();
        let text = r#""choices":[{"delta":{"content":"abcdef"}}]"#;
        // While the model writes, a usage of zeros does not count as a report.
        let zeros = format!("data: {{{text},\"usage\":{{\"prompt_tokens\":0,\"completion_tokens\":0}}}}\n\n");
        assert!(seen.look(zeros.as_bytes()));
        assert_eq!((seen.usage, seen.completion_estimate()), (None, 2));
        assert!(seen.look(format!("data: {{{text},\"usage\":{{\"total_tokens\":9}}}}\n\n").as_bytes()));
        assert_eq!((seen.usage.map(|usage| usage.total), seen.completion_estimate()), (Some(9), 0));
        assert!(seen.look(format!("data: {{{text}}}\n\n").as_bytes()));
        assert_eq!((seen.usage.map(|usage| usage.total), seen.completion_estimate()), (Some(9), 2));
    }

    #[test]
    fn usage_is_found_wherever_it_stands() {
        let mut seen = Seen::default();
        assert!(seen.look(b"data: {\"choices\":[{\"delta\":{\"content\":\"abc\"}}],\"usage\":null}\n\n"));
        assert!(seen.look(b": ping\n\n") && seen.look(b"data: ping\n\n") && !seen.has_unread);
        assert!(seen.look(b"data: {broken\n\n") && seen.has_unread);
        assert_eq!((seen.usage, seen.done), (None, false));
        assert_eq!(seen.completion_estimate(), 1);
        // This chunk exists only because the usage was requested.
        assert!(!seen.look(b"data: {\"choices\":[],\"usage\":{\"total_tokens\":7}}\n\n"));
        assert_eq!(seen.usage.map(|usage| usage.total), Some(7));
        // A chunk with other content is for the client.
        assert!(seen.look(b"data: {\"choices\":[{}],\"usage\":{\"total_tokens\":9}}\n\n"));
        assert!(seen.look(b"data: [DONE]\n\n") && seen.done);

        let mut seen = Seen::default();
        assert!(seen.look(b"data: {\"type\":\"response.created\",\"response\":{\"id\":\"resp_1\"}}\n\n"));
        assert!(seen.look(b"data: {\"type\":\"response.output_text.delta\",\"delta\":\"abcdef\"}\n\n"));
        assert_eq!((seen.completion_estimate(), seen.is_over), (2, false));
        let end = b"data: {\"type\":\"response.completed\",\"response\":{\"usage\":{\"input_tokens\":3,\"output_tokens\":4}}}\n\n";
        assert!(seen.look(end) && seen.done && seen.is_over);
        assert_eq!(seen.response.as_deref(), Some("resp_1"));
        assert_eq!(seen.usage.map(|usage| usage.total), Some(7));
    }

    #[test]
    fn a_character_that_is_cut_in_two_does_not_hide_the_usage() {
        let mut seen = Seen::default();
        seen.look(b"data: {\"choices\":[{\"text\":\"\xc3\"}],\"usage\":{\"total_tokens\":7}}\n\n");
        assert_eq!((seen.usage.map(|usage| usage.total), seen.has_unread), (Some(7), false));
    }

    #[test]
    fn a_report_of_zeros_before_the_text_is_none() {
        let mut seen = Seen::default();
        let zeros = r#""usage":{"prompt_tokens":0,"completion_tokens":0,"total_tokens":0}"#;
        let role = r#""choices":[{"delta":{"role":"assistant","content":""}}]"#;
        assert!(seen.look(format!("data: {{{role},{zeros}}}\n\n").as_bytes()));
        assert_eq!(seen.usage.map(|usage| usage.total), Some(0));
        assert!(seen.look(b"data: {\"choices\":[{\"delta\":{\"content\":\"abcdef\"}}]}\n\n"));
        assert_eq!((seen.usage, seen.completion_estimate()), (None, 2));
    }

    #[test]
    fn the_service_tier_is_found_wherever_it_stands() {
        let tier = |event: &str| {
            let mut seen = Seen::default();
            seen.look(format!("data: {event}\n\n").as_bytes());
            seen.service_tier().map(str::to_owned)
        };
        assert_eq!(tier(r#"{"choices":[],"service_tier":"flex"}"#).as_deref(), Some("flex"));
        let response = r#"{"type":"response.completed","response":{"service_tier":"priority"}}"#;
        assert_eq!(tier(response).as_deref(), Some("priority"));
        let message =
            r#"{"type":"message_start","message":{"usage":{"input_tokens":1,"service_tier":"batch"}}}"#;
        assert_eq!(tier(message).as_deref(), Some("batch"));
        assert_eq!(tier(r#"{"choices":[],"service_tier":null}"#), None);
        assert_eq!(tier(r#"{"choices":[],"service_tier":{"a":1}}"#), None);
        // The last event repeats only a part of the first one.
        let mut seen = Seen::default();
        let usage = |more: &str| format!(r#""usage":{{"input_tokens":1,"service_tier":"standard"{more}}}"#);
        let start = format!(r#"{{"type":"message_start","message":{{{}}}}}"#, usage(r#","speed":"fast""#));
        for event in [start, format!(r#"{{"type":"message_delta",{}}}"#, usage(""))] {
            seen.look(format!("data: {event}\n\n").as_bytes());
            assert_eq!(seen.service_tier(), Some("fast"));
        }
    }
}

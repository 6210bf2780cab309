//! Decides whether a provider's response with a success status really contains an answer of the model. It may contain
//! an error instead, or nothing. The rules are the same for all APIs, streamed or not.
//!
//! Content, a finish reason or final usage is an answer, however empty. Hidden reasoning and calls of the provider's own tools count
//! as content, because the provider bills them.

use memchr::memmem;
use serde_json::value::RawValue;

use super::json::members;
use super::provider_error::ProviderError;
use super::{Events, Form, ResponseState, Seen, read_answer};

/// A whole answer has at least one of these members, with a value.
const ANSWER_MEMBERS: [&str; 7] =
    ["choices", "output", "content", "data", "embeddings", "stop_reason", "usage"];

/// What a response is, as far as it has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Answer,
    /// An error, before any answer.
    Error(ProviderError),
    /// Neither of them.
    Nothing,
}

/// What the gateway knows about the format of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedFormat {
    /// The format of its API.
    Api,
    /// Only that it is no error and no web page: media, and paths that an operator has added.
    NoError,
    /// Nothing: it is compressed, or may be a file that a caller has stored.
    Anything,
}

/// What one event of a stream contributes to the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// It opens the stream or a part, or keeps the connection alive.
    Empty,
    /// It belongs to no API that the gateway knows.
    Foreign,
    /// It is too large or malformed, so it may be anything.
    Unread,
    Content,
    /// It ends one part or choice, which may be the last one.
    PartEnd,
    End,
}

/// How far a stream has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The last step that shows an answer.
    last: Option<Step>,
    has_foreign: bool,
    /// The first error event.
    error: Option<ProviderError>,
    /// The numbers of choices that have begun and ended.
    choices: (u64, u64),
}

impl ExpectedFormat {
    /// For a request with a body of this form.
    pub(crate) fn for_request(path: &str, form: Form) -> ExpectedFormat {
        let mut known = form.spec().api.paths.iter().filter(|known| known.form == form);
        match form {
            Form::Plain => ExpectedFormat::Anything,
            _ if known.any(|known| path.ends_with(known.path.trim_start_matches("/v1"))) => {
                ExpectedFormat::Api
            }
            _ => ExpectedFormat::NoError,
        }
    }
}

impl Progress {
    /// `is_billed`: the event has output or usage. After an error, only such an event still makes an answer.
    pub(super) fn record_step(&mut self, step: Step, is_billed: bool) {
        match step {
            Step::Empty => {}
            _ if self.error.is_some() && !is_billed => {}
            Step::Foreign => self.has_foreign = true,
            // Some providers send events of their own after the end.
            _ if self.last == Some(Step::End) && !is_billed => {}
            step => self.last = Some(step),
        }
    }

    pub(super) fn look_for_error(&mut self, event: &[u8], data: &[u8]) {
        if self.error.is_none() {
            let is_named = event.starts_with(b"event: error");
            self.error = if is_named { Some(ProviderError::parse(data)) } else { ProviderError::find(data) };
        }
    }

    /// Notes a piece of a choice. Returns its step if it ends the choice.
    pub(super) fn record_choice(&mut self, index: u64, is_last: bool) -> Option<Step> {
        let (begun, ended) = &mut self.choices;
        *begun = index.saturating_add(1).max(*begun);
        *ended += u64::from(is_last);
        is_last.then_some(if ended >= begun { Step::End } else { Step::PartEnd })
    }

    pub(crate) fn has_answer(&self, expected: ExpectedFormat) -> bool {
        self.last.is_some()
            || expected == ExpectedFormat::Anything
            || (self.has_foreign && expected == ExpectedFormat::NoError)
    }

    pub(crate) fn verdict(&self, expected: ExpectedFormat) -> Verdict {
        if self.has_answer(expected) {
            Verdict::Answer
        } else {
            self.error.clone().map_or(Verdict::Nothing, Verdict::Error)
        }
    }

    /// Whether the model may have finished, so that only the usage is still to come.
    pub(crate) fn may_have_ended(&self) -> bool {
        matches!(self.last, Some(Step::PartEnd | Step::End))
    }

    /// Whether the caller knows from the events how the answer has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.last == Some(Step::End) || self.error.is_some()
    }

    pub(crate) fn has_error(&self) -> bool {
        self.error.is_some()
    }

    /// Whether the end may be in an event that the gateway could not read.
    pub(crate) fn ends_unread(&self) -> bool {
        self.last == Some(Step::Unread)
    }
}

impl Verdict {
    /// Judges a body that has arrived completely. `content_type` is its header.
    pub(crate) fn from_body(
        form: Form,
        expected: ExpectedFormat,
        content_type: &[u8],
        body: &[u8],
    ) -> Verdict {
        let is_text =
            !content_type.starts_with(b"application/json") && !content_type.starts_with(b"text/event-stream");
        match expected {
            ExpectedFormat::Anything => return Verdict::Answer,
            ExpectedFormat::NoError if body.starts_with(b"<") && content_type.starts_with(b"text/html") => {
                return Verdict::Nothing;
            }
            // A transcript has whatever the caller has said.
            ExpectedFormat::NoError if is_text => return Verdict::Answer,
            _ => {}
        }
        if !matches!(body.trim_ascii_start().first(), Some(b'{' | b'[')) {
            return Verdict::from_events(expected, body);
        }
        if let Some(error) = ProviderError::find(body) {
            let answer = read_answer(form, body);
            let is_billed = answer.usage.is_some_and(|usage| usage.total > 0) || answer.completion > Some(0);
            return if is_billed { Verdict::Answer } else { Verdict::Error(error) };
        }
        if expected == ExpectedFormat::NoError || has_answer(body) {
            Verdict::Answer
        } else {
            Verdict::Nothing
        }
    }

    /// Judges a body that is not JSON, by reading it as a stream of events.
    fn from_events(expected: ExpectedFormat, body: &[u8]) -> Verdict {
        let mut events = Events::default();
        let mut seen = Seen::default();
        events.push(body);
        events.push(b"\n\n");
        while let Some(event) = events.next_event() {
            seen.look(&event);
        }
        seen.progress.verdict(expected)
    }
}

fn has_answer(body: &[u8]) -> bool {
    // Nearly all answers report tokens, and need no second parse. This also accepts `-Infinity`, which a caller can order from some
    // servers.
    if body.trim_ascii_end().ends_with(b"}") && memmem::rfind(body, b"_tokens\":").is_some() {
        return true;
    }
    let text = String::from_utf8_lossy(body);
    let whole = serde_json::from_str(&text).map_or("", RawValue::get);
    let mut values = members(whole).filter(|(name, _)| ANSWER_MEMBERS.contains(&name.as_str()));
    values.any(|(_, value)| !matches!(value, "null" | "[]" | "{}")) || ResponseState::read(body).is_some()
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::json;

    use super::*;

    #[test]
    fn no_text_of_a_model_is_a_failure_and_no_part_of_a_body_is_an_answer() {
        let words = [
            "error",
            "\"",
            ":",
            "{",
            "}",
            "overloaded_error",
            "\n\n",
            "data: ",
            "event: error",
            "_tokens",
            "é",
        ];
        let judge =
            |body: &[u8]| Verdict::from_body(Form::Chat, ExpectedFormat::Api, b"application/json", body);
        for seed in 0..500 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let text: String =
                (0..random.random_range(1..9)).map(|_| words[random.random_range(0..words.len())]).collect();
            let whole = json!({"choices": [{"message": {"content": text}}]}).to_string();
            let event = format!("data: {}\n\n", json!({"choices": [{"delta": {"content": text}}]}));
            assert_eq!(
                [judge(whole.as_bytes()), judge(event.as_bytes())],
                [Verdict::Answer, Verdict::Answer],
                "seed {seed}"
            );
            assert_eq!(
                judge(&whole.as_bytes()[..random.random_range(0..whole.len())]),
                Verdict::Nothing,
                "seed {seed}"
            );
        }
    }
}

//! Reads the token usage, the id and the model from a provider's response that is not streamed.

use std::fmt;

use holdfast_client::admission::engine::tools::misplaced_keys::redact_model;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::apis::Form;
use super::cost::Charges;
use super::json::parse_abridged;
use super::size::{Name, OutputSize, Size};
use super::stream::read_as;
use super::usage::{Usage, UsageObject};

/// The size of a message, or of the part of one that an event has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Message(pub(super) Size);

impl<'de> Deserialize<'de> for Message {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Message, D::Error> {
        deserializer.deserialize_map(MessageVisitor)
    }
}

struct MessageVisitor;

/// Audio output. It has far more bytes than tokens, so only the transcript counts.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Sound {
    transcript: Option<OutputSize>,
}

impl<'de> Visitor<'de> for MessageVisitor {
    type Value = Message;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a message")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Message, A::Error> {
        let mut message = Size::default();
        let mut reasoning = Size::default();
        while let Some(name) = fields.next_key::<Name<'de>>()? {
            match name.as_str() {
                "role" | "name" | "annotations" => {
                    fields.next_value::<IgnoredAny>()?;
                }
                "audio" => {
                    let sound = fields.next_value::<Option<Sound>>()?.unwrap_or_default();
                    message.add(sound.transcript.unwrap_or_default().0);
                }
                "content" | "refusal" | "tool_calls" | "function_call" | "images" => {
                    message.add(fields.next_value::<OutputSize>()?.0);
                }
                // Every provider has its own names for reasoning. Some send it under several names at once.
                _ => {
                    let other = fields.next_value::<OutputSize>()?.0;
                    if other.tokens() > reasoning.tokens() {
                        reasoning = other;
                    }
                }
            }
        }
        message.add(reasoning);
        Ok(Message(message))
    }
}

/// What a whole answer says about its tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The usage that the provider has reported. Its completion may be missing.
    pub usage: Option<Usage>,
    /// An estimate of the completion's tokens, if the provider has reported none. `None` also for embeddings, if the answer cannot
    /// be read, and if the provider still works on it.
    pub completion: Option<u64>,
    /// The service tier that the provider used, such as `flex` or `priority`. Some prices depend on it.
    pub service_tier: Option<String>,
}

/// Reads an answer that is not a stream.
pub fn read_answer(form: Form, body: &[u8]) -> Answer {
    read_named_answer(form, body).0
}

/// As [`read_answer`], but also returns the id, the model and the charges that the answer reports.
pub(crate) fn read_named_answer(form: Form, body: &[u8]) -> (Answer, AnswerNames) {
    (form.spec().read_answer)(body)
}

/// The id, the model and the charges that an answer reports. A text is empty if the answer does not have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AnswerNames {
    /// The provider's id of the answer.
    pub(crate) id: String,
    /// The model that has written it.
    pub(crate) model: String,
    pub(crate) charges: Charges,
}

impl AnswerNames {
    /// Keeps the first id, and the last model: a stream may name a router before it names the model that has answered.
    pub(super) fn note(&mut self, id: Option<&RawValue>, model: Option<&RawValue>) {
        if self.id.is_empty() {
            self.id = read_as(id);
        }
        // Most events repeat the model.
        if model.is_some_and(|model| model.get().trim_matches('"') != self.model) {
            let model: String = read_as(model);
            if !model.is_empty() {
                self.model = redact_model(model);
            }
        }
    }
}

impl Answer {
    /// Reads an answer with a member `usage`. `completion_of` measures the body if that member reports no completion.
    pub(super) fn read(
        body: &[u8],
        usage_of: fn(&UsageObject) -> Option<Usage>,
        completion_of: fn(&[u8]) -> Option<u64>,
    ) -> (Answer, AnswerNames) {
        let metadata = serde_json::from_slice::<AnswerMetadata<'_>>(body).unwrap_or_default();
        let usage = metadata.usage.as_ref().and_then(usage_of);
        let reports_completion = usage.is_some_and(|usage| usage.classes.completion() > 0);
        let completion = if reports_completion { None } else { completion_of(body) };
        let mut names = AnswerNames::default();
        names.note(metadata.id, metadata.model);
        if let Some(usage) = &metadata.usage {
            names.charges.note_usage(&usage.0);
        }
        names.charges.note_answer(&metadata);
        let service_tier = names.charges.service_tier().map(str::to_owned);
        (Answer { usage, completion, service_tier }, names)
    }
}

/// The part of an answer that reports its usage.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct AnswerMetadata<'a> {
    pub(super) usage: Option<UsageObject>,
    #[serde(borrow)]
    pub(super) service_tier: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) id: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) model: Option<&'a RawValue>,
    /// `/v1/responses`: its items, and what the provider's own tools have used.
    #[serde(borrow)]
    pub(super) output: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) tool_usage: Option<&'a RawValue>,
    /// `/v1/messages`: its blocks, and why it has ended.
    #[serde(borrow)]
    pub(super) content: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) stop_details: Option<&'a RawValue>,
}

/// Whether a body is a provider's error object, or a list that contains one. Intermediate proxies use other formats.
pub fn is_error(body: &[u8]) -> bool {
    let Some(body) = parse_abridged::<Value>(body) else { return false };
    let object = body.get(0).unwrap_or(&body);
    object.get("error").is_some_and(|error| !error.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::llm::ResponseState;

    #[test]
    fn an_answer_without_usage_is_as_long_as_what_the_model_wrote() {
        let estimate = |text: &str| read_answer(Form::Chat, text.as_bytes()).completion;
        let choice = r#"{"index":0,"message":{"role":"assistant","content":"abcdef","reasoning":"abc"}}"#;
        assert_eq!(estimate(&format!(r#"{{"id":"a","choices":[{choice},{choice}]}}"#)), Some(6));
        assert_eq!(estimate(r#"{"choices":[{"text":"abcdef","finish_reason":"stop"}]}"#), Some(2));
        let message = r#"{"type":"message","id":"msg_1","role":"assistant","content":[{"type":"output_text","text":"abc"}]}"#;
        assert_eq!(
            estimate(&format!(r#"{{"status":"completed","error":null,"output":[{message}]}}"#)),
            Some(1)
        );
        assert_eq!(estimate(r#"{"error":{"message":"overloaded"}}"#), Some(0));
        for unknown in ["", "<html>", "[]x", r#"{"data":[]}"#] {
            assert_eq!(estimate(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn a_message_says_what_it_used_or_is_as_long_as_its_blocks() {
        let answer = |text: &str| read_answer(Form::Messages, text.as_bytes());
        let found =
            r#"{"type":"web_search_tool_result","tool_use_id":"t","content":[{"title":"abcdefghi"}]}"#;
        let text = r#"{"type":"text","text":"abcdef","citations":[{"cited_text":"abcdefghi"}]}"#;
        let call = r#"{"type":"tool_use","id":"toolu_1","name":"abc","input":{"path":"abcdef"}}"#;
        let thought = r#"{"type":"thinking","thinking":"abcdef","signature":"abc"}"#;
        let content = format!(r#""type":"message","content":[{found},{text},{call},{thought}]"#);
        assert_eq!(answer(&format!("{{{content}}}")).completion, Some(7));
        let usage = r#""usage":{"input_tokens":3,"cache_read_input_tokens":5,"output_tokens":4,"service_tier":"priority"}"#;
        let told = answer(&format!("{{{content},{usage}}}"));
        assert_eq!((told.usage.map(|usage| usage.total), told.completion), (Some(12), None));
        assert_eq!(told.service_tier.as_deref(), Some("priority"));
        // A proxy that does not know the prompt's tokens.
        let unknown = answer(&format!(r#"{{{content},"usage":{{"input_tokens":0,"output_tokens":4}}}}"#));
        assert_eq!((unknown.usage, unknown.completion), (None, Some(7)));
        assert_eq!(answer(r#"{"type":"error","error":{"type":"overloaded_error"}}"#).completion, Some(0));
        assert_eq!(answer(r#"{"input_tokens":9}"#), Answer::default());
    }

    #[test]
    fn a_completion_of_0_is_no_report_if_the_model_has_written() {
        let answer = |form, text: &str| {
            let Answer { usage, completion, .. } = read_answer(form, text.as_bytes());
            (usage.map(|usage| usage.total), completion)
        };
        let usage = r#""usage":{"prompt_tokens":10,"completion_tokens":0,"total_tokens":10}"#;
        let chat = |text: &str| format!(r#"{{"choices":[{{"message":{{"content":"{text}"}}}}],{usage}}}"#);
        assert_eq!(answer(Form::Chat, &chat("abcdef")), (Some(10), Some(2)));
        assert_eq!(answer(Form::Chat, &chat("")), (Some(10), Some(0)));
        let usage = r#""usage":{"input_tokens":10,"output_tokens":0}"#;
        let message = format!(r#"{{"content":[{{"type":"text","text":"abcdef"}}],{usage}}}"#);
        assert_eq!(answer(Form::Messages, &message), (Some(10), Some(2)));
    }

    #[test]
    fn embeddings_use_tokens_of_the_prompt() {
        let usage = |text: &str| {
            let answer = read_answer(Form::Embeddings, format!(r#"{{"data":[],"usage":{text}}}"#).as_bytes());
            assert_eq!(answer.completion, None);
            answer.usage.map(|usage| (usage.total, usage.classes.input))
        };
        assert_eq!(usage(r#"{"prompt_tokens":9,"total_tokens":9}"#), Some((9, 9)));
        assert_eq!(usage(r#"{"total_tokens":9}"#), Some((9, 9)));
        // The prompt is not free, so it is estimated.
        assert_eq!(usage(r#"{"prompt_tokens":0,"total_tokens":0}"#), None);
    }

    #[test]
    fn what_has_only_begun_has_no_estimate() {
        for status in ["queued", "in_progress"] {
            let begun = format!(r#"{{"status":"{status}","output":[],"usage":null}}"#);
            assert_eq!(read_answer(Form::Responses, begun.as_bytes()), Answer::default());
        }
    }

    #[test]
    fn the_state_of_a_response_is_read() {
        let running = |status: &str| {
            let body = format!(r#"{{"id":"resp_1","object":"response","status":{status},"usage":null}}"#);
            ResponseState::read(body.as_bytes()).map(|state| (state.id.clone(), state.is_running()))
        };
        for (status, is_running) in
            [("queued", true), ("in_progress", true), ("completed", false), ("cancelled", false)]
        {
            assert_eq!(running(&format!("{status:?}")), Some(("resp_1".to_owned(), is_running)), "{status}");
        }
        assert_eq!((running("null"), running("\"later\"")), (None, None));
        assert_eq!(ResponseState::read(br#"{"id":"resp_1","object":"response","deleted":true}"#), None);
    }

    #[test]
    fn an_error_object_is_known_from_a_page() {
        assert!(is_error(br#"{"error":{"code":"model_not_found","message":"m"}}"#));
        assert!(is_error(br#"{"error":"model not found"}"#));
        assert!(is_error(br#"[{"error":{"code":403,"status":"PERMISSION_DENIED"}}]"#));
        for other in
            [&b"<html>403</html>"[..], b"", b"{}", br#"{"error":null}"#, br#"{"message":"Forbidden"}"#]
        {
            assert!(!is_error(other), "{}", String::from_utf8_lossy(other));
        }
    }
}

//! Finds the signs that a provider will count a prompt very differently from its estimate. They come from the outlines
//! of the body, so the prompt is not read again.

use super::apis::Form;
use super::body::Body;

/// What the estimate of a prompt does not tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PromptTraits {
    /// Whether it contains an earlier answer of the model. The provider has then probably cached most of it.
    pub(crate) has_earlier_answer: bool,
    /// Whether the provider adds a conversation that it has stored.
    pub(crate) continues_stored: bool,
    /// The part of the estimate by which documents and sounds exceed their likely size, tokens.
    pub(crate) file_excess_tokens: u64,
}

impl PromptTraits {
    pub(crate) fn from_body(form: Form, body: &Body) -> PromptTraits {
        let spec = form.spec();
        let sizes = spec.prompt_fields.iter().filter_map(|field| body.outlined_size_of(field));
        PromptTraits {
            has_earlier_answer: (spec.has_earlier_answer)(body),
            continues_stored: (spec.continues_stored)(body),
            file_excess_tokens: sizes.map(|size| size.file_excess_tokens).fold(0, u64::saturating_add),
        }
    }
}

/// Whether a list of messages has one that the model has written.
pub(super) fn has_assistant_message(body: &Body, field: &str) -> bool {
    body.has_outlined_member(field, "role", |role| role == "\"assistant\"")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::llm::estimate;

    fn read_traits(form: Form, text: &str) -> PromptTraits {
        PromptTraits::from_body(form, &Body::parse(text.as_bytes()).unwrap())
    }

    #[test]
    fn an_earlier_answer_is_found_in_each_api() {
        let conversation = r#"{"messages":[{"role":"user"},{"role": "assistant"},{"role":"user"}]}"#;
        for (form, text, wanted) in [
            (Form::Chat, conversation, true),
            (Form::Messages, conversation, true),
            (Form::Chat, r#"{"messages":[{"role":"user","content":[{"role":"assistant"}]}]}"#, false),
            (Form::Responses, r#"{"input":[{"type":"message","role":"assistant"}]}"#, true),
            (Form::Responses, r#"{"input":[{"role":"user"},{"type":"function_call"}]}"#, true),
            (Form::Responses, r#"{"input":[{"type":"reasoning"}]}"#, true),
            (Form::Responses, r#"{"input":[{"type":"function_call_output"}]}"#, false),
            (Form::Responses, r#"{"input":"assistant"}"#, false),
            (Form::Embeddings, r#"{"input":[{"role":"assistant"}]}"#, false),
        ] {
            assert_eq!(read_traits(form, text).has_earlier_answer, wanted, "{text}");
        }
    }

    #[test]
    fn a_stored_conversation_is_found_in_each_api() {
        for (form, text, wanted) in [
            (Form::Responses, r#"{"previous_response_id":"resp_1"}"#, true),
            (Form::Responses, r#"{"conversation":{"id":"conv_1"}}"#, true),
            (Form::Responses, r#"{"previous_response_id":null}"#, false),
            (Form::Messages, r#"{"thread":{"previous_message_id":"msg_1"}}"#, true),
            (Form::Messages, r#"{"thread":{"previous_message_id":null}}"#, false),
        ] {
            assert_eq!(read_traits(form, text).continues_stored, wanted, "{text}");
        }
    }

    #[test]
    fn each_document_is_likely_to_have_a_few_pages() {
        let file = format!(r#"{{"file":{{"file_data":"{}"}}}}"#, "A".repeat(400_000));
        let text = format!(r#"{{"messages":[{{"content":[{file},{file}]}}]}}"#);
        let prompt = estimate(Form::Chat, &Body::parse(text.as_bytes()).unwrap(), 1).unwrap().prompt;
        let likely = prompt - read_traits(Form::Chat, &text).file_excess_tokens;
        assert!((2 * 4_096..2 * 4_096 + 50).contains(&likely), "{likely} of {prompt}");
    }
}

//! The mock provider's answers to `POST /v1/chat/completions`, as one JSON document or as a stream.

use serde::Serialize;
use serde_json::{Value, json};

use super::answer::{self, COMPLETION_NAMES, CREATED};
use super::error::{Provider, ProviderError};
use super::events::{Event, Events};
use super::request::ModelRequest;
use super::routes::Endpoint;

/// The endpoint.
pub const ENDPOINT: Endpoint = Endpoint {
    path: "/v1/chat/completions",
    provider: Provider::OpenAi,
    prompt: "messages",
    needs_length: false,
    whole: build_answer,
    events: Some(events),
};

fn id(request: &ModelRequest) -> String {
    format!("chatcmpl-{:016x}", request.mark)
}

fn finish_reason(request: &ModelRequest) -> &'static str {
    if answer::is_cut_short(request) { "length" } else { "stop" }
}

fn build_answer(request: &ModelRequest) -> Result<String, ProviderError> {
    let text = answer::text(request);
    let usage = answer::usage(request, COMPLETION_NAMES);
    let choice = |index| WholeChoice {
        index,
        message: Message { role: "assistant", content: &text, refusal: None, annotations: [] },
        logprobs: None,
        finish_reason: finish_reason(request),
    };
    let document = Document {
        id: &id(request),
        object: "chat.completion",
        created: CREATED,
        model: &request.answered_model,
        choices: &(0..request.choices).map(choice).collect::<Vec<_>>(),
        usage: Some(&usage).filter(|usage| !usage.is_null()),
        service_tier: request.orders.service_tier.as_deref(),
    };
    Ok(serde_json::to_string(&document).unwrap_or_default())
}

#[derive(Serialize)]
struct WholeChoice<'a> {
    index: u64,
    message: Message<'a>,
    logprobs: Option<()>,
    finish_reason: &'static str,
}

#[derive(Serialize)]
struct Message<'a> {
    role: &'static str,
    content: &'a str,
    refusal: Option<()>,
    annotations: [(); 0],
}

/// A whole answer or one event. A struct is faster than `json!`; benchmarks ask for millions of them.
#[derive(Serialize)]
struct Document<'a, C> {
    id: &'a str,
    object: &'static str,
    created: u64,
    model: &'a str,
    choices: &'a [C],
    /// Present in every event if the usage was requested: `null` except in the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<&'a str>,
}

#[derive(Serialize)]
struct Choice<'a> {
    index: u64,
    delta: Delta<'a>,
    logprobs: Option<()>,
    finish_reason: Option<&'static str>,
}

#[derive(Default, Serialize)]
struct Delta<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<&'a str>,
}

fn events(request: ModelRequest) -> Events {
    let usage = answer::usage(&request, COMPLETION_NAMES);
    Box::new(ChatEvents { id: id(&request), request, usage, at: 0 })
}

/// Each answer begins with the role, continues with one token per event, and ends with the reason. The usage comes after all
/// answers.
struct ChatEvents {
    id: String,
    request: ModelRequest,
    usage: Value,
    /// The number of the next event.
    at: u64,
}

impl ChatEvents {
    fn chunk(&self, choices: &[Choice<'_>], usage: &Value) -> Event {
        Event::data(&Document {
            id: &self.id,
            object: "chat.completion.chunk",
            created: CREATED,
            model: &self.request.answered_model,
            choices,
            usage: self.request.include_usage.then_some(usage),
            service_tier: self.request.orders.service_tier.as_deref(),
        })
    }

    /// An event with one token of the reasoning.
    fn reasoning_event(&self, field: &str, index: u64, at: u64) -> Event {
        let delta = json!({ field: answer::token(&self.request.model, at) });
        Event::data(&json!({
            "id": self.id,
            "object": "chat.completion.chunk",
            "created": CREATED,
            "model": self.request.answered_model,
            "choices": [{"index": index, "delta": delta, "logprobs": null, "finish_reason": null}],
        }))
    }

    fn choice(&self, index: u64, delta: Delta<'_>, finish_reason: Option<&'static str>) -> Event {
        self.chunk(&[Choice { index, delta, logprobs: None, finish_reason }], &Value::Null)
    }
}

impl Iterator for ChatEvents {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        let field = self.request.orders.reasoning_field.as_deref();
        let reasoning_tokens = field.map_or(0, |_| self.request.reasoning_tokens());
        let tokens = reasoning_tokens + self.request.text_tokens();
        // Each choice has one event per token and two more: the role at its start, and the finish reason at its end.
        let index = self.at / (tokens + 2);
        let step = self.at % (tokens + 2);
        self.at += 1;
        if index < self.request.choices {
            return Some(match step {
                0 => self.choice(index, Delta { role: Some("assistant"), content: Some("") }, None),
                _ if step <= reasoning_tokens => {
                    self.reasoning_event(field.unwrap_or_default(), index, step - 1).token()
                }
                _ if step <= tokens => {
                    let token = answer::token(&self.request.model, step - 1 - reasoning_tokens);
                    self.choice(index, Delta { role: None, content: Some(&token) }, None).token()
                }
                _ => self.choice(index, Delta::default(), Some(finish_reason(&self.request))),
            });
        }
        // All choices are sent. The usage follows if it was requested, and then `[DONE]`.
        let wants_usage = self.request.include_usage && !self.usage.is_null();
        match (step, wants_usage) {
            (0, true) => Some(self.chunk(&[], &self.usage)),
            (0, false) | (1, true) => Some(Event::done()),
            _ => None,
        }
    }
}

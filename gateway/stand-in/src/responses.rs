//! The mock provider's answers to `POST /v1/responses`. The output is always one text message.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::answer::{self, CREATED, RESPONSE_NAMES};
use super::error::{Provider, ProviderError};
use super::events::{Event, Events};
use super::limits::REQUESTS_KEPT;
use super::request::ModelRequest;
use super::routes::Endpoint;

/// The endpoint.
pub const ENDPOINT: Endpoint = Endpoint {
    path: "/v1/responses",
    provider: Provider::OpenAi,
    prompt: "input",
    needs_length: false,
    whole: |request| Ok(build_answer(request)?.to_string()),
    events: Some(events),
};

/// The id and the usage of the last responses. Clones share them.
#[derive(Clone, Default)]
pub struct StoredUsages(Arc<Mutex<VecDeque<(String, Value)>>>);

impl StoredUsages {
    /// Keeps the usage of a request's response.
    pub fn keep(&self, request: &ModelRequest) {
        let mut last = self.0.lock();
        if last.len() == REQUESTS_KEPT {
            last.pop_front();
        }
        last.push_back((id(request), answer::usage(request, RESPONSE_NAMES)));
    }

    /// `None` if the response is not among the last ones.
    pub fn find(&self, id: &str) -> Option<Value> {
        self.0.lock().iter().rfind(|(known, _)| known == id).map(|(_, usage)| usage.clone())
    }
}

/// The id of the response.
pub fn id(request: &ModelRequest) -> String {
    format!("resp_{:016x}", request.mark)
}

fn item_id(request: &ModelRequest) -> String {
    format!("msg_{:016x}", request.mark)
}

/// The final status, and the reason if the answer is incomplete.
fn end(request: &ModelRequest) -> (&'static str, Value) {
    if answer::is_cut_short(request) {
        ("incomplete", json!({"reason": "max_output_tokens"}))
    } else {
        ("completed", Value::Null)
    }
}

fn response(request: &ModelRequest, status: &str, incomplete: &Value, output: &[Value]) -> Value {
    let sent = |name: &str, otherwise: Value| request.fields.get(name).cloned().unwrap_or(otherwise);
    json!({
        "id": id(request),
        "object": "response",
        "created_at": CREATED,
        "background": sent("background", json!(false)),
        "status": status,
        "error": null,
        "incomplete_details": incomplete,
        "instructions": sent("instructions", Value::Null),
        "max_output_tokens": request.max_tokens,
        "model": request.answered_model,
        "output": output,
        "parallel_tool_calls": true,
        "previous_response_id": sent("previous_response_id", Value::Null),
        "service_tier": request.orders.service_tier.as_deref().unwrap_or("default"),
        "store": false,
        "temperature": sent("temperature", json!(1.0)),
        "text": {"format": {"type": "text"}},
        "tool_choice": "auto",
        "tools": [],
        "top_p": sent("top_p", json!(1.0)),
        "truncation": "disabled",
        "usage": null,
        "metadata": sent("metadata", json!({})),
    })
}

fn part(text: &str) -> Value {
    json!({"type": "output_text", "text": text, "annotations": []})
}

fn item(request: &ModelRequest, status: &str, content: &[Value]) -> Value {
    json!({"type": "message", "id": item_id(request), "status": status, "role": "assistant", "content": content})
}

/// The response while the model works on it.
pub fn unfinished(request: &ModelRequest, status: &str) -> Value {
    response(request, status, &Value::Null, &[])
}

/// A response that was cancelled after `written` tokens of text.
pub fn cancelled(request: &ModelRequest, written: u64) -> Value {
    let mut short = request.clone();
    short.orders.tokens = Some(written + request.reasoning_tokens());
    let item = item(&short, "incomplete", &[part(&answer::text(&short))]);
    let mut response = response(&short, "cancelled", &Value::Null, &[item]);
    response["usage"] = answer::usage(&short, RESPONSE_NAMES);
    response
}

/// The whole response.
pub fn ended(request: &ModelRequest) -> Value {
    let (status, incomplete) = end(request);
    let mut response =
        response(request, status, &incomplete, &[item(request, status, &[part(&answer::text(request))])]);
    response["usage"] = answer::usage(request, RESPONSE_NAMES);
    response
}

fn build_answer(request: &ModelRequest) -> Result<Value, ProviderError> {
    Ok(ended(request))
}

/// An event about the text of the answer.
fn make_text_event(request: &ModelRequest, kind: &str, name: &str, value: Value) -> Value {
    json!({"type": kind, "item_id": item_id(request), "output_index": 0, "content_index": 0, name: value})
}

fn events(request: ModelRequest) -> Events {
    let begun = unfinished(&request, "in_progress");
    let before = [
        json!({"type": "response.created", "response": begun}),
        json!({"type": "response.in_progress", "response": begun}),
        json!({"type": "response.output_item.added", "output_index": 0, "item": item(&request, "in_progress", &[])}),
        make_text_event(&request, "response.content_part.added", "part", part("")),
    ];
    let tokens = request.text_tokens();
    let request_for_deltas = request.clone();
    // Each event is paired with a flag that says whether it is a token.
    let delta = move |at| {
        let token = answer::token(&request_for_deltas.model, at);
        let mut event =
            make_text_event(&request_for_deltas, "response.output_text.delta", "delta", token.into());
        event["logprobs"] = json!([]);
        (event, true)
    };
    // Made only when they are sent, since the text of a long answer is large.
    let after = (0..4).map(move |at| (make_closing_event(&request, at), false));
    let all = before.into_iter().map(|event| (event, false)).chain((0..tokens).map(delta)).chain(after);
    Box::new(all.enumerate().map(|(number, (mut event, is_token))| {
        event["sequence_number"] = number.into();
        let event = Event::named(&event);
        if is_token { event.token() } else { event }
    }))
}

/// Makes one of the four last events of a stream. For `at` from 0 to 3, they end the text, the content part, the output
/// item and the response.
fn make_closing_event(request: &ModelRequest, at: u8) -> Value {
    let text = answer::text(request);
    match at {
        0 => {
            let mut event = make_text_event(request, "response.output_text.done", "text", text.into());
            event["logprobs"] = json!([]);
            event
        }
        1 => make_text_event(request, "response.content_part.done", "part", part(&text)),
        2 => {
            let item = item(request, end(request).0, &[part(&text)]);
            json!({"type": "response.output_item.done", "output_index": 0, "item": item})
        }
        _ => json!({"type": format!("response.{}", end(request).0), "response": ended(request)}),
    }
}

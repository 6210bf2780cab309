//! The mock provider's answers to `POST /v1/messages` and `/v1/messages/count_tokens`, in Anthropic's formats.

use axum::http::header::{HeaderMap, HeaderValue};
use serde_json::{Value, json};

use super::answer;
use super::error::{Provider, ProviderError};
use super::events::{Event, Events};
use super::orders::UsageOrder;
use super::request::ModelRequest;
use super::routes::Endpoint;

/// The endpoint.
pub const ENDPOINT: Endpoint = Endpoint {
    path: "/v1/messages",
    provider: Provider::Anthropic,
    prompt: "messages",
    needs_length: true,
    whole: |request| Ok(build_answer(request)?.to_string()),
    events: Some(events),
};

/// Counts the tokens of a prompt.
pub const COUNT: Endpoint = Endpoint {
    path: "/v1/messages/count_tokens",
    provider: Provider::Anthropic,
    prompt: "messages",
    needs_length: false,
    whole: |request| Ok(count(request)?.to_string()),
    events: None,
};

/// Stands for the encrypted reasoning.
const SIGNATURE: &str = "c3RhbmQtaW4=";

/// Adds the headers that Anthropic sends with every answer.
pub fn put_headers(headers: &mut HeaderMap) {
    for (name, value) in [
        ("request-id", "req_stand_in"),
        ("anthropic-organization-id", "stand-in"),
        ("anthropic-ratelimit-requests-limit", "4000"),
        ("anthropic-ratelimit-requests-remaining", "3999"),
        ("anthropic-ratelimit-requests-reset", "2026-01-01T00:00:00Z"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

fn count(request: &ModelRequest) -> Result<Value, ProviderError> {
    Ok(json!({"input_tokens": request.prompt_tokens}))
}

fn message(
    request: &ModelRequest,
    content: &[Value],
    stop_reason: Option<&str>,
    output_tokens: u64,
) -> Value {
    let mut message = json!({
        "id": format!("msg_{:016x}", request.mark),
        "type": "message",
        "role": "assistant",
        "model": request.answered_model,
        "content": content,
        "stop_reason": stop_reason,
        "stop_sequence": null,
    });
    answer::put_usage(&mut message, usage(request, output_tokens));
    message
}

fn stop_reason(request: &ModelRequest) -> &'static str {
    if answer::is_cut_short(request) { "max_tokens" } else { "end_turn" }
}

/// The usage; `null` if the orders leave it out. What was read from the cache or written to it is not in `input_tokens`.
fn usage(request: &ModelRequest, output_tokens: u64) -> Value {
    let orders = &request.orders;
    let output_tokens = match orders.usage {
        UsageOrder::None => return Value::Null,
        UsageOrder::NoCompletion => 0,
        UsageOrder::Full | UsageOrder::NoTotal | UsageOrder::Apart => output_tokens,
    };
    let cached = orders.cached_tokens;
    let written = orders.cache_write_tokens;
    let long = orders.cache_write_hour_tokens;
    json!({
        "input_tokens": request.prompt_tokens.saturating_sub(cached + written),
        "cache_creation_input_tokens": written,
        "cache_read_input_tokens": cached,
        "cache_creation": {
            "ephemeral_5m_input_tokens": written.saturating_sub(long),
            "ephemeral_1h_input_tokens": long,
        },
        "output_tokens": output_tokens,
        "output_tokens_details": {"thinking_tokens": request.reasoning_tokens().min(output_tokens)},
        "service_tier": orders.service_tier.as_deref().unwrap_or("standard"),
    })
}

fn build_answer(request: &ModelRequest) -> Result<Value, ProviderError> {
    let mut content = Vec::new();
    if request.reasoning_tokens() > 0 {
        let thinking: String =
            (0..request.reasoning_tokens()).map(|at| answer::token(&request.model, at)).collect();
        content.push(json!({"type": "thinking", "thinking": thinking, "signature": SIGNATURE}));
    }
    if request.text_tokens() > 0 {
        content.push(json!({"type": "text", "text": answer::text(request)}));
    }
    Ok(message(request, &content, Some(stop_reason(request)), request.completion_tokens()))
}

fn events(request: ModelRequest) -> Events {
    let begun = json!({"type": "message_start", "message": message(&request, &[], None, 1)});
    let begun = [begun, json!({"type": "ping"})];
    let stop = json!({"stop_reason": stop_reason(&request), "stop_sequence": null});
    let mut ended = json!({"type": "message_delta", "delta": stop});
    let mut usage = usage(&request, request.completion_tokens());
    if let Some(fields) = usage.as_object_mut() {
        // Only the first event has these details.
        fields.remove("cache_creation");
        fields.remove("service_tier");
    }
    answer::put_usage(&mut ended, usage);
    let ended = [ended, json!({"type": "message_stop"})];

    let thoughts = request.reasoning_tokens();
    let tokens = request.text_tokens();
    let thinking = (thoughts > 0).then(|| block(0, "thinking", thoughts, request.model.clone()));
    let text = (tokens > 0).then(|| block(u64::from(thoughts > 0), "text", tokens, request.model.clone()));
    let blocks = thinking.into_iter().chain(text).flatten();
    let named = |event: Value| Event::named(&event);
    Box::new(begun.into_iter().map(named).chain(blocks).chain(ended.into_iter().map(named)))
}

/// The events of a block: its beginning, each token, and its end. `kind` is also the name of the field with its text.
fn block(index: u64, kind: &'static str, tokens: u64, model: String) -> impl Iterator<Item = Event> {
    let is_signed = kind == "thinking";
    let mut empty = json!({"type": kind, kind: ""});
    if is_signed {
        empty["signature"] = "".into();
    }
    let begun = json!({"type": "content_block_start", "index": index, "content_block": empty});
    let delta = move |delta: Value| {
        Event::named(&json!({"type": "content_block_delta", "index": index, "delta": delta}))
    };
    let tokens = (0..tokens).map(move |at| {
        let token = answer::token(&model, at);
        delta(json!({"type": format!("{kind}_delta"), kind: token})).token()
    });
    let signature = is_signed.then(|| delta(json!({"type": "signature_delta", "signature": SIGNATURE})));
    let ended = json!({"type": "content_block_stop", "index": index});
    [Event::named(&begun)].into_iter().chain(tokens).chain(signature).chain([Event::named(&ended)])
}

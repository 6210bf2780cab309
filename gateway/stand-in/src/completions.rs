//! The mock provider's answers to `POST /v1/completions`, as one JSON document or as a stream.

use serde_json::{Value, json};

use super::answer::{self, COMPLETION_NAMES, CREATED};
use super::error::{Provider, ProviderError};
use super::events::{Event, Events};
use super::request::ModelRequest;
use super::routes::Endpoint;

/// The endpoint.
pub const ENDPOINT: Endpoint = Endpoint {
    path: "/v1/completions",
    provider: Provider::OpenAi,
    prompt: "prompt",
    needs_length: false,
    whole: |request| Ok(build_answer(request)?.to_string()),
    events: Some(events),
};

fn document(request: &ModelRequest, choices: Vec<Value>) -> Value {
    json!({
        "id": format!("cmpl-{:016x}", request.mark),
        "object": "text_completion",
        "created": CREATED,
        "model": request.answered_model,
        "choices": choices,
    })
}

fn choice(index: u64, text: &str, finish_reason: Option<&str>) -> Value {
    json!({"index": index, "text": text, "logprobs": null, "finish_reason": finish_reason})
}

fn finish_reason(request: &ModelRequest) -> Option<&'static str> {
    Some(if answer::is_cut_short(request) { "length" } else { "stop" })
}

fn build_answer(request: &ModelRequest) -> Result<Value, ProviderError> {
    let text = answer::text(request);
    let choices = (0..request.choices).map(|index| choice(index, &text, finish_reason(request))).collect();
    let mut document = document(request, choices);
    answer::put_usage(&mut document, answer::usage(request, COMPLETION_NAMES));
    Ok(document)
}

/// The event of the last token has the reason for the end.
fn events(request: ModelRequest) -> Events {
    let last = request
        .include_usage
        .then(|| answer::usage(&request, COMPLETION_NAMES))
        .filter(|usage| !usage.is_null());
    let last = last.map(|usage| {
        let mut document = document(&request, Vec::new());
        document["usage"] = usage;
        Event::data(&document)
    });
    let tokens = request.text_tokens();
    let choices = request.choices;
    let token = move |at| {
        let index = at / tokens;
        let step = at % tokens;
        let finish = if step + 1 == tokens { finish_reason(&request) } else { None };
        let mut document =
            document(&request, vec![choice(index, &answer::token(&request.model, step), finish)]);
        if request.include_usage {
            document["usage"] = Value::Null;
        }
        Event::data(&document).token()
    };
    let all = (0..tokens * choices).map(token);
    Box::new(all.chain(last).chain([Event::done()]))
}

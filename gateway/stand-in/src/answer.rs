//! Makes the content of the mock provider's answers: the text, the usage, and the reason why the answer ends.

use serde_json::{Value, json};

use super::orders::UsageOrder;
use super::request::ModelRequest;

/// A fixed time, so that answers never differ: 2026-01-01T00:00:00Z in seconds since 1970.
pub const CREATED: u64 = 1_767_225_600;

/// The text of token number `at`. The first token is the name of the model, so that one token shows who answered.
pub fn token(model: &str, at: u64) -> String {
    match at {
        0 => model.to_owned(),
        1 => " counts".to_owned(),
        2 => " tokens:".to_owned(),
        // The number of tokens so far, this one included.
        _ => format!(" {}", at + 1),
    }
}

/// The whole text of one answer.
pub fn text(request: &ModelRequest) -> String {
    (0..request.text_tokens()).map(|at| token(&request.model, at)).collect()
}

/// Whether the answer ends because it has reached the limit of the request.
pub fn is_cut_short(request: &ModelRequest) -> bool {
    request.max_tokens.is_some_and(|most| request.completion_tokens() >= most)
}

/// The field names of the usage in one interface.
#[derive(Clone, Copy, Debug)]
pub struct UsageNames {
    prompt: &'static str,
    prompt_details: &'static str,
    completion: &'static str,
    completion_details: &'static str,
}

/// For chat and text completions.
pub const COMPLETION_NAMES: UsageNames = UsageNames {
    prompt: "prompt_tokens",
    prompt_details: "prompt_tokens_details",
    completion: "completion_tokens",
    completion_details: "completion_tokens_details",
};

/// For responses.
pub const RESPONSE_NAMES: UsageNames = UsageNames {
    prompt: "input_tokens",
    prompt_details: "input_tokens_details",
    completion: "output_tokens",
    completion_details: "output_tokens_details",
};

/// The usage of the request; `null` if the orders leave it out.
pub fn usage(request: &ModelRequest, names: UsageNames) -> Value {
    let orders = &request.orders;
    let completion = request.completion_tokens() * request.choices;
    let written = orders.cache_write_tokens;
    let mut usage = json!({
        names.prompt: request.prompt_tokens,
        names.completion: completion,
        names.prompt_details: {"cached_tokens": orders.cached_tokens, "cache_write_tokens": written},
        names.completion_details: {"reasoning_tokens": request.reasoning_tokens() * request.choices},
    });
    if orders.cache_write_hour_tokens > 0 {
        let long = orders.cache_write_hour_tokens;
        usage[names.prompt_details]["cache_write_tokens_details"] =
            json!({"ttl_30m_tokens": written.saturating_sub(long), "ttl_12h_tokens": long});
    }
    for (details, audio) in [
        (names.prompt_details, orders.audio_input_tokens),
        (names.completion_details, orders.audio_output_tokens),
    ] {
        if audio > 0 {
            usage[details]["audio_tokens"] = audio.into();
        }
    }
    match orders.usage {
        UsageOrder::Full => usage["total_tokens"] = (request.prompt_tokens + completion).into(),
        UsageOrder::NoTotal => {}
        UsageOrder::NoCompletion => {
            usage["total_tokens"] = request.prompt_tokens.into();
            usage[names.completion] = 0.into();
        }
        UsageOrder::Apart => {
            usage["total_tokens"] = (request.prompt_tokens + completion).into();
            usage[names.completion] = (request.text_tokens() * request.choices).into();
        }
        UsageOrder::None => usage = Value::Null,
    }
    usage
}

/// Adds the usage to an answer, unless it is `null`.
pub fn put_usage(document: &mut Value, usage: Value) {
    if !usage.is_null() {
        document["usage"] = usage;
    }
}

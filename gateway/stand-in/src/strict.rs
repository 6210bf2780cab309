//! The mock provider's strict mode, in which it refuses requests that real providers refuse. The checks cover the
//! mistakes that a gateway could make when it changes a request.

use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use serde_json::Value;

use super::error::{Provider, ProviderError};
use super::request::ModelRequest;

/// The smallest `max_output_tokens` of OpenAI.
const OUTPUT_TOKENS_MIN: u64 = 16;
/// The smallest `thinking.budget_tokens` of Anthropic.
const THINKING_TOKENS_MIN: u64 = 1_024;

pub fn check(provider: Provider, headers: &HeaderMap, request: &ModelRequest) -> Result<(), ProviderError> {
    let field = |name: &str| request.fields.get(name).filter(|value| !value.is_null());
    let content_type = headers.get(CONTENT_TYPE).map_or(&[][..], |content_type| content_type.as_bytes());
    let is_supported_type =
        content_type.starts_with(b"application/json") || content_type.starts_with(b"multipart/form-data");
    // Each rule is (whether the request breaks it, the field or header, the rest of the error message).
    let openai_rules = [
        (field("stream_options").is_some() && !request.stream, "stream_options", "needs stream"),
        (
            field("tool_choice").is_some() && field("messages").is_some() && field("tools").is_none(),
            "tool_choice",
            "needs tools",
        ),
        (
            field("parallel_tool_calls").is_some() && field("messages").is_some() && field("tools").is_none(),
            "parallel_tool_calls",
            "needs tools",
        ),
        (
            field("max_output_tokens").and_then(Value::as_u64).is_some_and(|most| most < OUTPUT_TOKENS_MIN),
            "max_output_tokens",
            "must be at least 16",
        ),
    ];
    let thinking = field("thinking").and_then(|thinking| thinking["budget_tokens"].as_u64());
    let anthropic_rules = [
        (!headers.contains_key("anthropic-version"), "anthropic-version", "is a required header"),
        (
            thinking.is_some_and(|most| {
                !(THINKING_TOKENS_MIN..request.max_tokens.unwrap_or(u64::MAX)).contains(&most)
            }),
            "thinking.budget_tokens",
            "must be at least 1024, and less than max_tokens",
        ),
    ];
    let provider_rules = if provider == Provider::OpenAi { &openai_rules[..] } else { &anthropic_rules[..] };
    match [(!is_supported_type, "content-type", "must be application/json")]
        .iter()
        .chain(provider_rules)
        .find(|(is_broken, ..)| *is_broken)
    {
        Some((_, name, rule)) => Err(ProviderError::invalid(name, format!("{name} {rule}"))),
        None => Ok(()),
    }
}

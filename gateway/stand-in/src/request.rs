//! Parses and validates a request to the mock provider, with its orders.

use std::time::Duration;

use axum::http::StatusCode;
use serde_json::{Map, Value};

use super::error::{Provider, ProviderError};
use super::limits::{CHOICES_MAX, TOKENS_DEFAULT, TOKENS_MAX};
use super::number::whole_of;
use super::orders::Orders;
use super::routes::Endpoint;

/// The fields that limit the length of an answer. They depend on the path and the age of the interface.
const LENGTHS: [&str; 3] = ["max_completion_tokens", "max_tokens", "max_output_tokens"];
/// Bytes of text that count as one token.
const BYTES_PER_TOKEN: u64 = 4;

/// A valid request.
#[derive(Clone, Debug)]
pub struct ModelRequest {
    /// All fields of the body.
    pub fields: Map<String, Value>,
    /// The requested model.
    pub model: String,
    /// The name of the model in the answer.
    pub answered_model: String,
    /// The limit on the answer's tokens, if there is one.
    pub max_tokens: Option<u64>,
    /// Whether the client wants a stream.
    pub stream: bool,
    /// Whether a stream ends with the usage.
    pub include_usage: bool,
    /// The number of requested answers.
    pub choices: u64,
    /// Tokens of everything that is sent to the model.
    pub prompt_tokens: u64,
    /// Pace and faults.
    pub orders: Orders,
    /// The number in the ids of the answer. Unless it is ordered, it is a hash of the body.
    pub mark: u64,
}

impl ModelRequest {
    /// Reads the body. `default_orders` are the server's default orders, to which the orders of the request are added.
    pub fn read(
        body: &[u8],
        endpoint: &Endpoint,
        default_orders: &Orders,
    ) -> Result<ModelRequest, ProviderError> {
        let prompt = endpoint.prompt;
        let fields: Map<String, Value> = serde_json::from_slice(body).map_err(|e| {
            ProviderError::new(StatusCode::BAD_REQUEST, format!("the body is not a JSON object: {e}"))
        })?;

        // A stored prompt of the Responses API has an input and may name the model.
        let is_stored = fields.get("prompt").is_some_and(Value::is_object);
        let model = match fields.get("model") {
            Some(Value::String(model)) if !model.is_empty() => model.clone(),
            None if is_stored => "stored".to_owned(),
            _ => return Err(ProviderError::invalid("model", "you must provide a model parameter")),
        };
        let input = fields.get(prompt).filter(|input| !input.is_null());
        let input = input.or(fields.get("prompt").filter(|_| is_stored));
        let input = input.ok_or_else(|| ProviderError::invalid(prompt, format!("{prompt} is missing")))?;
        let is_anthropic = endpoint.provider == Provider::Anthropic;
        if prompt == "messages"
            && !input.as_array().is_some_and(|messages| messages.iter().all(Value::is_object))
        {
            return Err(ProviderError::invalid(prompt, format!("{prompt} must be a list of objects")));
        }

        // Read what decides the size of the answer.
        let orders = default_orders.clone().with(fields.get("metadata"))?;
        let max_tokens = match LENGTHS.iter().find(|name| fields.get(**name).is_some_and(|v| !v.is_null())) {
            // Anthropic accepts a limit of 0, and then only fills its cache.
            Some(name) => Some(read_at_least(if is_anthropic { 0 } else { 1 }, &fields, name)?),
            None if endpoint.needs_length => {
                return Err(ProviderError::invalid("max_tokens", "max_tokens is missing"));
            }
            None => None,
        };
        // Anthropic has no such field.
        let choices = match fields.get("n") {
            _ if is_anthropic => 1,
            None | Some(Value::Null) => 1,
            Some(_) => read_at_least(1, &fields, "n")?.min(CHOICES_MAX),
        };

        let include_usage = fields.get("stream_options").and_then(|options| options.get("include_usage"));
        let system_prompts = ["instructions", "system"].into_iter().filter_map(|name| fields.get(name));
        let counted_tokens = tokens_of(input) + system_prompts.map(tokens_of).sum::<u64>();
        Ok(ModelRequest {
            answered_model: crate::snapshots::name_in_answer(&model),
            model,
            max_tokens,
            stream: fields.get("stream") == Some(&Value::Bool(true))
                || fields.get("stream_format").is_some_and(|format| format == "sse"),
            include_usage: include_usage == Some(&Value::Bool(true)),
            choices,
            prompt_tokens: orders.prompt_tokens.unwrap_or(counted_tokens.max(1)),
            mark: orders.id.unwrap_or_else(|| xxhash_rust::xxh3::xxh3_64(body)),
            orders,
            fields,
        })
    }

    /// Adds orders that replace those of the request.
    pub fn add_orders(&mut self, orders: &Value) -> Result<(), ProviderError> {
        self.orders = std::mem::take(&mut self.orders).with(Some(orders))?;
        self.prompt_tokens = self.orders.prompt_tokens.unwrap_or(self.prompt_tokens);
        self.mark = self.orders.id.unwrap_or(self.mark);
        Ok(())
    }

    /// Tokens of each answer, reasoning included.
    pub fn completion_tokens(&self) -> u64 {
        let asked = self.orders.tokens.or(self.max_tokens.into_iter().chain(self.orders.stop_after).min());
        let room = self
            .orders
            .context_tokens
            .map_or(TOKENS_MAX, |context| context.saturating_sub(self.prompt_tokens));
        asked.unwrap_or(TOKENS_DEFAULT).min(TOKENS_MAX).min(room)
    }

    /// Tokens of the reasoning, which is not shown.
    pub fn reasoning_tokens(&self) -> u64 {
        self.orders.reasoning_tokens.min(self.completion_tokens())
    }

    /// Tokens of the shown text.
    pub fn text_tokens(&self) -> u64 {
        self.completion_tokens() - self.reasoning_tokens()
    }

    /// How long the text of one answer takes at the ordered pace.
    pub fn duration(&self) -> Duration {
        self.orders.pause * u32::try_from(self.text_tokens()).unwrap_or(u32::MAX)
    }
}

fn read_at_least(least: u64, fields: &Map<String, Value>, name: &str) -> Result<u64, ProviderError> {
    let number = fields.get(name).and_then(whole_of).filter(|number| *number >= least);
    let wrong = || format!("{name} must be a whole number of at least {least}");
    number.ok_or_else(|| ProviderError::invalid(name, wrong()))
}

/// Counts a quarter of the bytes of all text, at any depth. In a prompt of token numbers, each number counts as one.
fn tokens_of(value: &Value) -> u64 {
    match value {
        Value::String(text) => (text.len() as u64).div_ceil(BYTES_PER_TOKEN),
        Value::Number(_) => 1,
        Value::Array(values) => values.iter().map(tokens_of).sum(),
        Value::Object(fields) => fields.values().map(tokens_of).sum(),
        Value::Null | Value::Bool(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{chat, messages};

    fn read(body: &str) -> Result<ModelRequest, ProviderError> {
        ModelRequest::read(body.as_bytes(), &chat::ENDPOINT, &Orders::default())
    }

    #[test]
    fn lengths_and_prompts_are_counted() {
        let request = read(r#"{"model":"m","messages":[{"role":"user","content":"12345678"}]}"#).unwrap();
        assert_eq!(
            (request.completion_tokens(), request.prompt_tokens, request.choices),
            (TOKENS_DEFAULT, 3, 1)
        );
        let request =
            read(r#"{"model":"m","messages":[{"content":[1,2]}],"max_completion_tokens":7,"max_tokens":9}"#)
                .unwrap();
        assert_eq!((request.completion_tokens(), request.prompt_tokens), (7, 2));
        let request =
            read(r#"{"model":"m","messages":[],"max_tokens":7,"metadata":{"stand_in_tokens":"99"}}"#);
        assert_eq!(request.unwrap().completion_tokens(), 99, "an order overrides the request");
        let request = read(r#"{"model":"m","messages":[],"max_tokens":7.0,"n":2.0}"#).unwrap();
        assert_eq!((request.completion_tokens(), request.choices), (7, 2));
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (body, param) in [
            ("[]", None),
            (r#"{"messages":[]}"#, Some("model")),
            (r#"{"model":"m"}"#, Some("messages")),
            (r#"{"model":"m","messages":false}"#, Some("messages")),
            (r#"{"model":"m","messages":[],"max_tokens":0}"#, Some("max_tokens")),
            (r#"{"model":"m","messages":[],"max_tokens":7.5}"#, Some("max_tokens")),
            (r#"{"model":"m","messages":[],"n":"two"}"#, Some("n")),
        ] {
            assert_eq!(read(body).unwrap_err().param.as_deref(), param, "{body}");
        }
    }
    #[test]
    fn anthropic_asks_for_more() {
        let read = |body: &str| ModelRequest::read(body.as_bytes(), &messages::ENDPOINT, &Orders::default());
        let system = r#""system":[{"type":"text","text":"12345678"}]"#;
        let request = read(&format!(r#"{{"model":"m","max_tokens":0,"messages":[],{system}}}"#)).unwrap();
        assert_eq!((request.completion_tokens(), request.prompt_tokens), (0, 3));
        for n in ["2", "0", "\"two\""] {
            let request = read(&format!(r#"{{"model":"m","max_tokens":1,"messages":[],"n":{n}}}"#));
            assert_eq!(request.unwrap().choices, 1, "it does not know n: {n}");
        }
        for (body, param) in [
            (r#"{"model":"m","messages":[]}"#, "max_tokens"),
            (r#"{"model":"m","max_tokens":1,"messages":"a"}"#, "messages"),
            (r#"{"model":"m","max_tokens":1,"messages":["a"]}"#, "messages"),
        ] {
            assert_eq!(read(body).unwrap_err().param.as_deref(), Some(param), "{body}");
        }
    }
}

//! Parses the orders in a request's `metadata`. They set the speed, the length, the usage and faults. The crate's
//! documentation lists all orders.

use std::time::Duration;

use axum::http::StatusCode;
use serde_json::{Map, Value};

use super::error::ProviderError;
use super::number::whole_of;

const PREFIX: &str = "stand_in_";

/// How the answer reports the usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UsageOrder {
    /// As providers report it.
    #[default]
    Full,
    /// Without the total.
    NoTotal,
    /// With a completion of 0.
    NoCompletion,
    /// With a completion that does not include the reasoning. Only the total includes it.
    Apart,
    /// Not at all.
    None,
}

/// How to answer a request. The default is a fast provider without faults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    /// Pause before the first byte.
    pub delay: Duration,
    /// Pause between the head and the body of a batch's results.
    pub results_delay: Duration,
    /// Pause between two tokens.
    pub pause: Duration,
    /// Length of the answer in tokens. Overrides the request.
    pub tokens: Option<u64>,
    /// The answer ends by itself after so many tokens.
    pub stop_after: Option<u64>,
    /// Refuse what real providers refuse.
    pub is_strict: bool,
    /// The model's context: the most tokens of the prompt and the answer together.
    pub context_tokens: Option<u64>,
    /// Fail with this status.
    pub status: Option<StatusCode>,
    /// Close the connection after so many events.
    pub cut_after: Option<u64>,
    /// Send nothing more after so many events.
    pub stall_after: Option<u64>,
    /// End a stream with an error after so many events.
    pub error_after: Option<u64>,
    /// How to report the usage.
    pub usage: UsageOrder,
    /// Prompt tokens to report, instead of a count.
    pub prompt_tokens: Option<u64>,
    /// Tokens of the prompt that were cached.
    pub cached_tokens: u64,
    /// Tokens of the prompt that were written to the cache.
    pub cache_write_tokens: u64,
    /// How many of the cache write tokens have the longer cache lifetime.
    pub cache_write_hour_tokens: u64,
    /// Tokens of the prompt that are sound.
    pub audio_input_tokens: u64,
    /// Tokens of the answer that are sound.
    pub audio_output_tokens: u64,
    /// Tokens of the answer that are spent on reasoning.
    pub reasoning_tokens: u64,
    /// The field in which the events of a chat show the reasoning.
    pub reasoning_field: Option<String>,
    /// The number in the answer's id.
    pub id: Option<u64>,
    /// The service tier to report.
    pub service_tier: Option<String>,
    /// Fields that the provider does not know. It refuses requests with one of them.
    pub refuses: Vec<String>,
}

impl Orders {
    /// Adds the orders of a request's `metadata`, which may have other fields too.
    pub fn with(mut self, metadata: Option<&Value>) -> Result<Orders, ProviderError> {
        let none = Map::new();
        let metadata = metadata.and_then(Value::as_object).unwrap_or(&none);
        for (name, value) in metadata {
            if let Some(order) = name.strip_prefix(PREFIX) {
                self.take(order, value).map_err(|problem| {
                    ProviderError::invalid("metadata", format!("metadata.{name} is {value}: {problem}"))
                })?;
            }
        }
        Ok(self)
    }

    fn take(&mut self, order: &str, value: &Value) -> Result<(), &'static str> {
        match order {
            "delay_ms" => self.delay = Duration::from_millis(number(value)?),
            "results_delay_ms" => self.results_delay = Duration::from_millis(number(value)?),
            "tokens_per_s" => self.pause = pause(number(value)?)?,
            "tokens" => self.tokens = Some(number(value)?),
            "stop_after" => self.stop_after = Some(number(value)?),
            "strict" => self.is_strict = number(value)? > 0,
            "context_tokens" => self.context_tokens = Some(number(value)?),
            "status" => self.status = Some(status(number(value)?)?),
            "cut_after" => self.cut_after = Some(number(value)?),
            "stall_after" => self.stall_after = Some(number(value)?),
            "error_after" => self.error_after = Some(number(value)?),
            "usage" => self.usage = usage(value)?,
            "prompt_tokens" => self.prompt_tokens = Some(number(value)?),
            "cached_tokens" => self.cached_tokens = number(value)?,
            "cache_write_tokens" => self.cache_write_tokens = number(value)?,
            "cache_write_hour_tokens" => self.cache_write_hour_tokens = number(value)?,
            "audio_input_tokens" => self.audio_input_tokens = number(value)?,
            "audio_output_tokens" => self.audio_output_tokens = number(value)?,
            "reasoning_tokens" => self.reasoning_tokens = number(value)?,
            "reasoning_field" => {
                self.reasoning_field = Some(value.as_str().ok_or("must be the name of a field")?.to_owned());
            }
            "id" => self.id = Some(number(value)?),
            "service_tier" => self.service_tier = Some(value.as_str().ok_or("must be a word")?.to_owned()),
            "refuses" => {
                let names = value.as_str().ok_or("must be names of fields with commas")?;
                self.refuses = names.split(',').map(str::to_owned).collect();
            }
            _ => return Err("there is no such order; check its name"),
        }
        Ok(())
    }
}

/// The official clients send only text; other callers may send numbers.
fn number(value: &Value) -> Result<u64, &'static str> {
    let number = match value {
        Value::String(text) => text.parse().ok(),
        other => whole_of(other),
    };
    number.filter(|number| *number <= u32::MAX.into()).ok_or("must be a whole number below 2^32")
}

fn pause(tokens_per_s: u64) -> Result<Duration, &'static str> {
    let pause_ns = 1_000_000_000_u64.checked_div(tokens_per_s);
    pause_ns.map(Duration::from_nanos).ok_or("must be at least 1")
}

fn status(code: u64) -> Result<StatusCode, &'static str> {
    let status = u16::try_from(code).ok().and_then(|code| StatusCode::from_u16(code).ok());
    let failed = status.filter(|status| status.is_client_error() || status.is_server_error());
    failed.ok_or("must be a status from 400 to 599")
}

fn usage(value: &Value) -> Result<UsageOrder, &'static str> {
    match value.as_str() {
        Some("none") => Ok(UsageOrder::None),
        Some("no_total") => Ok(UsageOrder::NoTotal),
        Some("no_completion") => Ok(UsageOrder::NoCompletion),
        Some("apart") => Ok(UsageOrder::Apart),
        _ => Err("must be none, no_total, no_completion or apart"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn orders_are_numbers_or_text_among_other_metadata() {
        let metadata = json!({"team": "blue", "stand_in_delay_ms": "20", "stand_in_tokens_per_s": 50,
            "stand_in_status": 503, "stand_in_usage": "none"});
        let orders = Orders::default().with(Some(&metadata)).unwrap();
        assert_eq!((orders.delay, orders.pause), (Duration::from_millis(20), Duration::from_millis(20)));
        assert_eq!((orders.status, orders.usage), (Some(StatusCode::SERVICE_UNAVAILABLE), UsageOrder::None));
        // The server's default orders apply unless the request overrides them.
        let metadata = json!({"stand_in_delay_ms": 0, "stand_in_refuses": "stream_options,n"});
        let both = orders.with(Some(&metadata)).unwrap();
        assert_eq!((both.delay, both.status), (Duration::ZERO, Some(StatusCode::SERVICE_UNAVAILABLE)));
        assert_eq!(both.refuses, ["stream_options", "n"]);
        assert_eq!(Orders::default().with(None).unwrap(), Orders::default());
    }

    #[test]
    fn what_is_not_understood_is_refused_by_name() {
        for (name, value) in [
            ("stand_in_cut", json!(1)),
            ("stand_in_status", json!(200)),
            ("stand_in_status", json!(70_000)),
            ("stand_in_tokens_per_s", json!(0)),
            ("stand_in_tokens", json!(-1)),
            ("stand_in_tokens", json!("many")),
            ("stand_in_usage", json!("some")),
            ("stand_in_reasoning_field", json!(1)),
            ("stand_in_service_tier", json!(1)),
            ("stand_in_refuses", json!(["n"])),
        ] {
            let problem = Orders::default().with(Some(&json!({name: value}))).unwrap_err();
            assert!(problem.message.contains(name), "{problem:?}");
        }
    }
}

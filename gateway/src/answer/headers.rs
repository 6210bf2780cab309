//! Headers that say what is left of a caller's quotas, in the formats of several ecosystems.

use std::fmt::Write;

use axum::http::header::{HeaderMap, HeaderName, HeaderValue};
use holdfast_proto::figures::main_line;
use holdfast_proto::json::instant;
use holdfast_proto::v1::Unit;

use super::Style;
use super::quota::{Line, Standing};

/// A provider's headers for a unit: the limit, what is left of it, and when it resets.
type Names = [(Unit, [&'static str; 3]); 2];

const OPEN_AI: Names = [
    (
        Unit::Requests,
        ["x-ratelimit-limit-requests", "x-ratelimit-remaining-requests", "x-ratelimit-reset-requests"],
    ),
    (Unit::Tokens, ["x-ratelimit-limit-tokens", "x-ratelimit-remaining-tokens", "x-ratelimit-reset-tokens"]),
];

const ANTHROPIC: Names = [
    (
        Unit::Requests,
        [
            "anthropic-ratelimit-requests-limit",
            "anthropic-ratelimit-requests-remaining",
            "anthropic-ratelimit-requests-reset",
        ],
    ),
    (
        Unit::Tokens,
        [
            "anthropic-ratelimit-tokens-limit",
            "anthropic-ratelimit-tokens-remaining",
            "anthropic-ratelimit-tokens-reset",
        ],
    ),
];

/// Writes all headers that have a value.
pub(super) fn write(standing: &Standing, style: Style, headers: &mut HeaderMap) {
    let mut set = |name: &'static str, value: String| {
        // Never fails: limit ids and numbers are valid in a header.
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(HeaderName::from_static(name), value);
        }
    };
    if let Some(tier) = standing.tier {
        set("x-quota-tier", tier.as_str().to_owned());
    }
    if let Some(granted) = standing.granted {
        set("x-quota-granted-tokens", granted.to_string());
    }
    if let Some(main) = main_line(standing.lines.iter().map(|line| &line.quota)) {
        set("x-quota-used", main.used.saturating_add(main.held).to_string());
        set("x-quota-limit", main.limit.unwrap_or(u64::MAX).to_string());
        if let Some(reset_at_ms) = main.reset_at_ms {
            set("x-quota-reset", instant(reset_at_ms));
        }
    }
    let is_anthropic = style == Style::Anthropic;
    let names = if is_anthropic { ANTHROPIC } else { OPEN_AI };
    for (unit, [limit, remaining, reset]) in names {
        let Some(line) = standing.tightest(unit) else { continue };
        set(limit, line.limit.unwrap_or(u64::MAX).to_string());
        set(remaining, line.remaining.unwrap_or(u64::MAX).to_string());
        // An instant in whole seconds, or the seconds until then.
        let reset_at_ms = standing.reset_at_ms(line).div_ceil(1_000).saturating_mul(1_000);
        set(reset, if is_anthropic { instant(reset_at_ms) } else { format!("{}s", standing.reset_s(line)) });
    }
    let (policy, state) = draft(standing);
    if !policy.is_empty() {
        set("ratelimit-policy", policy);
        set("ratelimit", state);
    }
}

/// The two fields of the IETF draft. Its newest revision renamed `r` and `t` to `a` and `w`; both names are sent.
fn draft(standing: &Standing) -> (String, String) {
    let (mut policy, mut state) = (String::new(), String::new());
    for Line { quota: line, amount, window_s } in &standing.lines {
        let (Some(amount), Some(remaining)) = (*amount, line.remaining) else { continue };
        let comma = if policy.is_empty() { "" } else { ", " };
        let name = &line.limit_id;
        let (amount, remaining) = (in_draft(amount), in_draft(remaining));
        // Writing to a string cannot fail.
        let _ = write!(policy, "{comma}\"{name}\";q={amount}");
        if let Some(seconds) = window_s {
            let _ = write!(policy, ";w={}", in_draft(*seconds));
        }
        let _ = write!(policy, ";qu=\"{}\"", unit_in_draft(line.unit()));
        let reset = standing.reset_s(line);
        // A window is never empty, also if the limit is full.
        let window = reset.max(1);
        let _ = write!(state, "{comma}\"{name}\";r={remaining};t={reset};a={remaining};w={window}");
    }
    (policy, state)
}

/// The draft defines unit names for requests and concurrent requests. Other units keep their names from the plan.
fn unit_in_draft(unit: Unit) -> &'static str {
    match unit {
        Unit::Tokens => "tokens",
        Unit::Micros => "micros",
        Unit::Slots => "concurrent-requests",
        Unit::Requests | Unit::Unspecified => "requests",
    }
}

/// Integers in structured fields have at most 15 digits.
fn in_draft(amount: u64) -> u64 {
    amount.min(999_999_999_999_999)
}

//! Adapts error responses to coding agents such as Claude Code and Codex. Each agent reacts to a refusal in its own
//! way, and its users cannot change the requests that it sends.
//!
//! The refusal of a total is *held* if only the reservations of other running requests are in the way, so that a short
//! wait may help.

use axum::http::header::{HeaderMap, HeaderValue, USER_AGENT};
use axum::response::{IntoResponse, Response};
use holdfast_proto::ledger::plan::pattern_matches;
use serde_json::Value;

use super::{ErrorAnswer, Style};
use crate::limits::AGENT_HELD_PAUSE_MS;

/// An agent that the gateway knows by its `User-Agent`. Any caller can claim to be one, so this must never decide what it pays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agent {
    ClaudeCode,
    Codex,
}

impl Agent {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Option<Agent> {
        Agent::from_name(headers.get(USER_AGENT)?.as_bytes())
    }

    fn from_name(name: &[u8]) -> Option<Agent> {
        let begins = |start: &str| {
            name.get(..start.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(start.as_bytes()))
        };
        let known = [("claude-cli/", Agent::ClaudeCode), ("codex", Agent::Codex)];
        known.into_iter().find(|(start, _)| begins(start)).map(|(_, agent)| agent)
    }

    /// Writes an error so that the caller waits if waiting helps, and otherwise shows the reason to its user. `name` is
    /// the caller's `User-Agent`. `status_402_for` lists the names of callers that repeat every 429.
    pub(crate) fn respond(
        name: &str,
        status_402_for: &[String],
        error: &ErrorAnswer,
        style: Style,
    ) -> Response {
        let agent = Agent::from_name(name.as_bytes());
        let retries_every_429 = status_402_for.iter().any(|pattern| pattern_matches(pattern, name));
        if error.is_of_total() && error.is_held() && (retries_every_429 || agent.is_some()) {
            // The agent's own sub-agents may hold the rest of the budget. If the agent were told to wait until the end
            // of the month, it would give up.
            return error.as_rate(AGENT_HELD_PAUSE_MS).respond(style);
        }
        if agent != Some(Agent::Codex) || !error.is_of_total() {
            if !retries_every_429 {
                return error.respond(style);
            }
            let Some(error) = error.to_payment_required() else {
                return error.respond(style);
            };
            let mut response = error.respond(style);
            // The agent opencode retries five times if an error's text contains digits such as 500. It takes its pause
            // from this header, so 0 lets it show the error quickly.
            response.headers_mut().insert("retry-after-ms", 0.into());
            return response;
        }
        // Codex does not show the message of a 429. But for the error type `usage_limit_reached`, it shows the text of
        // the header `x-codex-promo-message`.
        let (mut headers, body) = error.to_headers_and_body(style);
        let mut body: Value = serde_json::from_str(&body).unwrap_or_default();
        body["error"]["type"] = "usage_limit_reached".into();
        let visible = |char: char| if char == ' ' || char.is_ascii_graphic() { char } else { '?' };
        if let Ok(text) = HeaderValue::try_from(error.detail().chars().map(visible).collect::<String>()) {
            headers.insert("x-codex-promo-message", text);
        }
        (error.status(), headers, body.to_string()).into_response()
    }
}

//! One request of the demo: a chat completion, sent to the gateway over HTTP.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response, StatusCode};
use serde_json::{Value, json};

use super::log::{DemoOutcome, FinishedRequest};
use super::scenario::Caller;
use crate::http::Connection;
use crate::show::format_duration;

/// Tokens of each answer that are text. The stand-in reports all others as reasoning tokens.
const TEXT_TOKENS: u64 = 20;
/// For a longer wait than this, the time of the reset is shown instead.
const PAUSE_MS_MAX: u64 = 60_000;

/// Sends one request and returns its outcome.
pub async fn send_one(gateway: &mut Connection, caller: &Caller, user: String) -> FinishedRequest {
    let (ended, note) =
        match chat(gateway, &[("x-tenant", &caller.tenant), ("x-user", &user)], caller.tokens).await {
            Ok(answer) => read(&answer),
            Err(problem) => (DemoOutcome::Failed("no answer".to_owned()), problem),
        };
    FinishedRequest { tenant: caller.tenant.clone(), user, ended, note }
}

/// Asks for an answer of so many tokens.
pub async fn chat(
    gateway: &mut Connection,
    headers: &[(&str, &str)],
    tokens: u64,
) -> Result<Response<Value>, String> {
    let body = json!({
        "model": super::MODEL,
        "messages": [{"role": "user", "content": "Summarise what happened today."}],
        "max_completion_tokens": tokens,
        "metadata": {"stand_in_reasoning_tokens": tokens.saturating_sub(TEXT_TOKENS).to_string()},
    });
    send_chat(gateway, headers, &body).await
}

/// Sends a chat completion with this body.
pub async fn send_chat(
    gateway: &mut Connection,
    headers: &[(&str, &str)],
    body: &Value,
) -> Result<Response<Value>, String> {
    let request = Request::post("/v1/chat/completions").header("content-type", "application/json");
    let request = headers
        .iter()
        .fold(request, |request, (name, value)| request.header(*name, *value))
        .body(Full::new(Bytes::from(body.to_string())))
        .map_err(|e| e.to_string())?;
    let (head, body) = gateway.send(request).await.map_err(|e| e.to_string())?.into_parts();
    let body = body.collect().await.map_err(|e| e.to_string())?.to_bytes();
    let document: Value = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
    Ok(Response::from_parts(head, document))
}

/// The outcome, and the note to show beside it.
fn read(answer: &Response<Value>) -> (DemoOutcome, String) {
    let header = |name: &str| answer.headers().get(name).and_then(|value| value.to_str().ok());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let document = answer.body();
    let error = &answer.body()["error"];
    match answer.status() {
        StatusCode::OK => {
            let model = text(&document["model"]);
            let note = if model == super::MODEL { String::new() } else { format!("answered by {model}") };
            (DemoOutcome::Admitted(header("x-quota-tier").unwrap_or("no tier").to_owned()), note)
        }
        StatusCode::TOO_MANY_REQUESTS => {
            let [limit, level, unit, reason] =
                ["limit", "level", "unit", "reason"].map(|name| text(&error[name]));
            let wait_ms = header("retry-after-ms").and_then(|ms| ms.parse().ok());
            let note = match (wait_ms, error["resetAt"].as_str()) {
                (Some(ms), Some(reset)) if ms > PAUSE_MS_MAX => format!("resets {reset}"),
                (Some(ms), _) => format!("again in {}", format_duration(ms)),
                (None, _) => String::new(),
            };
            (DemoOutcome::Refused { limit: format!("{limit} ({level}, {unit})"), reason }, note)
        }
        status => (DemoOutcome::Failed(status.to_string()), text(&error["message"])),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn answer(status: u16, headers: &[(&str, &str)], body: Value) -> (DemoOutcome, String) {
        let builder = Response::builder().status(status);
        let builder = headers.iter().fold(builder, |builder, (name, value)| builder.header(*name, *value));
        read(&builder.body(body).unwrap())
    }

    #[test]
    fn answers_are_told_in_a_line() {
        let heavy = answer(200, &[("x-quota-tier", "DEGRADED_HEAVY")], json!({"model": "small"}));
        assert_eq!(heavy, (DemoOutcome::Admitted("DEGRADED_HEAVY".into()), "answered by small".into()));
        let facts = json!({"limit": "month", "level": "tenant", "unit": "tokens", "reason": "spent",
            "resetAt": "2026-12-31T16:00:00Z"});
        let refused = DemoOutcome::Refused { limit: "month (tenant, tokens)".into(), reason: "spent".into() };
        let soon = answer(429, &[("retry-after-ms", "200")], json!({"error": facts}));
        assert_eq!(soon, (refused.clone(), "again in 200 ms".into()));
        let late = answer(429, &[("retry-after-ms", "90000")], json!({"error": facts}));
        assert_eq!(late, (refused, "resets 2026-12-31T16:00:00Z".into()));
        let down = answer(503, &[], json!({"error": {"message": "out of reach"}}));
        assert_eq!(down, (DemoOutcome::Failed("503 Service Unavailable".into()), "out of reach".into()));
    }
}

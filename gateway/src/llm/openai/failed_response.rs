//! Writes an error into a stream that has had only keep-alives, so that it is too late for a status and headers.
//!
//! OpenAI's SDKs raise the error event. Codex ignores that event, and reads `response.failed`. So a stream of the Responses
//! API gets both. The error event comes first, since the SDKs' stream helpers expect `response.created` before any other.

use serde_json::{Value, json};

use super::error_event;
use crate::llm::{Form, Prospect};

/// Codex knows this code of a provider, and treats the conversation as full.
const CONTEXT_EXCEEDED: &str = "context_length_exceeded";

/// All events of such a stream. `body` is the body that the error would have had as a response.
pub(super) fn build_only_events(body: Value, form: Form, prospect: Prospect) -> String {
    if form != Form::Responses {
        return error_event(body, form, &Value::Null);
    }
    let failed = json!({
        "type": "response.failed",
        "sequence_number": 1,
        "response": {
            "object": "response",
            "status": "failed",
            "output": [],
            "error": build_codex_error(&body["error"], prospect),
        },
        // The last event of every failed stream has this member.
        "error": body["error"],
    });
    let first = error_event(body, form, &Value::Null);
    format!("{first}event: response.failed\ndata: {failed}\n\n")
}

/// Codex retries after every code that it does not know, and reads a wait only from the message of `rate_limit_exceeded`.
/// It stops at `insufficient_quota`, but hides the message. At `invalid_prompt`, it stops and shows the message.
fn build_codex_error(error: &Value, prospect: Prospect) -> Value {
    let message = error["message"].as_str().unwrap_or("the request has failed");
    match prospect {
        Prospect::Final if error["code"] == CONTEXT_EXCEEDED => {
            json!({"code": CONTEXT_EXCEEDED, "message": message})
        }
        Prospect::Final => json!({"code": "invalid_prompt", "message": message}),
        Prospect::Retry => json!({"code": "server_error", "message": message}),
        Prospect::RetryAfter { wait_ms } => {
            let message = format!("{message}. Please try again in {}s.", wait_ms.div_ceil(1_000));
            json!({"code": "rate_limit_exceeded", "message": message})
        }
    }
}

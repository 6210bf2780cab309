//! Reads what a gateway has replied, as the providers' SDKs would.

use hyper::http::response::Parts;
use serde_json::Value;

use super::providers::find_attempt_id;
use crate::case::requests::Entry;
use crate::history::{Answer, ErrorReply, Reply};

/// The types of the events that end a whole stream. A chat ends with `[DONE]`.
const LAST_EVENTS: [&str; 3] = ["message_stop", "response.completed", "response.incomplete"];

pub fn read_reply(entry: Entry, head: &Parts, text: &str) -> Reply {
    if !head.status.is_success() {
        return Reply::Error(read_error(entry, head, text));
    }
    let attempt = find_attempt_id(text);
    let mut cost = find_header(head, "x-holdfast-cost");
    if find_header(head, "content-type").is_some_and(|kind| kind.starts_with("text/event-stream")) {
        let last_data = text.lines().rev().find_map(|line| line.strip_prefix("data: ")).unwrap_or_default();
        let last_event: Value = serde_json::from_str(last_data).unwrap_or_default();
        if last_data != "[DONE]" && !LAST_EVENTS.iter().any(|name| last_event["type"] == *name) {
            return Reply::BrokeOff { attempt, has_error_event: last_event["error"].is_object() };
        }
        cost = text.lines().find_map(|line| line.strip_prefix(": x-holdfast-cost: "));
    }
    let is_replay = find_header(head, "idempotent-replayed").is_some();
    Reply::Answer(Answer { attempt, micros: cost.and_then(parse_micros), is_replay })
}

fn read_error(entry: Entry, head: &Parts, text: &str) -> ErrorReply {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let error = &document["error"];
    let has_error_object = error["message"].is_string() && error["type"].is_string();
    ErrorReply {
        status: head.status.as_u16(),
        code: find_text(error, "code").unwrap_or_default(),
        message: find_text(error, "message").unwrap_or_default(),
        is_in_dialect: has_error_object && (document["type"] == "error") == (entry == Entry::Messages),
        limit: find_text(error, "limit"),
        reason: find_text(error, "reason"),
        should_retry: find_header(head, "x-should-retry").and_then(|word| word.parse().ok()),
        retry_after_ms: find_header(head, "retry-after-ms").and_then(|ms| ms.parse().ok()),
    }
}

/// Reads an error of the HTTP API.
pub fn read_problem(status: u16, problem: &Value) -> ErrorReply {
    let to_reason = |cause: String| cause.trim_start_matches("REJECTED_").replace('_', " ").to_lowercase();
    ErrorReply {
        status,
        code: find_text(problem, "code").unwrap_or_default(),
        message: find_text(problem, "detail").unwrap_or_default(),
        is_in_dialect: problem["title"].is_string() && problem["status"] == status,
        limit: find_text(problem, "limit"),
        reason: find_text(problem, "cause").map(to_reason),
        should_retry: None,
        retry_after_ms: problem["retry_after_ms"].as_u64(),
    }
}

fn find_header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

fn find_text(object: &Value, name: &str) -> Option<String> {
    object[name].as_str().map(str::to_owned)
}

/// Reads a cost such as `0.053000 USD`.
fn parse_micros(cost: &str) -> Option<u64> {
    cost.strip_suffix(" USD")?.replace('.', "").parse().ok()
}

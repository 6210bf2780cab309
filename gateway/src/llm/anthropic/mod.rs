//! Describes Anthropic's Messages API for the rest of the gateway: its paths, headers, body fields and error format.
//! `llm/spec.rs` explains the fields of these tables.

mod answers;
mod thinking;
pub(crate) mod vertex;

use axum::http::HeaderName;
use holdfast_proto::ledger::Unit;
use holdfast_proto::v1;
use serde_json::{Map, Value, json};

use super::Form;
use super::batches::{BatchApi, BatchRequests};
use super::prompt::has_assistant_message;
use super::spec::PathKind::Objects;
use super::spec::{Api, BuiltInPath, ErrorFacts, FormSpec, QuotaReset};
use super::stored::{IdFields, Reference};

pub(super) static API: Api = Api {
    name: "anthropic",
    owner: "Anthropic's",
    domain: "anthropic.com",
    paths: &[
        BuiltInPath::new("/v1/messages", "chat.generate", Form::Messages),
        BuiltInPath {
            is_unread_post: true,
            ..BuiltInPath::new("/v1/messages/count_tokens", "models", Form::Plain)
        },
        BuiltInPath::with_kind(
            "/v1/messages/batches",
            "batch.run",
            Objects(&BATCHES, "/v1/messages/batches"),
        ),
        BuiltInPath::with_kind(
            "/v1/messages/batches/*",
            "batch.manage",
            Objects(&BATCHES, "/v1/messages/batches"),
        ),
    ],
    chat_path: "/v1/messages",
    path_prefix: Some("/v1/messages/"),
    version_header: Some(("anthropic-version", "2023-06-01")),
    key_header: Some("x-api-key"),
    private_headers: &[
        "anthropic-organization-id",
        "anthropic-priority-",
        "anthropic-ratelimit-",
        "anthropic-workspace-id",
    ],
    request_headers: ("anthropic-", &["beta", "version", "dangerous-direct-browser-access"]),
    references: &[
        Reference::new("Message", &["thread", "previous_message_id"]),
        Reference::new("Container", &["container"]),
        Reference::new("Container", &["container", "id"]),
        Reference::hint(&["diagnostics", "previous_message_id"]),
    ],
    user_fields: &[&["metadata", "user_id"]],
    quota_headers: &QUOTA_HEADERS,
    quota_reset: QuotaReset::Instant,
    budget_headers: &None,
    error,
    error_body: |error| json!({ "type": "error", "error": error }),
    error_event: |body, _, _| build_error_event(&body),
    only_events: |body, _, _| build_error_event(&body),
    // Without this limit, the list is split into pages of 20 models.
    all_models: Some("/v1/models?limit=1000"),
    models_body,
    unlisted_model: || json!({"type": "model", "display_name": "", "created_at": "1970-01-01T00:00:00Z"}),
    stores_responses: false,
    batches: &BATCHES,
    read_event: answers::read_event,
};

static BATCHES: BatchApi = BatchApi {
    api: &API,
    path: "/v1/messages/batches",
    requests: BatchRequests::Inline,
    body_field: "params",
    cursor: "after_id",
};

pub(super) static MESSAGES: FormSpec = FormSpec {
    operation: Some("chat"),
    prompt_fields: &["messages", "system", "tools", "output_config", "output_format"],
    has_earlier_answer: |body| has_assistant_message(body, "messages"),
    continues_stored: |body| body.has_outlined_member("thread", "previous_message_id", |id| id != "null"),
    previous_answer: Some(&["thread", "previous_message_id"]),
    bound_fields: &["max_tokens"],
    needs_bound: true,
    stored_ids: |body| {
        let keeps_message = body.raw("thread").is_some() || body.raw("diagnostics").is_some();
        Some(if keeps_message { &MESSAGE_IDS } else { &CONTAINER_IDS })
    },
    remove_field: |body, field| if field == "thinking" { thinking::remove(body) } else { body.remove(field) },
    after_shortening: thinking::shorten,
    ..FormSpec::new(&API, answers::read_answer)
};

/// The ids of the message and of its container. Those of tool calls stay.
static MESSAGE_IDS: IdFields =
    IdFields { ids: &["id"], others: &["content", "content_block", "incomplete_content"], within: None };

static CONTAINER_IDS: IdFields = IdFields { within: Some("container"), ..MESSAGE_IDS };

static QUOTA_HEADERS: [(v1::Unit, [HeaderName; 3]); 2] = [
    (
        v1::Unit::Requests,
        [
            HeaderName::from_static("anthropic-ratelimit-requests-limit"),
            HeaderName::from_static("anthropic-ratelimit-requests-remaining"),
            HeaderName::from_static("anthropic-ratelimit-requests-reset"),
        ],
    ),
    (
        v1::Unit::Tokens,
        [
            HeaderName::from_static("anthropic-ratelimit-tokens-limit"),
            HeaderName::from_static("anthropic-ratelimit-tokens-remaining"),
            HeaderName::from_static("anthropic-ratelimit-tokens-reset"),
        ],
    ),
];

fn error(&ErrorFacts { status, code, message, unit, .. }: &ErrorFacts<'_>) -> Map<String, Value> {
    let kind = match status.as_u16() {
        401 => "authentication_error",
        402 => "billing_error",
        403 => "permission_error",
        404 => "not_found_error",
        408 | 504 => "timeout_error",
        413 => "request_too_large",
        429 if code == "insufficient_quota" && unit == Some(Unit::Micros) => "billing_error",
        429 => "rate_limit_error",
        // Never `overloaded_error`: Claude Code gives up after three of them.
        500.. => "api_error",
        _ => "invalid_request_error",
    };
    let mut error = Map::new();
    error.insert("type".into(), kind.into());
    error.insert("message".into(), message.into());
    error.insert("code".into(), code.into());
    error
}

fn models_body(models: Vec<Value>) -> Value {
    let id = |model: Option<&Value>| model.map_or(Value::Null, |model| model["id"].clone());
    json!({"first_id": id(models.first()), "last_id": id(models.last()), "has_more": false, "data": models})
}

fn build_error_event(body: &Value) -> String {
    format!("event: error\ndata: {body}\n\n")
}

//! OpenAI's API, as many providers offer it: chats, completions, responses, embeddings, media and batches.

mod answers;
mod failed_response;
mod prompts;

use axum::http::HeaderName;
use holdfast_proto::ledger::Unit;
use holdfast_proto::v1;
use serde_json::{Map, Value, json};

use super::Form;
use super::batches::{BatchApi, BatchRequests};
use super::body::Body;
use super::media::Medium::{Images, Moderation, Rerank, Speech, Transcript};
use super::prompt::has_assistant_message;
use super::spec::PathKind::{Media, Objects};
use super::spec::{Api, BuiltInPath, ErrorFacts, FormSpec, QuotaReset};
use super::stored::{IdFields, Reference, STORED_PROMPTS};
use prompts::Prompts;

pub use answers::ResponseState;
pub(super) use answers::read_answer;

pub(super) static API: Api = Api {
    name: "openai",
    owner: "OpenAI's",
    domain: "openai.com",
    paths: &[
        BuiltInPath::new("/v1/chat/completions", "chat.generate", Form::Chat),
        BuiltInPath::new("/v1/completions", "chat.generate", Form::Completions),
        BuiltInPath::new("/v1/responses", "chat.generate", Form::Responses),
        BuiltInPath::new("/v1/embeddings", "embeddings", Form::Embeddings),
        BuiltInPath::new("/v1/models", "models", Form::Plain),
        BuiltInPath::new("/v1/models/*", "models", Form::Plain),
        BuiltInPath::new("/v1/responses/compact", "chat.generate", Form::Responses),
        BuiltInPath {
            is_unread_post: true,
            ..BuiltInPath::new("/v1/responses/input_tokens", "models", Form::Plain)
        },
        BuiltInPath::new("/v1/decisions", "chat.generate", Form::Responses),
        BuiltInPath::with_kind("/v1/images/generations", "images", Media(Images)),
        BuiltInPath::with_kind("/v1/images/edits", "images", Media(Images)),
        BuiltInPath::with_kind("/v1/images/variations", "images", Media(Images)),
        BuiltInPath::with_kind("/v1/audio/speech", "audio.speech", Media(Speech)),
        BuiltInPath::with_kind("/v1/audio/transcriptions", "audio.transcribe", Media(Transcript)),
        BuiltInPath::with_kind("/v1/audio/translations", "audio.transcribe", Media(Transcript)),
        BuiltInPath::with_kind("/v1/rerank", "rerank", Media(Rerank)),
        BuiltInPath::with_kind("/v2/rerank", "rerank", Media(Rerank)),
        BuiltInPath::with_kind("/v1/moderations", "moderations", Media(Moderation)),
        BuiltInPath::with_kind("/v1/files", "batch.files", Objects(&BATCHES, "/v1/files")),
        BuiltInPath::with_kind("/v1/files/*", "batch.files", Objects(&BATCHES, "/v1/files")),
        BuiltInPath::with_kind("/v1/batches", "batch.run", Objects(&BATCHES, "/v1/batches")),
        BuiltInPath::with_kind("/v1/batches/*", "batch.manage", Objects(&BATCHES, "/v1/batches")),
    ],
    chat_path: "/v1/chat/completions",
    path_prefix: None,
    version_header: None,
    key_header: None,
    private_headers: &[
        "openai-organization",
        "openai-project",
        "chatgpt-account-",
        "x-openai-account-",
        "x-openai-fedramp",
        "x-openai-internal-codex-residency",
        // It lets the caller take fields out of the answer, also fields of `usage`.
        "x-codex-exclude",
    ],
    request_headers: ("openai-", &["beta"]),
    references: &[
        Reference::new("Audio", &["messages", "*", "audio", "id"]),
        Reference::new("Container", &["tools", "*", "container"]),
        Reference::new("Container", &["tools", "*", "environment", "container_id"]),
        Reference::new("Container", &["input", "*", "container_id"]),
        Reference::new("Container", &["input", "*", "environment", "container_id"]),
        Reference::new("Container", &["input", "*", "tools", "*", "container"]),
        Reference::new("Container", &["input", "*", "tools", "*", "environment", "container_id"]),
        Reference::hint(&["prompt_cache_options", "comparison_response_id"]),
    ],
    user_fields: &[&["user"], &["safety_identifier"]],
    quota_headers: &QUOTA_HEADERS,
    quota_reset: QuotaReset::Seconds,
    budget_headers: &BUDGET_HEADERS,
    error,
    error_body: |error| json!({ "error": error }),
    error_event,
    only_events: failed_response::build_only_events,
    all_models: None,
    models_body: |models| json!({"object": "list", "data": models}),
    unlisted_model: || json!({"object": "model", "created": 0, "owned_by": "system"}),
    stores_responses: true,
    batches: &BATCHES,
    read_event: answers::read_event,
};

static BATCHES: BatchApi = BatchApi {
    api: &API,
    path: "/v1/batches",
    requests: BatchRequests::InFile("/v1/files"),
    body_field: "body",
    cursor: "after",
};

pub(super) static CHAT: FormSpec = FormSpec {
    operation: Some("chat"),
    prompt_fields: &["messages", "tools", "functions", "response_format"],
    has_earlier_answer: |body| has_assistant_message(body, "messages"),
    bound_fields: &["max_completion_tokens", "max_tokens"],
    // A provider that reads 0 as "no limit" would write an answer for which nothing is held.
    bound_min: 1,
    later_field: Some("deferred"),
    stored_ids: |body| body.raw("audio").map(|_| &AUDIO_IDS),
    choices_fields: &["n"],
    hides_usage: true,
    ..FormSpec::new(&API, read_answer)
};

pub(super) static COMPLETIONS: FormSpec = FormSpec {
    operation: Some("text_completion"),
    prompt_fields: &["prompt", "suffix"],
    bound_fields: &["max_tokens"],
    has_default_bound: true,
    choices_fields: &["n", "best_of"],
    completed_prompts: Prompts::count,
    hides_usage: true,
    ..FormSpec::new(&API, read_answer)
};

pub(super) static RESPONSES: FormSpec = FormSpec {
    operation: Some("chat"),
    is_stored: true,
    prompt_fields: &["input", "instructions", "tools", "text"],
    has_earlier_answer: has_output_item,
    continues_stored: |body| STORED_PROMPTS.iter().any(|field| body.raw(field).is_some()),
    previous_answer: Some(&["previous_response_id"]),
    bound_fields: &["max_output_tokens"],
    bound_min: 16,
    ..FormSpec::new(&API, read_answer)
};

pub(super) static EMBEDDINGS: FormSpec = FormSpec {
    operation: Some("embeddings"),
    prompt_fields: &["input"],
    completed_prompts: |_| 0,
    ..FormSpec::new(&API, answers::read_embeddings)
};

/// The provider keeps a spoken answer, so that the next request need not send it back.
static AUDIO_IDS: IdFields = IdFields { ids: &["id"], others: &[], within: Some("audio") };

/// Codex reads them, and warns its user from 75 percent on.
static BUDGET_HEADERS: Option<[HeaderName; 3]> = Some([
    HeaderName::from_static("x-codex-primary-used-percent"),
    HeaderName::from_static("x-codex-primary-window-minutes"),
    HeaderName::from_static("x-codex-primary-reset-at"),
]);

static QUOTA_HEADERS: [(v1::Unit, [HeaderName; 3]); 2] = [
    (
        v1::Unit::Requests,
        [
            HeaderName::from_static("x-ratelimit-limit-requests"),
            HeaderName::from_static("x-ratelimit-remaining-requests"),
            HeaderName::from_static("x-ratelimit-reset-requests"),
        ],
    ),
    (
        v1::Unit::Tokens,
        [
            HeaderName::from_static("x-ratelimit-limit-tokens"),
            HeaderName::from_static("x-ratelimit-remaining-tokens"),
            HeaderName::from_static("x-ratelimit-reset-tokens"),
        ],
    ),
];

/// Whether the input of a response repeats an earlier output. An agent's turn may have only reasoning and calls of tools.
fn has_output_item(body: &Body) -> bool {
    has_assistant_message(body, "input")
        || body
            .has_outlined_member("input", "type", |kind| kind == "\"reasoning\"" || kind.ends_with("_call\""))
}

fn error(facts: &ErrorFacts<'_>) -> Map<String, Value> {
    let kind = match (facts.code, facts.unit) {
        ("insufficient_quota", _) => "insufficient_quota",
        (_, Some(Unit::Tokens)) => "tokens",
        _ if facts.is_refusal => "requests",
        _ if facts.status.is_server_error() => "server_error",
        _ => "invalid_request_error",
    };
    let mut error = Map::new();
    error.insert("message".into(), facts.message.into());
    error.insert("type".into(), kind.into());
    error.insert("param".into(), Value::Null);
    error.insert("code".into(), facts.code.into());
    error
}

/// The events of a response have a type and a number, and its error event has the fields of the error itself. It keeps the member
/// `error` too, since only that makes OpenAI's SDK for Python raise an exception.
fn error_event(mut body: Value, form: Form, before: &Value) -> String {
    let number = before["sequence_number"].as_u64();
    if form != Form::Responses && number.is_none() {
        return format!("data: {body}\n\n");
    }
    for field in ["code", "message", "param"] {
        body[field] = body["error"][field].clone();
    }
    body["type"] = "error".into();
    body["sequence_number"] = number.map_or(0, |number| number.saturating_add(1)).into();
    format!("event: error\ndata: {body}\n\n")
}

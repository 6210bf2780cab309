//! The tables that describe a provider's API (`Api`) and each form of its request bodies (`FormSpec`). Code outside
//! `llm/` knows an API only through these tables.
//!
//! `usage.rs` and `stream.rs` read the names of usage fields of all APIs together, because providers mix them.

use std::fmt;

use axum::http::{HeaderMap, HeaderName, StatusCode};
use holdfast_proto::ledger::Unit;
use holdfast_proto::v1;
use serde_json::{Map, Value};

use super::answer::{Answer, AnswerNames};
use super::apis::{APIS, DEFAULT_API, Form};
use super::batches::BatchApi;
use super::body::{Body, KeyPath};
use super::json::{find_members, scalar};
use super::media::Medium;
use super::stored::{IdFields, Reference};
use super::stream::ReadEvent;

/// A provider's API.
pub(crate) struct Api {
    /// Its name as a `dialect`. Metrics use it as the provider's name if the upstream's host is not known.
    pub(crate) name: &'static str,
    /// Whose API it is, in messages.
    pub(crate) owner: &'static str,
    /// The end of the host names of its owner.
    pub(crate) domain: &'static str,
    /// The paths that are forwarded by default.
    pub(crate) paths: &'static [BuiltInPath],
    /// The path of chats, for advice in messages.
    pub(crate) chat_path: &'static str,
    /// Paths with this prefix belong to this API, also if their bodies are not read.
    pub(crate) path_prefix: Option<&'static str>,
    /// The header that names the version of the API, and its value if the caller names none. A request that has it belongs to this
    /// API, unless its path decides.
    pub(crate) version_header: Option<(&'static str, &'static str)>,
    /// The header that carries an API key. `None`: the key is a bearer token.
    pub(crate) key_header: Option<&'static str>,
    /// Prefixes of headers about the account at the provider. They are not forwarded in either direction.
    pub(crate) private_headers: &'static [&'static str],
    /// The prefix of this API's headers, and the names after that prefix that are forwarded. All others are removed,
    /// because an unknown header might select another account at the provider.
    pub(crate) request_headers: (&'static str, &'static [&'static str]),
    /// Where a request names stored objects, besides responses, their items and conversations.
    pub(crate) references: &'static [Reference],
    /// The fields of a body that name the end user, each as the keys that lead to it. The first that a body has counts.
    pub(super) user_fields: &'static [&'static [&'static str]],
    /// For each unit, the headers with the limit, what is left of it, and when it resets.
    pub(crate) quota_headers: &'static [(v1::Unit, [HeaderName; 3])],
    pub(crate) quota_reset: QuotaReset,
    /// The headers with the percent that is used of a budget, its period in minutes, and its reset in Unix seconds.
    pub(crate) budget_headers: &'static Option<[HeaderName; 3]>,
    /// The error object.
    pub(crate) error: fn(&ErrorFacts<'_>) -> Map<String, Value>,
    /// The body around an error object.
    pub(crate) error_body: fn(Map<String, Value>) -> Value,
    /// The event that ends a stream with such a body. Also gets the form of the request, and the data of the event before, or null.
    pub(crate) error_event: fn(Value, Form, &Value) -> String,
    /// All events of a stream that ends with such a body after nothing but keep-alives.
    pub(crate) only_events: fn(Value, Form, Prospect) -> String,
    /// The path and query that list all models at once. `None`: the caller's own path and query are used.
    pub(crate) all_models: Option<&'static str>,
    /// The body that lists these models.
    pub(crate) models_body: fn(Vec<Value>) -> Value,
    /// The entry of that list for a model that no upstream describes, without its `id`.
    pub(crate) unlisted_model: fn() -> Value,
    /// Whether its providers store responses, which later requests name by their ids.
    pub(crate) stores_responses: bool,
    pub(crate) batches: &'static BatchApi,
    pub(super) read_event: ReadEvent,
}

/// A path that is forwarded by default.
pub(crate) struct BuiltInPath {
    pub(crate) path: &'static str,
    /// The route of the plan.
    pub(crate) route: &'static str,
    pub(crate) form: Form,
    /// Whether it takes `POST` although its bodies are not read.
    pub(crate) is_unread_post: bool,
    pub(crate) kind: Option<PathKind>,
}

/// What a built-in path does, if no [`Form`] describes its bodies.
#[derive(Clone, Copy)]
pub(crate) enum PathKind {
    Media(Medium),
    /// Batches or their files, with the path below which they are.
    Objects(&'static BatchApi, &'static str),
}

impl PathKind {
    /// The members of [`PathKind::Objects`].
    pub(crate) fn objects(self) -> Option<(&'static BatchApi, &'static str)> {
        if let PathKind::Objects(batches, collection) = self { Some((batches, collection)) } else { None }
    }
}

/// How a header says when a quota resets.
#[derive(Clone, Copy)]
pub(crate) enum QuotaReset {
    /// An instant in whole seconds.
    Instant,
    /// The seconds until then, such as `12s`.
    Seconds,
}

/// An error of the gateway, for an API to write in its format.
pub(crate) struct ErrorFacts<'a> {
    pub(crate) status: StatusCode,
    /// The gateway's error code.
    pub(crate) code: &'a str,
    pub(crate) message: &'a str,
    /// Whether a limit or a freeze has refused the request.
    pub(crate) is_refusal: bool,
    /// The unit of the limit that refused.
    pub(crate) unit: Option<Unit>,
}

/// A form of bodies.
pub(crate) struct FormSpec {
    /// The API that it belongs to. Unread bodies have the default one.
    pub(crate) api: &'static Api,
    /// The name of the operation in OpenTelemetry's conventions. `None`: the gateway does not know what the request does.
    pub(crate) operation: Option<&'static str>,
    /// Whether the provider stores responses and prompts. A stored prompt may name the model and tools, and a response may run in
    /// the background.
    pub(crate) is_stored: bool,
    /// For a form that is not stored: the ids in the answer to this request that later requests can name.
    pub(crate) stored_ids: fn(&Body) -> Option<&'static IdFields>,
    /// Fields whose text the model reads.
    pub(super) prompt_fields: &'static [&'static str],
    /// Whether the prompt contains something that the model has written.
    pub(super) has_earlier_answer: fn(&Body) -> bool,
    /// Whether the provider puts a stored conversation before the prompt.
    pub(super) continues_stored: fn(&Body) -> bool,
    /// Where a request names the stored answer that it continues.
    pub(crate) previous_answer: Option<KeyPath>,
    /// See [`Form::bound_fields`]. Advice names the last one.
    pub(super) bound_fields: &'static [&'static str],
    /// See [`Form::bound_min`].
    pub(super) bound_min: u64,
    /// Whether providers refuse a request that does not limit its completion.
    pub(crate) needs_bound: bool,
    /// Whether the API itself limits such a completion to a few tokens. Not all servers do.
    pub(crate) has_default_bound: bool,
    /// See [`Form::later_field`].
    pub(super) later_field: Option<&'static str>,
    /// Fields that ask for several completions of one prompt.
    pub(super) choices_fields: &'static [&'static str],
    /// The number of prompts in a body that get completions.
    pub(super) completed_prompts: fn(&Body) -> u64,
    /// Whether a stream reports its usage only if the request asks for it (`stream_options.include_usage`).
    pub(super) hides_usage: bool,
    /// Removes a field, and what providers accept only together with it.
    pub(super) remove_field: fn(&mut Body, &str),
    /// Adapts other fields after the limit on the completion was lowered from the first number to the second.
    pub(super) after_shortening: fn(&mut Body, u64, u64),
    /// Reads an answer that is not a stream.
    pub(super) read_answer: fn(&[u8]) -> (Answer, AnswerNames),
}

impl Api {
    /// The API of a request whose path does not decide.
    pub(crate) fn from_headers(headers: &HeaderMap) -> &'static Api {
        let is_named = |api: &&Api| api.version_header.is_some_and(|(name, _)| headers.contains_key(name));
        APIS.iter().copied().find(is_named).unwrap_or(DEFAULT_API)
    }

    /// The API of all requests to a path. `None`: the headers of each request decide.
    pub(crate) fn from_path(path: &str, form: Form) -> Option<&'static Api> {
        let has_path = |api: &&Api| api.path_prefix.is_some_and(|prefix| path.starts_with(prefix));
        match form {
            Form::Plain => APIS.iter().copied().find(has_path),
            _ => Some(form.spec().api),
        }
    }

    /// The first field of a body that names the end user, with its value.
    pub(crate) fn user_in(&self, body: &Body) -> Option<(String, Value)> {
        self.user_fields.iter().find_map(|keys| {
            let (first, inner) = keys.split_first()?;
            let value =
                inner.iter().try_fold(body.raw(first)?, |value, key| find_members(value, key).last())?;
            (value != "null").then(|| (keys.join("."), scalar(value)))
        })
    }
}

impl PartialEq for Api {
    fn eq(&self, other: &Api) -> bool {
        std::ptr::eq(self, other)
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl BuiltInPath {
    pub(super) const fn new(path: &'static str, route: &'static str, form: Form) -> Self {
        BuiltInPath { path, route, form, is_unread_post: false, kind: None }
    }

    pub(super) const fn with_kind(path: &'static str, route: &'static str, kind: PathKind) -> Self {
        BuiltInPath { kind: Some(kind), ..BuiltInPath::new(path, route, Form::Plain) }
    }
}

impl FormSpec {
    /// A form without any fields that the gateway reads. The forms of an API override what they have.
    pub(super) const fn new(api: &'static Api, read_answer: fn(&[u8]) -> (Answer, AnswerNames)) -> Self {
        FormSpec {
            api,
            operation: None,
            is_stored: false,
            stored_ids: |_| None,
            prompt_fields: &[],
            has_earlier_answer: |_| false,
            continues_stored: |_| false,
            previous_answer: None,
            bound_fields: &[],
            bound_min: 0,
            needs_bound: false,
            has_default_bound: false,
            later_field: None,
            choices_fields: &[],
            completed_prompts: |_| 1,
            hides_usage: false,
            remove_field: Body::remove,
            after_shortening: |_, _, _| {},
            read_answer,
        }
    }
}

impl Form {
    /// Fields that limit the completion. The first one is added if there is none.
    pub fn bound_fields(self) -> &'static [&'static str] {
        self.spec().bound_fields
    }

    /// The smallest limit on a completion that providers accept.
    pub fn bound_min(self) -> u64 {
        self.spec().bound_min
    }

    /// A field that makes the provider answer at once and process the request later. The gateway cannot track that work.
    pub fn later_field(self) -> Option<&'static str> {
        self.spec().later_field
    }
}

/// Whether another try of a failed request may succeed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Prospect {
    Final,
    /// The wait is not known.
    Retry,
    RetryAfter {
        wait_ms: u64,
    },
}

impl Prospect {
    /// What the official SDKs conclude from a status alone.
    pub(crate) fn from_status(status: u16) -> Prospect {
        let is_transient = matches!(status, 408 | 409 | 429 | 500..);
        if is_transient { Prospect::Retry } else { Prospect::Final }
    }
}

//! Reads a whole response of an upstream into memory, and fetches an upstream's list of models.

use std::time::{Duration, Instant};

use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, Uri};
use bytes::{Bytes, BytesMut};
use holdfast_https::{PooledBody, with_causes};
use holdfast_proto::ledger::ids::TenantId;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use serde_json::Value;

use super::{MODELS_PATH, NoAnswer, Upstream, may_lack_path};
use crate::config;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{LIST_CHECK_AGE_MAX, MODEL_LIST_VALUES_MAX, MODELS_TIMEOUT};
use crate::llm::{AbridgedDocument, Api, vertex};

/// Reads a whole body, within its limits.
pub(crate) async fn collect(mut body: PooledBody, config: &config::Upstream) -> Result<Bytes, String> {
    let pause = Duration::from_millis(config.pause_ms);
    let mut whole = BytesMut::new();
    loop {
        match lazy_timeout(pause, body.frame()).await {
            Ok(None) => return Ok(whole.freeze()),
            Ok(Some(Ok(frame))) => whole.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data)),
            Ok(Some(Err(error))) => return Err(with_causes(&error)),
            Err(_) => return Err("the answer stalled".to_owned()),
        }
        if whole.len() as u64 > config.answer_bytes_max {
            return Err(format!("the answer has more than {} bytes", config.answer_bytes_max));
        }
        if body.is_end_stream() {
            return Ok(whole.freeze());
        }
    }
}

/// Why an upstream has given no list of models.
pub(crate) struct ListError {
    /// 0: there was no response.
    pub(super) status: u16,
    /// It has no secret that the response repeats.
    pub(crate) problem: String,
}

/// Whether an upstream that works had a list of models when it was last asked.
#[derive(Clone, Copy)]
pub(super) struct ListCheck {
    at: Instant,
    has_list: bool,
}

/// What an upstream has answered to a test.
pub(crate) enum TestResult {
    Models(Vec<Value>),
    /// It has no list, and has refused an empty chat as invalid. Only its reason shows whether something else is wrong too.
    RefusedChat(String),
}

impl Upstream {
    /// Tests its URL and the gateway's credential, at no cost.
    pub(crate) async fn test(&self) -> Result<TestResult, ListError> {
        match self.list_own_models().await {
            Err(error) if may_lack_path(error.status) && self.config.hosted.is_none() => {
                self.send_empty_chat(&TenantId::platform()).await.map(TestResult::RefusedChat)
            }
            listed => listed.map(TestResult::Models),
        }
    }

    /// Succeeds if the upstream refuses the chat as invalid, and returns what it says.
    async fn send_empty_chat(&self, tenant: &TenantId) -> Result<String, ListError> {
        let api = self.config.main_api();
        match self.fetch(&make_post(api.chat_path), Bytes::from_static(b"{}"), tenant, api).await {
            Err(ListError { status: 400 | 422, problem }) => Ok(problem),
            Err(error) => Err(error),
            Ok(_) => Err(ListError {
                status: 200,
                problem: "it lists no models, and answers 200 to an empty chat; check its URL".to_owned(),
            }),
        }
    }

    /// The models that it lists for the gateway's own key. That costs nothing.
    pub(crate) async fn list_own_models(&self) -> Result<Vec<Value>, ListError> {
        let api = self.config.main_api();
        if self.config.hosted.is_some() {
            // Vertex lists no models, so a token count shows whether it works.
            let model = self.config.aliases.values().chain(self.list_whole_names()).next();
            let probe = vertex::make_probe(model.map_or("none", String::as_str));
            self.fetch(&make_post(vertex::COUNT_PATH), probe, &TenantId::platform(), api).await.map_err(
                |error| match (model, error.status) {
                    (None, status @ (400 | 404)) => ListError {
                        status,
                        problem: "it answers, but a test needs a whole name in its `models`".to_owned(),
                    },
                    (Some(model), 404) => {
                        ListError { status: 404, problem: format!("{}, and the name {model}", error.problem) }
                    }
                    _ => error,
                },
            )?;
        }
        self.fetch_models(&make_list_request(api), &TenantId::platform(), api).await
    }

    /// The models that it offers to a tenant. If it has no list, they come from its configuration.
    pub(crate) async fn models(
        &self,
        head: &Parts,
        tenant: &TenantId,
        api: &Api,
    ) -> Result<Vec<Value>, ListError> {
        match self.fetch_models(head, tenant, api).await {
            Ok(models) => {
                self.note_list(tenant, self.config.hosted.is_none());
                Ok(models)
            }
            Err(error) if may_lack_path(error.status) && !self.config.models.is_empty() => {
                // A wrong URL or credential gives such a status too.
                if self.has_list(tenant) != Some(false) {
                    self.send_empty_chat(tenant).await?;
                    self.note_list(tenant, false);
                }
                Ok(self.describe_whole_names(api))
            }
            Err(error) => Err(error),
        }
    }

    fn find_key_owner(&self, tenant: &TenantId) -> Option<TenantId> {
        self.has_key_of(tenant).then(|| tenant.clone())
    }

    fn note_list(&self, tenant: &TenantId, has_list: bool) {
        self.list_checks
            .lock()
            .insert(self.find_key_owner(tenant), ListCheck { at: Instant::now(), has_list });
    }

    fn has_list(&self, tenant: &TenantId) -> Option<bool> {
        self.list_checks
            .lock()
            .get(&self.find_key_owner(tenant))
            .filter(|check| check.at.elapsed() < LIST_CHECK_AGE_MAX)
            .map(|check| check.has_list)
    }

    /// Whether only its configuration lists this model, so that the upstream itself cannot describe it.
    pub(crate) async fn has_unlisted_model(&self, model: &str, tenant: &TenantId, api: &Api) -> bool {
        self.list_whole_names().any(|name| name == model)
            && (self.has_list(tenant).is_some()
                || self.models(&make_list_request(api), tenant, api).await.is_ok())
            && self.has_list(tenant) == Some(false)
    }

    fn describe_whole_names(&self, api: &Api) -> Vec<Value> {
        self.list_whole_names().map(|name| describe_by_name(api, name)).collect()
    }

    async fn fetch_models(
        &self,
        head: &Parts,
        tenant: &TenantId,
        api: &Api,
    ) -> Result<Vec<Value>, ListError> {
        if self.config.hosted.is_some() {
            return Ok(self.describe_whole_names(api));
        }
        if !self.config.has_whole_api(api) {
            return self.fetch_in_other_api(tenant, api, self.config.main_api()).await;
        }
        let listed = self.fetch_list(head, tenant, api).await;
        // Anthropic answers chats in OpenAI's API, but lists its models only in its own.
        if let Err(ListError { status: 400 | 401, .. }) = listed
            && let Some(other) = self.config.dialect.apis().iter().find(|other| **other != api)
        {
            return self.fetch_in_other_api(tenant, api, other).await.or(listed);
        }
        listed
    }

    /// Fetches the list in the API `other`, and describes its models in `api`.
    async fn fetch_in_other_api(
        &self,
        tenant: &TenantId,
        api: &Api,
        other: &Api,
    ) -> Result<Vec<Value>, ListError> {
        let listed = self.fetch_list(&make_list_request(other), tenant, other).await?;
        Ok(listed
            .iter()
            .filter_map(|model| model["id"].as_str())
            .map(|name| describe_by_name(api, name))
            .collect())
    }

    async fn fetch_list(&self, head: &Parts, tenant: &TenantId, api: &Api) -> Result<Vec<Value>, ListError> {
        let body = self.fetch(head, Bytes::new(), tenant, api).await?;
        models_in(&body).ok_or_else(|| ListError {
            status: 200,
            problem: "its answer is no list of models; check its URL".to_owned(),
        })
    }

    /// The entries of `models` that are no patterns.
    fn list_whole_names(&self) -> impl Iterator<Item = &String> {
        self.config.models.iter().filter(|name| !name.contains('*'))
    }

    async fn fetch(
        &self,
        head: &Parts,
        body: Bytes,
        tenant: &TenantId,
        api: &Api,
    ) -> Result<Bytes, ListError> {
        let mut status = 0;
        let listing = async {
            let answer = self.send(head, body.into(), tenant, api).await;
            let answer = answer.map_err(
                |(NoAnswer::NotSent(why) | NoAnswer::Lost(why) | NoAnswer::Refused(why))| {
                    format!("it does not answer: {why}")
                },
            )?;
            status = answer.status().as_u16();
            match status {
                200..300 => collect(answer.into_body(), &self.config).await,
                400 | 422 => {
                    let body = collect(answer.into_body(), &self.config).await?;
                    Err(format!("it answers {status}: {}", self.quote_error(&body)))
                }
                401..=403 if self.identity().is_some() => {
                    Err(format!("it answers {status}; check the permissions of its identity"))
                }
                401..=403 => Err(format!("it answers {status}; check its API key and its account")),
                404 if head.method == Method::GET => {
                    Err("it answers 404; check its URL, unless it has no list of models".to_owned())
                }
                404 => Err("it answers 404; check its URL".to_owned()),
                _ => Err(format!("it answers {status}")),
            }
        };
        let listed = tokio::time::timeout(MODELS_TIMEOUT, listing).await;
        let listed = listed.unwrap_or_else(|_| Err("it does not answer in time".to_owned()));
        listed.map_err(|problem| ListError { status, problem })
    }
}

fn describe_by_name(api: &Api, name: &str) -> Value {
    let mut model = (api.unlisted_model)();
    model["id"] = name.into();
    if let Some(shown) = model.get_mut("display_name") {
        *shown = name.into();
    }
    model
}

fn make_list_request(api: &Api) -> Parts {
    let (mut head, ()) = Request::new(()).into_parts();
    head.uri = Uri::from_static(api.all_models.unwrap_or(MODELS_PATH));
    head
}

fn make_post(path: &'static str) -> Parts {
    let (mut head, ()) = Request::new(()).into_parts();
    head.method = Method::POST;
    head.uri = Uri::from_static(path);
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    head
}

fn models_in(body: &[u8]) -> Option<Vec<Value>> {
    let mut list = serde_json::from_slice::<AbridgedDocument<MODEL_LIST_VALUES_MAX>>(body).ok()?.value;
    // Together AI sends the models without an object around them.
    match list.get_mut("data").map(Value::take).unwrap_or(list) {
        Value::Array(models) => Some(models),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_models_may_lack_its_object() {
        for list in [&br#"{"object":"list","data":[{"id":"a"}]}"#[..], br#"[{"id":"a"}]"#] {
            assert_eq!(models_in(list), Some(vec![serde_json::json!({"id": "a"})]));
        }
        for other in [&b"<html>"[..], b"{}", br#"{"data":{}}"#, b"7"] {
            assert_eq!(models_in(other), None);
        }
    }
}

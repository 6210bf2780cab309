//! The mock provider's batch APIs: OpenAI's `/v1/batches` with `/v1/files`, and Anthropic's `/v1/messages/batches`.
//!
//! The answer to each request of a batch is computed when the batch is created. The request's orders say when it
//! counts as finished.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, RawQuery, State};
use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::answer::CREATED;
use super::error::{Provider, ProviderError};
use super::limits::{BODY_BYTES_MAX, REQUESTS_KEPT};
use super::orders::Orders;
use super::request::ModelRequest;
use super::{media, messages, routes};

type SharedStore = State<Arc<Mutex<Store>>>;
type Answer = Result<Json<Value>, ProviderError>;

/// The last files and batches, the newest first.
#[derive(Default)]
struct Store {
    /// The default orders. A line can override them.
    default_orders: Orders,
    /// The number of ids that were issued.
    ids_issued: u64,
    /// Each file's JSON object and its content.
    files: VecDeque<(Value, Bytes)>,
    batches: VecDeque<Batch>,
    /// The input and output tokens of all batches that have ended, by model.
    bill: BTreeMap<String, [u64; 2]>,
}

struct Batch {
    id: String,
    provider: Provider,
    /// The stored fields of the batch's JSON object. The status and the counts are added on each read.
    fixed: Value,
    lines: Vec<Line>,
    began: Instant,
    /// Its last status, and how long it had run by then.
    ended: Option<(&'static str, Duration)>,
}

struct Line {
    custom_id: Value,
    answer: Result<Value, ProviderError>,
    /// How long after the start of the batch the line is finished. `None` if it never finishes.
    after: Option<Duration>,
    expires: bool,
    results_delay: Duration,
}

/// The routes.
pub fn routes(default_orders: Orders) -> Router {
    let mut routes = Router::new()
        .route("/v1/files", post(upload).get(files))
        .route("/v1/files/{id}", get(file).delete(file))
        .route("/v1/files/{id}/content", get(content))
        .route("/v1/messages/batches/{id}/results", get(results))
        .route("/stand-in/batch-bill", get(bill));
    for (path, provider) in [("/v1/batches", Provider::OpenAi), ("/v1/messages/batches", Provider::Anthropic)]
    {
        let list = async move |State(store): SharedStore, RawQuery(query): RawQuery| {
            let mut store = store.lock();
            store.advance();
            page(store.batches.iter().filter(|batch| batch.provider == provider).map(Batch::object), query)
        };
        let create = async move |State(store): SharedStore, headers: HeaderMap, Json(asked): Json<Value>| {
            store.lock().create(provider, &headers, &asked).map_err(|error| error.respond(provider))
        };
        routes = routes
            .route(path, post(create).get(list))
            .route(&format!("{path}/{{id}}"), get(batch).delete(batch))
            .route(&format!("{path}/{{id}}/cancel"), post(batch));
    }
    let store = Store { default_orders, ..Store::default() };
    routes.layer(DefaultBodyLimit::max(BODY_BYTES_MAX)).with_state(Arc::new(Mutex::new(store)))
}

fn not_found_error(id: &str) -> ProviderError {
    ProviderError::new(StatusCode::NOT_FOUND, format!("no such object: {id}"))
}

/// Returns the page of a list that the query selects with `after` (or `after_id`) and `limit`.
fn page(all: impl Iterator<Item = Value>, query: Option<String>) -> Json<Value> {
    let query = query.unwrap_or_default();
    let parameter = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let mut all: Vec<Value> = all.collect();
    let after = parameter("after").or(parameter("after_id"));
    all.drain(..all.iter().position(|one| one["id"].as_str() == after).map_or(0, |at| at + 1));
    let limit = parameter("limit").and_then(|limit| limit.parse().ok()).unwrap_or(20);
    let has_more = all.len() > limit;
    all.truncate(limit);
    let first = all.first().map(|one| &one["id"]);
    let last = all.last().map(|one| &one["id"]);
    Json(json!({"object": "list", "first_id": first, "last_id": last, "has_more": has_more, "data": all}))
}

async fn upload(State(store): SharedStore, headers: HeaderMap, body: Bytes) -> Answer {
    let parts = media::parts(&headers, &body).await?.unwrap_or_default();
    let part = |name: &str| {
        let part = parts.iter().find(|(part_name, ..)| part_name == name);
        part.ok_or_else(|| ProviderError::invalid(name, format!("{name} is missing")))
    };
    let (_, name, bytes) = part("file")?;
    let (.., purpose) = part("purpose")?;
    let mut store = store.lock();
    let id = store.new_id("file-");
    let name = name.as_deref().unwrap_or_default();
    Ok(Json(store.keep(&id, name, &String::from_utf8_lossy(purpose), bytes.clone())))
}

async fn files(State(store): SharedStore, RawQuery(query): RawQuery) -> Json<Value> {
    page(store.lock().files.iter().map(|(object, _)| object.clone()), query)
}

async fn file(State(store): SharedStore, method: Method, Path(id): Path<String>) -> Answer {
    let mut store = store.lock();
    let (object, _) = store.file(&id)?.clone();
    if method != Method::DELETE {
        return Ok(Json(object));
    }
    store.files.retain(|(other, _)| *other != object);
    Ok(Json(json!({"id": id, "object": "file", "deleted": true})))
}

async fn content(State(store): SharedStore, Path(id): Path<String>) -> Result<Body, ProviderError> {
    let store = store.lock();
    let bytes = store.file(&id)?.1.clone();
    Ok(match store.batches.iter().find(|batch| batch.fixed["output_file_id"] == id) {
        Some(batch) => batch.make_delayed_body(bytes),
        None => bytes.into(),
    })
}

async fn bill(State(store): SharedStore) -> Json<Value> {
    let mut store = store.lock();
    store.advance();
    Json(json!(store.bill))
}

/// The input and output tokens of an answer.
fn tokens(answer: &Value) -> [u64; 2] {
    [["prompt_tokens", "input_tokens"], ["completion_tokens", "output_tokens"]]
        .map(|names| names.iter().find_map(|name| answer["usage"][name].as_u64()).unwrap_or(0))
}

/// Reads, cancels or deletes a batch.
async fn batch(State(store): SharedStore, method: Method, Path(id): Path<String>) -> Answer {
    let mut store = store.lock();
    store.advance();
    let at = store.batches.iter().position(|batch| batch.id == id).ok_or_else(|| not_found_error(&id))?;
    let is_running = store.batches[at].ended.is_none();
    match method {
        Method::POST if is_running => store.end(at, "cancelled"),
        Method::DELETE if is_running => return Err(ProviderError::invalid("id", "the batch still runs")),
        Method::DELETE => {
            store.batches.remove(at);
            return Ok(Json(json!({"id": id, "type": "message_batch_deleted"})));
        }
        _ => {}
    }
    Ok(Json(store.batches[at].object()))
}

async fn results(State(store): SharedStore, Path(id): Path<String>) -> Result<Response, ProviderError> {
    let store = store.lock();
    let batch = store.batches.iter().find(|batch| batch.id == id && batch.ended.is_some());
    let batch = batch.ok_or_else(|| not_found_error(&id))?;
    let result = |line: &Line| {
        let result = match batch.outcome(line) {
            Some(Ok(message)) => json!({"type": "succeeded", "message": message}),
            Some(Err(error)) => json!({"type": "errored", "error": error.document(Provider::Anthropic)}),
            None => json!({"type": if line.expires { "expired" } else { "canceled" }}),
        };
        format!("{}\n", json!({"custom_id": line.custom_id, "result": result}))
    };
    let text: String = batch.lines.iter().rev().map(result).collect();
    Ok(([(CONTENT_TYPE, "application/x-jsonl")], batch.make_delayed_body(text.into())).into_response())
}

impl Store {
    fn new_id(&mut self, prefix: &str) -> String {
        self.ids_issued += 1;
        format!("{prefix}{:016x}", self.ids_issued)
    }

    fn file(&self, id: &str) -> Result<&(Value, Bytes), ProviderError> {
        self.files.iter().find(|(object, _)| object["id"] == id).ok_or_else(|| not_found_error(id))
    }

    fn keep(&mut self, id: &str, name: &str, purpose: &str, bytes: Bytes) -> Value {
        let object = json!({"id": id, "object": "file", "bytes": bytes.len(), "created_at": CREATED,
            "filename": name, "purpose": purpose, "status": "processed"});
        self.files.push_front((object.clone(), bytes));
        self.files.truncate(REQUESTS_KEPT);
        object
    }

    fn create(&mut self, provider: Provider, headers: &HeaderMap, asked: &Value) -> Answer {
        let (id, fixed, lines): (_, _, Vec<Value>) = match provider {
            Provider::OpenAi => {
                let (_, bytes) = self.file(asked["input_file_id"].as_str().unwrap_or_default())?;
                let lines = serde_json::Deserializer::from_slice(bytes).into_iter().collect::<Result<_, _>>();
                let lines =
                    lines.map_err(|error| ProviderError::invalid("input_file_id", error.to_string()))?;
                let fixed = json!({"object": "batch", "endpoint": asked["endpoint"], "created_at": CREATED,
                    "input_file_id": asked["input_file_id"], "completion_window": "24h", "metadata": asked["metadata"]});
                (self.new_id("batch_"), fixed, lines)
            }
            Provider::Anthropic => {
                let id = self.new_id("msgbatch_");
                let host = headers.get(HOST).and_then(|host| host.to_str().ok());
                let url = format!("http://{}/v1/messages/batches/{id}/results", host.unwrap_or_default());
                let fixed = json!({"type": "message_batch", "created_at": "2026-01-01T00:00:00Z",
                    "expires_at": "2026-01-02T00:00:00Z", "results_url": url});
                (id, fixed, asked["requests"].as_array().cloned().unwrap_or_default())
            }
        };
        let lines = lines.iter().map(|line| self.line(provider, line)).collect();
        let batch = Batch { id, provider, fixed, lines, began: Instant::now(), ended: None };
        let object = batch.object();
        self.batches.push_front(batch);
        self.batches.truncate(REQUESTS_KEPT);
        Ok(Json(object))
    }

    fn line(&self, provider: Provider, line: &Value) -> Line {
        let (endpoint, body) = match provider {
            Provider::OpenAi => (routes::endpoints().find(|one| line["url"] == one.path), &line["body"]),
            Provider::Anthropic => (Some(messages::ENDPOINT), &line["params"]),
        };
        let mut orders = Orders::default();
        let mut run = || {
            let endpoint = endpoint.ok_or_else(|| ProviderError::invalid("url", "there is no such path"))?;
            let request = ModelRequest::read(body.to_string().as_bytes(), &endpoint, &self.default_orders)?;
            orders = request.orders.clone();
            match orders.status {
                Some(status) => Err(ProviderError::new(status, format!("failed with {status} as ordered"))),
                None => Ok((endpoint.whole)(&request)?.parse().unwrap_or_default()),
            }
        };
        let answer = run();
        let expires = orders.cut_after.is_some();
        let after = (orders.stall_after.is_none() && !expires).then_some(orders.delay);
        Line {
            custom_id: line["custom_id"].clone(),
            answer,
            after,
            expires,
            results_delay: orders.results_delay,
        }
    }

    /// Ends the batches that have nothing left to run.
    fn advance(&mut self) {
        for at in 0..self.batches.len() {
            let Batch { lines, began, ended, .. } = &self.batches[at];
            let is_over =
                |line: &Line| line.expires || line.after.is_some_and(|after| after <= began.elapsed());
            if ended.is_none() && lines.iter().all(is_over) {
                self.end(at, if lines.iter().any(|line| line.expires) { "expired" } else { "completed" });
            }
        }
    }

    /// Ends the batch at index `at` and adds its tokens to the bill. For OpenAI, also stores the output file.
    fn end(&mut self, at: usize, status: &'static str) {
        let batch = &mut self.batches[at];
        batch.ended = Some((status, batch.began.elapsed()));
        for answer in batch.lines.iter().filter_map(|line| batch.outcome(line)).flatten() {
            let sum = self.bill.entry(answer["model"].as_str().unwrap_or_default().to_owned()).or_default();
            *sum = [0, 1].map(|at| sum[at] + tokens(answer)[at]);
        }
        let result = |line: &Line| {
            let response = json!({"status_code": 200, "body": batch.outcome(line)?.as_ref().ok()?});
            Some(format!("{}\n", json!({"custom_id": line.custom_id, "response": response, "error": null})))
        };
        let text: String = batch.lines.iter().rev().filter_map(result).collect();
        if batch.provider == Provider::OpenAi && !text.is_empty() {
            let id = self.new_id("file-");
            self.keep(&id, "output.jsonl", "batch_output", text.into());
            self.batches[at].fixed["output_file_id"] = id.into();
        }
    }
}

impl Batch {
    /// A body that sends `results` after the longest `results_delay` of all lines.
    fn make_delayed_body(&self, results: Bytes) -> Body {
        let delay = self.lines.iter().map(|line| line.results_delay).max().unwrap_or_default();
        if delay.is_zero() {
            return results.into();
        }
        Body::from_stream(futures_util::stream::once(async move {
            tokio::time::sleep(delay).await;
            Ok::<_, !>(results)
        }))
    }

    /// The answer of a line. `None` if the batch still runs, or if it ended before the line was finished.
    fn outcome<'a>(&self, line: &'a Line) -> Option<&'a Result<Value, ProviderError>> {
        (line.after? <= self.ended?.1).then_some(&line.answer)
    }

    fn object(&self) -> Value {
        let outcomes = || self.lines.iter().filter_map(|line| self.outcome(line));
        let total = self.lines.len();
        let good = outcomes().filter(|outcome| outcome.is_ok()).count();
        let failed = outcomes().count() - good;
        let left = total - outcomes().count();
        let status = self.ended.map_or("in_progress", |(status, _)| status);
        let mut object = self.fixed.clone();
        object["id"] = self.id.as_str().into();
        if self.provider == Provider::OpenAi {
            object["status"] = status.into();
            object["request_counts"] = json!({"total": total, "completed": good, "failed": failed});
            let [input, output] =
                [0, 1].map(|at| outcomes().flatten().map(|answer| tokens(answer)[at]).sum::<u64>());
            object["usage"] =
                json!({"input_tokens": input, "output_tokens": output, "total_tokens": input + output});
            return object;
        }
        let left_if = |wanted| if status == wanted { left } else { 0 };
        object["request_counts"] = json!({"succeeded": good, "errored": failed,
            "processing": left_if("in_progress"), "canceled": left_if("cancelled"), "expired": left_if("expired")});
        object["processing_status"] = if self.ended.is_some() { "ended" } else { status }.into();
        if self.ended.is_none() {
            object["results_url"] = Value::Null;
        }
        object
    }
}

//! The HTTP routes of the mock provider, and the steps that all its answers share.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, USER_AGENT};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use futures_util::StreamExt;
use serde_json::{Value, json};

use super::answer::CREATED;
use super::background::{Background, Found};
use super::connections::Closed;
use super::error::{Provider, ProviderError};
use super::events::{self, Event, Events};
use super::limits::{BODY_BYTES_MAX, TOKENS_DEFAULT};
use super::orders::Orders;
use super::request::ModelRequest;
use super::seen::{Entry, RequestEnd, Seen};
use super::{batches, chat, completions, embeddings, media, messages, responses, strict};

/// The models that `GET /v1/models` lists: those of the sample plan. The stand-in answers for any other model too.
const MODELS: [&str; 3] = ["large", "small", "embedding"];
const JSON: &str = "application/json";

/// A path on which a model answers.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    /// The path.
    pub path: &'static str,
    /// The provider whose formats it has.
    pub provider: Provider,
    /// The field with the input of the model.
    pub prompt: &'static str,
    /// Whether a request has to limit its answer.
    pub needs_length: bool,
    /// Makes the answer as one document.
    pub whole: fn(&ModelRequest) -> Result<String, ProviderError>,
    /// Makes the answer as events, if the path supports streams.
    pub events: Option<fn(ModelRequest) -> Events>,
}

const ENDPOINTS: [Endpoint; 6] = [
    chat::ENDPOINT,
    completions::ENDPOINT,
    responses::ENDPOINT,
    embeddings::ENDPOINT,
    messages::ENDPOINT,
    messages::COUNT,
];

/// All paths on which a model answers.
pub fn endpoints() -> impl Iterator<Item = Endpoint> {
    ENDPOINTS.into_iter().chain(media::ENDPOINTS)
}

/// What all requests share.
#[derive(Clone)]
struct StandInState {
    seen: Seen,
    /// The default orders. A request can override them.
    default_orders: Arc<Orders>,
    background: Background,
    usages: responses::StoredUsages,
}

/// All routes of the stand-in.
pub fn routes(seen: Seen, default_orders: Orders) -> Router {
    let batches = batches::routes(default_orders.clone());
    let shared = StandInState {
        seen,
        default_orders: Arc::new(default_orders),
        background: Background::default(),
        usages: responses::StoredUsages::default(),
    };
    let mut routes = Router::new()
        .route("/v1/models", get(models))
        .route("/v1/responses/{id}", get(serve_stored_response).delete(serve_stored_response))
        .route("/v1/responses/{id}/cancel", post(serve_stored_response))
        .route(
            "/stand-in/requests",
            get(async |State(shared): State<StandInState>| document(&shared.seen.document())),
        );
    for endpoint in endpoints() {
        let handler =
            async move |State(shared): State<StandInState>, uri: Uri, headers: HeaderMap, body: Bytes| {
                let query = uri.query().unwrap_or_default();
                let answered = answer(endpoint, &shared, query, &headers, &body).await;
                let mut response = answered.unwrap_or_else(|error| error.respond(endpoint.provider));
                if endpoint.provider == Provider::Anthropic {
                    messages::put_headers(response.headers_mut());
                }
                response
            };
        routes = routes.route(endpoint.path, post(handler));
    }
    routes
        .fallback(refuse_unknown_path)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(shared)
        .merge(batches)
}

async fn answer(
    endpoint: Endpoint,
    shared: &StandInState,
    query: &str,
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<Response, ProviderError> {
    let mut request =
        ModelRequest::read(&media::as_json(headers, body).await?, &endpoint, &shared.default_orders)?;
    let client = headers.get(USER_AGENT).map_or(&[][..], |name| name.as_bytes());
    // Claude Code and Codex always allow a very long answer, so end theirs early by default.
    if client.starts_with(b"claude-cli/") || client.starts_with(b"codex") {
        request.orders.stop_after.get_or_insert(TOKENS_DEFAULT);
    }
    let mut entry = shared.seen.record_arrival(endpoint.path, query, &request, headers);
    if let Some(orders) = entry.ask_director() {
        request.add_orders(&orders)?;
    }
    check_request(endpoint.provider, headers, &request, &mut entry)?;

    // Play the delay and the faults that are ordered before the first byte.
    if !request.orders.delay.is_zero() {
        tokio::time::sleep(request.orders.delay).await;
    }
    if request.orders.stall_after == Some(0) {
        std::future::pending::<()>().await;
    }
    if request.orders.cut_after == Some(0) {
        entry.end(RequestEnd::Cut);
        let mut response = Response::new(Body::empty());
        response.extensions_mut().insert(Closed);
        return Ok(response);
    }
    if let Some(status) = request.orders.status {
        entry.end(RequestEnd::Failed);
        return Err(ProviderError::new(status, format!("failed with {status} as ordered")));
    }

    // Answer with a queued background response, a stream, or one document.
    let is_response = endpoint.path == responses::ENDPOINT.path;
    let is_background = is_response && request.fields.get("background") == Some(&Value::Bool(true));
    if is_response && !is_background {
        shared.usages.keep(&request);
    }
    if is_background {
        let queued = shared.background.begin(&request);
        if !request.stream {
            entry.end(RequestEnd::Answered);
            return Ok(document(&queued));
        }
    }
    match endpoint.events {
        Some(events) if request.stream => {
            let orders = request.orders.clone();
            let headers = [(CONTENT_TYPE, "text/event-stream; charset=utf-8"), (CACHE_CONTROL, "no-cache")];
            let id = is_background.then(|| responses::id(&request));
            let body = events::body(events(request), orders, endpoint.provider, entry);
            let Some(id) = id else { return Ok((headers, body).into_response()) };
            let background = shared.background.clone();
            let goes_on = move |_: &_| std::future::ready(!background.is_cancelled(&id));
            Ok((headers, Body::from_stream(body.into_data_stream().take_while(goes_on))).into_response())
        }
        _ => respond_without_stream(&request, (endpoint.whole)(&request)?, endpoint, entry).await,
    }
}

/// Refuses a request that breaks a rule of strict mode, or has a field that the orders forbid.
fn check_request(
    provider: Provider,
    headers: &HeaderMap,
    request: &ModelRequest,
    entry: &mut Entry,
) -> Result<(), ProviderError> {
    if request.orders.is_strict {
        strict::check(provider, headers, request).inspect_err(|_| entry.end(RequestEnd::Failed))?;
    }
    if let Some(context) = request.orders.context_tokens
        && request.prompt_tokens + request.max_tokens.unwrap_or(1) > context
    {
        entry.end(RequestEnd::Failed);
        // vLLM names both fields, whichever the request has.
        let problem = format!(
            "max_tokens or max_completion_tokens and the prompt exceed the context of {context} tokens"
        );
        return Err(ProviderError::invalid("max_tokens", problem));
    }
    if let Some(field) = request.orders.refuses.iter().find(|field| request.fields.contains_key(*field)) {
        entry.end(RequestEnd::Failed);
        return Err(ProviderError::invalid(field, format!("unrecognized request argument: {field}")));
    }
    Ok(())
}

async fn respond_without_stream(
    request: &ModelRequest,
    text: String,
    Endpoint { path, provider, .. }: Endpoint,
    mut entry: Entry,
) -> Result<Response, ProviderError> {
    let kind = media::content_type(path, request).unwrap_or(JSON);
    if !request.orders.pause.is_zero() {
        tokio::time::sleep(request.duration()).await;
    }
    if request.orders.cut_after.is_none() && request.orders.stall_after.is_none() {
        entry.end(RequestEnd::Answered);
        return Ok(([(CONTENT_TYPE, kind)], text).into_response());
    }
    // Announces the whole length, sends half of it, then plays the fault.
    let (first, second) = text.as_bytes().split_at(text.len() / 2);
    let halves = [Event::piece(first), Event::piece(second)];
    let after_one = |order: Option<u64>| order.map(|_| 1);
    let orders = Orders {
        cut_after: after_one(request.orders.cut_after),
        stall_after: after_one(request.orders.stall_after),
        ..Orders::default()
    };
    let headers = [(CONTENT_TYPE, kind.to_owned()), (CONTENT_LENGTH, text.len().to_string())];
    Ok((headers, events::body(Box::new(halves.into_iter()), orders, provider, entry)).into_response())
}

fn document(document: &Value) -> Response {
    ([(CONTENT_TYPE, JSON)], document.to_string()).into_response()
}

/// The list has the fields of both providers, since the path is the same.
async fn models() -> Response {
    let model = |id: &str| {
        json!({
            "id": id,
            "object": "model",
            "created": CREATED,
            "owned_by": "stand-in",
            "type": "model",
            "display_name": id,
            "created_at": "2026-01-01T00:00:00Z",
            "lifecycle": "active",
        })
    };
    document(&json!({
        "object": "list",
        "data": MODELS.map(model),
        "has_more": false,
        "first_id": MODELS[0],
        "last_id": MODELS[MODELS.len() - 1],
    }))
}

/// Returns a stored response. The stand-in stores only background responses whole. So it also answers for any other id that it
/// could have issued.
async fn serve_stored_response(
    State(shared): State<StandInState>,
    method: Method,
    Path(id): Path<String>,
) -> Result<Response, ProviderError> {
    let found = match method {
        Method::POST => shared.background.cancel(&id),
        Method::DELETE => shared.background.delete(&id),
        _ => shared.background.find(&id),
    };
    let has_mock_id_format = id.strip_prefix("resp_").is_some_and(|mark| mark.len() == 16);
    match found {
        Found::Response(response) => Ok(document(&response)),
        Found::Other if has_mock_id_format => Ok(document(
            &json!({"id": id, "object": "response", "status": "completed", "usage": shared.usages.find(&id)}),
        )),
        Found::Other | Found::Deleted => {
            Err(ProviderError::new(StatusCode::NOT_FOUND, format!("Response with id '{id}' not found.")))
        }
    }
}

async fn refuse_unknown_path(method: Method, uri: Uri) -> ProviderError {
    ProviderError::new(StatusCode::NOT_FOUND, format!("unknown request: {method} {}", uri.path()))
}

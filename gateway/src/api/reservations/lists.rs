//! `POST /v1/reservations/calls`: several calls of this API in one request.
//!
//! A list saves only the work of HTTP. Each call goes through its usual handler, and has its own id, status and retry. The calls
//! run side by side, and each is answered as soon as it ends.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tower::Service;
use tracing::Instrument;

use super::call::read_whole_body;
use super::operations::single_routes;
use super::problem::{ReservationProblem, invalid};
use crate::answer::{ErrorAnswer, RequestNotes, format_for_message, request_id};
use crate::api::JsonApi;
use crate::api::description::{Description, EXAMPLE_IDS, PROBLEM, schema_of};
use crate::identity::Caller;
use crate::limits::{LISTED_CALLS_MAX, RESERVATION_BODY_BYTES_MAX};
use crate::spans;

pub(super) const PATH: &str = "/v1/reservations/calls";
const JSON_LINES: &str = "application/x-ndjson";

/// A call of the API for reservations
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListedCall {
    method: String,
    /// With its query
    path: String,
    #[schemars(with = "Option<Value>")]
    body: Option<Box<RawValue>>,
}

/// The answer that a call would have got alone
#[derive(Serialize, JsonSchema)]
struct ListedAnswer<'a> {
    /// The place of the call in the list, from 0
    index: usize,
    status: u16,
    /// Their names are in lower case
    headers: BTreeMap<&'a str, &'a str>,
    #[schemars(with = "Value")]
    body: Option<&'a RawValue>,
}

/// The calls that a list may have. They get their `JsonApi` once.
#[derive(Default)]
pub(super) struct ListedRoutes(OnceLock<Router>);

pub(super) async fn run(
    State(api): State<Arc<JsonApi>>,
    Extension(routes): Extension<Arc<ListedRoutes>>,
    request: Request,
) -> Result<Response, ErrorAnswer> {
    let (head, body) = request.into_parts();
    let arrival_timeout = Duration::from_millis(api.config.requests.arrival_ms);
    let bytes_max = LISTED_CALLS_MAX * RESERVATION_BODY_BYTES_MAX;
    let body = read_whole_body(arrival_timeout, bytes_max, &head.headers, body).await?;
    let calls: Vec<ListedCall> = serde_json::from_slice(&body).map_err(|error| {
        invalid(format!("the body must be a list of calls: {}", format_for_message(&error.to_string())))
    })?;
    if calls.len() > LISTED_CALLS_MAX {
        return Err(invalid(format!("a list may have at most {LISTED_CALLS_MAX} calls; send several lists")));
    }
    let requests = calls.into_iter().enumerate().map(|(index, call)| {
        call.into_request(&head)
            .map_err(|error| invalid(format!("call {index} of the list is wrong: {error}")))
    });
    let requests = requests.collect::<Result<Vec<Request>, _>>()?;

    let router = routes.0.get_or_init(|| single_routes().with_state(Arc::clone(&api)));
    let running: FuturesUnordered<_> = requests
        .into_iter()
        .enumerate()
        .map(|(index, request)| answer(Arc::clone(&api), router.clone(), index, request))
        .collect();
    let lines = running.ready_chunks(LISTED_CALLS_MAX).map(|lines| Ok::<_, !>(lines.concat()));
    // nginx would keep the first answers back until the last one is there.
    let headers = [(CONTENT_TYPE, JSON_LINES), (HeaderName::from_static("x-accel-buffering"), "no")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

impl ListedCall {
    /// The call has the caller and the trace of its list. An idempotency key must be in its own body.
    fn into_request(self, list: &Parts) -> Result<Request, axum::http::Error> {
        let mut request = Request::builder().method(self.method.as_str()).uri(self.path);
        if let Some(caller) = list.extensions.get::<Arc<Caller>>() {
            request = request.extension(Arc::clone(caller));
        }
        if let Some(trace) = list.headers.get("traceparent") {
            request = request.header("traceparent", trace);
        }
        request.body(self.body.map_or_else(Body::empty, |body| Box::<str>::from(body).into_string().into()))
    }
}

/// Runs a call, and returns its line. Like a request, it has a span and an id by which its error can be found.
async fn answer(api: Arc<JsonApi>, mut router: Router, index: usize, request: Request) -> Vec<u8> {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let span = spans::request(method.as_str(), uri.path(), request.headers());
    let caller = request.extensions().get::<Arc<Caller>>().cloned();
    let running = async {
        if let Some(Caller::Tenant { tenant, user, .. }) = caller.as_deref() {
            spans::note_caller(Some(tenant), user.as_ref());
            RequestNotes::note_caller(Some(tenant), user.as_ref());
        }
        let Ok(response) = router.call(request).await;
        match response.status() {
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED
                if !response.headers().contains_key(CONTENT_TYPE) =>
            {
                invalid("a list may only have calls of /v1/reservations/{id} and /v1/usage").into_response()
            }
            _ => response,
        }
    };
    let (mut response, notes) = RequestNotes::collect(running).instrument(span.clone()).await;
    span.in_scope(|| request_id::add(&mut response));
    api.recent_errors.keep(&method, &uri, &response, notes);

    let (head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let headers = head.headers.iter().filter(|(name, _)| ![CONTENT_TYPE, CONTENT_LENGTH].contains(name));
    let answer = ListedAnswer {
        index,
        status: head.status.as_u16(),
        headers: headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))).collect(),
        body: serde_json::from_slice(&body).ok(),
    };
    let mut line = serde_json::to_vec(&answer).unwrap_or_default();
    line.push(b'\n');
    line
}

pub(super) fn describe(all: &mut Description) {
    let mut entry = all.add("runCalls", &format!("POST {PATH}"), "Runs several of these calls side by side");
    entry.set("tags", ["reservations"]).body(schema_of::<Vec<ListedCall>>);
    let example = json!([{"method": "GET", "path": format!("/v1/reservations/{}", EXAMPLE_IDS[0])}]);
    entry.set_at("/requestBody/content/application~1json", "example", example);
    entry.answer(
        "200",
        "One line for each call, as soon as it ends",
        JSON_LINES,
        schema_of::<ListedAnswer<'_>>,
    );
    let problems = [
        ("400", "The list is malformed, or too long. No call was run"),
        ("401", "The credential is missing or not valid"),
        ("403", "The credential may not reserve"),
        ("408", "The body did not arrive in time"),
        ("413", "The body is too large"),
        (
            "503",
            "The credential cannot be checked now, or the tenant has its share of connections. No call was run",
        ),
    ];
    entry.answers(&problems, PROBLEM, schema_of::<ReservationProblem>);
}

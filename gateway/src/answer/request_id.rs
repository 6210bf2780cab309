//! Gives each response an id that its caller can quote.

use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use holdfast_client::ReservationId;

use super::{REQUEST_ID, RESERVATION};
use crate::{spans, unix_ms};

/// The headers in which the SDKs of OpenAI and Anthropic look for the id of a failed request.
const OF_SDKS: [HeaderName; 2] =
    [HeaderName::from_static("x-request-id"), HeaderName::from_static("request-id")];

/// The id is that of the reservation, if the response names one.
pub(crate) fn add(response: &mut Response) {
    let status = response.status();
    let headers = response.headers_mut();
    let new = || HeaderValue::try_from(ReservationId::from_parts(unix_ms(), rand::random()).to_string()).ok();
    let Some(id) = headers.get(RESERVATION).cloned().or_else(new) else { return };
    spans::note(|span| {
        span.record("holdfast.request_id", id.to_str().ok());
        span.record("http.response.status_code", i64::from(status.as_u16()));
        span.record("otel.status_code", status.is_server_error().then_some("error"));
    });
    if status.as_u16() >= 400 && !OF_SDKS.iter().any(|name| headers.contains_key(name)) {
        headers.extend(OF_SDKS.map(|name| (name, id.clone())));
    }
    headers.insert(REQUEST_ID, id);
}

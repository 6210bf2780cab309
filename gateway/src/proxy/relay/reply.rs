//! Sends the response of a forwarded request to its caller, and adds the gateway's own headers, such as the quota and
//! the cost. The last part of the response (`ReplyTail`) is kept back until the request is settled.

use std::borrow::Cow;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream;
use holdfast_client::admission::engine::Execution;
use holdfast_client::{ReservationId, TenantId};
use holdfast_proto::ledger::ids::ShardId;
use holdfast_proto::v1::QuotaLine;
use serde::de::IgnoredAny;
use tokio::sync::{mpsc, oneshot};

use crate::answer::{ErrorAnswer, RESERVATION, RemainingQuota};
use crate::large_work::run_blocking_if_large;
use crate::proxy::services::idempotency::Key;
use crate::proxy::services::replays::Replays;
use crate::proxy::stored::ids::TenantIds;
use crate::upstream::headers::for_caller;

/// Receives the answer, or the reason why there is none.
pub(crate) type ResponseSender = oneshot::Sender<Result<Response, ErrorAnswer>>;

/// A part of a body, or an error if the body ends too early.
pub(crate) type Part = Result<Bytes, std::io::Error>;

/// The header that says what a request has cost.
pub(super) const COST: &str = "x-holdfast-cost";

/// Makes nginx pass each part of a response on at once.
pub(super) const UNBUFFERED: (HeaderName, HeaderValue) =
    (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));

/// What the gateway adds to every answer to one request.
pub(crate) struct ReplyContext {
    remaining_quota: RemainingQuota,
    pub(crate) reservation: Option<ReservationId>,
    /// Set if the request was admitted on an emergency shard.
    shard: Option<ShardId>,
    key: Option<Key>,
    ids: Option<TenantIds>,
    /// Known when the request has ended.
    pub(crate) cost: Option<String>,
    /// Set if the price is a guess: what the caller can do about that.
    pub(crate) advice_on_guess: Option<&'static str>,
    /// The name of the fallback that answers.
    pub(crate) fallback: Option<HeaderValue>,
}

/// What the caller still has to get when the attempts are over.
pub(crate) enum ReplyTail {
    /// Nothing: the caller has gone.
    Nobody,
    /// An error.
    Error(ResponseSender, ErrorAnswer),
    /// The whole answer.
    Whole { caller: ResponseSender, status: StatusCode, headers: HeaderMap, body: Bytes },
    /// The end of a stream.
    Stream { parts: mpsc::Sender<Part>, rest: Bytes, is_whole: bool },
    /// The end of a stream that has failed, and has an error event.
    Cut { parts: mpsc::Sender<Part>, rest: Bytes, outcome: RequestOutcome, has_content: bool },
}

/// How a request has ended for its caller.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestOutcome {
    /// The caller has got a whole response of the provider, which may be a refusal.
    Done,
    HungUp,
    BrokenOff,
    /// The caller has got the gateway's error with this code.
    Error(&'static str),
}

impl RequestOutcome {
    /// The name in metrics.
    pub(crate) fn label(self) -> &'static str {
        match self {
            RequestOutcome::Done => "done",
            RequestOutcome::HungUp => "hung_up",
            RequestOutcome::BrokenOff => "broken_off",
            RequestOutcome::Error(code) => code,
        }
    }
}

impl ReplyTail {
    pub(crate) fn outcome(&self) -> RequestOutcome {
        match self {
            ReplyTail::Nobody => RequestOutcome::HungUp,
            ReplyTail::Error(_, error) => RequestOutcome::Error(error.code()),
            ReplyTail::Stream { is_whole: false, parts, .. }
            | ReplyTail::Cut { parts, has_content: true, .. }
                if parts.is_closed() =>
            {
                RequestOutcome::HungUp
            }
            ReplyTail::Whole { caller, .. } if caller.is_closed() => RequestOutcome::HungUp,
            ReplyTail::Stream { is_whole: false, .. } => RequestOutcome::BrokenOff,
            ReplyTail::Cut { outcome, .. } => *outcome,
            ReplyTail::Whole { .. } | ReplyTail::Stream { .. } => RequestOutcome::Done,
        }
    }

    /// Takes out the caller if it has got nothing yet.
    pub(crate) fn take_caller(&mut self) -> Option<ResponseSender> {
        match std::mem::replace(self, ReplyTail::Nobody) {
            ReplyTail::Error(caller, _) | ReplyTail::Whole { caller, .. } => Some(caller),
            ReplyTail::Nobody | ReplyTail::Stream { .. } | ReplyTail::Cut { .. } => None,
        }
    }

    /// The error label: the provider's status if it is not a success, or else any outcome other than `done`.
    pub(crate) fn error(&self) -> Option<Cow<'static, str>> {
        match self {
            ReplyTail::Whole { status, .. } if !status.is_success() => {
                Some(status.as_str().to_owned().into())
            }
            _ => match self.outcome() {
                RequestOutcome::Done => None,
                outcome => Some(outcome.label().into()),
            },
        }
    }

    /// Whether the caller got nothing of an answer.
    pub(crate) fn is_unanswered(&self) -> bool {
        matches!(self, ReplyTail::Nobody | ReplyTail::Error(..) | ReplyTail::Cut { has_content: false, .. })
    }

    /// Sends the rest of the answer to the caller, who may have disconnected.
    pub(crate) async fn deliver(self, reply: &ReplyContext, replays: &Replays, tenant: &TenantId) {
        match self {
            ReplyTail::Nobody => {}
            ReplyTail::Error(caller, error) => {
                drop(caller.send(Err(error.with_reservation(reply.reservation))));
            }
            ReplyTail::Whole { caller, status, headers, body } => {
                let headers = reply.headers(&headers);
                let body = reply.add_shard_name(&headers, reply.tag_ids(body));
                // The answer is kept for repeated requests, also if the provider refused. Failed requests end as
                // `ReplyTail::Error` and may be tried again.
                if let Some(key) = reply.key {
                    replays.keep(tenant, key, status, &headers, &body);
                }
                drop(caller.send(Ok(respond(status, headers, Body::from(body)))));
            }
            // End the body normally. An aborted connection may lose its last bytes, which have the error event.
            ReplyTail::Cut { parts, rest, .. } => drop(parts.send(Ok(rest)).await),
            ReplyTail::Stream { parts, rest, is_whole } => {
                if !rest.is_empty() {
                    drop(parts.send(Ok(rest)).await);
                }
                if !is_whole {
                    // Aborts the connection too, so that the caller does not mistake a partial answer for a complete one.
                    drop(parts.send(Err(std::io::Error::other("the answer broke off"))).await);
                }
            }
        }
    }
}

impl ReplyContext {
    /// Notes that the request runs without the maximum that the gateway had added.
    pub(crate) fn forget_granted(&mut self) {
        self.remaining_quota.set_granted(None);
    }

    pub(crate) fn new(
        remaining_quota: RemainingQuota,
        execution: &Execution,
        key: Option<Key>,
        ids: Option<TenantIds>,
    ) -> Self {
        let (reservation, shard) = match execution {
            Execution::Uncounted(_) => (None, None),
            Execution::ByLedger(running) => (Some(running.id()), None),
            Execution::ByShard(run) => (None, Some(run.shard())),
        };
        ReplyContext {
            remaining_quota,
            reservation,
            shard,
            key,
            ids,
            cost: None,
            advice_on_guess: None,
            fallback: None,
        }
    }

    /// Records which upstream answers, by its index.
    pub(crate) fn set_upstream(&mut self, index: usize) {
        if let Some(ids) = &mut self.ids {
            ids.set_upstream(index);
        }
    }

    /// Marks the ids of stored objects as the tenant's. Takes a whole body or whole events.
    pub(crate) fn tag_ids(&self, text: Bytes) -> Bytes {
        match &self.ids {
            Some(ids) => run_blocking_if_large(text.len(), || ids.tag_ids(text)),
            None => text,
        }
    }

    /// Replaces the quota rows with newer ones.
    pub(crate) fn renew(&mut self, rows: &[QuotaLine]) {
        self.remaining_quota.update_rows(rows);
    }

    fn headers(&self, upstream: &HeaderMap) -> HeaderMap {
        let mut headers = for_caller(upstream);
        match self.reservation.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
            Some(value) => drop(headers.insert(RESERVATION, value)),
            None => drop(headers.remove(RESERVATION)),
        }
        match self.cost.as_deref().and_then(|cost| HeaderValue::from_str(cost).ok()) {
            Some(value) => drop(headers.insert(COST, value)),
            None => drop(headers.remove(COST)),
        }
        if let Some(Ok(value)) = self.advice_on_guess.map(|advice| format!("guessed; {advice}").parse()) {
            headers.insert("x-holdfast-price", value);
        }
        if let Some(name) = &self.fallback {
            headers.insert("x-holdfast-fallback", name.clone());
        }
        match self.shard.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
            // Only the ledger knows what is left of the quota.
            Some(value) => {
                headers.insert("x-holdfast-shard", value);
                self.remaining_quota.write_granted(&mut headers);
            }
            None => self.remaining_quota.write(&mut headers),
        }
        headers
    }

    /// Adds the shard that admitted the request to an answer that is a JSON object.
    fn add_shard_name(&self, headers: &HeaderMap, body: Bytes) -> Bytes {
        let Some(shard) = self.shard else { return body };
        if headers.contains_key(CONTENT_ENCODING) {
            return body;
        }
        let start = body.iter().position(|byte| !byte.is_ascii_whitespace()).unwrap_or(0);
        let is_object = body.get(start) == Some(&b'{') && serde_json::from_slice::<IgnoredAny>(&body).is_ok();
        if !is_object {
            return body;
        }
        let rest = &body[start + 1..];
        let is_empty = rest.iter().find(|byte| !byte.is_ascii_whitespace()) == Some(&b'}');
        let mut named = format!("{{\"holdfast\":{{\"shard\":\"{shard}\"}}").into_bytes();
        named.extend_from_slice(if is_empty { b"" } else { b"," });
        named.extend_from_slice(rest);
        named.into()
    }

    /// Begins a streamed answer. Its parts come through the channel.
    pub(crate) fn begin_stream(
        &self,
        status: StatusCode,
        upstream: &HeaderMap,
        mut parts: mpsc::Receiver<Part>,
    ) -> Response {
        let body = Body::from_stream(stream::poll_fn(move |context| parts.poll_recv(context)));
        let mut headers = self.headers(upstream);
        headers.extend([UNBUFFERED]);
        respond(status, headers, body)
    }
}

fn respond(status: StatusCode, headers: HeaderMap, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

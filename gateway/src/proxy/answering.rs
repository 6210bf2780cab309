//! Passes answers on to the caller.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures_util::stream;
use holdfast_client::{ReservationId, TenantId};
use holdfast_https::{PooledBody, with_causes};
use holdfast_proto::ledger::ids::ShardId;
use holdfast_proto::v1::QuotaLine;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use serde::de::IgnoredAny;
use tokio::sync::mpsc;

use super::Proxy;
use super::coalesce::Coalesced;
use super::exchange::{Caller, Counted, stopping};
use super::replay::Replays;
use super::request::Key;
use super::stored::TenantIds;
use super::upstream_errors::OF_ACCOUNT;
use crate::answer::{ErrorAnswer, Standing};
use crate::config::Upstream;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::DONE_TIMEOUT;
use crate::llm::{Api, Events, Form, Seen, without_account_error};
use crate::upstream::headers::for_caller;

/// A part of a body, or an error if the body ends too early.
pub(super) type Part = Result<Bytes, std::io::Error>;

/// The header that says what a request has cost.
pub(super) const COST: &str = "x-holdfast-cost";

/// What the gateway adds to every answer to one request.
pub(super) struct Answering {
    standing: Standing,
    reservation: Option<ReservationId>,
    shard: Option<ShardId>,
    key: Option<Key>,
    ids: Option<TenantIds>,
    /// Known when the request has ended.
    pub(super) cost: Option<String>,
}

/// What the caller still has to get when the exchange is over.
pub(super) enum Last {
    /// Nothing: the caller has gone.
    Nobody,
    /// An error.
    Problem(Caller, ErrorAnswer),
    /// The whole answer.
    Whole { caller: Caller, status: StatusCode, headers: HeaderMap, body: Bytes },
    /// The end of a stream.
    Stream { parts: mpsc::Sender<Part>, rest: Bytes, is_whole: bool },
    /// The end of a stream that the gateway has cut because it stops. `rest` ends with an error event.
    Cut { parts: mpsc::Sender<Part>, rest: Bytes },
}

/// The result of passing on a stream.
pub(super) struct Passed {
    pub(super) seen: Seen,
    /// The end of the stream, kept back until the request is settled.
    pub(super) rest: Bytes,
    /// Whether the upstream ended the stream without a fault.
    pub(super) is_whole: bool,
    /// Set if the gateway has cut the stream because it stops: the last event, or nothing. `rest` has only whole events then.
    pub(super) cut_after: Option<Bytes>,
    /// When the model's first token arrived.
    pub(super) first_token: Option<Instant>,
}

impl Last {
    /// Ends a stream with `rest` and an error event. `before`: the last event of the upstream.
    pub(super) fn cut(
        parts: mpsc::Sender<Part>,
        rest: &[u8],
        (api, form): (&Api, Form),
        before: &[u8],
    ) -> Last {
        Last::Cut { parts, rest: [rest, stopping().event(api, form, before).as_bytes()].concat().into() }
    }

    /// The outcome under which the request is counted.
    pub(super) fn outcome(&self) -> &'static str {
        match self {
            Last::Nobody => "hung_up",
            Last::Problem(_, problem) => problem.code(),
            Last::Stream { is_whole: false, .. } => "broken_off",
            Last::Cut { .. } => stopping().code(),
            Last::Whole { .. } | Last::Stream { .. } => "done",
        }
    }

    /// Takes out the caller if it has got nothing yet, so that another upstream can answer it.
    pub(super) fn take_caller(&mut self) -> Option<Caller> {
        match std::mem::replace(self, Last::Nobody) {
            Last::Problem(caller, _) | Last::Whole { caller, .. } => Some(caller),
            Last::Nobody | Last::Stream { .. } | Last::Cut { .. } => None,
        }
    }

    /// Waits until the caller hangs up.
    pub(super) async fn hung_up(&mut self) {
        if let Last::Problem(caller, _) | Last::Whole { caller, .. } = self {
            caller.closed().await;
        }
    }

    /// The error label: the provider's status if it is not a success, or else any outcome other than `done`.
    pub(super) fn error(&self) -> Option<Cow<'static, str>> {
        match self {
            Last::Whole { status, .. } if !status.is_success() => Some(status.as_str().to_owned().into()),
            _ => Some(self.outcome()).filter(|outcome| *outcome != "done").map(Cow::Borrowed),
        }
    }

    /// Whether the caller got nothing of an answer.
    pub(super) fn is_unanswered(&self) -> bool {
        matches!(self, Last::Nobody | Last::Problem(..))
    }

    /// Sends the rest of the answer to the caller, who may have disconnected.
    pub(super) async fn deliver(self, answering: &Answering, replays: &Replays, tenant: &TenantId) {
        match self {
            Last::Nobody => {}
            Last::Problem(caller, problem) => {
                drop(caller.send(Err(problem.with_reservation(answering.reservation))));
            }
            Last::Whole { caller, status, headers, body } => {
                let headers = answering.headers(&headers);
                let body = answering.named(&headers, answering.tagged(body));
                // The answer is kept for repeated requests, also if the provider refused. Failed requests end as
                // `Last::Problem` and may be tried again.
                if let Some(key) = answering.key {
                    replays.keep(tenant, key, status, &headers, &body);
                }
                drop(caller.send(Ok(respond(status, headers, Body::from(body)))));
            }
            // The body ends in order: an aborted connection may lose its last bytes.
            Last::Cut { parts, rest } => drop(parts.send(Ok(rest)).await),
            Last::Stream { parts, rest, is_whole } => {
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

impl Answering {
    pub(super) fn new(
        standing: Standing,
        counted: &Counted,
        key: Option<Key>,
        ids: Option<TenantIds>,
    ) -> Self {
        let (reservation, shard) = match counted {
            Counted::Not(_) => (None, None),
            Counted::ByLedger(running) => (Some(running.id()), None),
            Counted::ByShard(run) => (None, Some(run.shard())),
        };
        Answering { standing, reservation, shard, key, ids, cost: None }
    }

    /// Records which upstream answers, by its index.
    pub(super) fn answered_by(&mut self, index: usize) {
        if let Some(ids) = &mut self.ids {
            ids.answered_by(index);
        }
    }

    /// Marks the ids of stored objects as the tenant's. Takes a whole body or whole events.
    fn tagged(&self, text: Bytes) -> Bytes {
        match &self.ids {
            Some(ids) => ids.tagged(text),
            None => text,
        }
    }

    /// Replaces the quota lines with newer ones.
    pub(super) fn renew(&mut self, lines: &[QuotaLine]) {
        self.standing.renewed(lines);
    }

    fn headers(&self, upstream: &HeaderMap) -> HeaderMap {
        let mut headers = for_caller(upstream);
        if let Some(value) = self.reservation.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
            headers.insert(const { HeaderName::from_static("x-holdfast-reservation") }, value);
        }
        match self.cost.as_deref().and_then(|cost| HeaderValue::from_str(cost).ok()) {
            Some(value) => drop(headers.insert(COST, value)),
            None => drop(headers.remove(COST)),
        }
        match self.shard.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
            // Only the ledger knows what is left of the quota.
            Some(value) => drop(headers.insert("x-holdfast-shard", value)),
            None => self.standing.write(&mut headers),
        }
        headers
    }

    /// Adds the shard that admitted the request to an answer that is a JSON object.
    fn named(&self, headers: &HeaderMap, body: Bytes) -> Bytes {
        let Some(shard) = self.shard.filter(|_| !headers.contains_key(CONTENT_ENCODING)) else { return body };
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
    pub(super) fn streamed(
        &self,
        status: StatusCode,
        upstream: &HeaderMap,
        mut parts: mpsc::Receiver<Part>,
    ) -> Response {
        let body = Body::from_stream(stream::poll_fn(move |context| parts.poll_recv(context)));
        respond(status, self.headers(upstream), body)
    }

    /// Passes a stream on, event by event, until it reports its end, ends, breaks off, or the caller or gateway stops it.
    /// `is_background`: also reads the provider's id of the response if the caller has hung up.
    pub(super) async fn pass_on(
        &self,
        body: PooledBody,
        parts: &mpsc::Sender<Part>,
        hides_usage: bool,
        is_background: bool,
        upstream: &Upstream,
        proxy: &Proxy,
    ) -> Passed {
        let pause = Duration::from_millis(upstream.pause_ms);
        let unread = Duration::from_millis(proxy.config.requests.unread_ms);
        let (mut events, mut seen) = (Events::default(), Seen::default());
        let mut rest = BytesMut::new();
        let (mut first_token, mut last_event, mut is_cut) = (None, Bytes::new(), false);
        let mut body = Coalesced::new(body);
        let is_whole = loop {
            let frame = tokio::select! {
                biased;
                frame = lazy_timeout(pause, body.next()) => frame,
                () = parts.closed(), if !is_background || seen.response.is_some() => break false,
                () = proxy.cut.cancelled() => {
                    is_cut = true;
                    break false;
                }
            };
            let bytes = match frame {
                Ok(Some(Ok(bytes))) => bytes,
                Ok(None) => break true,
                Ok(Some(Err(error))) => {
                    tracing::warn!(
                        error = with_causes(&error),
                        "a stream of the upstream broke off; the gateway settles what it has seen"
                    );
                    break false;
                }
                Err(_) => {
                    tracing::warn!(
                        "a stream of the upstream sent nothing for `upstream.pause_ms`; the gateway settles what it has seen"
                    );
                    break false;
                }
            };
            events.push(&bytes);
            // Events that arrived together are sent together.
            let mut part = BytesMut::with_capacity(bytes.len());
            while let Some(event) = events.next_event() {
                let shown = seen.look(&event) || !hides_usage;
                let event = hidden(event);
                if seen.done {
                    // The end of the stream is kept back until the request is settled.
                    rest.extend_from_slice(&event);
                } else if shown {
                    part.extend_from_slice(&event);
                    if !event.starts_with(b":") {
                        last_event = event;
                    }
                }
            }
            if first_token.is_none() && seen.has_written {
                first_token = Some(Instant::now());
            }
            let is_needed = is_background && seen.response.is_none();
            if !part.is_empty() {
                let room = tokio::select! {
                    biased;
                    room = lazy_timeout(unread, parts.reserve()) => room,
                    // A caller that reads slowly must not delay the settlement.
                    () = proxy.cut.cancelled() => {
                        part.unsplit(rest);
                        (rest, is_cut) = (part, !seen.done);
                        break seen.done;
                    }
                };
                match room {
                    Ok(Ok(room)) => room.send(Ok(self.tagged(part.freeze()))),
                    _ if is_needed => {}
                    _ => {
                        return Passed {
                            seen,
                            rest: Bytes::new(),
                            is_whole: false,
                            cut_after: None,
                            first_token,
                        };
                    }
                }
            }
            if seen.done {
                // The body usually ends right after this. Reading its end allows the connection to be used again.
                let _ =
                    lazy_timeout(DONE_TIMEOUT, async { while let Some(Ok(_)) = body.next().await {} }).await;
                break true;
            }
        };
        let left = events.rest();
        if !left.is_empty() {
            seen.look(&left);
            if !is_cut {
                rest.extend_from_slice(&hidden(left));
            }
        }
        let cut_after = is_cut.then_some(last_event);
        Passed { seen, rest: self.tagged(rest.freeze()), is_whole, cut_after, first_token }
    }
}

/// An event without the provider's words about the platform's account.
fn hidden(event: Bytes) -> Bytes {
    let Some(hidden) = without_account_error(&event, OF_ACCOUNT) else { return event };
    tracing::error!("a stream has failed because of this gateway's key or account at the upstream");
    hidden
}

fn respond(status: StatusCode, headers: HeaderMap, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Reads a whole body, within its limits.
pub(super) async fn collect(mut body: PooledBody, bounds: &Upstream) -> Result<Bytes, String> {
    let pause = Duration::from_millis(bounds.pause_ms);
    let mut whole = BytesMut::new();
    loop {
        match lazy_timeout(pause, body.frame()).await {
            Ok(None) => return Ok(whole.freeze()),
            Ok(Some(Ok(frame))) => whole.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data)),
            Ok(Some(Err(error))) => return Err(with_causes(&error)),
            Err(_) => return Err("the answer stalled".to_owned()),
        }
        if whole.len() as u64 > bounds.answer_bytes_max {
            return Err(format!("the answer has more than {} bytes", bounds.answer_bytes_max));
        }
        if body.is_end_stream() {
            return Ok(whole.freeze());
        }
    }
}

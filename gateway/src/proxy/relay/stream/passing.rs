//! Passes a streamed response on to the caller, event by event. If the caller disconnects, the gateway may continue to
//! read the stream, to learn its usage.

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use holdfast_https::{PooledBody, with_causes};
use tokio::sync::mpsc;

use super::coalesce::CoalescedBody;
use crate::answer::ErrorAnswer;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{DONE_TIMEOUT, USAGE_TIMEOUT};
use crate::llm::{Events, ExpectedFormat, Seen, data_of, redacted_event};
use crate::proxy::relay::attempt::Relay;
use crate::proxy::relay::reply::Part;
use crate::proxy::relay::upstream_errors::{self, OF_ACCOUNT};
use crate::proxy::stored::background::WorkLocation;
use crate::upstream::Upstream;

/// Why the gateway has stopped reading a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The stream has reported its end, or its body has ended without a fault.
    InOrder,
    /// The connection has broken.
    Broken,
    /// A timeout has passed.
    Silent,
    /// The caller has left.
    Abandoned,
    /// The gateway stops.
    Stopping,
}

/// The result of passing on a stream.
pub(super) struct StreamResult {
    pub(super) seen: Seen,
    pub(super) end: End,
    /// Why the gateway itself has broken the stream off, if it has.
    pub(super) own_error: Option<Box<ErrorAnswer>>,
    /// False if the caller has left, or has stopped reading.
    pub(super) has_caller: bool,
    /// The end of the stream, kept back until the request is settled.
    pub(super) rest: Bytes,
    /// The last event that the caller has got, or nothing.
    pub(super) last_event: Bytes,
    /// When the model's first token arrived.
    pub(super) first_token: Option<Instant>,
}

impl Relay<'_> {
    /// Reads the stream and sends its events to `parts`, except for the end, which is returned in `rest`. `began` is
    /// the start of the attempt.
    pub(super) async fn pass_on(
        &mut self,
        body: PooledBody,
        parts: &mpsc::Sender<Part>,
        expected: ExpectedFormat,
        upstream: &Upstream,
        began: Instant,
    ) -> StreamResult {
        let pause = Duration::from_millis(upstream.config.pause_ms);
        let unread_timeout = Duration::from_millis(self.services.config.requests.unread_ms);
        let mut body = CoalescedBody::new(body);
        let mut events = Events::default();
        let mut seen = Seen::default();
        let mut rest = BytesMut::new();
        let mut last_event = Bytes::new();
        let mut first_token = None;
        let mut caller_left_at = parts.is_closed().then(Instant::now);
        let mut has_answer = false;
        let mut own_error = None;
        let end = loop {
            // Wait for the next bytes.
            let silence_timeout = if seen.progress.has_answer(expected) {
                pause
            } else {
                self.next_bytes_timeout(upstream, began)
            };
            // After the caller has left, this is how much longer the stream is still worth reading.
            let read_time_left =
                caller_left_at.map_or(Duration::MAX, |at| self.remaining_read_time(&seen, at, upstream));
            if read_time_left.is_zero() {
                break End::Abandoned;
            }
            let frame = tokio::select! {
                biased;
                frame = lazy_timeout(silence_timeout.min(read_time_left), body.next()) => frame,
                () = parts.closed(), if caller_left_at.is_none() => {
                    caller_left_at = Some(Instant::now());
                    if first_token.is_none() && self.outlives_caller(upstream) {
                        self.record_hang(upstream, began);
                    }
                    continue;
                }
                () = self.services.cut.cancelled() => break End::Stopping,
            };
            let bytes = match frame {
                Ok(Some(Ok(bytes))) => bytes,
                Ok(None) => break End::InOrder,
                Ok(Some(Err(error))) => {
                    self.log_span().in_scope(|| {
                        tracing::warn!(
                            upstream = upstream.label(),
                            error = with_causes(&error),
                            "a stream of the upstream broke off"
                        )
                    });
                    break End::Broken;
                }
                Err(_) if read_time_left < silence_timeout => break End::Abandoned,
                Err(_) => {
                    let limit = if silence_timeout < pause { "first_content_ms" } else { "pause_ms" };
                    self.log_silent_stream(limit, upstream);
                    break End::Silent;
                }
            };

            // Read the events that are now complete.
            events.push(&bytes);
            // Events that arrived together are sent together.
            let mut part = BytesMut::with_capacity(bytes.len());
            while let Some(event) = events.next_event() {
                let is_for_caller = seen.look(&event) || !self.hides_usage;
                let event = hide_account(self, event, upstream);
                if seen.done {
                    // The end of the stream is kept back until the request is settled.
                    rest.extend_from_slice(&event);
                } else if is_for_caller {
                    part.extend_from_slice(&event);
                    if !event.starts_with(b":") {
                        last_event = event;
                    }
                }
            }

            // Record how far the answer has come.
            if first_token.is_none() && seen.has_written {
                first_token = Some(Instant::now());
            }
            if !has_answer && seen.progress.has_answer(expected) {
                has_answer = true;
                self.record_answer(upstream);
            }
            // The ledger must have the id of a running background response before the caller sees it.
            if let Some(stored) = self.stored.as_mut().filter(|stored| stored.lacks_id())
                && let Some(id) = seen.response.as_deref()
                && !seen.is_over
                && let Some(location) = WorkLocation::new(upstream, &self.head.uri, id)
                && let Err(cause) = Box::pin(stored.share(&location, self.tally, true)).await
            {
                // The caller must get no event with the id.
                events = Events::default();
                own_error = Some(Box::new(ErrorAnswer::unstored_work(&cause)));
                break End::Broken;
            }

            // Send the events. A caller that does not take them in time counts as gone.
            if !part.is_empty() && caller_left_at.is_none() {
                let room = tokio::select! {
                    biased;
                    room = lazy_timeout(unread_timeout, parts.reserve()) => room,
                    // A caller that reads slowly must not delay the settlement.
                    () = self.services.cut.cancelled() => {
                        part.unsplit(rest);
                        rest = part;
                        break if seen.done { End::InOrder } else { End::Stopping };
                    }
                };
                match room {
                    Ok(Ok(room)) => room.send(Ok(self.reply.tag_ids(part.freeze()))),
                    _ => caller_left_at = Some(Instant::now()),
                }
            }

            if seen.done {
                // The body usually ends right after this. Reading its end allows the connection to be used again.
                let _ =
                    lazy_timeout(DONE_TIMEOUT, async { while let Some(Ok(_)) = body.next().await {} }).await;
                break End::InOrder;
            }
        };

        let unfinished = events.rest();
        let may_pass_raw = expected == ExpectedFormat::Anything && end != End::Stopping;
        self.append_unfinished(unfinished, may_pass_raw, &mut seen, &mut rest, upstream);
        let rest = if caller_left_at.is_none() { self.reply.tag_ids(rest.freeze()) } else { Bytes::new() };
        StreamResult {
            seen,
            end,
            own_error,
            has_caller: caller_left_at.is_none(),
            rest,
            last_event,
            first_token,
        }
    }

    /// `limit` is the name of the setting whose time has passed.
    fn log_silent_stream(&self, limit: &str, upstream: &Upstream) {
        self.log_span().in_scope(|| {
            tracing::warn!(
                upstream = upstream.label(),
                limit,
                "a stream of the upstream was silent for too long"
            )
        });
    }

    /// Adds the bytes after the last whole event to `rest`. They are passed on as they are if their format is unknown. Otherwise
    /// they are passed on only if they lack nothing but the closing empty line.
    fn append_unfinished(
        &self,
        unfinished: Bytes,
        may_pass_raw: bool,
        seen: &mut Seen,
        rest: &mut BytesMut,
        upstream: &Upstream,
    ) {
        if may_pass_raw || seen.progress.ends_unread() {
            seen.look(&unfinished);
            rest.extend_from_slice(&hide_account(self, unfinished, upstream));
        } else if lacks_only_its_end(&unfinished) {
            seen.look(&unfinished);
            rest.extend_from_slice(hide_account(self, unfinished, upstream).trim_ascii_end());
            rest.extend_from_slice(b"\n\n");
        }
    }

    /// How much longer the gateway reads a stream whose caller has left at `left_at`.
    fn remaining_read_time(&self, seen: &Seen, left_at: Instant, upstream: &Upstream) -> Duration {
        let can_poll = self.parsed.is_background && seen.response.is_some();
        if self.outlives_caller(upstream) && !can_poll {
            Duration::MAX
        } else if seen.progress.may_have_ended() {
            USAGE_TIMEOUT.saturating_sub(left_at.elapsed())
        } else {
            Duration::ZERO
        }
    }
}

/// Whether the last bytes of a stream are an event without its empty line. Half an event would only confuse the caller.
fn lacks_only_its_end(bytes: &[u8]) -> bool {
    data_of(bytes).is_some_and(|data| {
        *data == *b"[DONE]" || serde_json::from_slice::<serde::de::IgnoredAny>(&data).is_ok()
    })
}

/// An event without the provider's words about the platform's account.
fn hide_account(relay: &Relay<'_>, event: Bytes, upstream: &Upstream) -> Bytes {
    let Some(hidden) = redacted_event(&event, OF_ACCOUNT) else { return event };
    relay.log_error(StatusCode::OK, &data_of(&event).unwrap_or_default(), upstream);
    upstream_errors::without_key(hidden, upstream)
}

//! Passes large responses on to the caller while they still arrive: audio, events with images or text, and the files of
//! batches.

use std::time::Duration;

use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::Response;
use bytes::Bytes;
use holdfast_client::Amounts;
use holdfast_client::core::OperationEnd;
use holdfast_https::PooledBody;
use http_body_util::BodyExt;
use tokio::sync::mpsc;

use super::attempt::Relay;
use super::outcome::{AttemptResult, Outcome};
use super::reply::{COST, ReplyTail, ResponseSender};
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{ANSWER_PARTS_WAITING, EVENT_BYTES_MAX};
use crate::llm::{Events, MediaAnswer, Medium, data_of};
use crate::proxy::stored::call::StoredCall;
use crate::upstream::Upstream;

impl Relay<'_> {
    /// Whether [`Relay::relay`] passes on a successful answer of this type that has no events. Speech that is text may be an error.
    pub(super) fn relays(&self, content_type: &[u8]) -> bool {
        let is_text = content_type.starts_with(b"application/json") || content_type.starts_with(b"text/html");
        self.parsed.media.as_ref().is_some_and(|media| media.medium == Medium::Speech && !is_text)
            || self.stored.as_deref().is_some_and(StoredCall::is_download)
    }

    /// Passes an answer on while it arrives, and reads its usage.
    pub(super) async fn relay(
        &mut self,
        answer: Response<PooledBody>,
        caller: ResponseSender,
        upstream: &Upstream,
    ) -> AttemptResult {
        self.record_answer(upstream);
        self.free_body();
        let Some(media) = self.parsed.media.take() else {
            let (last, _) = self.pass_bytes(answer, caller, upstream, false, |_| {}).await;
            return Outcome::Answered.into_attempt_result((OperationEnd::used(Amounts::NONE), last));
        };

        let kind = answer.headers().get(CONTENT_TYPE);
        let has_events = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"));
        let is_uncompressed = !answer.headers().contains_key(CONTENT_ENCODING);
        let mut media_answer = MediaAnswer::default();
        let mut events = Events::default();
        // Speech that is billed by its characters has a known cost before it begins. Other speech is kept, to measure its length.
        let initial_ending = self.tally.record_media_answer(&media, &media_answer);
        let is_cost_known = !initial_ending.estimated && !has_events;
        self.reply.cost = self.tally.cost_text(&initial_ending).filter(|_| is_cost_known);
        let mut sound = (!is_cost_known).then(Vec::new);

        // Pass the body on. Meanwhile, read its events or keep its audio.
        let inspect = |bytes: &[u8]| {
            if has_events {
                events.push(bytes);
                while let Some(event) = events.next_event() {
                    media_answer.read_event(&media, &data_of(&event).unwrap_or_default());
                }
            } else if let Some(kept) = &mut sound {
                kept.extend_from_slice(bytes);
                sound.take_if(|kept| kept.len() > EVENT_BYTES_MAX);
            }
        };
        let reads_to_end = !is_cost_known && self.outlives_caller(upstream);
        let (mut last, is_whole) = self.pass_bytes(answer, caller, upstream, reads_to_end, inspect).await;

        // Read what remains, and book the usage.
        let unfinished = events.rest();
        media_answer.read_event(&media, &data_of(&unfinished).unwrap_or_default());
        if let Some(sound) = sound
            && is_whole
            && !has_events
        {
            media_answer.read_body(&media, &sound, false);
        }
        let ending = if is_whole || is_cost_known || media_answer.is_complete(&media) {
            self.tally.record_media_answer(&media, &media_answer)
        } else {
            // The answer was cut short, but the provider makes and bills the rest too. So the reserved usage is booked.
            OperationEnd::guessed(self.tally.record_metered(media.usage_to_hold(self.tally.price.as_deref())))
        };

        // A stream of events ends with a comment that has the cost.
        if let (ReplyTail::Stream { rest, .. }, Some(cost)) = (&mut last, self.tally.cost_text(&ending))
            && has_events
            && unfinished.is_empty()
        {
            *rest = format!(": {COST}: {cost}\n").into();
        }
        // After a part of an event, the caller could not read an error event.
        let is_cut =
            matches!(last, ReplyTail::Stream { is_whole: false, .. }) && has_events && unfinished.is_empty();
        Outcome::Answered.into_attempt_result(match last {
            ReplyTail::Stream { parts, rest, .. } if is_cut && is_uncompressed => {
                (ending, self.cut(parts, &rest, &[]))
            }
            last => (ending, last),
        })
    }

    /// Passes a body on unchanged, and shows each piece to `inspect`. The body ends for the caller when the result is delivered.
    /// With `reads_to_end`, `inspect` gets the whole body even if the caller leaves. Also returns whether the body was read whole.
    async fn pass_bytes(
        &self,
        answer: Response<PooledBody>,
        caller: ResponseSender,
        upstream: &Upstream,
        reads_to_end: bool,
        mut inspect: impl FnMut(&[u8]),
    ) -> (ReplyTail, bool) {
        let (head, mut body) = answer.into_parts();
        let (parts, receiver) = mpsc::channel(ANSWER_PARTS_WAITING);
        if caller.send(Ok(self.reply.begin_stream(head.status, &head.headers, receiver))).is_err()
            && !reads_to_end
        {
            return (ReplyTail::Nobody, false);
        }
        let pause = Duration::from_millis(upstream.config.pause_ms);
        let unread_timeout = Duration::from_millis(self.services.config.requests.unread_ms);
        let mut has_caller = true;
        let is_whole = loop {
            let frame = tokio::select! {
                biased;
                frame = lazy_timeout(pause, body.frame()) => frame,
                () = parts.closed(), if !reads_to_end => break false,
                () = self.services.cut.cancelled() => break false,
            };
            let bytes = match frame {
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                Ok(None) => break true,
                Ok(Some(Err(_))) | Err(_) => {
                    self.log_span().in_scope(|| {
                        tracing::warn!(
                            upstream = upstream.label(),
                            "an answer of the upstream broke off or stalled"
                        )
                    });
                    break false;
                }
            };
            inspect(&bytes);
            has_caller =
                has_caller && matches!(lazy_timeout(unread_timeout, parts.send(Ok(bytes))).await, Ok(Ok(())));
            if !has_caller && !reads_to_end {
                break false;
            }
        };
        (ReplyTail::Stream { parts, rest: Bytes::new(), is_whole: is_whole && has_caller }, is_whole)
    }
}

//! Comment lines in streams of events: keep-alives for proxies that cut a silent connection, or no comments at all.
//!
//! This works on the response, apart from the request's own task. So a keep-alive restarts none of the upstream's timeouts.

use std::task::Poll;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use holdfast_client::ReservationId;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::answer::{ErrorAnswer, LateError, RESERVATION};
use crate::config::Requests;
use crate::limits::EVENT_BYTES_MAX;
use crate::llm::{Api, Form, Prospect};
use crate::proxy::relay::reply::UNBUFFERED;

/// It has no empty line of its own: some SDKs would make an event of that.
const KEEP_ALIVE: &[u8] = b": keep-alive\n";

/// The time after which a stream begins without its response. `None`: never.
pub(crate) fn head_time(settings: &Requests) -> Option<Duration> {
    (settings.stream_comments && settings.keep_alive_ms > 0 && settings.stream_head_ms > 0)
        .then(|| Duration::from_millis(settings.stream_head_ms))
}

/// Waits for the response to a request for a stream. If it takes too long, the stream begins without it. The request goes on as
/// before, so it can still fail over.
pub(crate) async fn begin_in_time(
    mut answered: impl Future<Output = Result<Response, ErrorAnswer>> + Send + Unpin + 'static,
    settings: &Requests,
    (api, form): (&'static Api, Form),
    reservation: Option<ReservationId>,
    waited: Duration,
) -> Result<Response, ErrorAnswer> {
    let Some(head_time) = head_time(settings) else { return answered.await };
    if let Ok(answer) = timeout(head_time.saturating_sub(waited), &mut answered).await {
        return answer;
    }
    let late_error = LateError::prepare();
    let rest = async move {
        let body = match answered.await {
            Ok(response) if has_events(&response) => response.into_body(),
            Ok(response) => {
                late_error.keep(response.status(), None);
                as_events(response, api, form).await.into()
            }
            Err(error) => {
                late_error.keep(error.status(), Some(error.to_cause()));
                error.to_only_events(api, form).into()
            }
        };
        body.into_data_stream()
    };
    let parts = stream::iter([Ok(Bytes::from_static(KEEP_ALIVE))]).chain(rest.flatten_stream());
    let headers = [(CONTENT_TYPE, "text/event-stream; charset=utf-8"), (CACHE_CONTROL, "no-cache")];
    let id = reservation.map(|id| [(RESERVATION, id.to_string())]);
    Ok((headers, [UNBUFFERED], id, Body::from_stream(parts)).into_response())
}

/// A provider's refusal as the only events of a stream.
async fn as_events(response: Response, api: &Api, form: Form) -> String {
    let prospect = Prospect::from_status(response.status().as_u16());
    let body = to_bytes(response.into_body(), EVENT_BYTES_MAX).await.unwrap_or_default();
    match crate::llm::parse_abridged::<Value>(&body).filter(|body| body["error"].is_object()) {
        Some(error) => (api.only_events)(error, form, prospect),
        None => ErrorAnswer::bad_upstream("it did not answer with a stream").to_only_events(api, form),
    }
}

fn has_events(response: &Response) -> bool {
    let headers = response.headers();
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"))
        && !headers.contains_key(CONTENT_ENCODING)
}

/// Gives a stream of events the comments that the configuration wants. Other responses stay as they are.
pub(crate) fn with_comments(response: Response, settings: &Requests) -> Response {
    match (has_events(&response), settings.stream_comments, settings.keep_alive_ms) {
        (false, ..) | (_, true, 0) => response,
        (_, true, pause_ms) => response.map(|body| add_keep_alives(body, Duration::from_millis(pause_ms))),
        (_, false, _) => {
            let mut lines = CommentFilter::default();
            response
                .map(|body| Body::from_stream(body.into_data_stream().map_ok(move |part| lines.pass(&part))))
        }
    }
}

fn add_keep_alives(body: Body, pause: Duration) -> Body {
    let mut parts = body.into_data_stream();
    let mut timer = Box::pin(sleep(pause));
    let mut sent_at = Instant::now();
    let mut is_between_lines = true;
    Body::from_stream(stream::poll_fn(move |context| {
        if let Poll::Ready(part) = parts.poll_next_unpin(context) {
            if let Some(last) = part.as_ref().and_then(|part| part.as_ref().ok()?.last()) {
                sent_at = Instant::now();
                is_between_lines = *last == b'\n';
            }
            return Poll::Ready(part);
        }
        // The timer is set only when it has run out, since a stream may have thousands of parts.
        while timer.as_mut().poll(context).is_ready() {
            let left = pause.saturating_sub(sent_at.elapsed());
            timer.set(sleep(if left.is_zero() { pause } else { left }));
            if left.is_zero() && is_between_lines {
                sent_at = Instant::now();
                return Poll::Ready(Some(Ok(Bytes::from_static(KEEP_ALIVE))));
            }
        }
        Poll::Pending
    }))
}

/// Removes comment lines, and the empty lines that then end no event. Lines end with LF, CR LF or CR.
#[derive(Default)]
struct CommentFilter {
    /// The last byte that has arrived.
    last: Option<u8>,
    keeps_line: bool,
    /// Whether the current event has a line that is not a comment.
    has_fields: bool,
}

impl CommentFilter {
    fn pass(&mut self, part: &[u8]) -> Bytes {
        let mut kept = Vec::with_capacity(part.len());
        for piece in part.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')) {
            // The first byte of a line decides whether the whole line is kept. The LF of a CR LF still belongs to the
            // line before it.
            match (self.last, piece[0]) {
                (Some(b'\r'), b'\n') => {}
                (None | Some(b'\r' | b'\n'), b':') => self.keeps_line = false,
                (None | Some(b'\r' | b'\n'), b'\r' | b'\n') => {
                    self.keeps_line = std::mem::take(&mut self.has_fields)
                }
                (None | Some(b'\r' | b'\n'), _) => (self.keeps_line, self.has_fields) = (true, true),
                _ => {}
            }
            if self.keeps_line {
                kept.extend_from_slice(piece);
            }
            self.last = piece.last().copied();
        }
        kept.into()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn only_comments_are_removed_however_a_stream_arrives() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..500 {
            let end = ["\n", "\r\n", "\r"][random.random_range(0..3)];
            let (mut sent, mut wanted) = (String::new(), String::new());
            for _ in 0..5 {
                let lines = Vec::from_iter(
                    (0..3).map(|_| [": a", ":", "data: {\":\":1}", "id"][random.random_range(0..4)]),
                );
                sent.extend(lines.iter().flat_map(|line| [*line, end]).chain([end]));
                let fields = Vec::from_iter(lines.into_iter().filter(|line| !line.starts_with(':')));
                wanted.extend(fields.iter().flat_map(|line| [*line, end]).chain(fields.first().map(|_| end)));
            }
            let mut lines = CommentFilter::default();
            let got = Vec::from_iter(
                sent.as_bytes().chunks(random.random_range(1..9)).flat_map(|part| lines.pass(part)),
            );
            assert_eq!(String::from_utf8(got).unwrap(), wanted, "{sent:?}");
        }
    }

    #[tokio::test]
    async fn no_keep_alive_lands_within_a_line() {
        let late = async |text: &'static str| {
            sleep(Duration::from_millis(30)).await;
            Ok::<_, std::io::Error>(text)
        };
        let body = Body::from_stream(stream::iter(["data: {", "}\n\n", "data: 2\n\n"]).then(late));
        let text = to_bytes(add_keep_alives(body, Duration::from_millis(1)), usize::MAX).await.unwrap();
        assert!(str::from_utf8(&text).unwrap().contains("data: {}\n\n"), "{text:?}");
    }
}

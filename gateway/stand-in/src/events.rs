//! Sends the mock provider's streams of server-sent events. The orders of a request set the speed of its stream, and
//! can make the stream stall, break or end with an error.

use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::stream;
use serde::Serialize;
use serde_json::Value;
use tokio::time::Instant;

use super::connections::Closed;
use super::error::{Provider, ProviderError};
use super::orders::Orders;
use super::seen::{Entry, RequestEnd};

/// One event of a stream.
#[derive(Clone, Debug)]
pub struct Event {
    bytes: Bytes,
    /// Whether the event is a token. The ordered pace applies only to tokens.
    is_token: bool,
}

impl Event {
    /// An event with a document and without a name.
    pub fn data(document: &impl Serialize) -> Event {
        match serde_json::to_string(document) {
            Ok(json) => Event { bytes: format!("data: {json}\n\n").into(), is_token: false },
            Err(e) => {
                unreachable!("the keys of this document are strings, so it can be written as JSON: {e}")
            }
        }
    }

    /// An event whose name is the document's `type`.
    pub fn named(document: &Value) -> Event {
        let name = document["type"].as_str().unwrap_or_default();
        Event { bytes: format!("event: {name}\ndata: {document}\n\n").into(), is_token: false }
    }

    /// A piece of a body that is not a stream, sent like an event.
    pub fn piece(bytes: &[u8]) -> Event {
        Event { bytes: Bytes::copy_from_slice(bytes), is_token: false }
    }

    /// The last event of completions.
    pub fn done() -> Event {
        Event { bytes: Bytes::from_static(b"data: [DONE]\n\n"), is_token: false }
    }

    /// Marks the event as a token.
    pub fn token(self) -> Event {
        Event { is_token: true, ..self }
    }
}

/// All events of an answer. They are made one by one, since the longest answers would not fit into memory.
pub type Events = Box<dyn Iterator<Item = Event> + Send>;

/// The body of an answer that is sent event by event.
pub fn body(events: Events, orders: Orders, provider: Provider, entry: Entry) -> Body {
    let events = events.peekable();
    let sending = EventSender { events, orders, provider, entry, sent: 0, token_at: Instant::now() };
    Body::from_stream(stream::unfold(sending, EventSender::next))
}

struct EventSender {
    events: std::iter::Peekable<Events>,
    orders: Orders,
    provider: Provider,
    entry: Entry,
    sent: u64,
    /// When the next token is due.
    token_at: Instant,
}

impl EventSender {
    async fn next(mut self) -> Option<(Result<Bytes, Closed>, EventSender)> {
        if self.orders.stall_after == Some(self.sent) {
            std::future::pending::<()>().await;
        }
        if self.orders.cut_after == Some(self.sent) {
            // hyper sends pending bytes while this task waits, and nothing after an error.
            tokio::task::yield_now().await;
            self.entry.end(RequestEnd::Cut);
            return Some((Err(Closed), self));
        }
        if self.orders.error_after == Some(self.sent) {
            let event = self.fail_as_ordered();
            return Some((Ok(event.bytes), self));
        }

        let event = self.events.next()?;
        if event.is_token && !self.orders.pause.is_zero() {
            self.token_at += self.orders.pause;
            tokio::time::sleep_until(self.token_at).await;
        }
        self.sent += 1;
        self.entry.sent(self.sent);
        let faults = [self.orders.cut_after, self.orders.stall_after, self.orders.error_after];
        let fault_to_come = faults.contains(&Some(self.sent));
        if self.events.peek().is_none() && !fault_to_come {
            // Noted before the client can see the end, so that a later call of `/stand-in/requests` shows it.
            self.entry.end(RequestEnd::Answered);
        }
        Some((Ok(event.bytes), self))
    }

    /// Ends the stream with a failure, and returns its error event.
    fn fail_as_ordered(&mut self) -> Event {
        let error = ProviderError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed as ordered");
        let error = error.document(self.provider);
        let event = match self.provider {
            Provider::OpenAi => Event::data(&error),
            Provider::Anthropic => Event::named(&error),
        };
        let nothing: Events = Box::new(std::iter::empty());
        self.events = nothing.peekable();
        self.sent += 1;
        self.entry.sent(self.sent);
        self.entry.end(RequestEnd::Failed);
        event
    }
}

//! Records the requests that the mock provider has received, and how they ended. Tests use this record to check what
//! the gateway has sent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use axum::http::HeaderMap;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::director::Director;
use super::limits::REQUESTS_KEPT;
use super::request::ModelRequest;

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestEnd {
    /// With a whole answer.
    Answered,
    /// With the error that was ordered.
    Failed,
    /// By closing the connection, as ordered.
    Cut,
    /// The client hung up first.
    HungUp,
}

/// One valid request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SeenRequest {
    /// Its number, from 1.
    pub number: u64,
    /// The path.
    pub path: String,
    /// The query of the address, without `?`.
    #[serde(default)]
    pub query: String,
    /// The requested model.
    pub model: String,
    /// Whether the client wanted a stream.
    pub stream: bool,
    /// The limit on the answer's tokens.
    pub max_tokens: Option<u64>,
    /// Names of all fields of the body, in alphabetical order.
    pub fields: Vec<String>,
    /// Headers, by name in lower case. Credentials are included, so that tests can check that the gateway sends its own and no
    /// client's.
    pub headers: BTreeMap<String, String>,
    /// How many events of the stream were sent.
    pub events: u64,
    /// How the request ended; `None` while it is running.
    pub ended: Option<RequestEnd>,
}

#[derive(Debug, Default)]
struct RequestLog {
    by_path: BTreeMap<&'static str, u64>,
    /// Ordered by number, without gaps.
    last: VecDeque<SeenRequest>,
    running: usize,
    most_at_once: usize,
    director: Option<Arc<dyn Director>>,
}

impl RequestLog {
    fn find(&mut self, number: u64) -> Option<&mut SeenRequest> {
        let first = self.last.front()?.number;
        self.last.get_mut(usize::try_from(number.checked_sub(first)?).ok()?)
    }
}

/// The requests so far. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    book: Arc<Mutex<RequestLog>>,
}

impl Seen {
    /// The last requests, oldest first.
    pub fn requests(&self) -> Vec<SeenRequest> {
        self.lock().last.iter().cloned().collect()
    }

    /// How many requests have arrived, including those that are no longer remembered.
    pub fn count(&self) -> u64 {
        self.lock().by_path.values().sum()
    }

    /// The largest number of requests that ran at the same time.
    pub fn most_at_once(&self) -> usize {
        self.lock().most_at_once
    }

    /// The document for `GET /stand-in/requests`.
    pub fn document(&self) -> Value {
        let book = self.lock();
        let count: u64 = book.by_path.values().sum();
        let most_at_once = book.most_at_once;
        json!({"count": count, "most_at_once": most_at_once, "by_path": book.by_path, "requests": book.last})
    }

    pub(super) fn set_director(&self, director: Arc<dyn Director>) {
        self.lock().director = Some(director);
    }

    /// Adds a request. Call [`Entry::end`] on the result when the request ends.
    pub(super) fn record_arrival(
        &self,
        path: &'static str,
        query: &str,
        request: &ModelRequest,
        headers: &HeaderMap,
    ) -> Entry {
        let text = |value: &axum::http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let mut seen_request = SeenRequest {
            number: 0,
            path: path.to_owned(),
            query: query.to_owned(),
            model: request.model.clone(),
            stream: request.stream,
            max_tokens: request.max_tokens,
            fields: request.fields.keys().cloned().collect::<BTreeSet<_>>().into_iter().collect(),
            headers: headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
            events: 0,
            ended: None,
        };
        let mut book = self.lock();
        *book.by_path.entry(path).or_default() += 1;
        let number = book.by_path.values().sum();
        seen_request.number = number;
        if book.last.len() == REQUESTS_KEPT {
            book.last.pop_front();
        }
        book.last.push_back(seen_request);
        book.running += 1;
        book.most_at_once = book.most_at_once.max(book.running);
        drop(book);
        Entry { seen: self.clone(), number, has_ended: false }
    }

    fn lock(&self) -> MutexGuard<'_, RequestLog> {
        self.book.lock()
    }
}

/// A running request. Dropping it without an end means that the client hung up.
#[derive(Debug)]
pub struct Entry {
    seen: Seen,
    number: u64,
    has_ended: bool,
}

impl Entry {
    /// The director's orders for this request, if there is a director.
    pub fn ask_director(&self) -> Option<Value> {
        let (director, request) = self.find_director()?;
        Some(director.choose_orders(&request))
    }

    /// The director, and a copy of the request. The director is called without the lock, so it may read [`Seen`].
    fn find_director(&self) -> Option<(Arc<dyn Director>, SeenRequest)> {
        let mut book = self.seen.lock();
        Some((book.director.clone()?, book.find(self.number)?.clone()))
    }

    /// Notes how many events of the stream were sent.
    pub fn sent(&self, events: u64) {
        if let Some(request) = self.seen.lock().find(self.number) {
            request.events = events;
        }
    }

    /// Notes how the request ended. Only the first call counts.
    pub fn end(&mut self, ended: RequestEnd) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let mut book = self.seen.lock();
        book.running -= 1;
        if let Some(request) = book.find(self.number) {
            request.ended = Some(ended);
        }
        drop(book);
        if let Some((director, request)) = self.find_director() {
            director.note_end(&request);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.end(RequestEnd::HungUp);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::embeddings;
    use crate::orders::Orders;

    #[test]
    fn only_the_last_requests_are_remembered_and_all_are_counted() {
        let seen = Seen::default();
        let body = br#"{"model":"m","input":"x"}"#;
        let parsed = ModelRequest::read(body, &embeddings::ENDPOINT, &Orders::default()).unwrap();
        let mut first = seen.record_arrival("/a", "", &parsed, &HeaderMap::new());
        for _ in 0..REQUESTS_KEPT {
            seen.record_arrival("/b", "", &parsed, &HeaderMap::new()).end(RequestEnd::Answered);
        }
        first.end(RequestEnd::Cut);
        let requests = seen.requests();
        assert_eq!((requests.len(), seen.count()), (REQUESTS_KEPT, REQUESTS_KEPT as u64 + 1));
        assert_eq!(requests[0].number, 2);
        assert!(
            requests.iter().all(|request| request.ended == Some(RequestEnd::Answered)),
            "the end of the forgotten request changes no other"
        );
    }
}

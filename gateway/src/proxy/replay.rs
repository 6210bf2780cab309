//! Repeated requests at this gateway: running ones and kept answers by their `Idempotency-Key`, and requests without an answer.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use super::asked::Key;
use crate::answer::ErrorAnswer;
use crate::limits::{REPLAY_ANSWER_BYTES_MAX, REPLAY_BYTES_MAX, REPLAY_TTL, UNANSWERED_MAX};

/// An answer that is kept.
#[derive(Clone)]
struct StoredAnswer {
    content: [u8; 16],
    until: Instant,
    status: StatusCode,
    headers: Arc<HeaderMap>,
    body: Bytes,
}

#[derive(Clone)]
struct Bytewise;

impl Weighter<[u8; 16], StoredAnswer> for Bytewise {
    fn weight(&self, _: &[u8; 16], kept: &StoredAnswer) -> u64 {
        // Headers and the entry take about a kilobyte.
        kept.body.len() as u64 + 1_024
    }
}

/// Running requests and kept answers, by key.
pub(crate) struct Replays {
    /// The content digest of each running request, by name of its key.
    running: Arc<Mutex<HashMap<[u8; 16], [u8; 16]>>>,
    answered: Cache<[u8; 16], StoredAnswer, Bytewise>,
    /// Requests that were charged without an answer. Maps the digest of a request to the end of its last attempt.
    unanswered: Cache<u128, Instant>,
}

/// Keeps a key in use for as long as it lives.
#[derive(Debug)]
pub(super) struct InProgress {
    name: [u8; 16],
    running: Arc<Mutex<HashMap<[u8; 16], [u8; 16]>>>,
}

/// How a request with a key continues.
pub(super) enum Begun {
    /// The request runs.
    Now(InProgress),
    /// The request gets the stored answer.
    Answered(Response),
}

impl Replays {
    pub(crate) fn new() -> Self {
        let entries = (REPLAY_BYTES_MAX / 4_096) as usize;
        Replays {
            running: Arc::default(),
            answered: Cache::with_weighter(entries, REPLAY_BYTES_MAX, Bytewise),
            unanswered: Cache::new(UNANSWERED_MAX),
        }
    }

    /// Records that an attempt got no answer and may still run upstream. `question` is the digest of the request, and `began` is
    /// the start of the attempt. Returns whether the attempt repeats an earlier one that was already charged.
    ///
    /// An attempt is a repetition only if it began after the earlier attempt ended, or if its SDK marks it as a retry. Other
    /// concurrent requests with equal content count separately.
    pub(super) fn left_unanswered(&self, question: u128, began: Instant, is_retry: bool) -> bool {
        let earlier = self.unanswered.get(&question);
        self.unanswered.insert(question, Instant::now());
        let is_repeated =
            |ended: Instant| (is_retry || ended <= began) && began.duration_since(ended) < REPLAY_TTL;
        earlier.is_some_and(is_repeated)
    }

    /// Records that a request was answered. The next equal request counts as a new request.
    pub(super) fn has_answer(&self, question: u128) {
        self.unanswered.remove(&question);
    }

    /// Begins a request with a key, unless the same request is running or was answered.
    pub(super) fn begin(&self, key: Key) -> Result<Begun, ErrorAnswer> {
        let same = |content: [u8; 16]| {
            if content == key.content { Ok(()) } else { Err(ErrorAnswer::key_conflict()) }
        };
        let mut running = self.running.lock();
        if let Some(content) = running.get(&key.name) {
            same(*content)?;
            return Err(in_progress());
        }
        if let Some(kept) = self.answered.get(&key.name).filter(|kept| Instant::now() < kept.until) {
            same(kept.content)?;
            return Ok(Begun::Answered(kept.respond()));
        }
        running.insert(key.name, key.content);
        Ok(Begun::Now(InProgress { name: key.name, running: Arc::clone(&self.running) }))
    }

    /// Keeps an answer, if it is not too large.
    pub(super) fn keep(&self, key: Key, status: StatusCode, headers: &HeaderMap, body: &Bytes) {
        if body.len() <= REPLAY_ANSWER_BYTES_MAX {
            let headers = Arc::new(headers.clone());
            let until = Instant::now() + REPLAY_TTL;
            let kept = StoredAnswer { content: key.content, until, status, headers, body: body.clone() };
            self.answered.insert(key.name, kept);
        }
    }
}

impl StoredAnswer {
    fn respond(&self) -> Response {
        let mut response = Response::new(Body::from(self.body.clone()));
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers.as_ref().clone();
        response.headers_mut().insert("idempotent-replayed", HeaderValue::from_static("true"));
        response
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.running.lock().remove(&self.name);
    }
}

/// The same request is running, here or at another gateway.
pub(super) fn in_progress() -> ErrorAnswer {
    let detail = "a request with this Idempotency-Key is still running; try again later";
    ErrorAnswer::new(StatusCode::CONFLICT, "in_progress", detail).with_retry_after(1_000)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn case_134_a_question_is_charged_once_until_it_has_an_answer() {
        let replays = Replays::new();
        let first = Instant::now();
        assert!(!replays.left_unanswered(1, first, false));
        assert!(
            !replays.left_unanswered(1, first, false),
            "it ran at the same time, so it is another question"
        );
        assert!(replays.left_unanswered(1, first, true), "its SDK says that it is a retry");
        for _ in 0..25 {
            assert!(replays.left_unanswered(1, Instant::now(), false));
        }
        assert!(!replays.left_unanswered(2, Instant::now(), true));
        replays.has_answer(1);
        assert!(!replays.left_unanswered(1, Instant::now(), false));
        assert!(!replays.left_unanswered(1, Instant::now() + REPLAY_TTL, true), "it was forgotten");
    }

    #[test]
    fn a_key_answers_once_and_then_again_the_same() {
        let replays = Replays::new();
        let key = Key { name: [1; 16], content: [2; 16] };
        let other = Key { content: [3; 16], ..key };
        let code = |begun: Result<Begun, ErrorAnswer>| begun.err().map(|problem| problem.code());
        let Begun::Now(first) = replays.begin(key).unwrap() else { panic!("it is new") };
        assert_eq!(code(replays.begin(key)), Some("in_progress"));
        assert_eq!(code(replays.begin(other)), Some("idempotency_key_reused"));
        drop(first);
        // The request had no effect, so the key is free, also for another request.
        drop(replays.begin(other).unwrap());

        replays.keep(key, StatusCode::OK, &HeaderMap::new(), &Bytes::from_static(b"x"));
        let Begun::Answered(again) = replays.begin(key).unwrap() else { panic!("it was answered") };
        assert_eq!(again.headers().get("idempotent-replayed").unwrap(), "true");
        assert_eq!(code(replays.begin(other)), Some("idempotency_key_reused"));
    }
}

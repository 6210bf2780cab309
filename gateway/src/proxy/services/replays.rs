//! Remembers recent requests, so that this gateway can recognise a repetition. For an `Idempotency-Key`, it knows
//! whether the request still runs, and keeps the response to send it again. It also remembers requests that were
//! charged without an answer, so that a retry is not charged twice, and it counts repeated cancellations.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use holdfast_ceiling::{Ceilings, Recent};
use holdfast_client::TenantId;
use parking_lot::Mutex;

use super::idempotency::Key;
use crate::answer::ErrorAnswer;
use crate::limits::{
    CANCEL_PAUSE, CANCEL_TRIES_MAX, CANCELLED_MAX, REPLAY_ANSWER_BYTES_MAX, REPLAY_BYTES_MAX, REPLAY_TTL,
    UNANSWERED_MAX,
};
use crate::upstream::headers::for_caller;

/// An answer that is kept.
#[derive(Clone)]
struct StoredAnswer {
    key: Key,
    status: StatusCode,
    headers: Arc<HeaderMap>,
    body: Bytes,
}

/// Running requests and kept answers, by key.
pub(crate) struct Replays {
    /// The content digest of each running request, by name of its key.
    running: Arc<Mutex<HashMap<[u8; 16], [u8; 16]>>>,
    answered: Mutex<Recent<[u8; 16], StoredAnswer>>,
    /// Requests that were charged without an answer. Maps the digest of a request to the end of its last attempt.
    unanswered: Mutex<Recent<u128, Instant>>,
    /// How many cancels of an object have passed a refusal, by the hash of its tenant and path.
    cancels: Mutex<Recent<u64, u32>>,
    hasher: RandomState,
}

/// Keeps a key in use for as long as it lives.
#[derive(Debug)]
pub(crate) struct KeyGuard {
    name: [u8; 16],
    running: Arc<Mutex<HashMap<[u8; 16], [u8; 16]>>>,
}

/// How a request with a key continues.
pub(crate) enum ReplayDecision {
    /// The request runs.
    Run(KeyGuard),
    /// The request gets the stored answer.
    Replay(Response),
}

impl Replays {
    pub(crate) fn new(ceilings: &Ceilings) -> Self {
        let unanswered = ceilings.add("replay_unanswered", UNANSWERED_MAX as u64);
        Replays {
            running: Arc::default(),
            cancels: Mutex::new(Recent::new(ceilings.add("replay_cancels", CANCELLED_MAX), CANCEL_PAUSE)),
            hasher: RandomState::new(),
            answered: Mutex::new(Recent::new(ceilings.add("replay_bytes", REPLAY_BYTES_MAX), REPLAY_TTL)),
            // An attempt ends long after it began, and `record_unanswered` checks the time from its beginning.
            unanswered: Mutex::new(Recent::new(unanswered, 4 * REPLAY_TTL)),
        }
    }

    /// Records that an upstream has failed to answer, and may still run the request.
    /// `fingerprint` is the digest of the request, and `began` is
    /// the start of the attempt. Returns whether the attempt repeats an earlier one that was already charged.
    ///
    /// An attempt is a repetition only if it began after the earlier attempt ended, or if its SDK marks it as a retry. Other
    /// concurrent requests with equal content count separately.
    pub(crate) fn record_unanswered(
        &self,
        tenant: &TenantId,
        fingerprint: u128,
        began: Instant,
        is_retry: bool,
    ) -> bool {
        let mut unanswered = self.unanswered.lock();
        let now = Instant::now();
        let earlier = unanswered.get(fingerprint, now).copied();
        unanswered.insert(tenant, fingerprint, now, 1, now);
        let is_repeated =
            |ended: Instant| (is_retry || ended <= began) && began.duration_since(ended) < REPLAY_TTL;
        earlier.is_some_and(is_repeated)
    }

    /// Records that a request was answered. The next equal request counts as a new request.
    pub(crate) fn record_answer(&self, fingerprint: u128) {
        self.unanswered.lock().remove(fingerprint);
    }

    /// Counts a cancel that was refused. Returns whether it passes all the same.
    pub(crate) fn passes_cancel(&self, tenant: &TenantId, path: &str) -> bool {
        let object =
            self.hasher.hash_one((tenant, percent_encoding::percent_decode_str(path).collect::<Vec<u8>>()));
        let mut cancels = self.cancels.lock();
        let now = Instant::now();
        let passed = cancels.get(object, now).copied().unwrap_or(0);
        if passed < CANCEL_TRIES_MAX {
            cancels.insert(tenant, object, passed + 1, 1, now);
        }
        passed < CANCEL_TRIES_MAX
    }

    /// Begins a request with a key, unless the same request is running or was answered.
    pub(crate) fn begin(&self, key: Key) -> Result<ReplayDecision, ErrorAnswer> {
        let same = |content: [u8; 16]| {
            if content == key.content { Ok(()) } else { Err(ErrorAnswer::key_conflict()) }
        };
        let mut running = self.running.lock();
        if let Some(content) = running.get(&key.name) {
            same(*content)?;
            return Err(ErrorAnswer::in_progress());
        }
        if let Some(kept) = self.answered.lock().get(key.name, Instant::now()) {
            same(kept.key.content)?;
            return Ok(ReplayDecision::Replay(kept.respond(key)));
        }
        running.insert(key.name, key.content);
        Ok(ReplayDecision::Run(KeyGuard { name: key.name, running: Arc::clone(&self.running) }))
    }

    /// Keeps an answer, if it is not too large.
    pub(crate) fn keep(
        &self,
        tenant: &TenantId,
        key: Key,
        status: StatusCode,
        headers: &HeaderMap,
        body: &Bytes,
    ) {
        if body.len() <= REPLAY_ANSWER_BYTES_MAX {
            let headers = Arc::new(headers.clone());
            let kept = StoredAnswer { key, status, headers, body: body.clone() };
            // Headers and the entry take about a kilobyte.
            self.answered.lock().insert(tenant, key.name, kept, body.len() as u64 + 1_024, Instant::now());
        }
    }
}

impl StoredAnswer {
    fn respond(&self, to: Key) -> Response {
        let mut response = Response::new(Body::from(self.body.clone()));
        *response.status_mut() = self.status;
        *response.headers_mut() = if to.credential == self.key.credential {
            self.headers.as_ref().clone()
        } else {
            // Without the quota headers, which have the figures of another credential.
            for_caller(&self.headers)
        };
        response.headers_mut().insert("idempotent-replayed", HeaderValue::from_static("true"));
        response
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.running.lock().remove(&self.name);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_question_is_charged_once_until_it_has_an_answer() {
        let replays = Replays::new(&Ceilings::new(10));
        let (acme, first) = (&"acme".parse().unwrap(), Instant::now());
        assert!(!replays.record_unanswered(acme, 1, first, false));
        assert!(
            !replays.record_unanswered(acme, 1, first, false),
            "it ran at the same time, so it is another question"
        );
        assert!(replays.record_unanswered(acme, 1, first, true), "its SDK says that it is a retry");
        for _ in 0..25 {
            assert!(replays.record_unanswered(acme, 1, Instant::now(), false));
        }
        assert!(!replays.record_unanswered(acme, 2, Instant::now(), true));
        replays.record_answer(1);
        assert!(!replays.record_unanswered(acme, 1, Instant::now(), false));
        assert!(!replays.record_unanswered(acme, 1, Instant::now() + REPLAY_TTL, true), "it was forgotten");
    }

    #[test]
    fn a_key_answers_once_and_then_again_the_same() {
        let replays = Replays::new(&Ceilings::new(10));
        let key = Key { name: [1; 16], content: [2; 16], credential: 0 };
        let other = Key { content: [3; 16], ..key };
        let code = |begun: Result<ReplayDecision, ErrorAnswer>| begun.err().map(|error| error.code());
        let ReplayDecision::Run(first) = replays.begin(key).unwrap() else { panic!("it is new") };
        assert_eq!(code(replays.begin(key)), Some("in_progress"));
        assert_eq!(code(replays.begin(other)), Some("idempotency_key_reused"));
        drop(first);
        // The request had no effect, so the key is free, also for another request.
        drop(replays.begin(other).unwrap());

        replays.keep(
            &"acme".parse().unwrap(),
            key,
            StatusCode::OK,
            &HeaderMap::new(),
            &Bytes::from_static(b"x"),
        );
        let ReplayDecision::Replay(again) = replays.begin(key).unwrap() else { panic!("it was answered") };
        assert_eq!(again.headers().get("idempotent-replayed").unwrap(), "true");
        assert_eq!(code(replays.begin(other)), Some("idempotency_key_reused"));
    }
}

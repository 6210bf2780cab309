//! The waits that an upstream has asked for with `Retry-After`.
//!
//! One response starts a wait, and a caller can provoke it with a model that has a small quota, or with a request that is larger than
//! the quota. So a wait holds only for the same model, and for requests that are not much smaller.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::limits::{UPSTREAM_WAIT_MAX, UPSTREAM_WAITS_MAX};

#[derive(Default)]
pub(super) struct Waits(Mutex<Vec<Wait>>);

struct Wait {
    model: String,
    tokens_min: u64,
    until: Instant,
}

impl Waits {
    /// Adds a wait for requests with at least half of `tokens`, and removes the waits that the new one fully covers.
    /// `tokens` is the estimate of the refused request, or 0 if the wait applies to all sizes.
    pub(super) fn add(&self, model: &str, tokens: u64, wait: Duration, now: Instant) {
        let new = Wait {
            model: model.to_owned(),
            tokens_min: tokens / 2,
            until: now + wait.min(UPSTREAM_WAIT_MAX),
        };
        let mut waits = self.0.lock();
        waits
            .retain(|old| old.model != new.model || old.tokens_min < new.tokens_min || old.until > new.until);
        if waits.len() == UPSTREAM_WAITS_MAX {
            waits.remove(0);
        }
        waits.push(new);
    }

    /// Whether such a request should go elsewhere.
    pub(super) fn applies_to(&self, model: &str, tokens: u64, now: Instant) -> bool {
        let mut waits = self.0.lock();
        waits.retain(|wait| wait.until > now);
        waits.iter().any(|wait| wait.model == model && tokens >= wait.tokens_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_bounded_in_length_and_number() {
        let (waits, now) = (Waits::default(), Instant::now());
        for model in 0..1_000 {
            waits.add(&model.to_string(), 0, Duration::MAX, now);
        }
        assert_eq!(waits.0.lock().len(), UPSTREAM_WAITS_MAX);
        assert!(waits.applies_to("999", 1, now + UPSTREAM_WAIT_MAX / 2));
        assert!(!waits.applies_to("999", 1, now + UPSTREAM_WAIT_MAX));
    }
}

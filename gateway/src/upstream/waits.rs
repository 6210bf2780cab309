//! The waits that an upstream has asked for with `Retry-After`.
//!
//! One response starts a wait, and a caller can provoke it: with a model that has a small quota, with a request that is larger than
//! the quota, or with a path that the upstream lacks. So a wait holds only for similar requests for the same model.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use smol_str::SmolStr;

use crate::limits::{UPSTREAM_WAIT_MAX, UPSTREAM_WAITS_MAX};

#[derive(Default)]
pub(super) struct Waits(Mutex<Vec<Wait>>);

struct Wait {
    model: String,
    scope: WaitScope,
    until: Instant,
}

pub(crate) enum WaitScope {
    /// A quota has refused this many tokens. Requests of at least half that size wait, on all paths.
    Size(u64),
    /// After any other error, the requests to the same path wait.
    Path(SmolStr),
}

impl WaitScope {
    fn includes(&self, other: &WaitScope) -> bool {
        match (self, other) {
            (WaitScope::Size(own), WaitScope::Size(other)) => own <= other,
            (WaitScope::Path(own), WaitScope::Path(other)) => own == other,
            _ => false,
        }
    }

    fn applies_to(&self, path: &str, tokens: u64) -> bool {
        match self {
            WaitScope::Size(refused) => tokens >= refused / 2,
            WaitScope::Path(failed) => failed == path,
        }
    }
}

impl Waits {
    /// Adds a wait, and removes the waits that the new one fully covers.
    pub(super) fn add(&self, model: &str, scope: WaitScope, wait: Duration, now: Instant) {
        let new = Wait { model: model.to_owned(), scope, until: now + wait.min(UPSTREAM_WAIT_MAX) };
        let mut waits = self.0.lock();
        waits
            .retain(|old| old.model != new.model || !new.scope.includes(&old.scope) || old.until > new.until);
        if waits.len() == UPSTREAM_WAITS_MAX {
            waits.remove(0);
        }
        waits.push(new);
    }

    /// Whether such a request should go elsewhere.
    pub(super) fn applies_to(&self, model: &str, path: &str, tokens: u64, now: Instant) -> bool {
        let mut waits = self.0.lock();
        waits.retain(|wait| wait.until > now);
        waits.iter().any(|wait| wait.model == model && wait.scope.applies_to(path, tokens))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_quota_pauses_other_paths() {
        let waits = Waits::default();
        let now = Instant::now();
        waits.add("m", WaitScope::Path("embed".into()), UPSTREAM_WAIT_MAX, now);
        assert!(!waits.applies_to("m", "chat", 100, now));
        waits.add("m", WaitScope::Size(100), UPSTREAM_WAIT_MAX, now);
        assert!(waits.applies_to("m", "chat", 50, now) && !waits.applies_to("m", "chat", 49, now));
        assert!(waits.applies_to("m", "embed", 1, now));
    }

    #[test]
    fn waits_are_bounded_in_length_and_number() {
        let (waits, now) = (Waits::default(), Instant::now());
        for model in 0..1_000 {
            waits.add(&model.to_string(), WaitScope::Size(0), Duration::MAX, now);
        }
        assert_eq!(waits.0.lock().len(), UPSTREAM_WAITS_MAX);
        assert!(waits.applies_to("999", "chat", 1, now + UPSTREAM_WAIT_MAX / 2));
        assert!(!waits.applies_to("999", "chat", 1, now + UPSTREAM_WAIT_MAX));
    }
}

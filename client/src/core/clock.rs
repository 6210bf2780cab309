//! The difference between this machine's clock and the ledger's.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use holdfast_proto::ledger::limits::ID_AHEAD_MS;
use holdfast_proto::{ErrorReason, Failure};

/// An estimate of the ledger's clock, based on its answers. The ledger refuses new ids whose time is too far from its own, so a
/// client takes the time of its ids from here.
///
/// The ledger decides after a request is sent and before the answer arrives. So an answer with the time of its decision bounds
/// the difference on both sides. The estimated difference does not change while it is within these bounds.
#[derive(Debug, Default)]
pub struct LedgerClock {
    /// The ledger's time minus this machine's, ms.
    difference_ms: AtomicI64,
    is_known: AtomicBool,
}

impl LedgerClock {
    /// The ledger's time when this machine's clock shows `own_ms`.
    pub fn at(&self, own_ms: u64) -> u64 {
        own_ms.saturating_add_signed(self.difference_ms.load(Ordering::Relaxed))
    }

    /// The ledger's time minus this machine's, ms. `None` until an answer has reported the ledger's time.
    pub fn difference_ms(&self) -> Option<i64> {
        self.is_known.load(Ordering::Relaxed).then(|| self.difference_ms.load(Ordering::Relaxed))
    }

    /// Records that the ledger decided at `ledger_ms` (0 if the answer has no time). The other times are from this machine's
    /// clock.
    pub fn heard(&self, ledger_ms: u64, sent_ms: u64, received_ms: u64) {
        if ledger_ms == 0 {
            return;
        }
        // If this machine's clock was set back meanwhile, the bounds are wide.
        let least = difference(ledger_ms, sent_ms.max(received_ms));
        let most = difference(ledger_ms, sent_ms.min(received_ms));
        self.set(self.difference_ms.load(Ordering::Relaxed).clamp(least, most));
    }

    /// Updates the estimate of the ledger's time from a refusal.
    pub fn refused(&self, failure: &Failure, sent_ms: u64, received_ms: u64) {
        let fact = |name: &str| failure.facts.metadata.get(name)?.parse::<u64>().ok();
        if let Some(at_ms) = failure.facts.unlogged_at_ms {
            self.heard(at_ms, sent_ms, received_ms);
        } else if failure.reason == ErrorReason::IdInFuture {
            let latest_ms = fact("latest_ms").unwrap_or(0);
            self.heard(latest_ms.saturating_sub(ID_AHEAD_MS), sent_ms, received_ms);
        } else if let (ErrorReason::IdTooOld, Some(floor_ms)) = (failure.reason, fact("floor_ms")) {
            // The ledger's time is later than the oldest accepted one, but the refusal does not say how much. The ledger accepts
            // an id with the time computed here, and its answer then reports the ledger's time.
            let least = difference(floor_ms.saturating_add(ID_AHEAD_MS), received_ms);
            self.set(self.difference_ms.load(Ordering::Relaxed).max(least));
        }
    }

    fn set(&self, difference_ms: i64) {
        // Most answers change nothing. Not writing then keeps the cache line shared.
        if self.difference_ms.load(Ordering::Relaxed) != difference_ms {
            self.difference_ms.store(difference_ms, Ordering::Relaxed);
        }
        if !self.is_known.load(Ordering::Relaxed) {
            self.is_known.store(true, Ordering::Relaxed);
        }
    }
}

fn difference(ledger_ms: u64, own_ms: u64) -> i64 {
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(ledger_ms) - signed(own_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_tell_the_difference() {
        let clock = LedgerClock::default();
        assert_eq!((clock.at(1_000_000), clock.difference_ms()), (1_000_000, None));
        // A slow answer says little: the clocks may agree.
        clock.heard(1_000_500, 1_000_000, 1_002_000);
        assert_eq!(clock.difference_ms(), Some(0));
        clock.heard(1_206_000, 1_000_000, 1_002_000);
        assert_eq!(clock.difference_ms(), Some(204_000));
        clock.heard(1_206_500, 1_002_000, 1_002_010);
        assert_eq!((clock.difference_ms(), clock.at(1_002_010)), (Some(204_490), 1_206_500));
        // An answer without a time, then an answer during which this machine's clock was set back.
        clock.heard(0, 1_002_000, 1_002_010);
        clock.heard(1_206_600, 1_002_100, 2_000);
        assert_eq!(clock.difference_ms(), Some(204_500));
    }

    #[test]
    fn a_refused_id_tells_which_one_is_accepted() {
        let refuse = |clock: &LedgerClock, reason, fact, ms: u64| {
            clock.refused(&Failure::new(reason, "").with_metadata(fact, ms), 2_000_000, 2_000_010);
        };
        let fast = LedgerClock::default();
        refuse(&fast, ErrorReason::IdInFuture, "latest_ms", 1_905_000);
        assert_eq!(fast.at(2_000_010), 1_900_010);
        let slow = LedgerClock::default();
        refuse(&slow, ErrorReason::IdTooOld, "floor_ms", 2_100_000);
        assert_eq!(slow.at(2_000_010), 2_100_000 + ID_AHEAD_MS);
        let unchanged = LedgerClock::default();
        refuse(&unchanged, ErrorReason::RejectedSpent, "floor_ms", 2_100_000);
        refuse(&unchanged, ErrorReason::IdTooOld, "other", 2_100_000);
        assert_eq!(unchanged.difference_ms(), None);
    }
}

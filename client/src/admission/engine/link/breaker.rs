//! A circuit breaker for calls to the ledger or to an upstream. It has no clock: callers pass in the time.

/// Counts failures in a row. After `failures_max` it blocks all calls for `open_ms`, then lets one through to see whether the
/// other side answers again.
#[derive(Clone, Debug)]
pub struct Breaker {
    failures_max: u32,
    open_ms: u64,
    failures: u32,
    state: BreakerState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BreakerState {
    Closed,
    /// Blocks calls until this time, ms.
    Open(u64),
    /// One call tests whether the other side answers. If its result is not reported until this time, ms, another call may try.
    HalfOpen(u64),
}

impl Breaker {
    /// Makes a closed breaker, which lets all calls through.
    pub fn new(failures_max: u32, open_ms: u64) -> Self {
        Breaker { failures_max: failures_max.max(1), open_ms, failures: 0, state: BreakerState::Closed }
    }

    /// Whether a call may be made now. Report its result with [`Breaker::record_answer`] or
    /// [`Breaker::record_failure`].
    pub fn allow_call(&mut self, now_ms: u64) -> bool {
        match self.state {
            BreakerState::Closed => true,
            BreakerState::Open(until_ms) | BreakerState::HalfOpen(until_ms) if now_ms >= until_ms => {
                self.state = BreakerState::HalfOpen(now_ms.saturating_add(self.open_ms));
                true
            }
            BreakerState::Open(_) | BreakerState::HalfOpen(_) => false,
        }
    }

    /// Reports that the other side answered, also if it refused. Returns true if that closes the breaker.
    pub fn record_answer(&mut self) -> bool {
        self.failures = 0;
        std::mem::replace(&mut self.state, BreakerState::Closed) != BreakerState::Closed
    }

    /// Reports that the other side did not answer in time. Returns true if that opens the breaker.
    pub fn record_failure(&mut self, now_ms: u64) -> bool {
        self.failures = self.failures.saturating_add(1);
        let was_closed = self.state == BreakerState::Closed;
        if !was_closed || self.failures >= self.failures_max {
            self.state = BreakerState::Open(now_ms.saturating_add(self.open_ms));
        }
        was_closed && self.state != BreakerState::Closed
    }

    /// Reports that the other side is certainly away. Returns true if that opens the breaker.
    pub fn trip(&mut self, now_ms: u64) -> bool {
        self.failures = self.failures_max;
        self.record_failure(now_ms)
    }

    /// Whether [`Breaker::allow_call`] would refuse a call. This begins no trial.
    pub fn would_block(&self, now_ms: u64) -> bool {
        matches!(self.state, BreakerState::Open(until_ms) | BreakerState::HalfOpen(until_ms) if now_ms < until_ms)
    }

    /// Whether the breaker blocks calls.
    pub fn is_open(&self) -> bool {
        self.state != BreakerState::Closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_opens_after_failures_in_a_row_and_closes_after_one_answer() {
        let mut breaker = Breaker::new(3, 100);
        assert!(!breaker.record_failure(0) && !breaker.record_failure(1));
        assert!(!breaker.record_answer(), "an answer between failures ends the row");
        assert!(!breaker.record_failure(2) && !breaker.record_failure(3) && breaker.record_failure(4));
        assert!(!breaker.allow_call(103));
        assert!(breaker.would_block(103) && !breaker.would_block(104));
        assert!(breaker.allow_call(104), "one call tries");
        assert!(!breaker.allow_call(105), "and no other");
        assert!(!breaker.record_failure(110), "it was open already");
        assert!(!breaker.allow_call(209) && breaker.allow_call(210));
        assert!(breaker.record_answer() && breaker.allow_call(211) && breaker.allow_call(211));
    }

    #[test]
    fn a_trial_that_nobody_hears_of_holds_nobody_up_for_ever() {
        let mut breaker = Breaker::new(1, 100);
        assert!(breaker.record_failure(0) && breaker.allow_call(100));
        assert!(!breaker.allow_call(199) && breaker.allow_call(200));
    }
}

//! Times the retries of a request that waits for a full limit. The request asks the ledger again after each pause,
//! until it is admitted or finally refused.

use std::time::Duration;

use holdfast_proto::ledger::capacity::Wait;
use tokio::time::Instant;

use super::Refusal;
use crate::core::Waiter;

/// A [`Waiter`] with a clock. A copy of an unused waiter has the same deadline, and gets its own place in the line of
/// waiting requests.
#[derive(Clone, Copy)]
pub struct AdmissionWaiter {
    began: Instant,
    waiter: Waiter,
}

impl AdmissionWaiter {
    pub fn new(most: Duration) -> Self {
        AdmissionWaiter { began: Instant::now(), waiter: Waiter::until(to_ms(most)) }
    }

    pub fn give_up(&mut self) {
        self.waiter.give_up();
    }

    pub fn next_wait_option(&self) -> Option<Wait> {
        self.waiter.ask(to_ms(self.began.elapsed()))
    }

    /// The pause before the next attempt. `None`: the refusal is final.
    pub fn pause_after(&mut self, refusal: &Refusal) -> Option<Duration> {
        let now_ms = to_ms(self.began.elapsed());
        let pause_ms = match refusal {
            Refusal::Limit(failure) => self.waiter.on_refusal(failure, now_ms),
            Refusal::Unavailable(_) | Refusal::Busy(_) => self.waiter.on_outage(now_ms),
            Refusal::Repeated(_) | Refusal::Invalid(_) => None,
        };
        pause_ms.map(Duration::from_millis)
    }
}

fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

//! The clock by which a gateway decides when its emergency shards expire.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

use crate::admission::engine::tools::clock::unix_ms;

/// How long this process has run. Uses the monotonic clock or the wall clock, whichever shows more. The monotonic clock stops
/// while the machine is suspended, and the wall clock may be set back. The result never decreases.
pub(super) struct Clock {
    started: Instant,
    started_unix_ms: u64,
    latest_ms: AtomicU64,
}

impl Clock {
    pub(super) fn new() -> Clock {
        Clock { started: Instant::now(), started_unix_ms: unix_ms(), latest_ms: AtomicU64::new(0) }
    }

    pub(super) fn now_ms(&self) -> u64 {
        let monotonic_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let wall_ms = unix_ms().saturating_sub(self.started_unix_ms);
        let now_ms = monotonic_ms.max(wall_ms);
        self.latest_ms.fetch_max(now_ms, Ordering::Relaxed).max(now_ms)
    }
}

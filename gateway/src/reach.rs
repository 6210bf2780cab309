//! Tracks whether the ledger answers, from all calls that a caller waits for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::breaker::Breaker;
use crate::config::Ledger;
use crate::metrics::Metrics;

/// The limits within which one port of the gateway asks the ledger.
pub(crate) struct Reach {
    /// How long one call may take.
    pub(crate) deadline: Duration,
    /// Permits for calls that wait for the ledger.
    waiting: Semaphore,
    breaker: Mutex<Breaker>,
    started: Instant,
    /// True if a background task reports when the ledger answers again. Then no caller has to try.
    is_watched: AtomicBool,
    metrics: Arc<Metrics>,
}

/// Why the gateway does not call the ledger now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotAsked {
    /// The ledger answers, but too many calls wait for it.
    Busy,
    /// The ledger did not answer lately.
    Away,
}

impl NotAsked {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            NotAsked::Busy => "too many requests wait for the ledger",
            NotAsked::Away => "the ledger did not answer lately",
        }
    }
}

impl Reach {
    pub(crate) fn new(bounds: &Ledger, metrics: Arc<Metrics>) -> Arc<Self> {
        Arc::new(Reach {
            deadline: Duration::from_millis(bounds.deadline_ms),
            waiting: Semaphore::new(bounds.waiting_max as usize),
            breaker: Mutex::new(Breaker::new(bounds.breaker_failures, bounds.breaker_ms)),
            started: Instant::now(),
            is_watched: AtomicBool::new(false),
            metrics,
        })
    }

    /// Takes a permit for a call to the ledger. Report the result with [`Reach::answered`] or [`Reach::failed`].
    ///
    /// # Errors
    /// Says why the call must not be made now.
    pub(crate) fn enter(&self) -> Result<SemaphorePermit<'_>, NotAsked> {
        let place = self.waiting.try_acquire().map_err(|_| NotAsked::Busy)?;
        let may = match self.is_watched() {
            true => self.is_reachable(),
            false => self.breaker().lets_through(self.now_ms()),
        };
        may.then_some(place).ok_or(NotAsked::Away)
    }

    /// From now on a background task reports when the ledger answers again.
    pub(crate) fn watched(&self) {
        self.is_watched.store(true, Ordering::Relaxed);
    }

    /// Whether a background task reports when the ledger answers again.
    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Whether the ledger answered lately.
    pub(crate) fn is_reachable(&self) -> bool {
        !self.breaker().is_open()
    }

    /// Whether the ledger did not answer lately, and a background task reports when it answers again.
    pub(crate) fn is_known_away(&self) -> bool {
        self.is_watched() && !self.is_reachable()
    }

    /// Reports that the ledger answered, also if it refused.
    pub(crate) fn answered(&self) {
        if self.breaker().answered() {
            tracing::info!("the ledger answers again");
        }
    }

    /// Reports that the ledger did not answer in time.
    pub(crate) fn failed(&self, why: &str) {
        self.metrics.ledger_unavailable.inc();
        if self.breaker().failed(self.now_ms()) {
            tracing::warn!(
                why,
                "the ledger does not answer; the gateway stops asking it for a while and follows the plan's on_unavailable"
            );
        }
    }

    fn breaker(&self) -> MutexGuard<'_, Breaker> {
        self.breaker.lock()
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

//! Finds out whether the ledger is out of reach.
//!
//! Envoy waits for some milliseconds. An answer that takes longer does not prove an outage, so a check in the background then waits
//! longer. During an outage, requests do not wait for the ledger at all. This leaves them the time to write the journal.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_client::admission::parts::ledger_breaker::LedgerBreaker;
use holdfast_client::core::Asked;
use holdfast_client::{Client, ReservationId};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::limits::{ENVOY_CHECK_PAUSE, ENVOY_SILENCE};

/// Whether the ledger is out of reach for Envoy's port.
pub(super) struct Outage {
    client: Client,
    /// What the HTTP port knows of the ledger.
    breaker: Arc<LedgerBreaker>,
    is_on: AtomicBool,
    started: Instant,
    /// When a request first saw the current outage, ms after `started`. 0: there is no outage.
    began_ms: AtomicU64,
    suspected: Notify,
}

impl Outage {
    pub(super) fn new(client: &Client, breaker: Arc<LedgerBreaker>) -> Self {
        let client = client.with_deadline(ENVOY_SILENCE).with_fast_failure();
        let (is_on, began_ms) = (AtomicBool::new(false), AtomicU64::new(0));
        Outage { client, breaker, is_on, started: Instant::now(), began_ms, suspected: Notify::new() }
    }

    /// The time since a request first saw the current outage. `None`: the ledger answers.
    pub(super) fn lasts(&self) -> Option<Duration> {
        if !self.is_on.load(Ordering::Relaxed) && self.breaker.is_reachable() {
            // Most requests change nothing. Not writing then keeps the cache line shared.
            if self.began_ms.load(Ordering::Relaxed) != 0 {
                self.began_ms.store(0, Ordering::Relaxed);
            }
            return None;
        }
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX).max(1);
        let noted = self.began_ms.compare_exchange(0, now_ms, Ordering::Relaxed, Ordering::Relaxed);
        Some(Duration::from_millis(now_ms.saturating_sub(noted.err().unwrap_or(now_ms))))
    }

    /// Why the ledger is not asked.
    pub(super) fn why(&self) -> &'static str {
        self.breaker.outage().unwrap_or_default().why()
    }

    /// Notes that the ledger has not answered in time.
    pub(super) fn suspect(&self) {
        if self.client.all_members_refuse() {
            self.begin();
        }
        self.suspected.notify_one();
    }

    fn begin(&self) {
        if !self.is_on.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "the ledger does not decide Envoy's requests; the plan's on_unavailable decides about them"
            );
        }
    }

    /// Checks the ledger when an answer was late, and during an outage until it answers.
    pub(super) async fn watch(&self) -> Infallible {
        loop {
            self.suspected.notified().await;
            while !self.ledger_answers().await {
                self.begin();
                sleep(ENVOY_CHECK_PAUSE).await;
            }
            if self.is_on.swap(false, Ordering::Relaxed) {
                tracing::info!("the ledger answers Envoy's requests again");
            }
            // If many answers are late, there is still at most one check in this time.
            sleep(ENVOY_CHECK_PAUSE).await;
        }
    }

    /// Whether the ledger can write. Releasing an unknown id only leaves a tombstone.
    async fn ledger_answers(&self) -> bool {
        let id = ReservationId::from_parts(self.client.ledger_ms(), rand::random());
        !matches!(Asked::from(self.client.release(id).await), Asked::OutOfReach { .. })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_client::admission::parts::BreakerSettings;

    use super::*;

    #[tokio::test]
    async fn each_outage_has_its_own_time() {
        let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
        let breaker = LedgerBreaker::new(&BreakerSettings::default(), Arc::default());
        let outage = Outage::new(&client, breaker);
        for _ in 0..2 {
            assert_eq!(outage.lasts(), None);
            outage.is_on.store(true, Ordering::Relaxed);
            assert_eq!(outage.lasts(), Some(Duration::ZERO));
            while outage.lasts() == Some(Duration::ZERO) {
                std::thread::yield_now();
            }
            outage.is_on.store(false, Ordering::Relaxed);
        }
    }
}

//! Finds out whether the ledger is out of reach.
//!
//! Envoy waits for some milliseconds. An answer that takes longer does not prove an outage, so a check in the background then waits
//! longer. During an outage, requests do not wait for the ledger at all. This leaves them the time to write the journal.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_client::admission::engine::OutageDetector;
use holdfast_client::admission::engine::link::ledger_breaker::LedgerBreaker;
use holdfast_client::admission::engine::link::outage::OutageCause;
use holdfast_client::core::Asked;
use holdfast_client::{Client, ReservationId};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::limits::{ENVOY_CHECK_PAUSE, ENVOY_SILENCE};

/// Whether the ledger is out of reach for Envoy's port.
pub(super) struct OutageMonitor {
    client: Client,
    /// What the HTTP port knows of the ledger.
    breaker: Arc<LedgerBreaker>,
    is_on: AtomicBool,
    suspected: Notify,
}

impl OutageMonitor {
    pub(super) fn new(client: &Client, breaker: Arc<LedgerBreaker>) -> Self {
        let client = client.with_deadline(ENVOY_SILENCE).with_fast_failure();
        OutageMonitor { client, breaker, is_on: AtomicBool::new(false), suspected: Notify::new() }
    }

    /// Whether the ledger is out of reach.
    pub(super) fn is_active(&self) -> bool {
        self.is_on.load(Ordering::Relaxed) || !self.breaker.is_reachable()
    }

    fn begin(&self) {
        if !self.is_on.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "the ledger does not decide Envoy's requests; the plan's on_unavailable decides about them"
            );
        }
    }

    /// Checks the ledger when an answer was late, and during an outage until it answers.
    pub(super) async fn watch(&self) -> ! {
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

impl OutageDetector for OutageMonitor {
    fn outage(&self) -> Option<OutageCause> {
        self.is_active().then(|| self.breaker.outage().unwrap_or_default())
    }

    fn suspect(&self) {
        if self.client.all_members_refuse() {
            self.begin();
        }
        self.suspected.notify_one();
    }
}

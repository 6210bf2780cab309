//! Keeps the usage of a request that has run until the credential of its call is checked. Envoy reports usage only once.
//!
//! The usage waits in memory, not in the journal, since anybody may have sent it.

use std::sync::Arc;

use holdfast_ceiling::Ceiling;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;

use super::access::{self, Access};
use super::descriptors::DescribedRequest;
use super::hold::{self, HoldMarker};
use super::{EnvoyState, reports};
use crate::limits::{ENVOY_UNCHECKED_ASKING_MAX, ENVOY_UNCHECKED_MAX, ENVOY_UNCHECKED_PAUSE};

/// The usage whose credential is not checked yet.
pub(super) struct UncheckedUsage {
    state: Arc<EnvoyState>,
    waiting: Ceiling,
    turns: Semaphore,
    /// Cancelled when the port closes.
    closed: CancellationToken,
}

impl UncheckedUsage {
    pub(super) fn new(state: Arc<EnvoyState>, closed: CancellationToken) -> Arc<Self> {
        let waiting = state.metrics.admission.ceilings.add("envoy_unchecked", ENVOY_UNCHECKED_MAX);
        Arc::new(UncheckedUsage { state, waiting, turns: Semaphore::new(ENVOY_UNCHECKED_ASKING_MAX), closed })
    }

    /// Books the usage in the background, if the credential in `metadata` turns out to be right.
    pub(super) fn book_after_check(self: &Arc<Self>, mut described: DescribedRequest, metadata: MetadataMap) {
        // The call has no share, since its tenant is only a claim.
        let Ok(permit) = self.waiting.take(None, 1) else {
            return self
                .note_lost(&described, "its API key could not be checked, and too many such reports wait");
        };
        // Only an answer needs this list, and its length has no limit.
        described.shown = Vec::new();
        let unchecked = Arc::clone(self);
        self.state.tasks.spawn(async move {
            if !unchecked.wait_for_access(&described, &metadata).await {
                return;
            }
            let state = &unchecked.state;
            if let Some(HoldMarker::InLedger(id)) = described.hold {
                hold::settle(state, id, described, Some(permit)).await;
            } else if !described.reported.is_empty() {
                reports::book_later(state, &described, state.outage.is_active()).await;
            }
        });
    }

    /// Whether the credential is right. Asks until the ledger answers, and for the last time after the port has closed.
    async fn wait_for_access(&self, described: &DescribedRequest, metadata: &MetadataMap) -> bool {
        let _turn = self.closed.run_until_cancelled(self.turns.acquire()).await;
        loop {
            let is_last = self.closed.is_cancelled();
            match access::check_again(&self.state, metadata).await {
                Ok(Access::Granted) => return true,
                Err(_) => return false,
                Ok(Access::Unchecked(_)) if is_last => {
                    self.note_lost(described, "its API key could not be checked before the gateway stopped");
                    return false;
                }
                Ok(Access::Unchecked(_)) => {
                    self.closed.run_until_cancelled(sleep(ENVOY_UNCHECKED_PAUSE)).await;
                }
            }
        }
    }

    fn note_lost(&self, described: &DescribedRequest, why: &str) {
        self.state.reports.note_lost_report(&reports::usage(&self.state, described), why);
    }
}

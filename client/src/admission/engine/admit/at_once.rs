//! Admits and starts a request in one call of the ledger, for requests that can run at once. This saves one of three quorum writes.
//!
//! The operation must be written to the gateway's journal before that call, even if the ledger then refuses the
//! request. So for a caller that was refused recently, the gateway reserves first and starts in a second call. Then a
//! flood of refused requests uses neither the disk nor the slots of an upstream.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use holdfast_proto::ledger::command::Request;
use tokio::time::{Instant, timeout};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{Admission, Backing, Candidate, Refusal};
use crate::admission::engine::limits::{JOURNAL_SHARE_OF_DEADLINE, REFUSED_CALLERS, TWO_STEPS_AFTER_REFUSAL};
use crate::admission::engine::link::ledger_breaker::CallBarrier;
use crate::admission::engine::operations::AnnouncedOperation;
use crate::{Brief, CallError, ErrorReason};

/// A reservation whose operation is in the journal already.
pub struct AnnouncedReservation {
    pub answer: Brief,
    pub operation: AnnouncedOperation,
}

/// For each caller, how many more admissions must reserve and start in separate calls. A caller is a combination of
/// tenant, user and labels, so each agent run and each API key counts separately. Callers with the same hash share a
/// counter.
pub(crate) struct RefusedCallers(Box<[AtomicU8]>);

impl RefusedCallers {
    pub(crate) fn new() -> Self {
        RefusedCallers((0..REFUSED_CALLERS).map(|_| AtomicU8::new(0)).collect())
    }

    fn counter_for(&self, request: &Request) -> &AtomicU8 {
        let user = request.user.as_ref().map_or("", |user| user.as_str());
        let labels = &request.labels;
        let values = labels.named.iter().chain(labels.of_credential.iter()).map(|(_, value)| value);
        let tenant_hash = xxh3_64(request.tenant.as_str().as_bytes());
        let hash =
            values.chain([user]).fold(tenant_hash, |hash, name| xxh3_64_with_seed(name.as_bytes(), hash));
        &self.0[hash as usize % REFUSED_CALLERS]
    }

    pub(super) fn note(&self, request: &Request, is_refused: bool) {
        let next = |left: u8| if is_refused { Some(TWO_STEPS_AFTER_REFUSAL) } else { left.checked_sub(1) };
        // Fails if the counter stays 0.
        let _ = self.counter_for(request).try_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}

impl Admission {
    /// Whether the ledger will probably admit a request.
    pub fn expects_to_admit(&self, request: &Request) -> bool {
        self.refused.counter_for(request).load(Ordering::Relaxed) == 0 && self.breaker.is_reachable()
    }

    /// Reserves, and starts in the same step if that is possible.
    pub(super) async fn reserve_at_once(
        &self,
        candidate: &Candidate<'_>,
        deadline: Duration,
    ) -> Result<Backing, Refusal> {
        let began = Instant::now();
        let Some(answer) = self.try_at_once(candidate, began, deadline).await else {
            return Box::pin(self.reserve_only(candidate, deadline.saturating_sub(began.elapsed()))).await;
        };
        if matches!(answer, Err(Refusal::Unavailable(_))) && candidate.options.detector.is_none() {
            // The journal should know that the operation has not run. Otherwise the caller would pay for it after a crash.
            let _ = timeout(deadline / JOURNAL_SHARE_OF_DEADLINE, self.journal.flush()).await;
        }
        answer
    }

    /// Reserves and starts in one call. `None`: nothing is held, and the request must reserve and start in two separate calls.
    async fn try_at_once(
        &self,
        candidate: &Candidate<'_>,
        began: Instant,
        deadline: Duration,
    ) -> Option<Result<Backing, Refusal>> {
        let Candidate { request, .. } = *candidate;
        let journal_timeout = deadline / JOURNAL_SHARE_OF_DEADLINE;
        if !self.expects_to_admit(request) || !self.operations.can_announce(journal_timeout) {
            return None;
        }
        let _permit = match self.breaker.enter(Some(&request.tenant)) {
            Ok(permit) => permit,
            Err(CallBarrier::Busy(full)) => return Some(Err(full.into())),
            Err(CallBarrier::Unreachable(_)) => return None,
        };

        // Write the operation to the journal first. Give up if the write is too slow, or if it fails.
        let mut operation = timeout(journal_timeout, self.operations.announce(&self.name)).await.ok()??;
        let (id, name) = operation.ids();
        let client = self.client.with_deadline(deadline.saturating_sub(began.elapsed()));
        // Set before the call, because this future may be dropped while it waits for the answer.
        operation.may_be_held = true;
        let outcome = client.reserve_started_brief(candidate.to_reserve(id), name).await;
        operation.may_be_held = matches!(outcome, Ok(_) | Err(CallError::Unknown(_)));
        // Write the journal entry for the next request only after the answer. The gateway may share its disk with a
        // node, whose write it would otherwise delay.
        if outcome.is_ok() {
            self.operations.request_spare();
        }
        // The time in the id was wrong. The client has learned the ledger's time from this refusal, so try again in two
        // steps with a new id.
        if matches!(
            outcome.as_ref().err().and_then(CallError::reason),
            Some(ErrorReason::IdInFuture | ErrorReason::IdTooOld)
        ) {
            return None;
        }
        let answer = self.record_reserve_outcome(candidate, outcome, began);
        Some(answer.map(|answer| Backing::AtOnce(Box::new(AnnouncedReservation { answer, operation }))))
    }
}

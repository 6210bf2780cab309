//! Gets the two permits that a request needs before it is sent to an upstream: first room in the provider's quota, then
//! a slot.
//!
//! A *spare* is the next working candidate for the same model name.
//!
//! If a quota is full, the request spills over to the next upstream. It waits only if all are full.

use std::time::Instant;

use holdfast_client::{Slot, Turn};

use super::Dispatch;
use crate::answer::ErrorAnswer;
use crate::proxy::admit::candidates::{Candidate, Group};
use crate::proxy::admit::quota::{QuotaHold, QuotaRequest};
use crate::proxy::admit::waiting::RefusalOrWait;
use crate::proxy::relay::reply::Caller;
use crate::upstream::FreeSlot;

/// What each attempt under one reservation needs.
#[derive(Clone, Copy)]
pub(super) struct AttemptNeeds<'a> {
    pub(super) group: &'a Group,
    pub(super) turn: &'a Turn,
    pub(super) quota: Option<&'a QuotaRequest>,
}

/// The right to make one attempt.
pub(super) struct AttemptPermit {
    pub(super) candidate: Candidate,
    pub(super) slot: Slot,
    pub(super) quota: Option<Box<QuotaHold>>,
}

/// A candidate whose provider has room. Without a hold, no quota counts the attempt.
type CandidateWithQuota = (Candidate, Option<Box<QuotaHold>>);

impl Dispatch {
    /// Gets both permits for the next candidate that has room. `free` is a slot that was taken before the admission.
    /// `None` if the next candidate belongs to another group, or none is left.
    pub(super) async fn acquire(
        &mut self,
        needs: AttemptNeeds<'_>,
        mut free: Option<FreeSlot>,
        caller: &mut Caller,
    ) -> Option<AttemptPermit> {
        let AttemptNeeds { group, turn, .. } = needs;
        loop {
            let next = self.routed.candidates.take_next(group)?;
            let (candidate, quota) = match needs.quota.filter(|quota| quota.counts_at(&next)) {
                None => (next, None),
                Some(quota) => {
                    free = None;
                    let Some(found) = Box::pin(self.find_room(next, quota, caller)).await else { continue };
                    found
                }
            };
            if let Some(slot) = free.take().and_then(|free| free.start(&candidate.upstream, turn)) {
                return Some(AttemptPermit { candidate, slot, quota });
            }
            let began = Instant::now();
            let slot = Box::pin(self.wait(candidate.upstream.wait_for_slot(turn), caller)).await?;
            match slot {
                Ok(slot) => return Some(AttemptPermit { candidate, slot, quota }),
                Err(error) => self.note_busy(&candidate, error, began),
            }
        }
    }

    /// Asks `first` and its spares without waiting, and waits if all are full.
    async fn find_room(
        &mut self,
        first: Candidate,
        quota: &QuotaRequest,
        caller: &mut Caller,
    ) -> Option<CandidateWithQuota> {
        let group = first.group.clone();
        // This is decided once for the whole wait. A place in a line belongs to one amount, so another amount would lose its turn.
        if self.routed.likely_permit.is_none() {
            let candidates = std::iter::once(&first).chain(self.routed.candidates.in_group(&group));
            self.routed.likely_permit = quota.try_take_permit(candidates);
        }
        if !self.routed.candidates.has_spare(&group) {
            return self.wait_for_room(vec![first], quota, caller).await;
        }
        let mut full = Vec::new();
        let mut next = Some(first);
        let found = loop {
            // The next spare is another model of an alias, and needs its own admission.
            let Some(mut candidate) = next else { break None };
            if !quota.counts_at(&candidate) {
                break Some((candidate, None));
            }
            // Ask without waiting (`None`), and do not count a refusal in the traffic reports (`false`).
            match quota.reserve(&candidate, self.routed.likely_permit.as_ref(), &mut None, false).await {
                Ok(hold) => break Some((candidate, hold)),
                Err(refusal) => candidate.quota_wait_ms = refusal.retry_after_ms(),
            }
            full.push(candidate);
            if !self.routed.candidates.has_spare(&group) {
                return self.wait_for_room(full, quota, caller).await;
            }
            next = self.routed.candidates.take_next(&group);
        };
        self.routed.candidates.postpone_full(&group, full);
        found
    }

    /// Waits in the queue of the first candidate whose quota has a queue. Each time that it asks the ledger again, it
    /// also tries one of the other candidates.
    async fn wait_for_room(
        &mut self,
        mut full: Vec<Candidate>,
        quota: &QuotaRequest,
        caller: &mut Caller,
    ) -> Option<CandidateWithQuota> {
        let began = Instant::now();
        let queued_index = full.iter().position(|candidate| quota.may_wait_at(candidate)).unwrap_or(0);
        let mut other_indexes = (0..full.len()).filter(|at| *at != queued_index).cycle();
        let mut waiter = self.routed.waiter;
        let mut wait = None;

        let (chosen_index, hold) = loop {
            let permit = self.routed.likely_permit.as_ref();
            let pause = match quota.reserve(&full[queued_index], permit, &mut waiter, true).await {
                Ok(hold) => break (queued_index, hold),
                Err(RefusalOrWait::Waiting(pause)) => pause,
                Err(RefusalOrWait::Refused(error)) => {
                    full[queued_index].quota_wait_ms = error.retry_after_ms();
                    self.note_full(&full, &error, began);
                    return None;
                }
            };
            if let Some(other_index) = other_indexes.next() {
                let other = quota.reserve(&full[other_index], permit, &mut None, false).await;
                match other {
                    Ok(Some(hold)) => {
                        // Tell the ledger that the request leaves the queue. Otherwise it would keep capacity free for the
                        // request until its place expires.
                        if let Some(waiter) = &mut waiter {
                            waiter.give_up();
                        }
                        drop(quota.reserve(&full[queued_index], permit, &mut waiter, false).await);
                        break (other_index, Some(hold));
                    }
                    // The ledger is unreachable, so the request would run uncounted at the other candidate.
                    Ok(None) => {}
                    Err(refusal) => full[other_index].quota_wait_ms = refusal.retry_after_ms(),
                }
            }
            self.pause(pause, &mut wait, Some(caller)).await?;
        };
        let candidate = full.remove(chosen_index);
        self.routed.candidates.postpone_full(&candidate.group, full);
        Some((candidate, hold))
    }

    /// Notes that the quotas of these candidates have refused for good. Each keeps its own wait.
    fn note_full(&mut self, full: &[Candidate], error: &ErrorAnswer, began: Instant) {
        for candidate in full {
            let error =
                candidate.quota_wait_ms.into_iter().fold(error.clone(), ErrorAnswer::with_retry_after);
            self.note_busy(candidate, error, began);
        }
    }

    fn note_busy(&mut self, candidate: &Candidate, error: ErrorAnswer, began: Instant) {
        self.error.add_busy(self.routed.candidates.is_primary(&candidate.group), error);
        self.note_attempt(candidate, "busy", 0, began);
    }
}

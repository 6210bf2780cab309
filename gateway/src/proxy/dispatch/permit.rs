//! Gets the two permits that a request needs before it is sent to an upstream: first room in the provider's quota, then
//! a slot.
//!
//! A *spare* is the next working candidate for the same model name.
//!
//! If a quota is full, the request spills over to the next upstream. An admitted request never waits for a quota. If all are full,
//! it gives up its reservation, and waits for a new one.

use std::time::Instant;

use holdfast_client::admission::engine::{AdmissionWaiter, Refusal};
use holdfast_client::{Slot, Turn};

use super::Dispatch;
use crate::answer::ErrorAnswer;
use crate::limits::WAITS_AGAIN_MAX;
use crate::proxy::admit::quota::{QuotaHold, QuotaRequest, explain_quota_refusal};
use crate::proxy::relay::reply::ResponseSender;
use crate::upstream::FreeSlot;
use crate::upstream::candidates::{Candidate, Group};

/// What each attempt under one reservation needs.
#[derive(Clone, Copy)]
pub(super) struct AttemptNeeds<'a> {
    pub(super) group: &'a Group,
    pub(super) turn: &'a Turn,
    pub(super) quota: Option<&'a QuotaRequest>,
    /// False once an attempt has used the request's idempotency key. No other reservation can have that key then.
    pub(super) may_reserve_again: bool,
    /// Whether the reservation has started. A wait is then a part of its duration.
    pub(super) has_started: bool,
}

/// The right to make one attempt.
pub(super) struct AttemptPermit {
    pub(super) candidate: Candidate,
    pub(super) slot: Slot,
    pub(super) quota: Option<Box<QuotaHold>>,
}

/// A candidate whose provider has room. Without a hold, no quota counts the attempt.
pub(super) type CandidateWithQuota = (Candidate, Option<Box<QuotaHold>>);

/// What the quotas of a candidate and of its spares have answered.
enum QuotaAnswer {
    Room(CandidateWithQuota),
    /// The request goes on to the next candidate.
    Full,
    /// The request gives up its reservation, and waits for these candidates.
    WaitAgain,
}

impl Dispatch {
    /// Gets both permits for the next candidate that has room. `free` is a slot that was taken before the admission.
    /// `None` if the request needs another reservation, or no candidate is left.
    pub(super) async fn acquire(
        &mut self,
        needs: AttemptNeeds<'_>,
        mut free: Option<FreeSlot>,
        caller: &mut ResponseSender,
    ) -> Option<AttemptPermit> {
        let AttemptNeeds { group, turn, .. } = needs;
        loop {
            let next = self.routed.candidates.take_next(group)?;
            let (candidate, quota) = match needs.quota.filter(|quota| quota.counts_at(&next)) {
                None => (next, None),
                Some(quota) => {
                    free = None;
                    match Box::pin(self.find_room(next, quota, needs.may_reserve_again, caller)).await {
                        QuotaAnswer::Room(found) => found,
                        QuotaAnswer::Full => continue,
                        QuotaAnswer::WaitAgain => return None,
                    }
                }
            };
            if let Some(waiter) = &mut self.routed.waiter {
                waiter.leave_line();
            }
            if let Some(slot) = free.take().and_then(|free| free.start(&candidate.upstream, turn)) {
                return Some(AttemptPermit { candidate, slot, quota });
            }
            let began = Instant::now();
            let mut has_waited = false;
            let mut waiting = Box::pin(candidate.upstream.wait_for_slot(turn));
            let watched = std::future::poll_fn(|context| {
                let poll = waiting.as_mut().poll(context);
                has_waited |= poll.is_pending();
                poll
            });
            let slot = Box::pin(self.wait(watched, caller)).await?;
            drop(waiting);
            if has_waited && !needs.has_started {
                let waited_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                self.slot_wait_ms = self.slot_wait_ms.saturating_add(waited_ms);
            }
            match slot {
                Ok(slot) => return Some(AttemptPermit { candidate, slot, quota }),
                Err(error) => self.note_busy(&candidate, error, began),
            }
        }
    }

    /// Asks for `first` and its spares without waiting.
    async fn find_room(
        &mut self,
        first: Candidate,
        quota: &QuotaRequest,
        may_reserve_again: bool,
        caller: &mut ResponseSender,
    ) -> QuotaAnswer {
        let began = Instant::now();
        let group = first.group.clone();
        let mut full = Vec::new();
        let mut next = Some(first);
        let answer = loop {
            // The next spare is another model of an alias, and needs its own admission.
            let Some(mut candidate) = next else { break QuotaAnswer::Full };
            if !quota.counts_at(&candidate) {
                break QuotaAnswer::Room((candidate, None));
            }
            if self.routed.likely_permit.is_none() {
                self.routed.likely_permit = quota.try_take_permit(&candidate);
            }
            let wait = self.routed.waiter.as_ref().and_then(AdmissionWaiter::last_wait_option);
            let refusal = match quota.reserve(&candidate, &self.routed, wait).await {
                Ok(hold) => break QuotaAnswer::Room((candidate, hold)),
                Err(refusal) => refusal,
            };
            candidate.quota_wait_ms = explain_quota_refusal(&refusal).retry_after_ms();
            full.push(candidate);
            if self.routed.candidates.has_spare(&group) {
                next = self.routed.candidates.take_next(&group);
                continue;
            }

            let may_wait = self.routed.waiter.as_ref().is_some_and(AdmissionWaiter::has_time)
                && full.iter().any(|candidate| quota.may_wait_at(candidate));
            if may_wait && !self.routed.incoming.policy.has_next_attempt() {
                return self
                    .wait_after_admission(full, quota, caller)
                    .await
                    .map_or(QuotaAnswer::Full, QuotaAnswer::Room);
            }
            if may_wait && may_reserve_again && self.waits_again < WAITS_AGAIN_MAX {
                self.waits_again += 1;
                break QuotaAnswer::WaitAgain;
            }
            self.note_full(&full, quota, &refusal, began);
            return QuotaAnswer::Full;
        };
        // A request whose turn had come keeps its place. What was set aside for it may have gone with a leader.
        if let Some(waiter) = self.routed.waiter.as_mut().filter(|_| !full.iter().any(|full| full.is_called))
        {
            waiter.leave_line();
        }
        self.routed.candidates.postpone_full(&group, full);
        answer
    }

    /// Notes that the quotas of these candidates have refused for good. Each keeps its own wait.
    pub(super) fn note_full(
        &mut self,
        full: &[Candidate],
        quota: &QuotaRequest,
        last: &Refusal,
        began: Instant,
    ) {
        for candidate in full {
            let error = candidate
                .quota_wait_ms
                .into_iter()
                .fold(quota.explain_refusal(last), ErrorAnswer::with_retry_after);
            self.note_busy(candidate, error, began);
        }
    }

    pub(super) fn note_busy(&mut self, candidate: &Candidate, error: ErrorAnswer, began: Instant) {
        self.error.add_busy(self.routed.candidates.is_primary(&candidate.group), error);
        self.note_attempt(candidate, "busy", 0, began);
    }
}

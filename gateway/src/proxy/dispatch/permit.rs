//! Gets the two permits that a request needs before it is sent to an upstream: room in the provider's quota, and
//! a slot. Most requests have taken the slot for their first attempt before their admission.
//!
//! A *spare* is the next working candidate for the same model name.
//!
//! If a quota is full, the request spills over to the next upstream. An admitted request never waits for a quota. If all are full,
//! it gives up its reservation, and waits for a new one. It does the same if its upstream has no free slot, so that it holds nothing
//! of its tenant meanwhile.

use std::time::Instant;

use holdfast_client::admission::engine::AdmissionWaiter;
use holdfast_client::{Slot, Turn};

use super::history::{History, Setback};
use crate::limits::WAITS_AGAIN_MAX;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::quota::{QuotaHold, QuotaRequest, explain_quota_refusal};
use crate::proxy::relay::reply::ResponseSender;
use crate::proxy::wait::{SlotWait, wait_for_slot};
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
    /// Before the first attempt, the reservation has not started. So a wait is no part of its duration.
    pub(super) is_first: bool,
}

/// The right to make one attempt.
pub(super) struct AttemptPermit {
    pub(super) candidate: Candidate,
    pub(super) slot: Slot,
    /// `None` if no quota counts the attempt.
    pub(super) quota: Option<Box<QuotaHold>>,
    /// Whether it is the first attempt of its round.
    pub(super) is_first: bool,
}

/// What the quotas of a candidate and of its spares have answered.
enum QuotaAnswer {
    Room(Candidate, Option<Box<QuotaHold>>),
    /// The request goes on to the next candidate.
    Full,
    /// The request gives up its reservation, and waits for these candidates.
    WaitAgain,
}

/// Gets both permits for the next candidate that has room. `free` is a slot that was taken before the admission.
pub(super) async fn acquire_permit(
    routed: &mut RoutedRequest,
    history: &mut History,
    needs: AttemptNeeds<'_>,
    mut free: Option<FreeSlot>,
    caller: &mut ResponseSender,
) -> Result<AttemptPermit, Setback> {
    let AttemptNeeds { group, turn, is_first, .. } = needs;
    loop {
        let next = routed.candidates.take_next(group).ok_or(Setback::GroupExhausted)?;
        let (candidate, quota) = match needs.quota.filter(|quota| quota.counts_at(&next)) {
            None => (next, None),
            Some(quota) => match Box::pin(find_room(routed, history, next, quota, needs)).await {
                QuotaAnswer::Room(candidate, hold) => (candidate, hold),
                QuotaAnswer::Full => continue,
                QuotaAnswer::WaitAgain => return Err(Setback::GroupExhausted),
            },
        };
        if let Some(waiter) = &mut routed.waiter {
            waiter.leave_line();
        }
        let upstream = &candidate.upstream;
        let free = free.take().filter(|free| free.is_at(upstream)).or_else(|| FreeSlot::try_take(upstream));
        if let Some(free) = free {
            return Ok(AttemptPermit { slot: free.start(turn), candidate, quota, is_first });
        }
        // The last time is left for a quota, which would otherwise refuse the request.
        if needs.may_reserve_again && history.waits_again + 1 < WAITS_AGAIN_MAX {
            history.waits_again += 1;
            history.needs_slot_first = true;
            routed.likely_permit = None;
            routed.candidates.put_back(candidate);
            return Err(Setback::GroupExhausted);
        }
        let began = Instant::now();
        let SlotWait { slot, waited } =
            Box::pin(wait_for_slot(&candidate.upstream, turn, routed.services(), caller)).await?;
        if is_first {
            history.add_slot_wait(waited);
        }
        match slot {
            Ok(slot) => return Ok(AttemptPermit { candidate, slot, quota, is_first }),
            Err(error) => history.record_busy(&routed.candidates, &candidate, error, began),
        }
    }
}

/// Reserves room for `first` or for one of its spares, without waiting.
async fn find_room(
    routed: &mut RoutedRequest,
    history: &mut History,
    first: Candidate,
    quota: &QuotaRequest,
    needs: AttemptNeeds<'_>,
) -> QuotaAnswer {
    let began = Instant::now();
    let group = first.group.clone();
    let mut full = Vec::new();
    let mut next = Some(first);
    let answer = loop {
        // The next spare is another model of an alias, and needs its own admission.
        let Some(mut candidate) = next else { break QuotaAnswer::Full };
        if !quota.counts_at(&candidate) {
            break QuotaAnswer::Room(candidate, None);
        }
        if routed.likely_permit.is_none() {
            routed.likely_permit = quota.try_take_permit(&candidate);
        }
        let wait = routed.waiter.as_ref().and_then(AdmissionWaiter::last_wait_option);
        let refusal = match quota.reserve(&candidate, routed, wait).await {
            Ok(hold) => break QuotaAnswer::Room(candidate, hold),
            Err(refusal) => refusal,
        };
        candidate.quota_wait_ms = explain_quota_refusal(&refusal).retry_after_ms();
        full.push(candidate);
        if routed.candidates.has_spare(&group) {
            next = routed.candidates.take_next(&group);
            continue;
        }

        let may_wait = routed.waiter.as_ref().is_some_and(AdmissionWaiter::has_time)
            && full.iter().any(|candidate| quota.may_wait_at(candidate));
        if may_wait && needs.may_reserve_again && history.waits_again < WAITS_AGAIN_MAX {
            history.waits_again += 1;
            break QuotaAnswer::WaitAgain;
        }
        history.record_full_quotas(&routed.candidates, &full, quota, &refusal, began);
        return QuotaAnswer::Full;
    };
    // A request whose turn had come keeps its place. What was set aside for it may have gone with a leader.
    if let Some(waiter) = routed.waiter.as_mut().filter(|_| !full.iter().any(|full| full.is_called)) {
        waiter.leave_line();
    }
    routed.candidates.postpone_full(&group, full);
    answer
}

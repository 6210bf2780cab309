//! The first step: reserves for the next candidate, and says what follows if the ledger does not admit it.

use std::time::Instant;

use axum::http::StatusCode;
use holdfast_client::Turn;

use super::history::History;
use super::state::Dispatch;
use crate::answer::ErrorAnswer;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::reserve::{AdmittedRequest, GroupRequest, RefusalOrWait};
use crate::proxy::relay::reply::ResponseSender;
use crate::proxy::state::CurrentProxy;
use crate::proxy::wait::{
    Interruption, LineWait, NextReserve, Pause, SlotWait, StoppedCandidate, wait_for_slot,
};
use crate::upstream::FreeSlot;
use crate::upstream::candidates::Candidate;

/// The result of one reserve.
pub(super) enum ReserveOutcome {
    Granted(Box<AdmittedRequest>),
    /// Another reserve follows at once.
    Again,
    /// Another reserve follows after this wait.
    Wait(Box<Obstacle>),
    /// All candidates have been refused, or have failed.
    NoCandidate,
}

/// What a request waits for. It holds nothing meanwhile.
pub(super) enum Obstacle {
    Limit(Pause),
    Slot(Candidate, Turn),
}

/// What lasts from one reserve to the next.
pub(super) struct Admitter {
    /// A request that waits follows the reloads of the configuration.
    current: CurrentProxy,
    has_reserved: bool,
    /// The request for each group that was not admitted.
    estimates: Vec<GroupRequest>,
    line: LineWait,
    /// The slot that the request has waited for.
    slot: Option<FreeSlot>,
}

/// Whether a request that has waited could be judged like a new one.
enum Refresh {
    Done,
    /// The ledger is unreachable.
    Postponed(Pause),
}

impl Admitter {
    pub(super) fn new(current: CurrentProxy) -> Admitter {
        Admitter {
            current,
            has_reserved: false,
            estimates: Vec::new(),
            line: LineWait::default(),
            slot: None,
        }
    }

    /// Sends at most one reserve.
    pub(super) async fn admit(&mut self, dispatch: &mut Dispatch<'_>) -> ReserveOutcome {
        let awaited_slot = self.slot.take();
        let has_reserved = std::mem::replace(&mut self.has_reserved, true);
        if has_reserved
            && dispatch.routed.waiter.is_some()
            && !dispatch.routed.candidates.is_empty()
            && let Refresh::Postponed(pause) =
                Box::pin(self.refresh(dispatch.routed, &mut dispatch.history)).await
        {
            return ReserveOutcome::Wait(Box::new(Obstacle::Limit(pause)));
        }
        let Some(candidate) = self.line.choose_next(&mut dispatch.routed.candidates) else {
            count_refusal(dispatch);
            self.finish(dispatch.routed);
            return ReserveOutcome::NoCandidate;
        };
        let own = match self.take_estimate(dispatch.routed, &candidate).await {
            Ok(own) => own,
            Err(refusal) => {
                return Box::pin(self.follow_up(dispatch, candidate, RefusalOrWait::Refused(refusal))).await;
            }
        };
        let mut free = awaited_slot.filter(|slot| slot.is_at(&candidate.upstream));
        let needs_slot_first = std::mem::take(&mut dispatch.history.needs_slot_first);
        if free.is_none() && (needs_slot_first || dispatch.routed.takes_slot_first(&own, &candidate)) {
            free = FreeSlot::try_take(&candidate.upstream);
            if free.is_none() {
                let turn = own.make_turn(&dispatch.routed.incoming.policy);
                self.estimates.push(own);
                return ReserveOutcome::Wait(Box::new(Obstacle::Slot(candidate, turn)));
            }
        }
        let at_once = free.is_some() && dispatch.routed.may_start_at_once(&own, &candidate);
        match dispatch.routed.reserve(&own, &candidate, at_once, dispatch.payer.exists()).await {
            Ok((grant, rate_hold)) => {
                dispatch.history.was_admitted = true;
                dispatch.history.errors.forget_uncounted_refusal();
                dispatch.routed.candidates.commit_to(&own.group);
                self.finish(dispatch.routed);
                ReserveOutcome::Granted(Box::new(AdmittedRequest { own, grant, rate_hold, free }))
            }
            Err(RefusalOrWait::Refused(refusal))
                if refusal.may_degrade() && dispatch.routed.degrade_refused(&own) =>
            {
                self.line.forget_candidates();
                ReserveOutcome::Again
            }
            Err(not_admitted) => {
                drop(free);
                self.estimates.push(own);
                Box::pin(self.follow_up(dispatch, candidate, not_admitted)).await
            }
        }
    }

    /// Waits until the next reserve is due.
    pub(super) async fn wait(
        &mut self,
        obstacle: Box<Obstacle>,
        dispatch: &mut Dispatch<'_>,
        caller: &mut ResponseSender,
    ) -> Result<(), Interruption> {
        match *obstacle {
            Obstacle::Limit(pause) => {
                dispatch.routed.candidates.unassign();
                Box::pin(self.line.pause(
                    pause,
                    dispatch.routed.services(),
                    &dispatch.routed.incoming,
                    dispatch.payer.exists(),
                    caller,
                ))
                .await
            }
            Obstacle::Slot(candidate, turn) => {
                let began = Instant::now();
                let SlotWait { slot, waited } =
                    Box::pin(wait_for_slot(&candidate.upstream, &turn, dispatch.routed.services(), caller))
                        .await?;
                dispatch.history.add_slot_wait(waited);
                match slot {
                    Ok(slot) => self.slot = Some(FreeSlot::from_turn(&candidate.upstream, slot)),
                    Err(error) => {
                        self.line.forget_candidates();
                        dispatch.routed.candidates.remove(&candidate);
                        dispatch.history.record_busy(&dispatch.routed.candidates, &candidate, error, began);
                    }
                }
                Ok(())
            }
        }
    }

    /// Brings the request up to date. If a new one would be refused, no candidate is left.
    async fn refresh(&mut self, routed: &mut RoutedRequest, history: &mut History) -> Refresh {
        let proxy = self.current.get();
        match routed.refresh(&proxy.store, &history.attempts).await {
            Ok(false) => return Refresh::Done,
            Ok(true) => {}
            Err(error) => {
                let waiter =
                    routed.waiter.as_mut().filter(|_| error.status() == StatusCode::SERVICE_UNAVAILABLE);
                if let Some(length) = waiter.and_then(|waiter| waiter.pause_in_outage()) {
                    return Refresh::Postponed(Pause::in_outage(length));
                }
                routed.candidates.clear();
                history.errors.add_refusal(true, error);
            }
        }
        self.estimates.clear();
        self.line.forget_candidates();
        Refresh::Done
    }

    async fn take_estimate(
        &mut self,
        routed: &mut RoutedRequest,
        candidate: &Candidate,
    ) -> Result<GroupRequest, ErrorAnswer> {
        match self.estimates.iter().position(|own| own.group == candidate.group) {
            Some(at) => Ok(self.estimates.swap_remove(at)),
            None => routed.estimate(candidate).await,
        }
    }

    /// Records why a reserve was not admitted, and decides when the next one follows.
    async fn follow_up(
        &mut self,
        dispatch: &mut Dispatch<'_>,
        candidate: Candidate,
        not_admitted: RefusalOrWait,
    ) -> ReserveOutcome {
        // This request's reservation for an earlier model may be in the way.
        if not_admitted.may_be_own_hold() && dispatch.payer.lower_hold(dispatch.routed.services()).await {
            return ReserveOutcome::Again;
        }
        let candidates = &mut dispatch.routed.candidates;
        let next = match not_admitted {
            RefusalOrWait::Refused(refusal) => {
                dispatch.history.record_refusal(candidates, &candidate.group, refusal);
                self.line.plan_after_refusal(candidates)
            }
            RefusalOrWait::Busy(error) => self.line.plan_after_full_quota(candidates, candidate, error),
            RefusalOrWait::Waiting(pause) => self.line.plan_after_pause(candidates, candidate, pause),
        };
        match next {
            NextReserve::AtOnce => ReserveOutcome::Again,
            NextReserve::After(pause) => ReserveOutcome::Wait(Box::new(Obstacle::Limit(pause))),
            NextReserve::Without(full) => {
                for StoppedCandidate { candidate, since, busy, .. } in full {
                    candidates.remove(&candidate);
                    if let Some(error) = busy {
                        dispatch.history.record_busy(candidates, &candidate, error, since);
                    }
                }
                ReserveOutcome::Again
            }
        }
    }

    fn finish(&mut self, routed: &mut RoutedRequest) {
        self.estimates = Vec::new();
        self.line.end(routed.waiter.as_mut());
    }
}

/// If a refusal has ended the request, the reports on traffic count it. With a payer, the request counts as that row's failure
/// instead.
fn count_refusal(dispatch: &mut Dispatch<'_>) {
    if let Some(uncounted) =
        dispatch.history.errors.take_uncounted_refusal().filter(|_| !dispatch.payer.exists())
    {
        dispatch.routed.services().admission.count_refusal(&uncounted.refusal, &uncounted.request);
    }
}

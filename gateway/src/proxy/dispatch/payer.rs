//! Decides which reservation pays if a request has several. That happens when a model fails, and the request goes on to
//! another model with a new reservation.
//!
//! If the attempts at a model have cost nothing, its reservation ends before the next one begins. Otherwise it stays
//! open as the payer, and holds only what it may pay. It becomes free when another model answers, and pays if none does.

use std::convert::Infallible;

use holdfast_client::Unit;
use holdfast_client::admission::engine::Execution;
use holdfast_client::core::OperationEnd;
use tokio_util::task::AbortOnDropHandle;

use super::Dispatch;
use super::legacy_estimate::EarlyEstimate;
use super::start::Round;
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::relay::reply::{ReplyTail, ResponseSender};
use crate::proxy::usage::trail::Mark;

pub(super) struct Payer {
    pub(super) round: Box<Round>,
    pub(super) booking: Booking,
    /// Renews the usage deadline of an open reservation.
    pub(super) renewal: Option<AbortOnDropHandle<Infallible>>,
    /// Whether its hold is no more than its charge.
    is_lowered: bool,
}

/// What the ledger knows of a round.
pub(super) enum Booking {
    Open(Execution),
    Estimate(Box<EarlyEstimate>),
}

/// Ranks what a round without an answer costs, from low to high: nothing, a request without tokens, or an estimate.
fn rank_charge(ending: OperationEnd) -> (bool, bool) {
    (ending.estimated, ending != OperationEnd::unused())
}

impl Dispatch {
    pub(super) fn payer_may_have_run(&self) -> bool {
        self.payer.as_ref().is_some_and(|payer| payer.round.ending.estimated)
    }

    /// Leaves a round without an answer, since the request goes on to another model. The round becomes the payer if it
    /// costs more than the current payer. Otherwise it ends without a charge.
    pub(super) async fn pass_on(&mut self, mut round: Box<Round>, execution: Execution) {
        round.end_unanswered();
        let payer_ending = self.payer.as_ref().map_or(OperationEnd::unused(), |payer| payer.round.ending);
        if rank_charge(round.ending) <= rank_charge(payer_ending) {
            round.tally.trail.mark(Mark::PassedOn);
            return self.end_free(round, Booking::Open(execution)).await;
        }
        self.release_payer().await;
        round.body = UpstreamBody::default();
        let renewal = if let Execution::ByLedger(running) = &execution {
            Some(self.services.spawn_renewal(running, None))
        } else {
            None
        };
        self.payer =
            Some(Box::new(Payer { round, booking: Booking::Open(execution), renewal, is_lowered: false }));
        if self.routed.incoming.policy.can_lower_holds() {
            self.lower_payer_hold().await;
        }
    }

    /// Ends the payer without a charge.
    pub(super) async fn release_payer(&mut self) {
        if let Some(mut payer) = self.payer.take() {
            payer.round.tally.trail.mark(Mark::PassedOn);
            Box::pin(self.end_free(payer.round, payer.booking)).await;
        }
    }

    async fn end_free(&mut self, mut round: Box<Round>, booking: Booking) {
        round.tally.trail.free_attempts += u32::from(round.ending.estimated);
        round.ending = OperationEnd::unused();
        self.book(&mut round, booking).await;
    }

    /// Frees what the payer holds beyond its charge, unless that is done. Returns whether some of the unit that is lacking
    /// may be free now.
    pub(super) async fn make_room(&mut self, lacking: Unit) -> bool {
        if self.routed.incoming.policy.can_lower_holds() {
            self.lower_payer_hold().await
        } else {
            self.settle_payer_early(lacking).await
        }
    }

    /// Leaves the payer only what it may pay, and no slot. Returns whether this call has changed its hold.
    async fn lower_payer_hold(&mut self) -> bool {
        let Some(payer) = self.payer.as_mut().filter(|payer| !payer.is_lowered) else { return false };
        let Booking::Open(execution) = &mut payer.booking else { return false };
        let charge = payer.round.ending.actual.with(Unit::Slots, 0);
        payer.is_lowered = execution.lower_hold(&self.services.admission, charge).await;
        payer.is_lowered
    }

    /// Ends a request whose last round has no answer.
    pub(super) async fn settle_failure(
        &mut self,
        mut round: Box<Round>,
        execution: Execution,
        last: ReplyTail,
    ) {
        round.end_unanswered();
        let Some(payer) =
            self.payer.take_if(|payer| rank_charge(payer.round.ending) >= rank_charge(round.ending))
        else {
            self.release_payer().await;
            return self.charge(round, Booking::Open(execution), last).await;
        };
        // One of the request's rows in the usage record stays without the mark `PassedOn`. Usually that is the payer's
        // row. But a payer that was settled early has the mark already, so then it is this round's row.
        if matches!(payer.booking, Booking::Open(_)) {
            round.tally.trail.mark(Mark::PassedOn);
        }
        self.end_free(round, Booking::Open(execution)).await;
        self.charge(payer.round, payer.booking, last).await;
    }

    /// Ends a request that cannot start another round.
    pub(super) async fn give_up(&mut self, caller: ResponseSender) {
        let last = self.error.reply_to(caller);
        if let Some(payer) = self.payer.take() {
            return self.charge(payer.round, payer.booking, last).await;
        }
        self.count_outcome(&last);
        // A provider's own response costs a request, so it always has a payer.
        if let ReplyTail::Error(caller, error) = last {
            drop(caller.send(Err(error)));
        }
    }

    async fn charge(&mut self, round: Box<Round>, booking: Booking, last: ReplyTail) {
        let last = match last {
            ReplyTail::Error(caller, error) if round.ending.estimated => {
                ReplyTail::Error(caller, error.without_retry())
            }
            last => last,
        };
        self.settle(round, booking, last).await;
    }
}

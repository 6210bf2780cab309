//! Decides which reservation pays if a request has several. That happens when a model fails, and the request goes on to
//! another model with a new reservation.
//!
//! If the attempts at a model have cost nothing, its reservation ends before the next one begins. Otherwise it stays
//! open as the payer. It becomes free when another model answers, and pays if none does.

use std::convert::Infallible;
use std::sync::Arc;

use holdfast_client::admission::engine::Execution;
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use holdfast_client::{Amounts, ReservationId, Unit};
use holdfast_proto::ledger::ids::OperationId;
use tokio_util::task::AbortOnDropHandle;

use super::Dispatch;
use super::start::Round;
use crate::limits::SETTLE_TIMEOUT;
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::relay::reply::{Caller, ReplyTail};
use crate::proxy::services::Services;
use crate::proxy::usage::trail::Mark;

pub(super) struct Payer {
    round: Box<Round>,
    booking: Booking,
    /// Renews the usage deadline of an open reservation.
    renewal: Option<AbortOnDropHandle<Infallible>>,
}

/// What the ledger knows of a round.
pub(super) enum Booking {
    Open(Execution),
    Estimate(Box<EarlyEstimate>),
}

/// A payer that was settled as an estimate, to make room for the next reservation.
pub(super) struct EarlyEstimate {
    ids: (ReservationId, OperationId),
    actual: Amounts,
}

impl EarlyEstimate {
    /// Replaces the estimate, if the round has ended otherwise. If the ledger is slow, this goes on in the background.
    pub(super) async fn correct(self, services: &Arc<Services>, ending: OperationEnd, details: Details) {
        if ending.actual == self.actual {
            return;
        }
        let shared = Arc::clone(services);
        let task = services.tasks.spawn(async move {
            let id = self.ids.0;
            let correction = shared.operations.settle_shared(self.ids, ending, &details, true);
            if shared.cut.run_until_cancelled(correction).await.is_none() {
                tracing::warn!(%id, "the gateway stops before it could make this attempt free; refund the reservation");
            }
        });
        drop(tokio::time::timeout(SETTLE_TIMEOUT, task).await);
    }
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
            Some(self.services.spawn_renewal(running))
        } else {
            None
        };
        self.payer = Some(Box::new(Payer { round, booking: Booking::Open(execution), renewal }));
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

    /// Settles an open payer as an estimate, if that frees some of the unit that is lacking. Returns whether it did.
    ///
    /// It is the last resort: the estimate counts for alerts, and its row is written before anybody knows whether it pays.
    pub(super) async fn settle_payer_early(&mut self, lacking: Unit) -> bool {
        let Some(payer) = &mut self.payer else { return false };
        // Slots always return. In any other unit that the estimate leaves out, the whole hold would become usage.
        if lacking != Unit::Slots && payer.round.ending.actual.get(lacking).is_none() {
            return false;
        }
        let Booking::Open(Execution::ByLedger(running)) = &payer.booking else { return false };
        let Ok(operation) = running.name().parse() else { return false };
        let ending = OperationEnd::guessed(payer.round.ending.actual);
        let estimate = Box::new(EarlyEstimate { ids: (running.id(), operation), actual: ending.actual });
        let mut tally = payer.round.tally.clone();
        tally.trail.mark(Mark::PassedOn);
        tally.trail.attempts.clone_from(&self.attempts);
        payer.renewal = None;
        if let Booking::Open(execution) = std::mem::replace(&mut payer.booking, Booking::Estimate(estimate)) {
            let admission = &self.services.admission;
            execution.end(admission, ending, admission.make_details(tally.details(&ending))).await;
        }
        true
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
    pub(super) async fn give_up(&mut self, caller: Caller) {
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

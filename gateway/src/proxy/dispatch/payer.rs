//! Keeps the earlier round that pays if a request gets no answer.
//!
//! If the attempts at a model have cost nothing, its reservation ends before the next one begins. Otherwise it stays
//! open as the payer, and holds only what it may pay. It becomes free when another model answers, and pays if none does.

use holdfast_client::admission::engine::Execution;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, Unit};
use tokio_util::task::AbortOnDropHandle;

use super::history::History;
use super::round::Round;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::services::Services;
use crate::proxy::usage::trail::Mark;

/// Empty as long as no earlier round has cost anything.
#[derive(Default)]
pub(super) struct Payer(Option<Box<KeptRound>>);

pub(super) struct KeptRound {
    pub(super) round: Box<Round>,
    pub(super) execution: Execution,
    /// Renews the usage deadline of an open reservation.
    _renewal: Option<AbortOnDropHandle<!>>,
    /// Whether its hold is no more than its charge.
    is_lowered: bool,
}

impl Payer {
    pub(super) fn exists(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn cost(&self) -> Option<OperationEnd> {
        self.0.as_ref().map(|kept| kept.round.ending)
    }

    /// Whether the provider may still work on one of its attempts.
    pub(super) fn may_still_run(&self) -> bool {
        self.cost().is_some_and(|cost| cost.estimated)
    }

    pub(super) fn take(&mut self) -> Option<Box<KeptRound>> {
        self.0.take()
    }

    /// Makes this round the payer. The former one ends without a charge.
    pub(super) async fn replace(
        &mut self,
        mut round: Box<Round>,
        execution: Execution,
        routed: &RoutedRequest,
        history: &History,
    ) {
        self.release(routed, history).await;
        round.body = UpstreamBody::default();
        if round.parsed.streams {
            // The journal may have a higher amount, from before the last attempt.
            execution.write_provisional_end(&routed.services().admission, round.ending.actual).await;
        }
        let renewal = if let Execution::ByLedger(running) = &execution {
            Some(routed.services().spawn_renewal(running, None))
        } else {
            None
        };
        self.0 = Some(Box::new(KeptRound { round, execution, _renewal: renewal, is_lowered: false }));
        self.lower_hold(routed.services()).await;
    }

    /// Ends the payer without a charge.
    pub(super) async fn release(&mut self, routed: &RoutedRequest, history: &History) {
        if let Some(mut kept) = self.take() {
            kept.round.tally.trail.mark(Mark::PassedOn);
            Box::pin(kept.round.book_as_free(kept.execution, routed, history)).await;
        }
    }

    /// Leaves the payer only what it may pay, and no slot. Returns whether this call has changed its hold.
    pub(super) async fn lower_hold(&mut self, services: &Services) -> bool {
        let Some(kept) = self.0.as_mut().filter(|kept| !kept.is_lowered) else { return false };
        // Naming each unit also ends a larger hold on budgets.
        let charge = kept.round.tally.held.capped_at(&kept.round.ending.actual).with(Unit::Slots, 0);
        kept.is_lowered = kept.execution.lower_hold(&services.admission, charge, Amounts::NONE).await;
        kept.is_lowered
    }
}

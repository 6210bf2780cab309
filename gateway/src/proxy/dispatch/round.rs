//! The state of a request under one started reservation, and how that reservation is kept and ended.

use std::borrow::Cow;
use std::sync::Arc;

use holdfast_client::Turn;
use holdfast_client::admission::engine::shards::SlotsInUse;
use holdfast_client::admission::engine::{Execution, KeyClaim};
use holdfast_client::core::OperationEnd;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::Price;

use super::history::History;
use super::verdict::replaces_unanswered;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::likely::TokenHold;
use crate::proxy::admit::quota::QuotaRequest;
use crate::proxy::relay::outcome::AttemptResult;
use crate::proxy::relay::outgoing::UpstreamBody;
use crate::proxy::relay::reply::{ReplyContext, ReplyTail, ResponseSender};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::usage::tally::UsageTally;
use crate::upstream::candidates::{Candidate, Group};

pub(super) struct Round {
    pub(super) group: Group,
    /// What the schedulers of the upstreams need.
    pub(super) turn: Turn,
    pub(super) quota: Option<Box<QuotaRequest>>,
    /// Set if its rates hold an amount of their own.
    pub(super) rate_hold: Option<Box<TokenHold>>,
    /// The estimated tokens of the completions, before an attempt lowers them for its model.
    pub(super) completion: u64,
    /// Whether all attempts have a lower maximum than the caller has asked for.
    pub(super) is_shortened: bool,
    pub(super) parsed: ParsedRequest,
    pub(super) body: UpstreamBody,
    pub(super) may_run_twice: bool,
    pub(super) has_remote_tools: bool,
    /// Whether a budget counts its tokens, or money that it may cost.
    pub(super) costs_budget: bool,
    pub(super) tally: UsageTally,
    pub(super) reply: ReplyContext,
    pub(super) stored: Option<Box<StoredCall>>,
    pub(super) key_claim: KeyClaim,
    /// What it costs if it ends now.
    pub(super) ending: OperationEnd,
    /// The label of its last error in metrics.
    pub(super) error: Option<Cow<'static, str>>,
    /// The attempt that pays if the round gets no answer.
    pub(super) unanswered: Option<Box<UnansweredAttempt>>,
    /// Whether the body has changed since its admission, or the hold covers several models.
    pub(super) may_use_less_than_held: bool,
    pub(super) _slots: Option<SlotsInUse>,
}

/// An attempt without an answer, on which its upstream may still work.
pub(super) struct UnansweredAttempt {
    pub(super) upstream: String,
    pub(super) model: Option<ModelName>,
    pub(super) price: Option<Arc<Price>>,
    pub(super) ending: OperationEnd,
}

/// An attempt that has just ended without an answer.
pub(super) struct FailedAttempt {
    pub(super) candidate: Candidate,
    pub(super) result: AttemptResult,
}

/// How the attempts of a round have ended.
pub(super) enum RoundEnd {
    Answer(ReplyTail),
    /// The request is over, without an answer.
    Failure(ReplyTail),
    /// The next candidate needs another reservation.
    NextGroup(ResponseSender),
}

impl Round {
    pub(super) fn record_error(&mut self, last: &ReplyTail) {
        self.error = last.error();
        // Record the gateway's own error status if the upstream has sent no status (0), or has sent 200.
        if let (ReplyTail::Error(_, error), 0 | 200) = (last, self.tally.trail.status) {
            self.tally.trail.status = error.status().as_u16();
        }
    }

    /// Records an attempt that may still run at the provider.
    pub(super) fn record_unanswered(&mut self, upstream: &str, ending: OperationEnd) {
        // For now the attempt counts as free. `end_unanswered` charges one such attempt if the round gets no answer.
        self.tally.trail.free_attempts += 1;
        if self.unanswered.as_ref().is_some_and(|earlier| !replaces_unanswered(&earlier.ending, &ending)) {
            return;
        }
        self.unanswered = Some(Box::new(UnansweredAttempt {
            upstream: upstream.to_owned(),
            model: self.tally.model.clone(),
            price: self.tally.price.clone(),
            ending,
        }));
    }

    /// Decides the cost of a round without an answer. If one of its attempts may still run at the provider, that
    /// attempt is charged.
    pub(super) fn end_unanswered(&mut self) {
        self.reply.fallback = None;
        if let Some(attempt) = self.unanswered.take() {
            let UnansweredAttempt { upstream, model, price, ending } = *attempt;
            self.tally.trail.free_attempts -= 1;
            self.tally.prices.upstreams = vec![upstream.clone()];
            self.tally.trail.upstream = upstream;
            self.tally.model = model;
            self.tally.price = price;
            self.ending = ending;
        }
    }

    /// Tells the ledger how the round has ended.
    pub(super) async fn book(&mut self, mut execution: Execution, routed: &RoutedRequest, history: &History) {
        let services = routed.services();
        history.complete_trail(&mut self.tally.trail, routed);
        let details = self.tally.end(services, &self.ending, self.error.take());
        std::mem::take(&mut self.key_claim).end(&self.ending);
        if let Some(rate_hold) = &self.rate_hold {
            execution.set_rate_tokens(rate_hold.compute_used(&self.ending, &self.tally));
        }
        let quota = execution.end(&services.admission, self.ending, details).await;
        if let Some(stored) = &mut self.stored {
            stored.unshare(quota.is_some() && !self.ending.estimated);
        }
        self.reply.renew(&quota.unwrap_or_default());
    }

    /// Ends the round without a charge.
    pub(super) async fn book_as_free(
        &mut self,
        execution: Execution,
        routed: &RoutedRequest,
        history: &History,
    ) {
        self.tally.trail.free_attempts += u32::from(self.ending.estimated);
        self.ending = OperationEnd::unused();
        self.book(execution, routed, history).await;
    }
}

/// Counts a request as running, and renews its reservation, until the future is dropped.
pub(super) fn keep_running<'a>(
    services: &Arc<Services>,
    execution: &'a Execution,
) -> impl Future<Output = !> + use<'a> {
    services.metrics.running.inc();
    let count = RunningCount(Arc::clone(services));
    async move {
        let RunningCount(services) = &count;
        execution.renew(&services.admission).await
    }
}

struct RunningCount(Arc<Services>);

impl Drop for RunningCount {
    fn drop(&mut self) {
        self.0.metrics.running.dec();
    }
}

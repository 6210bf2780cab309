//! Tries one candidate after the other until the caller gets an answer.
//!
//! For a failed attempt, `ending.estimated` means that the provider may still work on it.
//!
//! Further upstreams and fallback models follow the same failures. The request changes its reservation only if the next candidate
//! belongs to another group, or if it must wait for a quota. It is charged once: for the attempt that was answered, or else for one that may still run.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::admission::engine::Execution;
use holdfast_client::core::OperationEnd;

use super::Dispatch;
use super::errors::{ErrorKind, ErrorReply};
use super::permit::{AttemptNeeds, AttemptPermit};
use super::start::Round;
use crate::proxy::admit::reserve::AdmittedRequest;
use crate::proxy::relay::outcome::{AttemptResult, Outcome};
use crate::proxy::relay::reply::{ReplyTail, ResponseSender};
use crate::upstream::candidates::Candidate;
use crate::upstream::{FailureReason, RequestKind, WaitScope};

/// How the attempts under one reservation have ended.
enum RoundEnd {
    Answer(ReplyTail),
    /// The request is over, without an answer.
    Failure(ReplyTail),
    /// The next candidate needs another reservation.
    NextGroup(ResponseSender),
}

impl Dispatch {
    /// Takes the request from its first admission to its end, also if the caller hangs up.
    pub(super) async fn run(mut self: Box<Self>, mut hold: Box<AdmittedRequest>, mut caller: ResponseSender) {
        let services = Arc::clone(&self.services);
        let mut last_id = None;
        loop {
            if let Some((mut round, execution, permit)) = self.start(hold, &mut caller).await {
                if let Some((earlier, id)) =
                    std::mem::replace(&mut last_id, execution.id()).zip(execution.id())
                {
                    tracing::info!(%id, %earlier, "a request goes on under a new id");
                }
                services.metrics.running.inc();
                let end = tokio::select! {
                    end = self.try_group(&mut round, &execution, permit, caller) => end,
                    never = execution.renew(&services.admission) => match never {},
                };
                services.metrics.running.dec();
                caller = match end {
                    RoundEnd::Answer(last) => return self.settle_answer(round, execution, last).await,
                    RoundEnd::Failure(last) => {
                        return Box::pin(self.settle_failure(round, execution, last)).await;
                    }
                    RoundEnd::NextGroup(caller) => caller,
                };
                Box::pin(self.pass_on(round, execution)).await;
            }
            match Box::pin(self.admit_next(Some(&mut caller))).await {
                Some(next) => hold = next,
                None => return Box::pin(self.give_up(caller)).await,
            }
        }
    }

    /// Tries the candidates of one reservation, as long as they are next.
    async fn try_group(
        &mut self,
        round: &mut Round,
        execution: &Execution,
        mut permit: AttemptPermit,
        mut caller: ResponseSender,
    ) -> RoundEnd {
        // A request that stores something at the provider first reserves its entries in the registry, where all
        // gateways can find it.
        if let (Some(stored), Execution::ByLedger(running)) = (&mut round.stored, execution)
            && let Err(error) =
                Box::pin(stored.reserve_entries(running, &permit.candidate.upstream, &round.tally)).await
        {
            return RoundEnd::Failure(ReplyTail::Error(caller, error));
        }
        if self.asks_for_list(round, &permit.candidate, &mut caller).await {
            return RoundEnd::Answer(Box::pin(self.answer_with_list(round, permit, caller)).await);
        }
        loop {
            let result = self.send(round, &permit.candidate, permit.slot, caller).await;
            if let Some(quota) = permit.quota
                && result.was_sent()
            {
                quota.settle(&result.ending, &round.tally);
            }
            if result.outcome == Outcome::Answered {
                round.ending = result.ending;
                return RoundEnd::Answer(result.last);
            }
            caller = match Box::pin(self.judge(round, permit.candidate, result)).await {
                ControlFlow::Continue(caller) => caller,
                ControlFlow::Break(last) => return RoundEnd::Failure(last),
            };
            let has_cost = round.unanswered.is_some() || round.ending != OperationEnd::unused();
            let needs = AttemptNeeds {
                group: &round.group,
                turn: &round.turn,
                quota: round.quota.as_deref(),
                may_reserve_again: self.routed.incoming.key.is_none() || !has_cost,
                has_started: true,
            };
            permit = match self.acquire(needs, None, &mut caller).await {
                Some(next) => next,
                None if self.routed.candidates.is_empty() => {
                    return RoundEnd::Failure(self.error.reply_to(caller));
                }
                None => return RoundEnd::NextGroup(caller),
            };
        }
    }

    /// Decides what follows from an attempt without an answer: for its upstream, for the charge, and for the other candidates.
    async fn judge(
        &mut self,
        round: &mut Round,
        failed: Candidate,
        result: AttemptResult,
    ) -> ControlFlow<ReplyTail, ResponseSender> {
        let AttemptResult { outcome, ending, last, retry_after } = result;
        blame_upstream(&failed, &self.routed.incoming.kind, round, outcome, retry_after);
        // The caller must learn of the error that it pays for, even if that is a fallback's.
        let is_primary = self.routed.candidates.is_primary(&round.group)
            || (ending.estimated && !self.may_have_run(round));
        round.note_error(&last);
        if ending.estimated {
            round.note_unanswered(&failed.upstream.config.name, ending);
        }

        // Take the error out of the reply. If no other attempt may follow, the round ends with this reply.
        let may_go_on = outcome != Outcome::GivenUp;
        let (mut caller, reply) = match last {
            ReplyTail::Error(caller, error) if may_go_on => {
                (caller, ErrorReply::Own(error.with_reservation(round.reply.reservation)))
            }
            ReplyTail::Whole { caller, status, headers, body } if may_go_on => {
                (caller, ErrorReply::OfProvider { status, headers, body })
            }
            last => {
                round.ending = ending;
                return ControlFlow::Break(last);
            }
        };

        let kind = classify_error(outcome, &reply, ending.estimated);
        // If the caller will get this error, the round costs what this attempt costs.
        if self.error.add_attempt(is_primary, kind, reply) {
            round.ending = ending;
            if !self.payer_may_have_run() {
                self.release_payer().await;
            }
        }

        // Stop if the request may be running and must not run twice, if the caller has left, or if the gateway stops.
        if (ending.estimated && !round.may_run_twice)
            || caller.is_closed()
            || self.services.cut.is_cancelled()
        {
            self.routed.candidates.clear();
        } else if kind == ErrorKind::Transient
            && let Some(pause) = self.routed.candidates.retry(failed, retry_after)
        {
            self.wait(tokio::time::sleep(pause), &mut caller).await;
        }
        ControlFlow::Continue(caller)
    }

    /// Whether an earlier attempt may still run, and so is charged.
    pub(super) fn may_have_run(&self, round: &Round) -> bool {
        round.unanswered.is_some() || self.payer_may_have_run()
    }
}

/// Counts a failure for the circuit breaker, and notes the wait that the upstream has asked for.
fn blame_upstream(
    failed: &Candidate,
    kind: &RequestKind,
    round: &Round,
    outcome: Outcome,
    retry_after: Option<Duration>,
) {
    let Outcome::Failed(reason) = outcome else { return };
    let turn = &round.turn;

    // The key or account of one tenant says nothing about the requests of others.
    if reason.is_of_account() && failed.upstream.has_key_of(&turn.tenant) {
        return;
    }
    failed.upstream.record_failure(kind, failed.model(), reason);
    if let Some(wait) = retry_after.filter(|_| kind.runs_model) {
        let scope = if reason == FailureReason::Overloaded {
            WaitScope::Size(turn.cost)
        } else {
            WaitScope::Path(kind.path.clone())
        };
        failed.upstream.pause_model(failed.model(), scope, wait);
    }
}

/// `may_still_run`: the provider may still work on the failed attempt.
fn classify_error(outcome: Outcome, reply: &ErrorReply, may_still_run: bool) -> ErrorKind {
    match (outcome, reply) {
        _ if may_still_run => ErrorKind::Charged,
        (Outcome::Failed(reason), ErrorReply::Own(error))
            if reason != FailureReason::Refused && error.allows_retry() =>
        {
            ErrorKind::Transient
        }
        _ => ErrorKind::Permanent,
    }
}

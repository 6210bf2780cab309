//! The step after an attempt without an answer: carries out its verdict, and gets the permit for the next attempt.

use std::time::Duration;

use holdfast_client::core::OperationEnd;

use super::errors::ErrorReply;
use super::history::History;
use super::payer::Payer;
use super::permit::{AttemptNeeds, AttemptPermit, acquire_permit};
use super::round::{FailedAttempt, Round, RoundEnd};
use super::state::Dispatch;
use super::verdict::{EarlierAttempts, FailureFacts, NextStep, ReplyKind, RoundCost, judge_failure};
use crate::proxy::admit::RoutedRequest;
use crate::proxy::relay::outcome::AttemptResult;
use crate::proxy::relay::reply::{ReplyTail, ResponseSender};
use crate::proxy::wait::wait_for;
use crate::upstream::candidates::Candidate;
use crate::upstream::{FailureReason, RequestKind, WaitScope};

pub(super) enum AfterFailure {
    NextAttempt(Box<AttemptPermit>, ResponseSender),
    End(RoundEnd),
}

pub(super) async fn judge(
    dispatch: &mut Dispatch<'_>,
    round: &mut Round,
    failed: Box<FailedAttempt>,
) -> AfterFailure {
    let verdict = judge_failure(
        collect_facts(dispatch.routed, &dispatch.payer, round, &failed),
        &dispatch.history.errors,
    );
    let FailedAttempt { candidate, result: AttemptResult { ending, last, retry_after, .. } } = *failed;

    // What it means for the upstream, and for the charge.
    if let Some(reason) = verdict.blame {
        blame_upstream(&candidate, &dispatch.routed.incoming.kind, round, reason, retry_after);
    }
    round.record_error(&last);
    if ending.estimated {
        round.record_unanswered(&candidate.upstream.config.name, ending);
    }
    if verdict.cost != RoundCost::Unchanged {
        round.ending = ending;
    }

    // Take the error out of the reply, unless the request ends with it.
    let (mut caller, reply) = match last {
        ReplyTail::Error(caller, error) if verdict.next != NextStep::Reply => {
            (caller, ErrorReply::Own(error.with_reservation(round.reply.reservation)))
        }
        ReplyTail::Whole { caller, status, headers, body } if verdict.next != NextStep::Reply => {
            (caller, ErrorReply::OfProvider { status, headers, body })
        }
        last => return AfterFailure::End(RoundEnd::Failure(last)),
    };
    dispatch.history.errors.add_attempt(verdict.ranks_as_primary, verdict.error_kind, reply);
    if verdict.cost == RoundCost::ThisAttemptAlone {
        dispatch.payer.release(dispatch.routed, &dispatch.history).await;
    }

    // What it means for the other candidates.
    if verdict.next == NextStep::Stop || caller.is_closed() || dispatch.routed.services().cut.is_cancelled() {
        dispatch.routed.candidates.clear();
    } else if verdict.next == NextStep::Retry
        && let Some(pause) = dispatch.routed.candidates.retry(candidate, retry_after)
        && let Err(interruption) =
            wait_for(tokio::time::sleep(pause), dispatch.routed.services(), &mut caller).await
    {
        dispatch.history.record_setback(interruption.into(), dispatch.routed);
    }
    prepare_next(dispatch.routed, &mut dispatch.history, round, caller).await
}

fn collect_facts(
    routed: &RoutedRequest,
    payer: &Payer,
    round: &Round,
    failed: &FailedAttempt,
) -> FailureFacts {
    let reply = match &failed.result.last {
        ReplyTail::Error(_, error) => ReplyKind::OwnError { allows_retry: error.allows_retry() },
        ReplyTail::Whole { .. } => ReplyKind::ProviderResponse,
        ReplyTail::Nobody | ReplyTail::Stream { .. } | ReplyTail::Cut { .. } => ReplyKind::Final,
    };
    let earlier = if payer.may_still_run() {
        EarlierAttempts::MayRunUnderPayer
    } else if round.unanswered.is_some() {
        EarlierAttempts::MayRunInThisRound
    } else {
        EarlierAttempts::NoneRuns
    };
    FailureFacts {
        outcome: failed.result.outcome,
        reply,
        may_still_run: failed.result.ending.estimated,
        earlier,
        is_primary: routed.candidates.is_primary(&round.group),
        has_own_key: failed.candidate.upstream.has_key_of(&round.turn.tenant),
        may_run_twice: round.may_run_twice,
    }
}

/// Counts a failure for the circuit breaker, and records the wait that the upstream has asked for.
fn blame_upstream(
    failed: &Candidate,
    kind: &RequestKind,
    round: &Round,
    reason: FailureReason,
    retry_after: Option<Duration>,
) {
    failed.upstream.record_failure(kind, failed.model(), reason);
    if let Some(wait) = retry_after.filter(|_| kind.runs_model) {
        let scope = if reason == FailureReason::Overloaded {
            WaitScope::Size(round.turn.cost)
        } else {
            WaitScope::Path(kind.path.clone())
        };
        failed.upstream.pause_model(failed.model(), scope, wait);
    }
}

async fn prepare_next(
    routed: &mut RoutedRequest,
    history: &mut History,
    round: &Round,
    mut caller: ResponseSender,
) -> AfterFailure {
    let has_cost = round.unanswered.is_some() || round.ending != OperationEnd::unused();
    let needs = AttemptNeeds {
        group: &round.group,
        turn: &round.turn,
        quota: round.quota.as_deref(),
        may_reserve_again: routed.incoming.key.is_none() || !has_cost,
        is_first: false,
    };
    match acquire_permit(routed, history, needs, None, &mut caller).await {
        Ok(permit) => return AfterFailure::NextAttempt(Box::new(permit), caller),
        Err(setback) => history.record_setback(setback, routed),
    }
    if routed.candidates.is_empty() {
        AfterFailure::End(RoundEnd::Failure(history.errors.reply_to(caller)))
    } else {
        AfterFailure::End(RoundEnd::NextGroup(caller))
    }
}

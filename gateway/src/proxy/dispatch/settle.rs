//! The last step: settles the reservation, and then sends the last part of the response. With this order, a caller who reads its
//! quota right after the response finds the request counted.

use axum::http::header::HeaderMap;
use holdfast_client::admission::engine::Execution;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, Unit};
use holdfast_proto::ledger::ids::ModelName;

use super::history::History;
use super::round::{Round, RoundEnd};
use super::state::Dispatch;
use super::verdict::{PayingRound, choose_payer};
use crate::metrics::Fallback;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::relay::reply::{ReplyTail, RequestOutcome, ResponseSender};
use crate::proxy::services::Services;
use crate::proxy::usage::trail::Mark;
use crate::spans;

pub(super) enum Settlement {
    /// The request is over.
    Final,
    /// The round has ended without a charge, or has become the payer. The caller still waits.
    PassedOn(ResponseSender),
}

/// Ends a round.
pub(super) async fn settle(
    dispatch: &mut Dispatch<'_>,
    round: Box<Round>,
    execution: Execution,
    end: RoundEnd,
) -> Settlement {
    match end {
        RoundEnd::Answer(last) => {
            dispatch.payer.release(dispatch.routed, &dispatch.history).await;
            settle_answer(dispatch.routed, &dispatch.history, round, execution, last).await;
            Settlement::Final
        }
        RoundEnd::Failure(last) => {
            Box::pin(settle_failure(dispatch, round, execution, last)).await;
            Settlement::Final
        }
        RoundEnd::NextGroup(caller) => {
            Box::pin(pass_on(dispatch, round, execution)).await;
            Settlement::PassedOn(caller)
        }
    }
}

/// Ends a request that cannot start another round.
pub(super) async fn give_up(dispatch: &mut Dispatch<'_>, caller: ResponseSender) {
    let last = dispatch.history.errors.reply_to(caller);
    if let Some(kept) = dispatch.payer.take() {
        return Box::pin(charge_failure(
            dispatch.routed,
            &dispatch.history,
            kept.round,
            kept.execution,
            last,
        ))
        .await;
    }
    // `proxy::forward` counts the errors that come before the first admission.
    if dispatch.history.was_admitted {
        count_outcome(dispatch.routed.services(), &dispatch.history, &last);
    }
    // A provider's own response costs a request, so it always has a payer.
    if let ReplyTail::Error(caller, error) = last {
        drop(caller.send(Err(error)));
    }
}

async fn settle_answer(
    routed: &mut RoutedRequest,
    history: &History,
    mut round: Box<Round>,
    mut execution: Execution,
    mut last: ReplyTail,
) {
    let services = routed.services();
    if let Some(fallback) = round.group.fallback() {
        let names = Fallback { from: routed.incoming.model().to_owned(), to: fallback.to_owned() };
        services.metrics.fallbacks.get_or_create(&names).inc();
    }
    spans::note(|span| {
        let named = Some(round.tally.trail.model.as_str()).filter(|name| !name.is_empty());
        span.record("holdfast.answered_model", named.or(round.tally.model.as_ref().map(ModelName::as_str)));
    });
    if let Some(stored) = &mut round.stored
        && let Some(location) = stored.background.take()
    {
        // The provider continues this work in the background, so the reservation is not settled here.
        services.replays.record_answer(routed.incoming.fingerprint);
        history.complete_trail(&mut round.tally.trail, routed);
        // It may wait at the provider for hours. If the ledger does not take this, the slot returns with the settlement.
        if !stored.is_about_batches() {
            Box::pin(execution.lower_hold(
                &services.admission,
                Amounts::NONE.with(Unit::Slots, 0),
                Amounts::NONE,
            ))
            .await;
        }
        match Box::pin(stored.follow(execution, location, &round.tally)).await {
            Ok(()) => Box::pin(stored.add_to_list()).await,
            Err(error) => {
                last = last.take_caller().map_or(ReplyTail::Nobody, |caller| ReplyTail::Error(caller, error))
            }
        }
        count_request(services, history, &round, &last);
        return last.deliver(&round.reply, &services.replays, &round.turn.tenant).await;
    }
    charge(routed, history, round, execution, last).await;
}

/// Ends a request whose last round has no answer.
async fn settle_failure(
    dispatch: &mut Dispatch<'_>,
    mut round: Box<Round>,
    execution: Execution,
    last: ReplyTail,
) {
    round.end_unanswered();
    if choose_payer(dispatch.payer.cost(), round.ending) == PayingRound::Earlier
        && let Some(kept) = dispatch.payer.take()
    {
        round.tally.trail.mark(Mark::PassedOn);
        round.book_as_free(execution, dispatch.routed, &dispatch.history).await;
        drop(round);
        return charge_failure(dispatch.routed, &dispatch.history, kept.round, kept.execution, last).await;
    }
    dispatch.payer.release(dispatch.routed, &dispatch.history).await;
    charge_failure(dispatch.routed, &dispatch.history, round, execution, last).await;
}

/// Leaves a round without an answer, since the request goes on under another reservation.
async fn pass_on(dispatch: &mut Dispatch<'_>, mut round: Box<Round>, execution: Execution) {
    round.end_unanswered();
    match choose_payer(dispatch.payer.cost(), round.ending) {
        PayingRound::This => {
            dispatch.payer.replace(round, execution, dispatch.routed, &dispatch.history).await
        }
        PayingRound::Earlier | PayingRound::Neither => {
            round.tally.trail.mark(Mark::PassedOn);
            round.book_as_free(execution, dispatch.routed, &dispatch.history).await;
        }
    }
}

/// As [`charge`]. If the request may still run, its caller is told not to repeat it.
async fn charge_failure(
    routed: &mut RoutedRequest,
    history: &History,
    round: Box<Round>,
    execution: Execution,
    last: ReplyTail,
) {
    let last = match last {
        ReplyTail::Error(caller, error) if round.ending.estimated => {
            ReplyTail::Error(caller, error.without_retry())
        }
        last => last,
    };
    charge(routed, history, round, execution, last).await;
}

/// Ends the reservation that pays for the request.
async fn charge(
    routed: &mut RoutedRequest,
    history: &History,
    mut round: Box<Round>,
    execution: Execution,
    last: ReplyTail,
) {
    let replays = &routed.services().replays;
    let incoming = &routed.incoming;
    if !last.is_unanswered() {
        replays.record_answer(incoming.fingerprint);
    } else if round.ending.estimated
            // The provider bills each attempt that its caller abandons, so only the upstream's failures can be free.
            && !matches!(last, ReplyTail::Nobody)
            && replays.record_unanswered(&round.turn.tenant, incoming.fingerprint, round.tally.began, is_retry(&incoming.head.headers))
    {
        // This request was already charged for an earlier attempt.
        round.ending = OperationEnd::guessed(round.tally.zero_tokens());
        round.tally.trail.free_attempts += 1;
    }
    if last.outcome() == RequestOutcome::HungUp {
        round.tally.trail.mark(Mark::CallerLeft);
    } else if matches!(
        last,
        ReplyTail::Cut { has_content: true, .. } | ReplyTail::Stream { is_whole: false, .. }
    ) {
        round.tally.trail.mark(Mark::Failed);
    }
    round.record_error(&last);
    count_request(routed.services(), history, &round, &last);
    round.reply.cost = round.tally.cost_text(&round.ending);
    round.reply.advice_on_guess.take_if(|_| !round.tally.is_by_guess(&round.ending));
    // Settles before the last part goes to the caller, so that a quota call right after the answer includes this request.
    round.book(execution, routed, history).await;
    // The caller may send its next request as soon as it has the last part.
    routed.likely_permit = None;
    last.deliver(&round.reply, &routed.services().replays, &round.turn.tenant).await;
}

fn count_request(services: &Services, history: &History, round: &Round, last: &ReplyTail) {
    count_outcome(services, history, last);
    spans::note(|span| {
        let marks = &round.tally.trail.marks;
        span.record("holdfast.marks", (!marks.is_empty()).then(|| marks.join(" ")));
        span.record("holdfast.reservation", round.reply.reservation.map(tracing::field::display));
    });
}

fn count_outcome(services: &Services, history: &History, last: &ReplyTail) {
    services.metrics.count(last.outcome().label());
    spans::note(|span| _ = span.record("holdfast.attempts", i64::from(history.sent)));
}

/// Whether an official SDK repeats a request by itself. It counts its retries in a header.
fn is_retry(headers: &HeaderMap) -> bool {
    let count =
        headers.get("x-stainless-retry-count").and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    count.is_some_and(|count| count > 0)
}

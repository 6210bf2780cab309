//! Settles the reservation of a forwarded request, and then sends the last part of the response. With this order, a
//! caller who reads its quota right after the response finds the request counted.

use axum::http::header::HeaderMap;
use holdfast_client::Unit;
use holdfast_client::admission::engine::{AdmissionWaiter, Execution};
use holdfast_client::core::OperationEnd;
use holdfast_proto::ledger::ids::ModelName;

use super::Dispatch;
use super::payer::Booking;
use super::start::{Round, UnansweredAttempt};
use crate::metrics::Fallback;
use crate::proxy::relay::reply::{ReplyTail, RequestOutcome};
use crate::proxy::usage::trail::{Mark, Trail};
use crate::spans;

impl Round {
    pub(super) fn note_error(&mut self, last: &ReplyTail) {
        self.error = last.error();
        // Record the gateway's own error status if the upstream has sent no status (0), or has sent 200.
        if let (ReplyTail::Error(_, error), 0 | 200) = (last, self.tally.trail.status) {
            self.tally.trail.status = error.status().as_u16();
        }
    }

    /// Notes an attempt that may still run at the provider. Of several, the most expensive one pays, or else the last.
    pub(super) fn note_unanswered(&mut self, upstream: &str, ending: OperationEnd) {
        // For now the attempt counts as free. `end_unanswered` charges one such attempt if the round gets no answer.
        self.tally.trail.free_attempts += 1;
        // An estimate without money charges all that is held.
        let cost = |ending: &OperationEnd| ending.actual.get(Unit::Micros).unwrap_or(u64::MAX);
        if self.unanswered.as_ref().is_some_and(|earlier| cost(&earlier.ending) > cost(&ending)) {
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
            self.tally.trail.upstream = upstream;
            self.tally.model = model;
            self.tally.price = price;
            self.ending = ending;
        }
    }
}

impl Dispatch {
    pub(super) async fn settle_answer(
        &mut self,
        mut round: Box<Round>,
        execution: Execution,
        mut last: ReplyTail,
    ) {
        self.release_payer().await;
        if let Some(fallback) = round.group.fallback() {
            let names = Fallback { from: self.routed.incoming.model().to_owned(), to: fallback.to_owned() };
            self.services.metrics.fallbacks.get_or_create(&names).inc();
        }
        spans::note(|span| {
            let named = Some(round.tally.trail.model.as_str()).filter(|name| !name.is_empty());
            span.record(
                "holdfast.answered_model",
                named.or(round.tally.model.as_ref().map(ModelName::as_str)),
            );
        });
        if let Some(stored) = &mut round.stored
            && let Some(location) = stored.background.take()
        {
            // The provider continues this work in the background, so the reservation is not settled here.
            self.services.replays.record_answer(self.routed.incoming.fingerprint);
            self.complete_trail(&mut round.tally.trail);
            match Box::pin(stored.follow(execution, location, &round.tally)).await {
                Ok(()) => Box::pin(stored.add_to_list()).await,
                Err(error) => {
                    last =
                        last.take_caller().map_or(ReplyTail::Nobody, |caller| ReplyTail::Error(caller, error))
                }
            }
            self.count_request(&round, &last);
            return last.deliver(&round.reply, &self.services.replays, &round.turn.tenant).await;
        }
        self.settle(round, Booking::Open(execution), last).await;
    }

    /// Ends the reservation that pays for the request.
    pub(super) async fn settle(&mut self, mut round: Box<Round>, booking: Booking, last: ReplyTail) {
        let replays = &self.services.replays;
        let incoming = &self.routed.incoming;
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
        round.note_error(&last);
        self.count_request(&round, &last);
        round.reply.cost = round.tally.cost_text(&round.ending);
        round.reply.advice_on_guess.take_if(|_| !round.tally.is_by_guess(&round.ending));
        // Settles before the last part goes to the caller, so that a quota call right after the answer includes this request.
        self.book(&mut round, booking).await;
        // The caller may send its next request as soon as it has the last part.
        self.routed.likely_permit = None;
        last.deliver(&round.reply, &self.services.replays, &round.turn.tenant).await;
    }

    /// Tells the ledger how a round has ended.
    pub(super) async fn book(&mut self, round: &mut Round, booking: Booking) {
        self.complete_trail(&mut round.tally.trail);
        let details = round.tally.end(&self.services, &round.ending, round.error.take());
        std::mem::take(&mut round.key_claim).end(&round.ending);
        let quota = match booking {
            Booking::Open(mut execution) => {
                if let Some(rate_hold) = &round.rate_hold {
                    execution.set_rate_tokens(rate_hold.compute_used(&round.ending, &round.tally));
                }
                execution.end(&self.services.admission, round.ending, details).await
            }
            Booking::Estimate(estimate) => {
                Box::pin(estimate.correct(&self.services, round.ending, details)).await;
                None
            }
        };
        if let Some(stored) = &mut round.stored {
            stored.unshare(quota.is_some() && !round.ending.estimated);
        }
        round.reply.renew(&quota.unwrap_or_default());
    }

    /// Adds what has happened to the request so far, also outside this round.
    fn complete_trail(&self, trail: &mut Trail) {
        trail.attempts.clone_from(&self.attempts);
        trail.waited_ms = self
            .routed
            .waiter
            .as_ref()
            .map_or(0, AdmissionWaiter::waited_ms)
            .saturating_add(self.slot_wait_ms);
    }

    fn count_request(&self, round: &Round, last: &ReplyTail) {
        self.count_outcome(last);
        spans::note(|span| {
            let marks = &round.tally.trail.marks;
            span.record("holdfast.marks", (!marks.is_empty()).then(|| marks.join(" ")));
            span.record("holdfast.reservation", round.reply.reservation.map(tracing::field::display));
        });
    }

    pub(super) fn count_outcome(&self, last: &ReplyTail) {
        self.services.metrics.count(last.outcome().label());
        spans::note(|span| _ = span.record("holdfast.attempts", i64::from(self.sent)));
    }
}

/// Whether an official SDK repeats a request by itself. It counts its retries in a header.
fn is_retry(headers: &HeaderMap) -> bool {
    let count =
        headers.get("x-stainless-retry-count").and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    count.is_some_and(|count| count > 0)
}

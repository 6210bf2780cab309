//! Handles a streamed response from a provider. The gateway first holds the stream back until it has content, so that
//! another upstream can still answer if this one fails. Then it passes the events on. It ends the stream in a way that
//! tells the caller whether the answer is complete.

mod coalesce;
mod comments;
mod passing;

use std::time::{Duration, Instant};

use axum::http::header::CONTENT_ENCODING;
use axum::response::Response;
use holdfast_client::Amounts;
use holdfast_client::core::OperationEnd;
use holdfast_https::{Pieces, PooledBody};
use tokio::sync::mpsc;

use self::passing::{End, StreamResult};
use super::attempt::Relay;
use super::failure::{Failure, broken_answer_error};
use super::outcome::{AttemptResult, Outcome};
use super::reply::{COST, Part, ReplyTail, RequestOutcome, ResponseSender};
use crate::answer::ErrorAnswer;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::{ANSWER_PARTS_WAITING, EVENT_BYTES_MAX};
use crate::llm::{Events, ExpectedFormat, Form, ProviderError, Seen, Verdict};
use crate::upstream::{FailureReason, Upstream};

pub(crate) use comments::{begin_in_time, head_time, with_comments};

/// Why a stream is no longer held back.
enum HoldBackEnd {
    /// It has content, or the time for failover is over.
    Begun,
    Error(ProviderError),
    /// Its body has ended or broken off.
    Ended,
    /// A timeout has passed.
    Slow,
}

impl Relay<'_> {
    /// How long the first content may take from the start of an attempt.
    pub(super) fn first_content_timeout(&self, upstream: &Upstream) -> Duration {
        let applies = self.parsed.streams && self.parsed.media.is_none() && !self.parsed.is_background;
        Some(upstream.config.first_content_ms)
            .filter(|ms| applies && *ms > 0)
            .map_or(Duration::MAX, Duration::from_millis)
    }

    /// Takes a stream to its end. `sent` is the body of the request, and `began` the start of the attempt.
    pub(crate) async fn stream(
        &mut self,
        mut answer: Response<PooledBody>,
        mut caller: ResponseSender,
        upstream: &Upstream,
        sent: Pieces,
        began: Instant,
    ) -> AttemptResult {
        let abandoned = || {
            Outcome::GivenUp.into_attempt_result((OperationEnd::guessed(Amounts::NONE), ReplyTail::Nobody))
        };

        // Hold the stream back until it has content.
        // A background response is not held back: its id must reach the ledger at once, and the gateway polls for its
        // end.
        let expected = if self.parsed.is_background {
            ExpectedFormat::Anything
        } else {
            self.expected_format(answer.headers())
        };
        let hold_back_end = tokio::select! {
            biased;
            hold_back_end = self.hold_back(answer.body_mut(), expected, upstream, began) => hold_back_end,
            () = caller.closed(), if !self.outlives_caller(upstream) => return abandoned(),
            () = self.services.cut.cancelled() => HoldBackEnd::Begun,
        };
        let failure = match hold_back_end {
            HoldBackEnd::Begun => None,
            HoldBackEnd::Error(error) => self
                .failure_of_error(&error, Some(&sent), upstream)
                .inspect(|_| self.log_error(answer.status(), &error.said, upstream)),
            // Some servers send an error or a whole answer as it is, without events.
            HoldBackEnd::Ended => return self.read_response(answer, caller, upstream, sent).await,
            HoldBackEnd::Slow => Some(Failure::slow()),
        };
        if let Some(failure) = failure {
            return failure.into_attempt_result(caller);
        }
        drop(sent);

        // From here on, no other upstream is tried.
        if self.parsed.media.is_some() || self.relays(&[]) {
            return Box::pin(self.relay(answer, caller, upstream)).await;
        }
        self.free_body();
        // If the caller streams a stored response, record the open stream, so that the response's settlement can count
        // its tokens.
        let streamed_reservations = match (&self.stored, self.parsed.form) {
            (Some(stored), Form::Plain) => Box::pin(stored.open_stream(upstream)).await,
            _ => Ok(Vec::new()),
        };
        let streamed_reservations = match streamed_reservations {
            Ok(streamed_reservations) => streamed_reservations,
            Err(error) => return Outcome::GivenUp.into_free_failure(error).into_attempt_result(caller),
        };

        // Send the head to the caller, and then the events.
        let (head, body) = answer.into_parts();
        let (parts, receiver) = mpsc::channel::<Part>(ANSWER_PARTS_WAITING);
        if caller.send(Ok(self.reply.begin_stream(head.status, &head.headers, receiver))).is_err()
            && !self.outlives_caller(upstream)
        {
            if let Some(stored) = &self.stored {
                Box::pin(stored.close_stream(streamed_reservations, 0)).await;
            }
            return abandoned();
        }
        let mut passed = self.pass_on(body, &parts, expected, upstream, began).await;
        if let Some(stored) =
            self.stored.as_ref().filter(|stored| stored.is_background || !streamed_reservations.is_empty())
        {
            self.tally.received = passed.seen.completion_estimate();
            Box::pin(stored.close_stream(streamed_reservations, self.tally.received)).await;
        }

        // Decide what the stream costs, and how it ends for the caller.
        match self.failure_of_stream(&passed, expected, upstream) {
            Some(failure) => self.end_without_content(failure, &passed, parts),
            None => {
                let is_encoded = head.headers.contains_key(CONTENT_ENCODING);
                let ending = self.usage_of(&mut passed, is_encoded, upstream).await;
                Outcome::Answered.into_attempt_result((
                    ending,
                    self.last_part(passed, parts, &ending, expected, is_encoded),
                ))
            }
        }
    }

    /// Waits for the first content. The body keeps all its bytes.
    async fn hold_back(
        &self,
        body: &mut PooledBody,
        expected: ExpectedFormat,
        upstream: &Upstream,
        began: Instant,
    ) -> HoldBackEnd {
        let opened = Instant::now();
        let mut events = Events::default();
        let mut seen = Seen::default();
        let mut kept_bytes = 0;
        loop {
            match seen.progress.verdict(expected) {
                Verdict::Answer => return HoldBackEnd::Begun,
                Verdict::Error(error) => return HoldBackEnd::Error(error),
                Verdict::Nothing => {}
            }
            if let Some(event) = events.next_event() {
                seen.look(&event);
                continue;
            }
            let hold_back_left =
                Duration::from_millis(upstream.config.hold_back_ms).saturating_sub(opened.elapsed());
            let read_timeout = self.next_bytes_timeout(upstream, began);
            let end_on_timeout =
                if read_timeout <= hold_back_left { HoldBackEnd::Slow } else { HoldBackEnd::Begun };
            if kept_bytes >= EVENT_BYTES_MAX || hold_back_left.is_zero() {
                return HoldBackEnd::Begun;
            }
            let Ok(peeked) = lazy_timeout(hold_back_left.min(read_timeout), body.peek()).await else {
                return end_on_timeout;
            };
            let Some(bytes) = peeked else { return HoldBackEnd::Ended };
            kept_bytes += bytes.len();
            events.push(&bytes);
        }
    }

    /// How long the gateway waits for the next bytes of a stream without content.
    fn next_bytes_timeout(&self, upstream: &Upstream, began: Instant) -> Duration {
        self.first_content_timeout(upstream)
            .saturating_sub(began.elapsed())
            .min(Duration::from_millis(upstream.config.pause_ms))
    }

    /// The failure if a stream has ended without content after it was held back.
    fn failure_of_stream(
        &self,
        passed: &StreamResult,
        expected: ExpectedFormat,
        upstream: &Upstream,
    ) -> Option<Failure> {
        // The caller has got all events. Those in a foreign format may be of use to it, so they are not free.
        let expected = if expected == ExpectedFormat::Api { ExpectedFormat::NoError } else { expected };
        match (passed.seen.progress.verdict(expected), passed.end) {
            (Verdict::Error(error), _) => self.failure_of_error(&error, None, upstream),
            (Verdict::Answer, _) | (_, End::Abandoned | End::Stopping) => None,
            (_, End::InOrder) => Some(self.failure_without_answer(&[], upstream)),
            (_, End::Broken) => {
                Some(Outcome::Failed(FailureReason::BrokenOff).into_charged_failure(broken_answer_error()))
            }
            (_, End::Silent) => Some(Failure::slow()),
        }
    }

    fn end_without_content(
        &mut self,
        failure: Failure,
        passed: &StreamResult,
        parts: mpsc::Sender<Part>,
    ) -> AttemptResult {
        let Failure { outcome, ending, error, .. } = failure;
        self.tally.trail.status = error.status().as_u16();
        let rest = if passed.seen.progress.has_ended() {
            passed.rest.clone()
        } else {
            error.event(self.api, self.parsed.form, &passed.last_event).into()
        };
        let last =
            ReplyTail::Cut { parts, rest, outcome: RequestOutcome::Error(error.code()), has_content: false };
        outcome.into_attempt_result((ending, if passed.has_caller { last } else { ReplyTail::Nobody }))
    }

    /// How the operation has ended.
    async fn usage_of(
        &mut self,
        passed: &mut StreamResult,
        is_encoded: bool,
        upstream: &Upstream,
    ) -> OperationEnd {
        let seen = &mut passed.seen;
        let is_in_order = passed.end == End::InOrder;
        self.tally.first_token = passed.first_token;
        self.unreported = seen.completion_estimate();
        if let Some(stored) = &mut self.stored {
            Box::pin(stored.record_stream(self.parsed.form, upstream, seen)).await;
        }
        let ending = if self.parsed.form == Form::Plain {
            // The request reserved no tokens, so the ledger would refuse token usage.
            OperationEnd::used(Amounts::NONE)
        } else if seen.usage.is_none()
            && matches!(seen.progress.verdict(ExpectedFormat::NoError), Verdict::Error(_))
        {
            OperationEnd::used(self.tally.zero_tokens())
        } else {
            // A response that the gateway will poll pays then.
            if !self.is_followed() {
                self.tally.deduct_paid_containers(&mut seen.names, &self.services.paid_containers);
                self.is_cut_by_gateway =
                    passed.end == End::Silent || (passed.end == End::Abandoned && self.has_remote_tools);
            }
            self.tally.record_stream(seen, is_in_order && (is_encoded || seen.has_unread))
        };
        if self.parsed.is_background && !seen.is_over && !self.is_followed() && !is_in_order {
            // The provider may still work on the response, and the gateway cannot poll it.
            return self.tally.record_unknown_usage();
        }
        ending
    }

    /// Whether the provider still works on the request, and the gateway will poll it.
    fn is_followed(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.background.is_some())
    }

    /// The end of the stream for the caller: the cost, the last events, and an error if the answer is not whole.
    fn last_part(
        &self,
        passed: StreamResult,
        parts: mpsc::Sender<Part>,
        ending: &OperationEnd,
        expected: ExpectedFormat,
        is_encoded: bool,
    ) -> ReplyTail {
        let StreamResult { seen, mut rest, end, own_error, has_caller, last_event, .. } = passed;
        if let Some(error) = own_error.filter(|_| has_caller && !is_encoded) {
            let rest = error.event(self.api, self.parsed.form, &[]).into();
            return ReplyTail::Cut {
                parts,
                rest,
                outcome: RequestOutcome::Error(error.code()),
                has_content: false,
            };
        }
        // A comment, which readers of events skip. It has no empty line of its own: some SDKs would make an event of that.
        if let Some(cost) = self.tally.cost_text(ending)
            && !is_encoded
            && !self.is_followed()
        {
            rest = [format!(": {COST}: {cost}\n").as_bytes(), &rest].concat().into();
        }
        // In a known API, the events say whether the answer is complete. In other formats, only a normal end of the
        // body does.
        let is_whole = match (end, expected) {
            _ if !has_caller => false,
            (End::InOrder, ExpectedFormat::Api) => {
                seen.done || seen.progress.has_ended() || seen.progress.ends_unread()
            }
            (End::InOrder, _) => true,
            (_, expected) => expected == ExpectedFormat::Api && seen.progress.has_ended(),
        };
        // An error event needs a known format, and cannot follow a part of a large event. Without one, the connection is aborted.
        let can_send_error_event = !is_encoded
            && !seen.progress.ends_unread()
            && (end == End::Stopping || expected != ExpectedFormat::Anything);
        if has_caller && !is_whole && can_send_error_event {
            self.cut(parts, &rest, &last_event)
        } else if is_whole && seen.progress.has_error() {
            // The caller has got the provider's own error event.
            ReplyTail::Cut { parts, rest, outcome: RequestOutcome::BrokenOff, has_content: true }
        } else {
            ReplyTail::Stream { parts, rest, is_whole }
        }
    }

    /// Ends a stream that has content with `rest` and an error event. `before`: the last event of the upstream.
    pub(crate) fn cut(&self, parts: mpsc::Sender<Part>, rest: &[u8], before: &[u8]) -> ReplyTail {
        let (error, outcome) = if self.services.cut.is_cancelled() {
            (ErrorAnswer::stopping(), RequestOutcome::Error(ErrorAnswer::stopping().code()))
        } else {
            (broken_answer_error(), RequestOutcome::BrokenOff)
        };
        let rest = [rest, error.event(self.api, self.parsed.form, before).as_bytes()].concat().into();
        ReplyTail::Cut { parts, rest, outcome, has_content: true }
    }
}

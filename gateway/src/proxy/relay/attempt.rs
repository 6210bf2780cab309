//! Makes one attempt at one upstream: sends the request, and judges the response.
//!
//! An `OperationEnd` says what the attempt costs: `unused()` costs nothing, and `guessed(Amounts::NONE)` says that
//! the usage is unknown. `dispatch/attempt.rs` then decides the charge.
//!
//! Steps that only some requests take are boxed. Otherwise the task of each request would have room for all of them.

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap};
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use holdfast_ceiling::Permit;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, TenantId};
use holdfast_https::{Pieces, PooledBody};
use holdfast_proto::ledger::ids::UserId;
use tokio::time::timeout;
use tracing::Span;

use super::failure::{Failure, broken_answer_error};
use super::outcome::{AttemptResult, Outcome};
use super::outgoing::UpstreamBody;
use super::reply::{ReplyContext, ReplyTail, ResponseSender};
use super::upstream_errors;
use crate::answer::ErrorAnswer;
use crate::large_work::run_blocking_if_large;
use crate::llm::{
    Api, ExpectedFormat, Fault, ProviderError, Verdict, is_error, redact_forbidden, without_account_ids,
};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::usage::tally::UsageTally;
use crate::upstream::{
    AcceptedFields, FailureCause, FailureReason, NoAnswer, RequestKind, Upstream, collect, is_optional_call,
    may_lack_path,
};

/// What one attempt uses of its request.
pub(crate) struct Relay<'a> {
    pub(crate) services: &'a Services,
    pub(crate) head: &'a Parts,
    pub(crate) parsed: &'a mut ParsedRequest,
    pub(crate) tenant: &'a TenantId,
    pub(crate) user: Option<&'a UserId>,
    /// The API of the request.
    pub(crate) api: &'static Api,
    pub(crate) kind: &'a RequestKind,
    /// The model as the circuit breakers know it.
    pub(crate) candidate_model: &'a str,
    pub(crate) body: &'a mut UpstreamBody,
    /// The caller's own request, if it is kept for other reservations.
    pub(crate) original: &'a mut ParsedRequest,
    /// True if the gateway added the request for usage data to a stream. The caller did not ask for them and must not see them.
    pub(crate) hides_usage: bool,
    pub(crate) reply: &'a mut ReplyContext,
    /// The memory that the body takes until it is sent.
    pub(crate) memory: &'a mut Option<Permit>,
    pub(crate) position: AttemptPosition,
    /// Whether it does no harm if two upstreams run the request.
    pub(crate) may_run_twice: bool,
    /// See [`ParsedRequest::has_remote_tools`].
    pub(crate) has_remote_tools: bool,
    /// Whether a budget counts the request's tokens, or money that it may cost.
    pub(crate) costs_budget: bool,
    /// Set if the gateway has ended a stream that had begun: at a timeout, or to stop its remote tools.
    pub(crate) is_cut_by_gateway: bool,
    /// An estimate of the tokens that a stream has written and not reported.
    pub(crate) unreported: u64,
    pub(crate) stored: Option<&'a mut StoredCall>,
    pub(crate) tally: &'a mut UsageTally,
}

/// Where an attempt stands among those of its request.
#[derive(Clone, Copy, Default)]
pub(crate) struct AttemptPosition {
    /// Whether another upstream was the first choice.
    pub(crate) is_spare_upstream: bool,
    /// Whether another name was the first choice. A request that this model rejects may be right for another one.
    pub(crate) is_spare_model: bool,
    /// Whether an earlier attempt may still run, and so is charged.
    pub(crate) earlier_may_run: bool,
    /// Whether another upstream can be asked next.
    pub(crate) has_next: bool,
    /// Whether the body is still needed, for another upstream or for a retry.
    pub(crate) may_send_again: bool,
}

impl Relay<'_> {
    /// The model that answers, or an empty text.
    pub(crate) fn model(&self) -> &str {
        self.parsed.model.as_ref().map_or("", |model| model.as_str())
    }

    pub(super) fn record_answer(&self, upstream: &Upstream) {
        upstream.record_answer(self.kind, self.candidate_model);
    }

    /// Gives log lines the names by which an operator finds the request. It is made only for a failure.
    pub(super) fn log_span(&self) -> Span {
        let id = self.reply.reservation.map(tracing::field::display);
        tracing::error_span!(
            "failure",
            id,
            tenant = self.tenant.as_str(),
            user = self.user.map(UserId::as_str)
        )
    }

    pub(super) fn log_error(&self, status: StatusCode, body: &[u8], upstream: &Upstream) {
        self.log_span().in_scope(|| upstream_errors::log(status, body, upstream));
    }

    /// Sends the request to an upstream once, and passes the answer on. `corrected` is set if the upstream refused an earlier
    /// body. It describes the fields that the upstream supports if it accepts this body.
    pub(crate) async fn send(
        &mut self,
        upstream: &Upstream,
        body: Pieces,
        corrected: Option<AcceptedFields>,
        mut caller: ResponseSender,
    ) -> AttemptResult {
        let services = self.services;
        // Nothing was sent yet, so nothing is charged. Later, the upstream may work on the request.
        if caller.is_closed() {
            return Outcome::GivenUp.into_attempt_result((OperationEnd::unused(), ReplyTail::Nobody));
        }
        if services.cut.is_cancelled() {
            return Outcome::GivenUp.into_free_failure(ErrorAnswer::stopping()).into_attempt_result(caller);
        }

        // Send the request, and wait for the head of the response.
        let began = Instant::now();
        let first_byte_timeout = Duration::from_millis(upstream.config.first_byte_ms);
        let head_timeout = first_byte_timeout.min(self.first_content_timeout(upstream));
        self.tally.provider = upstream.provider.unwrap_or(self.parsed.form.spec().api.name);
        self.tally.uses_reported_cost = upstream.config.use_reported_cost;
        self.tally.trail.begin_attempt(&upstream.config.name);
        let sent = tokio::select! {
            biased;
            sent = timeout(head_timeout, upstream.send(self.head, body.clone(), self.tenant, self.api)) => sent,
            // The request may still run upstream, and its usage is unknown.
            () = self.wait_until_abandoned(&mut caller, upstream, began) => {
                return Outcome::GivenUp.into_attempt_result((OperationEnd::guessed(Amounts::NONE), ReplyTail::Nobody));
            }
            () = services.cut.cancelled() => return Outcome::GivenUp.into_charged_failure(ErrorAnswer::stopping()).into_attempt_result(caller),
        };
        let answer = match sent {
            Ok(Ok(answer)) => answer,
            Ok(Err(cause)) => return self.failure_of_sending(cause, upstream).into_attempt_result(caller),
            // The time for the first content has run out. Unlike a late first byte, that does not count against the
            // upstream.
            Err(_) if head_timeout < first_byte_timeout => {
                return Failure::slow().into_attempt_result(caller);
            }
            Err(_) => {
                return Failure { outcome: Outcome::Failed(FailureReason::Late), ..Failure::slow() }
                    .into_attempt_result(caller);
            }
        };

        // Judge the status.
        services.metrics.first_byte_seconds.observe(began.elapsed().as_secs_f64());
        let status = answer.status();
        self.tally.trail.record_head(status, answer.headers());
        if !matches!(Fault::from_status(status), Fault::Request | Fault::Forbidden) {
            return Box::pin(self.failure_of_status(answer, upstream)).await.into_attempt_result(caller);
        }
        self.reply.set_upstream(upstream.index);
        self.reply.advice_on_guess =
            self.tally.prices.advise_on_guess(self.tally.model.as_ref(), self.tally.price.as_deref());
        if !status.is_success() {
            return self.read_response(answer, caller, upstream, body).await;
        }
        if let Some(accepted_fields) = corrected {
            upstream.learn(self.model(), accepted_fields);
        }

        // Pass the response on: as events, as raw bytes, or after reading all of it.
        let kind = content_type(answer.headers());
        if kind.starts_with(b"text/event-stream") {
            return Box::pin(self.stream(answer, caller, upstream, body, began)).await;
        }
        if self.relays(kind) {
            drop(body);
            return Box::pin(self.relay(answer, caller, upstream)).await;
        }
        if !self.position.may_send_again {
            self.free_body();
        }
        self.read_response(answer, caller, upstream, body).await
    }

    /// The failure of a request that has got no response.
    fn failure_of_sending(&self, cause: NoAnswer, upstream: &Upstream) -> Failure {
        match cause {
            NoAnswer::NotSent(why) => {
                self.log_span().in_scope(|| {
                    tracing::warn!(upstream = upstream.label(), why, "the upstream cannot be reached")
                });
                let cause = if upstream.lacks_credential(self.tenant) {
                    "the gateway has no credential for it"
                } else {
                    "it cannot be reached"
                };
                Outcome::Failed(FailureReason::Unreachable)
                    .into_free_failure(ErrorAnswer::bad_upstream(cause))
            }
            NoAnswer::Lost(why) => {
                self.log_span().in_scope(|| {
                    tracing::warn!(upstream = upstream.label(), why, "the upstream did not answer")
                });
                Outcome::Failed(FailureReason::Lost)
                    .into_charged_failure(ErrorAnswer::bad_upstream("it did not answer"))
            }
            NoAnswer::Refused(why) => Outcome::GivenUp.into_free_failure(ErrorAnswer::invalid(&why)),
        }
    }

    /// What an answer with these headers must look like.
    pub(crate) fn expected_format(&self, headers: &HeaderMap) -> ExpectedFormat {
        if headers.contains_key(CONTENT_ENCODING) {
            ExpectedFormat::Anything
        } else {
            ExpectedFormat::for_request(self.head.uri.path(), self.parsed.form)
        }
    }

    /// Whether the request goes on if its caller leaves. Only the end of an answer reports its usage, so that is the default.
    /// But remote tools must stop acting, and a request that costs nothing should free its slot.
    pub(super) fn outlives_caller(&self, upstream: &Upstream) -> bool {
        // The gateway can ask for a background response, but only by the id in its answer.
        if self.parsed.is_background {
            return true;
        }
        let by_default = self.costs_budget && !self.has_remote_tools;
        self.kind.runs_model && upstream.config.finish_abandoned_streams.unwrap_or(by_default)
    }

    /// Returns when the caller has left, unless the request goes on without it.
    async fn wait_until_abandoned(&self, caller: &mut ResponseSender, upstream: &Upstream, began: Instant) {
        caller.closed().await;
        if self.outlives_caller(upstream) {
            self.record_hang(upstream, began);
            std::future::pending().await
        }
    }

    /// Whether the attempt has waited for its first token so long that a caller who leaves says something about the upstream.
    pub(crate) fn has_hung(&self, upstream: &Upstream, began: Instant) -> bool {
        let threshold = Duration::from_millis(upstream.config.alert_after_ms / 3);
        !threshold.is_zero() && began.elapsed() >= threshold && self.tally.first_token.is_none()
    }

    /// Called when the caller of a request that goes on has left. If a provider hangs, most callers leave long before the gateway's own
    /// timeout, and the alert should not wait for that.
    pub(super) fn record_hang(&self, upstream: &Upstream, began: Instant) {
        if self.has_hung(upstream, began) {
            let cause = FailureCause {
                reason: FailureReason::Late,
                status: self.tally.trail.status,
                runs_model: true,
            };
            upstream.health().record_failure(Instant::now(), cause);
        }
    }

    /// Frees the memory of a body that is not sent again.
    pub(super) fn free_body(&mut self) {
        *self.body = UpstreamBody::default();
        self.original.drop_content();
        *self.memory = None;
    }

    /// Reads an answer that is not a stream. `sent` is the body of the request.
    pub(crate) async fn read_response(
        &mut self,
        answer: Response<PooledBody>,
        mut caller: ResponseSender,
        upstream: &Upstream,
        sent: Pieces,
    ) -> AttemptResult {
        let services = self.services;
        let (head, body) = answer.into_parts();
        // A provider that refuses a request does not run it. It counts as a request without tokens.
        let refusal_ending =
            (!head.status.is_success()).then(|| OperationEnd::used(self.tally.zero_tokens()));
        let cut_short = |outcome: Outcome, error: ErrorAnswer| match refusal_ending {
            Some(ending) => Failure { outcome, ending, error, retry_after: None },
            None => outcome.into_charged_failure(error),
        };

        // Receive the whole body.
        let body = tokio::select! {
            biased;
            body = collect(body, &upstream.config) => body,
            () = caller.closed(), if !self.outlives_caller(upstream) => {
                let ending = refusal_ending.unwrap_or(OperationEnd::guessed(Amounts::NONE));
                return Outcome::GivenUp.into_attempt_result((ending, ReplyTail::Nobody));
            }
            () = services.cut.cancelled() => return cut_short(Outcome::GivenUp, ErrorAnswer::stopping()).into_attempt_result(caller),
        };
        let mut body = match body {
            Ok(body) => body,
            Err(why) => {
                self.log_span().in_scope(|| {
                    tracing::warn!(
                        upstream = upstream.label(),
                        why,
                        "an answer of the upstream did not arrive whole"
                    )
                });
                return cut_short(Outcome::Failed(FailureReason::BrokenOff), broken_answer_error())
                    .into_attempt_result(caller);
            }
        };

        // Look for an error. A response with a successful status may contain one too.
        let mut refusal_ending = refusal_ending;
        let mut failure = None;
        let expected = self.expected_format(&head.headers);
        let is_forbidden = head.status == StatusCode::FORBIDDEN;
        if refusal_ending.is_some() {
            self.log_error(head.status, &body, upstream);
            failure = self.failure_of_account(head.status, &body, Some(&sent), upstream);
        } else {
            let judge = || Verdict::from_body(self.parsed.form, expected, content_type(&head.headers), &body);
            match run_blocking_if_large(body.len(), judge) {
                Verdict::Answer => {}
                Verdict::Nothing => failure = Some(self.failure_without_answer(&body, upstream)),
                Verdict::Error(error) => {
                    self.log_error(head.status, &error.said, upstream);
                    failure = self.failure_of_error(&error, Some(&sent), upstream);
                    refusal_ending = Some(OperationEnd::used(self.tally.zero_tokens()));
                }
            }
        }
        if let Some(failure) = failure {
            return failure.into_attempt_result(caller);
        }
        drop(sent);

        // A 403 without a provider's error object counts as a failure of the upstream.
        if is_forbidden && !is_error(&body) && !is_denied_by_aws(&head.headers) {
            return Outcome::Failed(FailureReason::Refused)
                .into_free_failure(ErrorAnswer::bad_upstream("it answered 403"))
                .into_attempt_result(caller);
        }

        // Find what the attempt costs.
        let ending = match refusal_ending {
            Some(refusal_ending) => refusal_ending,
            None => match self.read_usage(upstream, &head.headers, &mut body).await {
                Ok(ending) => ending,
                Err(error) => {
                    return Outcome::GivenUp.into_free_failure(error).into_attempt_result(caller);
                }
            },
        };

        // Make the reply. An error loses what it says about the account at the provider.
        let is_declined =
            refusal_ending.is_some() && self.may_succeed_elsewhere(head.status, &body, upstream);
        if is_forbidden {
            body = redact_forbidden(&body, self.api);
        } else if refusal_ending.is_some() {
            body = without_account_ids(upstream_errors::without_key(body, upstream));
        }
        let last = ReplyTail::Whole { caller, status: head.status, headers: head.headers, body };
        if is_declined {
            // Another upstream may take the request that this upstream refuses.
            return Outcome::Declined(FailureReason::Refused).into_attempt_result((ending, last));
        }
        self.record_answer(upstream);
        Outcome::Answered.into_attempt_result((ending, last))
    }

    /// Whether another candidate may take the request that `upstream` has refused with this status and body.
    fn may_succeed_elsewhere(&self, status: StatusCode, body: &[u8], upstream: &Upstream) -> bool {
        let error = ProviderError::parse(body);
        // A further upstream may lack a model that the first choice has.
        (status == StatusCode::NOT_FOUND && self.position.is_spare_upstream)
            || (may_lack_path(status.as_u16()) && is_optional_call(self.head))
            || self.position.is_spare_model
            || (status == StatusCode::FORBIDDEN && error.fault(Some(status)) == Fault::Forbidden)
            || error.is_among(&upstream.config.failover_errors, status)
    }

    /// How the request has ended, by its successful response.
    async fn read_usage(
        &mut self,
        upstream: &Upstream,
        headers: &HeaderMap,
        body: &mut Bytes,
    ) -> Result<OperationEnd, ErrorAnswer> {
        if let Some(stored) = &mut self.stored {
            let reservation = self.reply.reservation;
            let recording = stored.record_response(self.parsed.form, upstream, reservation, self.tally, body);
            if let Some(ending) = Box::pin(recording).await? {
                return Ok(ending);
            }
        }
        Ok(match &self.parsed.media {
            Some(media) => self.tally.record_media_body(media, headers, body),
            None => self.tally.record_body(body, &self.services.paid_containers),
        })
    }
}

fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get(CONTENT_TYPE).map_or(&[], |value| value.as_bytes())
}

/// AWS denies single models in this way. A caller who asks for one must not open the circuit breaker.
fn is_denied_by_aws(headers: &HeaderMap) -> bool {
    headers.get("x-amzn-errortype").is_some_and(|kind| kind.as_bytes().starts_with(b"AccessDenied"))
}

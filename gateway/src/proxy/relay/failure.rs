//! Handles an attempt at an upstream that fails before any content has arrived. For each kind of failure, this file
//! decides whether the upstream is at fault, what the caller pays, and which error the caller gets.

use std::time::Duration;

use axum::http::{HeaderMap, Response, StatusCode};
use holdfast_client::Amounts;
use holdfast_client::core::OperationEnd;
use holdfast_https::{Pieces, PooledBody};
use serde::de::IgnoredAny;

use super::attempt::Relay;
use super::outcome::{AttemptResult, Outcome};
use super::reply::{ReplyTail, ResponseSender};
use super::upstream_errors;
use crate::answer::ErrorAnswer;
use crate::limits::PROVIDER_WAIT_MS_MAX;
use crate::llm::{AccountError, Fault, ProviderError};
use crate::upstream::{FailureReason, Upstream};

/// An attempt without an answer.
pub(crate) struct Failure {
    pub(crate) outcome: Outcome,
    pub(crate) ending: OperationEnd,
    pub(crate) error: ErrorAnswer,
    /// How long the upstream has asked to wait.
    pub(crate) retry_after: Option<Duration>,
}

impl Outcome {
    /// The request has used nothing.
    pub(crate) fn into_free_failure(self, error: ErrorAnswer) -> Failure {
        Failure { outcome: self, ending: OperationEnd::unused(), error, retry_after: None }
    }

    /// The request may still run upstream. An estimate is charged. A retry would run and cost a second time, so the answer tells
    /// SDKs not to retry automatically.
    pub(crate) fn into_charged_failure(self, error: ErrorAnswer) -> Failure {
        Failure {
            outcome: self,
            ending: OperationEnd::guessed(Amounts::NONE),
            error: error.without_retry(),
            retry_after: None,
        }
    }
}

impl Failure {
    /// No content has come in time. A caller can make a model think for long, so this does not count against the upstream.
    pub(super) fn slow() -> Failure {
        let detail = "the upstream took too long to begin its answer; an estimate is charged until the real usage is known";
        Outcome::Declined(FailureReason::Late).into_charged_failure(ErrorAnswer::new(
            StatusCode::GATEWAY_TIMEOUT,
            "upstream_timeout",
            detail,
        ))
    }

    /// Ends the attempt of a caller that has got nothing yet.
    pub(crate) fn into_attempt_result(self, caller: ResponseSender) -> AttemptResult {
        AttemptResult {
            retry_after: self.retry_after,
            ..self.outcome.into_attempt_result((self.ending, ReplyTail::Error(caller, self.error)))
        }
    }
}

/// What an attempt that has failed costs the caller.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Charge {
    Nothing,
    /// The request, without tokens.
    Request,
    /// The most that the request may have used, up to its hold.
    Hold,
}

/// Whether the caller should try again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Retry {
    Never,
    /// After the wait that the provider names, or else after so many ms.
    After(Option<u64>),
}

/// What follows from a provider's error. `None`: it is the caller's fault, and the caller gets it as it is.
///
/// Another upstream may be asked after each of these. The circuit breaker counts only `Failed`, because a caller can cause `Declined`.
const fn consequences(fault: Fault) -> Option<(Outcome, Charge, Retry)> {
    Some(match fault {
        Fault::Request => return None,
        Fault::Size => (Outcome::Declined(FailureReason::TooLarge), Charge::Request, Retry::Never),
        Fault::Forbidden | Fault::Unknown => {
            (Outcome::Declined(FailureReason::Refused), Charge::Nothing, Retry::After(None))
        }
        Fault::Account => (Outcome::Failed(FailureReason::Refused), Charge::Nothing, Retry::Never),
        Fault::RateLimit => {
            (Outcome::Failed(FailureReason::Overloaded), Charge::Nothing, Retry::After(Some(1_000)))
        }
        Fault::Server => (Outcome::Failed(FailureReason::Error), Charge::Nothing, Retry::After(None)),
        Fault::Lost => (Outcome::Failed(FailureReason::Lost), Charge::Hold, Retry::Never),
    })
}

impl Relay<'_> {
    /// The failure for an error. `status`: its own, or that of its response. `headers` are those of a response with that status.
    fn failure_of(
        &self,
        fault: Fault,
        (status, headers): (StatusCode, &HeaderMap),
        error: &ProviderError,
        upstream: &Upstream,
    ) -> Option<Failure> {
        let (outcome, charge, retry) = consequences(fault)?;
        let mut answer = self.describe_fault(fault, status, error, upstream);

        // Tell the caller whether and when to retry.
        let header_wait_ms = upstream_errors::wait_ms(headers);
        let provider_wait_ms =
            header_wait_ms.or_else(|| error.wait_ms()).map(|ms| ms.min(PROVIDER_WAIT_MS_MAX));
        // The wait also pauses other tenants' requests, but only if it comes from a header or a rate limit. Other
        // messages may repeat the caller's words, which must not keep other tenants from the upstream.
        let upstream_pause_ms =
            provider_wait_ms.filter(|_| header_wait_ms.is_some() || fault == Fault::RateLimit);
        match retry {
            Retry::After(default_wait_ms)
                if headers.get("x-should-retry").is_none_or(|retry| retry != "false") =>
            {
                if let Some(wait_ms) = provider_wait_ms.or(default_wait_ms) {
                    answer = answer.with_retry_after(wait_ms);
                }
            }
            _ => answer = answer.without_retry(),
        }

        let ending = match charge {
            Charge::Nothing => OperationEnd::unused(),
            Charge::Request => OperationEnd::used(self.tally.zero_tokens()),
            Charge::Hold => OperationEnd::guessed(Amounts::NONE),
        };
        Some(Failure {
            outcome,
            ending,
            error: answer,
            retry_after: upstream_pause_ms.map(Duration::from_millis),
        })
    }

    /// The error that the caller gets in place of the provider's error.
    fn describe_fault(
        &self,
        fault: Fault,
        status: StatusCode,
        error: &ProviderError,
        upstream: &Upstream,
    ) -> ErrorAnswer {
        match fault {
            Fault::Size => ErrorAnswer::invalid(&format!(
                "the upstream refused the request: {}",
                upstream_errors::reason(error, upstream)
            )),
            Fault::Account if AccountError::detect(&error.said, &[]).is_some() => {
                upstream_errors::make_account_error()
            }
            Fault::Forbidden | Fault::Unknown => ErrorAnswer::bad_upstream("it refused the request"),
            Fault::RateLimit => {
                let cost = if self.position.earlier_may_run { "" } else { ", and nothing was charged" };
                let detail =
                    format!("the upstream is over its own limits; yours have nothing to do with it{cost}");
                ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "upstream_overloaded", detail)
            }
            _ => ErrorAnswer::bad_upstream(&format!("it answered {}", status.as_u16())),
        }
    }

    /// The failure for a response whose status does not blame the caller. The caller never gets its body, which goes to the log.
    pub(super) async fn failure_of_status(
        &self,
        answer: Response<PooledBody>,
        upstream: &Upstream,
    ) -> Failure {
        let (head, body) = answer.into_parts();
        let error = ProviderError::parse(&upstream_errors::read_beginning(body).await);
        self.log_error(head.status, &error.said, upstream);
        let fault = match error.fault(Some(head.status)) {
            Fault::RateLimit | Fault::Server if AccountError::detect(&error.said, &[]).is_some() => {
                Fault::Account
            }
            fault => fault,
        };
        if fault == Fault::Account {
            upstream.log_refused_key(self.tenant, head.status);
        }
        let failure = self.failure_of(fault, (head.status, &head.headers), &error, upstream);
        failure.unwrap_or_else(|| {
            Outcome::Failed(FailureReason::Error)
                .into_free_failure(ErrorAnswer::bad_upstream("it refused the request"))
        })
    }

    /// The failure if the error `error_body` is about the platform's account. `sent` is the body of the request, unless it was freed.
    pub(super) fn failure_of_account(
        &self,
        status: StatusCode,
        error_body: &[u8],
        sent: Option<&Pieces>,
        upstream: &Upstream,
    ) -> Option<Failure> {
        let error = match sent {
            Some(sent) => upstream_errors::detect_account_error(error_body, self.head, sent),
            None => AccountError::detect(error_body, &[]).and(Some(AccountError::Likely)),
        };
        Some(match error? {
            AccountError::Certain => {
                upstream.log_refused_key(self.tenant, status);
                Outcome::Failed(FailureReason::Refused)
                    .into_free_failure(upstream_errors::make_account_error())
            }
            AccountError::Likely => Outcome::Declined(FailureReason::Refused)
                .into_free_failure(upstream_errors::make_account_error()),
            AccountError::Echo => {
                let detail = "the upstream refused the request, with a text of the request that reads like an error of an account";
                let ending = OperationEnd::used(self.tally.zero_tokens());
                Failure {
                    outcome: Outcome::Answered,
                    ending,
                    error: ErrorAnswer::invalid(detail),
                    retry_after: None,
                }
            }
        })
    }

    /// The failure for an error with status 200. `None`: the caller gets the error as it is, like one with status 400.
    pub(super) fn failure_of_error(
        &self,
        error: &ProviderError,
        sent: Option<&Pieces>,
        upstream: &Upstream,
    ) -> Option<Failure> {
        let status = error.status().unwrap_or(StatusCode::OK);
        // An error that blames the request still leads to the next upstream if it comes from a fallback model, or if
        // `failover_errors` lists it.
        let may_fail_over = self.position.is_spare_model
            || (self.position.has_next && error.is_among(&upstream.config.failover_errors, status));
        let fault = match error.fault(error.status()) {
            Fault::Request if may_fail_over => Fault::Forbidden,
            fault => fault,
        };
        self.failure_of_account(StatusCode::OK, &error.said, sent, upstream)
            .or_else(|| self.failure_of(fault, (status, &HeaderMap::new()), error, upstream))
    }

    /// The failure for a response with status 200 that has ended with neither an answer nor an error.
    pub(super) fn failure_without_answer(&self, body: &[u8], upstream: &Upstream) -> Failure {
        self.log_span().in_scope(|| {
            tracing::warn!(
                upstream = upstream.label(),
                "the upstream sent status 200 without an answer of its API"
            )
        });
        let outcome = Outcome::Failed(FailureReason::NoAnswer);
        let error = ErrorAnswer::bad_upstream("its response is no answer");
        let is_cut = body.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(body).is_err();
        // Remote tools may have run, although the response does not show it.
        if is_cut || !self.may_run_twice {
            outcome.into_charged_failure(error)
        } else {
            outcome.into_free_failure(error)
        }
    }
}

pub(super) fn broken_answer_error() -> ErrorAnswer {
    ErrorAnswer::bad_upstream("its answer broke off")
}

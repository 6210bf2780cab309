//! The result of sending a request once to one upstream: whether the upstream has worked, what the attempt costs, and
//! what must still be sent to the caller.

use std::time::Duration;

use holdfast_client::core::OperationEnd;

use super::reply::ReplyTail;
use crate::upstream::FailureReason;

/// The end of an attempt at one upstream.
pub(crate) struct AttemptResult {
    pub(crate) outcome: Outcome,
    /// How the operation has ended if there is no other attempt.
    pub(crate) ending: OperationEnd,
    /// What the caller still has to get then.
    pub(crate) last: ReplyTail,
    /// How long the upstream has asked to wait.
    pub(crate) retry_after: Option<Duration>,
}

impl AttemptResult {
    /// Whether the request may have reached the provider.
    pub(crate) fn was_sent(&self) -> bool {
        self.ending != OperationEnd::unused()
            || !matches!(self.outcome, Outcome::GivenUp | Outcome::Failed(FailureReason::Unreachable))
    }
}

/// What an attempt says about its upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The upstream answered the caller. A refusal counts as an answer.
    Answered,
    /// The attempt says nothing about the upstream: the caller hung up, the gateway is stopping, or the request cannot be sent.
    GivenUp,
    /// The upstream has not served this request, and another one may take it. A caller can cause this, so it is no failure.
    Declined(FailureReason),
    /// The upstream failed.
    Failed(FailureReason),
}

impl Outcome {
    pub(crate) fn into_attempt_result(self, (ending, last): (OperationEnd, ReplyTail)) -> AttemptResult {
        AttemptResult { outcome: self, ending, last, retry_after: None }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Outcome::Answered => "answered",
            Outcome::GivenUp => "given_up",
            Outcome::Declined(reason) | Outcome::Failed(reason) => reason.label(),
        }
    }
}

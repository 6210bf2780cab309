//! The ways in which an attempt at an upstream can end without an answer.

/// Why an upstream has not served a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureReason {
    /// The request was not sent.
    Unreachable,
    /// The gateway gets no credential from its cloud.
    NoCredential,
    /// No content has come in time.
    Late,
    /// The request was sent, and nobody knows what has become of it.
    Lost,
    /// The response has ended too early.
    BrokenOff,
    /// The response has status 200, but is no answer of its API.
    NoAnswer,
    /// The provider refuses the credential, the account, or this request.
    Refused,
    /// The provider's own rate limit has refused.
    Overloaded,
    /// The request is too large for this upstream.
    TooLarge,
    /// Any other error of the provider.
    Error,
}

impl FailureReason {
    /// The name in metrics, in spans and in the usage record.
    pub(crate) fn label(self) -> &'static str {
        match self {
            FailureReason::Unreachable => "unreachable",
            FailureReason::NoCredential => "no_credential",
            FailureReason::Late => "late",
            FailureReason::Lost => "lost",
            FailureReason::BrokenOff => "broken_off",
            FailureReason::NoAnswer => "no_answer",
            FailureReason::Refused => "refused",
            FailureReason::Overloaded => "overloaded",
            FailureReason::TooLarge => "too_large",
            FailureReason::Error => "error",
        }
    }

    /// Whether an API key or its account may be the cause, even if the upstream itself works.
    pub(crate) fn is_of_account(self) -> bool {
        matches!(self, FailureReason::Overloaded | FailureReason::Refused | FailureReason::NoCredential)
    }
}

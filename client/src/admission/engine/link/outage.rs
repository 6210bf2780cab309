//! Describes why the gateway gets no decisions from the ledger, for example because no member answers or a certificate
//! is refused. It has the messages for logs, operators and callers.

use crate::transport::dial::lock;
use crate::{CallError, Client, ErrorReason, Failure};

/// A call that the ledger has not decided.
#[derive(Clone, Debug)]
pub struct Outage {
    pub cause: OutageCause,
    /// The reason of the failed call. It is `OUTCOME_UNKNOWN` if the call may have had an effect.
    pub reason: ErrorReason,
    /// Only for logs, since it may name nodes.
    pub why: String,
}

impl Outage {
    /// For a fault that has no [`OutageCause`] of its own.
    pub fn other(why: impl Into<String>) -> Outage {
        Outage { why: why.into(), ..OutageCause::NoAnswer.into() }
    }

    /// For a failed call of `client`.
    pub fn from_error(client: &Client, error: &CallError) -> Outage {
        match error {
            CallError::Unknown(unknown) => Outage {
                cause: OutageCause::from(*lock(&client.core().last_failure)),
                reason: ErrorReason::OutcomeUnknown,
                why: unknown.why.clone(),
            },
            CallError::Rejected(failure) | CallError::Invalid(failure) | CallError::Unavailable(failure) => {
                failure.into()
            }
        }
    }
}

impl From<&Failure> for Outage {
    fn from(failure: &Failure) -> Outage {
        Outage { cause: failure.reason.into(), reason: failure.reason, why: failure.to_string() }
    }
}

/// For a call that is not made.
impl From<OutageCause> for Outage {
    fn from(cause: OutageCause) -> Outage {
        Outage { cause, reason: cause.reason(), why: cause.describe().to_owned() }
    }
}

/// The cause of an outage. Its texts name no node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutageCause {
    /// No member answers.
    #[default]
    NoAnswer,
    /// Members answer, but none leads.
    NoQuorum,
    /// The members refuse the gateway's certificate or key.
    Refused,
    /// The gateway refuses the members' certificates.
    Distrusted,
    /// The gateway has not read the plan yet.
    NoPlan,
}

impl From<ErrorReason> for OutageCause {
    fn from(reason: ErrorReason) -> OutageCause {
        match reason {
            ErrorReason::NoLeader | ErrorReason::NoQuorum => OutageCause::NoQuorum,
            ErrorReason::Unauthenticated | ErrorReason::Denied => OutageCause::Refused,
            ErrorReason::WrongIdentity => OutageCause::Distrusted,
            _ => OutageCause::NoAnswer,
        }
    }
}

impl OutageCause {
    pub fn reason(self) -> ErrorReason {
        match self {
            OutageCause::NoAnswer | OutageCause::NoPlan => ErrorReason::Unreachable,
            OutageCause::NoQuorum => ErrorReason::NoQuorum,
            OutageCause::Refused => ErrorReason::Unauthenticated,
            OutageCause::Distrusted => ErrorReason::WrongIdentity,
        }
    }

    /// Why a call is not made.
    pub fn describe(self) -> &'static str {
        match self {
            OutageCause::NoAnswer => "the ledger did not answer lately",
            OutageCause::NoQuorum => "the ledger had no leader lately",
            OutageCause::Refused => "the ledger has refused this gateway lately",
            OutageCause::Distrusted => "this gateway has refused the ledger lately",
            OutageCause::NoPlan => "the gateway has not read the plan yet",
        }
    }

    /// For operators, if a certificate or a key is the cause. Such an outage does not end by itself.
    pub fn operator_message(self) -> Option<&'static str> {
        match self {
            OutageCause::NoAnswer | OutageCause::NoQuorum | OutageCause::NoPlan => None,
            OutageCause::Refused => Some("the ledger refuses the certificate or the key of this gateway"),
            OutageCause::Distrusted => {
                Some("this gateway refuses the certificates of the ledger, or the ledger has no TLS")
            }
        }
    }

    /// For the callers of the gateway.
    pub fn caller_message(self) -> &'static str {
        match self {
            OutageCause::NoAnswer | OutageCause::NoPlan => {
                "the rate limiter cannot be reached, so the request was not served; try again later"
            }
            OutageCause::NoQuorum => {
                "the rate limiter has no quorum: too few of its nodes work together, so the request was not served; try again later"
            }
            OutageCause::Refused => {
                "the rate limiter refuses the certificate or the key of this gateway, so the request was not served; the gateway's \
                 operator has to renew it"
            }
            OutageCause::Distrusted => {
                "this gateway refuses the certificate of the rate limiter, so the request was not served; the gateway's operator has \
                 to check its TLS settings"
            }
        }
    }
}

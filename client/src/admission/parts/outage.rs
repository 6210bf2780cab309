//! Why the ledger does not decide for this gateway, in words that name no node.

use crate::ErrorReason;

/// The cause of an outage. Whichever it is, requests follow the plan's `on_unavailable`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outage {
    /// No member answers.
    #[default]
    NoAnswer,
    /// Members answer, but none leads.
    NoQuorum,
    /// The members refuse the gateway's certificate or key.
    Refused,
    /// The gateway refuses the members' certificates.
    Distrusted,
}

impl Outage {
    pub const ALL: [Outage; 4] = [Outage::NoAnswer, Outage::NoQuorum, Outage::Refused, Outage::Distrusted];

    /// The cause in the text of a failed call, or of [`Outage::why`]. In such a text, the first word in capitals is the reason.
    pub fn of(why: &str) -> Outage {
        match why.split(": ").take(2).find_map(|part| part.parse().ok()) {
            Some(ErrorReason::NoLeader | ErrorReason::NoQuorum) => Outage::NoQuorum,
            Some(ErrorReason::Unauthenticated | ErrorReason::Denied) => Outage::Refused,
            Some(ErrorReason::WrongIdentity) => Outage::Distrusted,
            _ => Outage::NoAnswer,
        }
    }

    pub fn reason(self) -> ErrorReason {
        match self {
            Outage::NoAnswer => ErrorReason::Unreachable,
            Outage::NoQuorum => ErrorReason::NoQuorum,
            Outage::Refused => ErrorReason::Unauthenticated,
            Outage::Distrusted => ErrorReason::WrongIdentity,
        }
    }

    /// Why a call is not made.
    pub fn why(self) -> &'static str {
        match self {
            Outage::NoAnswer => "the ledger did not answer lately",
            Outage::NoQuorum => "NO_QUORUM: the ledger had no leader lately",
            Outage::Refused => "UNAUTHENTICATED: the ledger has refused this gateway lately",
            Outage::Distrusted => "WRONG_IDENTITY: this gateway has refused the ledger lately",
        }
    }

    /// For operators, if a certificate or a key is the cause. Such an outage does not end by itself.
    pub fn refusal(self) -> Option<&'static str> {
        match self {
            Outage::NoAnswer | Outage::NoQuorum => None,
            Outage::Refused => Some("the ledger refuses the certificate or the key of this gateway"),
            Outage::Distrusted => {
                Some("this gateway refuses the certificates of the ledger, or the ledger has no TLS")
            }
        }
    }

    /// For the callers of the gateway.
    pub fn detail(self) -> &'static str {
        match self {
            Outage::NoAnswer => {
                "the rate limiter cannot be reached, so the request was not served; try again later"
            }
            Outage::NoQuorum => {
                "the rate limiter has no quorum: too few of its members work together, so the request was not served; try again later"
            }
            Outage::Refused => {
                "the rate limiter refuses the certificate or the key of this gateway, so the request was not served; the gateway's \
                 operator has to renew it"
            }
            Outage::Distrusted => {
                "this gateway refuses the certificate of the rate limiter, so the request was not served; the gateway's operator has \
                 to check its TLS settings"
            }
        }
    }
}

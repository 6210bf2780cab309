//! The reasons of errors: their meaning, and what a caller may conclude from each.
//!
//! docs/reference/errors.md has the same table. A test compares them.

use std::fmt;
use std::str::FromStr;

use tonic::Code;

/// The domain of Holdfast's `google.rpc.ErrorInfo`. A status without it comes from a proxy or a gRPC library and says nothing
/// about what the cluster did.
pub const ERROR_DOMAIN: &str = "holdfast.v1";

/// Generates the enum `ErrorReason`, with `ALL` and `as_str`. An entry is `Variant = "NAME_ON_THE_WIRE",`.
macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $text:literal,)*) => {
        /// Why a call failed. The names are part of the wire format.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ErrorReason { $($(#[$doc])* $variant,)* }

        impl ErrorReason {
            /// Every reason, in the table's order.
            pub const ALL: &'static [ErrorReason] = &[$(ErrorReason::$variant,)*];

            /// The name on the wire.
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorReason::$variant => $text,)* }
            }
        }
    };
}

reasons! {
    /// A field is missing or wrong.
    Invalid = "INVALID",
    /// No credential, or an unknown one.
    Unauthenticated = "UNAUTHENTICATED",
    /// The credential does not allow the call.
    Denied = "DENIED",
    /// Refused by a limit: the subject is frozen.
    RejectedFrozen = "REJECTED_FROZEN",
    /// Refused by a limit: the request is larger than the limit.
    RejectedNeverFits = "REJECTED_NEVER_FITS",
    /// Refused by a limit: the limit is in debt.
    RejectedDebt = "REJECTED_DEBT",
    /// Refused by a limit: open reservations use it up.
    RejectedHeld = "REJECTED_HELD",
    /// Refused by a limit: it is used up.
    RejectedSpent = "REJECTED_SPENT",
    /// The same id was used with different content.
    Conflict = "CONFLICT",
    /// The state of the reservation, or of the cluster's nodes, does not allow the call.
    WrongState = "WRONG_STATE",
    /// Nothing has this name or id.
    NotFound = "NOT_FOUND",
    /// An unknown id whose time is before the oldest accepted time.
    IdTooOld = "ID_TOO_OLD",
    /// An unknown id whose time is too far in the future.
    IdInFuture = "ID_IN_FUTURE",
    /// Another generation is active.
    GenerationMismatch = "GENERATION_MISMATCH",
    /// The plan would remove limits that have open reservations or debt.
    Destructive = "DESTRUCTIVE",
    /// The accounting epoch is not the current one.
    EpochClosed = "EPOCH_CLOSED",
    /// The requested events are no longer stored.
    EventsGone = "EVENTS_GONE",
    /// A queue is full or a maximum is reached.
    Overloaded = "OVERLOADED",
    /// Another node is the leader.
    NotLeader = "NOT_LEADER",
    /// The node knows of no leader.
    NoLeader = "NO_LEADER",
    /// No quorum confirmed the leader.
    NoQuorum = "NO_QUORUM",
    /// The client could not connect to the node.
    Unreachable = "UNREACHABLE",
    /// The leader's clock is out of bounds.
    ClockOutOfBounds = "CLOCK_OUT_OF_BOUNDS",
    /// The node is stopping.
    ShuttingDown = "SHUTTING_DOWN",
    /// The deadline passed before the command was proposed.
    DroppedLate = "DROPPED_LATE",
    /// The deadline passed after the command was proposed.
    TimedOut = "TIMED_OUT",
    /// The command was proposed, and its outcome is unknown.
    OutcomeUnknown = "OUTCOME_UNKNOWN",
    /// The identity of the node or the caller is not the expected one.
    WrongIdentity = "WRONG_IDENTITY",
    /// The node does not support the call.
    Unsupported = "UNSUPPORTED",
    /// The node is stopping after a fatal error.
    NodeFailed = "NODE_FAILED",
}

use ErrorReason::*;

impl ErrorReason {
    /// The reason's gRPC code.
    pub fn code(self) -> Code {
        match self {
            Invalid => Code::InvalidArgument,
            Unauthenticated => Code::Unauthenticated,
            Denied => Code::PermissionDenied,
            RejectedFrozen | RejectedNeverFits | RejectedDebt | RejectedHeld | RejectedSpent | Overloaded => {
                Code::ResourceExhausted
            }
            Conflict | WrongState | Destructive | EpochClosed | WrongIdentity => Code::FailedPrecondition,
            NotFound => Code::NotFound,
            IdTooOld | IdInFuture | EventsGone => Code::OutOfRange,
            GenerationMismatch => Code::Aborted,
            NotLeader | NoLeader | NoQuorum | Unreachable | ClockOutOfBounds | ShuttingDown => {
                Code::Unavailable
            }
            DroppedLate | TimedOut => Code::DeadlineExceeded,
            OutcomeUnknown => Code::Unknown,
            Unsupported => Code::Unimplemented,
            NodeFailed => Code::Internal,
        }
    }

    /// Whether a client may repeat the same call with the same id, on another node or after a pause. False if the answer is
    /// a decision, or if a person must change something first.
    pub fn is_retryable(self) -> bool {
        match self {
            Overloaded | NotLeader | NoLeader | NoQuorum | Unreachable | ClockOutOfBounds | ShuttingDown
            | DroppedLate | TimedOut | OutcomeUnknown | NodeFailed => true,
            Invalid | Unauthenticated | Denied | RejectedFrozen | RejectedNeverFits | RejectedDebt
            | RejectedHeld | RejectedSpent | Conflict | WrongState | NotFound | IdTooOld | IdInFuture
            | GenerationMismatch | Destructive | EpochClosed | EventsGone | WrongIdentity | Unsupported => {
                false
            }
        }
    }

    /// Whether the attempt with this answer certainly has no effect, now or later. This says nothing about earlier attempts that
    /// are still unanswered.
    pub fn has_no_side_effects(self) -> bool {
        match self {
            TimedOut | OutcomeUnknown | NodeFailed => false,
            Invalid | Unauthenticated | Denied | RejectedFrozen | RejectedNeverFits | RejectedDebt
            | RejectedHeld | RejectedSpent | Conflict | WrongState | NotFound | IdTooOld | IdInFuture
            | GenerationMismatch | Destructive | EpochClosed | EventsGone | Overloaded | NotLeader
            | NoLeader | NoQuorum | Unreachable | ClockOutOfBounds | ShuttingDown | DroppedLate
            | WrongIdentity | Unsupported => true,
        }
    }

    /// Whether a `RetryInfo` may come with the reason. It is absent if the time is not known.
    pub fn carries_retry_info(self) -> bool {
        match self {
            RejectedDebt | RejectedHeld | RejectedSpent | Overloaded => true,
            Invalid | Unauthenticated | Denied | RejectedFrozen | RejectedNeverFits | Conflict
            | WrongState | NotFound | IdTooOld | IdInFuture | GenerationMismatch | Destructive
            | EpochClosed | EventsGone | NotLeader | NoLeader | NoQuorum | Unreachable | ClockOutOfBounds
            | ShuttingDown | DroppedLate | TimedOut | OutcomeUnknown | WrongIdentity | Unsupported
            | NodeFailed => false,
        }
    }

    /// The meaning, for people.
    pub fn meaning(self) -> &'static str {
        match self {
            Invalid => "A field is missing or wrong. The facts name every wrong field with its problem.",
            Unauthenticated => {
                "The call has no valid credential. Or the node has refused the client's certificate, or needs TLS."
            }
            Denied => "The credential does not allow this call.",
            RejectedFrozen => "The subject is frozen on this route until an operator lifts the freeze.",
            RejectedNeverFits => "The request is larger than the limit can ever allow.",
            RejectedDebt => "The limit is in debt and admits nothing until the debt is repaid.",
            RejectedHeld => "Open reservations use up the limit. Some of their units will return.",
            RejectedSpent => "The limit is used up.",
            Conflict => {
                "The same id or operation was used before with different content. Or a cursor of the usage record is from another cluster."
            }
            WrongState => {
                "The state of the reservation, or of the cluster's nodes, does not allow the call. The facts contain that of a reservation."
            }
            NotFound => "Nothing has this name or id, or it ended and is no longer stored.",
            IdTooOld => {
                "The reservation id is unknown and too old. The facts contain the oldest accepted time. Or a booking is too old to be refunded."
            }
            IdInFuture => "The time of the reservation id is too far ahead of the ledger's clock.",
            GenerationMismatch => "Another generation than the expected one is active.",
            Destructive => {
                "The plan would remove or replace limits that have open reservations or debt. The facts name each limit with its loss."
            }
            EpochClosed => "The given accounting epoch is not the current one. Its accounts are final.",
            EventsGone => {
                "The requested events, or rows of the usage record, are no longer stored. The facts contain the number of the oldest stored one."
            }
            Overloaded => "A queue is full or a configured maximum is reached. The facts name it.",
            NotLeader => "Another node is the leader. The facts contain its address if it is known.",
            NoLeader => "The node knows of no leader at the moment.",
            Unreachable => {
                "The client could not connect to the node, so it sent nothing. The client itself reports this."
            }
            NoQuorum => {
                "No quorum confirmed that this node is the leader, which writes and linearizable reads need."
            }
            ClockOutOfBounds => {
                "The leader's clock is wrong, so it hands leadership over. The message names the node whose clock to set."
            }
            ShuttingDown => "The node is stopping and accepts no new calls.",
            DroppedLate => "The deadline passed before the command was proposed, so the node dropped it.",
            TimedOut => "The deadline passed after the command was proposed. It may still take effect.",
            OutcomeUnknown => "The command was proposed, but the node does not know its outcome.",
            WrongIdentity => {
                "The cluster, node or disk identity is not the expected one. Or the client has refused the node's certificate."
            }
            Unsupported => {
                "The node does not support the call, or not under the active rules version. Or it lacks rows of the usage record: ask another node."
            }
            NodeFailed => "The node is stopping after a fatal error.",
        }
    }

    /// The table of docs/reference/errors.md, one row for each reason.
    pub fn markdown_table() -> String {
        let mut table = String::from(
            "| reason | gRPC code | retryable | certainly no effect | RetryInfo | meaning |\n\
             | --- | --- | --- | --- | --- | --- |\n",
        );
        let word = |yes: bool| if yes { "yes" } else { "no" };
        for reason in ErrorReason::ALL {
            table.push_str(&format!(
                "| `{reason}` | `{:?}` | {} | {} | {} | {} |\n",
                reason.code(),
                word(reason.is_retryable()),
                word(reason.has_no_side_effects()),
                word(reason.carries_retry_info()),
                reason.meaning(),
            ));
        }
        table
    }
}

impl fmt::Display for ErrorReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The text is not a known reason. A newer node may have sent it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is {0:?}, which is not a known reason")]
pub struct UnknownReason(pub String);

impl FromStr for ErrorReason {
    type Err = UnknownReason;
    fn from_str(text: &str) -> Result<Self, UnknownReason> {
        let found = ErrorReason::ALL.iter().copied().find(|reason| reason.as_str() == text);
        found.ok_or_else(|| UnknownReason(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn names_are_unique_and_parse_back() {
        for reason in ErrorReason::ALL {
            assert_eq!(reason.as_str().parse::<ErrorReason>().unwrap(), *reason);
        }
        assert!("SOMETHING_NEW".parse::<ErrorReason>().is_err());
    }

    #[test]
    fn an_unknown_outcome_is_never_a_decision() {
        for reason in ErrorReason::ALL {
            assert!(reason.has_no_side_effects() || reason.is_retryable(), "{reason} could not be resolved");
        }
    }
}

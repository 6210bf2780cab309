//! Converts the node's internal errors to the failures that callers get. Each failure has one of the API's documented
//! error reasons.

use holdfast_proto::{ErrorReason, Failure, FieldError, LeaderHint};
use tonic::{Code, Status};

use crate::clock::ClockFault;
use crate::propose::{LeaderAt, ProposeError, Refused, UnknownWhy};
use crate::raft::ReadError;

/// The leader's address, for a caller that asked another member.
pub(super) fn leader_hint(leader: LeaderAt) -> LeaderHint {
    LeaderHint { node_id: leader.node_id, address: leader.client_address }
}

/// The failure for a proposal that got no answer.
pub(super) fn from_propose_error(error: ProposeError) -> Failure {
    match error {
        ProposeError::NotLeader(leader) => Failure::not_leader(leader.map(leader_hint)),
        ProposeError::Invalid { field, problem } => FieldError::new(field, problem).into(),
        ProposeError::Refused(refused) => from_refusal(&refused),
        ProposeError::NotNew => Failure::new(ErrorReason::Conflict, error.to_string()),
        ProposeError::Overloaded => Failure::overloaded("queue.commands_max"),
        ProposeError::Late => Failure::new(
            ErrorReason::DroppedLate,
            "the deadline passed before the command was proposed, so it was dropped and had no effect",
        ),
        ProposeError::Clock(fault) => from_clock_fault(fault),
        ProposeError::Stopping => shutting_down(),
        ProposeError::Unknown(UnknownWhy::TimedOut) => Failure::new(
            ErrorReason::TimedOut,
            "there was no answer before the deadline; repeat the call with the same id, or check the state if it has no id",
        ),
        ProposeError::Unknown(UnknownWhy::LeadershipLost) => Failure::new(
            ErrorReason::OutcomeUnknown,
            "this node lost leadership during the call; repeat the call with the same id, or check the state if it has no id",
        ),
        ProposeError::Unknown(UnknownWhy::Stopped) => Failure::new(
            ErrorReason::OutcomeUnknown,
            "this node stopped during the call; repeat the call with the same id, or check the state if it has no id",
        ),
    }
}

/// The failure for a leader that cannot tell the time. Clocks come with the answers to heartbeats, so missing ones mean silent members.
pub(super) fn from_clock_fault(fault: ClockFault) -> Failure {
    match fault {
        ClockFault::Off { .. } => Failure::new(ErrorReason::ClockOutOfBounds, fault.to_string()),
        ClockFault::NoQuorum { known, needed } => Failure::new(
            ErrorReason::NoQuorum,
            format!(
                "too few nodes answer the leader in time: it needs {needed}, and has {known} with itself"
            ),
        ),
    }
}

/// The failure for a refusal without a log entry.
pub(super) fn from_refusal(refused: &Refused) -> Failure {
    Failure::from(&refused.refusal).at_revision(refused.revision).unlogged_at(refused.at_ms)
}

/// The failure for a read that got no answer.
pub(super) fn from_read_error(error: ReadError) -> Failure {
    match error {
        ReadError::NotLeader(leader) => Failure::not_leader(leader.map(leader_hint)),
        ReadError::NoQuorum => Failure::new(ErrorReason::NoQuorum, error.to_string()),
        ReadError::Overloaded => Failure::overloaded("reads"),
        // A read proposes nothing, so it certainly had no effect.
        ReadError::TimedOut => {
            Failure::new(ErrorReason::DroppedLate, "the deadline passed before this node could read")
        }
        ReadError::Stopping => shutting_down(),
    }
}

pub(super) fn shutting_down() -> Failure {
    Failure::new(ErrorReason::ShuttingDown, "this node is stopping; call another node")
}

/// The failure for a message that the gRPC library could not read: it is too large, or not of the expected type.
/// `None` if the connection broke: that is not the caller's mistake.
pub(super) fn from_unreadable_message(status: &Status, message_bytes_max: usize) -> Option<Failure> {
    match status.code() {
        Code::OutOfRange | Code::ResourceExhausted => Some(too_large(message_bytes_max)),
        Code::Internal | Code::InvalidArgument | Code::Unimplemented => {
            Some(FieldError::new("message", format!("cannot be read: {}", status.message())).into())
        }
        _ => None,
    }
}

pub(super) fn too_large(message_bytes_max: usize) -> Failure {
    FieldError::new("message", format!("is larger than {message_bytes_max} bytes (queue.message_bytes_max)"))
        .into()
}

pub(super) fn not_found(what: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorReason::NotFound, format!("there is no {what}"))
}

/// A command was applied, but its answer is missing or has the wrong type.
pub(super) fn lost_answer() -> Failure {
    Failure::new(
        ErrorReason::OutcomeUnknown,
        "the answer was lost; repeat the call with the same id, or check the state if it has no id",
    )
}

pub(super) fn node_failed(why: impl Into<String>) -> Failure {
    Failure::new(ErrorReason::NodeFailed, why)
}

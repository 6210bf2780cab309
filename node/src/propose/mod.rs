//! Proposing: packs the commands of many callers into log entries.
//!
//! A caller gives one or more commands and a deadline. The batcher puts all waiting commands into one entry, stamps
//! it and hands it to Raft. Several entries may be under way, but a small one first waits a moment for the entry before it.
//! So an idle cluster answers at once, and entries grow under load.
//!
//! An error before the entry is handed to Raft means that the commands certainly had no effect (refused, late, not the
//! leader). After that moment every error means that the outcome is *unknown*.

mod batcher;
mod bounds;
mod encode;
pub(crate) mod line;
mod queue;
mod refuse;

use std::fmt;

use crate::clock::ClockFault;
use crate::raft::ReadError;
use crate::replica::AppliedCommands;

pub(crate) use batcher::Batcher;
pub(crate) use queue::{Proposer, QueuedProposal};
pub use refuse::Refused;

pub use crate::raft::leadership::LeaderAt;
pub use crate::raft::writes::UnknownWhy;

/// The results of commands, some of which may have been refused without a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The refusals without a log entry, with the positions of their commands.
    pub refused: Vec<(usize, Refused)>,
    /// The result of the other commands, in their order. `None` if there were none.
    pub proposed: Option<Result<AppliedCommands, ProposeError>>,
}

/// Why a proposal got no answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// Certainly no effect: another node leads, or no leader is known.
    NotLeader(Option<LeaderAt>),
    /// Certainly no effect: a command is invalid.
    Invalid {
        /// The field.
        field: String,
        /// What is wrong with it.
        problem: String,
    },
    /// Certainly no effect: a command was refused before it was proposed.
    Refused(Box<Refused>),
    /// Certainly no effect: an id that must be new may be in use. Only if the caller has named such ids.
    NotNew,
    /// Certainly no effect: too many commands wait already.
    Overloaded,
    /// Certainly no effect: the deadline passed before the commands were proposed.
    Late,
    /// Certainly no effect: the leader's clock is wrong, or too few members answer to check it.
    Clock(ClockFault),
    /// Certainly no effect: the node is stopping or has failed.
    Stopping,
    /// The commands were handed to Raft, and this node does not know the outcome. Repeat them with the same ids.
    Unknown(UnknownWhy),
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProposeError::NotLeader(None) => f.write_str("no leader is known"),
            ProposeError::NotLeader(Some(leader)) => {
                write!(f, "node {} at {} leads", leader.node_id, leader.client_address)
            }
            ProposeError::Invalid { field, problem } => write!(f, "{field} {problem}"),
            ProposeError::Refused(refused) => {
                write!(f, "{}", holdfast_proto::Failure::from(&refused.refusal))
            }
            ProposeError::NotNew => f.write_str("an id that must be new may be in use"),
            ProposeError::Overloaded => f.write_str("too many commands wait"),
            ProposeError::Late => f.write_str("the deadline passed before the commands were proposed"),
            ProposeError::Clock(fault) => write!(f, "the leader cannot stamp entries: {fault}"),
            ProposeError::Stopping => f.write_str("the node is stopping"),
            ProposeError::Unknown(UnknownWhy::TimedOut) => {
                f.write_str("the outcome is unknown: there was no answer in time")
            }
            ProposeError::Unknown(UnknownWhy::LeadershipLost) => {
                f.write_str("the outcome is unknown: this node lost leadership")
            }
            ProposeError::Unknown(UnknownWhy::Stopped) => {
                f.write_str("the outcome is unknown: the node stopped")
            }
        }
    }
}

impl std::error::Error for ProposeError {}

impl From<ReadError> for ProposeError {
    /// For a read that failed before anything was proposed.
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader(leader) => ProposeError::NotLeader(leader),
            ReadError::NoQuorum => ProposeError::NotLeader(None),
            ReadError::Overloaded => ProposeError::Overloaded,
            ReadError::TimedOut => ProposeError::Late,
            ReadError::Stopping => ProposeError::Stopping,
        }
    }
}

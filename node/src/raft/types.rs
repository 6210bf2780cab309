//! The type parameters for openraft.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use openraft::impls::{InlineBatch, LogId, OneshotResponder, Vote, leader_id_std};
use openraft::{ChangeMembers, EntryPayload, RaftTypeConfig};
use openraft_rt::AsyncRuntime;

pub use crate::peers::member::{Member, NodeId};
use crate::replica::AppliedCommands;

/// The only Raft group. Messages and log records contain it, so that later versions can have more groups.
pub const GROUP: u64 = 0;

/// openraft's type parameters, for the runtime `R` (tokio or the simulator's).
pub struct TypeConfig<R>(PhantomData<fn() -> R>);

impl<R: AsyncRuntime> RaftTypeConfig for TypeConfig<R> {
    type D = Payload;
    type R = ApplyResult;
    type NodeId = NodeId;
    type Node = Member;
    type Term = u64;
    // One leader per term. With openraft's default, several nodes could lead in one term, and the term could not be
    // used to reject an old leader.
    type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
    type Vote = Vote<Self::LeaderId>;
    type Membership = RaftMembership;
    type MembershipEdit = ChangeMembers<NodeId, Member>;
    type Payload = EntryPayload<Payload, RaftMembership>;
    type Entry = openraft::impls::Entry<CommittedLeader, Self::Payload>;
    type AsyncRuntime = R;
    type Responder<T>
        = OneshotResponder<Self, T>
    where
        T: Send + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::AnyError;
}

/// The leader of a term, as in log ids.
pub type CommittedLeader = <leader_id_std::LeaderId<u64, NodeId> as openraft::vote::RaftLeaderId>::Committed;
/// The position of an entry in the log.
pub type RaftLogId = LogId<CommittedLeader>;
/// A vote.
pub type RaftVote = Vote<leader_id_std::LeaderId<u64, NodeId>>;
/// A log entry.
pub type RaftEntry = openraft::impls::Entry<CommittedLeader, EntryPayload<Payload, RaftMembership>>;
/// The members of the cluster.
pub type RaftMembership = openraft::Membership<NodeId, Member>;
/// A membership with the id of its log entry.
pub type RaftStoredMembership = openraft::StoredMembership<CommittedLeader, RaftMembership>;
/// A snapshot's position and membership.
pub type RaftSnapshotMeta = openraft::SnapshotMeta<CommittedLeader, RaftMembership>;

/// The log id of `index` in `term`.
pub fn log_id(term: u64, index: u64) -> RaftLogId {
    LogId::new_term_index(term, index)
}

/// An encoded `LogEntry`. openraft, the log and the network share its bytes and never decode them.
#[derive(Clone, PartialEq, Eq)]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The result of applying an entry: the answers to its commands, or `None` for one of Raft's own entries.
#[derive(Clone, Debug, Default)]
pub struct ApplyResult(pub Option<AppliedCommands>);

// Written by hand, because `derive` would require the same traits of `R`.
impl<R> fmt::Debug for TypeConfig<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TypeConfig")
    }
}
impl<R> Clone for TypeConfig<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for TypeConfig<R> {}
impl<R> Default for TypeConfig<R> {
    fn default() -> Self {
        TypeConfig(PhantomData)
    }
}
impl<R> PartialEq for TypeConfig<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for TypeConfig<R> {}
impl<R> PartialOrd for TypeConfig<R> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for TypeConfig<R> {
    fn cmp(&self, _: &Self) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}

//! Reads and changes openraft's membership. `crate::membership` decides which change comes next.

use std::collections::{BTreeMap, BTreeSet};

use openraft::errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError};
use openraft::{ChangeMembers, Precondition};
use openraft_rt::AsyncRuntime;
use openraft_rt::watch::WatchReceiver;

use super::leadership::{LeaderAt, Leadership};
use super::shared::Shared;
use super::types::{Member, NodeId, RaftLogId};
use super::writes::UnknownWhy;
use crate::storage::identity::Identity;

/// One change of the membership.
pub(crate) enum Change {
    /// Completes a change of the voters that is half done.
    Finish,
    AddLearner(NodeId, Member),
    /// Gives a learner a vote.
    AddVoter(NodeId),
    /// Replaces the entry of a member.
    SetMember(NodeId, Member),
    RemoveVoter(NodeId),
    RemoveLearner(NodeId),
}

/// Why a change has failed.
pub(crate) enum ChangeError {
    NotLeader(Option<LeaderAt>),
    Refused(String),
    Unknown(UnknownWhy),
}

/// The log entry of a membership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MembershipVersion(Option<RaftLogId>);

/// The membership that this node uses.
pub(crate) struct MembershipView {
    pub(crate) version: MembershipVersion,
    /// Whether a change of the voters is half done.
    pub(crate) is_joint: bool,
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) voters: BTreeSet<NodeId>,
    /// On the leader: the log entries that a member lacks, for members that have confirmed any.
    pub(crate) lags: BTreeMap<NodeId, u64>,
}

impl<R: AsyncRuntime> Shared<R> {
    /// Whether this node has a log, and so a membership.
    pub(crate) fn has_log(&self) -> bool {
        self.membership().is_some_and(|membership| membership.log_id().is_some())
    }

    /// Whether a committed membership is without this node on this disk.
    pub(crate) fn is_known_outsider(&self, node: &Identity) -> bool {
        let Some(raft) = self.raft.get() else { return false };
        let seen = raft.metrics().borrow_watched().clone();
        let (applied, since) = (seen.last_applied.as_ref(), seen.membership_config.log_id().as_ref());
        let is_committed = applied.map(|id| id.index) >= since.map(|id| id.index);
        let member = seen.membership_config.get_node(&node.node_id);
        is_committed && member.is_none_or(|member| member.disk_id != node.disk_id)
    }

    /// Writes the first membership. False: this node has a log or a vote already.
    ///
    /// # Errors
    /// Raft has stopped, or refuses these members.
    pub(crate) async fn initialize(&self, members: BTreeMap<NodeId, Member>) -> Result<bool, String> {
        match self.raft.get().ok_or("Raft does not run")?.initialize(members).await {
            Ok(()) => Ok(true),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(false),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    pub(crate) fn membership_view(&self) -> MembershipView {
        let seen = self.raft().metrics().borrow_watched().clone();
        let (membership, last) = (&seen.membership_config, seen.last_log_index.unwrap_or(0));
        let matched = seen.replication.iter().flatten();
        MembershipView {
            version: MembershipVersion(*membership.log_id()),
            is_joint: membership.get_joint_config().len() > 1,
            members: membership.nodes().map(|(id, member)| (*id, member.clone())).collect(),
            voters: membership.voter_ids().collect(),
            lags: matched
                .filter_map(|(id, at)| Some((*id, last.saturating_sub(at.as_ref()?.index))))
                .collect(),
        }
    }

    /// Changes the membership if it still has the version `seen`. False: the membership has changed, or another change is under way.
    pub(crate) async fn change_from(
        &self,
        seen: MembershipVersion,
        change: Change,
        deadline: R::Instant,
    ) -> Result<bool, ChangeError> {
        let change = match change {
            Change::Finish => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Change::AddLearner(id, member) => ChangeMembers::AddNodes([(id, member)].into()),
            Change::AddVoter(id) => ChangeMembers::AddVoterIds([id].into()),
            Change::SetMember(id, member) => ChangeMembers::SetNodes([(id, member)].into()),
            Change::RemoveVoter(id) => ChangeMembers::RemoveVoters([id].into()),
            Change::RemoveLearner(id) => ChangeMembers::RemoveNodes([id].into()),
        };
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: seen.0 };
        let changing = self.raft().change_membership_if(change, false, [unchanged]);
        let unknown = |why| Err(ChangeError::Unknown(why));
        match R::timeout_at(deadline, changing).await {
            Ok(Ok(_)) => Ok(true),
            Ok(Err(RaftError::APIError(error))) => match error {
                // The first half of a change may be in the log already.
                ClientWriteError::ForwardToLeader(_) if self.membership_view().version == seen => {
                    Err(ChangeError::NotLeader(self.leader()))
                }
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => {
                    unknown(UnknownWhy::LeadershipLost)
                }
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => Ok(false),
                ClientWriteError::ChangeMembershipError(error) => {
                    Err(ChangeError::Refused(error.to_string()))
                }
            },
            Ok(Err(RaftError::Fatal(_))) => unknown(UnknownWhy::Stopped),
            Err(_) => unknown(UnknownWhy::TimedOut),
        }
    }
}

//! Reads and changes openraft's membership. `crate::membership` decides which change comes next.

use std::collections::{BTreeMap, BTreeSet};

use openraft::errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError};
use openraft::{ChangeMembers, EntryPayload, Precondition};
use openraft_rt::AsyncRuntime;
use openraft_rt::watch::WatchReceiver;

use super::leadership::{LeaderAt, Leadership};
use super::shared::Shared;
use super::types::{Member, NodeId, RaftLogId, RaftMembership, TypeConfig};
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

    /// Whether the membership is committed, and does not contain `node` with its disk.
    pub(crate) fn is_known_outsider(&self, node: &Identity) -> bool {
        let Some(raft) = self.raft.get() else { return false };
        let seen = raft.metrics().borrow_watched().clone();
        let applied = seen.last_applied.as_ref();
        let since = seen.membership_config.log_id().as_ref();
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
        let membership = &seen.membership_config;
        let last = seen.last_log_index.unwrap_or(0);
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
    pub(crate) async fn change_membership(
        &self,
        seen: MembershipVersion,
        change: Change,
        deadline: R::Instant,
    ) -> Result<bool, ChangeError> {
        let Some(present) = self.shared.membership().filter(|present| *present.log_id() == seen.0) else {
            return Ok(false);
        };
        let joint = plan_joint_step(present.membership(), &change).map_err(ChangeError::Refused)?;
        let changing = self.write_steps(seen, joint, change);
        let unknown = |why| Err(ChangeError::Unknown(why));
        match R::timeout_at(deadline, changing).await {
            Ok(Ok(())) => Ok(true),
            Ok(Err(RaftError::APIError(error))) => match error {
                // The change certainly had no effect only if the version is still the same. Otherwise its first half
                // may be in the log.
                ClientWriteError::ForwardToLeader(_) if self.membership_view().version == seen => {
                    Err(ChangeError::NotLeader(self.leader()))
                }
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => {
                    unknown(UnknownWhy::LeadershipLost)
                }
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                ) => Ok(false),
                ClientWriteError::ChangeMembershipError(error) => {
                    Err(ChangeError::Refused(error.to_string()))
                }
            },
            Ok(Err(RaftError::Fatal(_))) => unknown(UnknownWhy::Stopped),
            Err(_) => unknown(UnknownWhy::TimedOut),
        }
    }

    /// Commits the joint membership, if there is one, and then the result of the change.
    #[expect(clippy::result_large_err, reason = "it is openraft's error, and members change rarely")]
    async fn write_steps(
        &self,
        seen: MembershipVersion,
        joint: Option<RaftMembership>,
        change: Change,
    ) -> Result<(), RaftError<TypeConfig<R>, ClientWriteError<TypeConfig<R>>>> {
        let if_unchanged =
            |id: Option<RaftLogId>| [Precondition::LastMembershipLogId { last_membership_log_id: id }];
        let version = match joint {
            Some(joint) => Some(
                self.raft().append_membership(joint, EntryPayload::Blank, if_unchanged(seen.0)).await?.log_id,
            ),
            None => seen.0,
        };
        let change: ChangeMembers<NodeId, Member> = match change {
            Change::Finish => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Change::AddLearner(id, member) => ChangeMembers::AddNodes([(id, member)].into()),
            Change::AddVoter(id) => ChangeMembers::AddVoterIds([id].into()),
            Change::SetMember(id, member) => ChangeMembers::SetNodes([(id, member)].into()),
            Change::RemoveVoter(id) => ChangeMembers::RemoveVoters([id].into()),
            Change::RemoveLearner(id) => ChangeMembers::RemoveNodes([id].into()),
        };
        // `false`: a removed voter does not stay as a learner.
        self.raft().change_membership_if(change, false, if_unchanged(version)).await.map(drop)
    }
}

/// The membership with both the old and the new voters. `None` if the voters do not change.
///
/// openraft would add or remove one voter in a single step. With the joint step, a quorum of the old voters always has the change, and
/// leaders of all releases take the same steps.
fn plan_joint_step(present: &RaftMembership, change: &Change) -> Result<Option<RaftMembership>, String> {
    let old = present.get_joint_config().last().cloned().unwrap_or_default();
    let mut new = old.clone();
    let has_changed = match change {
        Change::AddVoter(id) => new.insert(*id),
        Change::RemoveVoter(id) => new.remove(id),
        _ => false,
    };
    let nodes: BTreeMap<NodeId, Member> = present.nodes().map(|(id, member)| (*id, member.clone())).collect();
    let joint = has_changed.then(|| RaftMembership::new(vec![old, new], nodes));
    joint.transpose().map_err(|error| error.to_string())
}

//! Operators' changes of the membership: adding, promoting, removing and replacing members.
//!
//! Each call checks the requested change, stores it, and answers. The leader then completes the change (`reconciler.rs`). A
//! repeated call does nothing twice and reports the progress.

pub(crate) mod acts;
pub(crate) mod bootstrap;
pub(crate) mod newcomer;
pub(crate) mod reconciler;

use holdfast_ledger::Answer;
use holdfast_ledger::limits::RETIRED_MEMBERS_MAX;
use holdfast_ledger::member::RetiredMember;
use openraft_rt::{AsyncRuntime, Instant};

use crate::handle::NodeHandle;
use crate::limits::raft::{CHANGE_DEADLINE, CHANGE_POLL};
use crate::peers::transport::Transport;
use crate::propose::{LeaderAt, ProposeError, Refused};
use crate::raft::members::{Change, ChangeError};
use crate::raft::reads::ReadError;
use crate::raft::types::{Member, NodeId};
pub use newcomer::NewMember;
use reconciler::{MemberView, MemberViews, MembershipChangeGuard};

/// Why a change of the membership failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node does not lead.
    #[error("this node does not lead")]
    NotLeader(Option<LeaderAt>),
    /// No node answers at the new member's address.
    #[error("{0}")]
    Unreachable(String),
    /// Another node answers there, or its id or disk cannot be used.
    #[error("{0}")]
    WrongIdentity(String),
    /// The cluster has no such member.
    #[error("{0}")]
    NotFound(String),
    /// The state of the members does not allow the change.
    #[error("{0}")]
    Refused(String),
    /// The ledger did not take part in the change.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl From<ChangeError> for MembershipError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::NotLeader(leader) => MembershipError::NotLeader(leader),
            ChangeError::Refused(why) => MembershipError::Refused(why),
            ChangeError::Unknown(why) => ProposeError::Unknown(why).into(),
        }
    }
}

/// The progress of a membership change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberChange {
    /// The member that was added, promoted or removed, and whether it votes. `None`: it was removed before.
    pub member: Option<(Member, bool)>,
    /// Whether the call has changed something.
    pub changed: bool,
    /// Whether the change is complete.
    pub done: bool,
    /// Log entries that the new member lacks, if that is known.
    pub lag: Option<u64>,
    /// Rows of the usage record that the new member lacks, if that is known.
    pub rows_missing: Option<u64>,
    /// Whether rows of the usage record still have to be copied. A removal has not begun then, and the call must be repeated.
    pub waits_for_rows: bool,
}

impl<R: AsyncRuntime> NodeHandle<R> {
    /// Adds a member, which gets its vote when it has caught up. First asks it for its disk id.
    pub async fn add_member(
        &self,
        transport: &dyn Transport,
        node_id: NodeId,
        peer_address: &str,
    ) -> Result<(), MembershipError> {
        let new = NewMember { node_id, peer_address, stays_learner: false };
        self.admit_member(transport, new, R::Instant::now() + CHANGE_DEADLINE).await.map(drop)
    }

    /// Gives a member a vote after it has caught up.
    pub async fn promote_member(&self, node_id: NodeId) -> Result<(), MembershipError> {
        let give_up = R::Instant::now() + CHANGE_DEADLINE;
        loop {
            match self.grant_vote(node_id, give_up).await {
                Err(MembershipError::Refused(_)) if R::Instant::now() < give_up => {
                    R::sleep(CHANGE_POLL).await
                }
                other => return other.map(drop),
            }
        }
    }

    /// Adds a member, or reports the progress if it was already added.
    ///
    /// # Errors
    /// Another node answers at its address, or its id or disk was used before. Nothing has changed then.
    pub async fn admit_member(
        &self,
        transport: &dyn Transport,
        new: NewMember<'_>,
        deadline: R::Instant,
    ) -> Result<MemberChange, MembershipError> {
        self.confirm_leadership(deadline).await?;
        if self.member_views().get(new.node_id).is_some() {
            self.check_known(transport, new, deadline).await?;
            return Ok(self.progress(new.node_id, false));
        }
        let member = self.check_new_member(transport, new, deadline).await?;
        self.add(new.node_id, Member { stays_learner: new.stays_learner, ..member }, deadline).await
    }

    /// Gives a learner a vote.
    ///
    /// # Errors
    /// The learner lacks log entries, or does not answer.
    pub async fn grant_vote(
        &self,
        node_id: NodeId,
        deadline: R::Instant,
    ) -> Result<MemberChange, MembershipError> {
        self.confirm_leadership(deadline).await?;
        if self.member_views().get(node_id).is_none() {
            return Err(self.no_member_error(node_id));
        }
        self.check(deadline, |views| check_promotion(views.get(node_id))).await?;
        let promote = |views: &MemberViews| -> Option<Change> {
            let is_learner = views.get(node_id).is_some_and(|view| !view.is_voter);
            is_learner.then_some(Change::AddVoter(node_id))
        };
        let changed = self.change_members(deadline, promote).await?;
        Ok(self.progress(node_id, changed))
    }

    /// Removes a member permanently.
    ///
    /// # Errors
    /// The other voters would not form a quorum without the member. If this node is the member, it hands leadership over and
    /// names the new leader, which removes it.
    pub async fn remove_member(
        &self,
        node_id: NodeId,
        deadline: R::Instant,
    ) -> Result<MemberChange, MembershipError> {
        self.remove(node_id, false, deadline).await
    }

    /// As [`NodeHandle::remove_member`]. `lose_rows`: does not wait until another member has the whole usage record.
    pub(crate) async fn remove(
        &self,
        node_id: NodeId,
        lose_rows: bool,
        deadline: R::Instant,
    ) -> Result<MemberChange, MembershipError> {
        let began = R::Instant::now();
        // Waiting ends after three quarters of the time, so that the caller gets the progress before its deadline.
        let answer_by = began + deadline.saturating_duration_since(began) * 3 / 4;
        self.confirm_leadership(deadline).await?;
        let views = self.member_views();
        let Some(leaving) = views.get(node_id) else {
            return match self.find_removed_member(node_id) {
                Some(_) => Ok(MemberChange { done: true, ..MemberChange::default() }),
                None => Err(self.no_member_error(node_id)),
            };
        };

        // Check that the remaining voters allow the removal.
        if !leaving.is_retired {
            self.check(deadline, |views| views.check_removal(node_id)).await?;
        }

        // The member must not leave before another one has the whole usage record.
        let member = Some((leaving.member.clone(), leaving.is_voter));
        let rows_at_risk = |views: &MemberViews| if lose_rows { None } else { views.rows_at_risk(node_id) };
        // A new leader does not know yet which usage rows the members lack. This only waits for their reports, and the
        // check that decides follows below.
        drop(self.check(answer_by, |views| rows_at_risk(views).map_or(Ok(()), |_| Err(String::new()))).await);
        // Without this lock, two members could leave at the same time, and each could rely on the other to keep the
        // usage rows.
        let change_lock = self.lock_membership(deadline).await?;
        if let Some(missing) = rows_at_risk(&self.member_views()) {
            // `u64::MAX`: the number is not known.
            let rows_missing = (missing < u64::MAX).then_some(missing);
            return Ok(MemberChange {
                member,
                rows_missing,
                waits_for_rows: true,
                ..MemberChange::default()
            });
        }

        // A leader does not remove itself: its successor does.
        if node_id == views.me {
            return Err(self.hand_over_and_redirect(answer_by).await);
        }
        if !leaving.is_retired {
            self.retire(leaving, deadline).await?;
        }
        drop(change_lock);

        // The background task removes retired members.
        let done = self.wait_until_removed(node_id, answer_by).await;
        Ok(MemberChange { member, changed: !leaving.is_retired, done, ..MemberChange::default() })
    }

    /// Returns false if the node is still a member at `give_up`.
    async fn wait_until_removed(&self, node_id: NodeId, give_up: R::Instant) -> bool {
        while self.member_views().get(node_id).is_some() && R::Instant::now() < give_up {
            R::sleep(CHANGE_POLL).await;
        }
        self.member_views().get(node_id).is_none()
    }

    /// Adds a member. When it votes, the leader removes the member `old`. If `old` is alive, the usage record is copied first.
    ///
    /// # Errors
    /// As [`NodeHandle::admit_member`].
    pub async fn replace_member(
        &self,
        transport: &dyn Transport,
        old: NodeId,
        new: NewMember<'_>,
        deadline: R::Instant,
    ) -> Result<MemberChange, MembershipError> {
        self.confirm_leadership(deadline).await?;
        let views = self.member_views();
        let existing = views.get(new.node_id);
        let is_replacement = existing.is_some_and(|view| view.member.replaces == Some(old));
        if is_replacement {
            return Ok(self.progress(new.node_id, false));
        }
        if views.get(old).is_none() {
            return Err(self.no_member_error(old));
        }
        if self.replica().read(|book| book.retired_members().count()) >= RETIRED_MEMBERS_MAX {
            let why = format!("the cluster already remembers {RETIRED_MEMBERS_MAX} removed nodes");
            return Err(MembershipError::Refused(why));
        }
        if existing.is_none() {
            let member = self.check_new_member(transport, new, deadline).await?;
            return self.add(new.node_id, Member { replaces: Some(old), ..member }, deadline).await;
        }
        self.check_known(transport, new, deadline).await?;
        let mark = |views: &MemberViews| -> Option<Change> {
            let existing = views.get(new.node_id)?.member.clone();
            let marked = Member { replaces: Some(old), stays_learner: false, ..existing };
            Some(Change::SetMember(new.node_id, marked))
        };
        let changed = self.change_members(deadline, mark).await?;
        Ok(self.progress(new.node_id, changed))
    }

    /// Waits until a quorum has confirmed that this node leads, and its book has every removed member.
    async fn confirm_leadership(&self, deadline: R::Instant) -> Result<(), MembershipError> {
        self.read_barrier(deadline).await.map_err(|error| match error {
            ReadError::NotLeader(leader) => MembershipError::NotLeader(leader),
            error => ProposeError::from(error).into(),
        })
    }

    fn find_removed_member(&self, node_id: NodeId) -> Option<RetiredMember> {
        self.replica().read(|book| book.retired_members().find(|removed| removed.node_id == node_id).copied())
    }

    fn no_member_error(&self, node_id: NodeId) -> MembershipError {
        MembershipError::NotFound(match self.find_removed_member(node_id) {
            Some(_) => format!("node {node_id} was removed from the cluster"),
            None => format!("the cluster has no node {node_id}"),
        })
    }

    /// The progress of adding a new member.
    fn progress(&self, node_id: NodeId, changed: bool) -> MemberChange {
        let views = self.member_views();
        let view = views.get(node_id);
        let is_complete = |view: &MemberView| {
            let replaced = view.member.replaces.and_then(|old| views.get(old));
            (view.is_voter || view.member.stays_learner) && replaced.is_none()
        };
        MemberChange {
            member: view.map(|view| (view.member.clone(), view.is_voter)),
            changed,
            done: view.is_some_and(is_complete),
            waits_for_rows: view.is_some_and(|view| views.waits_for_rows(view)),
            lag: view.filter(|view| view.answers).and_then(|view| view.lag),
            rows_missing: view.map(|view| view.rows_missing).filter(|missing| *missing < u64::MAX),
        }
    }

    /// Checks the members. A new leader has not heard from all of them yet, so it repeats a check that fails.
    async fn check(
        &self,
        deadline: R::Instant,
        check: impl Fn(&MemberViews) -> Result<(), String>,
    ) -> Result<(), MembershipError> {
        let give_up = deadline.min(R::Instant::now() + self.inner.leadership.silence_max());
        loop {
            match check(&self.member_views()) {
                Err(why) if R::Instant::now() >= give_up => return Err(MembershipError::Refused(why)),
                Err(_) => R::sleep(CHANGE_POLL).await,
                Ok(()) => return Ok(()),
            }
        }
    }

    async fn add(
        &self,
        node_id: NodeId,
        member: Member,
        deadline: R::Instant,
    ) -> Result<MemberChange, MembershipError> {
        let add = |views: &MemberViews| -> Option<Change> {
            let is_new = views.get(node_id).is_none();
            is_new.then(|| Change::AddLearner(node_id, member.clone()))
        };
        let changed = self.change_members(deadline, add).await?;
        Ok(self.progress(node_id, changed))
    }

    /// Remembers a member as removed.
    pub(super) async fn retire(
        &self,
        view: &MemberView,
        deadline: R::Instant,
    ) -> Result<(), MembershipError> {
        let answered = self.propose(&[view.retirement()], deadline).await?;
        match answered.answers.into_iter().next() {
            Some(Answer::Refused(refusal)) => {
                let refused =
                    Refused { refusal, revision: answered.first_revision, at_ms: answered.clock_ms };
                Err(ProposeError::Refused(Box::new(refused)).into())
            }
            _ => Ok(()),
        }
    }

    /// Hands leadership over and waits until another member leads. Returns the error that names it.
    async fn hand_over_and_redirect(&self, give_up: R::Instant) -> MembershipError {
        self.transfer_leader(None).await;
        while !self.another_leads() && R::Instant::now() < give_up {
            R::sleep(CHANGE_POLL).await;
        }
        MembershipError::NotLeader(self.leader().filter(|leader| leader.node_id != self.identity().node_id))
    }

    /// Waits until no other task of this node changes the membership.
    async fn lock_membership(
        &self,
        deadline: R::Instant,
    ) -> Result<MembershipChangeGuard<'_>, MembershipError> {
        loop {
            match self.begin_change() {
                Some(change_lock) => return Ok(change_lock),
                None if R::Instant::now() >= deadline => return Err(ProposeError::Late.into()),
                None => R::sleep(CHANGE_POLL).await,
            }
        }
    }

    /// Makes a change as soon as no other one is under way. False: `change` had nothing to change.
    async fn change_members(
        &self,
        deadline: R::Instant,
        change: impl Fn(&MemberViews) -> Option<Change>,
    ) -> Result<bool, MembershipError> {
        loop {
            if let Some(_change_lock) = self.begin_change() {
                let views = self.member_views();
                // The leader first completes a change that an earlier leader began.
                if !views.is_joint {
                    let Some(change) = change(&views) else { return Ok(false) };
                    if self.inner.leadership.change_membership(views.version, change, deadline).await? {
                        return Ok(true);
                    }
                }
            }
            if R::Instant::now() >= deadline {
                return Err(ProposeError::Late.into());
            }
            R::sleep(CHANGE_POLL).await;
        }
    }
}

fn check_promotion(view: Option<&MemberView>) -> Result<(), String> {
    let Some(view) = view.filter(|view| !view.is_voter && !view.has_caught_up()) else { return Ok(()) };
    let id = view.id;
    Err(match view.lag {
        Some(lag) if view.answers => {
            format!(
                "node {id} lacks {lag} log entries. It can vote when it has caught up, so try again later"
            )
        }
        _ => format!(
            "node {id} does not answer, so it cannot vote. Start it, and try again when it has caught up"
        ),
    })
}

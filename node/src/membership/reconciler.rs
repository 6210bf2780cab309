//! The leader's background task that completes changes of the cluster's membership, one at a time. For example, it
//! gives a new member its vote when that member has caught up, and takes a retired member out of Raft's membership.
//!
//! A change that an operator requests is stored, either in the new member's membership entry or as a removed member in the book.
//! The leader looks for unfinished changes. So a request survives any number of leader changes.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::raft::members::{Change, MembershipVersion};
use holdfast_erased::Erased;
use holdfast_ledger::Command;
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::member::RetireMember;
use openraft_rt::{AsyncRuntime, Instant};

use super::MembershipError;
use crate::handle::{Inner, NodeHandle};
use crate::limits::raft::{
    CAUGHT_UP_ENTRIES, CHANGE_DEADLINE, DEAD_AFTER_ELECTIONS, LEADER_SILENCE_ELECTIONS, RECONCILE_POLL,
};
use crate::raft::types::{Member, NodeId};

/// A member as the leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub(crate) id: NodeId,
    pub(crate) member: Member,
    pub(crate) is_voter: bool,
    /// Whether it has answered lately.
    pub(crate) answers: bool,
    /// Whether it has been silent for longer than a busy member is.
    is_dead: bool,
    /// Whether its disk was put back to an older copy, so that its vote does not count yet.
    pub(super) is_old_copy: bool,
    /// Log entries that it lacks. `None`: it has confirmed none to this leader.
    pub(crate) lag: Option<u64>,
    /// Rows of the usage record that it lacks. `u64::MAX`: that is not known.
    pub(crate) rows_missing: u64,
    /// Whether it is being removed.
    pub(super) is_retired: bool,
    /// Its entry with its new addresses, if it has moved.
    pub(crate) moved: Option<Member>,
}

impl MemberView {
    pub(super) fn has_caught_up(&self) -> bool {
        self.answers && self.lag.is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES)
    }

    /// The command that remembers the member's id and disk as removed.
    pub(super) fn retirement(&self) -> Command {
        Command::RetireMember(RetireMember { node_id: self.id, disk_id: self.member.disk_id.0 })
    }

    /// The change that removes the member.
    pub(crate) fn removal(&self) -> Change {
        if self.is_voter { Change::RemoveVoter(self.id) } else { Change::RemoveLearner(self.id) }
    }
}

/// All members as the leader sees them.
#[derive(Clone, Debug)]
pub(super) struct MemberViews {
    pub(crate) me: NodeId,
    /// The log entry of the membership.
    pub(crate) version: MembershipVersion,
    /// Whether a change of the voters is half done.
    pub(super) is_joint: bool,
    pub(crate) all: Vec<MemberView>,
}

/// What the leader does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// Complete a change of the voters that an earlier leader began.
    Finish,
    /// Write a member's new addresses into the membership.
    Readdress(NodeId, Member),
    /// Give a learner a vote.
    Promote(NodeId),
    /// Record a member as removed, because its replacement is now a voter.
    Retire(NodeId),
    /// Remove a member.
    Remove(NodeId),
    /// Hand leadership over, so that the next leader removes this one.
    HandOver,
}

impl std::fmt::Display for Duty {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Duty::Finish => f.write_str("finish a change of the voters"),
            Duty::Readdress(id, _) => write!(f, "store the new addresses of node {id}"),
            Duty::Promote(id) => write!(f, "give node {id} a vote"),
            Duty::Retire(id) => write!(f, "remember node {id} as removed"),
            Duty::Remove(id) => write!(f, "remove node {id}"),
            Duty::HandOver => f.write_str("hand leadership over"),
        }
    }
}

impl MemberViews {
    pub(crate) fn get(&self, id: NodeId) -> Option<&MemberView> {
        self.all.iter().find(|view| view.id == id)
    }

    /// Whether the other voters would be a quorum without a member.
    ///
    /// # Errors
    /// The other voters would not form a quorum. The text says what to do.
    pub(super) fn check_removal(&self, id: NodeId) -> Result<(), String> {
        if !self.get(id).is_some_and(|view| view.is_voter) {
            return Ok(());
        }
        let other_voters: Vec<&MemberView> =
            self.all.iter().filter(|view| view.is_voter && view.id != id).collect();
        let ids = |predicate: fn(&MemberView) -> bool| -> Vec<String> {
            other_voters.iter().filter(|view| predicate(view)).map(|view| view.id.to_string()).collect()
        };
        let silent = ids(|view| !view.answers);
        let behind = ids(|view| view.answers && view.is_old_copy);
        let able = other_voters.len() - silent.len() - behind.len();
        if other_voters.is_empty() {
            return Err(format!("node {id} is the only node that votes. Add another node first"));
        }
        if able > other_voters.len() / 2 {
            return Ok(());
        }
        let advice = if silent.is_empty() {
            format!("Wait until node {} has caught up", behind.join(" and node "))
        } else {
            format!("Start node {} again, or remove it first", silent.join(" and node "))
        };
        Err(format!(
            "without node {id}, only {able} of {} voting nodes could vote, and the cluster could stand still. {advice}",
            other_voters.len()
        ))
    }

    /// Whether a member has as much of the usage record as any member that answers. Rows that all have lost cannot be copied.
    fn has_record(&self, view: &MemberView) -> bool {
        let mut others = self.all.iter().filter(|other| other.answers);
        view.rows_missing < u64::MAX && others.all(|other| view.rows_missing <= other.rows_missing)
    }

    /// Whether rows could be lost with the member `id`. If so, returns the number of rows that the most complete other
    /// member lacks, or `u64::MAX` if that is unknown. `None` also if the member is dead or retired.
    ///
    /// Heartbeats say how many rows a member lacks, but not which. So the rows are safe only if another member lacks
    /// none.
    pub(super) fn rows_at_risk(&self, id: NodeId) -> Option<u64> {
        self.get(id).filter(|view| !view.is_dead && !view.is_retired)?;
        let staying =
            self.all.iter().filter(|other| other.id != id && !other.is_retired && other.has_caught_up());
        let fewest_missing = staying.map(|other| other.rows_missing).min().unwrap_or(u64::MAX);
        (fewest_missing > 0).then_some(fewest_missing)
    }

    /// Whether a new member still copies the usage record, or the member that it replaces has to stay for that record.
    pub(super) fn waits_for_rows(&self, new: &MemberView) -> bool {
        match new.member.replaces {
            Some(old) => {
                self.rows_at_risk(old).is_some()
                    || (self.get(old).is_some_and(|old| old.answers) && !self.has_record(new))
            }
            None => new.answers && !self.has_record(new),
        }
    }

    /// The most urgent change. The order is: finish a half-done change, store new addresses, remove a retired member,
    /// promote a learner, retire a replaced member, and hand over if this leader itself is retired.
    pub(super) fn next_duty(&self) -> Option<Duty> {
        if self.is_joint {
            return Some(Duty::Finish);
        }
        let is_removable = |id: NodeId| self.check_removal(id).is_ok();
        let is_present = |id: &NodeId| self.get(*id).is_some_and(|view| !view.is_retired);
        let moved = self.all.iter().find_map(|view| Some(Duty::Readdress(view.id, view.moved.clone()?)));
        let to_remove =
            self.all.iter().find(|view| view.is_retired && view.id != self.me && is_removable(view.id));
        let to_promote = self.all.iter().find(|view| {
            !view.is_voter && !view.is_retired && !view.member.stays_learner && view.has_caught_up()
        });
        let mut ready_voters =
            self.all.iter().filter(|view| view.is_voter && !view.is_retired && !self.waits_for_rows(view));
        let replaced = ready_voters
            .find_map(|view| view.member.replaces.filter(is_present).filter(|id| is_removable(*id)));
        let must_hand_over = self.get(self.me).is_some_and(|view| view.is_retired) && is_removable(self.me);
        moved
            .or_else(|| to_remove.map(|view| Duty::Remove(view.id)))
            .or_else(|| to_promote.map(|view| Duty::Promote(view.id)))
            .or_else(|| replaced.map(Duty::Retire))
            .or_else(|| must_hand_over.then_some(Duty::HandOver))
    }
}

/// Held while this node changes the membership.
pub(super) struct MembershipChangeGuard<'a>(&'a AtomicBool);

impl Drop for MembershipChangeGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

impl<R: AsyncRuntime> NodeHandle<R> {
    /// `None` while another task of this node changes the membership.
    pub(super) fn begin_change(&self) -> Option<MembershipChangeGuard<'_>> {
        let changing = &self.inner.is_changing_members;
        (!changing.swap(true, Ordering::AcqRel)).then(|| MembershipChangeGuard(changing))
    }

    pub(super) fn member_views(&self) -> MemberViews {
        let shared = &self.inner.shared;
        let view = self.inner.leadership.membership_view();
        let retired: BTreeSet<u128> =
            shared.replica.read(|book| book.retired_members().map(|removed| removed.disk_id).collect());
        let samples = shared.clock.samples();
        // One longest election timeout. Answers to heartbeats carry the member's clock, so the age of its clock sample
        // shows how long it has been silent.
        let silence = shared.timeouts.leader_silence / LEADER_SILENCE_ELECTIONS;
        let view_of = |(id, member): (&NodeId, &Member)| {
            let is_me = *id == shared.me();
            MemberView {
                id: *id,
                member: member.clone(),
                is_voter: view.voters.contains(id),
                answers: is_me || samples.get(id).is_some_and(|sample| sample.age <= silence),
                is_dead: !is_me
                    && samples.get(id).is_none_or(|sample| sample.age > silence * DEAD_AFTER_ELECTIONS),
                is_old_copy: !is_me && shared.rollback.member_missing_until(*id).is_some(),
                lag: if is_me { Some(0) } else { view.lags.get(id).copied() },
                rows_missing: shared.rows_missing(*id),
                is_retired: retired.contains(&member.disk_id.0),
                moved: shared.moved.entry(*id, member),
            }
        };
        MemberViews {
            me: shared.me(),
            version: view.version,
            is_joint: view.is_joint,
            all: view.members.iter().map(view_of).collect(),
        }
    }

    /// Performs one pending duty if this node leads.
    pub(super) async fn reconcile(&self) {
        if !self.seems_to_lead() {
            return;
        }
        let Some(_change_lock) = self.begin_change() else { return };
        let views = self.member_views();
        let Some(duty) = views.next_duty() else { return };
        match self.perform_duty(&views, &duty).await {
            Ok(true) => {
                tracing::info!(node = views.me, %duty, "changed the nodes");
                // No call of an admin moves a member: it reports its addresses itself, and its disk proves who it is.
                if let Duty::Readdress(id, member) = &duty
                    && let Ok(actor) = ActorName::new(format!("node-{id}"))
                {
                    let Member { peer_address, client_address, .. } = member;
                    let what = format!("node {id} is now at {peer_address}, for clients at {client_address}");
                    self.record_act("MEMBER_MOVED", actor, what).await;
                }
            }
            Ok(false) => {}
            Err(error) => tracing::debug!(node = views.me, %duty, "the nodes did not change: {error}"),
        }
    }

    /// Returns false if the membership has changed meanwhile.
    async fn perform_duty(&self, views: &MemberViews, duty: &Duty) -> Result<bool, MembershipError> {
        let deadline = R::Instant::now() + CHANGE_DEADLINE;
        let change: Change = match duty {
            Duty::Finish => Change::Finish,
            Duty::Readdress(id, member) => Change::SetMember(*id, member.clone()),
            Duty::Promote(id) => Change::AddVoter(*id),
            Duty::Remove(id) => match views.get(*id) {
                Some(view) => view.removal(),
                None => return Ok(false),
            },
            Duty::Retire(id) => {
                let Some(view) = views.get(*id) else { return Ok(false) };
                return self.retire(view, deadline).await.map(|()| true);
            }
            Duty::HandOver => return Ok(self.transfer_leader(None).await.is_some()),
        };
        Ok(self.inner.leadership.change_membership(views.version, change, deadline).await?)
    }
}

/// Completes pending membership changes while the node runs.
pub(crate) async fn reconcile_members<R: AsyncRuntime>(node: Weak<Erased<Inner<R>>>) {
    loop {
        R::sleep(RECONCILE_POLL).await;
        let Some(inner) = node.upgrade() else { return };
        NodeHandle { inner }.reconcile().await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn voter(id: NodeId) -> MemberView {
        MemberView {
            id,
            member: Member::default(),
            is_voter: true,
            answers: true,
            is_dead: false,
            is_old_copy: false,
            lag: Some(0),
            rows_missing: 0,
            is_retired: false,
            moved: None,
        }
    }

    fn learner(id: NodeId) -> MemberView {
        MemberView { is_voter: false, ..voter(id) }
    }

    fn dead(view: MemberView) -> MemberView {
        MemberView { answers: false, is_dead: true, ..view }
    }

    fn retired(view: MemberView) -> MemberView {
        MemberView { is_retired: true, ..view }
    }

    /// Node 1 leads.
    fn views<const N: usize>(all: [MemberView; N]) -> MemberViews {
        MemberViews { me: 1, version: MembershipVersion::default(), is_joint: false, all: all.into() }
    }

    #[test]
    fn a_learner_gets_its_vote_when_it_has_caught_up() {
        let next = |view| views([voter(1), view]).next_duty();
        assert_eq!(next(learner(4)), Some(Duty::Promote(4)));
        assert_eq!(next(MemberView { lag: None, ..learner(4) }), None);
        assert_eq!(next(MemberView { lag: Some(CAUGHT_UP_ENTRIES + 1), ..learner(4) }), None);
        assert_eq!(next(dead(learner(4))), None);
        let member = Member { stays_learner: true, ..Member::default() };
        assert_eq!(next(MemberView { member, ..learner(4) }), None);
        assert_eq!(next(retired(learner(4))), Some(Duty::Remove(4)));
    }

    #[test]
    fn a_member_is_replaced_step_by_step() {
        let member = Member { replaces: Some(3), ..Member::default() };
        let new = |view| MemberView { member: member.clone(), ..view };
        let next = |new, old| views([voter(1), voter(2), old, new]).next_duty();
        assert_eq!(next(new(learner(4)), dead(voter(3))), Some(Duty::Promote(4)));
        assert_eq!(next(MemberView { rows_missing: 1, ..new(voter(4)) }, voter(3)), None);
        assert_eq!(
            next(MemberView { rows_missing: 1, ..new(voter(4)) }, dead(voter(3))),
            Some(Duty::Retire(3))
        );
        assert_eq!(next(new(voter(4)), dead(voter(3))), Some(Duty::Retire(3)));
        assert_eq!(next(new(voter(4)), dead(retired(voter(3)))), Some(Duty::Remove(3)));
        assert_eq!(views([voter(1), voter(2), new(voter(4))]).next_duty(), None);
    }

    #[test]
    fn a_leader_that_leaves_removes_the_others_first_and_hands_over() {
        let both = views([retired(voter(1)), retired(voter(2)), voter(3)]);
        assert_eq!(both.next_duty(), Some(Duty::Remove(2)));
        assert_eq!(views([retired(voter(1)), voter(3)]).next_duty(), Some(Duty::HandOver));
        assert_eq!(views([retired(voter(1))]).next_duty(), None);
    }

    #[test]
    fn only_a_staying_member_that_lacks_nothing_lets_another_go() {
        let lacking = |id, rows_missing| MemberView { rows_missing, ..voter(id) };
        let risk = |other| views([lacking(1, 5), lacking(2, 9), other]).rows_at_risk(2);
        assert_eq!((risk(voter(3)), risk(lacking(3, 1))), (None, Some(1)));
        for unproven in [dead(voter(3)), retired(voter(3)), MemberView { lag: None, ..learner(3) }] {
            assert_eq!(risk(unproven), Some(5));
        }
        assert_eq!(views([lacking(1, 5), dead(voter(2))]).rows_at_risk(2), None);
        assert_eq!(
            views([lacking(1, 5), MemberView { answers: false, ..voter(2) }]).rows_at_risk(2),
            Some(5)
        );
    }

    #[test]
    fn a_half_done_change_comes_first() {
        let joint = MemberViews { is_joint: true, ..views([voter(1), learner(4)]) };
        assert_eq!(joint.next_duty(), Some(Duty::Finish));
    }

    #[test]
    fn a_removal_that_would_lose_the_quorum_is_refused_with_what_to_do() {
        let three = views([voter(1), voter(2), dead(voter(3))]);
        let why = three.check_removal(2).unwrap_err();
        assert!(
            why.contains("only 1 of 2") && why.contains("Start node 3 again, or remove it first"),
            "{why}"
        );
        assert_eq!(three.check_removal(3), Ok(()));
        let old_copy = MemberView { is_old_copy: true, ..voter(3) };
        let why = views([voter(1), voter(2), old_copy]).check_removal(2).unwrap_err();
        assert!(why.contains("only 1 of 2") && why.contains("Wait until node 3 has caught up"), "{why}");
        assert!(views([voter(1)]).check_removal(1).unwrap_err().contains("the only node that votes"));
        // The retired member stays until the others are a quorum without it.
        assert_eq!(views([voter(1), retired(voter(2)), dead(voter(3))]).next_duty(), None);
        assert_eq!(views([voter(1), learner(2)]).check_removal(2), Ok(()));
    }
}

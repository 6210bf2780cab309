//! Remembers what the members have acknowledged, and takes the vote from a member whose disk was put back to an older copy.
//!
//! # Why no acknowledged entry is lost
//!
//! Raft elects by logs: every quorum has a voter that acknowledged a committed entry, and this voter refuses candidates
//! without it. On an older copy of its disk, the voter no longer knows the entry and would not refuse.
//!
//! *Assumed*: a disk keeps all that was synced, or all of it is put back to an older copy. Members acknowledge only what is
//! synced, so a crash never makes a member lack what it acknowledged.
//!
//! 1. The leader notes an acknowledgement before Raft counts it. Each heartbeat tells all members the last entry that each of
//!    them, the leader included, has acknowledged. They keep it, also on disk.
//! 2. A member that starts has no vote until so many voters have told it what they know that they and it are a quorum. If any
//!    of them, then or later, names an entry beyond all that was ever on this disk, the disk is an older copy.
//! 3. Such a member neither votes nor becomes a candidate, and refuses leaders of older terms than that entry's. It gets its
//!    vote back when it has, from its leader, an entry at or after the named one and of the leader's own term. The leader was
//!    elected without this member's new vote, so its log has all committed entries, and now this member has them too.
//!
//! *Promised*: the older copy does no more harm than a member that is down. This holds as soon as one reporting voter knows of an
//! acknowledgement that the copy lacks.
//!
//! *Not promised*: protection of anything that those voters do not know. They do not know acknowledgements after their last
//! heartbeat, or from the second before their own crash. They do not know a vote that no entry has followed. There is also no
//! protection if so many disks are older copies that no member remembers the newer entries. The same is true if the copy is from
//! a time when this member was the only voter. The member then leads alone until the others reach it. `disk_copies.rs` handles a copy
//! that runs at the same time as the member itself.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::v1;
use parking_lot::{Mutex, MutexGuard};

use crate::peers::member::NodeId;
use crate::storage::acknowledgements::Acknowledged;
use crate::storage::log::LogPosition;

/// What this member knows of all members' acknowledgements, and whether it may vote.
#[derive(Default)]
pub(crate) struct RollbackGuard(Mutex<RollbackState>);

#[derive(Default)]
struct RollbackState {
    me: NodeId,
    /// The voters that this member waited for, or still waits for: one set, or two during a change.
    voters: Vec<BTreeSet<NodeId>>,
    /// The nodes that have reported their known acknowledgements since the start.
    told: BTreeSet<NodeId>,
    /// The last entry that each member, this one included, is known to have acknowledged.
    acknowledged: Acknowledged,
    /// The last entry, by term and index, that was ever on this disk.
    had: Option<LogPosition>,
    /// The last entry that a leader has sent since the start and that is on this disk.
    received: Option<LogPosition>,
    /// Set while this disk is an older copy: the last index that it is known to lack.
    lacks_until: Option<u64>,
    /// Other members that report that their own disk is an older copy. Only the leader gets these reports.
    others_lack: BTreeMap<NodeId, u64>,
    /// The newest term whose leader this member has followed since the start.
    leader_term: u64,
    /// Whether `acknowledged` has changed since it was last taken for the disk.
    is_unsaved: bool,
    /// Whether `leader_term` has changed since the state was last taken for the disk.
    has_new_leader: bool,
}

impl RollbackGuard {
    fn lock(&self) -> MutexGuard<'_, RollbackState> {
        self.0.lock()
    }

    /// Sets what this member knows when it starts. `had` is the last entry that was ever on its disk, and `acknowledged` is
    /// what it had stored about all members.
    pub(crate) fn begin(
        &self,
        me: NodeId,
        voters: &[BTreeSet<NodeId>],
        had: Option<LogPosition>,
        acknowledged: Acknowledged,
    ) {
        let mut state = self.lock();
        *state = RollbackState { me, voters: voters.to_vec(), had, acknowledged, ..RollbackState::default() };
        state.check_own_disk();
    }

    /// Sets the present voters, unless this member may vote already. The voters that it knew at its start may have left
    /// permanently.
    pub(crate) fn set_voters(&self, voters: &[BTreeSet<NodeId>]) {
        let mut state = self.lock();
        if !state.was_told_by_a_quorum() {
            state.voters = voters.to_vec();
        }
    }

    /// Notes what `from` knows of the members.
    pub(crate) fn hear(&self, from: NodeId, says: &[v1::Acknowledged]) {
        let mut state = self.lock();
        state.told.insert(from);
        for said in says {
            let at = LogPosition { term: said.term, leader_node: 0, index: said.index };
            state.note(said.node_id, at);
        }
        state.check_own_disk();
    }

    /// Notes that `member` has acknowledged everything up to `at` to this leader.
    pub(crate) fn acknowledged(&self, member: NodeId, at: LogPosition) {
        self.lock().note(member, at);
    }

    /// Notes that this member has everything up to `at` from a leader on its disk.
    pub(crate) fn received(&self, at: LogPosition) {
        let mut state = self.lock();
        state.received = state.received.max(Some(at));
        state.had = state.had.max(Some(at));
    }

    /// Notes that Raft has accepted a heartbeat of the leader of `term`, after [`RollbackGuard::hear`] of the same heartbeat.
    pub(crate) fn followed(&self, term: u64) {
        let mut state = self.lock();
        if term > state.leader_term {
            state.leader_term = term;
            state.has_new_leader = true;
        }
        if state.lacks_until.is_none() {
            return;
        }
        // What others know of this member may be a heartbeat old. Once this member has an entry of the leader's own term, it also
        // has the remaining entries. Index 0 is before all entries of that term.
        let me = state.me;
        state.note(me, LogPosition { term, leader_node: 0, index: 0 });
        if state.received >= state.acknowledged.get(&me).copied() {
            state.lacks_until = None;
            tracing::info!(node = me, "this node has all entries that it lacked, and votes again");
        }
    }

    /// What this member tells the others. `synced` is the last entry that it has synced as the leader.
    pub(crate) fn tell(&self, synced: Option<LogPosition>) -> Vec<v1::Acknowledged> {
        let mut state = self.lock();
        state.had = state.had.max(synced);
        let known = state.acknowledged.get(&state.me).copied();
        if synced.is_some() && state.had >= known {
            // The leader's log is the valid one, and no member will send entries to the leader.
            state.lacks_until = None;
        }
        let own = state.had.max(known);
        let mut told = state.acknowledged.clone();
        told.extend(own.map(|at| (state.me, at)));
        let encode = |(node_id, at): (NodeId, LogPosition)| v1::Acknowledged {
            node_id,
            term: at.term,
            index: at.index,
        };
        told.into_iter().map(encode).collect()
    }

    /// Whether `member` has reported its known acknowledgements since the start. True for this member.
    pub(crate) fn has_told(&self, member: NodeId) -> bool {
        let state = self.lock();
        member == state.me || state.told.contains(&member)
    }

    /// Whether this member may vote and become a candidate.
    pub(crate) fn may_vote(&self) -> bool {
        let state = self.lock();
        state.lacks_until.is_none() && state.was_told_by_a_quorum()
    }

    /// Whether this member may follow a leader of `term`. False if this member has acknowledged an entry of a later term.
    pub(crate) fn may_follow(&self, term: u64) -> bool {
        let state = self.lock();
        let own = state.acknowledged.get(&state.me);
        state.lacks_until.is_none() || own.is_none_or(|own| own.term <= term)
    }

    /// This member acknowledged entries up to this index and lacks some of them, because its disk was put back to an older
    /// copy. It has no vote until it has them.
    pub(crate) fn lacks(&self) -> Option<u64> {
        self.lock().lacks_until
    }

    /// What [`RollbackGuard::lacks`] means and what to do, for the operator.
    pub(crate) fn problem(&self) -> Option<String> {
        self.lock().problem()
    }

    /// Notes what another member reports to this leader about its own [`RollbackGuard::lacks`].
    pub(crate) fn reported(&self, member: NodeId, lacks_until: Option<u64>) {
        let mut state = self.lock();
        let before = match lacks_until {
            Some(until) => state.others_lack.insert(member, until),
            None => state.others_lack.remove(&member),
        };
        match (before, lacks_until) {
            (None, Some(until)) => tracing::warn!(
                member,
                "the disk of node {member} was put back to an older copy; this leader sends it the log entries up to \
                 {until} that it lacks"
            ),
            (Some(_), None) => tracing::info!(member, "node {member} has caught up and votes again"),
            _ => {}
        }
    }

    /// The same as [`RollbackGuard::lacks`] for another member, by its last report to this leader.
    pub(crate) fn member_lacks(&self, member: NodeId) -> Option<u64> {
        self.lock().others_lack.get(&member).copied()
    }

    /// Whether another member has reported that it lacks entries.
    pub(crate) fn knows_old_copies(&self) -> bool {
        !self.lock().others_lack.is_empty()
    }

    /// What to write to the disk, if there is something new and a write `is_due`. A new leader makes a write due.
    pub(crate) fn take_unsaved(&self, is_due: bool) -> Option<Acknowledged> {
        let mut state = self.lock();
        if !state.is_unsaved || !(is_due || state.has_new_leader) {
            return None;
        }
        state.is_unsaved = false;
        state.has_new_leader = false;
        Some(state.acknowledged.clone())
    }

    /// Forgets nodes that are no longer members.
    pub(crate) fn forget_unless(&self, is_member: impl Fn(NodeId) -> bool) {
        let mut state = self.lock();
        let me = state.me;
        state.acknowledged.retain(|node, _| *node == me || is_member(*node));
        state.others_lack.retain(|node, _| is_member(*node));
    }
}

impl RollbackState {
    fn note(&mut self, member: NodeId, at: LogPosition) {
        if self.acknowledged.get(&member).is_none_or(|known| *known < at) {
            self.acknowledged.insert(member, at);
            self.is_unsaved = true;
        }
    }

    fn was_told_by_a_quorum(&self) -> bool {
        self.voters.iter().all(|set| {
            let known = set.iter().filter(|id| **id == self.me || self.told.contains(*id)).count();
            set.is_empty() || known > set.len() / 2
        })
    }

    /// Compares what this member is known to have acknowledged with what was ever on its disk.
    fn check_own_disk(&mut self) {
        let Some(own) = self.acknowledged.get(&self.me).copied() else { return };
        if Some(own) <= self.had {
            return;
        }
        // The entry may have a later term and a lower index than this disk's last one.
        let beyond = self.had.map_or(0, |had| had.index + 1).max(own.index);
        let is_new = self.lacks_until.is_none();
        self.lacks_until = self.lacks_until.max(Some(beyond));
        if is_new && let Some(problem) = self.problem() {
            tracing::warn!(node = self.me, "{problem}");
        }
    }

    fn problem(&self) -> Option<String> {
        let until = self.lacks_until?;
        let has_them = |(node, at): (&NodeId, &LogPosition)| {
            (*node != self.me && at.index >= until && !self.others_lack.contains_key(node))
                .then(|| format!("node {node}"))
        };
        let holders: Vec<String> = self.acknowledged.iter().filter_map(has_them).collect();
        let holders = match holders.is_empty() {
            true => "the members that are down".to_owned(),
            false => format!("the members that have them ({})", holders.join(", ")),
        };
        Some(format!(
            "this node's disk was put back to an older copy: it lacks log entries up to {until} that this node had \
             acknowledged. The node has no vote until a leader has sent them. If no member can lead, start {holders} with \
             their newest disks. If that is impossible, restore a backup into a new cluster (docs/operate/runbook.md)"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition { term, leader_node: 0, index }
    }

    fn says(node_id: NodeId, at: LogPosition) -> [v1::Acknowledged; 1] {
        [v1::Acknowledged { node_id, term: at.term, index: at.index }]
    }

    /// Node 1 of `voters`, whose disk has entries up to `had`.
    fn started(voters: &[NodeId], had: LogPosition) -> RollbackGuard {
        let guard = RollbackGuard::default();
        guard.begin(1, &[voters.iter().copied().collect()], Some(had), Acknowledged::new());
        guard
    }

    #[test]
    fn a_member_votes_when_a_quorum_is_heard() {
        assert!(started(&[1], at(1, 5)).may_vote());
        assert!(started(&[], at(1, 5)).may_vote(), "it has no membership yet");
        let of_three = started(&[1, 2, 3], at(1, 5));
        assert!(!of_three.may_vote());
        // A member of an earlier release says nothing.
        of_three.hear(2, &[]);
        assert!(of_three.may_vote());
        let of_five = started(&[1, 2, 3, 4, 5], at(1, 5));
        of_five.hear(2, &[]);
        of_five.hear(9, &[]);
        assert!(!of_five.may_vote(), "node 9 is not a voter");
        of_five.hear(3, &[]);
        assert!(of_five.may_vote());
    }

    #[test]
    fn voters_that_are_gone_are_not_waited_for() {
        let guard = started(&[1, 2, 3], at(1, 5));
        guard.hear(4, &[]);
        assert!(!guard.may_vote());
        guard.set_voters(&[[1, 4, 5].into()]);
        assert!(guard.may_vote());
        guard.set_voters(&[[1, 6, 7].into()]);
        assert!(guard.may_vote(), "it keeps its vote");
    }

    #[test]
    fn a_leader_lacks_nothing() {
        let guard = started(&[1, 2, 3], at(3, 50));
        guard.hear(2, &says(1, at(3, 80)));
        guard.tell(None);
        guard.tell(Some(at(3, 50)));
        assert_eq!(guard.lacks(), Some(80));
        guard.tell(Some(at(4, 51)));
        assert_eq!(guard.lacks(), None);
    }

    #[test]
    fn an_older_copy_has_no_vote_until_it_has_an_entry_of_its_leaders_term() {
        let guard = started(&[1, 2, 3], at(3, 50));
        guard.hear(2, &says(1, at(3, 50)));
        assert_eq!(guard.lacks(), None);
        guard.hear(3, &says(1, at(3, 80)));
        assert_eq!((guard.lacks(), guard.may_vote()), (Some(80), false));
        assert!(guard.may_follow(3) && !guard.may_follow(2));

        // The leader of term 4 sends what the others know of. That may not be all.
        guard.received(at(3, 80));
        guard.followed(4);
        assert_eq!(guard.lacks(), Some(80));
        guard.received(at(4, 91));
        guard.followed(4);
        assert_eq!((guard.lacks(), guard.may_vote()), (None, true));
    }

    #[test]
    fn a_leader_that_still_leads_gives_the_vote_back_at_the_entry_that_it_knows() {
        let guard = started(&[1, 2, 3], at(3, 50));
        guard.hear(2, &says(1, at(3, 80)));
        guard.received(at(3, 79));
        guard.followed(3);
        assert_eq!(guard.lacks(), Some(80));
        // Acknowledgements since the start do not raise the index that this member has to reach.
        guard.received(at(3, 85));
        guard.hear(2, &says(1, at(3, 84)));
        guard.followed(3);
        assert_eq!(guard.lacks(), None);
    }

    #[test]
    fn the_problem_names_who_has_the_entries() {
        let guard = started(&[1, 2, 3], at(1, 5));
        assert_eq!(guard.problem(), None);
        guard.hear(3, &[says(1, at(1, 9)), says(2, at(1, 9)), says(3, at(1, 7))].concat());
        let problem = guard.problem().unwrap_or_default();
        assert!(
            problem.contains("entries up to 9")
                && problem.contains("start the members that have them (node 2)"),
            "{problem}"
        );
    }

    #[test]
    fn what_it_tells_includes_its_own_disk_and_never_goes_back() {
        let guard = started(&[1, 2, 3], at(2, 5));
        guard.acknowledged(2, at(2, 4));
        guard.acknowledged(2, at(2, 3));
        let told = guard.tell(Some(at(2, 6)));
        assert_eq!(told, [says(1, at(2, 6)), says(2, at(2, 4))].concat());
        // The other members report the same data back.
        guard.hear(2, &told);
        assert_eq!(guard.lacks(), None);
    }

    #[test]
    fn it_is_saved_when_due_or_under_a_new_leader() {
        let guard = started(&[1, 2, 3], at(2, 5));
        assert_eq!(guard.take_unsaved(true), None);
        guard.hear(2, &says(3, at(2, 5)));
        assert_eq!(guard.take_unsaved(false), None);
        assert_eq!(guard.take_unsaved(true), Some(Acknowledged::from([(3, at(2, 5))])));
        guard.followed(3);
        assert_eq!(guard.take_unsaved(false), None, "nothing has changed");
        guard.hear(2, &says(3, at(3, 6)));
        assert!(guard.take_unsaved(false).is_some());
        guard.forget_unless(|node| node != 3);
        guard.hear(2, &says(2, at(3, 6)));
        assert_eq!(guard.take_unsaved(true), Some(Acknowledged::from([(2, at(3, 6))])));
    }
}

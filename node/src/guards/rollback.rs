//! Detects that a member's disk was rolled back to an older copy, for example by restoring a snapshot of a virtual
//! machine, and keeps that member from voting until it has caught up.
//!
//! Members exchange *reports*. A report lists the last log entry that each member is known to have acknowledged. A
//! member that finds more in a report about itself than its disk ever stored has been rolled back.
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
    /// The voters whose reports this member needs before it may vote: one set, or two during a membership change.
    voters: Vec<BTreeSet<NodeId>>,
    /// The nodes that have reported their known acknowledgements since the start.
    reporters: BTreeSet<NodeId>,
    /// The last entry that each member, this one included, is known to have acknowledged.
    acknowledged: Acknowledged,
    /// The last entry, by term and index, that was ever on this disk.
    highest_stored: Option<LogPosition>,
    /// The last entry that a leader has sent since the start and that is on this disk.
    highest_received: Option<LogPosition>,
    /// Set while this disk is an older copy: the last index that it is known to lack.
    missing_until: Option<u64>,
    /// Other members that report that their own disk is an older copy. Only the leader gets these reports.
    peers_missing_until: BTreeMap<NodeId, u64>,
    /// The newest term whose leader this member has followed since the start.
    leader_term: u64,
    /// Whether `acknowledged` has changed since `take_unsaved` last returned it.
    is_unsaved: bool,
    /// Whether `leader_term` has changed since `take_unsaved` last returned something.
    has_new_leader: bool,
}

impl RollbackGuard {
    fn lock(&self) -> MutexGuard<'_, RollbackState> {
        self.0.lock()
    }

    /// Sets what this member knows when it starts. `highest_stored` is the last entry that was ever on its disk, and `acknowledged` is
    /// what it had stored about all members.
    pub(crate) fn initialize(
        &self,
        me: NodeId,
        voters: &[BTreeSet<NodeId>],
        highest_stored: Option<LogPosition>,
        acknowledged: Acknowledged,
    ) {
        let mut state = self.lock();
        *state = RollbackState {
            me,
            voters: voters.to_vec(),
            highest_stored,
            acknowledged,
            ..RollbackState::default()
        };
        state.check_own_disk();
    }

    /// Sets the present voters, unless this member may vote already. The voters that it knew at its start may have left
    /// permanently.
    pub(crate) fn set_voters(&self, voters: &[BTreeSet<NodeId>]) {
        let mut state = self.lock();
        if !state.has_reports_from_quorum() {
            state.voters = voters.to_vec();
        }
    }

    /// Merges the report of the node `from`, and checks whether it shows that this disk was rolled back.
    pub(crate) fn record_report(&self, from: NodeId, report: &[v1::Acknowledged]) {
        let mut state = self.lock();
        state.reporters.insert(from);
        for entry in report {
            let at = LogPosition { term: entry.term, leader_node: 0, index: entry.index };
            state.raise_acknowledged(entry.node_id, at);
        }
        state.check_own_disk();
    }

    /// Records that `member` has acknowledged everything up to `at` to this leader.
    pub(crate) fn record_acknowledgement(&self, member: NodeId, at: LogPosition) {
        self.lock().raise_acknowledged(member, at);
    }

    /// Records that this member has everything up to `at` from a leader on its disk.
    pub(crate) fn record_received(&self, at: LogPosition) {
        let mut state = self.lock();
        state.highest_received = state.highest_received.max(Some(at));
        state.highest_stored = state.highest_stored.max(Some(at));
    }

    /// Records that Raft has accepted a heartbeat of the leader of `term`, after [`RollbackGuard::record_report`] of the same heartbeat.
    pub(crate) fn record_heartbeat(&self, term: u64) {
        let mut state = self.lock();
        if term > state.leader_term {
            state.leader_term = term;
            state.has_new_leader = true;
        }
        if state.missing_until.is_none() {
            return;
        }
        // What others know of this member may be a heartbeat old. Once this member has an entry of the leader's own term, it also
        // has the remaining entries. Index 0 is before all entries of that term.
        let me = state.me;
        state.raise_acknowledged(me, LogPosition { term, leader_node: 0, index: 0 });
        if state.highest_received >= state.acknowledged.get(&me).copied() {
            state.missing_until = None;
            tracing::info!(node = me, "this node has all entries that it lacked, and votes again");
        }
    }

    /// Builds the report for the other members. `synced` is the last entry that this member has synced as the leader.
    pub(crate) fn build_report(&self, synced: Option<LogPosition>) -> Vec<v1::Acknowledged> {
        let mut state = self.lock();
        state.highest_stored = state.highest_stored.max(synced);
        let known = state.acknowledged.get(&state.me).copied();
        if synced.is_some() && state.highest_stored >= known {
            // The leader's log is the valid one, and no member will send entries to the leader.
            state.missing_until = None;
        }
        let own_position = state.highest_stored.max(known);
        let mut report = state.acknowledged.clone();
        report.extend(own_position.map(|at| (state.me, at)));
        let encode = |(node_id, at): (NodeId, LogPosition)| v1::Acknowledged {
            node_id,
            term: at.term,
            index: at.index,
        };
        report.into_iter().map(encode).collect()
    }

    /// Whether `member` has reported its known acknowledgements since the start. True for this member.
    pub(crate) fn has_reported(&self, member: NodeId) -> bool {
        let state = self.lock();
        member == state.me || state.reporters.contains(&member)
    }

    /// Whether this member may vote and become a candidate.
    pub(crate) fn may_vote(&self) -> bool {
        let state = self.lock();
        state.missing_until.is_none() && state.has_reports_from_quorum()
    }

    /// Whether this member may follow a leader of `term`. False if this member has acknowledged an entry of a later term.
    pub(crate) fn may_follow(&self, term: u64) -> bool {
        let state = self.lock();
        let own_position = state.acknowledged.get(&state.me);
        state.missing_until.is_none() || own_position.is_none_or(|own_position| own_position.term <= term)
    }

    /// If this disk was rolled back: the log index that this member must reach before it may vote again.
    pub(crate) fn missing_until(&self) -> Option<u64> {
        self.lock().missing_until
    }

    /// What [`RollbackGuard::missing_until`] means and what to do, for the operator.
    pub(crate) fn problem(&self) -> Option<String> {
        self.lock().problem()
    }

    /// Records what another member reports to this leader about its own [`RollbackGuard::missing_until`].
    pub(crate) fn record_member_missing(&self, member: NodeId, missing_until: Option<u64>) {
        let mut state = self.lock();
        let before = match missing_until {
            Some(until) => state.peers_missing_until.insert(member, until),
            None => state.peers_missing_until.remove(&member),
        };
        match (before, missing_until) {
            (None, Some(until)) => tracing::warn!(
                member,
                "the disk of node {member} was put back to an older copy; this leader sends it the log entries up to \
                 {until} that it lacks"
            ),
            (Some(_), None) => tracing::info!(member, "node {member} has caught up and votes again"),
            _ => {}
        }
    }

    /// The same as [`RollbackGuard::missing_until`] for another member, by its last report to this leader.
    pub(crate) fn member_missing_until(&self, member: NodeId) -> Option<u64> {
        self.lock().peers_missing_until.get(&member).copied()
    }

    /// Whether another member has reported that it lacks entries.
    pub(crate) fn has_rolled_back_peers(&self) -> bool {
        !self.lock().peers_missing_until.is_empty()
    }

    /// Returns the acknowledgements to save, if they have changed and either a write `is_due` or the leader is new.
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
    pub(crate) fn retain_members(&self, is_member: impl Fn(NodeId) -> bool) {
        let mut state = self.lock();
        let me = state.me;
        state.acknowledged.retain(|node, _| *node == me || is_member(*node));
        state.peers_missing_until.retain(|node, _| is_member(*node));
    }
}

impl RollbackState {
    fn raise_acknowledged(&mut self, member: NodeId, at: LogPosition) {
        if self.acknowledged.get(&member).is_none_or(|known| *known < at) {
            self.acknowledged.insert(member, at);
            self.is_unsaved = true;
        }
    }

    fn has_reports_from_quorum(&self) -> bool {
        self.voters.iter().all(|set| {
            let known = set.iter().filter(|id| **id == self.me || self.reporters.contains(*id)).count();
            set.is_empty() || known > set.len() / 2
        })
    }

    /// Compares what this member is known to have acknowledged with what was ever on its disk.
    fn check_own_disk(&mut self) {
        let Some(own_position) = self.acknowledged.get(&self.me).copied() else { return };
        if Some(own_position) <= self.highest_stored {
            return;
        }
        // The entry may have a later term and a lower index than this disk's last one.
        let missing_until =
            self.highest_stored.map_or(0, |highest_stored| highest_stored.index + 1).max(own_position.index);
        let is_new = self.missing_until.is_none();
        self.missing_until = self.missing_until.max(Some(missing_until));
        if is_new && let Some(problem) = self.problem() {
            tracing::warn!(node = self.me, "{problem}");
        }
    }

    fn problem(&self) -> Option<String> {
        let until = self.missing_until?;
        let name_if_holder = |(node, at): (&NodeId, &LogPosition)| {
            (*node != self.me && at.index >= until && !self.peers_missing_until.contains_key(node))
                .then(|| format!("node {node}"))
        };
        let holders: Vec<String> = self.acknowledged.iter().filter_map(name_if_holder).collect();
        let holders = if holders.is_empty() {
            "the nodes that are down".to_owned()
        } else {
            format!("the nodes that have them ({})", holders.join(", "))
        };
        Some(format!(
            "this node's disk was put back to an older copy: it lacks log entries up to {until} that this node had \
             acknowledged. The node has no vote until a leader has sent them. If no node can lead, start {holders} with \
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

    fn report_with(node_id: NodeId, at: LogPosition) -> [v1::Acknowledged; 1] {
        [v1::Acknowledged { node_id, term: at.term, index: at.index }]
    }

    /// Node 1 of `voters`, whose disk has entries up to `highest_stored`.
    fn start_guard(voters: &[NodeId], highest_stored: LogPosition) -> RollbackGuard {
        let guard = RollbackGuard::default();
        guard.initialize(1, &[voters.iter().copied().collect()], Some(highest_stored), Acknowledged::new());
        guard
    }

    #[test]
    fn a_member_votes_when_a_quorum_has_reported() {
        assert!(start_guard(&[1], at(1, 5)).may_vote());
        assert!(start_guard(&[], at(1, 5)).may_vote(), "it has no membership yet");
        let of_three = start_guard(&[1, 2, 3], at(1, 5));
        assert!(!of_three.may_vote());
        // A member of an earlier release says nothing.
        of_three.record_report(2, &[]);
        assert!(of_three.may_vote());
        let of_five = start_guard(&[1, 2, 3, 4, 5], at(1, 5));
        of_five.record_report(2, &[]);
        of_five.record_report(9, &[]);
        assert!(!of_five.may_vote(), "node 9 is not a voter");
        of_five.record_report(3, &[]);
        assert!(of_five.may_vote());
    }

    #[test]
    fn voters_that_are_gone_are_not_waited_for() {
        let guard = start_guard(&[1, 2, 3], at(1, 5));
        guard.record_report(4, &[]);
        assert!(!guard.may_vote());
        guard.set_voters(&[[1, 4, 5].into()]);
        assert!(guard.may_vote());
        guard.set_voters(&[[1, 6, 7].into()]);
        assert!(guard.may_vote(), "it keeps its vote");
    }

    #[test]
    fn a_leader_lacks_nothing() {
        let guard = start_guard(&[1, 2, 3], at(3, 50));
        guard.record_report(2, &report_with(1, at(3, 80)));
        guard.build_report(None);
        guard.build_report(Some(at(3, 50)));
        assert_eq!(guard.missing_until(), Some(80));
        guard.build_report(Some(at(4, 51)));
        assert_eq!(guard.missing_until(), None);
    }

    #[test]
    fn an_older_copy_has_no_vote_until_it_has_an_entry_of_its_leaders_term() {
        let guard = start_guard(&[1, 2, 3], at(3, 50));
        guard.record_report(2, &report_with(1, at(3, 50)));
        assert_eq!(guard.missing_until(), None);
        guard.record_report(3, &report_with(1, at(3, 80)));
        assert_eq!((guard.missing_until(), guard.may_vote()), (Some(80), false));
        assert!(guard.may_follow(3) && !guard.may_follow(2));

        // The leader of term 4 sends what the others know of. That may not be all.
        guard.record_received(at(3, 80));
        guard.record_heartbeat(4);
        assert_eq!(guard.missing_until(), Some(80));
        guard.record_received(at(4, 91));
        guard.record_heartbeat(4);
        assert_eq!((guard.missing_until(), guard.may_vote()), (None, true));
    }

    #[test]
    fn a_leader_that_still_leads_gives_the_vote_back_at_the_entry_that_it_knows() {
        let guard = start_guard(&[1, 2, 3], at(3, 50));
        guard.record_report(2, &report_with(1, at(3, 80)));
        guard.record_received(at(3, 79));
        guard.record_heartbeat(3);
        assert_eq!(guard.missing_until(), Some(80));
        // Acknowledgements since the start do not raise the index that this member has to reach.
        guard.record_received(at(3, 85));
        guard.record_report(2, &report_with(1, at(3, 84)));
        guard.record_heartbeat(3);
        assert_eq!(guard.missing_until(), None);
    }

    #[test]
    fn the_problem_names_who_has_the_entries() {
        let guard = start_guard(&[1, 2, 3], at(1, 5));
        assert_eq!(guard.problem(), None);
        guard.record_report(
            3,
            &[report_with(1, at(1, 9)), report_with(2, at(1, 9)), report_with(3, at(1, 7))].concat(),
        );
        let problem = guard.problem().unwrap_or_default();
        assert!(
            problem.contains("entries up to 9")
                && problem.contains("start the nodes that have them (node 2)"),
            "{problem}"
        );
    }

    #[test]
    fn a_report_includes_the_own_disk_and_never_goes_back() {
        let guard = start_guard(&[1, 2, 3], at(2, 5));
        guard.record_acknowledgement(2, at(2, 4));
        guard.record_acknowledgement(2, at(2, 3));
        let report = guard.build_report(Some(at(2, 6)));
        assert_eq!(report, [report_with(1, at(2, 6)), report_with(2, at(2, 4))].concat());
        // The other members report the same data back.
        guard.record_report(2, &report);
        assert_eq!(guard.missing_until(), None);
    }

    #[test]
    fn it_is_saved_when_due_or_under_a_new_leader() {
        let guard = start_guard(&[1, 2, 3], at(2, 5));
        assert_eq!(guard.take_unsaved(true), None);
        guard.record_report(2, &report_with(3, at(2, 5)));
        assert_eq!(guard.take_unsaved(false), None);
        assert_eq!(guard.take_unsaved(true), Some(Acknowledged::from([(3, at(2, 5))])));
        guard.record_heartbeat(3);
        assert_eq!(guard.take_unsaved(false), None, "nothing has changed");
        guard.record_report(2, &report_with(3, at(3, 6)));
        assert!(guard.take_unsaved(false).is_some());
        guard.retain_members(|node| node != 3);
        guard.record_report(2, &report_with(2, at(3, 6)));
        assert_eq!(guard.take_unsaved(true), Some(Acknowledged::from([(2, at(3, 6))])));
    }
}

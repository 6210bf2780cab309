//! Hints about who leads, time stamps for the leader, and handing leadership over.
//!
//! A *hint* is what this node believes about the leader, and may be outdated. Hints are used only to refuse a call
//! early or to choose a target. Raft itself decides who may write and read.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_ledger::ids::ActorName;
use openraft::ServerState;
use openraft_rt::watch::WatchReceiver;
use openraft_rt::{AsyncRuntime, Instant};
use parking_lot::{Mutex, MutexGuard};

use super::shared::{RaftNode, Shared};
use super::types::{Member, NodeId};
use crate::clock::ClockFault;
use crate::limits::raft::{
    CLOCK_POLL, CLOCK_SAMPLE_HEARTBEATS, FIRST_CALL_ROUND_TRIPS, HAND_OVER_INTERVAL, HAND_OVERS_MAX,
    SETTLE_MAX, SETTLE_POLL,
};
use crate::peers::heard::NoLeader;
use crate::replica::Replica;

/// The leader that this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAt {
    /// Its node id.
    pub node_id: u64,
    /// Its client address. Empty if unknown.
    pub client_address: String,
}

/// The rules version that a member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRules {
    /// Its node id.
    pub node_id: NodeId,
    /// `host:port` of its client port. Empty if unknown.
    pub client_address: String,
    /// The newest rules version that it supports. `None` if it has not answered recently.
    pub supports: Option<u32>,
}

/// Attempts to hand leadership over that are repeated while their reason lasts.
struct HandOvers<I> {
    /// The term of the attempts.
    term: u64,
    /// How many of the attempts were made because this node's clock is wrong.
    count: u32,
    last: Option<I>,
}

pub(crate) struct Leadership<R: AsyncRuntime> {
    pub(super) shared: Arc<Shared<R>>,
    raft: RaftNode<R>,
    hand_overs: Arc<Mutex<HandOvers<R::Instant>>>,
}

impl<R: AsyncRuntime> Clone for Leadership<R> {
    fn clone(&self) -> Self {
        Leadership {
            shared: self.shared.clone(),
            raft: self.raft.clone(),
            hand_overs: self.hand_overs.clone(),
        }
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    pub(crate) fn new(shared: Arc<Shared<R>>, raft: RaftNode<R>) -> Self {
        let hand_overs = Arc::new(Mutex::new(HandOvers { term: 0, count: 0, last: None }));
        Leadership { shared, raft, hand_overs }
    }

    fn hand_overs(&self) -> MutexGuard<'_, HandOvers<R::Instant>> {
        self.hand_overs.lock()
    }

    pub(super) fn raft(&self) -> &RaftNode<R> {
        &self.raft
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.shared.replica
    }

    /// Whether this node probably leads. After a false positive, Raft refuses the proposal. After a false negative, the caller
    /// repeats the proposal.
    pub(crate) fn may_lead(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    /// The term that this node knows of.
    pub(crate) fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// The leader, if this node knows one and has heard from it recently.
    pub(crate) fn leader(&self) -> Option<LeaderAt> {
        self.known_leader().ok()
    }

    /// As [`Leadership::leader`], with the reason if none is known.
    pub(crate) fn known_leader(&self) -> Result<LeaderAt, NoLeader> {
        let node_id = known_leader(&self.shared, &self.raft)?;
        let client_address = self.shared.member(node_id).ok_or(NoLeader::Unknown)?.client_address;
        Ok(LeaderAt { node_id, client_address })
    }

    /// Waits until it is clear who leads, at most [`SETTLE_MAX`]. Set `not_here` if Raft has just refused a call
    /// because this node is handing leadership over. Then this node does not count as the leader.
    pub(crate) async fn wait_until_leader_is_clear(&self, not_here: bool) {
        let give_up = R::Instant::now() + SETTLE_MAX;
        while !self.is_leader_clear(not_here) && R::Instant::now() < give_up {
            R::sleep(SETTLE_POLL).await;
        }
    }

    /// Whether this node leads and Raft accepts its writes, another one leads, or nobody has led for some time.
    fn is_leader_clear(&self, not_here: bool) -> bool {
        if self.may_lead() {
            return !not_here && self.raft.metrics().borrow_watched().last_quorum_acked.is_some();
        }
        !matches!(self.known_leader(), Err(NoLeader::Unknown | NoLeader::Silent { silent_ms: None, .. }))
    }

    /// A time stamp for a new entry. Only for the leader: the ledger's time then follows this node's clock.
    ///
    /// # Errors
    /// This node's clock is wrong and another member's is right, or too few clocks are known.
    pub(crate) fn stamp(&self) -> Result<u64, ClockFault> {
        let term = self.term();
        // If nobody takes leadership over, the ledger's own time is better than no service.
        let force = {
            let attempts = self.hand_overs();
            attempts.term == term && attempts.count >= HAND_OVERS_MAX
        };
        let shared = &self.shared;
        shared.clock.stamp(shared.me(), &shared.voters(), shared.replica.clock_ms(), force)
    }

    /// Whether this node probably leads and its clock allows it to stamp entries.
    pub(crate) fn may_stamp(&self) -> bool {
        self.may_lead() && self.stamp().is_ok()
    }

    /// The time that the members' clocks show, ms.
    pub(crate) fn clocks_ms(&self) -> Result<u64, ClockFault> {
        self.shared.clock.clocks_ms(self.shared.me(), &self.shared.voters())
    }

    /// Lets the ledger follow the members' clocks up to this time, however large their step was.
    pub(crate) fn accept_clocks(&self, up_to_ms: u64) {
        self.shared.clock.accept(up_to_ms, self.shared.replica.clock_ms());
    }

    /// The ledger's time as far as this node knows it, ms.
    pub(crate) fn now_ms(&self) -> u64 {
        self.shared.clock.now_ms()
    }

    /// The rules version that each member supports, by node id.
    pub(crate) fn rules_of_members(&self) -> Vec<MemberRules> {
        let Some(membership) = self.shared.membership() else { return Vec::new() };
        let supports = |id: NodeId| {
            if id == self.shared.me() {
                return Some(self.shared.rules_version);
            }
            // The other members report their version only to the leader.
            if !self.may_lead() || !self.has_heard_of(id) {
                return None;
            }
            self.shared.reports().get(&id).map(|report| report.rules_version)
        };
        let member = |(id, member): (&NodeId, &Member)| MemberRules {
            node_id: *id,
            client_address: member.client_address.clone(),
            supports: supports(*id),
        };
        membership.nodes().map(member).collect()
    }

    /// The newest rules version that all members support, by their last reports. `None` if a report is missing.
    pub(crate) fn common_rules(&self) -> Option<u32> {
        let membership = self.shared.membership()?;
        // `None` sorts first, so one missing report gives `None`.
        membership.nodes().map(|(id, _)| self.shared.rules_of(*id)).min().flatten()
    }

    /// The version below which this node raises the rules by itself.
    pub(crate) fn floor(&self) -> u32 {
        self.shared.floor()
    }

    /// Whether the book has commands, and rules from before the floor.
    pub(crate) fn is_below_floor(&self) -> bool {
        self.replica().revision() > 0 && self.replica().rules_version() < self.floor()
    }

    pub(crate) fn may_raise_to_floor(&self) -> bool {
        self.shared.may_raise_to_floor()
    }

    /// The name under which this node acts by itself.
    pub(crate) fn actor(&self) -> Option<ActorName> {
        format!("node-{}", self.shared.me()).parse().ok()
    }

    /// As [`Leadership::common_rules`], but waits for missing reports until `give_up`.
    pub(crate) async fn wait_for_common_rules(&self, give_up: R::Instant) -> Option<u32> {
        loop {
            let common = self.common_rules();
            if common.is_some() || R::Instant::now() >= give_up {
                return common;
            }
            R::sleep(CLOCK_POLL).await;
        }
    }

    /// Hands leadership over because of a fault of the clock, at most once per [`HAND_OVER_INTERVAL`]. `watch_health` logs the
    /// fault. Missing clocks alone are no reason: a new or a busy leader does not know the members' clocks for a moment.
    pub(crate) async fn hand_over_for_clock_fault(&self, fault: ClockFault) {
        if matches!(fault, ClockFault::NoQuorum { .. })
            || !self.count_hand_over(matches!(fault, ClockFault::Off { .. }))
        {
            return;
        }
        // With a slow disk the election may fail, and the cluster would have no leader for a while.
        if let Some(to) = self.successor().filter(|to| self.shared.has_quick_disk(*to)) {
            tracing::debug!(to, "handing leadership over: {fault}");
            self.note_hand_over(&fault.to_string());
            self.transfer_to(to).await;
        }
    }

    /// Hands leadership over because too few members answer, at most once per [`HAND_OVER_INTERVAL`].
    pub(super) async fn hand_over_without_quorum(&self) {
        if !self.count_hand_over(false) {
            return;
        }
        // A silent member may still hear this leader and be able to lead, so it may be the target. That is too risky if
        // some member has an older copy of its disk, because only this leader can give that member its vote back.
        let to =
            if self.shared.rollback.has_rolled_back_peers() { self.successor() } else { self.best_voter() };
        let Some(to) = to else { return };
        let term = self.term();
        // Only the first attempt in a term is logged.
        let is_first = self.shared.unanswered_in.swap(term, Ordering::Relaxed) != term;
        if is_first {
            self.hand_over_to(to, "no quorum answers it").await;
        } else {
            self.transfer_to(to).await;
        }
    }

    /// Notes an attempt to hand over. False if the last one was too recent.
    fn count_hand_over(&self, is_for_wrong_clock: bool) -> bool {
        let term = self.term();
        let mut attempts = self.hand_overs();
        let now = R::Instant::now();
        if attempts.last.is_some_and(|at| now.saturating_duration_since(at) < HAND_OVER_INTERVAL) {
            return false;
        }
        let before = if attempts.term == term { attempts.count } else { 0 };
        let count = before.saturating_add(is_for_wrong_clock.into());
        *attempts = HandOvers { term, count, last: Some(now) };
        true
    }

    /// Hands leadership over to a member that answers, if there is one. `why` is for the log.
    pub(crate) async fn hand_over_to_successor(&self, why: &str) {
        if let Some(to) = self.successor() {
            self.hand_over_to(to, why).await;
        }
    }

    pub(super) async fn hand_over_to(&self, to: NodeId, why: &str) {
        tracing::warn!(node = self.shared.me(), to, "this leader hands leadership over, because {why}");
        self.note_hand_over(why);
        self.transfer_to(to).await;
    }

    /// Gives the next hand-over its reason. Without one, it counts as planned.
    fn note_hand_over(&self, fault: &str) {
        self.shared.elections.note_hand_over(self.term(), Some(fault));
    }

    /// Whether the other voters that could lead are a quorum without this node.
    pub(crate) fn is_dispensable(&self) -> bool {
        let voters = self.shared.voters();
        let others = voters.iter().filter(|id| **id != self.shared.me() && self.can_lead(**id));
        others.count() > voters.len() / 2
    }

    /// The number of voters with a lower id.
    pub(crate) fn rank_among_voters(&self) -> u32 {
        self.shared.voters().iter().filter(|id| **id < self.shared.me()).count() as u32
    }

    /// Asks Raft to make `to` the leader.
    pub(crate) async fn transfer_to(&self, to: NodeId) {
        if let Err(fatal) = self.raft.trigger().transfer_leader(to).await {
            tracing::warn!(to, "cannot hand leadership over: {fatal}");
        }
    }

    /// Whether a member has answered recently.
    pub(crate) fn has_heard_of(&self, id: NodeId) -> bool {
        self.shared.clock.samples().get(&id).is_some_and(|sample| sample.age <= self.silence_max())
    }

    /// Whether a voter answers, has a working disk, and lacks no entries because of an older copy of that disk.
    pub(super) fn can_lead(&self, id: NodeId) -> bool {
        self.has_heard_of(id)
            && self.shared.disk_wait_of(id) < self.shared.disk.limit
            && self.shared.rollback.member_missing_until(id).is_none()
    }

    /// As [`Leadership::can_lead`]. Waits for a member's next answers, since a new leader has not heard from all of them yet.
    pub(crate) async fn wait_until_can_lead(&self, id: NodeId) -> bool {
        let give_up = R::Instant::now() + self.silence_max();
        while !self.can_lead(id) && R::Instant::now() < give_up {
            R::sleep(CLOCK_POLL).await;
        }
        self.can_lead(id)
    }

    /// The longest time between two answers of a member that runs.
    pub(crate) fn silence_max(&self) -> Duration {
        let shared = &self.shared;
        let members = shared.list_other_members().into_iter();
        let round_trip = members.filter_map(|id| shared.round_trips.typical(id)).max().unwrap_or_default();
        shared.timeouts.heartbeat * CLOCK_SAMPLE_HEARTBEATS + round_trip * FIRST_CALL_ROUND_TRIPS
    }

    /// The voter to hand leadership to. `None` if no other one can lead. After a hand-over begins, this leader serves no calls
    /// and sends no heartbeats until another member leads.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        self.best_voter().filter(|id| self.can_lead(*id))
    }

    /// Prefers a voter that can lead, then one with a quick disk, then one whose clock is within the limit, then the longest log, then
    /// the clock nearest to the members' time.
    fn best_voter(&self) -> Option<NodeId> {
        // Copies the values. A second borrow of the metrics while Raft's core waits to write them would block both.
        let matched = self.raft.metrics().borrow_watched().replication.clone()?;
        let samples = self.shared.clock.samples();
        let voters = self.shared.voters();
        // A member that lacks entries would refuse to lead.
        let is_able =
            |id: &NodeId| *id != self.shared.me() && self.shared.rollback.member_missing_until(*id).is_none();
        let others = voters.iter().copied().filter(is_able);
        let own_off_ms = self.shared.clock.off_ms(self.shared.me(), &voters).unwrap_or(0);
        others.max_by_key(|id| {
            let index = matched.get(id).and_then(|at| at.as_ref().map(|at| at.index));
            let off =
                samples.get(id).map_or(i64::MAX, |s| s.offset_ms.saturating_add(own_off_ms).saturating_abs());
            // A good clock matters more than a few log entries, because the target first catches up.
            let has_good_clock = !self.shared.clock.is_beyond(off);
            (
                self.can_lead(*id),
                self.shared.has_quick_disk(*id),
                has_good_clock,
                index,
                Reverse(off),
                Reverse(*id),
            )
        })
    }
}

/// The leader, if it was active within `Timeouts::leader_silence`: a follower has heard from it, or a quorum has
/// answered this node.
pub(super) fn known_leader<R: AsyncRuntime>(
    shared: &Shared<R>,
    raft: &RaftNode<R>,
) -> Result<NodeId, NoLeader> {
    // Copies the values, so that the borrow of the metrics ends before anything else reads them.
    let (leader, term, quorum_acked, is_alone) = {
        let metrics = raft.metrics();
        let raft_state = metrics.borrow_watched();
        let is_alone = raft_state.membership_config.voter_ids().all(|id| id == shared.me());
        (raft_state.current_leader, raft_state.current_term, raft_state.last_quorum_acked, is_alone)
    };
    let leader = leader.ok_or(NoLeader::Unknown)?;
    let is_me = leader == shared.me();
    if is_me && shared.has_given_way_in(term) {
        return Err(NoLeader::Unknown);
    }
    // A single voter is a quorum by itself and gets no answers.
    if is_me && is_alone {
        return Ok(leader);
    }
    let age = if is_me { quorum_acked.map(|at| (*at).elapsed()) } else { shared.contacts.leader_age(leader) };
    if age.is_some_and(|age| age <= shared.timeouts.leader_silence) {
        return Ok(leader);
    }
    let silent_ms = age.map(|age| age.as_millis() as u64);
    Err(if is_me {
        NoLeader::NoQuorum { silent_ms }
    } else {
        NoLeader::Silent { node_id: leader, silent_ms }
    })
}

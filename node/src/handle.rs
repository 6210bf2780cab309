//! The handle through which other code uses a running node: it proposes commands, reads the book, reports the status
//! and stops the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_ceiling::Ceilings;
use holdfast_erased::Erased;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::{Book, Command, Refusal, ReservationId};
use openraft_rt::{AsyncRuntime, Instant, Mutex as _};

use crate::clock::ClockFault;
use crate::guards::disk_space::DiskUsage;
use crate::limits::raft::{HAND_OVER_POLL, HAND_OVER_WAIT, RULES_WAIT};
use crate::metrics::counters::{LineFigures, RaftCounters};
use crate::peers::heard::{Attendance, NoLeader};
use crate::peers::transport::Peer;
use crate::propose::{Decision, LeaderAt, ProposeError, Proposer, Refused};
use crate::raft::core::Core;
use crate::raft::elections::Election;
use crate::raft::incoming::PeerServer;
use crate::raft::leadership::{Leadership, MemberRules};
use crate::raft::peers::attendance;
use crate::raft::reads::{ReadError, Reads};
use crate::raft::shared::{Shared, WatchReceiverOf};
use crate::raft::status::NodeStatus;
use crate::raft::types::NodeId;
use crate::raft::watch::LeaderView;
use crate::replica::{AppliedCommands, Replica};
use crate::storage::Hang;
use crate::storage::identity::Identity;
use crate::usage::UsageRecord;

/// The node, which all clones of a handle share.
pub(crate) struct Inner<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) core: Core<R>,
    pub(crate) leadership: Leadership<R>,
    pub(crate) proposer: Proposer<R>,
    pub(crate) reads: Reads<R>,
    pub(crate) peers: PeerServer<R>,
    pub(crate) metrics: Arc<RaftCounters>,
    pub(crate) leader_rx: WatchReceiverOf<R, Option<LeaderView>>,
    pub(crate) tasks: R::Mutex<Option<Vec<R::JoinHandle<()>>>>,
    /// Set by the first hand-over before a stop. There is only one attempt.
    pub(crate) handed_over: AtomicBool,
    /// Whether this node is changing the membership. It makes one change at a time.
    pub(crate) is_changing_members: AtomicBool,
}

/// A handle to a running node. Cheap to clone, and usable from any thread.
pub struct NodeHandle<R: AsyncRuntime> {
    pub(crate) inner: Arc<Erased<Inner<R>>>,
}

impl<R: AsyncRuntime> Clone for NodeHandle<R> {
    fn clone(&self) -> Self {
        NodeHandle { inner: self.inner.clone() }
    }
}

impl<R: AsyncRuntime> NodeHandle<R> {
    pub(crate) fn new(inner: Inner<R>) -> Self {
        NodeHandle { inner: Arc::new(Erased::new(inner)) }
    }

    /// This node's identity.
    pub fn identity(&self) -> &Identity {
        &self.inner.shared.identity
    }

    /// Proposes `commands` together and waits for their answers until `deadline`.
    ///
    /// # Errors
    /// [`ProposeError::Unknown`] if the commands were handed to Raft and no answer came. With every other error they
    /// certainly have no effect.
    pub async fn propose(
        &self,
        commands: &[Command],
        deadline: R::Instant,
    ) -> Result<AppliedCommands, ProposeError> {
        self.propose_new(commands, Vec::new(), deadline).await
    }

    /// As [`NodeHandle::propose`], but only if the reserves of `new_ids` are certainly the first ones with these ids.
    ///
    /// # Errors
    /// As [`NodeHandle::propose`], and [`ProposeError::NotNew`] if one of the ids may be in use. Shortly after a change of
    /// leader, this applies to every id.
    pub async fn propose_new(
        &self,
        commands: &[Command],
        new_ids: Vec<ReservationId>,
        deadline: R::Instant,
    ) -> Result<AppliedCommands, ProposeError> {
        if self.inner.shared.fatal().is_some() {
            return Err(ProposeError::Stopping);
        }
        if self.inner.leadership.is_blocked_by_disk() {
            return Err(ProposeError::NotLeader(self.leader()));
        }
        if let Some((_, refused)) = self.refuse_too_new(commands, deadline).await?.into_iter().next() {
            return Err(ProposeError::Refused(Box::new(refused)));
        }
        let mut applied = self.inner.proposer.propose_new(commands, new_ids, deadline).await?;
        let lines = &self.inner.proposer.refuser().lines;
        if lines.need_answers(commands, &applied.answers) {
            let now_ms = self.now_ms();
            let first_revision = applied.first_revision;
            self.replica().read(|book| {
                lines.note_answers(book, commands, &mut applied.answers, first_revision, now_ms)
            });
        }
        Ok(applied)
    }

    /// The requests that wait at this node, and those that have waited, by limit.
    pub fn line_figures(&self) -> BTreeMap<LimitId, LineFigures> {
        self.inner.proposer.refuser().lines.figures(self.now_ms())
    }

    pub(crate) fn lines(&self) -> &crate::propose::line::Lines {
        &self.inner.proposer.refuser().lines
    }

    /// The requests that wait at this node.
    pub(crate) fn list_waiting(&self) -> Arc<crate::propose::line::WaitingList> {
        self.lines().list_waiting(self.now_ms())
    }

    /// Counts waiting requests in these ceilings, so that the tenants' shares and the metrics cover them.
    pub(crate) fn count_places_in(&self, ceilings: &Ceilings) {
        self.inner.proposer.refuser().lines.count_places_in(ceilings);
    }

    /// As [`NodeHandle::propose`], but refuses some commands without a log entry: first attempts of reserves that the
    /// applied book refuses, reserves that a line stops, and commands that need a later rules version.
    pub async fn decide(&self, commands: &[Command], deadline: R::Instant) -> Decision {
        let refused = match self.refuse_too_new(commands, deadline).await {
            Ok(refused) if refused.is_empty() => self.refuse(commands, deadline).await,
            Ok(refused) => refused,
            Err(error) => return Decision { refused: Vec::new(), proposed: Some(Err(error)) },
        };
        if refused.is_empty() {
            return Decision { refused, proposed: Some(self.propose(commands, deadline).await) };
        }
        self.inner.metrics.refused_unlogged.fetch_add(refused.len() as u64, Ordering::Relaxed);
        let is_not_refused =
            |index: &usize| refused.binary_search_by_key(index, |(refused_index, _)| *refused_index).is_err();
        let remaining: Vec<_> =
            (0..commands.len()).filter(is_not_refused).map(|index| commands[index].clone()).collect();
        let proposed =
            if remaining.is_empty() { None } else { Some(self.propose(&remaining, deadline).await) };
        Decision { refused, proposed }
    }

    /// Positions of the commands that [`NodeHandle::decide`] checks before it proposes them. Callers can propose the
    /// others without waiting for that check.
    pub fn suspects(&self, commands: &[Command]) -> Vec<usize> {
        let mut suspects = self.inner.proposer.refuser().find_refusal_candidates(commands);
        suspects.extend(self.find_too_new(commands));
        suspects.sort_unstable();
        suspects.dedup();
        suspects
    }

    /// Positions of the commands that need a later rules version than the active one in this node's book.
    fn find_too_new(&self, commands: &[Command]) -> Vec<usize> {
        let in_force = self.replica().rules_version();
        let too_new =
            commands.iter().enumerate().filter(|(_, command)| command.need_beyond(in_force).is_some());
        too_new.map(|(index, _)| index).collect()
    }

    /// Refuses the commands that need a later rules version than the active one: a member of an earlier release could
    /// not read them in its log. An empty book gets its version with the first entry: the newest that all members support.
    async fn refuse_too_new(
        &self,
        commands: &[Command],
        deadline: R::Instant,
    ) -> Result<Vec<(usize, Refused)>, ProposeError> {
        let indexes = self.find_too_new(commands);
        if indexes.is_empty() {
            return Ok(Vec::new());
        }
        // A new leader may not have applied the entry that raised the version yet.
        self.reach_floor(deadline).await?;
        self.read_barrier(deadline).await?;
        let revision = self.replica().revision();
        let at_ms = self.now_ms();
        if revision == 0 {
            let in_force = self.wait_for_initial_rules(deadline).await?;
            let refuse = |index: usize| match &commands[index] {
                // A plan is safe in the log: an older member stores it as text, and refuses it when it applies the
                // entry.
                Command::PublishPlan(_) => None,
                command => {
                    let refusal = Refusal::NeedsRules { need: command.need_beyond(in_force)?, in_force };
                    Some((index, Refused { refusal, revision, at_ms }))
                }
            };
            return Ok(indexes.into_iter().filter_map(refuse).collect());
        }
        let refuse = |index: usize| {
            let refusal = self.replica().read(|book| book.check_rules(&commands[index]))?;
            Some((index, Refused { refusal, revision, at_ms }))
        };
        Ok(indexes.into_iter().filter_map(refuse).collect())
    }

    /// Waits until a book from before the floor has been raised. The batcher does that before any command.
    pub(crate) async fn reach_floor(&self, deadline: R::Instant) -> Result<(), ProposeError> {
        if self.inner.leadership.is_below_floor() {
            // The caller's own command has not been sent, whatever became of the tick.
            self.inner.proposer.propose(&[Command::Tick], deadline).await.map_err(|error| match error {
                ProposeError::Unknown(_) => ProposeError::Late,
                error => error,
            })?;
        }
        Ok(())
    }

    /// The rules version that an empty book will get with its first entry.
    async fn wait_for_initial_rules(&self, deadline: R::Instant) -> Result<u32, ProposeError> {
        // A new leader may not have heard of every member yet. The first entry waits equally long for the members' reports.
        let give_up = R::Instant::now() + RULES_WAIT;
        let common = self.inner.leadership.wait_for_common_rules(give_up.min(deadline)).await;
        if common.is_none() && deadline < give_up {
            return Err(ProposeError::Late);
        }
        Ok(common.unwrap_or(self.inner.leadership.floor()))
    }

    /// The commands that the book refuses without a log entry, each with its index in `commands`.
    async fn refuse(&self, commands: &[Command], deadline: R::Instant) -> Vec<(usize, Refused)> {
        let refuser = self.inner.proposer.refuser();
        let suspects = refuser.find_refusal_candidates(commands);
        if suspects.is_empty() {
            return Vec::new();
        }
        let find_refusals = |indexes: &[usize]| {
            // Refusals depend on the time, and this node may not know it.
            if !self.inner.leadership.may_stamp() {
                return Vec::new();
            }
            let at_ms = self.now_ms();
            self.replica().read(|book| refuser.refuse(book, commands, indexes, at_ms))
        };
        // The first check reads the book without a read barrier, so that commands that will pass do not wait for a
        // quorum. Only the second check, after the barrier, can refuse.
        let likely: Vec<usize> = find_refusals(&suspects).into_iter().map(|(index, _)| index).collect();
        if likely.is_empty() || self.read_barrier(deadline).await.is_err() {
            return Vec::new();
        }
        find_refusals(&likely)
    }

    /// Waits until a quorum has confirmed that this node leads, and this node has applied everything that was committed
    /// before the call.
    pub async fn read_barrier(&self, deadline: R::Instant) -> Result<(), ReadError> {
        if self.inner.leadership.is_blocked_by_disk() {
            return Err(ReadError::NotLeader(self.leader()));
        }
        self.inner.reads.barrier(deadline).await
    }

    /// A linearizable read of the book.
    pub async fn read<T>(&self, deadline: R::Instant, look: impl FnOnce(&Book) -> T) -> Result<T, ReadError> {
        self.read_barrier(deadline).await?;
        Ok(self.inner.shared.replica.read(look))
    }

    /// The replica. Reads of it may be stale, because this node may be behind.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.inner.shared.replica
    }

    /// The ledger's time as far as this node knows it, ms: for projections in reads, not for stamps.
    pub fn now_ms(&self) -> u64 {
        self.inner.shared.clock.now_ms()
    }

    /// The time that the members' clocks show, ms.
    ///
    /// # Errors
    /// Too few clocks are known.
    pub fn clocks_ms(&self) -> Result<u64, ClockFault> {
        self.inner.leadership.clocks_ms()
    }

    /// An operator confirms the members' clocks: the ledger follows them up to this time, however large their step was. Only the
    /// leader's ledger time counts.
    pub fn accept_clocks(&self, up_to_ms: u64) {
        self.inner.leadership.accept_clocks(up_to_ms);
    }

    /// Which voters this node has heard from recently. For the reason why there is no leader.
    pub fn attendance(&self) -> Attendance {
        attendance(&self.inner.shared)
    }

    /// The leader, if this node knows one and has heard from it recently.
    pub fn leader(&self) -> Option<LeaderAt> {
        self.inner.leadership.leader()
    }

    /// As [`NodeHandle::leader`].
    ///
    /// # Errors
    /// The reason why no leader is known, for status displays.
    pub fn known_leader(&self) -> Result<LeaderAt, NoLeader> {
        self.inner.leadership.known_leader()
    }

    /// Whether this node probably leads. For status displays and hints, never for decisions.
    pub fn seems_to_lead(&self) -> bool {
        self.inner.leadership.may_lead()
    }

    /// Changes of leadership that this node sees. `None` at the start.
    pub fn watch_leader(&self) -> WatchReceiverOf<R, Option<LeaderView>> {
        self.inner.leader_rx.clone()
    }

    /// Becomes `Some` with the reason when the node has failed. The process must then exit.
    pub fn watch_fatal(&self) -> WatchReceiverOf<R, Option<String>> {
        self.inner.shared.watch_fatal()
    }

    /// The counters.
    pub fn metrics(&self) -> &Arc<RaftCounters> {
        &self.inner.metrics
    }

    /// The rules version that each member supports. Only the leader knows those of the others.
    pub fn rules_of_members(&self) -> Vec<MemberRules> {
        self.inner.leadership.rules_of_members()
    }

    /// The newest rules version that this member supports.
    pub fn rules_supported(&self) -> u32 {
        self.inner.shared.rules_version
    }

    /// The room on the node's disk, if it is known.
    pub fn disk_usage(&self) -> Option<DiskUsage> {
        self.inner.shared.disk_usage.last()
    }

    /// An operation of the disk that does not return.
    pub(crate) fn disk_hang(&self) -> Option<Hang> {
        self.inner.shared.disk.find_hang()
    }

    /// Says that the disk hangs or is slow, if that is so.
    pub(crate) fn describe_disk_trouble(&self) -> Option<String> {
        self.disk_hang().map(|hang| hang.to_string()).or_else(|| self.inner.shared.disk.describe_slowness())
    }

    /// Why this leader commits nothing, if that is so.
    pub(crate) fn describe_stall(&self) -> Option<String> {
        self.inner.shared.stall.lock().as_ref().map(ToString::to_string)
    }

    /// The typical round trip to a member, if this node has measured it lately.
    pub(crate) fn round_trip_to(&self, member: NodeId) -> Option<Duration> {
        self.inner.shared.round_trips.typical(member)
    }

    /// Names the links that are slower than Raft's timers allow, if there are any.
    pub(crate) fn describe_slow_links(&self) -> Option<String> {
        self.inner.shared.describe_slow_links()
    }

    /// The new leaders that this node has seen lately, oldest first.
    pub(crate) fn list_recent_elections(&self) -> Vec<Election> {
        self.inner.shared.elections.list_recent()
    }

    /// The time since the election of a term. `None`: this node has not seen it.
    pub(crate) fn find_election_age(&self, term: u64) -> Option<Duration> {
        self.inner.shared.elections.find_age(term)
    }

    /// The unplanned elections that this node has seen since its start.
    pub(crate) fn count_unplanned_elections(&self) -> u64 {
        self.inner.shared.elections.count_unplanned()
    }

    /// Whether the node has failed because its disk has no room.
    pub fn is_disk_full(&self) -> bool {
        self.inner.shared.disk_usage.is_full()
    }

    /// Whether Raft's core and its thread respond. Waits until the core has handled a request.
    pub async fn responds(&self) -> bool {
        self.inner.core.responds().await
    }

    /// The node's status.
    pub fn status(&self) -> NodeStatus {
        self.inner.core.status(self.inner.proposer.queued())
    }

    /// The index of the newest log entry that any member has, as far as the heartbeats have told this node. 0: none is known.
    pub(crate) fn newest_acknowledged(&self) -> u64 {
        let known = self.inner.shared.report_acknowledgements();
        known.iter().map(|at| (at.term, at.index)).max().map_or(0, |(_, index)| index)
    }

    /// What this node lacks because its disk was put back to an older copy, and what to do about it. `None` if it lacks nothing.
    pub fn old_copy(&self) -> Option<String> {
        self.inner.shared.rollback.problem()
    }

    /// What an operator has to do about processes that run with a copy of a member's disk. One sentence for each such member.
    pub fn copied_disks(&self) -> Vec<String> {
        self.inner.shared.incarnations.problems()
    }

    /// Answers the calls of this node's peers. The caller connects it to a transport.
    pub fn peer_server(&self) -> Arc<dyn Peer> {
        Arc::new(self.inner.peers.clone())
    }

    /// Asks Raft to hand leadership to `to`, or to the most suitable member. Returns the member. `None` if this node does not lead, or
    /// the member cannot lead now.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Option<NodeId> {
        let to = self.next_leader(to).await?;
        self.inner.leadership.transfer_to(to).await;
        Some(to)
    }

    /// The member that [`NodeHandle::transfer_leader`] would ask.
    pub(crate) async fn next_leader(&self, to: Option<NodeId>) -> Option<NodeId> {
        if !self.seems_to_lead() {
            return None;
        }
        let leadership = &self.inner.leadership;
        match to {
            Some(to) => leadership.wait_until_can_lead(to).await.then_some(to),
            None => leadership.successor(),
        }
    }

    /// Hands leadership over before a stop, if this node leads. Tries the members that answered recently, one after
    /// the other, until another one leads. Gives up after [`HAND_OVER_WAIT`], or when no such member is left, so that
    /// a cluster that stops as a whole does not wait. Does nothing if it is called again.
    pub async fn hand_over(&self) {
        if self.inner.handed_over.swap(true, Ordering::AcqRel) || !self.seems_to_lead() {
            return;
        }
        let give_up = R::Instant::now() + HAND_OVER_WAIT;
        let mut has_asked = false;
        while !self.another_leads() {
            let leadership = &self.inner.leadership;
            let Some(to) = leadership.successor() else {
                // A member that stands for election no longer answers this leader.
                if !has_asked {
                    tracing::info!(
                        "no other node answers, so this leader stops without handing leadership over"
                    );
                }
                return;
            };
            has_asked = true;
            tracing::info!(to, "handing leadership over");
            leadership.transfer_to(to).await;
            while !self.another_leads() && leadership.has_heard_of(to) {
                if R::Instant::now() >= give_up {
                    tracing::warn!(
                        to,
                        "leadership was not taken in time; the other nodes will elect a leader"
                    );
                    return;
                }
                R::sleep(HAND_OVER_POLL).await;
            }
        }
    }

    pub(crate) fn another_leads(&self) -> bool {
        self.leader().is_some_and(|leader| leader.node_id != self.identity().node_id)
    }

    /// Begins a snapshot of the applied book.
    pub async fn begin_snapshot(&self) {
        self.inner.core.begin_snapshot().await;
    }

    /// Stops the node: hands leadership over if it leads, ends Raft, and makes the log durable. Does nothing if it is
    /// called again.
    pub async fn shutdown(&self) {
        let tasks = self.inner.tasks.lock().await.take();
        let Some(tasks) = tasks else { return };
        self.hand_over().await;
        self.inner.core.stop(tasks).await;
    }

    /// Stops the node like a crash, without a hand-over. For the simulator, after it cut the disk and the network off.
    pub async fn abandon(&self) {
        let tasks = self.inner.tasks.lock().await.take();
        if let Some(tasks) = tasks {
            self.inner.core.stop(tasks).await;
        }
    }
}

impl<R: AsyncRuntime> NodeHandle<R> {
    /// This node's copy of the usage record.
    pub fn record(&self) -> &Arc<UsageRecord> {
        &self.inner.peers.record
    }
}

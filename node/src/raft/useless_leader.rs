//! A leader that cannot serve hands leadership over.
//!
//! Raft replaces a leader only if its heartbeats stop arriving. But heartbeats may arrive although their answers are
//! lost, or although the network drops the larger packets with log entries. The followers then start no election, and
//! nothing is committed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use openraft_rt::watch::WatchReceiver;

use super::leadership::Leadership;
use super::types::NodeId;
use crate::limits::raft::CLOCK_SAMPLE_HEARTBEATS;
use crate::peers::heard::NoLeader;

/// A leader has committed nothing for a long time, although an entry waits.
#[derive(Clone, Debug)]
pub(crate) struct Stall {
    /// The index of the first entry that is not committed.
    index: u64,
    length: Duration,
    /// The voters that have not acknowledged that entry.
    lacking: Vec<NodeId>,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Stall { index, length, lacking } = self;
        write!(
            f,
            "nothing can be committed: log entry {index} has waited for {} s, and the nodes {lacking:?} have not acknowledged it \
             (docs/operate/runbook.md#nothing-is-committed)",
            length.as_secs()
        )
    }
}

/// How far a leader's waiting entries have got.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Progress {
    term: u64,
    /// The index of the first entry that is not committed.
    waiting: u64,
    /// For each voter, the index of the first entry that it lacks, but at most `waiting + 1`. Later entries do not help
    /// to commit the waiting one.
    next: BTreeMap<NodeId, u64>,
}

/// The task that checks whether this node is of use as the leader.
///
/// It measures time by counting its checks. So a pause of the whole machine does not count.
pub(crate) struct LeaderWatch<R: AsyncRuntime> {
    leadership: Leadership<R>,
    /// How long no quorum has answered.
    unanswered: Duration,
    progress: Option<Progress>,
    /// How long `progress` has not changed.
    stalled: Duration,
    /// For how long, at the end of `stalled`, the other voters could have committed without this node.
    replaceable: Duration,
}

impl<R: AsyncRuntime> LeaderWatch<R> {
    pub(crate) fn new(leadership: Leadership<R>) -> Self {
        let zero = Duration::ZERO;
        LeaderWatch { leadership, unanswered: zero, progress: None, stalled: zero, replaceable: zero }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        let interval = self.leadership.shared.timeouts.heartbeat;
        loop {
            R::sleep(interval).await;
            self.check_quorum(interval).await;
            self.check_commits(interval).await;
        }
    }

    async fn check_quorum(&mut self, interval: Duration) {
        let Err(NoLeader::NoQuorum { silent_ms }) = self.leadership.known_leader() else {
            self.unanswered = Duration::ZERO;
            return;
        };
        self.unanswered += interval;
        // If a quorum has answered before, the timeout is over already, and only a few more heartbeats get a chance. A
        // new leader without any answer waits for the whole timeout.
        let timeouts = self.leadership.shared.timeouts;
        let wait = if silent_ms.is_some() {
            timeouts.heartbeat * CLOCK_SAMPLE_HEARTBEATS
        } else {
            timeouts.leader_silence
        };
        if self.unanswered >= wait {
            self.leadership.hand_over_without_quorum().await;
        }
    }

    async fn check_commits(&mut self, interval: Duration) {
        let progress = self.read_progress();
        let has_stalled = progress.is_some() && progress == self.progress;
        let is_replaceable = has_stalled && self.can_others_commit();
        self.stalled = if has_stalled { self.stalled + interval } else { Duration::ZERO };
        self.replaceable = if is_replaceable { self.replaceable + interval } else { Duration::ZERO };
        self.progress = progress;

        let shared = &self.leadership.shared;
        let stall = self.describe_stall();
        shared.stall.lock().clone_from(&stall);
        if let Some(stall) = stall
            && self.replaceable >= shared.timeouts.stall
            && !shared.has_given_way_in(self.leadership.term())
        {
            self.leadership.give_way(&stall.to_string()).await;
        }
    }

    /// `None` if this node does not lead, or if no entry waits.
    fn read_progress(&self) -> Option<Progress> {
        let metrics = self.leadership.raft().metrics();
        let seen = metrics.borrow_watched();
        let matched = seen.replication.as_ref()?;
        let waiting = seen.cluster_committed.or(seen.local_committed).map_or(0, |id| id.index + 1);
        if seen.last_log_index? < waiting {
            return None;
        }
        let next_of =
            |id: NodeId| (id, matched.get(&id).copied().flatten().map_or(0, |at| at.index.min(waiting) + 1));
        let next = seen.membership_config.voter_ids().map(next_of).collect();
        Some(Progress { term: seen.current_term, waiting, next })
    }

    fn describe_stall(&self) -> Option<Stall> {
        if self.stalled < self.leadership.shared.timeouts.stall {
            return None;
        }
        let progress = self.progress.as_ref()?;
        let lacking = progress.next.iter().filter(|(_, next)| **next <= progress.waiting).map(|(id, _)| *id);
        Some(Stall { index: progress.waiting, length: self.stalled, lacking: lacking.collect() })
    }

    /// Whether a quorum of other voters has no reason to be slow. Otherwise an election would only add to the wait.
    fn can_others_commit(&self) -> bool {
        let shared = &self.leadership.shared;
        let is_able = |id: &&NodeId| {
            **id != shared.me()
                && self.leadership.can_lead(**id)
                && shared.has_quick_disk(**id)
                && !shared.log_needs.is_sending_to(**id)
        };
        let voters = shared.voters();
        voters.iter().filter(is_able).count() > voters.len() / 2
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Hands leadership over, and denies from now on that this node leads. A successor that lacks entries refuses the hand-over. The
    /// followers then ask this node who leads, and elect a leader at once. `why` is for the log.
    pub(super) async fn give_way(&self, why: &str) {
        let Some(to) = self.successor() else { return };
        self.shared.gave_way_in.store(self.term(), Ordering::Relaxed);
        self.hand_over_to(to, why).await;
    }
}

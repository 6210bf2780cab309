//! Starts an election early if the leader has gone.
//!
//! Raft sees only silence. Its followers wait for the leader's lease and then for an election timeout. But a follower can ask. It calls
//! the leader if it misses heartbeats, or if the leader's stream of log entries ends. The machine of a process that has ended refuses
//! the call, a restarted process says that it does not lead, and a frozen or cut-off machine does not answer in time. The follower then
//! gives up the lease, and asks for votes until it hears a leader again.
//!
//! A wrong verdict is safe, because no read depends on the lease. It does not disturb the leader either: the follower begins with a
//! pre-vote, and members that still hear the leader refuse it. Raft does not restore a lease within a term, so
//! [`Shared::hears_its_leader`] decides that.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::v1;
use openraft::raft::TransferLeaderRequest;
use openraft_rt::watch::WatchReceiver;
use openraft_rt::{AsyncRuntime, Instant, Select2};

use super::leadership::Leadership;
use super::shared::Shared;
use super::types::{NodeId, RaftVote};
use crate::limits::raft::FAILOVER_HEARTBEATS;
use crate::peers::heard::Absence;
use crate::peers::transport::{PeerError, Transport};
use crate::raft::peers::identify;

/// The task that looks for a leader that has gone.
pub(crate) struct Failover<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) leadership: Leadership<R>,
    pub(crate) transport: Arc<dyn Transport>,
}

/// The leader that this node follows.
struct FollowedLeader<R: AsyncRuntime> {
    leader: NodeId,
    vote: RaftVote,
    heard_at: R::Instant,
    /// Set if this node has found it gone since then.
    absence: Option<Absence>,
}

impl<R: AsyncRuntime> Failover<R> {
    pub(crate) async fn run(self) {
        let timeouts = self.shared.timeouts;
        let mut ended = self.shared.ended_streams();
        let probe_after = timeouts.heartbeat * FAILOVER_HEARTBEATS;
        loop {
            let followed = self.followed_leader().map(|followed| (followed.heard_at.elapsed(), followed));
            match followed {
                Some((silence, followed)) if silence < probe_after => {
                    let woken = R::select2(R::sleep(probe_after - silence), ended.changed()).await;
                    if matches!(woken, Select2::Second(_)) && *ended.borrow_watched() == Some(followed.leader)
                    {
                        self.handle_stream_end(followed.leader).await;
                    }
                }
                // After a longer silence, Raft holds elections by itself.
                Some((silence, followed)) if silence < timeouts.leader_silence => {
                    match self.find_absence(&followed).await {
                        Some(absence) => self.replace_leader(&followed, absence).await,
                        None => R::sleep(timeouts.heartbeat).await,
                    }
                }
                _ => R::sleep(timeouts.heartbeat).await,
            }
        }
    }

    /// Reacts to the end of the leader's stream of log entries. A planned hand-over also ends the stream, and another
    /// candidate would disturb it. So this node acts only if the leader is unreachable.
    async fn handle_stream_end(&self, leader: NodeId) {
        let until = R::Instant::now() + self.shared.timeouts.heartbeat;
        // A refusal comes at once. A longer wait would only delay the probe of a silent leader.
        let answer = self.probe(leader, self.shared.timeouts.heartbeat).await;
        let has_gone = matches!(answer, Some(Err(PeerError::Unreachable(_))));
        // Reads the state again, because the leader's last messages may have arrived during the probe.
        match self.followed_leader().filter(|followed| has_gone && followed.leader == leader) {
            Some(followed) => self.replace_leader(&followed, Absence::Unreachable).await,
            // The pause limits the probes to one per heartbeat, even if streams end all the time.
            None => R::sleep_until(until).await,
        }
    }

    fn followed_leader(&self) -> Option<FollowedLeader<R>> {
        let metrics = self.leadership.raft().server_metrics();
        let (leader, vote) = {
            let seen = metrics.borrow_watched();
            (seen.current_leader?, seen.vote)
        };
        let contacts = &self.shared.contacts;
        Some(FollowedLeader {
            leader,
            vote,
            heard_at: contacts.leader_heard_at(leader)?,
            absence: contacts.leader_absence(),
        })
    }

    /// Asks the leader who leads. `None` if it is no member any more.
    async fn probe(
        &self,
        leader: NodeId,
        within: Duration,
    ) -> Option<Result<v1::IdentifyResponse, PeerError>> {
        let address = self.shared.peer_address(leader)?;
        let answer =
            R::timeout(within, identify(&self.shared, self.transport.as_ref(), leader, &address)).await;
        Some(answer.unwrap_or(Err(PeerError::TimedOut(within))))
    }

    async fn find_absence(&self, followed: &FollowedLeader<R>) -> Option<Absence> {
        if followed.absence.is_some() {
            return followed.absence;
        }
        let leader = followed.leader;
        match self.probe(leader, self.shared.timeouts.probe).await {
            Some(Ok(answer)) => (answer.leader != leader).then_some(Absence::NotLeading),
            Some(Err(PeerError::Unreachable(_))) => Some(Absence::Unreachable),
            // A timeout counts only if this node's disk is fast. With slow disks, an election takes longer than waiting
            // for a leader that is only busy.
            Some(Err(PeerError::TimedOut(_))) => {
                self.shared.has_quick_disk(self.shared.me()).then_some(Absence::Silent)
            }
            Some(Err(_)) | None => None,
        }
    }

    /// Whether this node follows the same leader, and has not heard from it meanwhile.
    fn is_still_silent(&self, before: &FollowedLeader<R>) -> bool {
        self.followed_leader().is_some_and(|now| now.vote == before.vote && now.heard_at == before.heard_at)
    }

    /// Makes one attempt, which takes at least a heartbeat. Raft's calls fail only if it has stopped; `watch_core` reports that.
    async fn replace_leader(&self, gone: &FollowedLeader<R>, absence: Absence) {
        if !self.is_still_silent(gone) {
            return;
        }
        self.shared.contacts.give_up_leader(absence);
        let raft = self.leadership.raft();
        // Tells the local Raft of a hand-over from the leader to itself. Its only effect is that this node ends the
        // leader's lease.
        let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(gone.vote, gone.leader, None)).await;
        // The voters take turns, so that they do not split their votes. The first voter waits until the others have also noticed
        // that the leader is gone.
        let heartbeat = self.shared.timeouts.heartbeat;
        let turn =
            heartbeat * (self.leadership.rank_among_voters() + 1) / (self.shared.voters().len() as u32 + 1);
        R::sleep(turn + self.sum_earlier_round_trips(gone.leader)).await;
        if self.is_still_silent(gone) && self.shared.rollback.may_vote() {
            tracing::debug!(leader = gone.leader, "the leader has gone, so this node asks for votes");
            // `true`: begins with a pre-vote.
            let _ = raft.trigger().elect(true).await;
        }
        R::sleep(heartbeat - turn).await;
    }

    /// The time that the voters with earlier turns need to reach this node with their requests. A distant voter does not delay an
    /// election among near ones: no round trip counts for more than this node needs to reach a quorum.
    fn sum_earlier_round_trips(&self, leader: NodeId) -> Duration {
        let voters = self.shared.voters();
        let followers = voters.iter().filter(|id| **id != leader);
        let mut round_trips: Vec<(Duration, NodeId)> =
            followers.filter_map(|id| Some((self.shared.round_trips.typical(*id)?, *id))).collect();
        round_trips.sort_unstable();
        let to_quorum =
            round_trips.iter().take(voters.len() / 2).map(|(time, _)| *time).max().unwrap_or_default();
        let earlier = round_trips.iter().filter(|(_, id)| *id < self.shared.me());
        earlier.map(|(time, _)| to_quorum.min(*time)).sum()
    }
}

impl<R: AsyncRuntime> Shared<R> {
    /// Whether this node has heard a leader within the shortest election timeout, and has not found it gone since.
    pub(super) fn hears_its_leader(&self) -> bool {
        self.contacts.leader_absence().is_none() && self.contacts.has_heard_leader(self.timeouts.election_min)
    }
}

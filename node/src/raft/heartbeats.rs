//! Sends a leader's heartbeats. They also carry clocks, digests, and what each member has acknowledged.
//!
//! openraft has one heartbeat under way for each member. But an answer may take longer than the interval, and the member must still
//! hear its leader. So this file repeats the heartbeat at each interval, and gives Raft the first answer. That is safe for reads,
//! because each copy is sent after Raft has asked for the heartbeat.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::v1;
use openraft::ServerState;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::vote::RaftLeaderId;
use openraft_rt::watch::WatchReceiver;
use openraft_rt::{AsyncRuntime, Instant, Mpsc, MpscReceiver, MpscSender};

use super::shared::Shared;
use super::types::{RaftVote, TypeConfig};
use super::wire;
use crate::failpoints::Point;
use crate::peers::transport::{Peer, PeerError, hit};
use crate::storage::identity::Identity;

type Outcome<R> = Result<AppendResult<TypeConfig<R>>, PeerError>;

/// A heartbeat for one member.
pub(super) struct Heartbeat<R: AsyncRuntime> {
    pub(super) shared: Arc<Shared<R>>,
    pub(super) peer: Arc<dyn Peer>,
    pub(super) to: Identity,
    /// How long each copy waits for its answer.
    pub(super) timeout: Duration,
}

impl<R: AsyncRuntime> Heartbeat<R> {
    pub(super) async fn send(self, request: AppendEntriesRequest<TypeConfig<R>>) -> Outcome<R> {
        let vote = request.vote;
        let shared = self.shared.clone();
        let append = wire::encode_append(shared.envelope(&self.to), request);
        let heartbeat = Arc::new(self);
        let (sender, mut outcomes) = R::Mpsc::channel::<Outcome<R>>(1);
        loop {
            let call = heartbeat.clone().send_copy(append.clone());
            let sender = sender.clone();
            // Each copy runs to its end, since later answers bring newer clocks and reports.
            drop(R::spawn(shared.run_until_stop(async move {
                let outcome = call.await;
                // An error means that another copy was answered first.
                let _ = sender.send(outcome).await;
            })));
            if let Ok(Some(outcome)) = R::timeout(shared.timeouts.heartbeat, outcomes.recv()).await {
                return outcome;
            }
            if !heartbeat.may_repeat(&vote) {
                break;
            }
        }
        drop(sender);
        outcomes.recv().await.unwrap_or_else(|| Err(PeerError::Stopped("this node stops".into())))
    }

    /// After the end of the leadership or a hand-over, each copy would put off the member's election.
    fn may_repeat(&self, vote: &RaftVote) -> bool {
        let leads = self.shared.raft.get().is_some_and(|raft| {
            let metrics = raft.server_metrics();
            let seen = metrics.borrow_watched();
            seen.state == ServerState::Leader && seen.vote == *vote
        });
        leads
            && !self.shared.is_stopping()
            && self.shared.elections.find_hand_over(vote.leader_id.term()).is_none()
    }

    async fn send_copy(self: Arc<Self>, append: v1::AppendEntriesRequest) -> Outcome<R> {
        hit(Point::HeartbeatSend)?;
        let shared = &self.shared;
        let member = self.to.node_id;
        let sent = R::Instant::now();
        let mut response = self.peer.heartbeat(self.add_reports(append), self.timeout).await?;
        let append =
            response.append.take().ok_or_else(|| PeerError::Malformed("append is missing".into()))?;
        shared.check_answer(&append.envelope, &self.to, Some(sent))?;
        shared.contacts.note(member);
        // A later answer says too little about the time.
        if sent.elapsed() <= shared.timeouts.election_min {
            // Learn the ledger's time before recording the peer's clock. This node may stamp as soon as it knows the clocks of a
            // quorum.
            shared.clock.learn((response.ledger_ms, response.missed_ms));
            shared.clock.observe(member, response.clock_ms, sent);
        }
        shared.note_peer(member, &response);
        shared.rollback.record_member_missing(member, response.lacks_until);
        wire::decode_append_outcome::<R>(append).inspect(|outcome| shared.note_acknowledged(member, outcome))
    }

    fn add_reports(&self, append: v1::AppendEntriesRequest) -> v1::HeartbeatRequest {
        let shared = &self.shared;
        let (ledger_ms, missed_ms) = shared.clock.ledger_ms();
        v1::HeartbeatRequest {
            append: Some(append),
            clock_ms: shared.clock.wall_ms(),
            rules_version: shared.rules_version,
            clocks: shared.member_clocks(),
            digests: shared.digests(),
            odd_ones: shared.diverged_members().iter().map(|diverged| diverged.node_id).collect(),
            ledger_ms,
            missed_ms,
            acknowledged: shared.report_acknowledgements(),
            copies: shared.incarnations.copies(),
        }
    }
}

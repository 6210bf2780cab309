//! Answers the calls of this node's peers. Checks the identities of caller and receiver, then passes the call to Raft.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_proto::v1;
use openraft::errors::Fatal;
use openraft::raft::{AppendError, AppendResult};
use openraft_rt::watch::WatchReceiver;
use openraft_rt::{AsyncRuntime, Instant};

use super::shared::{OpenStream, RaftNode, Shared};
use super::snapshot::{Offload, SnapshotFiles, receive_snapshot};
use super::storage::log_store::position;
use super::types::{Member, NodeId, TypeConfig};
use super::wire;
use crate::failpoints::Point;
use crate::peers::transport::{AppendRequests, AppendResponses, Peer, PeerError, Reply, SnapshotParts, hit};
use crate::storage::identity::Identity;
use crate::usage::{UsageRecord, blocks_to_copy, day_sums_to_copy};

/// The server for the peers of one node. Transports call it.
pub struct PeerServer<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) files: Arc<SnapshotFiles>,
    pub(crate) record: Arc<UsageRecord>,
    pub(crate) me: Member,
    pub(crate) offload: Offload,
}

impl<R: AsyncRuntime> Clone for PeerServer<R> {
    fn clone(&self) -> Self {
        PeerServer {
            shared: self.shared.clone(),
            files: self.files.clone(),
            record: self.record.clone(),
            me: self.me.clone(),
            offload: self.offload.clone(),
        }
    }
}

fn to_stopped_error<R: AsyncRuntime>(fatal: Fatal<TypeConfig<R>>) -> PeerError {
    PeerError::Stopped(fatal.to_string())
}

impl<R: AsyncRuntime> PeerServer<R> {
    fn raft(&self) -> Result<&RaftNode<R>, PeerError> {
        self.shared.raft.get().ok_or_else(|| PeerError::Stopped("not started yet".into()))
    }

    fn reply_envelope(&self, from: &Identity) -> v1::Envelope {
        self.shared.envelope(from)
    }

    /// Records the sender of an append request as the leader, unless Raft knows a newer term. Also records the last
    /// entry that this node has received. Returns whether the sender leads.
    fn note_leader(&self, from: &Identity, outcome: &AppendResult<TypeConfig<R>>) -> bool {
        let leads = !matches!(outcome, Err(AppendError::HigherVote(_)));
        if leads {
            self.shared.contacts.note_leader(from.node_id);
        }
        // Raft answers after the entries were synced.
        if let Ok(Some(last)) = outcome {
            self.shared.rollback.record_received(position(last));
        }
        leads
    }

    async fn handle_heartbeat(
        self,
        request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, PeerError> {
        let received = R::Instant::now();
        hit(Point::HeartbeatReceived)?;
        let append = request.append.ok_or_else(|| PeerError::Malformed("append is missing".into()))?;
        let from = self.shared.check_request(&append.envelope)?;

        // Record what the sender reports about itself and the other members.
        self.shared.contacts.note(from.node_id);
        self.shared.note_acknowledgements(from.node_id, &request.acknowledged);
        self.shared.note_disk_copies(&request.copies);
        self.shared.check_leader(append.vote.as_ref())?;
        self.shared.give_way_to_old(from.node_id, request.rules_version);
        // `odd_ones` are the members whose ledger state differs from that of the majority.
        if request.odd_ones.contains(&self.shared.me()) {
            self.shared.fail_as_diverged(from.node_id, &request.digests);
        }
        self.observe_clocks(from.node_id, request.clock_ms, &request.clocks, received);

        // Pass the heartbeat to Raft.
        let term = append.vote.as_ref().map_or(0, |vote| vote.term);
        let append = wire::decode_append(append)?;
        // One request gives one answer.
        let outcomes = self.raft()?.stream_append(stream::iter([append]));
        let outcome = std::pin::pin!(outcomes).next().await;
        let outcome =
            outcome.ok_or_else(|| PeerError::Stopped("no answer".into()))?.map_err(to_stopped_error)?;
        if self.note_leader(&from, &outcome) {
            self.shared.clock.adopt((request.ledger_ms, request.missed_ms));
            self.shared.rollback.record_heartbeat(term);
            self.shared.update_election_permission();
        }

        // Raft answers a heartbeat without the disk. But a leader must not count on a member that can store nothing.
        if let Some(hang) = self.shared.disk.find_hang() {
            return Err(PeerError::Unreachable(hang.to_string()));
        }
        let (ledger_ms, missed_ms) = self.shared.clock.ledger_ms();
        let (last_row, rows_missing) = self.record.completeness();
        Ok(v1::HeartbeatResponse {
            append: Some(wire::encode_append_outcome::<R>(self.reply_envelope(&from), outcome)),
            clock_ms: self.shared.clock.wall_ms(),
            rules_version: self.shared.rules_version,
            digests: self.shared.digests(),
            ledger_ms,
            missed_ms,
            lacks_until: self.shared.rollback.missing_until(),
            last_row,
            rows_missing,
            disk_wait_ms: self.shared.disk.longest_recent_wait().as_millis() as u64,
        })
    }

    /// Records the clocks in a heartbeat, which are old by the time that it was under way. They include this node's own clock, and
    /// that shows the delay.
    fn observe_clocks(
        &self,
        leader: NodeId,
        leader_ms: u64,
        clocks: &[v1::MemberClock],
        received: R::Instant,
    ) {
        let Some(own) = clocks.iter().find(|clock| clock.node_id == self.shared.me()) else { return };
        let delay_ms = self.shared.clock.wall_ms().saturating_sub(own.clock_ms);
        // This may be a step of this node's clock instead. The leader then knows it in its next heartbeat.
        if Duration::from_millis(delay_ms) > self.shared.timeouts.election_min {
            return;
        }
        self.shared.clock.observe_at(leader, leader_ms.saturating_add(delay_ms), received);
        // The leader passes on the other members' clocks, advanced to the present. Subtracting the age gives the
        // original sample.
        for clock in clocks {
            if clock.node_id != self.shared.me() {
                let sampled_at = received - Duration::from_millis(clock.age_ms);
                let clock_ms = clock.clock_ms.saturating_add(delay_ms).saturating_sub(clock.age_ms);
                self.shared.clock.observe_at(clock.node_id, clock_ms, sampled_at);
            }
        }
    }

    async fn handle_stream(self, mut requests: AppendRequests) -> Result<AppendResponses, PeerError> {
        let Some(first) = requests.next().await else { return Ok(stream::empty().boxed()) };
        hit(Point::AppendReceived)?;
        let from = self.shared.check_request(&first.envelope)?;
        self.shared.check_leader(first.vote.as_ref())?;
        let envelope = self.reply_envelope(&from);
        let shared = self.shared.clone();
        // A wrong message ends the input. Raft answers the requests before it, and then the stream ends.
        let decoded = stream::iter([first]).chain(requests).map(move |request| {
            shared.check_request(&request.envelope)?;
            shared.check_leader(request.vote.as_ref())?;
            wire::decode_append::<R>(request)
        });
        let good = decoded.scan((), |(), item| async move {
            item.inspect_err(|error| tracing::warn!("refused log entries from another node: {error}")).ok()
        });
        let outcomes = self.raft()?.stream_append(good.boxed());
        let open = OpenStream(self.shared.clone(), from.node_id);
        let answers = outcomes.map(move |outcome| match outcome {
            Ok(outcome) => {
                // Moves the guard into the stream, so that it reports the stream's end when it is dropped.
                let _open = &open;
                self.note_leader(&from, &outcome);
                Ok(wire::encode_append_outcome::<R>(envelope.clone(), outcome))
            }
            Err(fatal) => Err(to_stopped_error(fatal)),
        });
        Ok(answers.boxed())
    }

    async fn handle_vote(
        self,
        request: v1::VoteRequest,
        is_pre_vote: bool,
    ) -> Result<v1::VoteResponse, PeerError> {
        let from = self.shared.check_request(&request.envelope)?;
        self.shared.contacts.note(from.node_id);
        self.shared.note_acknowledgements(from.node_id, &request.acknowledged);
        let may_vote = self.shared.rollback.may_vote();
        hit(Point::VoteAsked)?;
        let raft = self.raft()?;
        let own_vote = raft.server_metrics().borrow_watched().vote;
        let request = wire::decode_vote_request(request, own_vote)?;
        // A node whose disk may be an older copy must not vote. It handles the request as a pre-vote, which changes
        // nothing, and then refuses. A pre-vote is also refused while this node still hears its leader.
        let response =
            if is_pre_vote || !may_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
        let mut response = response.map_err(|e| PeerError::Stopped(e.to_string()))?;
        response.vote_granted &= may_vote && !(is_pre_vote && self.shared.hears_its_leader());
        hit(Point::VoteAnswer)?;
        Ok(wire::encode_vote_response(self.reply_envelope(&from), &response))
    }

    async fn handle_copy(self, request: v1::CopyRowsRequest) -> Result<v1::CopyRowsResponse, PeerError> {
        let from = self.shared.check_request(&request.envelope)?;
        let record = self.record.clone();
        let read = move || {
            let mut copied = v1::CopyRowsResponse::default();
            match &request.sums {
                Some(wanted) => copied.sums = day_sums_to_copy(&record, wanted)?,
                None => {
                    copied.blocks = blocks_to_copy(&record, request.first..request.last.saturating_add(1))?
                }
            }
            Ok(v1::CopyRowsResponse { first_kept: record.kept().start, ..copied })
        };
        let read = self.offload.run::<R, _>(read).await;
        let copied =
            read.map_err(|error| PeerError::Unreachable(format!("cannot read the usage record: {error}")))?;
        Ok(v1::CopyRowsResponse {
            envelope: Some(self.reply_envelope(&from)),
            lost_before: self.record.segments.lost_before(),
            ..copied
        })
    }

    async fn handle_transfer(
        self,
        request: v1::TransferLeadershipRequest,
    ) -> Result<v1::TransferLeadershipResponse, PeerError> {
        let from = self.shared.check_request(&request.envelope)?;
        if let Some(vote) = &request.from_leader {
            self.shared.elections.note_hand_over(vote.term, request.fault.as_deref());
        }
        if request.to_node_id == self.shared.me() && !self.shared.rollback.may_vote() {
            return Err(PeerError::Unreachable("this node lacks log entries and cannot lead yet".into()));
        }
        hit(Point::TransferReceived)?;
        let answer = self.raft()?.handle_transfer_leader(wire::decode_transfer(request)?).await;
        match answer.map_err(|e| PeerError::Stopped(e.to_string()))? {
            Ok(()) => Ok(v1::TransferLeadershipResponse { envelope: Some(self.reply_envelope(&from)) }),
            Err(refused) => Err(PeerError::Unreachable(refused.to_string())),
        }
    }

    async fn handle_snapshot(
        self,
        mut parts: SnapshotParts,
    ) -> Result<v1::InstallSnapshotResponse, PeerError> {
        use v1::install_snapshot_request::Part;
        let first =
            parts.next().await.ok_or_else(|| PeerError::Malformed("a snapshot without a head".into()))??;
        let Some(Part::Head(head)) = first.part else {
            return Err(PeerError::Malformed("the first part is not the head".into()));
        };
        let from = self.shared.check_request(&head.envelope)?;
        self.shared.check_leader(head.vote.as_ref())?;
        let vote = wire::decode_vote(head.vote)?;
        let meta = wire::decode_snapshot_meta(&head)?;
        let idle = self.shared.timeouts.snapshot_idle;
        let file = receive_snapshot::<R>(&self.offload, &self.files, &meta, &head, parts, idle).await?;
        let snapshot = openraft::Snapshot { meta, snapshot: file };
        let response = self.raft()?.install_full_snapshot(vote, snapshot).await;
        let response = response.map_err(|e| PeerError::Stopped(e.to_string()))?;
        let vote = Some(wire::encode_vote(&response.vote));
        Ok(v1::InstallSnapshotResponse { envelope: Some(self.reply_envelope(&from)), vote })
    }

    fn identify_now(&self, request: &v1::IdentifyRequest) -> Result<v1::IdentifyResponse, PeerError> {
        hit(Point::Identify)?;
        if request.cluster_id != self.shared.identity.cluster_id {
            return Err(PeerError::WrongIdentity(format!(
                "the caller wants cluster {:?}, but this is {}",
                request.cluster_id, self.shared.identity
            )));
        }
        let refused = self.shared.note_presence(request);
        let membership = self.shared.membership();
        let members =
            membership.iter().flat_map(|m| m.nodes().map(|(id, member)| wire::encode_member(*id, member)));
        let leader = self.raft().ok().and_then(|raft| {
            let metrics = raft.metrics();
            let seen = metrics.borrow_watched();
            if self.shared.has_given_way_in(seen.current_term) { None } else { seen.current_leader }
        });
        Ok(v1::IdentifyResponse {
            identity: Some(self.shared.sender()),
            members: members.collect(),
            voters: self.shared.voters(),
            leader: leader.unwrap_or(0),
            client_address: self.me.client_address.clone(),
            http_address: self.me.http_address.clone(),
            acknowledged: self.shared.report_acknowledgements(),
            rules_version: self.shared.rules_version,
            refused,
        })
    }
}

impl<R: AsyncRuntime> Peer for PeerServer<R> {
    fn heartbeat(&self, request: v1::HeartbeatRequest, _within: Duration) -> Reply<v1::HeartbeatResponse> {
        Box::pin(self.clone().handle_heartbeat(request))
    }

    fn stream_append(&self, requests: AppendRequests) -> Reply<AppendResponses> {
        Box::pin(self.clone().handle_stream(requests))
    }

    fn vote(
        &self,
        request: v1::VoteRequest,
        is_pre_vote: bool,
        _within: Duration,
    ) -> Reply<v1::VoteResponse> {
        Box::pin(self.clone().handle_vote(request, is_pre_vote))
    }

    fn transfer_leadership(
        &self,
        request: v1::TransferLeadershipRequest,
        _within: Duration,
    ) -> Reply<v1::TransferLeadershipResponse> {
        Box::pin(self.clone().handle_transfer(request))
    }

    fn install_snapshot(&self, parts: SnapshotParts) -> Reply<v1::InstallSnapshotResponse> {
        Box::pin(self.clone().handle_snapshot(parts))
    }

    fn copy_rows(&self, request: v1::CopyRowsRequest, _within: Duration) -> Reply<v1::CopyRowsResponse> {
        Box::pin(self.clone().handle_copy(request))
    }

    fn identify(&self, request: v1::IdentifyRequest, _within: Duration) -> Reply<v1::IdentifyResponse> {
        Box::pin(std::future::ready(self.identify_now(&request)))
    }
}

//! openraft's network on [`Transport`]: one link per peer and lane.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use holdfast_proto::v1;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId;
use openraft::{RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft_rt::{AsyncRuntime, BoxFuture, BoxStream, Instant, Select2};

use super::heartbeats::Heartbeat;
use super::shared::Shared;
use super::snapshot::{Offload, OpenSnapshot};
use super::types::{Member, NodeId, RaftMembership, RaftSnapshotMeta, RaftVote, TypeConfig};
use super::{commits, wire};
use crate::failpoints::Point;
use crate::limits::raft::{PEER_CALL_TIMEOUT, SNAPSHOT_INSTALL_MAX};
use crate::peers::transport::{Lane, Peer, PeerError, Transport, hit};
use crate::storage::identity::Identity;

type Snapshot = openraft::Snapshot<super::types::CommittedLeader, RaftMembership, OpenSnapshot>;

/// Creates links for openraft.
pub(super) struct Network<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) offload: Offload,
}

impl<R: AsyncRuntime> Network<R> {
    fn link(&self, target: NodeId, member: &Member, lane: Lane) -> Link<R> {
        let to = Identity {
            cluster_id: self.shared.identity.cluster_id.clone(),
            node_id: target,
            disk_id: member.disk_id,
        };
        let address = member.peer_address.clone();
        let peer = self.transport.peer(target, &address, lane);
        let shared = self.shared.clone();
        let transport = self.transport.clone();
        Link {
            shared,
            transport,
            to,
            lane,
            address,
            peer,
            is_heartbeat: false,
            offload: self.offload.clone(),
        }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<TypeConfig<R>> for Network<R> {
    type Network = Link<R>;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Link<R> {
        self.link(target, node, Lane::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> Link<R> {
        Link { is_heartbeat: true, ..self.link(target, node, Lane::Control) }
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Member) -> Link<R> {
        self.link(target, node, Lane::Snapshot)
    }
}

/// The link to one peer on one lane.
pub(super) struct Link<R: AsyncRuntime> {
    shared: Arc<Shared<R>>,
    transport: Arc<dyn Transport>,
    to: Identity,
    lane: Lane,
    /// The address of `peer`.
    address: String,
    peer: Arc<dyn Peer>,
    is_heartbeat: bool,
    offload: Offload,
}

impl<R: AsyncRuntime> Link<R> {
    /// Connects to the peer's present address. openraft keeps its links when a member moves.
    fn update_address(&mut self) {
        let present = self.shared.peer_address(self.to.node_id);
        if let Some(address) = present.filter(|address| *address != self.address) {
            self.peer = self.transport.peer(self.to.node_id, &address, self.lane);
            self.address = address;
        }
    }

    fn envelope(&self) -> v1::Envelope {
        self.shared.envelope(&self.to)
    }

    fn rpc_error(&self, action: RPCTypes, error: PeerError) -> RPCError<TypeConfig<R>> {
        match error {
            PeerError::TimedOut(timeout) => {
                let id = self.shared.identity.node_id;
                let target = self.to.node_id;
                RPCError::Timeout(Timeout { action, id, target, timeout })
            }
            PeerError::Malformed(_) => RPCError::Network(NetworkError::new(&error)),
            PeerError::Unreachable(_) | PeerError::WrongIdentity(_) | PeerError::Stopped(_) => {
                RPCError::Unreachable(Unreachable::new(&error))
            }
        }
    }

    /// openraft's deadlines are too short for a slow link or a new connection. It still counts an answer that comes later.
    fn timeout(option: &RPCOption) -> Duration {
        option.hard_ttl().max(PEER_CALL_TIMEOUT)
    }

    /// The connection for a vote, a hand-over or a heartbeat. openraft makes new links for each election and each term.
    fn choose_control_peer(&self) -> Arc<dyn Peer> {
        let connected = self.shared.round_trips.find_working_peer(self.to.node_id, &self.address);
        connected.unwrap_or_else(|| self.peer.clone())
    }

    /// A leader that has handed over for lack of a quorum sends no entries to a peer whose answers do not arrive. Each attempt would
    /// restart the peer's election timer, and that peer may be the only one whose log is long enough to win.
    fn check_may_replicate(&self, vote: &RaftVote) -> Result<(), PeerError> {
        let shared = &self.shared;
        let has_handed_over = shared.unanswered_in.load(Ordering::Relaxed) == vote.leader_id.term().max(1);
        if has_handed_over && !shared.contacts.has_heard_of(self.to.node_id, shared.timeouts.leader_silence) {
            return Err(PeerError::Unreachable(
                "it does not answer, and this leader has handed over".to_owned(),
            ));
        }
        Ok(())
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<TypeConfig<R>>,
        is_pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig<R>>, PeerError> {
        hit(Point::VoteAsk)?;
        let mut request = wire::encode_vote_request(self.envelope(), &request);
        request.acknowledged = self.shared.report_acknowledgements();
        let sent = R::Instant::now();
        let response = self.choose_control_peer().vote(request, is_pre_vote, Self::timeout(option)).await?;
        self.shared.check_answer(&response.envelope, &self.to, Some(sent))?;
        self.shared.contacts.note(self.to.node_id);
        wire::decode_vote_response(response)
    }
}

impl<R: AsyncRuntime> RaftNetworkV2<TypeConfig<R>> for Link<R> {
    type SnapshotData = OpenSnapshot;

    async fn append_entries(
        &mut self,
        _request: AppendEntriesRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        // Only openraft's default `stream_append` calls this function, and this file replaces it.
        let error = PeerError::Malformed("append requests outside a stream are not supported".into());
        Err(self.rpc_error(RPCTypes::AppendEntries, error))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig<R>>, RPCError<TypeConfig<R>>>>,
            RPCError<TypeConfig<R>>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if self.is_heartbeat {
                let Some(request) = input.next().await else { return Ok(stream::empty().boxed()) };
                self.update_address();
                let heartbeat = Heartbeat {
                    shared: self.shared.clone(),
                    peer: self.choose_control_peer(),
                    to: self.to.clone(),
                    timeout: Self::timeout(&option),
                };
                let outcome = heartbeat.send(request).await;
                let outcome = outcome.map_err(|e| self.rpc_error(RPCTypes::AppendEntries, e));
                return Ok(stream::iter([outcome]).boxed());
            }

            // After a failure openraft's request stream pauses. Connecting before its first request would cause a busy
            // loop while a peer is down.
            let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
            self.update_address();
            self.check_may_replicate(&first.vote).map_err(|e| self.rpc_error(RPCTypes::AppendEntries, e))?;

            // Each request raises this count, and each answer lowers it.
            let unanswered = Arc::new(AtomicU64::new(0));
            let sent = unanswered.clone();
            let envelope = self.envelope();
            let requests =
                stream::iter([first]).chain(commits::merge_commit_requests::<R>(input)).map(move |request| {
                    sent.fetch_add(1, Ordering::Relaxed);
                    wire::encode_append(envelope.clone(), request)
                });

            let opened =
                R::timeout(self.shared.timeouts.append_idle, self.peer.stream_append(requests.boxed())).await;
            let opened = opened.unwrap_or(Err(PeerError::TimedOut(self.shared.timeouts.append_idle)));
            let responses = opened.map_err(|e| self.rpc_error(RPCTypes::AppendEntries, e))?;
            Ok(stream_answers(self, responses, unanswered).boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        self.update_address();
        self.ask_vote(request, false, &option).await.map_err(|e| self.rpc_error(RPCTypes::Vote, e))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        self.update_address();
        self.ask_vote(request, true, &option).await.map_err(|e| self.rpc_error(RPCTypes::Vote, e))
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        self.update_address();
        self.check_may_replicate(&vote).map_err(|e| self.rpc_error(RPCTypes::InstallSnapshot, e))?;
        let last_index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        let _log_is_kept = self.shared.log_needs.begin_transfer(self.to.node_id, last_index);
        let sending = self.send_snapshot(vote, &snapshot.meta, snapshot.snapshot);
        match R::select2(cancel, sending).await {
            Select2::First(closed) => Err(StreamingError::Closed(closed)),
            Select2::Second(Ok(response)) => Ok(response),
            Select2::Second(Err(e)) => Err(self.rpc_error(RPCTypes::InstallSnapshot, e).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        self.update_address();
        // Raft also hands over by itself, when this member has been removed.
        let term = request.from_leader().leader_id.term();
        let fault = self.shared.elections.note_hand_over(term, None).fault;
        let request = wire::encode_transfer(self.envelope(), &request, fault);
        let answer = self.choose_control_peer().transfer_leadership(request, Self::timeout(&option)).await;
        let checked =
            answer.and_then(|response| self.shared.check_answer(&response.envelope, &self.to, None));
        checked.map(Ok).map_err(|e| self.rpc_error(RPCTypes::TransferLeader, e))
    }

    fn backoff(&self) -> Option<Backoff> {
        let pause = self.shared.timeouts.heartbeat;
        Some(Backoff::new(std::iter::repeat(pause)))
    }
}

impl<R: AsyncRuntime> Link<R> {
    /// Sends a snapshot: its head, then its blocks. Gives up when the transfer makes no progress.
    async fn send_snapshot(
        &self,
        vote: RaftVote,
        meta: &RaftSnapshotMeta,
        file: OpenSnapshot,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, PeerError> {
        hit(Point::SnapshotSend)?;
        let bytes_taken = Arc::new(AtomicU64::new(0));
        let head = wire::encode_snapshot_head(self.envelope(), &vote, meta, file.bytes, file.crc32c);
        let is_readable = Arc::new(AtomicBool::new(true));
        let was_read = is_readable.clone();
        let parts = file.parts::<R>(head, bytes_taken.clone(), self.offload.clone());
        let parts = parts.inspect(move |part| was_read.store(part.is_ok(), Ordering::Relaxed));
        let mut call = self.peer.install_snapshot(parts.boxed());

        // Wait for the answer. After each `idle` without one, check that the transfer makes progress.
        let idle = self.shared.timeouts.snapshot_idle;
        let mut bytes_before = 0;
        let mut stalled_for = Duration::ZERO;
        loop {
            match R::timeout(idle, &mut call).await {
                Ok(answer) => {
                    if !is_readable.load(Ordering::Relaxed) {
                        self.renew_snapshot(&file.name).await;
                    }
                    return self.handle_snapshot_answer(answer?);
                }
                Err(_) => {
                    let bytes_now = bytes_taken.load(Ordering::Relaxed);
                    stalled_for = if bytes_now == bytes_before { stalled_for + idle } else { Duration::ZERO };
                    bytes_before = bytes_now;
                    // After the last block the receiver verifies and installs the snapshot, which takes longer.
                    let allowed = if bytes_now > file.bytes { SNAPSHOT_INSTALL_MAX } else { Duration::ZERO };
                    if stalled_for > allowed {
                        return Err(PeerError::TimedOut(stalled_for));
                    }
                }
            }
        }
    }

    fn handle_snapshot_answer(
        &self,
        answer: v1::InstallSnapshotResponse,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, PeerError> {
        self.shared.check_answer(&answer.envelope, &self.to, None)?;
        // A snapshot does not contain the usage record. So the number of rows that the member lacks is
        // unknown (`u64::MAX`) until its next report.
        self.shared.reports().entry(self.to.node_id).and_modify(|report| report.rows.1 = u64::MAX);
        wire::decode_snapshot_response(answer)
    }

    /// Writes a new snapshot in place of one that this node cannot read any more. The book in memory is intact.
    async fn renew_snapshot(&self, name: &str) {
        let node = self.shared.me();
        tracing::error!(
            node,
            "snapshots/{name} cannot be read or has changed. Check the disk. A new snapshot replaces it"
        );
        if let Some(raft) = self.shared.raft.get()
            && let Err(fatal) = raft.trigger().snapshot().await
        {
            tracing::warn!(node, "cannot begin a snapshot: {fatal}");
        }
    }
}

struct Answers<'s, R: AsyncRuntime> {
    link: &'s Link<R>,
    responses: BoxStream<'static, Result<v1::AppendEntriesResponse, PeerError>>,
    unanswered: Arc<AtomicU64>,
}

/// The answers of an append stream, for openraft. Ends the stream if an answer is overdue, because the connection may be
/// dead without an error from the operating system.
fn stream_answers<'s, R: AsyncRuntime>(
    link: &'s Link<R>,
    responses: BoxStream<'static, Result<v1::AppendEntriesResponse, PeerError>>,
    unanswered: Arc<AtomicU64>,
) -> impl Stream<Item = Result<AppendResult<TypeConfig<R>>, RPCError<TypeConfig<R>>>> + Send + 's {
    stream::unfold(Some(Answers { link, responses, unanswered }), |state| async move {
        let mut state = state?;
        let answer = state.next().await?;
        let link = state.link;
        match answer {
            Ok(outcome) => {
                let next = outcome.is_ok().then_some(state);
                Some((Ok(outcome), next))
            }
            Err(error) => Some((Err(link.rpc_error(RPCTypes::AppendEntries, error)), None)),
        }
    })
}

impl<R: AsyncRuntime> Answers<'_, R> {
    async fn next(&mut self) -> Option<Result<AppendResult<TypeConfig<R>>, PeerError>> {
        // How long a request has been unanswered, counted from the first timeout that noticed it.
        let mut overdue: Option<Duration> = None;
        loop {
            let shared = &self.link.shared;
            let idle = shared.timeouts.append_idle;
            match R::timeout(idle, self.responses.next()).await {
                Ok(None) => return None,
                Ok(Some(Err(error))) => return Some(Err(error)),
                Ok(Some(Ok(response))) => {
                    self.unanswered.fetch_sub(1, Ordering::Relaxed);
                    let checked = self.link.shared.check_answer(&response.envelope, &self.link.to, None);
                    let outcome = checked.and_then(|()| wire::decode_append_outcome::<R>(response));
                    if let Ok(Ok(matched)) = &outcome
                        && self.link.shared.log_needs.is_too_old(matched.map(|id| id.index))
                    {
                        // Raft keeps the log entries while it sends them. When the stream has ended, Raft purges them and sends a
                        // snapshot.
                        let why = "the node is so far behind that it gets a snapshot";
                        return Some(Err(PeerError::Unreachable(why.into())));
                    }
                    return Some(
                        outcome.inspect(|outcome| shared.note_acknowledged(self.link.to.node_id, outcome)),
                    );
                }
                Err(_) => {
                    let is_owed = self.unanswered.load(Ordering::Relaxed) > 0;
                    overdue = is_owed.then(|| overdue.map_or(Duration::ZERO, |overdue| overdue + idle));
                    // A slow disk gets time for two syncs: the one that is running, and the one for this entry.
                    let syncs = (shared.disk_wait_of(self.link.to.node_id) * 2).min(shared.disk.limit);
                    if let Some(overdue) = overdue.filter(|overdue| *overdue > syncs) {
                        return Some(Err(PeerError::TimedOut(overdue + idle)));
                    }
                }
            }
        }
    }
}

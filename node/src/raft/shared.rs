//! The state that the parts of one node share: identity, clock, replica, and the reports of its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_erased::Erased;
use holdfast_ledger::rules::RULES_VERSION_FIRST;
use holdfast_proto::v1;
use openraft::Raft;
use openraft::raft::AppendResult;
use openraft_rt::watch::WatchReceiver;
use openraft_rt::{AsyncRuntime, Watch, WatchSender};
use parking_lot::{Mutex, MutexGuard};

use super::elections::Elections;
use super::storage::log_store::position;
use super::storage::purge::LogNeeds;
use super::storage::state_machine::StateMachine;
use super::types::{GROUP, Member, NodeId, RaftStoredMembership, TypeConfig};
use super::useless_leader::Stall;
use super::wire;
use crate::clock::StampClock;
use crate::guards::disk_copies::Incarnations;
use crate::guards::disk_space::LastDiskUsage;
use crate::guards::divergence::{DivergedMember, find_diverged};
use crate::guards::floor::{explain_too_old, floor_of};
use crate::guards::rollback::RollbackGuard;
use crate::metrics::counters::RaftCounters;
use crate::peers::addresses::MovedMembers;
use crate::peers::heard::Contacts;
use crate::peers::round_trips::RoundTrips;
use crate::peers::transport::PeerError;
use crate::replica::{EntryDigest, Replica};
use crate::storage::DiskWatch;
use crate::storage::identity::Identity;

/// openraft's handle with this crate's types.
pub(super) type RaftNode<R> = Arc<Erased<Raft<TypeConfig<R>, StateMachine<R>>>>;

type WatchSenderOf<R, T> = <<R as AsyncRuntime>::Watch as Watch>::Sender<T>;
pub(crate) type WatchReceiverOf<R, T> = <<R as AsyncRuntime>::Watch as Watch>::Receiver<T>;

/// Number of digests in a heartbeat, the newest ones: enough for a common index with a member that is slightly behind.
const DIGESTS_SENT: usize = 4;

/// How long a node waits for its peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    pub(crate) heartbeat: Duration,
    pub(super) election_min: Duration,
    /// How long a follower waits for the answer of a leader that it suspects.
    pub(super) probe: Duration,
    /// Silence after which a leader no longer counts as known.
    pub(crate) leader_silence: Duration,
    /// Time without any progress of a waiting entry after which a leader cannot commit.
    pub(super) stall: Duration,
    /// A disk is quick if its operations take less than this.
    pub(super) quick_disk: Duration,
    /// The leader ends an append stream if an answer is overdue for twice this time, or longer if the member's disk is slow.
    pub(super) append_idle: Duration,
    /// Silence after which either end stops a snapshot transfer.
    pub(super) snapshot_idle: Duration,
}

/// What a peer reported with its last heartbeat.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerReport {
    pub(crate) rules_version: u32,
    digests: Vec<EntryDigest>,
    /// Its last row of the usage record, and how many rows it lacks.
    pub(super) rows: (u64, u64),
    pub(super) disk_wait: Duration,
}

pub(crate) struct Shared<R: AsyncRuntime>(Erased<SharedFields<R>>);

impl<R: AsyncRuntime> Deref for Shared<R> {
    type Target = SharedFields<R>;

    fn deref(&self) -> &SharedFields<R> {
        &self.0
    }
}

pub(crate) struct SharedFields<R: AsyncRuntime> {
    pub(crate) identity: Identity,
    pub(crate) timeouts: Timeouts,
    /// The newest rules version that this member supports.
    pub(crate) rules_version: u32,
    pub(crate) clock: Arc<StampClock<R>>,
    pub(crate) replica: Arc<Replica>,
    /// When this node last heard from each member, and from a leader.
    pub(crate) contacts: Contacts<R>,
    pub(crate) round_trips: RoundTrips,
    pub(crate) elections: Elections<R>,
    /// Which processes of the members take part.
    pub(crate) incarnations: Incarnations<R>,
    /// What the members have acknowledged, and whether this one may vote.
    pub(crate) rollback: RollbackGuard,
    pub(super) log_needs: LogNeeds<R>,
    pub(crate) disk_usage: LastDiskUsage,
    pub(crate) disk: Arc<DiskWatch>,
    /// The last term in which this node has given way as the leader. 0: none.
    pub(super) gave_way_in: AtomicU64,
    /// The last term in which this node has handed leadership over because no quorum answered it. 0: none.
    pub(super) unanswered_in: AtomicU64,
    /// Set while this node leads and cannot commit.
    pub(crate) stall: Mutex<Option<Stall>>,
    /// Set when Raft has been built.
    pub(super) raft: OnceLock<RaftNode<R>>,
    metrics: Arc<RaftCounters>,
    reports: Mutex<BTreeMap<NodeId, PeerReport>>,
    pub(crate) moved: MovedMembers,
    /// Members whose book differs from a majority's and that were already logged.
    diverged: Mutex<BTreeSet<NodeId>>,
    // In a mutex, because the runtimes' senders are not `Sync`.
    fatal: Mutex<WatchSenderOf<R, Option<String>>>,
    stopping: Mutex<WatchSenderOf<R, bool>>,
    /// The member whose stream of log entries has ended last.
    stream_ended: Mutex<WatchSenderOf<R, Option<NodeId>>>,
}

/// Lives as long as a member's stream of log entries. The stream ends with its connection, so also with that member's process.
pub(super) struct OpenStream<R: AsyncRuntime>(pub(super) Arc<Shared<R>>, pub(super) NodeId);

impl<R: AsyncRuntime> Drop for OpenStream<R> {
    fn drop(&mut self) {
        self.0.stream_ended.lock().send_if_modified(|last| {
            *last = Some(self.1);
            true
        });
    }
}

impl<R: AsyncRuntime> Shared<R> {
    pub(crate) fn new(
        identity: Identity,
        timeouts: Timeouts,
        rules_version: u32,
        clock: Arc<StampClock<R>>,
        replica: Arc<Replica>,
        metrics: Arc<RaftCounters>,
        disk: Arc<DiskWatch>,
    ) -> Self {
        let (fatal, _) = R::Watch::channel(None);
        let (stopping, _) = R::Watch::channel(false);
        let fields = SharedFields {
            incarnations: Incarnations::new(identity.node_id),
            identity,
            timeouts,
            rules_version,
            clock,
            replica,
            contacts: Contacts::default(),
            round_trips: RoundTrips::default(),
            elections: Elections::default(),
            rollback: RollbackGuard::default(),
            log_needs: LogNeeds::default(),
            disk_usage: LastDiskUsage::default(),
            disk,
            gave_way_in: AtomicU64::new(0),
            unanswered_in: AtomicU64::new(0),
            stall: Mutex::default(),
            raft: OnceLock::new(),
            metrics,
            reports: Mutex::default(),
            moved: MovedMembers::default(),
            diverged: Mutex::default(),
            fatal: Mutex::new(fatal),
            stopping: Mutex::new(stopping),
            stream_ended: Mutex::new(R::Watch::channel(None).0),
        };
        Shared(Erased::new(fields))
    }

    /// Changes at the end of each [`OpenStream`].
    pub(super) fn ended_streams(&self) -> WatchReceiverOf<R, Option<NodeId>> {
        self.stream_ended.lock().subscribe()
    }

    /// Ends every task of [`Shared::run_until_stop`].
    pub(super) fn begin_stop(&self) {
        self.stopping.lock().send_if_different(true);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopping.lock().borrow_watched()
    }

    /// Runs `task` until it ends or the node stops.
    pub(crate) fn run_until_stop(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        self.run_until_stop_boxed(task.boxed())
    }

    fn run_until_stop_boxed(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let mut stopping = self.stopping.lock().subscribe();
        async move {
            let stopped = async move {
                // The tasks keep `Shared` and its sender alive, so only a stop ends this wait.
                let _ = stopping.wait_until(|stopping| *stopping).await;
            };
            R::select2(stopped, task).await;
        }
        .boxed()
    }

    pub(crate) fn me(&self) -> NodeId {
        self.identity.node_id
    }

    pub(super) fn has_given_way_in(&self, term: u64) -> bool {
        // The stored 0 means "never", so it must not match term 0.
        self.gave_way_in.load(Ordering::Relaxed) == term.max(1)
    }

    /// Stops this node because of a fatal error. Keeps the first reason. Returns whether `why` is the first.
    pub(crate) fn fail(&self, why: impl Into<String>) -> bool {
        let why = why.into();
        self.fatal.lock().send_if_modified(|held| {
            let first = held.is_none();
            if first {
                if !crate::peers::addresses::is_removal(self.me(), &why) {
                    tracing::error!(node = self.me(), "this node stops after a fatal error: {why}");
                }
                *held = Some(why);
            }
            first
        })
    }

    pub(crate) fn watch_fatal(&self) -> WatchReceiverOf<R, Option<String>> {
        self.fatal.lock().subscribe()
    }

    pub(crate) fn fatal(&self) -> Option<String> {
        self.fatal.lock().borrow_watched().clone()
    }

    /// The membership that this node uses. `None` before Raft runs.
    pub(crate) fn membership(&self) -> Option<Arc<RaftStoredMembership>> {
        self.raft.get().map(|raft| raft.metrics().borrow_watched().membership_config.clone())
    }

    pub(crate) fn member(&self, id: NodeId) -> Option<Member> {
        self.membership().and_then(|m| m.get_node(&id).cloned())
    }

    pub(crate) fn voters(&self) -> Vec<NodeId> {
        let Some(membership) = self.membership() else { return Vec::new() };
        // Each entry's stamp needs this, and openraft's `voter_ids` builds three sets.
        let mut voters: Vec<NodeId> = membership.get_joint_config().iter().flatten().copied().collect();
        voters.sort_unstable();
        voters.dedup();
        voters
    }

    /// What this node tells the others about the members' acknowledgements.
    pub(crate) fn report_acknowledgements(&self) -> Vec<v1::Acknowledged> {
        // On the leader, the replication metrics show the last entry that the leader itself has synced.
        let synced = self.raft.get().and_then(|raft| {
            let metrics = raft.metrics();
            let seen = metrics.borrow_watched();
            let own = seen.replication.as_ref().and_then(|matched| matched.get(&self.me())?.as_ref());
            own.map(position)
        });
        self.rollback.build_report(synced)
    }

    /// Notes what a member has acknowledged, before Raft counts it. The member answers after a sync. Answers to snapshots do not
    /// count: it also accepts one that it does not need, before it has synced its log up to there.
    pub(super) fn note_acknowledged(&self, member: NodeId, outcome: &AppendResult<TypeConfig<R>>) {
        if let Ok(Some(last)) = outcome {
            self.rollback.record_acknowledgement(member, position(last));
        }
    }

    /// Notes what another member knows of the members' acknowledgements.
    pub(crate) fn note_acknowledgements(&self, from: NodeId, report: &[v1::Acknowledged]) {
        self.rollback.record_report(from, report);
        self.update_election_permission();
    }

    /// Lets Raft start elections only while this member may vote.
    pub(super) fn update_election_permission(&self) {
        let Some(raft) = self.raft.get() else { return };
        // Raft shows an empty membership until it runs.
        if let Some(membership) = self.membership().filter(|membership| membership.log_id().is_some()) {
            self.rollback.set_voters(membership.get_joint_config());
        }
        raft.runtime_config().elect(self.rollback.may_vote());
    }

    /// Refuses a leader that this member must not follow.
    pub(super) fn check_leader(&self, vote: Option<&v1::BallotVote>) -> Result<(), PeerError> {
        match vote {
            Some(vote) if !self.rollback.may_follow(vote.term) => Err(PeerError::Unreachable(format!(
                "node {} lacks entries that it acknowledged to the leader of a later term than {}",
                self.me(),
                vote.term
            ))),
            _ => Ok(()),
        }
    }

    /// This node as the sender of a message.
    pub(crate) fn sender(&self) -> v1::Identity {
        v1::Identity { run: self.incarnations.own_id(), ..wire::encode_identity(&self.identity) }
    }

    /// The head of a message to another node.
    pub(crate) fn envelope(&self, to: &Identity) -> v1::Envelope {
        wire::envelope(self.sender(), to)
    }

    /// Notes copies of members' disks that another member reports. Stops this node if it runs with one.
    pub(super) fn note_disk_copies(&self, copies: &[v1::DiskCopy]) {
        match self.incarnations.note_reported_copies(copies) {
            // The new address may belong to the copy. The real member will report its address again.
            Ok(copied) => {
                for member in copied {
                    self.moved.forget(member);
                }
            }
            Err(why) => {
                self.fail(why);
            }
        }
    }

    /// Checks that a message is for this node, and that its sender has the disk that the membership names and no copy of it. This
    /// node may be behind and not know the sender yet. Such a sender only has to be in the same cluster and must not be a removed
    /// member.
    pub(super) fn check_request(&self, envelope: &Option<v1::Envelope>) -> Result<Identity, PeerError> {
        let envelope = envelope.as_ref().ok_or_else(|| PeerError::Malformed("envelope is missing".into()))?;
        if envelope.group != GROUP {
            return Err(PeerError::WrongIdentity(format!("this node has no group {}", envelope.group)));
        }
        let from = wire::decode_identity(envelope.from.clone())?;
        let to = wire::decode_identity(envelope.to.clone())?;
        if from.cluster_id != self.identity.cluster_id || to != self.identity {
            return Err(PeerError::WrongIdentity(format!(
                "{from} called {to}, but this is {}",
                self.identity
            )));
        }
        match self.member(from.node_id) {
            Some(member) if member.disk_id != from.disk_id => Err(PeerError::WrongIdentity(format!(
                "{from} is unknown: the cluster has node {} on disk {}",
                from.node_id, member.disk_id
            ))),
            Some(_) => {
                match self.incarnations.note_call(from.node_id, wire::incarnation_of(&envelope.from)) {
                    Ok(()) => Ok(from),
                    Err(why) => Err(PeerError::WrongIdentity(why)),
                }
            }
            None => match self.explain_refusal(&from) {
                Some(why) => Err(PeerError::WrongIdentity(why)),
                None => Ok(from),
            },
        }
    }

    /// Checks that an answer comes from the member that was called. `sent_at` is the time of the question, if it is known.
    pub(crate) fn check_answer(
        &self,
        envelope: &Option<v1::Envelope>,
        called: &Identity,
        sent_at: Option<R::Instant>,
    ) -> Result<(), PeerError> {
        let envelope = envelope.as_ref().ok_or_else(|| PeerError::Malformed("envelope is missing".into()))?;
        let from = wire::decode_identity(envelope.from.clone())?;
        let to = wire::decode_identity(envelope.to.clone())?;
        if from == *called && to == self.identity {
            let answered =
                self.incarnations.note_answer(from.node_id, wire::incarnation_of(&envelope.from), sent_at);
            return answered.map_err(PeerError::WrongIdentity);
        }
        Err(PeerError::WrongIdentity(format!("{} called {called}, but {from} answered {to}", self.identity)))
    }

    /// The members' clocks as this node sees them now.
    pub(super) fn member_clocks(&self) -> Vec<v1::MemberClock> {
        let now_ms = self.clock.wall_ms();
        let clock = |(node_id, sample): (NodeId, crate::clock::ClockSample)| v1::MemberClock {
            node_id,
            clock_ms: now_ms.saturating_add_signed(sample.offset_ms),
            age_ms: sample.age.as_millis() as u64,
        };
        self.clock.samples().into_iter().map(clock).collect()
    }

    pub(crate) fn digests(&self) -> Vec<v1::DigestAt> {
        let kept = self.replica.digests();
        let newest = &kept[kept.len().saturating_sub(DIGESTS_SENT)..];
        let wire = |d: &EntryDigest| v1::DigestAt {
            index: d.index,
            revision: d.revision,
            digest: Bytes::copy_from_slice(&d.digest.to_be_bytes()),
            rules_version: d.rules_version,
        };
        newest.iter().map(wire).collect()
    }

    pub(super) fn note_peer(&self, id: NodeId, answer: &v1::HeartbeatResponse) {
        let report = PeerReport {
            rules_version: answer.rules_version,
            digests: answer.digests.iter().filter_map(decode_digest).collect(),
            rows: (answer.last_row, answer.rows_missing),
            disk_wait: Duration::from_millis(answer.disk_wait_ms),
        };
        self.give_way_to_old(id, answer.rules_version);
        self.reports().insert(id, report);
        self.note_diverged(&self.diverged_members());
    }

    pub(crate) fn floor(&self) -> u32 {
        floor_of(self.rules_version)
    }

    /// Stops this node if the other one is too old. Once the rules are at the floor, the other one stops instead.
    pub(crate) fn give_way_to_old(&self, other: NodeId, supports: u32) {
        if self.replica.rules_version() < self.floor()
            && let Some(why) = explain_too_old(self.rules_version, other, supports)
        {
            self.fail(why);
        }
    }

    /// Whether most voters have reported that they support the floor, and none is known to be too old.
    pub(crate) fn may_raise_to_floor(&self) -> bool {
        let voters = self.voters();
        let supports = |id: &&NodeId| self.rules_of(**id) >= Some(self.floor());
        self.fatal().is_none() && voters.iter().filter(supports).count() * 2 > voters.len()
    }

    /// The rules version that a member has reported to this node.
    pub(crate) fn rules_of(&self, id: NodeId) -> Option<u32> {
        if id == self.me() {
            Some(self.rules_version)
        } else {
            self.reports().get(&id).map(|report| report.rules_version)
        }
    }

    /// Notes the rules version of a node that has sent no report yet. 0: the node sent no version.
    pub(crate) fn note_rules(&self, id: NodeId, rules_version: u32) {
        if rules_version > 0 {
            self.reports().entry(id).or_insert(PeerReport { rules_version, ..PeerReport::default() });
        }
    }

    pub(super) fn reports(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerReport>> {
        self.reports.lock()
    }

    /// Voters whose book differs from a majority's.
    pub(super) fn diverged_members(&self) -> Vec<DivergedMember> {
        let mine = self.replica.digests();
        let mut digests: BTreeMap<NodeId, Vec<EntryDigest>> = {
            let reports = self.reports();
            if mine.is_empty() || reports.is_empty() {
                return Vec::new();
            }
            reports.iter().map(|(id, report)| (*id, report.digests.clone())).collect()
        };
        digests.insert(self.me(), mine);
        find_diverged(&self.voters(), &digests)
    }

    /// Counts and logs members whose book was not known to differ. Stops this node if it is one of them.
    fn note_diverged(&self, diverged: &[DivergedMember]) {
        let mut known = self.diverged.lock();
        for one in diverged.iter().filter(|one| !known.contains(&one.node_id)) {
            self.metrics.digest_mismatches.fetch_add(1, Ordering::Relaxed);
            tracing::error!(node = self.me(), odd = one.node_id, index = one.index, "{one}");
        }
        *known = diverged.iter().map(|one| one.node_id).collect();
        drop(known);
        if let Some(me) = diverged.iter().find(|one| one.node_id == self.me()) {
            self.fail(me.to_string());
        }
    }

    /// Stops this node because another node found that its book differs from a majority's.
    pub(super) fn fail_as_diverged(&self, reporter: NodeId, digests: &[v1::DigestAt]) {
        let mine = self.replica.digests();
        let differs = digests.iter().filter_map(decode_digest).find_map(|theirs| {
            let mine = mine.iter().find(|mine| mine.index == theirs.index && mine.digest != theirs.digest)?;
            Some(format!(
                ": after log index {} its digest is {:032x}, and that of node {reporter} is {:032x}",
                mine.index, mine.digest, theirs.digest
            ))
        });
        // The first difference may be older than the digests in the heartbeat.
        let differs = differs.unwrap_or_default();
        let why = format!(
            "node {reporter} found that this node's book differs from that of a majority{differs}. Keep the data \
             directory to find the cause: a bug, or broken hardware"
        );
        if self.fail(why) {
            self.metrics.digest_mismatches.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn decode_digest(wire: &v1::DigestAt) -> Option<EntryDigest> {
    let digest = u128::from_be_bytes(wire.digest.as_ref().try_into().ok()?);
    // The first release does not send its version, and only supports the first one.
    let rules_version = wire.rules_version.max(RULES_VERSION_FIRST);
    Some(EntryDigest { index: wire.index, revision: wire.revision, rules_version, digest })
}

impl<R: AsyncRuntime> Shared<R> {
    /// How many rows of the usage record a member lacks, as far as this node has heard. `u64::MAX`: that is not known.
    pub(crate) fn rows_missing(&self, id: NodeId) -> u64 {
        let (own_last_row, own_missing) =
            self.replica.record().map_or((0, 0), |record| record.completeness());
        let (last_row, missing) = if id == self.me() {
            (own_last_row, own_missing)
        } else {
            self.reports().get(&id).map_or((0, 0), |report| report.rows)
        };
        // If a member reports no last row (0) although this node has rows, its count says nothing.
        if last_row == 0 && own_last_row > 0 { u64::MAX } else { missing }
    }
}

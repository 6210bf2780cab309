//! The `Backups` service: takes a backup of this node's book, and streams it to the caller. The backup has every
//! command that was acknowledged before the call.
//!
//! A follower can send a backup too. It first asks the leader for the *read point*, the leader's current revision, and
//! waits until it has applied that revision.

use std::sync::Arc;

use holdfast_ledger::BookSnapshot;
use holdfast_proto::v1::backups_client::BackupsClient;
use holdfast_proto::{ErrorReason, Failure, v1};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::api::{Context, access, deadline, failures};
use crate::backup::{BackupSender, make_head};
use crate::limits::{BACKUP_MESSAGES_WAITING, BACKUP_POLL};
use crate::propose::LeaderAt;
use crate::raft::{MemberStatus, ReadError};
use crate::storage::backup_note;
use crate::usage::RowsError;

pub(crate) struct BackupsService {
    pub(crate) cx: Arc<Context>,
}

type Part = Result<v1::SaveBackupResponse, Status>;
type Parts = BoxStream<v1::SaveBackupResponse>;

#[tonic::async_trait]
impl v1::backups_server::Backups for BackupsService {
    async fn save(&self, request: Request<v1::SaveBackupRequest>) -> Result<Response<Parts>, Status> {
        let begun = self.begin(request).await;
        if begun.is_ok() {
            self.cx.record_own_backup().await;
        }
        self.cx.answer(begun)
    }

    async fn read_point(
        &self,
        request: Request<v1::ReadPointRequest>,
    ) -> Result<Response<v1::ReadPointResponse>, Status> {
        let report = request.get_ref().clone();
        let confirmed = self.confirm_read_point(request).await;
        if confirmed.is_ok() {
            self.cx.record_reported_backup(&report).await;
        }
        self.cx.answer(confirmed)
    }
}

impl BackupsService {
    async fn begin(&self, request: Request<v1::SaveBackupRequest>) -> Result<Parts, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let permit = self.cx.backups.try_acquire_permit().ok_or_else(|| {
            let message =
                "this node already sends a backup; take this one from another node, or try again later";
            Failure::new(ErrorReason::Overloaded, message).with_metadata("ceiling", "backups")
        })?;
        self.wait_for_read_point(at).await?;
        let v1::SaveBackupRequest { with_usage, with_gaps } = request.into_inner();
        let record = self.cx.node.record();
        // Unless the caller accepts gaps, this node must have every row of the usage record that is still kept.
        if with_usage
            && !with_gaps
            && let Some(numbers) = record.missing(record.kept()).into_iter().next()
        {
            return Err(RowsError::Lacks(numbers).into());
        }
        let (sender, book, parts) = self.cx.begin_backup(permit, with_usage, at).await?;
        let metrics = Arc::clone(&self.cx.metrics);
        let disk = self.cx.backups.disk();
        let at_s = sender.head.taken_at_ms / 1_000;
        let revision = book.header().revision;
        // The task ends by itself when the caller has gone, and when the node stops.
        drop(tokio::task::spawn_blocking(move || {
            if sender.run(book) {
                tracing::info!(revision, "sent a backup");
                if let Err(error) = backup_note::store(disk.as_ref(), at_s) {
                    tracing::warn!("cannot note the time of the backup: {error}");
                }
                metrics.note_backup(at_s);
            }
        }));
        Ok(Box::pin(ReceiverStream::new(parts)))
    }

    /// Waits until this member has applied every command that was acknowledged before this call.
    async fn wait_for_read_point(&self, at: Instant) -> Result<(), Failure> {
        let leader = match self.cx.node.read_barrier(deadline::to_raft_instant(at)).await {
            Ok(()) => return Ok(()),
            Err(ReadError::NotLeader(Some(leader))) if leader.node_id != self.cx.node_id => leader,
            Err(error) => return Err(failures::from_read_error(error)),
        };
        let revision = self.ask_leader(&leader, at).await?;
        while self.cx.replica().revision() < revision {
            if Instant::now() >= at {
                let message =
                    format!("this node has not applied revision {revision} in time; ask another node");
                return Err(Failure::new(ErrorReason::DroppedLate, message));
            }
            tokio::time::sleep(BACKUP_POLL).await;
        }
        Ok(())
    }

    async fn ask_leader(&self, leader: &LeaderAt, at: Instant) -> Result<u64, Failure> {
        let LeaderAt { node_id, client_address } = leader;
        let unconfirmed = |reason, why: &str| {
            let message =
                format!("the leader, node {node_id} at {client_address}, did not confirm the backup: {why}");
            Failure::new(reason, message)
        };
        let within = at.saturating_duration_since(Instant::now());
        let asking = async {
            let channel = self.cx.channel_to(client_address, within).await;
            let channel = channel.map_err(|error| unconfirmed(ErrorReason::NoQuorum, &error.to_string()))?;
            let request = access::request_as_caller(v1::ReadPointRequest {
                cluster_id: self.cx.cluster_id.clone(),
                ..Default::default()
            });
            let answer = BackupsClient::new(channel).read_point(request).await;
            let answer = answer.map_err(|status| match Failure::from_status(&status) {
                Some(failure) => failure,
                None => unconfirmed(ErrorReason::NoQuorum, status.message()),
            })?;
            Ok::<u64, Failure>(answer.into_inner().revision)
        };
        match timeout(within, asking).await {
            Ok(revision) => revision,
            Err(_) => Err(unconfirmed(ErrorReason::NoQuorum, "there was no answer in time")),
        }
    }

    async fn confirm_read_point(
        &self,
        request: Request<v1::ReadPointRequest>,
    ) -> Result<v1::ReadPointResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let caller_cluster = &request.get_ref().cluster_id;
        if *caller_cluster != self.cx.cluster_id {
            let message =
                format!("this node belongs to cluster {:?}, not to {caller_cluster:?}", self.cx.cluster_id);
            return Err(Failure::new(ErrorReason::WrongIdentity, message));
        }
        self.cx.wait_for_read_point(false, at).await?;
        Ok(v1::ReadPointResponse { revision: self.cx.replica().revision() })
    }
}

impl Context {
    /// Takes a snapshot of this member's book. [`BackupSender::run`] then gives the parts of the backup to the
    /// receiver.
    pub(crate) async fn begin_backup(
        &self,
        permit: OwnedSemaphorePermit,
        with_usage: bool,
        at: Instant,
    ) -> Result<(BackupSender, BookSnapshot, mpsc::Receiver<Part>), Failure> {
        let members = self.wait_for_stable_members(at).await?;
        let book = self.replica().begin_snapshot();
        let record = with_usage.then(|| Arc::clone(self.node.record()));
        let head = v1::BackupHead {
            cluster_id: self.cluster_id.clone(),
            taken_at_ms: self.now_ms(),
            members: members.iter().map(encode_member).collect(),
            ..make_head(&book, self.node.record())
        };
        let (parts, stream) = mpsc::channel(BACKUP_MESSAGES_WAITING);
        let backups = &self.backups;
        let sender = BackupSender {
            disk: backups.disk(),
            free_bytes_min: backups.free_bytes_min(),
            head,
            record,
            parts,
            stop: self.stop.clone(),
            runtime: Handle::current(),
            _permit: permit,
        };
        Ok((sender, book, stream))
    }

    /// The members, once no change of them is under way.
    async fn wait_for_stable_members(&self, at: Instant) -> Result<Vec<MemberStatus>, Failure> {
        loop {
            let status = self.node.status();
            if !status.members_change {
                return Ok(status.members);
            }
            if Instant::now() >= at {
                let message = "the nodes of the cluster are changing, so no backup was taken; try again when \
                               `holdfast member list` shows the result";
                return Err(Failure::new(ErrorReason::DroppedLate, message));
            }
            tokio::time::sleep(BACKUP_POLL).await;
        }
    }
}

fn encode_member(member: &MemberStatus) -> v1::BackupMember {
    v1::BackupMember {
        id: member.node_id,
        client_address: member.member.client_address.clone(),
        peer_address: member.member.peer_address.clone(),
        voter: member.is_voter,
    }
}

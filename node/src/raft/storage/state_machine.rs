//! openraft's state machine on [`Replica`]: applies log entries and makes snapshots.
//!
//! Applying entries also produces the rows of the usage record, which has its own files and is not part of a snapshot.
//!
//! Raft's core, the state machine and the peers' calls share one thread. So nothing here may hold it for long, or heartbeats
//! would be late: long work goes to [`Offload`]. No heartbeat takes the book's lock, and the core never waits for the state
//! machine: it only puts commands into a queue ([`crate::limits::raft::STATE_MACHINE_QUEUE_MAX`]).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use holdfast_ledger::BookSnapshot;
use holdfast_proto::log::{EntryError, has_large_command};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use openraft_rt::AsyncRuntime;

use crate::failpoints::{self, Point};
use crate::limits::LARGE_COMMAND_BYTES;
use crate::limits::raft::{APPLY_ENTRIES_INLINE_MAX, APPLY_ENTRIES_PER_PART};
use crate::metrics::counters::RaftCounters;
use crate::raft::snapshot::loading::load_snapshot;
use crate::raft::snapshot::{Offload, OpenSnapshot, SnapshotFiles, build_snapshot};
use crate::raft::types::{
    ApplyResult, CommittedLeader, Payload, RaftLogId, RaftMembership, RaftSnapshotMeta, RaftStoredMembership,
    TypeConfig,
};
use crate::replica::{AppliedCommands, Replica};
use crate::storage::disk::is_full;
use crate::usage::UsageRecord;

type Snapshot = openraft::Snapshot<CommittedLeader, RaftMembership, OpenSnapshot>;

/// The state machine that openraft calls.
pub struct StateMachine<R> {
    replica: Arc<Replica>,
    files: Arc<SnapshotFiles>,
    offload: Offload,
    metrics: Arc<RaftCounters>,
    last_applied: Option<RaftLogId>,
    membership: RaftStoredMembership,
    runtime: std::marker::PhantomData<fn() -> R>,
}

impl<R> StateMachine<R> {
    /// A state machine on an empty replica. openraft restores the newest snapshot and replays the log after it.
    pub fn new(
        replica: Arc<Replica>,
        files: Arc<SnapshotFiles>,
        offload: Offload,
        metrics: Arc<RaftCounters>,
    ) -> Self {
        StateMachine {
            replica,
            files,
            offload,
            metrics,
            last_applied: None,
            membership: RaftStoredMembership::default(),
            runtime: std::marker::PhantomData,
        }
    }
}

impl<R: AsyncRuntime> StateMachine<R> {
    /// Restores the book from the newest snapshot on disk, if there is one.
    pub(crate) async fn restore_newest(&mut self) -> io::Result<()> {
        match self.files.newest() {
            Some((meta, snapshot)) => {
                RaftStateMachine::<TypeConfig<R>>::install_snapshot(self, &meta, snapshot).await
            }
            None => Ok(()),
        }
    }

    /// Lets another thread write the full blocks of the usage record, and waits if too many are left.
    async fn write_rows(&self) -> io::Result<()> {
        let Some(record) = self.replica.record() else { return Ok(()) };
        if record.is_behind() {
            let record = record.clone();
            return self.offload.run::<R, _>(move || record.write()).await;
        }
        match self.offload {
            Offload::Threads => record.wake_writer()?,
            // The record remembers an error, and its keeper stops the node.
            Offload::Inline if record.needs_writer() => drop(record.write()),
            Offload::Inline => {}
        }
        Ok(())
    }

    fn snapshot_builder(&self) -> SnapshotBuilder<R> {
        SnapshotBuilder {
            frozen: Some(self.replica.begin_snapshot()),
            record: self.replica.record().cloned(),
            meta: RaftSnapshotMeta {
                last_log_id: self.last_applied,
                last_membership: self.membership.clone(),
            },
            files: self.files.clone(),
            offload: self.offload.clone(),
            metrics: self.metrics.clone(),
            runtime: std::marker::PhantomData,
        }
    }
}

/// Whether these entries are too much work for Raft's thread.
fn may_take_long<R: AsyncRuntime>(part: &[io::Result<EntryResponder<TypeConfig<R>>>]) -> bool {
    part.len() > APPLY_ENTRIES_INLINE_MAX
        || part.iter().flatten().any(|(entry, _)| match &entry.payload {
            EntryPayload::Normal(Payload(bytes)) => has_large_command(bytes, LARGE_COMMAND_BYTES),
            EntryPayload::Blank | EntryPayload::Membership(_) => false,
        })
}

/// Applies entries, on any thread.
struct Applier {
    replica: Arc<Replica>,
    metrics: Arc<RaftCounters>,
}

/// The last applied entry, and the last membership among the applied entries.
#[derive(Default)]
struct AppliedPart {
    last: Option<RaftLogId>,
    membership: Option<RaftStoredMembership>,
}

impl Applier {
    fn apply<R: AsyncRuntime>(
        &self,
        part: Vec<Result<EntryResponder<TypeConfig<R>>, io::Error>>,
    ) -> io::Result<AppliedPart> {
        let mut done = AppliedPart::default();
        for next in part {
            let (entry, responder) = next?;
            let applied = match entry.payload {
                EntryPayload::Blank => ApplyResult(None),
                EntryPayload::Membership(membership) => {
                    failpoints::hit(Point::MembershipApply)?;
                    done.membership = Some(RaftStoredMembership::new(Some(entry.log_id), membership));
                    ApplyResult(None)
                }
                EntryPayload::Normal(Payload(bytes)) => {
                    failpoints::hit(Point::Apply)?;
                    ApplyResult(self.apply_commands(&entry.log_id, bytes, responder.is_some())?)
                }
            };
            self.replica.set_term(entry.log_id.leader_id.term);
            done.last = Some(entry.log_id);
            failpoints::hit(Point::Applied)?;
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        Ok(done)
    }

    /// Applies an entry of commands. Returns their answers if `answer` is set.
    fn apply_commands(
        &self,
        at: &RaftLogId,
        bytes: Bytes,
        answer: bool,
    ) -> io::Result<Option<AppliedCommands>> {
        let index = at.index;
        let term = at.leader_id.term;
        let size = bytes.len();
        let began = self.metrics.begin();
        let unreadable = |e: EntryError| {
            let what = format!(
                "log entry {index} cannot be applied: {e}. This node must not skip it, or its book would differ from \
                 the others'; start a program at least as new as the one that wrote the entry"
            );
            io::Error::new(io::ErrorKind::InvalidData, what)
        };
        let (commands, applied) = if answer {
            let applied = self.replica.apply(index, term, bytes).map_err(unreadable)?;
            (applied.answers.len(), Some(applied))
        } else {
            (self.replica.apply_quietly(index, term, bytes).map_err(unreadable)?, None)
        };
        self.metrics.record_apply(began, commands, size);
        Ok(applied)
    }
}

impl<R: AsyncRuntime> RaftStateMachine<TypeConfig<R>> for StateMachine<R> {
    type SnapshotData = OpenSnapshot;
    type SnapshotBuilder = SnapshotBuilder<R>;

    async fn applied_state(&mut self) -> Result<(Option<RaftLogId>, RaftStoredMembership), io::Error> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig<R>>, io::Error>> + Unpin + Send,
    {
        let mut parts = entries.ready_chunks(APPLY_ENTRIES_PER_PART);
        while let Some(part) = parts.next().await {
            let applier = Applier { replica: self.replica.clone(), metrics: self.metrics.clone() };
            let applied = if may_take_long::<R>(&part) {
                self.offload.run::<R, _>(move || applier.apply::<R>(part)).await?
            } else {
                applier.apply::<R>(part)?
            };
            self.last_applied = applied.last.or(self.last_applied);
            if let Some(membership) = applied.membership {
                self.membership = membership;
            }
            self.write_rows().await?;
        }
        Ok(())
    }

    /// Postpones a snapshot for which the disk has no room, and leaves the room to the log.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let files = self.files.clone();
        match self.offload.run::<R, _>(move || files.has_room()).await {
            Ok(false) if !force => {
                tracing::warn!("the disk has no room for another snapshot, so the log grows; make room");
                None
            }
            Err(error) => {
                tracing::warn!("cannot find out whether the disk has room for a snapshot: {error}");
                Some(self.snapshot_builder())
            }
            Ok(_) => Some(self.snapshot_builder()),
        }
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.snapshot_builder()
    }

    async fn install_snapshot(
        &mut self,
        meta: &RaftSnapshotMeta,
        snapshot: OpenSnapshot,
    ) -> Result<(), io::Error> {
        failpoints::hit(Point::InstallLoad)?;
        sync_rows::<R>(&self.offload, self.replica.record().cloned()).await?;
        let (book, snapshot) = load_snapshot::<R>(&self.offload, snapshot).await?;
        failpoints::hit(Point::InstallAdopt)?;
        self.files.adopt(snapshot, meta)?;
        let replaced = self.replica.restore(book, meta.last_log_id.map_or(0, |id| id.index));
        self.offload.discard::<R>(replaced);
        self.replica.set_term(meta.last_log_id.map_or(0, |id| id.leader_id.term));
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.metrics.record_snapshot_installed();
        failpoints::hit(Point::Installed)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.files.newest().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

async fn sync_rows<R: AsyncRuntime>(offload: &Offload, record: Option<Arc<UsageRecord>>) -> io::Result<()> {
    offload.run::<R, _>(move || record.map_or(Ok(()), |record| record.sync())).await
}

/// Writes a frozen book to a snapshot file.
pub struct SnapshotBuilder<R> {
    /// `None` after it was written.
    frozen: Option<BookSnapshot>,
    record: Option<Arc<UsageRecord>>,
    meta: RaftSnapshotMeta,
    files: Arc<SnapshotFiles>,
    offload: Offload,
    metrics: Arc<RaftCounters>,
    runtime: std::marker::PhantomData<fn() -> R>,
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<TypeConfig<R>> for SnapshotBuilder<R> {
    type SnapshotData = OpenSnapshot;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        failpoints::hit(Point::SnapshotBuild)?;
        let began = self.metrics.begin();
        let frozen =
            self.frozen.take().ok_or_else(|| io::Error::other("this snapshot was already written"))?;
        // The usage rows must be durable first. After the snapshot, a restart no longer replays the entries that
        // produced them.
        let built = match sync_rows::<R>(&self.offload, self.record.clone()).await {
            Ok(()) => build_snapshot::<R>(&self.offload, &self.files, &self.meta, frozen).await,
            Err(error) => Err(error),
        };
        match (built, self.files.newest()) {
            (Ok(snapshot), _) => {
                self.metrics.record_snapshot_built(began, snapshot.bytes);
                failpoints::hit(Point::SnapshotBuilt)?;
                Ok(Snapshot { meta: self.meta.clone(), snapshot })
            }
            // The log still has everything since the snapshot before, so the node need not stop.
            (Err(error), Some((meta, snapshot))) if is_full(error.kind()) => {
                tracing::warn!("cannot write a snapshot, so the log grows: {error}");
                Ok(Snapshot { meta, snapshot })
            }
            (Err(error), _) => Err(error),
        }
    }
}

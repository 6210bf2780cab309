//! Takes backups on a schedule, and removes old ones. An *extra* backup follows soon after a change of access, and at a clean stop.
//!
//! The rows of the usage record are in the backup itself or in separate files, depending on the settings.
//!
//! Each node with `backup.dir` writes its own files, whoever leads. These files are all the state of the schedule. So
//! a restart or another leader causes no gap.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use holdfast_ledger::event::{Event, EventKind};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use crate::api::Context;
use crate::backup::{Folder, RowFiles};
use crate::config::BackupPolicy;
use crate::limits::{
    BACKUP_AHEAD_S, BACKUP_AT_STOP_MAX, BACKUP_CATCH_UP_AT_STOP, BACKUP_DUE_POLL, BACKUP_REST_MIN,
    BACKUP_REST_PER_WORK, BACKUP_RETRY_MAX, BACKUP_RETRY_MIN,
};
use crate::storage::backup_note;

/// The task that takes backups. Dropping it ends a backup that is under way.
pub(super) struct BackupTask {
    task: JoinHandle<()>,
    last_due: oneshot::Sender<()>,
    _cut: CutOnDrop,
}

struct CutOnDrop(watch::Sender<bool>);

impl Drop for CutOnDrop {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

impl BackupTask {
    pub(super) fn spawn(runtime: &Handle, cx: Arc<Context>, policy: BackupPolicy) -> BackupTask {
        let (last_due, is_last_due) = oneshot::channel();
        let (cut, is_cut) = watch::channel(false);
        let task = runtime.spawn(run_backup_schedule(cx, policy, is_last_due, is_cut).boxed());
        BackupTask { task, last_due, _cut: CutOnDrop(cut) }
    }

    /// Takes the last backup. Call it after the node has answered its last call.
    pub(super) async fn finish(self) {
        if self.last_due.send(()).is_ok() && timeout(BACKUP_AT_STOP_MAX, self.task).await.is_err() {
            tracing::warn!(
                seconds = BACKUP_AT_STOP_MAX.as_secs(),
                "the node stops without a last backup, since that takes too long"
            );
        }
    }
}

/// Sets the metrics of backups, and follows the schedule until the node stops. Takes a last backup when `last_due` completes, which is
/// after the node has answered its last call. `cut` ends any backup.
async fn run_backup_schedule(
    cx: Arc<Context>,
    policy: BackupPolicy,
    last_due: oneshot::Receiver<()>,
    cut: watch::Receiver<bool>,
) {
    let disk = cx.backups.disk();
    let sent_s = run_blocking(move || backup_note::load(disk.as_ref())).await.ok().flatten();
    cx.metrics.note_backup(sent_s.unwrap_or(0));
    if policy.dir.as_os_str().is_empty() {
        return;
    }
    cx.metrics.backup_interval.set(Duration::from_millis(policy.every_ms).as_secs_f64());
    cx.metrics.backup_lacks_usage.set((!policy.usage_files && !policy.with_usage).into());
    let folder = Folder::new(policy.dir.clone(), &cx.cluster_id, cx.node_id);
    let schedule = Schedule { cx, policy, folder, cut };
    let saved_revision = schedule.run().await;
    if last_due.await.is_ok() && saved_revision != Some(schedule.cx.node.replica().revision()) {
        schedule.take_last_backup().await;
    }
}

#[derive(Clone)]
struct Schedule {
    cx: Arc<Context>,
    policy: BackupPolicy,
    folder: Folder,
    cut: watch::Receiver<bool>,
}

/// The newest backup in the directory.
struct LastBackup {
    /// In seconds since the Unix epoch. 0: there is none.
    at_s: u64,
    /// `None` if an earlier process has taken it.
    revision: Option<u64>,
    /// No earlier event is a change that the backup lacks.
    next_event: u64,
    /// No change causes another backup before this time.
    rests_until: Instant,
}

impl Schedule {
    /// Takes backups until the node stops. Returns the revision of the last one.
    async fn run(&self) -> Option<u64> {
        let folder = self.folder.clone();
        // If the directory cannot be read, the first backup fails and says why.
        let times = run_blocking(move || folder.list_times()).await.unwrap_or_default();
        let at_s = times.into_iter().rfind(|at_s| !self.is_ahead(*at_s)).unwrap_or(0);
        self.cx.metrics.note_backup(at_s);
        let mut last =
            LastBackup { at_s, revision: None, next_event: 0, rests_until: Instant::now() + BACKUP_REST_MIN };
        self.unless_stopped(self.catch_up()).await?;
        let schedule = self.clone();
        if run_blocking(move || Ok(schedule.needs_another(at_s))).await.unwrap_or(false) {
            last.at_s = 0;
        }
        let mut pause = BACKUP_RETRY_MIN;
        // A backup that has begun is finished, since two must not write to the directory at once.
        while let Some(permit) = self.unless_stopped(self.wait_until_due(&mut last)).await {
            match self.take_backup(permit).await {
                Ok(taken) => (last, pause) = (taken, BACKUP_RETRY_MIN),
                Err(error) => {
                    self.fail("the backup failed; the node tries again", &error);
                    self.unless_stopped(sleep(pause.min(Duration::from_millis(self.policy.every_ms)))).await;
                    pause = (pause * 2).min(BACKUP_RETRY_MAX);
                }
            }
        }
        last.revision
    }

    async fn take_last_backup(&self) {
        // A member that is cut off has an old book. A restore must not take that for the newest.
        let Ok(permit) = timeout(BACKUP_CATCH_UP_AT_STOP, self.wait_for_turn()).await else {
            return tracing::warn!(
                "the node stops without a last backup, since it may lack changes that the cluster has"
            );
        };
        if let Err(error) = self.take_backup(permit).await {
            self.fail("the last backup before the stop failed", &error);
        }
    }

    /// `None` if the node stops first.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut stop = self.cx.stop.clone();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => None,
            result = work => Some(result),
        }
    }

    async fn wait_until_due(&self, last: &mut LastBackup) -> OwnedSemaphorePermit {
        while !self.is_due(last.at_s)
            && !(Instant::now() >= last.rests_until && self.lacks_change_of_access(last))
        {
            sleep(BACKUP_DUE_POLL).await;
        }
        self.wait_for_turn().await
    }

    async fn wait_for_turn(&self) -> OwnedSemaphorePermit {
        loop {
            self.catch_up().await;
            match self.cx.backups.try_acquire_permit() {
                Some(permit) => return permit,
                None => sleep(BACKUP_DUE_POLL).await,
            }
        }
    }

    /// Whether a restore of the last backup could give somebody access again.
    fn lacks_change_of_access(&self, last: &mut LastBackup) -> bool {
        self.cx.node.replica().read(|book| {
            let is_lacking =
                |event: &&Arc<Event>| event.at_ms >= last.at_s * 1_000 && may_end_access(&event.kind);
            let lacking = book.events_from(last.next_event.max(book.first_event())).find(is_lacking);
            last.next_event = lacking.map_or(book.last_event() + 1, |event| event.sequence);
            lacking.is_some()
        })
    }

    /// Whether the last backup must be followed by a new one at once: it belongs to another ledger with the same
    /// cluster id, or its files lack rows that this node has.
    fn needs_another(&self, at_s: u64) -> bool {
        let record = self.cx.node.record();
        let policy = &self.policy;
        let Some(head) = self.folder.head(at_s).filter(|head| head.record != 0) else { return false };
        head.record != self.cx.node.replica().read(|book| record.id_for(book))
            || (policy.usage_files
                && !policy.with_usage
                && RowFiles::new(&policy.dir, &head).lack_rows_of(record))
    }

    /// Whether a time comes from a clock that was ahead. The schedule must not wait for it.
    fn is_ahead(&self, at_s: u64) -> bool {
        at_s > self.cx.node.now_ms() / 1_000 + BACKUP_AHEAD_S
    }

    fn is_due(&self, last_s: u64) -> bool {
        self.cx.node.now_ms() >= last_s * 1_000 + self.policy.every_ms || self.is_ahead(last_s)
    }

    /// Waits until this node has a leader, and has applied what the members had when the wait began. Otherwise a member that is cut
    /// off would write the same old book again and again, and look healthy. It goes by the heartbeats, since a node of a closed
    /// cluster without TLS has no credential with which to ask the leader.
    async fn catch_up(&self) {
        let node = &self.cx.node;
        let mut target_index = u64::MAX;
        loop {
            // Until its first command, a restored ledger has nothing new, and no id for the files of its rows.
            let is_as_restored =
                node.replica().read(|book| book.last_row() > 0 && book.record_began_ms() == 0);
            if node.leader().is_some() && !is_as_restored {
                // A new leader may have removed the end of the log.
                target_index = target_index.min(node.newest_acknowledged());
                if node.status().applied_index >= Some(target_index) {
                    return;
                }
            } else {
                target_index = u64::MAX;
            }
            sleep(BACKUP_DUE_POLL).await;
        }
    }

    /// Takes one backup, and then removes old ones.
    async fn take_backup(&self, permit: OwnedSemaphorePermit) -> io::Result<LastBackup> {
        let cx = &self.cx;
        let began = Instant::now();
        let next_event = cx.node.replica().read(|book| book.last_event() + 1);
        let begun = cx.begin_backup(permit, self.policy.with_usage, began + cx.bounds.deadline).await;
        let (mut sender, book, mut parts) = begun.map_err(|failure| io::Error::other(failure.message))?;
        sender.stop = self.cut.clone();
        let at_s = sender.head.taken_at_ms / 1_000;
        let revision = book.header().revision;
        let rows = RowFiles::new(&self.policy.dir, &sender.head);
        drop(spawn_blocking(move || sender.run(book)));
        // The directory may be on the node's own disk, which needs room for the log and the next snapshot.
        let needed_bytes = cx.node.disk_usage().map_or(0, |usage| usage.needed_bytes);
        let free_bytes_min = needed_bytes.max(cx.backups.free_bytes_min());
        let schedule = self.clone();
        let files = rows.clone();
        let add = move || {
            // The rows leave room for the next backup of the ledger, which may be larger.
            let with_rows = |bytes: u64| schedule.add_rows(&files, free_bytes_min.saturating_add(2 * bytes));
            schedule.folder.add(at_s, std::iter::from_fn(|| parts.blocking_recv()), free_bytes_min, with_rows)
        };
        let path = run_blocking(add).await?;
        tracing::info!(file = %path.display(), revision, "wrote and checked a backup");
        let folder = self.folder.clone();
        let BackupPolicy { keep, every_ms, .. } = self.policy;
        let expired_before_ms = cx.node.now_ms().saturating_sub(cx.node.record().retention.age_ms);
        let prune = move || {
            folder.remove_extra(at_s, every_ms / 1_000)?;
            folder.prune(at_s, keep)?;
            rows.prune(expired_before_ms)
        };
        if let Err(error) = run_blocking(prune).await {
            self.fail("old backups cannot be removed", &error);
        }
        cx.metrics.note_backup(at_s);
        let rests_until = Instant::now() + BACKUP_REST_MIN.max(began.elapsed() * BACKUP_REST_PER_WORK);
        Ok(LastBackup { at_s, revision: Some(revision), next_event, rests_until })
    }

    /// Writes the files of rows. If that fails, the ledger is saved without them.
    fn add_rows(&self, files: &RowFiles, free_bytes_min: u64) -> io::Result<()> {
        let is_stopping = || *self.cut.borrow();
        if self.policy.usage_files && !self.policy.with_usage {
            let written =
                files.write_missing_rows(&self.folder, self.cx.node.record(), free_bytes_min, is_stopping);
            self.cx.metrics.backup_lacks_usage.set(written.is_err().into());
            if let Err(error) = written {
                tracing::warn!(directory = %self.policy.dir.display(), "this backup lacks rows of the usage record: {error}");
            }
        }
        if is_stopping() { Err(io::Error::other("the node stops")) } else { Ok(()) }
    }

    fn fail(&self, what: &str, error: &io::Error) {
        self.cx.metrics.backup_failures.inc();
        tracing::error!(directory = %self.policy.dir.display(), "{what}: {error}");
    }
}

/// A key that is set again may have a new secret, and an act may remove a person.
fn may_end_access(kind: &EventKind) -> bool {
    matches!(kind, EventKind::CredentialSet { .. } | EventKind::Frozen { .. } | EventKind::Acted(_))
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

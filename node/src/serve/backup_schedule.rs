//! Takes backups on a schedule, and removes old ones.
//!
//! The rows of the usage record are in the backup itself or in separate files, depending on the settings.
//!
//! Each node with `backup.dir` writes its own files, whoever leads. These files are all the state of the schedule. So
//! a restart or another leader causes neither an extra backup nor a gap.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::api::Context;
use crate::backup::{Folder, RowFiles};
use crate::config::BackupPolicy;
use crate::limits::{BACKUP_AHEAD_S, BACKUP_DUE_POLL, BACKUP_RETRY_MAX, BACKUP_RETRY_MIN};
use crate::storage::backup_note;

/// Sets the metrics of backups, and follows the schedule until the node stops.
pub(super) async fn run_backup_schedule(cx: Arc<Context>, policy: BackupPolicy) {
    let mut stop = cx.stop.clone();
    let disk = cx.backups.disk();
    let sent_s = run_blocking(move || backup_note::load(disk.as_ref())).await.ok().flatten();
    cx.metrics.note_backup(sent_s.unwrap_or(0));
    if policy.dir.as_os_str().is_empty() {
        return;
    }
    cx.metrics.backup_interval.set(Duration::from_millis(policy.every_ms).as_secs_f64());
    cx.metrics.backup_lacks_usage.set((!policy.usage_files && !policy.with_usage).into());
    let folder = Folder::new(policy.dir.clone(), &cx.cluster_id, cx.node_id);
    let schedule = Schedule { cx, policy, folder };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => {}
        () = schedule.run() => {}
    }
}

#[derive(Clone)]
struct Schedule {
    cx: Arc<Context>,
    policy: BackupPolicy,
    folder: Folder,
}

impl Schedule {
    async fn run(&self) {
        let folder = self.folder.clone();
        // If the directory cannot be read, the first backup fails and says why.
        let times = run_blocking(move || folder.list_times()).await.unwrap_or_default();
        let mut last_s = times.into_iter().rfind(|at_s| !self.is_ahead(*at_s)).unwrap_or(0);
        self.cx.metrics.note_backup(last_s);
        self.catch_up().await;
        let schedule = self.clone();
        if run_blocking(move || Ok(schedule.needs_another(last_s))).await.unwrap_or(false) {
            last_s = 0;
        }
        let mut pause = BACKUP_RETRY_MIN;
        loop {
            while !self.is_due(last_s) {
                sleep(BACKUP_DUE_POLL).await;
            }
            match self.take_backup().await {
                Ok(at_s) => (last_s, pause) = (at_s, BACKUP_RETRY_MIN),
                Err(error) => {
                    self.fail("the backup failed; the node tries again", &error);
                    sleep(pause.min(Duration::from_millis(self.policy.every_ms))).await;
                    pause = (pause * 2).min(BACKUP_RETRY_MAX);
                }
            }
        }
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

    /// Takes one backup, and then removes old ones. Returns its time, in seconds since the Unix epoch.
    async fn take_backup(&self) -> io::Result<u64> {
        let cx = &self.cx;
        let permit = loop {
            self.catch_up().await;
            match cx.backups.try_acquire_permit() {
                Some(permit) => break permit,
                None => sleep(BACKUP_DUE_POLL).await,
            }
        };
        let begun =
            cx.begin_backup(permit, self.policy.with_usage, Instant::now() + cx.bounds.deadline).await;
        let (sender, book, mut parts) = begun.map_err(|failure| io::Error::other(failure.message))?;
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
        let keep = self.policy.keep;
        if let Err(error) = run_blocking(move || folder.prune(at_s, keep).and_then(|()| rows.prune())).await {
            self.fail("old backups cannot be removed", &error);
        }
        cx.metrics.note_backup(at_s);
        Ok(at_s)
    }

    /// Writes the files of rows. If that fails, the ledger is saved without them.
    fn add_rows(&self, files: &RowFiles, free_bytes_min: u64) -> io::Result<()> {
        let is_stopping = || *self.cx.stop.borrow();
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

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

//! Sends a backup to a caller. The node first writes a snapshot of its book to its own disk, and then streams that
//! file.
//!
//! The caller may read as slowly as it wants. A slow caller holds only disk space and one thread, and no row of the book. The
//! blocks of the usage record never change, so they are sent from their segments.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::BookSnapshot;
use holdfast_ledger::rules::ROWS_IN_COLUMNS;
use holdfast_proto::records::encode_record;
use holdfast_proto::v1::save_backup_response::Part;
use holdfast_proto::{ErrorReason, Failure, v1};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tonic::Status;

use super::head::{UsagePart, encode_head, encode_head_with_usage, snapshot_meta};
use super::rows::Piece;
use crate::limits::{
    BACKUP_BLOCK_BYTES, BACKUP_FREE_BYTES_MIN, BACKUP_IDLE, BACKUP_RECORDS_PER_LOOK, BACKUP_RECORDS_PER_STEP,
    BACKUPS_AT_ONCE_MAX,
};
use crate::storage::disk::read_up_to;
use crate::storage::snapshot::{SnapshotError, SnapshotWriter};
use crate::storage::usage::Numbers;
use crate::storage::{Disk, DiskFile};
use crate::usage::UsageRecord;

/// The backups that this node sends.
pub(crate) struct Backups {
    disk: Arc<dyn Disk>,
    free_bytes_min: u64,
    permits: Arc<Semaphore>,
}

impl Backups {
    /// Writes them to `disk` before it sends them. The node stops if the disk has less than `free_bytes_min` free.
    pub(crate) fn new(disk: Arc<dyn Disk>, free_bytes_min: u64) -> Self {
        let free_bytes_min = free_bytes_min.saturating_add(BACKUP_FREE_BYTES_MIN);
        Backups { disk, free_bytes_min, permits: Arc::new(Semaphore::new(BACKUPS_AT_ONCE_MAX)) }
    }

    /// A permit for one more backup. `None`: the maximum number of backups is already running.
    pub(crate) fn try_acquire_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// What a backup leaves free on the disk, bytes.
    pub(crate) fn free_bytes_min(&self) -> u64 {
        self.free_bytes_min
    }
}

/// A backup on its way to a caller.
pub(crate) struct BackupSender {
    pub(crate) disk: Arc<dyn Disk>,
    /// See [`Backups::free_bytes_min`].
    pub(crate) free_bytes_min: u64,
    pub(crate) head: v1::BackupHead,
    /// Set if the backup includes the usage record.
    pub(crate) record: Option<Arc<UsageRecord>>,
    pub(crate) parts: mpsc::Sender<Result<v1::SaveBackupResponse, Status>>,
    /// Becomes true when the node stops.
    pub(crate) stop: watch::Receiver<bool>,
    pub(crate) runtime: Handle,
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// Why a backup was not sent to its end.
enum BackupSendError {
    /// The node or the caller ended it.
    Ended(&'static str),
    /// The disk failed or is full.
    Disk(String),
}

impl From<SnapshotError> for BackupSendError {
    fn from(error: SnapshotError) -> Self {
        BackupSendError::Disk(error.to_string())
    }
}

impl From<io::Error> for BackupSendError {
    fn from(error: io::Error) -> Self {
        BackupSendError::Disk(error.to_string())
    }
}

impl BackupSender {
    /// Blocks until the caller has the whole backup or does not want it any more. Returns whether it was sent to its end. Call it
    /// from a blocking thread.
    pub(crate) fn run(mut self, book: BookSnapshot) -> bool {
        let revision = book.header().revision;
        let sent = self.send(book);
        let is_whole = sent.is_ok();
        match sent {
            Ok(()) => {}
            Err(BackupSendError::Ended(why)) => {
                tracing::warn!(revision, why, "a backup was not sent to its end")
            }
            Err(BackupSendError::Disk(why)) => {
                tracing::warn!(revision, why, "a backup could not be written");
                let message = format!("this node cannot write the backup to its own disk: {why}");
                let status = Failure::new(ErrorReason::Overloaded, message).to_status();
                // The caller may have gone as well.
                drop(self.push(Err(status)));
            }
        }
        is_whole
    }

    fn send(&mut self, book: BookSnapshot) -> Result<(), BackupSendError> {
        let header = book.header();
        let record = self.record.clone();
        let end = header.last_row + 1;
        // Earlier releases would refuse a backup with daily sums.
        let may_have_sums = header.rules_version >= ROWS_IN_COLUMNS;
        let rows = || record.as_ref().map(|record| record.kept().start.min(end)..end);
        let mut progress = v1::BackupProgress {
            revision: header.revision,
            // The count includes the header.
            records: header.records + 1 + rows().map_or(0, |rows| rows.end - rows.start),
            ..Default::default()
        };
        let (file, snapshot_bytes) = self.write(&book, &mut progress)?;
        // From here on only the file is needed. Dropping the snapshot returns its rows to the running book.
        drop(book);

        // Retention may have removed rows meanwhile.
        let usage = rows().map(|numbers| UsagePart { snapshot_bytes, numbers });
        let head = usage
            .as_ref()
            .map_or_else(|| encode_head(&self.head), |usage| encode_head_with_usage(&self.head, usage));
        let mut bytes = head.len() as u64 + snapshot_bytes;
        match &usage {
            Some(usage) => progress.records = progress.records_written + (end - usage.numbers.start),
            None => progress.bytes = bytes,
        }

        self.push(Ok(part(Part::Progress(progress))))?;
        self.push(Ok(part(Part::Block(head.into()))))?;
        self.send_snapshot(file.as_ref(), snapshot_bytes)?;
        if let Some((record, usage)) = record.zip(usage) {
            if may_have_sums {
                bytes += self.send_day_sums(&record, end)?;
            }
            bytes += self.send_rows(&record, usage.numbers, &mut progress)?;
            self.push(Ok(part(Part::Progress(v1::BackupProgress { bytes, ..progress }))))?;
        }
        Ok(())
    }

    /// Sends the file with the snapshot, block by block.
    fn send_snapshot(&mut self, file: &dyn DiskFile, snapshot_bytes: u64) -> Result<(), BackupSendError> {
        let mut offset = 0;
        while offset < snapshot_bytes {
            self.check_disk_space()?;
            let length = (snapshot_bytes - offset).min(BACKUP_BLOCK_BYTES as u64) as usize;
            let block = read_up_to(file, offset, length)?;
            if block.len() < length {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            offset += length as u64;
            self.push(Ok(part(Part::Block(block.into()))))?;
        }
        Ok(())
    }

    /// Sends the daily sums of rows before `end`. Returns their length, bytes.
    fn send_day_sums(&mut self, record: &UsageRecord, end: u64) -> Result<u64, BackupSendError> {
        let mut bytes = 0;
        for head in record.day_sums.list() {
            if let Some(sums) =
                record.day_sums.read(head.numbers.start)?.filter(|sums| sums.head.numbers.end <= end)
            {
                bytes += self.send_bytes(&sums.stored)?;
            }
        }
        Ok(bytes)
    }

    /// Returns their length.
    fn send_bytes(&mut self, bytes: &Bytes) -> Result<u64, BackupSendError> {
        for piece in bytes.chunks(BACKUP_BLOCK_BYTES) {
            self.push(Ok(part(Part::Block(bytes.slice_ref(piece)))))?;
        }
        Ok(bytes.len() as u64)
    }

    /// Sends the blocks with exactly these rows. Returns their length, bytes.
    fn send_rows(
        &mut self,
        record: &UsageRecord,
        mut numbers: Numbers,
        progress: &mut v1::BackupProgress,
    ) -> Result<u64, BackupSendError> {
        let mut bytes = 0;
        while let Some(rows) = Piece::take(record, &mut numbers)? {
            let stored = rows.encode()?;
            progress.records_written += rows.numbers().end - rows.numbers().start;
            bytes += self.send_bytes(&stored)?;
            self.push(Ok(part(Part::Progress(*progress))))?;
        }
        Ok(bytes)
    }

    /// Writes the book to a file. Returns it with its length, bytes.
    fn write(
        &self,
        book: &BookSnapshot,
        progress: &mut v1::BackupProgress,
    ) -> Result<(Arc<dyn DiskFile>, u64), BackupSendError> {
        let mut writer = SnapshotWriter::unnamed(&self.disk, snapshot_meta(book))?;
        let mut bytes = Vec::new();
        for record in book.records() {
            if progress.records_written.is_multiple_of(BACKUP_RECORDS_PER_LOOK) {
                self.check_disk_space()?;
            }
            bytes.clear();
            encode_record(&record, &mut bytes);
            writer.push(&bytes)?;
            progress.records_written += 1;
            if progress.records_written.is_multiple_of(BACKUP_RECORDS_PER_STEP) {
                self.report_progress(progress)?;
            }
        }
        Ok(writer.finish_unnamed()?)
    }

    /// Ends a backup before it takes the room that the node's own log needs. Without that room, the node would stop.
    fn check_disk_space(&self) -> Result<(), BackupSendError> {
        match self.disk.space()? {
            Some(space) if space.free_bytes < self.free_bytes_min => Err(BackupSendError::Disk(format!(
                "less than {} MiB would be free for its log. Make room, or take the backup from another node",
                self.free_bytes_min >> 20
            ))),
            _ => Ok(()),
        }
    }

    /// Reports the progress to the caller. Skips the report if the caller still has earlier messages to read, because the book
    /// must not wait.
    fn report_progress(&self, progress: &v1::BackupProgress) -> Result<(), BackupSendError> {
        if *self.stop.borrow() {
            return Err(BackupSendError::Ended("the node stops"));
        }
        match self.parts.try_send(Ok(part(Part::Progress(*progress)))) {
            Err(mpsc::error::TrySendError::Closed(_)) => {
                Err(BackupSendError::Ended("its receiver has stopped reading"))
            }
            Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => Ok(()),
        }
    }

    /// Sends a part. Waits until the caller has read enough of the parts before it.
    fn push(&mut self, next: Result<v1::SaveBackupResponse, Status>) -> Result<(), BackupSendError> {
        let BackupSender { parts, stop, runtime, .. } = self;
        runtime.block_on(async {
            tokio::select! {
                // The stop comes first: a runtime that shuts down has no timers any more.
                biased;
                _ = stop.wait_for(|stop| *stop) => Err(BackupSendError::Ended("the node stops")),
                sent = tokio::time::timeout(BACKUP_IDLE, parts.send(next)) => match sent {
                    Ok(Ok(())) => Ok(()),
                    Ok(Err(_)) => Err(BackupSendError::Ended("its receiver has stopped reading")),
                    Err(_) => Err(BackupSendError::Ended("the caller reads nothing")),
                },
            }
        })
    }
}

fn part(part: Part) -> v1::SaveBackupResponse {
    v1::SaveBackupResponse { part: Some(part) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::Book;

    use super::*;
    use crate::testing::SimDisk;

    fn sending(
        backups: &Backups,
    ) -> (BackupSender, mpsc::Receiver<Result<v1::SaveBackupResponse, Status>>, watch::Sender<bool>) {
        let (parts, received) = mpsc::channel(1);
        let (stopping, stop) = watch::channel(false);
        let permit = backups.try_acquire_permit().unwrap();
        let (disk, free_bytes_min) = (backups.disk(), backups.free_bytes_min());
        let (head, runtime) = (v1::BackupHead::default(), Handle::current());
        (
            BackupSender { disk, free_bytes_min, head, record: None, parts, stop, runtime, _permit: permit },
            received,
            stopping,
        )
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_caller_that_does_not_read_holds_only_a_permit() {
        let disk = SimDisk::new();
        let backups = Backups::new(Arc::new(disk.clone()), 1 << 20);
        let (sending, mut received, _stopping) = sending(&backups);
        let sent = tokio::task::spawn_blocking(move || sending.run(Book::new().snapshot()));
        // The backup has more parts than the queue can hold.
        assert!(backups.try_acquire_permit().is_none());
        let (mut announced, mut bytes) = (0, 0);
        while let Some(part) = received.recv().await {
            match part.unwrap().part.unwrap() {
                Part::Progress(progress) => announced = progress.bytes,
                Part::Block(block) => bytes += block.len() as u64,
            }
        }
        assert!(bytes > 0 && bytes == announced, "{bytes} of {announced}");
        sent.await.unwrap();
        assert!(backups.try_acquire_permit().is_some());
        assert_eq!(disk.list("").unwrap(), [""; 0]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_stopping_node_and_a_full_disk_end_it() {
        let disk = SimDisk::new();
        let backups = Backups::new(Arc::new(disk.clone()), 1 << 20);
        let (stopped, _received, stopping) = sending(&backups);
        let sent = tokio::task::spawn_blocking(move || stopped.run(Book::new().snapshot()));
        stopping.send(true).unwrap();
        sent.await.unwrap();

        // The second disk has room for this backup, but then too little for the node's log.
        for capacity in [10, BACKUP_FREE_BYTES_MIN] {
            disk.set_capacity(Some(capacity));
            let (full, mut received, _stopping) = sending(&backups);
            tokio::task::spawn_blocking(move || full.run(Book::new().snapshot())).await.unwrap();
            let failure = Failure::from_status(&received.recv().await.unwrap().unwrap_err()).unwrap();
            assert!(
                failure.reason == ErrorReason::Overloaded && failure.message.contains("own disk"),
                "{failure}"
            );
        }
    }
}

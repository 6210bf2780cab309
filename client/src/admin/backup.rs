//! Taking backups.

use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_proto::v1::backups_client::BackupsClient;
use holdfast_proto::v1::save_backup_response::Part;
use holdfast_proto::{ErrorReason, Failure, v1};
use tonic::Streaming;

use crate::client::Client;
use crate::error::CallError;
use crate::transport::link::status_text;
use crate::transport::unary::{Answer, bounded, translate_earlier_release_status};

/// A backup of the whole ledger that a member is sending. Write the bytes to a file, and give the file its final name when
/// [`Backup::next`] has returned `None`.
///
/// ```no_run
/// use std::io::Write;
///
/// # async fn run(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut backup = client.backup().await?;
/// let mut file = std::fs::File::create("ledger.partial")?;
/// while let Some(bytes) = backup.next().await? {
///     file.write_all(&bytes)?;
/// }
/// file.sync_all()?;
/// std::fs::rename("ledger.partial", "ledger.backup")?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Backup {
    stream: Streaming<v1::SaveBackupResponse>,
    progress: v1::BackupProgress,
    received_bytes: u64,
    with_usage: bool,
}

/// The first bytes of a file without the usage record: the magic and the version.
const WITHOUT_USAGE: &[u8] = b"HBAK\x01\x00";

impl Client {
    /// Takes a backup with every command that was acknowledged before this call. The first member that the client asks sends the
    /// backup, even if that member is not the leader. Choose another one with [`Client::at`].
    ///
    /// # Errors
    /// *Unavailable* if no member could confirm within the deadline that it has all acknowledged commands, or if the
    /// members already send other backups.
    pub async fn backup(&self) -> Result<Backup, CallError> {
        self.begin_backup(false, false).await
    }

    /// As [`Client::backup`], and the file also has the usage record. If the asked member lacks rows, another one sends it. If no member has
    /// all rows, the file marks the gaps.
    pub async fn backup_with_usage(&self) -> Result<Backup, CallError> {
        match self.call_member_with_rows(|client| async move { client.begin_backup(true, false).await }).await
        {
            Err(error)
                if error
                    .failure()
                    .is_some_and(|failure| failure.facts.metadata.contains_key("lacks_from")) =>
            {
                // No member has all rows, so ask again and allow gaps.
                self.begin_backup(true, true).await
            }
            begun => begun,
        }
    }

    /// Opens the stream of a backup. `with_usage` includes the usage record, the table of all booked usage. `with_gaps`
    /// accepts a member that lacks some of its rows.
    async fn begin_backup(&self, with_usage: bool, with_gaps: bool) -> Result<Backup, CallError> {
        let stream = self
            .open(&|channel, metadata| {
                let request = metadata.map(|()| v1::SaveBackupRequest { with_usage, with_gaps });
                let mut client = bounded!(BackupsClient, channel);
                async move {
                    let stream = client.save(request).await.map_err(translate_earlier_release_status)?;
                    Ok(Box::new(stream.into_inner()) as Answer)
                }
                .boxed()
            })
            .await?;
        Ok(Backup { stream, progress: v1::BackupProgress::default(), received_bytes: 0, with_usage })
    }
}

impl Backup {
    /// The next bytes of the file; `None` if the file is complete. While the member writes the backup, the bytes are empty, and
    /// only [`Backup::progress`] has changed.
    ///
    /// # Errors
    /// *Unavailable* if the transfer broke off. Delete what was received, and take another backup. *Invalid* if the member
    /// cannot include the usage record.
    pub async fn next(&mut self) -> Result<Option<Bytes>, CallError> {
        let bytes = match self.stream.message().await {
            Ok(Some(answer)) => match answer.part {
                Some(Part::Block(bytes)) => bytes,
                Some(Part::Progress(progress)) => {
                    self.progress = progress;
                    Bytes::new()
                }
                None => Bytes::new(),
            },
            Ok(None) if self.progress.bytes > 0 && self.received_bytes == self.progress.bytes => {
                return Ok(None);
            }
            Ok(None) => return Err(self.make_transfer_error("the node ended it")),
            Err(status) => {
                let failure = Failure::from_status(&status);
                return Err(failure.map_or_else(
                    || self.make_transfer_error(&status_text(&status)),
                    CallError::Unavailable,
                ));
            }
        };
        if self.with_usage && self.received_bytes == 0 && bytes.starts_with(WITHOUT_USAGE) {
            let message = "the node runs an earlier release, whose backups have no usage record. Upgrade it, or take the backup without the record";
            return Err(CallError::Invalid(Failure::new(ErrorReason::Unsupported, message)));
        }
        self.received_bytes += bytes.len() as u64;
        Ok(Some(bytes))
    }

    /// The member's progress, and the length of the file once it is known.
    pub fn progress(&self) -> &v1::BackupProgress {
        &self.progress
    }

    /// How much of the file was received.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    fn make_transfer_error(&self, why: &str) -> CallError {
        let received = self.received_bytes;
        let message = match self.progress.bytes {
            0 if received == 0 => format!("the backup broke off before its first byte: {why}"),
            0 => format!("the backup broke off after {received} bytes: {why}"),
            bytes => format!("the backup broke off after {received} of {bytes} bytes: {why}"),
        };
        CallError::Unavailable(Failure::new(ErrorReason::Unreachable, message))
    }
}

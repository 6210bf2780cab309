//! Writes, lists and removes a node's scheduled backups in the directory `backup.dir`. Other nodes and people may use
//! the same directory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use holdfast_proto::v1;
use holdfast_proto::v1::save_backup_response::Part;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use tonic::Status;

use super::error::BackupError;
use super::file::verify;
use super::head::read_head;
use crate::storage::limits::SNAPSHOT_SYNC_BYTES;
use crate::storage::{Disk, RealDisk, open_to_read};

/// The time in a file's name, in UTC. Such names sort by age.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// Every method waits for the disk.
#[derive(Clone)]
pub(crate) struct Folder {
    path: PathBuf,
    /// The beginning of this node's names.
    prefix: String,
}

impl Folder {
    pub(crate) fn new(path: PathBuf, cluster_id: &str, node_id: u64) -> Folder {
        Folder { path, prefix: format!("{}-node-{node_id}-", escape_cluster_id(cluster_id)) }
    }

    fn name(&self, at_s: u64) -> String {
        let at = i64::try_from(at_s).ok().and_then(|at_s| Timestamp::from_second(at_s).ok());
        format!("{}{}.backup", self.prefix, at.unwrap_or(Timestamp::MAX).strftime(TIME))
    }

    /// The time in a name. `None` if this node gives no file such a name.
    fn parse_time(&self, name: &str) -> Option<u64> {
        let text = name.strip_prefix(&self.prefix)?.strip_suffix(".backup")?;
        let at = Offset::UTC.to_timestamp(DateTime::strptime(TIME, text).ok()?).ok()?;
        u64::try_from(at.as_second()).ok().filter(|at_s| self.name(*at_s) == name)
    }

    /// The times of this node's backups, oldest first, in seconds since the Unix epoch.
    pub(crate) fn list_times(&self) -> io::Result<Vec<u64>> {
        let names = RealDisk::new(&self.path)?.list("")?;
        Ok(names.iter().filter_map(|name| self.parse_time(name)).collect())
    }

    pub(crate) fn head(&self, at_s: u64) -> Option<v1::BackupHead> {
        load_head(&self.path.join(self.name(at_s))).ok()
    }

    /// Adds a backup, and returns its path. Calls `prepare` with the file's size after the file is verified, and before
    /// it gets its final name.
    pub(crate) fn add(
        &self,
        at_s: u64,
        parts: impl Iterator<Item = Result<v1::SaveBackupResponse, Status>>,
        free_bytes_min: u64,
        prepare: impl FnOnce(u64) -> io::Result<()>,
    ) -> io::Result<PathBuf> {
        let blocks = parts.filter_map(|part| match part.map(|part| part.part) {
            Ok(Some(Part::Block(block))) => Some(Ok(block)),
            Ok(_) => None,
            Err(status) => Some(Err(io::Error::other(status.message().to_owned()))),
        });
        self.write_file(&self.name(at_s), "unfinished", blocks, free_bytes_min, |partial, bytes| {
            verify(&self.path.join(partial)).map_err(io::Error::other)?;
            prepare(bytes)
        })
    }

    /// Writes a file under a temporary name, syncs it, passes that name and the size to `check`, and gives the file its name. Returns its
    /// path. Leaves `free_bytes_min` free on the disk. After an error, nothing of the file stays.
    pub(super) fn write_file(
        &self,
        name: &str,
        temporary: &str,
        blocks: impl Iterator<Item = io::Result<Bytes>>,
        free_bytes_min: u64,
        check: impl FnOnce(&str, u64) -> io::Result<()>,
    ) -> io::Result<PathBuf> {
        let disk = RealDisk::new(&self.path)?;
        let partial = format!("{}{temporary}.partial", self.prefix);
        // A node that was killed may have left one.
        drop(disk.remove(&partial));
        let written = write(&disk, &partial, blocks, free_bytes_min);
        let added =
            written.and_then(|bytes| check(&partial, bytes)).and_then(|()| disk.rename(&partial, name));
        added.inspect_err(|_| drop(disk.remove(&partial)))?;
        match disk.sync_dir("") {
            // Some network file systems cannot sync a directory.
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
            _ => Ok(self.path.join(name)),
        }
    }

    /// Removes the backup before the one of `newest_s`, if it came less than `every_s` after its own predecessor. Otherwise extra
    /// backups would push out the older ones.
    pub(crate) fn remove_extra(&self, newest_s: u64, every_s: u64) -> io::Result<()> {
        let mut times = self.list_times()?;
        times.retain(|at_s| *at_s < newest_s);
        let [.., before_s, extra_s] = times[..] else { return Ok(()) };
        // It may be the last backup of another ledger with the same cluster id.
        let find_record = |at_s| self.head(at_s).map(|head| head.record);
        if extra_s - before_s < every_s && find_record(extra_s) == find_record(newest_s) {
            RealDisk::new(&self.path)?.remove(&self.name(extra_s))?;
        }
        Ok(())
    }

    /// Removes this node's oldest backups until `keep` are left. The one of `newest_s` stays, also if a wrong clock gave others a
    /// later time. So do those of another ledger with the same cluster id: a node that has lost its disk may have begun a new one.
    pub(crate) fn prune(&self, newest_s: u64, keep: u64) -> io::Result<()> {
        let disk = RealDisk::new(&self.path)?;
        let find_record = |at_s: u64| self.head(at_s).map_or(0, |head| head.record);
        let of_this_ledger = [0, find_record(newest_s)];
        let times = self.list_times()?.into_iter().rev();
        let others = times.filter(|at_s| *at_s != newest_s && of_this_ledger.contains(&find_record(*at_s)));
        let kept = usize::try_from(keep.saturating_sub(1)).unwrap_or(usize::MAX);
        for at_s in others.skip(kept) {
            disk.remove(&self.name(at_s))?;
        }
        Ok(())
    }
}

/// A cluster's id as part of a file name.
pub(super) fn escape_cluster_id(cluster_id: &str) -> String {
    let plain = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    cluster_id.bytes().map(plain).collect()
}

fn load_head(path: &Path) -> Result<v1::BackupHead, BackupError> {
    Ok(read_head(open_to_read(path)?.as_ref(), &path.display().to_string())?.0)
}

/// Every `*.backup` in a directory, with its head.
pub(super) fn load_all_heads(
    directory: &Path,
) -> io::Result<Vec<(PathBuf, Result<v1::BackupHead, BackupError>)>> {
    let names = RealDisk::new(directory)?.list("")?.into_iter().filter(|name| name.ends_with(".backup"));
    Ok(names.map(|name| directory.join(name)).map(|path| (path.clone(), load_head(&path))).collect())
}

/// The newest intact backup in a directory, and what is wrong with the files that were passed over.
///
/// # Errors
/// It has none, it has backups of several clusters, or a file that may be intact cannot be read.
pub fn newest_in(directory: &Path) -> Result<(PathBuf, Vec<BackupError>), BackupError> {
    let mut backups = Vec::new();
    let mut skipped = Vec::new();
    let is_broken =
        |error: &BackupError| matches!(error, BackupError::Damaged { .. } | BackupError::NotABackup { .. });
    for (path, head) in load_all_heads(directory)? {
        match head {
            Ok(head) => backups.push((head.taken_at_ms, (head.cluster_id, head.record), path)),
            Err(error) if is_broken(&error) => skipped.push(error),
            Err(error) => return Err(error),
        }
    }
    // A ledger is identified by its cluster id together with the id of its usage record. Without a record id (0), it is empty or
    // very old. So any other backup of that cluster is better.
    backups.sort_by_cached_key(|(at_ms, (_, record), path)| (*record != 0, *at_ms, path.clone()));
    let refused = |why: &str| BackupError::Refused(format!("{} has {why}", directory.display()));
    let mut newest =
        BTreeMap::from_iter(backups.iter().map(|(_, cluster, path)| (cluster, path.display().to_string())));
    newest.retain(|(cluster, record), _| {
        *record != 0 || !backups.iter().any(|(_, other, _)| other.0 == *cluster && other.1 != 0)
    });
    if newest.len() > 1 {
        let files = Vec::from_iter(newest.into_values()).join(", ");
        return Err(refused(&format!(
            "backups of several clusters. Name one of their newest files: {files}"
        )));
    }
    for (.., path) in backups.into_iter().rev() {
        match verify(&path) {
            Err(error) if is_broken(&error) => skipped.push(error),
            verified => return verified.map(|_| (path, skipped)),
        }
    }
    Err(skipped.pop().unwrap_or_else(|| refused("no file whose name ends in .backup")))
}

/// Returns the size of the file.
fn write(
    disk: &RealDisk,
    name: &str,
    blocks: impl Iterator<Item = io::Result<Bytes>>,
    free_bytes_min: u64,
) -> io::Result<u64> {
    let file = disk.create_private(name)?;
    let mut offset = 0;
    for block in blocks {
        let block = block?;
        let bytes = block.len() as u64;
        if disk.space()?.is_some_and(|space| space.free_bytes < free_bytes_min.saturating_add(bytes)) {
            return Err(io::Error::other(format!(
                "less than {} MiB would be free on its disk. Make room, or lower backup.keep and remove old backups",
                free_bytes_min >> 20
            )));
        }
        file.write_at(offset, &block)?;
        // One sync of a large file would delay the syncs of a log on the same disk.
        if offset % SNAPSHOT_SYNC_BYTES + bytes >= SNAPSHOT_SYNC_BYTES {
            file.sync()?;
        }
        offset += bytes;
    }
    file.sync().map(|()| offset)
}

//! The files of one node in `backup.dir`. Other nodes and people may use the same directory.

use std::io;
use std::path::PathBuf;

use holdfast_proto::v1;
use holdfast_proto::v1::save_backup_response::Part;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use tonic::Status;

use super::file::verify;
use crate::storage::limits::SNAPSHOT_SYNC_BYTES;
use crate::storage::{Disk, RealDisk};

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
        let plain = |byte: u8| match byte.is_ascii_alphanumeric() || b"._-".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        let cluster: String = cluster_id.bytes().map(plain).collect();
        Folder { path, prefix: format!("{cluster}-node-{node_id}-") }
    }

    fn name(&self, at_s: u64) -> String {
        let at = i64::try_from(at_s).ok().and_then(|at_s| Timestamp::from_second(at_s).ok());
        format!("{}{}.backup", self.prefix, at.unwrap_or(Timestamp::MAX).strftime(TIME))
    }

    /// The time in a name. `None` if this node gives no file such a name.
    fn time_of(&self, name: &str) -> Option<u64> {
        let text = name.strip_prefix(&self.prefix)?.strip_suffix(".backup")?;
        let at = Offset::UTC.to_timestamp(DateTime::strptime(TIME, text).ok()?).ok()?;
        u64::try_from(at.as_second()).ok().filter(|at_s| self.name(*at_s) == name)
    }

    /// The times of this node's backups, oldest first, in seconds since the Unix epoch.
    pub(crate) fn times(&self) -> io::Result<Vec<u64>> {
        let names = RealDisk::new(&self.path)?.list("")?;
        Ok(names.iter().filter_map(|name| self.time_of(name)).collect())
    }

    /// Writes the parts of a backup under a temporary name, syncs the file, reads it back, and gives it its name. Returns its path.
    /// Leaves `free_bytes_min` free on the disk. After an error, nothing of the file stays.
    pub(crate) fn add(
        &self,
        at_s: u64,
        parts: impl Iterator<Item = Result<v1::SaveBackupResponse, Status>>,
        free_bytes_min: u64,
    ) -> io::Result<PathBuf> {
        let disk = RealDisk::new(&self.path)?;
        let (partial, name) = (format!("{}unfinished.partial", self.prefix), self.name(at_s));
        // A node that was killed may have left one.
        drop(disk.remove(&partial));
        let added = write(&disk, &partial, parts, free_bytes_min).and_then(|()| {
            verify(&self.path.join(&partial)).map_err(io::Error::other)?;
            disk.rename(&partial, &name)
        });
        added.inspect_err(|_| drop(disk.remove(&partial)))?;
        match disk.sync_dir("") {
            // Some network file systems cannot sync a directory.
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
            _ => Ok(self.path.join(name)),
        }
    }

    /// Removes this node's oldest backups until `keep` are left. The one of `newest_s` stays, also if a wrong clock gave others a
    /// later time.
    pub(crate) fn prune(&self, newest_s: u64, keep: u64) -> io::Result<()> {
        let disk = RealDisk::new(&self.path)?;
        let others = self.times()?.into_iter().rev().filter(|at_s| *at_s != newest_s);
        let kept = usize::try_from(keep.saturating_sub(1)).unwrap_or(usize::MAX);
        others.skip(kept).try_for_each(|at_s| disk.remove(&self.name(at_s)))
    }
}

fn write(
    disk: &RealDisk,
    name: &str,
    parts: impl Iterator<Item = Result<v1::SaveBackupResponse, Status>>,
    free_bytes_min: u64,
) -> io::Result<()> {
    let file = disk.create_private(name)?;
    let mut offset = 0;
    for part in parts {
        let part = part.map_err(|status| io::Error::other(status.message().to_owned()))?;
        let Some(Part::Block(block)) = part.part else { continue };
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
    file.sync()
}

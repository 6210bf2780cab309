//! The data directory, which is locked while the node runs.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use holdfast_tls::report_permissions;

use super::Fatal;
use super::fatal::comes_from_full_disk;
use crate::config::NodeConfig;
use crate::storage::{DirectoryLock, Disk, Identity, RealDisk};
use crate::testing::faulty_disk;
use crate::usage::{Retention, UsageRecord};

/// The node's directory. Dropping it unlocks it.
pub(super) struct DataDirectory {
    disk: Arc<RealDisk>,
    _lock: DirectoryLock,
}

impl DataDirectory {
    /// Locks the directory. Creates it if it does not exist. Refuses a disk with less room than the configured minimum.
    pub(super) fn open(config: &NodeConfig) -> Result<Self, Fatal> {
        let path = config.data_dir.as_path();
        let lock = DirectoryLock::acquire(path).map_err(|error| {
            if comes_from_full_disk(&error) {
                Fatal::disk_full(format!("cannot start: {error}"), path, None)
            } else {
                Fatal::Start(error.to_string())
            }
        })?;
        report_permissions(path);
        let disk = Arc::new(RealDisk::new(path).map_err(|error| directory_error(path, &error))?);
        let space = || disk.space().map_err(|error| directory_error(path, &error));
        let free_bytes_min = config.storage.free_bytes_min;
        if space()?.is_some_and(|space| space.free_bytes <= free_bytes_min) {
            shorten_record(disk.clone(), config).map_err(|error| directory_error(path, error.as_ref()))?;
        }
        let space = space()?;
        if space.is_some_and(|space| space.free_bytes < free_bytes_min) {
            let reason =
                format!("cannot start with less than {free_bytes_min} bytes free (storage.free_bytes_min)");
            return Err(Fatal::disk_full(reason, path, space));
        }
        Ok(DataDirectory { disk, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        self.disk.root()
    }

    pub(super) fn disk(&self) -> Arc<dyn Disk> {
        faulty_disk::wrap_if_requested(self.disk.clone(), std::thread::sleep)
    }

    /// The error for a running node whose disk has no room.
    pub(super) fn disk_full_error(&self, why: &str) -> Fatal {
        Fatal::disk_full(format!("stopped: {why}"), self.path(), self.disk.space().ok().flatten())
    }
}

/// Applies `usage.bytes_max`, which an operator may have lowered to free a full disk.
fn shorten_record(disk: Arc<dyn Disk>, config: &NodeConfig) -> Result<(), Box<dyn Error>> {
    if Identity::load_expected(disk.as_ref(), &config.cluster_id, config.node_id)?.is_some() {
        // The ledger's time is not known yet, so no row ends by its age.
        let record = UsageRecord::open(
            disk,
            &config.cluster_id,
            Retention { age_ms: u64::MAX, bytes_max: config.usage.bytes_max },
        )?;
        record.segments.close_left()?;
        record.remove_old(0)?;
    }
    Ok(())
}

/// The error for a data directory that cannot be used.
pub(super) fn directory_error(directory: &Path, error: &(dyn Error + 'static)) -> Fatal {
    if comes_from_full_disk(error) {
        Fatal::disk_full(format!("cannot start: {error}"), directory, None)
    } else {
        Fatal::Data { directory: directory.display().to_string(), problem: error.to_string() }
    }
}

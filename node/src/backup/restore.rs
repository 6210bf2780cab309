//! Makes the data directory of a new cluster's only member from a backup.

use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::limits::ID_AHEAD_MS;

use super::begun::find_running_member;
use super::error::BackupError;
use super::file::{Contents, OpenBackup};
use super::row_files::RowFiles;
use super::rows::{Blocks, Piece};
use crate::clock::{Clock, RealClock, format_duration};
use crate::config::{Address, Listen, NodeConfig};
use crate::raft::{Member, write_restored};
use crate::storage::usage::{Block, without};
use crate::storage::{DirectoryLock, Disk, DiskId, Identity, RealDisk};
use crate::usage::{Retention, UsageRecord};

/// Restores the backup at `path` as a new cluster, whose only member has this configuration. The node must not run. Returns what
/// the backup has.
///
/// # Errors
/// Why the backup cannot be restored. The data directory is then as it was.
pub fn restore(path: &Path, config: &NodeConfig) -> Result<Contents, BackupError> {
    let backup = OpenBackup::open(path)?;
    check_new_cluster_id(&backup, config)?;
    let addresses = Member {
        peer_address: address("peer", &config.peer)?,
        client_address: address("client", &config.client)?,
        http_address: address("http", &config.http)?,
        disk_id: DiskId(rand::random()),
        ..Member::default()
    };
    // A large backup takes minutes to read, so look at the directory first. This creates nothing.
    if config.data_dir.exists() {
        check_empty(config, &open(config)?)?;
    }
    if let Some(why) = find_running_member(config)? {
        return refuse(format!("{why}. Only one node restores: start this one with --join, and add it"));
    }

    let rows = (backup.blocks.clone(), backup.beside.clone());
    let (mut book, contents) = backup.read()?;
    let now_ms = RealClock.now_ms();
    check_clock(&contents, now_ms)?;
    book.begin_new_cluster(now_ms);

    // Write the data directory under its lock. After a failure, remove what was written.
    let disk = open(config)?;
    let _lock =
        DirectoryLock::acquire(&config.data_dir).map_err(|error| BackupError::Refused(error.to_string()))?;
    check_empty(config, &disk)?;
    let earlier_files = disk.list("")?;
    let identity = Identity {
        cluster_id: config.cluster_id.clone(),
        node_id: config.node_id,
        disk_id: addresses.disk_id,
    };
    let disk = Arc::new(disk);
    let dyn_disk: Arc<dyn Disk> = disk.clone();
    let written = write_rows(&dyn_disk, config, rows, &contents, book.last_row())
        .map_err(|error| error.to_string())
        .and_then(|()| {
            write_restored(&dyn_disk, &identity, addresses, &book.snapshot())
                .map_err(|error| error.to_string())
        });
    if let Err(error) = written {
        let cleanup_note = match disk.remove_others(&earlier_files) {
            Ok(()) => "Nothing was changed".to_owned(),
            Err(error) => format!("Empty the directory before you try again: {error}"),
        };
        return refuse(format!("data directory {}: {error}. {cleanup_note}", config.data_dir.display()));
    }
    Ok(contents)
}

fn check_new_cluster_id(backup: &OpenBackup, config: &NodeConfig) -> Result<(), BackupError> {
    if backup.head.cluster_id == config.cluster_id {
        return refuse(format!(
            "the backup is of cluster {:?}, and the configuration has the same cluster_id. If that cluster still runs, do not restore: \
             repair its broken node with `holdfast member replace`. A restore founds a second cluster. If the old one is lost, \
             stop its nodes, and give a new cluster_id. To keep the certificates, name the old one in \
             cluster_in_certificates",
            config.cluster_id
        ));
    }
    Ok(())
}

/// Refuses a backup whose time is too far ahead of this machine's clock.
fn check_clock(contents: &Contents, now_ms: u64) -> Result<(), BackupError> {
    if contents.book_ms > now_ms.saturating_add(ID_AHEAD_MS) {
        return refuse(format!(
            "the ledger's time in the backup is {0} ahead of this machine's clock, and it never goes back. If this clock is wrong, \
             set it, then restore again. If it is right, restore again in {0}",
            format_duration(contents.book_ms - now_ms)
        ));
    }
    Ok(())
}

/// Writes the backup's rows of the usage record. All rows before the first one count as removed, since no member has them.
fn write_rows(
    disk: &Arc<dyn Disk>,
    config: &NodeConfig,
    (mut blocks, row_files): (Option<Blocks>, RowFiles),
    contents: &Contents,
    last_row: u64,
) -> Result<(), BackupError> {
    let retention = Retention { age_ms: config.usage.retention_ms, bytes_max: config.usage.bytes_max };
    let record = UsageRecord::open(Arc::clone(disk), &config.cluster_id, retention)?;
    let rows = contents.usage_rows.clone().unwrap_or_default();
    let present = without(rows.clone(), contents.usage_gaps.iter().cloned());
    let first = present.first().map_or(last_row + 1, |rows| rows.start);
    record.segments.note_lost_before(if first > rows.start { first } else { contents.head.lost_before })?;

    let mut appender = record.begin_at(first)?;
    let mut append = |block: &Block| {
        appender.append(block)?;
        if record.bytes() > record.bytes_max() {
            return Err(io::Error::other(format!(
                "the usage record of the backup needs more than the {} bytes that this node keeps, so its oldest rows would be \
                 removed. Use a larger disk, or raise usage.bytes_max",
                record.bytes_max()
            )));
        }
        Ok(())
    };

    match &mut blocks {
        Some(blocks) => {
            while let Some(sums) = blocks.next_day_sums()? {
                record.day_sums.put(&sums)?;
            }
        }
        None => row_files.read_day_sums(|sums| record.day_sums.put(sums))?,
    }

    // First the rows in the backup file itself.
    while let Some(piece) = blocks.as_mut().map_or(Ok(None), Blocks::next)? {
        if let Piece::Rows(block) = piece {
            append(&block)?;
        }
    }
    // The remaining rows come from the separate files in the backup's directory.
    let still_missing = Vec::from_iter(present.into_iter().flat_map(|rows| record.missing(rows)));
    if !row_files.read(&still_missing, append)?.is_empty() {
        return refuse("files of rows have changed during the restore; try again".to_owned());
    }
    Ok(appender.close()?)
}

fn refuse<T>(why: String) -> Result<T, BackupError> {
    Err(BackupError::Refused(why))
}

fn open(config: &NodeConfig) -> Result<RealDisk, BackupError> {
    Ok(RealDisk::new(&config.data_dir)?)
}

fn check_empty(config: &NodeConfig, disk: &RealDisk) -> Result<(), BackupError> {
    let directory = config.data_dir.display();
    match Identity::load(disk) {
        Ok(None) => Ok(()),
        Ok(Some(Identity { cluster_id, node_id, .. })) => refuse(format!(
            "data directory {directory}: it has the data of node {node_id} of cluster {cluster_id:?}. A backup needs an empty \
             directory: give another data_dir"
        )),
        Err(error) => refuse(format!("data directory {directory}: {error}")),
    }
}

/// The address that others use for a port. It is stored, so it must be the same at each start.
fn address(port: &str, listen: &Listen) -> Result<String, BackupError> {
    if !listen.advertise.is_empty() {
        return Ok(listen.advertise.clone());
    }
    match listen.listen.parse::<Address>() {
        Ok(address) if address.port > 0 => Ok(listen.listen.clone()),
        _ => refuse(format!(
            "{port}.listen is {:?}. Others must find the restored node at the same address after each start: give a fixed port",
            listen.listen
        )),
    }
}

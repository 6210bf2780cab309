//! Watches the free disk space. If the other members can continue without this node, it stops cleanly before its disk is full.
//! This leaves space for its next start. Otherwise the node runs until a write fails. The log stays intact in both cases.

use std::sync::Arc;

use openraft_rt::{AsyncRuntime, Instant};

use crate::guards::disk_space::DiskUsage;
use crate::limits::raft::{DISK_FULL_TURN, DISK_SPACE_POLL};
use crate::raft::leadership::Leadership;
use crate::raft::settings::RaftSettings;
use crate::raft::shared::Shared;
use crate::raft::snapshot::SnapshotFiles;
use crate::raft::watch::log_bytes_min;
use crate::storage::{Disk, DiskSpace};

/// Checks the room on the disk, and whether it hangs, as long as the node runs.
///
/// Several disks are often full at the same time. So the members stop one after the other, in the order of their ids, and each
/// first checks how many others are left.
pub(crate) async fn watch_disk_space<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    leadership: Leadership<R>,
    disk: Arc<dyn Disk>,
    files: Arc<SnapshotFiles>,
    settings: RaftSettings,
) {
    let mut was_low = false;
    let mut too_low_since: Option<R::Instant> = None;
    loop {
        leadership.check_disk().await;
        // Errors are ignored: they say nothing about the free space, and the log will get the same error.
        if let Ok(Some(space)) = disk.space() {
            let needed_bytes = estimate_needed_bytes(&files, &settings);
            let usage = DiskUsage { space, needed_bytes };
            shared.disk_usage.note(usage);
            if usage.is_low() != was_low {
                was_low = usage.is_low();
                log_disk_usage(usage);
            }

            let is_too_low = space.free_bytes < settings.free_bytes_min;
            if is_too_low && too_low_since.is_none() {
                tracing::error!(
                    free_bytes = space.free_bytes,
                    "the disk is nearly full; this node stops, unless the cluster has no quorum without it"
                );
            }
            too_low_since = is_too_low.then(|| too_low_since.unwrap_or_else(R::Instant::now));
            if let Some(since) = too_low_since
                && leadership.is_dispensable()
                && R::Instant::now().saturating_duration_since(since)
                    >= DISK_FULL_TURN * leadership.rank_among_voters()
            {
                // A follower stops now. A leader first hands over its role, and stops in a later round.
                if !leadership.may_lead() {
                    shared.disk_usage.note_full();
                    shared.fail("the disk is nearly full, and the other nodes can go on without this one");
                    return;
                }
                leadership.hand_over_to_successor("its disk is nearly full").await;
            }
        }
        R::sleep(DISK_SPACE_POLL).await;
    }
}

/// The free space that the node needs to stay above `free_bytes_min`.
fn estimate_needed_bytes(files: &SnapshotFiles, settings: &RaftSettings) -> u64 {
    // The node can free space only after its next snapshot. So it needs room for the log until then, and for
    // that snapshot, which is estimated as 25 % larger than the newest one.
    let next_snapshot_bytes = files.newest().map_or(0, |(_, file)| file.bytes + file.bytes / 4);
    let expected_growth_bytes = settings
        .snapshot_log_bytes
        .max(log_bytes_min(next_snapshot_bytes))
        .saturating_add(next_snapshot_bytes);
    settings.free_bytes_min.saturating_add(expected_growth_bytes)
}

fn log_disk_usage(usage: DiskUsage) {
    let DiskUsage { space: DiskSpace { free_bytes, total_bytes }, needed_bytes } = usage;
    if usage.is_low() {
        tracing::warn!(
            free_bytes,
            total_bytes,
            needed_bytes,
            "the disk is nearly full: the node may need more before it can free any; make room for the data directory"
        );
    } else {
        tracing::info!(free_bytes, total_bytes, needed_bytes, "the disk has enough room");
    }
}

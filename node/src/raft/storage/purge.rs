//! Purges the log behind the newest snapshot, except what other members still need.
//!
//! A member that lacks purged entries gets the snapshot. When it has installed the snapshot, it needs every entry that came
//! meanwhile. If those were purged, it would need the next snapshot, and so on. So the leader keeps the log after a snapshot
//! while it sends that snapshot, up to [`RaftSettings::log_bytes_max`] and as long as its disk has room.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft_rt::{AsyncRuntime, Instant, WatchReceiver};
use parking_lot::{Mutex, MutexGuard};

use crate::limits::raft::{SNAPSHOT_POLL, TRANSFER_REMEMBERED};
use crate::raft::settings::RaftSettings;
use crate::raft::shared::{RaftNode, Shared};
use crate::raft::types::NodeId;
use crate::storage::log::Log;

/// The snapshot transfers of this leader, and the index up to which it no longer keeps the log for slow members.
pub(crate) struct LogNeeds<R: AsyncRuntime> {
    /// Transfers by number. A new transfer to a member may begin before the one that it replaces has ended.
    transfers: Mutex<BTreeMap<u64, Transfer<R::Instant>>>,
    /// A member that lacks entries up to this index needs too much log, and gets a snapshot instead.
    too_old: AtomicU64,
}

struct Transfer<I> {
    to: NodeId,
    /// The last entry in the snapshot.
    index: u64,
    ended: Option<I>,
}

impl<R: AsyncRuntime> Default for LogNeeds<R> {
    fn default() -> Self {
        LogNeeds { transfers: Mutex::default(), too_old: AtomicU64::new(0) }
    }
}

impl<R: AsyncRuntime> LogNeeds<R> {
    fn transfers(&self) -> MutexGuard<'_, BTreeMap<u64, Transfer<R::Instant>>> {
        self.transfers.lock()
    }

    /// Keeps the log after `index` until the returned value was dropped, and a little longer: the member then asks for the next
    /// entries, and Raft keeps those that it sends.
    pub(crate) fn begin_transfer(&self, to: NodeId, index: u64) -> TransferGuard<'_, R> {
        let mut transfers = self.transfers();
        let number = transfers.last_key_value().map_or(0, |(last, _)| last + 1);
        transfers.insert(number, Transfer { to, index, ended: None });
        TransferGuard { needs: self, number }
    }

    pub(crate) fn is_sending_to(&self, member: NodeId) -> bool {
        self.transfers().values().any(|transfer| transfer.to == member && transfer.ended.is_none())
    }

    /// The last entry that no transfer needs. `None` if there is no transfer.
    fn last_unneeded_index(&self) -> Option<u64> {
        let now = R::Instant::now();
        let mut transfers = self.transfers();
        transfers.retain(|_, transfer| {
            transfer.ended.is_none_or(|ended| now.saturating_duration_since(ended) < TRANSFER_REMEMBERED)
        });
        transfers.values().map(|transfer| transfer.index).min()
    }

    /// Whether a member whose last entry is at `index` must get a snapshot instead of more entries, because the log that it needs
    /// has become too long. A member that has no entry yet always gets a snapshot.
    pub(crate) fn is_too_old(&self, index: Option<u64>) -> bool {
        index.is_some_and(|index| index < self.too_old.load(Ordering::Relaxed))
    }
}

/// A transfer that is under way.
pub(crate) struct TransferGuard<'a, R: AsyncRuntime> {
    needs: &'a LogNeeds<R>,
    number: u64,
}

impl<R: AsyncRuntime> Drop for TransferGuard<'_, R> {
    fn drop(&mut self) {
        if let Some(transfer) = self.needs.transfers().get_mut(&self.number) {
            transfer.ended = Some(R::Instant::now());
        }
    }
}

/// Purges the log when a new snapshot covers more of it, or a transfer has ended.
pub(crate) async fn purge_log<R: AsyncRuntime>(
    raft: RaftNode<R>,
    shared: Arc<Shared<R>>,
    log: Log,
    settings: RaftSettings,
) {
    let mut last_requested = None;
    loop {
        R::sleep(SNAPSHOT_POLL).await;
        let covered = raft.metrics().borrow_watched().snapshot.map(|id| id.index);
        let Some(covered) = covered else { continue };
        let too_old = log.before_newest(settings.log_bytes_max).map(|index| index.min(covered));
        shared.log_needs.too_old.store(too_old.unwrap_or(0), Ordering::Relaxed);
        // A member can get another snapshot, but this node stops if its disk becomes full.
        let has_room = shared.disk_usage.last().is_none_or(|usage| !usage.is_low());
        let unneeded = if has_room { shared.log_needs.last_unneeded_index() } else { None };
        let upto = last_to_purge(covered, settings.snapshot_entries_kept, unneeded, too_old);
        let Some(upto) = upto.filter(|upto| Some(*upto) > last_requested) else { continue };
        last_requested = Some(upto);
        if let Err(fatal) = raft.trigger().purge_log(upto).await {
            tracing::warn!(node = shared.me(), "cannot purge the log: {fatal}");
        }
    }
}

/// The last entry to purge. A snapshot covers the log up to `covered`. The last `kept` of those entries stay, and so do
/// the entries after `unneeded`, which a transfer needs. But entries up to `too_old` are always purged, to bound the
/// log's size.
fn last_to_purge(covered: u64, kept: u64, unneeded: Option<u64>, too_old: Option<u64>) -> Option<u64> {
    let behind = covered.checked_sub(kept).map(|index| index.min(unneeded.unwrap_or(u64::MAX)));
    behind.max(too_old)
}

#[cfg(test)]
mod tests {
    use holdfast_sim_runtime::SimRuntime;

    use super::*;

    #[test]
    fn a_transfer_that_ends_late_does_not_end_the_one_that_replaced_it() {
        SimRuntime::with_seed(1).block_on(async {
            let needs = LogNeeds::<SimRuntime>::default();
            let (old, new) = (needs.begin_transfer(2, 50), needs.begin_transfer(2, 70));
            assert_eq!(needs.last_unneeded_index(), Some(50));
            drop(old);
            SimRuntime::sleep(TRANSFER_REMEMBERED).await;
            assert_eq!(needs.last_unneeded_index(), Some(70));
            drop(new);
            assert_eq!(needs.last_unneeded_index(), Some(70), "the node asks for the next entries");
            SimRuntime::sleep(TRANSFER_REMEMBERED).await;
            assert_eq!(needs.last_unneeded_index(), None);
        });
    }

    #[test]
    fn a_transfer_keeps_the_log_until_it_is_too_long() {
        assert_eq!(last_to_purge(100, 101, None, None), None);
        assert_eq!(last_to_purge(100, 10, None, None), Some(90));
        assert_eq!(last_to_purge(100, 10, Some(50), None), Some(50));
        assert_eq!(last_to_purge(100, 10, Some(95), None), Some(90));
        assert_eq!(last_to_purge(100, 10, Some(50), Some(70)), Some(70));
        assert_eq!(last_to_purge(100, 200, None, Some(70)), Some(70));
    }
}

//! What a node knows of the free space on its disk.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::storage::DiskSpace;

/// The room on a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// What is free, and the size of the disk.
    pub space: DiskSpace,
    /// What the node may need before it can free log again: the log up to the next snapshot, and that snapshot.
    pub needed_bytes: u64,
}

impl DiskUsage {
    /// Whether the disk may become full before the node can free anything.
    pub fn is_low(&self) -> bool {
        self.space.free_bytes < self.needed_bytes
    }
}

/// The free space that the node last measured, and whether the node is stopping for lack of space.
#[derive(Default)]
pub(crate) struct LastDiskUsage {
    last: Mutex<Option<DiskUsage>>,
    is_full: AtomicBool,
}

impl LastDiskUsage {
    pub(crate) fn last(&self) -> Option<DiskUsage> {
        *self.last.lock()
    }

    pub(crate) fn note(&self, usage: DiskUsage) {
        *self.last.lock() = Some(usage);
    }

    /// Notes that the node stops because its disk has no room.
    pub(crate) fn note_full(&self) {
        self.is_full.store(true, Ordering::Release);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }
}

//! The hash of a run's trace: the schedule, the applied entries and the clients' operations.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::applied::NodeApplied;
use crate::history::Operation;

/// The hash of a run. `schedule` is the hash of the runtime's schedule.
pub(super) fn hash(schedule: u64, operations: &[Operation], applied: &[NodeApplied]) -> u64 {
    // SipHash with fixed keys, so the hash is the same in every process.
    let mut hasher = DefaultHasher::new();
    schedule.hash(&mut hasher);
    for operation in operations {
        format!("{operation:?}").hash(&mut hasher);
    }
    for node in applied {
        node.node.hash(&mut hasher);
        for entry in &node.entries {
            (entry.header.index, entry.header.term, entry.header.stamp_ms, entry.digest).hash(&mut hasher);
        }
    }
    hasher.finish()
}

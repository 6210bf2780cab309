//! The paths and names that public items had in earlier releases. They are hidden in the documentation, and keep programs building.

use openraft_rt::AsyncRuntime;

use crate::handle::NodeHandle;
use crate::raft::DiskUsage;

pub mod root {
    pub use crate::failpoints as points;
}

pub mod raft {
    pub use crate::guards::disk_space::DiskUsage as DiskRoom;
    pub use crate::handle::NodeHandle;
    pub use crate::limits::raft as limits;
    pub use crate::membership::{MemberChange, MembershipError, NewMember};
    pub use crate::metrics::counters as metrics;
    pub use crate::peers::{grpc, transport};
    pub use crate::serve::raft_thread as host;
    pub use crate::start::start;
    pub use crate::testing::{cluster, machine, network as memory};
}

pub mod storage {
    pub use crate::storage::acknowledgements as witness;
    pub use crate::testing::{SimDisk, faulty_disk as test_disk, sim_disk};
}

pub mod http {
    pub use crate::http::StatusSource as Face;
}

pub mod raft_limits {
    pub use crate::limits::raft::ACKNOWLEDGEMENTS_POLL as WITNESS_POLL;
    pub use crate::limits::raft::ACKNOWLEDGEMENTS_SAVE_INTERVAL as WITNESS_SAVE_INTERVAL;
    pub use crate::limits::raft::DISK_FULL_TURN as ROOM_TURN;
    pub use crate::limits::raft::DISK_SPACE_POLL as ROOM_POLL;
    pub use crate::limits::raft::FAILOVER_HEARTBEATS as VACANCY_HEARTBEATS;
    pub use crate::limits::raft::RECONCILE_POLL as CARE_POLL;
    pub use crate::limits::raft::ROLLBACK_CHECK_PAUSE_MAX as RECALL_PAUSE_MAX;
    pub use crate::limits::raft::ROLLBACK_CHECK_PAUSE_MIN as RECALL_PAUSE_MIN;
}

pub mod storage_limits {
    pub use crate::storage::limits::ACKNOWLEDGEMENTS_MEMBERS_MAX as WITNESS_MEMBERS_MAX;
}

pub mod limits {
    pub use crate::limits::BACKUP_FREE_BYTES_MIN as BACKUP_ROOM_LEFT;
}

#[doc(hidden)]
impl<R: AsyncRuntime> NodeHandle<R> {
    pub fn disk_room(&self) -> Option<DiskUsage> {
        self.disk_usage()
    }

    pub fn is_out_of_room(&self) -> bool {
        self.is_disk_full()
    }
}

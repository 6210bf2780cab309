//! What names a member: its id, its addresses and its disk.

use std::fmt;

use crate::storage::identity::DiskId;

/// A member's id in the cluster. After its disk is lost, the id must never be used again.
pub type NodeId = u64;

/// A member in the membership: its addresses and its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// `host:port` of its peer port.
    pub peer_address: String,
    /// `host:port` of its client port. Empty if unknown.
    pub client_address: String,
    /// `host:port` of its HTTP port. Empty if unknown.
    pub http_address: String,
    /// The disk with its state. Members refuse calls from or to another disk under the same node id.
    pub disk_id: DiskId,
    /// Whether a learner gets no vote when it has caught up.
    pub stays_learner: bool,
    /// The member that the leader removes when this one votes.
    pub replaces: Option<NodeId>,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (disk {})", self.peer_address, self.disk_id)
    }
}

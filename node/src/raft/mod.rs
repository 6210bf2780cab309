//! The adapter for openraft: starts it, gives it storage and a network, and makes its calls. Only this module uses openraft.
//!
//! # Architecture invariants
//!
//! - No other module names an openraft type or has openraft's handle. `node/tests/architecture/` checks that.
//! - The code is generic over the runtime, so that the same code runs on tokio and in the simulator.
//! - Metrics and hints decide nothing: Raft accepts a proposal, and a quorum confirms a read.
//! - Both ends of every peer call check cluster, node and disk.

mod commits;
pub(crate) mod core;
pub(crate) mod elections;
pub(crate) mod failover;
mod heartbeats;
mod hung_disk;
pub(crate) mod incoming;
pub(crate) mod leadership;
pub(crate) mod members;
mod network;
pub(crate) mod peers;
pub(crate) mod reads;
pub mod settings;
pub(crate) mod shared;
pub(crate) mod snapshot;
pub(crate) mod start;
pub mod status;
mod storage;
pub(crate) mod types;
pub(crate) mod useless_leader;
pub(crate) mod watch;
pub(crate) mod wire;
pub(crate) mod writes;

pub use crate::guards::disk_space::DiskUsage;
pub use crate::peers::heard::{Attendance, NoLeader};
pub use leadership::MemberRules;
pub use reads::ReadError;
pub use settings::RaftSettings;
pub use snapshot::Offload;
pub(crate) use snapshot::restored::write_founder;
pub use snapshot::restored::write_restored;
pub use start::{FoundingMember, NodeParts, RaftStartMode, StartError};
pub use status::{MemberStatus, NodeStatus, Role};
pub use storage::sync::SyncDrive;
pub use types::{Member, NodeId};
pub use watch::LeaderView;

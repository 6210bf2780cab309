//! Raft, and the node that is built on it. Only this module uses openraft.
//!
//! # Architecture invariants
//!
//! - No openraft type leaves this module. The rest of the node uses this crate's types (`writes`, [`ReadError`],
//!   [`NodeStatus`]). `node/tests/architecture.rs` checks that.
//! - The code is generic over the runtime, so that the same code runs on tokio and in the simulator. Only [`grpc`] and
//!   [`host`] use tokio.
//! - Metrics and hints decide nothing: Raft accepts a proposal, and a quorum confirms a read.
//! - Both ends of every peer call check cluster, node and disk.

pub mod cluster;
mod commits;
mod copies;
mod found;
pub mod grpc;
mod handle;
mod health;
mod heard;
pub mod host;
pub(crate) mod leadership;
pub mod limits;
mod loading;
mod log_store;
pub mod machine;
mod membership;
pub mod memory;
pub mod metrics;
mod network;
mod newcomer;
mod odd;
mod peers;
mod presence;
mod purge;
mod reads;
mod recall;
mod restored;
mod room;
pub mod settings;
mod shared;
mod snapshot;
mod start;
mod state_machine;
pub mod status;
mod steward;
mod sync;
pub mod transport;
mod types;
mod vacancy;
mod watch;
mod wire;
mod witness;
pub(crate) mod writes;

#[cfg(test)]
mod suite;

pub use found::FoundingMember;
pub use handle::NodeHandle;
pub use heard::{Attendance, NoLeader};
pub use leadership::MemberRules;
pub use membership::{MemberChange, MembershipError};
pub use newcomer::NewMember;
pub use reads::ReadError;
pub use restored::write_restored;
pub use room::DiskRoom;
pub use settings::RaftSettings;
pub use snapshot::Offload;
pub use start::{NodeParts, RaftStartMode, StartError, start};
pub use status::{MemberStatus, NodeStatus, Role};
pub use sync::SyncDrive;
pub use types::{Member, NodeId};
pub use watch::LeaderView;

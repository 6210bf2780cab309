//! Torment: tests with real processes, sockets and disks.
//!
//! A run starts a cluster with gateways, puts load on it, causes faults, collects the evidence and checks it.

mod abilities;
pub(crate) mod binary;
mod client;
mod cluster;
mod collect;
mod faults;
mod gateways;
pub mod hostile;
mod inflict;
mod load;
mod members;
mod nemesis;
mod node_setup;
mod options;
mod record;
mod run;
mod schedule;

pub use binary::{BinaryError, holdfast_binary};
pub use cluster::{Cluster, ClusterError};
pub use collect::Excerpt;
pub(crate) use collect::collect;
pub use faults::{Family, Fault, FaultKind};
pub use gateways::GatewayCounts;
pub use options::Options;
pub use run::{Run, RunError, run};

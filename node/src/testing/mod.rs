//! Machinery for tests and the simulator: a cluster in one process, with simulated machines, disks and network.
//!
//! The rest of the node does not use it. The only exception is `serve`, which asks for a [`faulty_disk`] in debug builds.

pub mod cluster;
pub mod faulty_disk;
pub mod machine;
pub mod network;
pub mod sim_disk;

pub use sim_disk::SimDisk;

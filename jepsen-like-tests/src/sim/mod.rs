//! Simulated clusters on virtual time. The node's own propose, Raft, storage and snapshot code runs on a single-threaded runtime,
//! with a simulated network, disk and clock.
//!
//! The same seed gives the same trace: all random numbers come from the seed, tasks run in the order in which they became
//! runnable, and nothing depends on real time.

mod convert;
mod disks;
mod door;
mod faults;
mod hunt;
mod inflict;
mod lazy_disk;
mod links;
mod liveness;
mod members;
mod nemesis;
mod old_copy;
mod partition;
mod place;
mod run;
mod scenario;
mod tap;
mod trace;
mod world;

pub use convert::failure_of;
pub use door::{CLIENTS_FROM, SimDoor};
pub use faults::{Fault, FaultLog, Kind};
pub use hunt::{TRAPS, Trap};
pub use links::SimLinks;
pub use liveness::{CATCHES_UP_WITHIN, SERVES_WITHIN, serves_again};
pub use nemesis::Strength;
pub use partition::Partition;
pub use run::{SimOptions, SimRun, simulate};
pub use scenario::{Scenario, TIMEOUT, one_fault_of_each_kind, one_fault_under_load};
pub use world::{Mutant, World, WorldOptions};

/// The runtime of the simulation. The nodes run on the machines of a [`World`], which are on it too.
pub type Sim = openraft_rt_sim::SimRuntime;

//! Simulated clusters on virtual time. The node's own propose, Raft, storage and snapshot code runs on a single-threaded runtime,
//! with a simulated network, disk and clock.
//!
//! The same seed gives the same trace: all random numbers come from the seed, tasks run in the order in which they became
//! runnable, and nothing depends on real time.

mod client;
mod convert;
mod disks;
mod faults;
mod inflict;
mod lasting;
mod lazy_disk;
mod links;
mod liveness;
mod machine_state;
mod members;
mod mutants;
mod nemesis;
mod old_copy;
mod partition;
mod record;
mod recorder;
mod run;
mod scenario;
mod trace;
mod waiting;
mod world;

pub use client::{CLIENTS_FROM, SimClient};
pub use convert::failure_of;
pub use faults::{Damage, Fault, FaultLog, Kind};
pub use lasting::LastingFault;
pub use links::SimLinks;
pub use liveness::{CATCHES_UP_WITHIN, SERVES_WITHIN, serves_again};
pub use mutants::{TRAPS, Trap};
pub use nemesis::Strength;
pub use partition::Partition;
pub use run::{SimOptions, SimRun, simulate};
pub use scenario::{Scenario, TIMEOUT, faults_under_load, one_fault_of_each_kind, one_fault_under_load};
pub use world::{Mutant, World, WorldOptions};

/// The runtime of the simulation. The nodes run on the machines of a [`World`], which are on it too.
pub type Sim = holdfast_sim_runtime::SimRuntime;

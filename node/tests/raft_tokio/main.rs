//! Nodes in one process with the real runtime, network and disks, for what the simulator cannot test.
#![allow(clippy::unwrap_used)]

mod gate;
mod harness;
mod plans;
mod restart;
mod snapshot_receiver;
mod snapshots;

//! Scenarios with clusters of three on simulated disks, clocks and network, in virtual time.
#![allow(clippy::unwrap_used)]

mod basics;
mod clocks;
mod disks;
mod epochs;
mod failover;
mod harness;
mod machines;
mod members;
mod new_ids;
mod peers;
mod plans;
mod reads;
mod restarts;
mod restored;
mod snapshot_crashes;
mod snapshots;
mod stops;
mod upgrades;

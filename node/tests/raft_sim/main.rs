//! Scenarios with clusters of three on simulated disks, clocks and network, in virtual time.
#![allow(clippy::unwrap_used)]

mod basics;
mod clocks;
mod copied_disks;
mod epochs;
mod failures;
mod full_disk;
mod harness;
mod machines;
mod members;
mod new_ids;
mod old_copies;
mod peers;
mod plans;
mod read_errors;
mod reads;
mod restarts;
mod restored;
mod snapshot_crashes;
mod snapshots;
mod stops;
mod upgrades;
mod vacancies;

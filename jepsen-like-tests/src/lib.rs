//! Fault tests of nodes and gateways, and the checkers for their results. `TESTING.md` explains them. Those of the ledger
//! alone are in the crate `holdfast-interleavings`.
//!
//! | tests | where their faults are |
//! | --- | --- |
//! | [`sim`]: nodes with a simulated network, disk and clock | `sim/faults.rs`, drawn in `sim/nemesis.rs` |
//! | [`torment`]: real processes | `torment/faults.rs`, caused in `torment/inflict/` |
//! | [`cut_off`]: gateways that lose the ledger | [`network`] |
//!
//! # Terms
//!
//! - The *nemesis* causes the faults of a run. In `torment`, a run has *periods*, each with its own *mix* of faults.
//! - An *order* tells a real node to fail at a certain step, or to simulate a fault of its disk.
//! - The *evidence* is all that a run collects for its checkers.
//! - A *mishap* is a problem of the run itself, such as a node that does not start. It counts as a violation.
//! - A *life* of a simulated node lasts from one start to its end.
//! - A receipt's *rank* is the progress of its reservation, from 0 (reserved) to 3 (ended).
//! - The *hot* tenant gets a large part of the reservations.
//! - The *hostile* tenant tries to harm the well-behaved, *quiet* one. Each of its *acts* is a *flood*, which tries to use
//!   up a resource, or a *cheat*, which tries to avoid payment.
//!
//! # Architecture invariants
//!
//! - A checker is a pure function of the [`evidence::Evidence`]. It runs nothing and changes nothing.
//! - The product does not depend on this crate. This crate may use all others.

pub mod applied;
pub mod check;
pub mod codes;
pub mod convert;
pub mod cut_off;
pub mod drive;
pub mod evidence;
#[cfg(test)]
mod fixture;
pub mod history;
pub mod network;
mod probe;
pub mod record;
pub mod recovery;
pub mod report;
pub mod sim;
pub mod summary;
pub mod torment;
pub mod workload;

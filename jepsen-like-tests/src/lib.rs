//! Fault tests of nodes and gateways, and the checkers for their results. `TESTING.md` explains them. Those of the ledger
//! alone are in the crate `holdfast-interleavings`.
//!
//! | tests | where their faults are |
//! | --- | --- |
//! | [`sim`]: nodes with a simulated network, disk and clock | `sim/faults.rs`, drawn in `sim/nemesis.rs` |
//! | [`torment`]: real processes | `torment/faults.rs`, caused in `torment/inflict/` |
//! | [`cut_off`]: gateways that lose the ledger | [`network`] |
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

//! Reads a YAML document into a tree of bounded size, in which every value knows its position.
//!
//! [`read_strict`] is for plans, and [`read_merged`] for the files of other programs. Scalars stay text: the caller decides what is
//! a number.
//!
//! The ledger reads stored plans inside `apply`. So this crate keeps the ledger's rules (no I/O, floats or hash order), and what
//! [`read_strict`] accepts, refuses and says must never change.
#![deny(clippy::arithmetic_side_effects)]

mod error;
mod merge;
mod read;
mod tree;

pub use error::{Error, Problem};
pub use merge::Duplicate;
pub use read::{Limits, read_merged, read_strict};
pub use tree::{At, Entry, Mark, Node, Span, Value};

//! The admission and the accounting that a [`Limiter`](crate::Limiter) and all entry points of our gateway share. It asks the ledger,
//! or follows the plan's `on_unavailable` while the ledger does not answer. The crate's `lib.rs` has the table of its floors.
//!
//! # Terms
//!
//! - *forms* of a model's name: its spellings without provider prefixes, dates and similar endings.
//! - *other names* of a request: all names of its models besides the counted one.
//! - models *behind* a name: the providers' models that an alias stands for.
//! - *record* of an operation: its entry in the journal.
//! - *receipt* of an operation: its exact usage from an outside source, such as a provider. It is not the ledger's
//!   receipt of the reservation.
//! - *reconciler*: the background task that ends the operations on which no other task works.
//! - to *close* an id: to release it before it is reserved, which leaves a tombstone.
//! - *report*: the command that books usage without a reservation. The report of a shard is its usage at its close.
//! - *round*: one pass of a background task.
//! - *claim*: a tiny shard that signals another gateway to give capacity back.
//! - to *yield*: to return a shard early, because ordinary requests need its capacity.
//!
//! [`crate::core`] defines the other terms of emergency shards, such as wallet and keeper.

pub(super) mod admit;
pub mod journal;
pub mod limits;
pub mod link;
pub mod metrics;
pub mod operations;
pub mod policy;
pub mod receipts;
pub mod reports;
mod settings;
pub mod shards;
pub mod tools;

pub use crate::reserve::keys::{Repetition, RequestKey};
pub use admit::{
    Accounting, Admission, AdmissionWaiter, AdmitOptions, AnnouncedReservation, Backing, CallerReserve,
    Execution, Grant, KeyClaim, OutageDetector, OutageFallback, Owner, Refusal, StartError,
};
pub use settings::{AdmissionSettings, BreakerSettings, operation_id};

//! Admits the requests of a gateway, also through crashes and outages.

#[doc(hidden)]
pub mod parts;

pub use parts::operations::{NoReceipts, OperationReceipts};

//! The clients' calls: reservations from start to end, on one hot tenant and many others.
//!
//! A [`Session`] is the state machine of a client, without I/O. The simulator and torment both use it.

pub mod budgets;
mod plan;
pub mod processes;
mod session;

pub(crate) use plan::ROUTE;
pub use plan::{PlanShape, document, limit_names, tenant_names};
pub use session::{Mix, Session};

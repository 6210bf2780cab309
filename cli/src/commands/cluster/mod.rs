//! Commands on a running cluster and its members.

pub mod audit;
pub mod clock;
pub mod member;
pub mod snapshot;
pub mod status;
mod survivor;
pub mod upgrade;

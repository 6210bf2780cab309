//! Commands on a running cluster and its members.

pub mod audit;
pub mod clock;
pub mod doctor;
pub mod member;
mod programs;
pub mod snapshot;
pub mod status;
pub mod upgrade;

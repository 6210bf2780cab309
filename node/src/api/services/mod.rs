//! The gRPC services, one file for each service or part of one.

pub(super) mod backup;
pub(super) mod clocks;
mod credentials;
pub(super) mod emergency;
mod events;
pub(super) mod gateways;
pub(super) mod health;
pub(super) mod history;
pub(super) mod ledger;
pub(super) mod members;
pub(super) mod operations;
pub(super) mod plans;
pub(super) mod quotas;
mod statements;
pub(super) mod upgrades;
pub(super) mod usage;
mod webhooks;

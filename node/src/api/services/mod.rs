//! The gRPC services, one file for each service or part of one.

pub(super) mod backup;
pub(super) mod clocks;
mod credentials;
mod cursors;
pub(super) mod emergency;
mod events;
pub(super) mod gateways;
pub(super) mod health;
pub(super) mod ledger;
pub(super) mod limits;
pub(super) mod members;
pub(super) mod operations;
pub(super) mod people;
pub(super) mod plans;
pub(super) mod quotas;
pub(super) mod record;
pub(super) mod registry;
pub(super) mod search;
mod stops;
pub(super) mod tunnel;
pub(super) mod upgrades;
pub(super) mod usage;
mod webhooks;

//! Correct calls of the services.

mod adjusting;
mod backup;
mod credentials;
mod events;
mod every_service;
mod history;
mod lists;
mod members;
mod record;
mod registry;
mod reservations;
mod tunnels;
mod upgrades;
mod usage;
mod webhooks;

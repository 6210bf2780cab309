//! Tests of the gateway with a real node and a stand-in provider, all in this process.

mod access;
mod at_once;
mod background;
mod callers;
mod check_list;
mod clocks;
mod connections;
mod endings;
mod keys;
mod limits;
mod messages;
mod names;
mod on_shards;
mod outages;
mod paths;
mod reservations;
mod restarts;
mod schemas;
mod shards;
mod stored;
mod streams;
mod tls;
mod told;
mod upgrades;
mod upstreams;
mod usage;

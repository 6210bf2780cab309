//! Commands that run until they are stopped: a node, a gateway, a whole cluster, a load.

pub mod bench;
pub mod dev;
pub mod gateway;
mod reload;
pub mod serve;
mod serve_init;
pub mod stand_in;

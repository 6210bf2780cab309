//! Commands that run until they are stopped: a node, a gateway, a whole cluster, a load. Also `completion`.

pub mod bench;
pub mod completion;
pub mod dev;
pub mod gateway;
mod reload;
pub mod serve;
pub mod stand_in;

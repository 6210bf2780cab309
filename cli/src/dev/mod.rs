//! A cluster on this machine, for `holdfast dev` and `holdfast bench --dev`.

mod certificates;
mod company;
mod demo;
mod fleet;
mod gateway;
mod layout;
mod ports;
mod ready;
mod running;
mod starts;
mod stop;

pub use company::Company;
pub use demo::demo;
pub use gateway::DevGateway;
pub use layout::Wanted;
pub use running::{FirstPlan, Running};
pub use stop::StopSignal;

//! A cluster on this machine, for `holdfast dev` and `holdfast bench --dev`.

mod certificates;
mod company;
mod demo;
mod fleet;
mod gateway;
mod kill_switch;
mod layout;
mod line;
mod month;
mod ports;
mod ready;
mod running;
mod sample;
mod starts;
mod stop;

pub use company::Company;
pub use demo::demo;
pub use gateway::DevGateway;
pub use kill_switch::Downtime;
pub use layout::LayoutOptions;
pub use line::spawn_jobs;
pub use ready::wait_until_ready;
pub use running::{DevCluster, FirstPlan};
pub use sample::Sample;
pub use stop::StopSignal;

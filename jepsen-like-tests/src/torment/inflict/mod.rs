//! What happens at each kind of fault.

mod clocks;
mod disks;
mod gateways;
mod lasting;
mod network;
mod processes;

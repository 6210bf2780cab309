//! Commands on a running cluster and its members.

pub mod audit;
pub mod clock;
pub mod doctor;
pub mod member;
pub(super) mod programs;
pub mod snapshot;
pub mod status;
pub mod upgrade;

group! {
    "Cluster":
    /// Show the state of every node: role, term, log, lag and clock
    status(Args) as_task,
    /// Check a running cluster and its gateways, and say what to do about each finding
    doctor(Args) as_task,
    /// Check the accounts on every node, and compare the nodes' digests
    audit(Args) as_task,
    /// List the nodes of the cluster; add, promote, remove and replace them
    member(Command) as_client,
    /// Confirm the nodes' clocks after a large step
    clock(Command) as_client,
    /// Take backups of the ledger, check them, and begin a new cluster with one
    snapshot(Command) as_is,
    /// Show the state of an upgrade, and finish it: activate the rules of the newer release
    upgrade(Command) as_client,
}

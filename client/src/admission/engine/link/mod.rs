//! The link to the ledger: which members the cluster has, whether they answer, and why not.

pub mod breaker;
pub mod ledger_breaker;
pub mod members;
pub mod outage;

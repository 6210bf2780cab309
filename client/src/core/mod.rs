//! The decisions of the client, without I/O, clock or randomness: which attempt is next, what an answer means for the caller,
//! which member to ask, how long to pause, whose turn it is, and what a gateway admits while it cannot reach the ledger.
//! Callers pass in the time and random numbers, so that tests can run the same code in exhaustive interleavings.
//!
//! # Terms
//!
//! - *driver*: the code that does the I/O for one of these state machines, and passes in the results.
//! - *tunnel*: a connection to the leader through a follower, the *carrier*, which forwards the bytes.
//! - *subject* of an emergency shard: the tenant and route that it serves, sometimes with a model and a region.
//! - *certificate*: the signed statement with which the ledger issues a shard.
//! - *wallet*: the balances of a gateway's shards. A request that it admits is a *run*.
//! - *keeper*: decides in each *round* which shards a gateway requests, extends and closes.

mod backoff;
mod call;
mod clock;
mod command_call;
mod held;
pub mod keeper;
mod life;
mod lookout;
mod operation;
mod reconcile;
mod routes;
mod wait;
pub mod wallet;

pub use backoff::Backoff;
pub use call::{Advice, Call, Kind, Reply, Step, Verdict, advice};
pub use clock::LedgerClock;
pub(crate) use command_call::NextStep;
pub use command_call::{CommandCall, Next};
pub use held::{Held, LetGo};
pub use holdfast_fair::{FairQueue, QueueFull, Ticket, Turn};
pub use life::{End, Life, LifeStep, Stage};
pub use lookout::{Finding, Lookout};
pub use operation::{Asked, Operation, OperationEnd, OperationStep};
pub use reconcile::{Reconcile, ReconcileStep, Reconciled};
pub use routes::Routes;
pub use wait::Waiter;

//! Interleavings, a part of tier 1 in `TESTING.md`: a million small simulated clusters (*worlds*), each derived from a seed
//! and a number.
//!
//! A world has a few gateways and a few members, with faults between them. The gateways are the client crate's own state machines
//! ([`holdfast_client::core`]), and each member has a real ledger. Only the network, the result of Raft (the committed order and
//! lost entries) and time are simulated. All choices come from one tape of numbers ([`Choices`]). So the seed and the number
//! repeat a world exactly, and a shorter tape makes a failing world shorter.
//!
//! A [`Tally`](tally::Tally) gets the committed commands with their answers. It shares no code with the ledger and predicts every
//! decision.
//!
//! [`exhaustive`] plays every order of small scripts with the same parts, and [`mutants`] checks that deliberate bugs are found.
//!
//! # Terms
//!
//! - An *actor* is a caller in a world. Its *program* is the simulated application, which decides when its work starts
//!   and ends. An *executor* is the program that runs a reservation's work.
//! - *Healing* is the end of all faults in a world.
//! - A *family* is the plans and records that one world can publish. A *record* has a tenant's overrides, and an *amount*
//!   is an override that a command has set for one subject.
//! - A route's *roll-out* says whose requests are in the enforced *lane*. All others are in the shadow lane.
//! - A *life* is the tally's record of one reservation.
//! - A *stretch* is the time between two changes of a balance's rule or period.
//! - A bucket's *level* is the number of units in it. Capacity in an emergency shard is *lent*.
//! - To *arm* an event means to allow it to occur again.
//! - A label's value *ends* when the ledger forgets it.

pub mod choices;
pub mod exhaustive;
pub mod facts;
pub mod found;
pub mod labelled;
pub mod lanes;
pub mod mutants;
pub mod parked;
pub mod plans;
pub mod priced;
pub mod report;
pub mod run;
pub mod seed;
pub mod shrink;
pub mod subject;
pub mod tally;
pub mod world;

pub use choices::Choices;
pub use found::{Found, Kind};
pub use run::{Failing, Options, Report, run};
pub use world::{Script, WorldReport, play};

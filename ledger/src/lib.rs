//! The state machine of Holdfast: it counts usage and decides whether a request fits its limits. Its state is called
//! the *book*. The next state is a pure, total, deterministic function of the current state, the command, and the
//! index, term and time of its log entry. `book/mod.rs` explains the terms with an example.
//!
//! # Architecture invariants
//!
//! - This crate knows no clock, randomness, I/O, async, protobuf, floats or the iteration order of a hash map. Two replicas
//!   that apply the same commands have equal books; [`Book::digest`] compares them.
//! - [`Book::apply`] cannot fail: a refusal is an [`Answer`]. An impossible
//!   state panics, and the node that hosts the book stops.
//! - No number wraps, in any build profile: see `exact.rs`.
//!
//! # Terms
//!
//! docs/concepts/glossary.md has the terms that users meet. The code needs some more.
//!
//! Limits and plans:
//!
//! - The *rule* of a limit says how much is allowed: a rate, a total for a period, or a cap on parallel requests.
//! - A limit is *keyed by* an attribute, such as the model, if each value of it gets a separate lineage.
//! - A limit is *withdrawn* if the active plan no longer has it. A *loss* is a hold or a debt that a new plan would destroy.
//! - A tenant's *record* has its tier and its overrides.
//! - The *terms* of a lineage are its limit's settings after all overrides.
//! - A *calendar* is a period with a time zone.
//! - A price has *classes*, the kinds of tokens such as `input`, and *quantities*: anything else, such as a search.
//! - The *enforced lane* has the real balances. The shadow lane has separate ones.
//!
//! Lineages and accounts:
//!
//! - A lineage is updated only when it is needed. To *touch* it advances it to the book's clock (*book time*). A query
//!   *projects* it instead: it advances a copy.
//! - At the end of an epoch, a lineage *rolls*. Its account is *closed* then, and also when the rule changes. Once no leg
//!   refers to a closed account, it is *archived*: only its sums and its statement remain.
//! - The *allowance* is what a subject may use in an epoch. A *ratio* is the pair (used, allowed).
//! - To *credit* an amount repays debt first, and then fills `available`.
//! - A `sink` collects the events and other results of a lineage's change, until the book stores them.
//! - C1 to C10 are the invariants in `ledger/INVARIANTS.md`.
//!
//! Requests:
//!
//! - The *path* of a request has its route, and a leg for each lineage that applies to it.
//! - An *overrun* is usage beyond the held amount. The *excess* is the part of it that shared limits book as disputed.
//! - An id contains a time. The ledger refuses unknown ids from before the *id floor*.
//! - A `Run` or `ShardRun` is a request that a gateway has served without the ledger.
//! - The *boot epoch* of a gateway process is the revision of its registration, so later processes have larger ones.
//! - A *limiter* is an older rate limiter that still runs during a roll-out. It gets a shard as its fixed budget.
//!
//! The book:
//!
//! - Most of the state is rows in tables. A row keeps its *row index* until it is removed, so other rows, timers and hash
//!   indexes refer to it by this number. Later, another row may get the same one.
//! - To *forget* a row removes it from memory.
//! - `small_sum` is the part of the digest for the rows that are in no table: the sum of their hashes.
//! - Constants such as `USAGE_RECORD` and `BOUNDED_WORK` are rules versions. `rules.rs` lists them.

#![cfg_attr(not(test), deny(clippy::arithmetic_side_effects))]

pub mod adjust;
pub mod answer;
pub mod book;
pub mod cache;
pub mod capacity;
pub mod command;
pub mod credential;
pub mod dispute;
pub mod event;
pub mod ids;
pub mod labels;
pub mod limits;
pub mod loss;
pub mod member;
pub mod plan;
pub mod query;
pub mod record;
pub mod registry;
pub mod rules;
pub mod shadow;
pub mod shard;
pub mod traffic;
pub mod unit;
pub mod usage;
pub mod webhook;

mod apply;
mod exact;

pub use adjust::{Adjust, Adjustment, AdjustmentReceipt};
pub use answer::{Answer, Receipt, Refusal, Rejection};
pub use book::{Book, BookSnapshot, Top};
pub use command::{Command, EntryHeader};
pub use dispute::Dispute;
pub use event::{Effect, Event};
pub use ids::{AdjustmentId, ReservationId, ShardId};
pub use labels::{Labels, SentLabels};
pub use plan::{OtherNames, Plan};
pub use query::{AuditReport, Counts, EpochStatement, PublishedPlan, QuotaLine, UnknownUsage};
pub use record::{Record, RestoreError};
pub use shard::Shard;
pub use unit::{Amounts, Unit};
pub use usage::Details;

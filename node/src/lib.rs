//! One member of a Holdfast cluster: propose, Raft, durable storage, timers, services.
//!
//! # Terms
//!
//! These add to the glossary (docs/concepts/glossary.md).
//!
//! | term | meaning |
//! | --- | --- |
//! | act | An admin's action, such as adding a member or taking a backup. |
//! | reach | The tenants, users and keys that a caller may see. |
//! | ring | The book's list of the public keys that may sign emergency shards. |
//! | look | One short read under the book's lock. A long read takes many looks. |
//! | proposal | The commands of one caller that go into a log entry together. |
//! | tick | A command that only lets the book run its due timers. |
//! | effects | What an applied entry produces beside its answers, such as events and ended reservations. |
//! | called | Said of a place in a line: its amount is set aside until its caller asks again. |
//! | step | A sudden jump of a wall clock. |
//! | lane | A separate connection between two members for one kind of call: control, replication or snapshots. |
//! | to give way | To hand leadership over, and to stop saying that one leads. |
//! | incarnation | One life of a member's process. A random number names it; messages have it in the field `run`. |
//! | retired | Said of a member whose id and disk the book records as removed. |
//! | segment | One file of the Raft log or of the usage record. |
//! | frame | A numbered batch of records with a checksum, in a segment of the log. |
//! | span | Where a frame lies in its segment, and which of its entries are still valid. |
//! | row | One item of the usage record. Rows are numbered from 1, in the order of time. |
//! | key of a row | Its encoded values in the columns that a report can group by, such as tenant and model. |
//! | block | Consecutive rows that are compressed together and share a checksum. |
//! | gap | A range of missing rows. An admin can *accept* their loss. |
//! | history index | Ended reservations, events and statements on disk. The usage record replaces it. |
//!
//! # Floors
//!
//! A module imports only from the floors below its own. `tests/architecture/floors.rs` checks this.
//!
//! | floor | |
//! | --- | --- |
//! | [`serve`] | the process: makes the parts, starts and stops them |
//! | `api` | the client port |
//! | [`backup`], `webhooks`, [`testing`] | what needs a whole member; simulated machines, whose disk the tests of any floor may use |
//! | [`start`] | starts Raft, then the tasks |
//! | [`membership`], `tasks`, `on_tokio` | changes of the members; background work; the types of a real process |
//! | [`handle`] | what callers can ask of a running member |
//! | [`propose`] | commands become log entries |
//! | [`raft`] | the adapter for openraft |
//! | `guards`, `asking` | full, copied and rolled-back disks; books that diverge; members that are too old; questions to the others before a start |
//! | [`peers`], `audit`, [`events`], [`history`], [`recording`] | calls between members; readers of the book and of its effects |
//! | [`config`], [`replica`] | what operators set; entries are applied to the book |
//! | [`clock`], `signer`, [`usage`] | the ledger's time; the member's key; the usage record |
//! | [`storage`], [`calendar`], [`http`], [`metrics`] | files; epochs; the HTTP port; figures |
//! | [`limits`], [`failpoints`] | fixed maxima and timeouts; points where a test can stop the node |

mod api;
mod asking;
mod audit;
pub mod backup;
pub mod calendar;
pub mod clock;
pub mod config;
pub mod events;
pub mod failpoints;
mod guards;
pub mod handle;
pub mod history;
pub mod http;
pub mod limits;
pub mod membership;
pub mod metrics;
mod on_tokio;
pub mod peers;
pub mod propose;
pub mod raft;
pub mod recording;
pub mod replica;
pub mod serve;
mod signer;
pub mod start;
pub mod storage;
mod tasks;
pub mod testing;
pub mod usage;
mod webhooks;

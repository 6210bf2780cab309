//! Limits and times of the client, with the reasons for their values.

use std::time::Duration;

use holdfast_proto::ledger::limits::{HOLD_TTL_MS, SHARD_TTL_MS};
use holdfast_proto::limits::BATCH_COMMANDS_MAX;

/// How long a call may take, retries included: the detection of a dead leader, an election of one second, and room for both to
/// fail once.
pub const CALL_DEADLINE: Duration = Duration::from_secs(10);

/// A slow member may need more than [`ATTEMPT_TIMEOUT`] to parse and compare a plan of this size.
pub(crate) const LARGE_PLAN_BYTES: usize = 64 << 10;

/// How long the client waits for a member that decides nothing, before it tries the same id elsewhere. A partitioned leader
/// accepts commands until its lease ends, and answers none.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long a member may take to accept a connection and open the stream.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the client asks the member that it uses for the list of all members.
pub const MEMBERS_INTERVAL: Duration = Duration::from_secs(10);

/// Interval of pings on an idle or silent connection, to notice a dead peer.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a ping may go unanswered.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a member that answers pings may work on an audit. A million reservations take about 2 s.
pub(crate) const AUDIT_TIME_MAX: Duration = Duration::from_hours(1);

/// Largest headers and trailers that a member may send: a status that lists every problem of a document.
pub const HEADER_BYTES_MAX: u32 = 64 << 10;

/// Calls that may be queued for one member. One more fails with OVERLOADED.
pub const QUEUE_COMMANDS_MAX: usize = 8_192;

/// Commands of one member that have left the queue: they wait to be sent or for their answer.
pub const IN_FLIGHT_COMMANDS_MAX: usize = 8_192;

/// Messages that may be sent without an answer before the next one has to wait. Commands that arrive meanwhile go into one
/// message. Full messages then fill the log entries that a node has in flight.
pub const MESSAGES_UNANSWERED_MAX: usize = 4;

/// How long a small message waits for the answer to the message before it. A near member answers sooner, and gets fewer and larger
/// messages.
pub const MESSAGE_GATHER: Duration = Duration::from_millis(4);

/// If this many commands wait, they are sent without waiting for an answer: a message of this size gains nothing by waiting.
pub const BATCH_FULL_COMMANDS: usize = 256;

/// Messages that may wait in the transport's queue.
pub const STREAM_MESSAGES_MAX: usize = 8;

/// First pause of the back-off, ms: about the time of a commit on a slow disk.
pub const BACKOFF_FIRST_MS: u64 = 10;

/// Longest pause of the back-off, ms: half an election, so that calls reach a new leader soon.
pub const BACKOFF_MAX_MS: u64 = 400;

/// How long a failed TLS handshake with a member is named as the cause of failed calls. Within this time, a call that
/// keeps retrying asks every member again.
pub(crate) const TLS_REFUSAL_KEPT: Duration = Duration::from_secs(3);

/// Redirections to a leader that a call follows at once. Later ones pause first, in case members name each other.
pub const REDIRECTS_AT_ONCE_MAX: u32 = 3;

/// Dropped reservations that may wait for their release.
pub const ABANDONED_MAX: usize = 4_096;

/// Dropped reservations that are released at the same time.
pub const ABANDONED_AT_ONCE_MAX: usize = 64;

/// Pause before the client tries again to end a dropped reservation that may be started. The attempt before took a whole deadline.
pub const ABANDONED_PAUSE: Duration = Duration::from_secs(1);

/// Members that a client remembers; more than any cluster has.
pub const MEMBERS_MAX: usize = 64;

/// Attempts to change a tenant's record while others publish at the same time. One publisher succeeds in each round, so this many
/// publishers may work concurrently.
pub const TENANT_CHANGE_TRIES_MAX: u32 = 64;

/// The pause between two attempts of a request that waits for a limit, while the ledger does not answer. A new leader
/// then knows all waiting requests within a second.
pub(crate) const WAIT_OUTAGE_PAUSE_MS: u64 = 250;

pub use holdfast_fair::limits::{PRIORITY_LEAD_MAX, TENANTS_AHEAD_MAX, TURNS_WAITING_MAX};

/// A gateway stops using a shard this long before it expires, ms. Clocks may run at different speeds, and requests may be on
/// their way to an executor.
pub const SHARD_EARLY_MS: u64 = 2_000;

/// How long the amounts of a shard are held for a request that does not start, ms. The same as in the ledger.
pub const SHARD_HOLD_MS: u64 = HOLD_TTL_MS;

/// Ended runs that a wallet remembers, to answer repeated calls. At about 200 bytes each this is 13 MiB.
pub const RUNS_ENDED_MAX: usize = 65_536;

/// The maximum number of runs whose idempotency keys are reported when a shard is closed.
pub const RUNS_NAMED_MAX: usize = 256;

/// How often a gateway requests, extends and closes shards, ms.
pub const SHARD_ROUND_MS: u64 = 10_000;

/// Shards of a gateway, by default.
pub const SHARDS: usize = 128;

/// Most shards of a gateway.
pub const SHARDS_MAX: usize = 1_024;

/// Shards that a gateway asks for in one round; they fit into one log entry. So [`SHARDS_MAX`] shards take 80 s, well within
/// half of the default life of a shard.
pub const SHARD_ASKS_MAX: usize = 128;

/// How long a gateway waits after the ledger refused it a shard, ms.
pub const SHARD_RETRY_MS: u64 = 60_000;

/// A shard that exceeds its target size by more than this factor is closed and replaced by a smaller one.
pub const SHARD_OVERSIZE: u64 = 4;

/// Subjects whose traffic a gateway counts, to find the busiest. At less than a kilobyte each this is 8 MiB.
pub const SUBJECTS_WATCHED_MAX: usize = 8 * SHARDS_MAX;

/// How many balances of limits a gateway remembers as having refused a request recently.
pub const PLACES_SHORT_MAX: usize = 8 * SHARDS_MAX;

const _: () = assert!(BATCH_FULL_COMMANDS <= BATCH_COMMANDS_MAX);
const _: () = assert!(BATCH_FULL_COMMANDS <= IN_FLIGHT_COMMANDS_MAX);
const _: () = assert!(BACKOFF_FIRST_MS <= BACKOFF_MAX_MS);
const _: () = assert!(CONNECT_TIMEOUT.as_millis() <= ATTEMPT_TIMEOUT.as_millis());
const _: () = assert!(ATTEMPT_TIMEOUT.as_millis() < CALL_DEADLINE.as_millis());
const _: () = assert!(SHARDS <= SHARDS_MAX);
const _: () = assert!((SHARDS_MAX / SHARD_ASKS_MAX) as u64 * SHARD_ROUND_MS < SHARD_TTL_MS / 2);

/// The pause before a reader that follows the usage record asks for new rows.
pub const USAGE_POLL: Duration = Duration::from_millis(200);

/// How long a member may send nothing while it makes a report or a check of the usage record.
pub const USAGE_SILENCE_MAX: Duration = Duration::from_mins(1);

/// How long [`Client::ask_ledger_ms`](crate::Client::ask_ledger_ms) waits. Any member can answer, also without a leader.
pub const CLOCK_QUESTION_TIMEOUT: Duration = Duration::from_secs(2);

/// After a member has decided nothing for this long, the client asks the other members who leads, ms. A commit takes much less.
pub(crate) const SILENCE_MS: u64 = 250;

/// How often the client then asks each member, ms: as often as a leader sends heartbeats.
pub(crate) const QUESTION_INTERVAL_MS: u64 = 100;

/// The same while the silent member itself answers these questions, ms. It is probably only slow.
pub(crate) const QUESTION_INTERVAL_SLOW_MS: u64 = 500;

/// How often a waiting call looks at the answers, ms.
pub(crate) const LOOK_INTERVAL_MS: u64 = 25;

/// How long direct connections to the leader must have failed before the client opens a tunnel, ms. A leader that has ended is replaced
/// sooner.
pub(crate) const TUNNEL_AFTER_MS: u64 = 1_000;

/// How often a client with a tunnel tries a direct connection.
pub(crate) const DIRECT_TRY_INTERVAL: Duration = Duration::from_secs(5);

/// How long a refused tunnel explains failed calls. In this time, a call that goes on asks for a tunnel again.
pub(crate) const TUNNEL_REFUSAL_KEPT: Duration = Duration::from_secs(5);

/// How often an idempotency key is tried under another name, because the attempt under the last name had no effect.
pub const KEY_TRIES_MAX: u32 = 8;

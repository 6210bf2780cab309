//! Limits and times of admission, with the reasons for their values.

use std::time::Duration;

/// How long an answer waits for its settlement, so that the next quota call includes it. After that, the settlement continues
/// in the background.
pub const SETTLE_TIMEOUT: Duration = Duration::from_millis(500);

/// How often the gateway looks for operations whose end was not confirmed and that no task works on.
pub const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);

/// Operations that are reconciled at the same time.
pub const RECONCILE_AT_ONCE_MAX: usize = 64;

/// Longest pause between two attempts to end an operation whose usage is not known.
pub const UNKNOWN_RETRY_MAX: Duration = Duration::from_mins(1);

/// The interval at which the gateway looks whether the members have changed, or asks those that it remembers.
pub const MEMBERS_ROUND: Duration = Duration::from_secs(1);

/// Largest file of remembered members, bytes.
pub const MEMBERS_FILE_BYTES_MAX: u64 = 64 << 10;

/// How long a call that ends an operation may take. After that the reconciler takes over.
pub const END_DEADLINE: Duration = Duration::from_secs(10);

/// Renewals within one usage deadline, so that two of them may fail.
pub const RENEWALS_PER_DEADLINE: u32 = 3;

/// Longest key of an entry in the journal, bytes. A reservation id has 16, a digest 32.
pub const JOURNAL_KEY_BYTES_MAX: usize = 64;

/// Largest value of an entry in the journal, bytes: room for 256 names of 255 bytes, and as much again for their other data.
pub const JOURNAL_VALUE_BYTES_MAX: usize = 128 << 10;

/// The maximum size of one write to the journal, so that callers do not wait too long for each other. The change of one operation
/// has about 70 bytes.
pub const JOURNAL_FRAME_BYTES: usize = 1 << 20;

/// Changes that may wait to be written to the journal.
pub const JOURNAL_QUEUE_MAX: usize = 4_096;

/// Shortest time between two syncs of the journal while several requests write to it. On a fast disk, more syncs would take a tenth of
/// the gateway's CPU time.
pub const JOURNAL_BUSY_INTERVAL: Duration = Duration::from_micros(500);

/// An admission waits for the journal for at most its deadline divided by this. With a slower disk, the gateway
/// reserves first and writes the journal afterwards.
pub const JOURNAL_SHARE_OF_DEADLINE: u32 = 4;

/// Counters that say which callers were refused lately.
pub const REFUSED_CALLERS: usize = 4_096;

/// After a refusal, this number of that caller's requests reserve and start in separate calls.
pub const TWO_STEPS_AFTER_REFUSAL: u8 = 16;

/// The maximum number of started but unused reservations that are being ended. At this number, new requests reserve and
/// start in separate calls.
pub const UNUSED_ENDINGS_MAX: usize = 256;

/// How long an operation that was written to the journal in advance stays usable. Its id contains its creation time, so
/// this must be far below the age at which the ledger refuses an id.
pub(crate) const SPARE_OPERATION_AGE_MAX: Duration = Duration::from_secs(2);

/// The most operations that are written to the journal in advance. After a crash, each costs a few calls of the ledger.
pub const SPARE_OPERATIONS_MAX: usize = 16;

/// How long a removal waits for other changes to be written with it.
pub const JOURNAL_FORGET_DELAY: Duration = Duration::from_millis(100);

/// The journal is rewritten when its removed entries exceed its live entries by this many bytes. At 5 000 requests per second of
/// about 200 bytes each, this happens four times a minute.
pub const JOURNAL_FORGOTTEN_BYTES_MAX: u64 = 16 << 20;

/// Longest pause before the gateway asks again for a plan that it could not get.
pub const POLICY_RETRY_MAX: Duration = Duration::from_secs(5);

/// Pause before the gateway follows events again, after no member could be asked for them.
pub const EVENTS_PAUSE: Duration = Duration::from_millis(500);

/// How often the gateway checks for changes of the plan or of tenant records that no event has reported. If a change is still
/// missing at the next check, the gateway reads everything.
pub const POLICY_CHECK: Duration = Duration::from_secs(30);

/// How often the gateway reads all freezes, in case that it has missed an event.
pub(crate) const FREEZES_CHECK: Duration = Duration::from_mins(5);

/// Idempotency keys that a process remembers for outages. At about 400 bytes each this is 40 MB.
pub(crate) const USED_KEYS_MAX: u64 = 100_000;

/// The shortest pause between two closes of shards outside of a round. Each one looks at all subjects.
pub(crate) const SHARD_YIELD_PAUSE: Duration = Duration::from_millis(50);

/// How long after a request for a shard the ledger's certificate still counts as its answer, ms. It is half of the default round, so
/// the next request comes later.
pub(crate) const SHARD_ANSWER_MS: u64 = 5_000;

/// How long the journal keeps the confirmed close of a shard, ms. A restore from an earlier backup needs it again.
pub(crate) const SHARD_CLOSE_KEPT_MS: u64 = 7 * 24 * 3_600_000;

/// The most confirmed closes that the journal keeps. The oldest ones are removed first.
pub(crate) const SHARD_CLOSES_KEPT_MAX: usize = 8_192;

/// A gateway with confirmed closes reads the cluster id once in so many rounds.
pub(crate) const SHARD_RESTORE_CHECK_ROUNDS: u64 = 6;

/// The most shards that a process remembers after it has given them up without a certificate. The oldest ones are forgotten first.
pub(crate) const SHARDS_GIVEN_UP_MAX: usize = 16_384;

/// The most reports for the usage of one shard that somebody else has closed.
pub(crate) const SHARD_REPORTS_MAX: usize = 10_000;

/// The pause between two warnings of requests that state no money.
pub(crate) const MONEY_WARNING_PAUSE: Duration = Duration::from_mins(1);

/// Changed tenants whose records are read one by one. If there are more, the gateway reads all records.
pub const TENANTS_CHANGED_MAX: usize = 10_000;

/// Records of tenants that the gateway reads at the same time.
pub const TENANTS_READ_AT_ONCE: usize = 16;

/// Models for which the gateway remembers the price. Callers choose the names.
pub const PRICES_CACHED_MAX: usize = 1_000;

/// The maximum number of cached reservation owners. The cache saves a call to the ledger before a reservation is ended. At about
/// 600 bytes each this is 60 MB.
pub const RESERVATIONS_KNOWN_MAX: usize = 100_000;

/// How long an answer is kept for repeated requests. By default the ledger remembers the reservation for the same time.
pub const REPLAY_TTL: Duration = Duration::from_mins(15);

/// How long one attempt to book a report may take, if no caller waits for it. An election takes up to 2.3 s.
pub const REPORT_DEADLINE: Duration = Duration::from_secs(3);

/// Reports that may wait to be booked. At less than a kilobyte each, with usual names, this is 500 MB.
pub const REPORTS_WAITING_MAX: u64 = 500_000;

/// Settlements of callers that may wait for the ledger. Only reservations that ran when the outage began need one.
pub(crate) const SETTLEMENTS_WAITING_MAX: u64 = 100_000;

/// A round takes the waiting reports tenant by tenant, and stops when it has at least this number.
pub const REPORTS_AT_ONCE: usize = 256;

/// Waiting reports of one tenant in a round.
pub const REPORTS_PER_TURN: usize = 64;

/// How long the waiting reports of a tenant pause after one of them has failed.
pub const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// Requests that ran without the ledger and wait for their rows: an hour at 50 a second. With usual names one has about 500 bytes on
/// disk, and twice that in memory.
pub(crate) const RUNS_WAITING_MAX: u64 = 200_000;

/// Requests that ran without the ledger are sent in pages. A page is full when it has at least this number of bytes.
pub(crate) const RUNS_PAGE_BYTES: usize = 64 << 10;

/// Pause between two log lines of the port for Envoy about the same problem.
pub const ENVOY_NOTICE_PAUSE: Duration = Duration::from_secs(10);

/// How often the gateway reports to the ledger what its requests used, ms. An operator sees them after this time at the latest.
pub const TRAFFIC_ROUND_MS: u64 = 10_000;

/// The maximum number of rows of a traffic report. The ledger takes no more.
pub const TRAFFIC_REPORT_ROWS: usize = 1_000;

/// Parts of the counted traffic, each with its own lock.
pub const TRAFFIC_PARTS: usize = 8;

/// The maximum number of rows that name a model or a limit. The same number of further rows may also name a user and a key, and
/// as many only a tenant. A row has about 200 bytes, and up to 1 200 with the longest names.
pub const TRAFFIC_ROWS_MAX: u64 = 4_000;

/// How long the gateway waits for the ledger to take the last traffic report when it stops.
pub const TRAFFIC_LAST_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a probe of the ledger. It is shorter during an outage if `ledger.breaker_ms` is.
pub(crate) const PROBE_PAUSE: Duration = Duration::from_secs(1);

/// The same while all members refuse connections. Such a probe costs them nothing, and callers get the ledger back sooner.
pub(crate) const PROBE_PAUSE_REFUSED: Duration = Duration::from_millis(100);

/// How long a probe waits for the ledger at least: the detection of a dead leader, and an election.
pub(crate) const PROBE_DEADLINE_MIN: Duration = Duration::from_secs(3);

/// How long the slots of a caller's own reservation count as in use, if nothing tells the gateway that they still are, ms.
pub(crate) const SLOTS_UNSEEN_MS: u64 = 60_000;

/// Shards that are missing or too small, and that one round compares with the shards of all other gateways.
pub(crate) const SHARD_LACKS_PER_ROUND: usize = 8;

/// The log names a subject whose shard was refused once in this time, ms.
pub(crate) const SHARD_NOTICE_PAUSE_MS: u64 = 600_000;

/// The most subjects that the log names in that time.
pub(crate) const SHARD_NOTICES_MAX: usize = 32;

/// Longest time between two checks whether a round of the shards is due.
pub(crate) const SHARD_TICK_MAX: Duration = Duration::from_secs(1);

/// The maximum number of routes that may have emergency shards because requests of Envoy or of the JSON API name them. The
/// gateway also remembers the same number of earlier routes.
pub(crate) const SHARD_ROUTES_MAX: usize = 1_024;

// In the journal, the length of a key has one byte, and that of a frame has four.
const _: () = assert!(JOURNAL_KEY_BYTES_MAX <= u8::MAX as usize);
const _: () = assert!(JOURNAL_FRAME_BYTES + JOURNAL_VALUE_BYTES_MAX < u32::MAX as usize / 2);

//! The node's fixed maxima, timeouts and intervals, each with its reason. They are not the usage limits of a plan.
//!
//! `_FLOOR` and `_CEILING` mark the bounds of a configurable value.

pub(crate) mod line;
pub mod raft;

use std::time::Duration;

use holdfast_ledger::limits::PLAN_BYTES_MAX;

/// Longest cluster id: every peer call and every data directory contain it.
pub const CLUSTER_ID_BYTES_MAX: usize = 64;

/// Most founding members. Quorums of larger clusters are slow, and a longer list is probably a mistake.
pub const MEMBERS_MAX: usize = 9;

/// Shortest heartbeat interval: a busy core misses shorter ones.
pub const HEARTBEAT_MS_FLOOR: u64 = 10;

/// Longest election timeout: the cluster admits nothing until a dead leader is replaced.
pub const ELECTION_MS_CEILING: u64 = 60_000;

/// Smallest ratio of election timeout to heartbeat interval, so that one lost heartbeat starts no election.
pub const ELECTION_PER_HEARTBEAT_MIN: u64 = 3;

/// Smallest segment of the log: it must hold its header and the largest entry.
pub const SEGMENT_BYTES_FLOOR: u64 = 1 << 20;

/// Largest segment of the log: space is freed one segment at a time. With its last frame, the file must stay below 4 GiB.
pub const SEGMENT_BYTES_CEILING: u64 = (1 << 32) - (257 << 20) - 1;

/// Largest configurable queue of commands: at up to 2 KiB each this is 2 GiB.
pub const QUEUE_COMMANDS_CEILING: u64 = 1 << 20;

/// Largest configurable number of entries under way: more only lengthens the queue in Raft.
pub const ENTRIES_UNDER_WAY_CEILING: u64 = 64;

/// Smallest configurable message size: the largest plan must fit with its envelope.
pub const MESSAGE_BYTES_FLOOR: u64 = PLAN_BYTES_MAX as u64 + (64 << 10);

/// Largest configurable message size: one message must not exhaust the machine's memory.
pub const MESSAGE_BYTES_CEILING: u64 = 64 << 20;

/// Most HTTP connections at a time: enough for probes, Prometheus and some browsers. Others wait to be accepted.
pub const HTTP_CONNECTIONS_MAX: usize = 64;

/// Longest time for the head of an HTTP request, and for the last answers when the node stops.
pub const HTTP_HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause after a failure to accept a connection (no file descriptor is free), to avoid a busy loop.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Rows of the book's table that an audit compares with the index under one lock: about 1 ms, like applying a full entry.
pub const AUDIT_SLOTS_PER_LOOK: u32 = 8_192;

/// Rows of the book's table that a search for a limit's top users reads under one lock. This takes at most 0.5 ms if
/// all rows belong to the limit.
pub const TOP_SLOTS_PER_LOOK: u32 = 1_024;

/// Rows of the book's table that a search for open reservations reads under one lock.
pub const OPEN_SLOTS_PER_LOOK: u32 = 1_024;

/// Most such looks for one page of the list. A book with ten million reservations takes 40 pages.
pub const OPEN_LOOKS_PER_PAGE: u32 = 256;

/// Subjects in a list of top users if the caller does not say how many.
pub const TOP_LINES: usize = 20;

/// Most subjects in a list of top users.
pub const TOP_LINES_MAX: usize = 1_000;

/// Most freezes in an answer with quotas. With the longest names and reasons, they take a third of a message.
pub const QUOTA_FREEZES_MAX: usize = 500;

/// Accounts that a read of quotas looks at under one lock: less than a search for top users reads.
pub const QUOTA_ACCOUNTS_PER_LOOK: usize = 256;

/// The most that the quotas of these accounts take in a message: each has five names of up to 256 bytes, numbers and 16
/// boosts.
pub const QUOTA_LOOK_BYTES_MAX: usize = QUOTA_ACCOUNTS_PER_LOOK * 2_560;

/// The maximum number of accounts in an answer with quotas if the caller asks for no page, as programs of earlier releases do. At 32
/// bytes each, they fill a message.
pub const QUOTA_ACCOUNTS_MAX: usize = 131_072;

/// Most bytes of the quotas that come with the answer to a command. Only a plan with thousands of limits has more.
pub const ANSWER_QUOTA_BYTES_MAX: usize = 1 << 20;

/// Calls of `GetQuota` that keys of tenants have at a time. An answer may take megabytes until its caller has read it.
pub const TENANT_QUOTA_READS_MAX: u64 = 512;

/// Batched streams that keys of tenants have at a time: two for each connection, by default. Each may buffer a message.
pub const TENANT_STREAMS_MAX: u64 = 1_024;

/// Other calls that keys of tenants have at a time: far fewer than the reads that may wait for a quorum.
pub const TENANT_CALLS_MAX: u64 = 16_384;

/// Largest request of such a call. The largest command of a tenant has less than 2 KiB.
pub const TENANT_REQUEST_BYTES_MAX: usize = 32 << 10;

/// Most emergency shards requested in one call: the default number of subjects for which a gateway keeps shards.
pub const SHARD_ASKS_MAX: usize = 128;

/// Length of the secret that a gateway makes when it starts: at least 128 bits as hexadecimal digits.
pub const SHARD_SECRET_BYTES: std::ops::RangeInclusive<usize> = 32..=128;

/// Longest deadline of a call. Longer deadlines are shortened to it.
pub const DEADLINE_MAX: Duration = Duration::from_mins(10);

/// The node answers at most this long before the caller's deadline: enough for a round trip on one machine and for
/// a loaded machine to send the answer.
pub const DEADLINE_HEAD_START_MAX: Duration = Duration::from_millis(5);

/// Commands of one message are proposed together if their deadlines differ by at most 1/8 of the remaining time.
/// The earliest deadline applies to all of them: none is proposed too late, and some are dropped that much too early.
pub const DEADLINE_GROUP_FRACTION: u32 = 8;

/// Most threads of the clients' runtime. The disk and Raft's single thread limit the node before that.
pub const CLIENT_THREADS_MAX: usize = 8;

/// HTTP/2 window of one stream of a client: room for two full batches.
pub const STREAM_WINDOW_BYTES: u32 = 2 << 20;

/// HTTP/2 window of one connection of a client.
pub const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// Most calls of one connection at a time; more wait at the client.
pub const CLIENT_STREAMS_MAX: u32 = 1_024;

/// Largest configurable number of client connections. The node may buffer one connection window for each.
pub const CONNECTIONS_CEILING: u64 = 1 << 16;

/// Surplus connections that get an error at the same time. The node closes any others without an answer.
pub const TURNED_AWAY_MAX: usize = 64;

/// Connections past `queue.connections_max` for callers whose certificate names an operator or an admin: enough for several people
/// with a few commands each.
pub const OPERATOR_CONNECTIONS: usize = 16;

/// Handshakes on the client port at the same time. Each takes up to 64 KiB of memory. Past this number, the oldest one ends.
pub const CLIENT_HANDSHAKES_MAX: usize = 256;

/// How long a surplus connection stays open: long enough to receive the error.
pub const TURNED_AWAY_LIFE: Duration = Duration::from_secs(2);

/// Commands under way on all batched streams, for each command that the queue to propose has room for. A command is
/// under way until its client has read the answer. The default queue of 65 536 commands gives 100 MiB, at up to 400
/// bytes each.
pub const STREAM_COMMANDS_PER_QUEUED: u64 = 4;

/// Silence after which the node sends a keepalive ping to a client.
pub const CLIENT_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);

/// How long a client has to answer a ping before the node closes the connection.
pub const CLIENT_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a follower waits for a credential that it does not know: longer than a log entry takes from the leader to it.
pub const CREDENTIAL_WAIT: Duration = Duration::from_millis(500);

/// A node rebuilds its list of expiry times only after a pause, which is this long per credential. With the maximum
/// number of credentials, the pause is 1.3 s.
pub const EXPIRIES_PAUSE_PER_CREDENTIAL: Duration = Duration::from_micros(20);

/// How often a node checks that the credential of an open stream is still valid.
pub const CREDENTIAL_CHECK: Duration = Duration::from_secs(2);

/// How long a session of the console lasts: a long working day.
pub(crate) const SESSION_LIFE_MS: u64 = 12 * 3_600_000;

/// Most sessions of one person. A further one ends the oldest.
pub(crate) const SESSIONS_PER_PERSON_MAX: usize = 10;

/// In this time, one person can sign in [`SESSIONS_PER_PERSON_MAX`] times.
pub(crate) const SIGN_IN_BURST_MS: u64 = 10_000;

/// Records of people that a list reads under one lock, and most users that it can name.
pub(crate) const PEOPLE_PER_LOOK: usize = 256;

/// Most keys in each list of a report about a person.
pub(crate) const PERSON_KEYS_LISTED_MAX: usize = 500;

/// How many changes a member or a lead can make at once, and the pause between further ones. So one person fills at most
/// 4 200 of the book's 65 536 entries for adjustments in an hour.
pub(crate) const PERSON_CHANGES_AT_ONCE: u32 = 600;
pub(crate) const PERSON_CHANGE_PAUSE: Duration = Duration::from_secs(1);

/// A lead cannot add a key if the tenant has this many. The same holds for the overrides of one limit.
pub(crate) const LEAD_ROWS_MAX: usize = 10_000;

/// By how much a key's expiry may exceed `oidc.key_days_max`, ms. The client computes the expiry with its own clock.
pub(crate) const KEY_END_LEEWAY_MS: u64 = 5 * 60_000;

/// Most credentials that a list reads while it holds the book.
pub(crate) const CREDENTIALS_PER_LOOK: usize = 4_096;

/// How long before a key expires an event announces it, ms.
pub(crate) const KEY_NOTICE_MS: u64 = 7 * 24 * 3_600_000;

/// The pause between two looks for keys that expire soon.
pub(crate) const KEY_NOTICE_PAUSE: Duration = Duration::from_secs(5);

/// The most of these events in one log entry.
pub(crate) const KEY_NOTICES_PER_ENTRY: usize = 64;

/// The largest `metrics.budgets_max`.
pub(crate) const BUDGET_METRICS_MAX: usize = 10_000;

/// The number of refusals for one address before further refusals are delayed. This allows a person or a program a few failed
/// attempts.
pub const REFUSED_FREE: u32 = 10;

/// The first pause before a refusal. Each further one is twice as long.
pub const REFUSED_PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause before a refusal: shorter than the second in which a client must open its stream, so that it still learns why it is
/// refused.
pub const REFUSED_PAUSE_MAX: Duration = Duration::from_millis(700);

/// Most refusals that wait at a time: some kilobytes each.
pub const REFUSED_PAUSES_MAX: usize = 1_024;

/// How long a node remembers the refused calls of an address.
pub const REFUSED_REMEMBERED: Duration = Duration::from_mins(10);

/// Most addresses whose refused calls a node remembers: about 100 bytes each.
pub const REFUSED_SOURCES_MAX: usize = 1_024;

/// Shortest time between two lines in the log about refused calls of one address.
pub const REFUSED_LOG_INTERVAL: Duration = Duration::from_mins(1);

/// How long a stopping node answers the calls under way before it closes the connections.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Most backups that a node sends at a time. Each takes as much space on its disk as a snapshot, and a core while it is written.
pub const BACKUPS_AT_ONCE_MAX: usize = 1;

/// Bytes of a backup in one message.
pub const BACKUP_BLOCK_BYTES: usize = 256 << 10;

/// Messages of a backup that wait for the caller to read them.
pub const BACKUP_MESSAGES_WAITING: usize = 4;

/// A caller that reads nothing of a backup for this long does not get the rest. Its permit and the space on the disk
/// are free then.
pub const BACKUP_IDLE: Duration = Duration::from_mins(1);

/// Records of a backup that are written before the caller is told of the progress: some tenths of a second.
pub const BACKUP_RECORDS_PER_STEP: u64 = 1 << 18;

/// What a backup leaves free on the member's disk, beside `storage.free_bytes_min`, bytes. With less than that minimum, the member
/// would stop.
pub const BACKUP_FREE_BYTES_MIN: u64 = 64 << 20;

/// Records of a backup that are written between two checks of the free disk space: a few MB.
pub const BACKUP_RECORDS_PER_LOOK: u64 = 1 << 14;

/// How often the schedule checks whether a backup is due and can begin.
pub const BACKUP_DUE_POLL: Duration = Duration::from_millis(250);

/// The shortest time from one backup to an extra one.
pub const BACKUP_REST_MIN: Duration = Duration::from_secs(5);

/// After a backup, the node waits this many times its duration before it takes an extra one. So many changes cost it little.
pub const BACKUP_REST_PER_WORK: u32 = 20;

/// How long a stopping node waits for its last backup.
pub const BACKUP_AT_STOP_MAX: Duration = Duration::from_secs(20);

/// How much of that time it waits for a leader, and for the leader's last entries.
pub const BACKUP_CATCH_UP_AT_STOP: Duration = Duration::from_secs(2);

/// The pause after a scheduled backup has failed. It doubles with each further failure.
pub const BACKUP_RETRY_MIN: Duration = Duration::from_secs(10);

/// The longest such pause.
pub const BACKUP_RETRY_MAX: Duration = Duration::from_mins(10);

/// A backup whose time is further ahead than this does not delay the next one, seconds.
pub const BACKUP_AHEAD_S: u64 = 60;

/// A file of rows in `backup.dir` ends at this size. It is made in memory.
pub(crate) const BACKUP_ROW_FILE_BYTES: usize = 8 << 20;

/// How many such files each scheduled backup reads again, chosen at random.
pub(crate) const BACKUP_ROW_FILES_CHECKED: usize = 32;

/// How often a member that does not lead checks whether it has applied what a backup must have.
pub const BACKUP_POLL: Duration = Duration::from_millis(5);

/// How often a call that hands leadership over checks for the new leader.
pub const HAND_OVER_POLL: Duration = Duration::from_millis(5);

/// How long a runtime that stops waits for blocking tasks.
pub const RUNTIME_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a member waits for another member's status.
pub const MEMBER_STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Most streams of events at a time: one for each gateway, dashboard and tool.
pub const EVENT_STREAMS_MAX: usize = 256;

/// How long a node remembers a gateway whose stream of events ended: the gateway may be connecting to another member.
pub const GATEWAY_REMEMBERED: Duration = Duration::from_mins(1);

/// Most gateways that a node remembers: those that follow events now, and as many whose streams ended recently.
pub const GATEWAYS_MAX: usize = 2 * EVENT_STREAMS_MAX;

/// Most events in one message of a stream: the largest event is about 4 KiB, most are 200 bytes.
pub const EVENTS_PER_MESSAGE_MAX: usize = 256;

const _: () = assert!(EVENTS_PER_MESSAGE_MAX * (4 << 10) < holdfast_proto::limits::MESSAGE_BYTES_MAX);
const _: () = assert!(MESSAGE_BYTES_FLOOR < MESSAGE_BYTES_CEILING);

/// A command of this size, such as a plan or a tenant's record, is not decoded or applied on Raft's thread.
pub(crate) const LARGE_COMMAND_BYTES: usize = 4 << 10;

/// Most large plans that a node keeps parsed beside its book: both sides of a comparison, and two publishes under way.
pub(crate) const PLANS_CACHED_MAX: usize = 4;

/// Most entries on one page of a list: some hundred bytes each. Reading them takes about 1 ms, like applying a full entry.
pub const PAGE_ENTRIES_MAX: usize = 1_000;

/// A page that has reached this size gets no further entry. A page with one entry may be larger.
pub const PAGE_BYTES_MAX: usize = 1 << 20;

/// Most deliveries to webhooks at a time. If 64 receivers hang until their deadline, the others get 6 deliveries a second.
pub const WEBHOOKS_UNDER_WAY_MAX: usize = 64;

/// Pause after the first failed delivery, ms. Each further pause is twice as long.
pub const WEBHOOK_PAUSE_MS_MIN: u64 = 1_000;

/// The longest pause, ms: a receiver that was down for hours gets its events again within minutes.
pub const WEBHOOK_PAUSE_MS_MAX: u64 = 300_000;

/// Largest lag of a webhook's stored cursor while there is nothing to deliver, in events: a quarter of the events that
/// the book keeps. With a larger lag a new leader might have to report missed events.
pub const WEBHOOK_CURSOR_LAG_MAX: u64 = holdfast_ledger::limits::EVENTS_KEPT_MAX as u64 / 4;

/// Pause between two messages in Slack's form, ms. Slack takes one message a second.
pub const WEBHOOK_SLACK_PAUSE_MS: u64 = 1_000;

/// Most events that wait for all webhooks together. The book's events fill at most half, since each waits for at most two
/// webhooks. The rest is for events that later ones have pushed out of the book.
pub const WEBHOOK_EVENTS_WAITING_MAX: usize = 4 * holdfast_ledger::limits::EVENTS_KEPT_MAX;

/// Shortest time between two log entries that record cursors: at most four small entries a second.
pub const WEBHOOK_RECORD_PAUSE: Duration = Duration::from_millis(250);

/// How often the sender of webhooks checks whether this node leads. The check needs no other member.
pub const WEBHOOK_POLL: Duration = Duration::from_millis(250);

/// Bytes of an answer that the sender reads, so that it can use the connection again.
pub const WEBHOOK_ANSWER_BYTES_MAX: usize = 64 << 10;

/// Longest deadline of a delivery that can be configured, ms.
pub const WEBHOOK_DEADLINE_MS_CEILING: u64 = 60_000;

/// The ledger follows a larger step of the members' clocks only after a while, or when an operator confirms it. Time sources do not
/// correct by hours in normal operation, and machines are rarely paused for so long.
pub const CLOCK_STEP_MAX: Duration = Duration::from_hours(1);

/// The ledger accepts a larger clock step after a wait: this factor times the part of the step beyond `CLOCK_STEP_MAX`.
/// For example, it accepts a step of 8 h after 21 h. This leaves time to correct the clocks.
pub const CLOCK_STEP_PROOF: u32 = 3;

/// If the members' clocks are behind, the ledger's time runs slower by 1 / `CLOCK_SLOWER`. Buckets still fill, and a difference
/// of 8 h disappears after 80 h.
pub const CLOCK_SLOWER: u32 = 10;

/// The longest downtime of a cluster that the ledger accepts from the clocks alone. A machine without a time source may start
/// decades ahead.
pub const CLOCK_UNKNOWN_MAX: Duration = Duration::from_hours(366 * 24);

/// Largest difference between the members' clocks and an operator's when the operator confirms them, ms.
pub const CLOCK_CONFIRM_MS_MAX: u64 = 60_000;

/// Most overrides that are scanned for one page of their list: about a millisecond under the lock of the book.
pub(crate) const AMOUNTS_PER_LOOK: usize = 8_192;

/// Most rows that a search for twins of names reads under one lock, and most such looks at one table: a million rows.
pub(crate) const TWIN_ROWS_PER_LOOK: usize = 1_024;
pub(crate) const TWIN_LOOKS_MAX: usize = 1_024;

/// Most acts that share one search for twins.
pub(crate) const TWIN_ACTS_PER_SCAN: usize = 256;

/// Most subjects in one search for twins: more than a file of keys can have.
pub(crate) const TWIN_SUBJECTS_MAX: usize = 1_024;

/// Most names with the same letters that one search for twins checks. A matching row is compared with each of them.
pub(crate) const TWIN_SPELLINGS_MAX: usize = 32;

/// A block of the usage record is written when its rows have this many bytes, or at this age. That is a few thousand rows: in smaller
/// blocks, the dictionaries of the columns repeat too much.
pub const USAGE_BLOCK_BYTES: usize = 2 << 20;
/// The same for a block of messages, which every reader must decompress whole.
pub const USAGE_MESSAGE_BLOCK_BYTES: usize = 256 << 10;
/// See [`USAGE_BLOCK_BYTES`].
pub const USAGE_BLOCK_AGE_MS: u64 = 600_000;

/// Apply waits while blocks with this many bytes wait for the disk.
pub const USAGE_WAITING_BYTES_MAX: usize = 16 << 20;

/// A segment of the usage record is closed at this size or age, or earlier if little is kept.
pub const USAGE_SEGMENT_BYTES: u64 = 64 << 20;
/// See [`USAGE_SEGMENT_BYTES`].
pub const USAGE_SEGMENT_AGE_MS: u64 = 24 * 3_600_000;

/// The default of `usage.bytes_max` if the size of the disk is not known.
pub const USAGE_BYTES_ON_UNKNOWN_DISK: u64 = 16 << 30;

/// The pause of the record's background work. Each time, one block is checked for damage.
pub const USAGE_KEEPER_POLL: Duration = Duration::from_secs(1);

/// The bytes of stored blocks after which a member ends its answer to another one.
pub const USAGE_COPY_BYTES: usize = 768 << 10;
/// How long a member waits for that answer.
pub const USAGE_COPY_TIMEOUT: Duration = Duration::from_secs(5);

/// Most ranges of missing rows that are listed, or copied in one round.
pub const USAGE_GAPS_MAX: usize = 100;

/// The sums of an hour are stored in several parts if they have more keys or rows. Reports read the rows of the last part.
pub const USAGE_HOUR_KEYS_MAX: usize = 1 << 16;
/// See [`USAGE_HOUR_KEYS_MAX`].
pub const USAGE_HOUR_ROWS_MAX: u64 = 1 << 18;
/// The same for the sums of a day.
pub const USAGE_DAY_KEYS_MAX: usize = 1 << 17;

/// Most keys of sums whose columns a report remembers.
pub const USAGE_KEYS_REMEMBERED_MAX: usize = 1 << 18;

/// Most columns that a report is grouped by.
pub const USAGE_GROUPINGS_MAX: usize = 8;
/// Most rows of a report.
pub const USAGE_LINES_MAX: usize = 250_000;

/// Most rows on a page.
pub const USAGE_PAGE_ROWS_MAX: usize = 4_096;
/// The time after which a page ends, and after which a report or a check lets other readers have their turn.
pub const USAGE_PAGE_TIME: Duration = Duration::from_millis(200);
/// The pause of a stream that has sent the last row.
pub const USAGE_FOLLOW_POLL: Duration = Duration::from_millis(200);

/// Most reads of the record that run at the same time.
pub const USAGE_READS_AT_ONCE: usize = 3;
/// A caller that reads nothing of a stream or a report for this long does not get the rest.
pub(crate) const USAGE_UNREAD: Duration = Duration::from_mins(1);

/// Most rows of the registry that one page looks at.
pub(crate) const REGISTRY_PAGE_ROWS_MAX: usize = 1_000;

/// Most reads of the usage record that run or wait.
pub const USAGE_READS_MAX: u64 = 256;
/// Most streams of rows.
pub const USAGE_STREAMS_MAX: u64 = 128;
/// Most reports and checks that are under way.
pub const USAGE_REPORTS_MAX: u64 = 32;

/// Most statements of one subject that a call collects. That is more than fit in a message.
pub const USAGE_STATEMENTS_MAX: usize = 1 << 15;

/// Most digests (hashes of row ranges) in the result of a check of the usage record.
pub const USAGE_DIGESTS_MAX: u64 = 1_024;

/// Most tunnels that a node carries. Each needs two sockets and some hundred kilobytes.
pub(crate) const TUNNELS_MAX: usize = 256;

/// Messages of a tunnel that may wait for its client.
pub(crate) const TUNNEL_MESSAGES_MAX: usize = 4;

/// How long a node may take to open a tunnel. The client then still has time for another member.
pub(crate) const TUNNEL_OPEN_TIMEOUT: Duration = Duration::from_millis(700);

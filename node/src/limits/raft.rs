//! The fixed maxima, timeouts and intervals for proposing commands, for Raft and for snapshots, each with its reason.

use std::time::Duration;

/// Most commands of one log entry. At 1 µs each, applying an entry locks the book for about 1 ms.
pub const ENTRY_COMMANDS_MAX: usize = 1024;

/// Most bytes of one log entry without its header: a disk or network writes that in a few ms.
/// A larger command (a plan) gets its own entry.
pub const ENTRY_BYTES_MAX: usize = 256 << 10;

pub use holdfast_proto::calendar::{EPOCH_BOUNDS_PER_ENTRY_MAX, EPOCHS_AHEAD};

/// How long the proposer waits for the first round of heartbeats of a new term before it refuses.
pub const CLOCK_WAIT: Duration = Duration::from_millis(500);

/// How long the first command of a new cluster waits until all members have reported their rules version. All of them
/// answered just before, when the cluster was founded.
pub const RULES_WAIT: Duration = Duration::from_secs(1);

/// How long a starting node waits for the rules versions of the others. Nodes that start together do not answer yet.
pub const FLOOR_QUESTION_TIMEOUT: Duration = Duration::from_millis(300);

/// Interval of the checks during [`CLOCK_WAIT`] and [`RULES_WAIT`].
pub const CLOCK_POLL: Duration = Duration::from_millis(5);

/// A leader ignores clock samples older than this many heartbeats. It must be able to stamp after one lost heartbeat,
/// and not after a silence as long as an election timeout.
pub const CLOCK_SAMPLE_HEARTBEATS: u32 = 4;

/// The round trips of a call on a new connection: for TCP, for TLS, and for the call.
pub(crate) const FIRST_CALL_ROUND_TRIPS: u32 = 3;

/// A leader no longer counts as known after a silence of this many longest election timeouts. After the first one the
/// other members start an election. Within the second one a new leader is known, if there is a quorum.
pub const LEADER_SILENCE_ELECTIONS: u32 = 2;

/// A leader cannot commit if a waiting entry has made no progress for this many longest election timeouts. By then, the leader has
/// also tried a new stream to each member.
pub(crate) const STALL_ELECTIONS: u32 = 3;

/// After a silence of this many heartbeats, a follower checks whether the leader's process still runs.
pub const FAILOVER_HEARTBEATS: u32 = 2;

/// Shortest wait for the leader's answer to that check, however short the timers are. A busy machine can take this long.
pub(crate) const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(250);

/// Pause between two measurements of the round trips to the other members.
pub(crate) const ROUND_TRIP_POLL: Duration = Duration::from_secs(1);

/// A link counts as slow only if this many calls in a row were slow.
pub(crate) const ROUND_TRIPS_KEPT: usize = 3;

/// The round trips that the shortest election timeout must have room for: one for the pre-vote, and one for the vote.
pub(crate) const ELECTION_ROUND_TRIPS: u32 = 2;

/// A round trip is reported from this percentage of what the timers allow. The margin is for the time that the nodes themselves take.
pub(crate) const SLOW_LINK_PERCENT: u32 = 120;

/// How long a node's status lists an election.
pub(crate) const ELECTION_KEPT: Duration = Duration::from_mins(10);

/// Most elections in that list.
pub(crate) const ELECTIONS_KEPT_MAX: usize = 32;

/// Shortest time between two attempts to hand leadership over because of the clock or a missing quorum.
pub const HAND_OVER_INTERVAL: Duration = Duration::from_secs(1);

/// Attempts in one term to hand leadership over because of the clock. If all fail, the leader goes on by the ledger's own time.
pub const HAND_OVERS_MAX: u32 = 5;

/// A member counts as dead after this many election timeouts of silence. Its removal then no longer waits until its
/// usage rows are copied.
pub(crate) const DEAD_AFTER_ELECTIONS: u32 = 5;

/// A leader whose disk hangs hands over only to a member whose disk is this many times faster. With the defaults, a
/// sync of that disk then takes less than an election timeout.
pub(crate) const DISK_FASTER_MIN: u32 = 5;

/// Pause between two checks of whether a node still gets news for its streams, and whether it can serve.
pub(crate) const NEWS_POLL: Duration = Duration::from_millis(500);

/// Pause between two checks of what a node has to log about its clock and its quorum.
pub const HEALTH_POLL: Duration = Duration::from_secs(1);

/// Smallest difference between the members' clocks and the ledger's time that is logged, ms: ten times a leap second.
pub const HEALTH_CLOCK_MS: u64 = 10_000;

/// Pause between two log lines about a trouble that lasts.
pub const HEALTH_LOG_INTERVAL: Duration = Duration::from_mins(1);

/// How long the leader delays the notice of a commit, in order to send it together with new entries. Followers apply
/// the last entry of a burst this much later.
pub const COMMIT_NEWS_WAIT: Duration = Duration::from_millis(50);

/// How long a small entry waits for the entry before it, while more commands may arrive. Each entry costs the members as much CPU time
/// as some dozen commands.
pub const ENTRY_GATHER: Duration = Duration::from_millis(2);

/// An entry with this many commands does not wait for the entry before it.
pub const ENTRY_COMMANDS_ENOUGH: usize = 256;

/// Longest pause between two checks of the book's timers.
pub const TIMER_POLL: Duration = Duration::from_millis(100);

/// Shortest pause between two checks, so that an overdue timer does not cause a busy loop.
pub const TIMER_PAUSE_MIN: Duration = Duration::from_millis(5);

/// Most ticks proposed in a row while timers are due, so that other work can run.
pub const TICKS_IN_A_ROW_MAX: u32 = 64;

/// Most readers that wait for one barrier. Each needs little memory.
pub const READS_WAITING_MAX: usize = 65_536;

/// Bytes of one block of a snapshot in a message.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;

/// Silence after which either end stops a snapshot transfer.
pub const SNAPSHOT_IDLE: Duration = Duration::from_secs(10);

/// Records written between two pauses while building a snapshot, so that other tasks can run.
pub const SNAPSHOT_RECORDS_PER_STEP: usize = 1024;

/// Parts of [`SNAPSHOT_RECORDS_PER_STEP`] records that are decoded before the book takes them: some MiB.
pub const SNAPSHOT_PARTS_AHEAD: usize = 16;

/// Most consecutive entries that Raft's own thread applies while heartbeats wait. Each takes at most 1 ms. Usually there are one
/// to four, because the leader has no more under way. A member that has to catch up applies the remaining entries on another
/// thread.
pub const APPLY_ENTRIES_INLINE_MAX: usize = 8;

/// Most entries that another thread applies before it reports to Raft.
pub const APPLY_ENTRIES_PER_PART: usize = 256;

/// Commands from Raft's core that may wait for the state machine. If there were more, the core would stop, and with it
/// heartbeats and votes. Most of them say that entries were committed, about 1000 a second at full speed, and they take 100 bytes
/// each. So this is enough for the installation of a snapshot that takes a quarter of an hour.
pub const STATE_MACHINE_QUEUE_MAX: u64 = 1 << 20;

/// Each node stores the book's digest at every log index that is a multiple of this.
pub const DIGEST_INTERVAL: u64 = 256;

/// Number of stored digests: enough to compare members that are some thousand entries apart.
pub const DIGESTS_KEPT: usize = 64;

/// Most bytes of entries in one append request. A single entry may be larger.
pub const APPEND_BYTES_MAX: usize = 1 << 20;

/// Largest message between members: an append request or one entry with a whole plan, and its frame.
pub const PEER_MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Deadline of calls other than replication: heartbeat, vote, identify, transfer.
pub const PEER_CALL_TIMEOUT: Duration = Duration::from_secs(2);

const _: () = assert!(APPEND_BYTES_MAX + holdfast_ledger::limits::PLAN_BYTES_MAX < PEER_MESSAGE_BYTES_MAX);
const _: () = assert!(EPOCHS_AHEAD >= 2);

/// Longest time from the last block of a snapshot to the receiver's answer: enough to verify and restore some tens of
/// millions of records.
pub const SNAPSHOT_INSTALL_MAX: Duration = Duration::from_mins(2);

/// Deadline of ticks that the leader proposes. It tries again at the next check of the timers.
pub const TICK_DEADLINE: Duration = Duration::from_secs(2);

/// How often a node without a log asks the founding members or seeds.
pub const FOUND_POLL: Duration = Duration::from_millis(200);

/// Pause after the first round of questions to the other voters, which a member asks when it starts. The pause doubles.
pub const ROLLBACK_CHECK_PAUSE_MIN: Duration = Duration::from_millis(50);

/// Longest pause between two rounds. A voter that was down asks by itself when it starts.
pub const ROLLBACK_CHECK_PAUSE_MAX: Duration = Duration::from_secs(5);

/// How often a node looks for new knowledge of the members' acknowledgements to store.
pub const ACKNOWLEDGEMENTS_POLL: Duration = Duration::from_millis(100);

/// Shortest time between two such writes under the same leader. Each one syncs a file and a directory.
pub const ACKNOWLEDGEMENTS_SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a copy of a member's disk is reported after it was seen: longer than a service manager waits before it starts a
/// process again.
pub const COPY_REPORTED: Duration = Duration::from_mins(1);

/// If two processes of one member were both seen within this time, one of them may run with a copy of the disk.
pub const RUN_RECENT: Duration = Duration::from_secs(2);

/// Most processes of one member that a node remembers: those that it has seen last.
pub const RUNS_REMEMBERED: usize = 8;

/// How often the leader checks for pending membership changes.
pub const RECONCILE_POLL: Duration = Duration::from_millis(200);

/// How often a node checks whether it must announce itself to the other members.
pub const PRESENCE_POLL: Duration = Duration::from_millis(500);

/// Most log entries that a learner may lack to get its vote: a small part of a second under load.
pub const CAUGHT_UP_ENTRIES: u64 = 64;

/// Longest time for one change of the membership. After that, the leader looks again at what is left to do.
pub const CHANGE_DEADLINE: Duration = Duration::from_secs(10);

/// Interval of the checks while a call waits for a change of the membership.
pub const CHANGE_POLL: Duration = Duration::from_millis(20);

/// How long an admin's action, such as adding a member, waits until its event is committed. A quorum answers much
/// sooner. Without a quorum, only the process log shows the action.
pub(crate) const ACT_EVENT_WAIT: Duration = Duration::from_secs(1);

/// How long a failure of TLS with another member is reported. Members call each other much more often.
pub(crate) const TLS_REFUSAL_KEPT: Duration = Duration::from_secs(10);

/// How often a node compares the applied bytes and commands with the snapshot policy.
pub const SNAPSHOT_POLL: Duration = Duration::from_millis(500);

/// How long the leader keeps the log after a snapshot that a member has got: the member asks for the next entries at once.
pub const TRANSFER_REMEMBERED: Duration = Duration::from_secs(10);

/// Under low load, a node takes a snapshot after only this many commands. Its next start then replays the log in about a quarter
/// of a second.
pub const QUIET_SNAPSHOT_COMMANDS: u64 = 250_000;

/// A snapshot under low load also requires one command per this many bytes of the last snapshot. A large snapshot costs seconds
/// of CPU time.
pub const QUIET_SNAPSHOT_BYTES_PER_COMMAND: u64 = 400;

/// A snapshot above this size takes seconds of a core. The next one waits for a log of half its size.
pub const LARGE_SNAPSHOT_BYTES: u64 = 256 << 20;

/// The load counts as low if fewer commands than this arrived since the last check, [`SNAPSHOT_POLL`] ago.
pub const QUIET_COMMANDS_PER_POLL: u64 = 1_000;

/// How often a node checks the room on its disk. At full speed the log grows by some 20 MB in that time.
pub const DISK_SPACE_POLL: Duration = Duration::from_secs(1);

/// How long a member with a nearly full disk waits for each member with a lower id, before it stops too: long enough to notice
/// that one of them has stopped.
pub const DISK_FULL_TURN: Duration = Duration::from_secs(5);

/// How long a member keeps commands and reads while leadership changes hands, so that their callers need not ask again. A planned
/// hand-over takes a few syncs of the log.
pub const SETTLE_MAX: Duration = Duration::from_millis(200);

/// Interval of the checks during [`SETTLE_MAX`].
pub const SETTLE_POLL: Duration = Duration::from_millis(1);

/// How long a stopping leader waits until another member leads: longer than an election on a loaded machine. It does not
/// wait for members that do not answer.
pub const HAND_OVER_WAIT: Duration = Duration::from_secs(2);

/// Interval of the checks during [`HAND_OVER_WAIT`].
pub const HAND_OVER_POLL: Duration = Duration::from_millis(10);

/// Longest time to connect to a peer, which takes two round trips with TLS.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Handshakes on the peer port at the same time. Raft's thread computes a signature for each. This many signatures take a few ms
/// between two heartbeats.
pub const PEER_HANDSHAKES_MAX: usize = 32;

/// Silence after which a node sends a keepalive ping to a peer.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a peer has to answer a ping before the node closes the connection. TCP alone detects a dead connection much
/// later.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// HTTP/2 window of peer connections: room for several append requests.
pub const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// The leader remembers the scopes whose requests were recently refused, so that it can refuse further ones without a
/// log entry. This is the most that it remembers, with a hash and a byte each. A full list is cleared.
pub const REFUSING_SCOPES_MAX: usize = 65_536;

/// Admissible requests after which a scope is no longer refused early. Enough for a scope that admits small requests but
/// refuses large ones.
pub const RELENT_AFTER: u8 = 16;

//! Limits and times of the gateway, with the reasons for their values.

use std::time::Duration;

#[doc(hidden)]
pub use crate::moved::limits::*;

/// Largest server-sent event that the gateway reads, bytes. A completion chunk has a few hundred bytes. A chunk with an image has
/// a few million.
pub const EVENT_BYTES_MAX: usize = 8 << 20;

/// The maximum number of top-level fields in a request body. OpenAI's requests have about forty. A parsed field takes more memory
/// than its text.
pub const BODY_FIELDS_MAX: usize = 1_000;

/// The most values that the gateway keeps of a document that it parses. They take up to 6 MB.
pub(crate) const JSON_VALUES_MAX: usize = 1 << 14;

/// The same for a provider's list of models. The longest lists have some hundred models, with about 60 values each.
pub(crate) const MODEL_LIST_VALUES_MAX: usize = 1 << 18;

/// Bodies of this size may take seconds to read. They take turns apart from the others, so that no usual prompt waits for them.
pub(crate) const HUGE_BODY_BYTES: usize = 2 << 20;

/// A body of this size is read on another thread. A smaller one usually takes less than 0.1 ms, and changing the thread takes time too.
pub const LARGE_BODY_BYTES: usize = 128 << 10;

/// A body gets room for its announced length once that is at most this many times what has arrived. From then on it is not moved in
/// memory. The length alone must not get room, since announcing costs a caller nothing.
pub const BODY_ROOM_FACTOR: u64 = 16;

/// An upload gets one more millisecond to arrive for so many bytes that have arrived: 2 Mbit/s are fast enough for any size.
pub(crate) const UPLOAD_BYTES_PER_MS_MIN: u64 = 250;

/// How long any new connection may take to say who calls, before another one can take its seat.
pub(crate) const SEAT_GRACE: Duration = Duration::from_millis(400);

/// While all connections are taken, the gateway checks this often whether one has been silent for too long.
pub const SEAT_PAUSE: Duration = Duration::from_millis(100);

/// Calls of `/api/quota` at the same time. An answer has up to a thousand lines.
pub const QUOTA_READS_MAX: u64 = 512;

/// The first release's journal counts as damaged after the gateway dies this many times in a row while opening it.
pub const JOURNAL_OPENINGS_MAX: u32 = 3;

/// Parts of an answer that may wait for a slow client. After that, the upstream has to wait too.
pub const ANSWER_PARTS_WAITING: usize = 16;

/// Chunks of a stream that have arrived together are joined up to this size: one record of TLS.
pub const GATHERED_BYTES_MAX: usize = 16 << 10;

/// How long the gateway waits for the end of a stream after its last event.
pub const DONE_TIMEOUT: Duration = Duration::from_millis(50);

/// How long an answer waits for its settlement, so that the next quota call includes it. After that, the settlement continues
/// in the background.
pub const SETTLE_TIMEOUT: Duration = Duration::from_millis(500);

/// How often the gateway looks for operations whose end was not confirmed and that no task works on.
pub const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);

/// Operations that are reconciled at the same time.
pub const RECONCILE_AT_ONCE_MAX: usize = 64;

/// Longest pause between two attempts to end an operation whose usage is not known.
pub const UNKNOWN_RETRY_MAX: Duration = Duration::from_secs(60);

/// Largest file with a key or a secret, bytes.
pub const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;

/// The interval at which the gateway looks whether the members have changed, or asks those that it remembers.
pub const MEMBERS_ROUND: Duration = Duration::from_secs(1);

/// Largest file of remembered members, bytes.
pub const MEMBERS_FILE_BYTES_MAX: u64 = 64 << 10;

/// How long a call that ends an operation may take. After that the reconciler takes over.
pub const END_DEADLINE: Duration = Duration::from_secs(10);

/// Renewals within one usage deadline, so that two of them may fail.
pub const RENEWALS_PER_DEADLINE: u32 = 3;

/// Shortest pause between two renewals of a hold while its request waits for a slot.
pub const RENEW_PAUSE_MIN: Duration = Duration::from_millis(50);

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

/// An admission waits for the journal for at most its deadline divided by this. With a slower disk, the ledger admits first.
pub const JOURNAL_SHARE_OF_DEADLINE: u32 = 4;

/// Counters that say which callers were refused lately.
pub const REFUSED_CALLERS: usize = 4_096;

/// After a refusal, so many requests of that caller are admitted first and started later.
pub const TWO_STEPS_AFTER_REFUSAL: u8 = 16;

/// While the gateway ends so many started requests that did not run, it starts no request with its admission.
pub const UNUSED_ENDINGS_MAX: usize = 256;

/// How long a spare operation waits for a request. Its id has the time of its creation, so this is a small part of the shortest id window.
pub(crate) const SPARE_OPERATION_AGE_MAX: Duration = Duration::from_secs(2);

/// How long a removal waits for other changes to be written with it.
pub const JOURNAL_FORGET_DELAY: Duration = Duration::from_millis(100);

/// The journal is rewritten when its removed entries exceed its live entries by this many bytes. At 5 000 requests per second of
/// about 200 bytes each, this happens four times a minute.
pub const JOURNAL_FORGOTTEN_BYTES_MAX: u64 = 16 << 20;

/// How long the gateway waits for sled to release the first release's journal after closing it.
pub const JOURNAL_RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Memory that sled may use to read the first release's journal, bytes.
pub const JOURNAL_CACHE_BYTES: u64 = 16 << 20;

/// Credentials that the gateway remembers.
pub const CREDENTIALS_CACHED_MAX: usize = 100_000;

/// How long a credential is valid without asking the ledger again. Events report most changes sooner.
pub const CREDENTIAL_TTL: Duration = Duration::from_secs(30);

/// How long an unknown credential is refused without asking the ledger again.
pub const UNKNOWN_CREDENTIAL_TTL: Duration = Duration::from_secs(1);

/// How long a browser keeps a key with which somebody has signed in at the console.
pub const KEY_SESSION_LIFE: Duration = Duration::from_secs(12 * 3_600);

/// How long a node may take to give out a session. It may have to ask the identity provider twice.
pub const SIGN_IN_DEADLINE: Duration = Duration::from_secs(25);

/// The description of the key in a one-time link to the console, before and after the sign-in.
#[doc(hidden)]
pub const LINK_LABEL: &str = "one-time link to the console";
#[doc(hidden)]
pub const LINK_SESSION_LABEL: &str = "console session from a one-time link";

/// How long somebody may take to sign in at the identity provider.
pub const SIGN_IN_LIFE: Duration = Duration::from_secs(15 * 60);

/// Most bytes of the value of one cookie. Browsers take 4 096 with the name.
pub const COOKIE_BYTES_MAX: usize = 4_000;

/// Most cookies of one session: enough for the longest token.
pub const SESSION_COOKIES_MAX: usize = holdfast_oidc::limits::TOKEN_BYTES_MAX.div_ceil(COOKIE_BYTES_MAX);

/// Most bytes of the address to which a browser returns after the sign-in. It must fit into a cookie, as Base64.
pub const RETURN_BYTES_MAX: usize = 2_048;

/// Longest pause before the gateway asks again for a plan that it could not get.
pub const POLICY_RETRY_MAX: Duration = Duration::from_secs(5);

/// Pause before the gateway follows events again, after no member could be asked for them.
pub const EVENTS_PAUSE: Duration = Duration::from_millis(500);

/// How often the gateway checks for changes of the plan or of tenant records that no event has reported. If a change is still
/// missing at the next check, the gateway reads everything.
pub const POLICY_CHECK: Duration = Duration::from_secs(30);

/// Changed tenants whose records are read one by one. If there are more, the gateway reads all records.
pub const TENANTS_CHANGED_MAX: usize = 10_000;

/// Records of tenants that the gateway reads at the same time.
pub const TENANTS_READ_AT_ONCE: usize = 16;

/// Models for which the gateway remembers the price. Callers choose the names.
pub const PRICES_CACHED_MAX: usize = 1_000;

/// Largest body of a request for a reservation, bytes. The longest names take some 8 KiB if each of their bytes is escaped.
pub const RESERVATION_BODY_BYTES_MAX: usize = 16 << 10;

/// The maximum number of fields of an object in such a body. The largest one has 10.
pub const RESERVATION_FIELDS_MAX: usize = 16;

/// The maximum number of cached reservation owners. The cache saves a call to the ledger before a reservation is ended. At about
/// 300 bytes each this is 30 MB.
pub const RESERVATIONS_KNOWN_MAX: usize = 100_000;

/// How often an idempotency key is tried under another name, because the admission under the last one was released.
pub const KEY_TRIES_MAX: u32 = 8;

/// Longest `Idempotency-Key`, bytes.
pub const KEY_BYTES_MAX: usize = 255;

/// Memory for answers to repeated requests with an `Idempotency-Key`, bytes.
pub const REPLAY_BYTES_MAX: u64 = 64 << 20;

/// Largest answer that is kept for repeated requests, bytes.
pub const REPLAY_ANSWER_BYTES_MAX: usize = 1 << 20;

/// Requests without an answer that the gateway remembers, so that it charges them once. An entry takes some 200 bytes.
pub const UNANSWERED_MAX: usize = 100_000;

/// How long an answer is kept for repeated requests. By default the ledger remembers the reservation for the same time.
pub const REPLAY_TTL: Duration = Duration::from_secs(15 * 60);

/// TLS handshakes of one port at the same time. Each takes up to 64 KiB of memory. Past this number, the oldest one ends.
pub const HANDSHAKES_MAX: usize = 512;

/// If the wait is at least this long, the answer tells clients not to retry automatically. The official SDKs ignore such a long
/// `Retry-After` and would retry within seconds.
pub const RETRY_WORTHWHILE: Duration = Duration::from_secs(60);

/// The maximum number of bytes of an upstream's error that the gateway reads for the log.
pub const REFUSAL_BYTES_MAX: usize = 16 << 10;

/// How long the gateway waits for the text of an upstream's error. The caller waits too.
pub const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the gateway waits for the usage if a caller leaves when the model has finished. It usually follows within milliseconds.
pub(crate) const USAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The default of `upstream.hold_back_ms`.
pub const OPENING_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of characters of an upstream's error that the log shows.
pub const REFUSAL_CHARS_MAX: usize = 300;

/// Failures in a row after which requests go to other upstreams first.
pub const UPSTREAM_FAILURES_MAX: u32 = 5;

/// How long requests prefer other upstreams. Then one request tests whether the failed upstream answers again.
pub const UPSTREAM_PAUSE: Duration = Duration::from_secs(10);

/// The longest `Retry-After` that the gateway honours. A wrong header must not keep requests away for hours.
pub(crate) const UPSTREAM_WAIT_MAX: Duration = Duration::from_secs(60);

/// Such waits that the gateway remembers for an upstream. Each request searches them.
pub(crate) const UPSTREAM_WAITS_MAX: usize = 64;

/// The wait before a retry if the upstream names none, ms. It is random, so that failed requests do not return together.
pub(crate) const RETRY_WAIT_MS: std::ops::Range<u64> = 250..500;

/// How often the gateway reads the files with API keys.
pub(crate) const KEY_FILE_ROUND: Duration = Duration::from_secs(1);

/// Cancels of one object that pass a refusal: the first, and the two retries of an SDK. After [`CANCEL_PAUSE`], as many pass again.
pub(crate) const CANCEL_TRIES_MAX: u32 = 3;
pub(crate) const CANCEL_PAUSE: Duration = Duration::from_secs(60);

/// Objects whose cancels the gateway counts. An entry takes some 200 bytes.
pub(crate) const CANCELLED_MAX: u64 = 100_000;

/// The maximum number of models per upstream for which the gateway remembers the accepted fields. An entry has about 50 bytes.
pub const UPSTREAM_MODELS_LEARNED_MAX: usize = 1_000;

/// Refused models whose first refusal gets a log line at once.
pub const MODELS_LOGGED_MAX: usize = 256;

/// The shortest completion that an agent is granted at the end of a budget, unless the route or the path says otherwise.
pub const AGENT_TOKENS_MIN: u64 = 1_024;

/// How long an agent is told to wait while other requests hold the rest of its budget, ms.
pub const AGENT_HELD_PAUSE_MS: u64 = 5_000;

/// How long the gateway waits for the list of models of one of several upstreams.
pub const MODELS_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before the gateway asks a provider for the first time whether a background response has ended, ms.
pub const RESPONSE_PAUSE_MS: u64 = 500;

/// Longest pause between two polls of a background response. Each pause is twice as long as the last one.
pub const RESPONSE_PAUSE_MAX: Duration = Duration::from_secs(15);

/// Old work is polled after a quarter of its age, but at least this often. A caller who finds it ended has it settled at once.
pub(crate) const OLD_WORK_PAUSE_MAX: Duration = Duration::from_secs(300);

/// How long the settlement of a response without usage waits for the streams that callers still read.
pub(crate) const STREAMS_WAIT_MAX: Duration = Duration::from_secs(3_600);

/// How long the provider may take to answer.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Background responses that the gateway follows at the same time. Each has a task, and takes some kilobytes.
pub const RESPONSES_MAX: u64 = 100_000;

/// The maximum number of concurrent polls to one upstream.
pub const RESPONSE_QUESTIONS_MAX: usize = 32;

/// How long the gateway polls a background response. Providers end responses within hours. If a provider does not end one, or
/// refuses the polls, the held amounts are charged after this time. Otherwise they would stay held for ever.
pub const RESPONSE_AGE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// How long the gateway polls a batch. Providers end batches within a day, and some within a week.
pub(crate) const BATCH_AGE_MAX: Duration = Duration::from_secs(8 * 24 * 3_600);

/// How long a caller waits for the settlement of work that it has found ended, or that it wants to delete.
pub(crate) const BATCH_SETTLE_WAIT: Duration = Duration::from_secs(5);

/// Requests of one batch, as at the provider that takes the most.
pub(crate) const BATCH_LINES_MAX: usize = 100_000;

/// How long a batch or an upload stays in its list.
pub(crate) const BATCH_LIST_KEPT_MS: u64 = 30 * 24 * 3_600_000;

/// How long a deleted object keeps its place, so that a caller can continue a list after it.
pub(crate) const DELETED_KEPT_MS: u64 = 120_000;

/// Downloads of results at the same time: from one upstream, and of one tenant. They take no slots of the polls.
pub(crate) const BATCH_DOWNLOADS_MAX: usize = 32;
pub(crate) const BATCH_TENANT_DOWNLOADS_MAX: usize = 4;

/// How long a write to the registry stays valid. The ledger takes at most 5 minutes, and its clock may differ from the gateway's.
pub(crate) const REGISTRY_WRITE_MS: u64 = 120_000;

/// How long the registry keeps work that nobody renews.
pub(crate) const WORK_KEPT_MS: u64 = 10 * 24 * 3_600_000;
const _: () = assert!(WORK_KEPT_MS as u128 > BATCH_AGE_MAX.as_millis());

/// How long the registry keeps room for something that the provider has not named.
pub(crate) const WORK_UNANSWERED_MS: u64 = 3_600_000;

/// What the provider's answer and the claim may add to the entry of running work.
pub(crate) const WORK_GROWTH_BYTES: usize = 4_096;

/// Links that are read in one call. An id has one link, unless a provider uses it twice.
pub(crate) const WORK_LINKS_PAGE: u32 = 4;

/// How often a gateway looks for work to adopt within the shortest usage deadline, and the bounds of the pause.
pub(crate) const ADOPTION_ROUNDS_PER_DEADLINE: u32 = 10;
pub(crate) const ADOPTION_PAUSE_MIN: Duration = Duration::from_millis(500);
pub(crate) const ADOPTION_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Lists with ids that the ledger does not have yet, these ids in each list, and the objects on one page. Each object of a page is a
/// request to the provider.
pub(crate) const BATCH_LISTS_MAX: usize = 3_000;
pub(crate) const BATCH_LIST_IDS_MAX: usize = 200;
pub(crate) const BATCH_PAGE_MAX: usize = 20;

/// The minimum time for which a restarted gateway polls a response, whatever the age of the response.
pub const RESPONSE_ASKED_MIN: Duration = Duration::from_secs(3_600);

/// How long the gateway asks for a background response that an emergency shard has admitted. A shard lives for 5 minutes, and the ledger
/// counts all of it as used if its requests take longer.
pub const RESPONSE_ON_SHARD_MAX: Duration = Duration::from_secs(60);

/// The gateway stops polling after the provider says this many times in a row that it does not have the response.
pub const RESPONSE_GONE_TIMES: u32 = 4;

/// Shortest secret that marks ids of stored responses, bytes. Shorter ones, such as `EMPTY`, could be guessed.
pub const IDS_SECRET_BYTES_MIN: usize = 20;

/// If the gateway's clock is off by more than this, `/readyz` says so.
pub const CLOCK_OFF_MAX: Duration = Duration::from_secs(1);

/// Requests that Envoy may let through before the ledger has confirmed them as used: at 10 000 per second, as many as arrive
/// while one call may take.
pub const ENVOY_BOOKING_MAX: usize = 100_000;

/// Largest request of Envoy, bytes. A larger one is an error, and Envoy then lets the caller through. The caller chooses the length
/// of its headers: Envoy can be set to accept 8 MiB, and several descriptors may have a copy of them.
pub const ENVOY_MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Longest time for an answer to Envoy, whatever the configuration says.
pub const ENVOY_DEADLINE_MAX: Duration = Duration::from_secs(60);

/// If no call was answered for this long, the ledger counts as out of reach for Envoy's port. Far longer than a slow commit.
pub const ENVOY_SILENCE: Duration = Duration::from_millis(500);

/// Pause between two checks whether the ledger answers again.
pub const ENVOY_CHECK_PAUSE: Duration = Duration::from_millis(100);

/// How long one attempt to book a report may take, if no caller waits for it. An election takes up to 2.3 s.
pub const REPORT_DEADLINE: Duration = Duration::from_secs(3);

/// Reports that may wait to be booked. At less than a kilobyte each, with usual names, this is 500 MB.
pub const REPORTS_WAITING_MAX: u64 = 500_000;

/// Settlements of callers that may wait for the ledger. Only reservations that ran when the outage began need one.
pub(crate) const SETTLEMENTS_WAITING_MAX: u64 = 100_000;

/// A round of waiting reports ends with the tenant that brings it to so many.
pub const REPORTS_AT_ONCE: usize = 256;

/// Waiting reports of one tenant in a round.
pub const REPORTS_PER_TURN: usize = 64;

/// How long the waiting reports of a tenant pause after one of them has failed.
pub const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// Requests that ran without the ledger and wait for their rows: an hour at 50 a second. With usual names one has about 500 bytes on
/// disk, and twice that in memory.
pub(crate) const RUNS_WAITING_MAX: u64 = 200_000;

/// A page of such requests ends with the one that brings it to so many bytes.
pub(crate) const RUNS_PAGE_BYTES: usize = 64 << 10;

/// Before rules version 10: the same report has the same adjustment ids at all gateways for this long, so that a retry by Envoy charges nothing twice. Must
/// be less than the shortest time for which the ledger remembers ids.
pub const ENVOY_REPORT_WINDOW_MS: u64 = 5_000;

/// Pause between two rounds of charges. Reports about the same limit and subject within it are charged together.
pub const ENVOY_CHARGE_PAUSE: Duration = Duration::from_secs(1);

/// Charges in one round. The ledger remembers 65 536 adjustments for 15 minutes: 72 a second, for all gateways and operators.
pub const ENVOY_CHARGES_AT_ONCE: usize = 16;

/// How long one attempt to charge a limit may take. A repetition is booked once.
pub const ENVOY_CHARGE_DEADLINE: Duration = Duration::from_secs(1);

/// Limits and subjects that may wait to be charged. At less than a kilobyte each this is 100 MB.
pub const ENVOY_CHARGES_MAX: usize = 100_000;

/// Charged reports that the gateway remembers, to recognise repeated ones.
pub const ENVOY_REPORTS_KNOWN_MAX: usize = 100_000;

/// Descriptors that the gateway remembers because Envoy has asked about them with 0 hits.
pub const ENVOY_QUESTIONS_MAX: usize = 100_000;

/// Pause between two log lines of the port for Envoy about the same problem.
pub const ENVOY_NOTICE_PAUSE: Duration = Duration::from_secs(10);

/// The maximum number of concurrent requests of one Envoy connection.
pub const ENVOY_STREAMS_MAX: u32 = 4_096;

/// How long the gateway waits for Envoy's connections to end when it stops. Answers take milliseconds; only a client that
/// watches the health of the port would stay connected.
pub const ENVOY_CLOSING: Duration = Duration::from_secs(1);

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

/// Pause between two traffic reports while the rules version in force does not support reports. So the gateway begins to report
/// at most this long after `holdfast upgrade finish`.
pub const TRAFFIC_UNSUPPORTED_PAUSE: Duration = Duration::from_secs(5 * 60);

/// Hours of traffic in one answer of `/api/usage`. `/api/usage/report` takes any time range.
pub const USAGE_HOURS_MAX: u64 = 48;

/// The maximum number of lines of an answer of `/api/usage`.
pub const USAGE_LINES_MAX: u64 = 1_000;

/// Reads of the usage record at the same time. A page of rows has up to some megabytes.
pub(crate) const RECORD_READS_MAX: u64 = 32;

/// How long the gateway asks for further rows to fill a page. A page with a rare filter is shorter after that.
pub(crate) const RECORD_PAGE_TIME: Duration = Duration::from_secs(2);

/// Models that have a label of their own in metrics because they have answered. Each takes some 70 series.
pub const METRIC_MODELS_MAX: usize = 100;

/// The maximum number of model labels in total, including the models that the price book or the configuration names.
pub const METRIC_MODELS_NAMED_MAX: usize = 1_000;

const _: () = assert!(REPLAY_ANSWER_BYTES_MAX as u64 <= REPLAY_BYTES_MAX / 16);
// In the journal, the length of a key has one byte, and that of a frame has four.
const _: () = assert!(JOURNAL_KEY_BYTES_MAX <= u8::MAX as usize);
const _: () = assert!(JOURNAL_FRAME_BYTES + JOURNAL_VALUE_BYTES_MAX < u32::MAX as usize / 2);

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

/// Reservations of callers that the gateway keeps because emergency shards have admitted them. Each has less than a kilobyte.
pub(crate) const ON_SHARDS_MAX: usize = 100_000;

/// Further models that one request may name, such as those to fall back to. Each needs a search of the price book.
pub(crate) const MODELS_PER_REQUEST_MAX: usize = 32;

/// Kinds of usage without a price that get a line in the log. Further ones are only counted and marked.
pub(crate) const UNPRICED_LOGGED_MAX: usize = 1_024;

/// Pause between two attempts to move reservations from shards to the ledger.
pub(crate) const HAND_OVER_PAUSE: Duration = Duration::from_secs(1);

/// The deadline of one call that moves a reservation to the ledger. The caller of the reservation has to wait meanwhile.
pub(crate) const HAND_OVER_DEADLINE: Duration = Duration::from_secs(1);

/// The maximum number of routes that may have emergency shards because requests of Envoy or of the JSON API name them. The
/// gateway also remembers the same number of earlier routes.
pub(crate) const SHARD_ROUTES_MAX: usize = 1_024;

/// Largest body of a call of the admin API, bytes.
pub(crate) const ADMIN_BODY_BYTES_MAX: usize = 64 << 10;

/// The same for callers that may send a plan or a tenant's record. JSON makes a plan longer.
pub(crate) const ADMIN_DOCUMENT_BYTES_MAX: usize = 4 << 20;

/// Calls of the admin API that are being answered.
pub(crate) const ADMIN_CALLS_MAX: u64 = 256;

/// How long a call of the admin API waits for the ledger.
pub(crate) const ADMIN_DEADLINE: Duration = Duration::from_secs(15);

/// How long the admin API waits for a single member that it asks about itself.
pub(crate) const ADMIN_MEMBER_DEADLINE: Duration = Duration::from_secs(2);

/// How often a conditional change is tried while unrelated changes come between its read and its write.
pub(crate) const ADMIN_CHANGE_TRIES_MAX: u32 = 16;

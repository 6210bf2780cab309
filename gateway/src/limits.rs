//! Limits and times of the gateway, with the reasons for their values.

use std::time::Duration;

pub use holdfast_client::admission::engine::limits::{
    END_DEADLINE, ENVOY_NOTICE_PAUSE, EVENTS_PAUSE, JOURNAL_BUSY_INTERVAL, JOURNAL_FORGET_DELAY,
    JOURNAL_FORGOTTEN_BYTES_MAX, JOURNAL_FRAME_BYTES, JOURNAL_KEY_BYTES_MAX, JOURNAL_QUEUE_MAX,
    JOURNAL_SHARE_OF_DEADLINE, JOURNAL_VALUE_BYTES_MAX, MEMBERS_FILE_BYTES_MAX, MEMBERS_ROUND, POLICY_CHECK,
    POLICY_RETRY_MAX, PRICES_CACHED_MAX, RECONCILE_AT_ONCE_MAX, RECONCILE_INTERVAL, REFUSED_CALLERS,
    RENEWALS_PER_DEADLINE, REPLAY_TTL, REPORT_DEADLINE, REPORT_PAUSE, REPORTS_AT_ONCE, REPORTS_PER_TURN,
    REPORTS_WAITING_MAX, RESERVATIONS_KNOWN_MAX, SETTLE_TIMEOUT, TENANTS_CHANGED_MAX, TENANTS_READ_AT_ONCE,
    TRAFFIC_LAST_TIMEOUT, TRAFFIC_PARTS, TRAFFIC_REPORT_ROWS, TRAFFIC_ROUND_MS, TRAFFIC_ROWS_MAX,
    TWO_STEPS_AFTER_REFUSAL, UNKNOWN_RETRY_MAX, UNUSED_ENDINGS_MAX,
};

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

/// Bodies of this size may take seconds to parse. They have a separate queue, so that no usual prompt waits for them.
pub(crate) const HUGE_BODY_BYTES: usize = 2 << 20;

/// A body of this size is read on another thread. A smaller one usually takes less than 0.1 ms, and changing the thread takes time too.
pub const LARGE_BODY_BYTES: usize = 128 << 10;

/// Memory for the announced length of a body is allocated once that length is at most this many times the bytes that
/// have arrived. From then on the body is not moved in memory. The announced length alone must not allocate memory,
/// since announcing costs a caller nothing.
pub const BODY_ROOM_FACTOR: u64 = 16;

/// The deadline of an upload grows by one millisecond each time this many bytes have arrived. So 2 Mbit/s is fast
/// enough for any size.
pub(crate) const UPLOAD_BYTES_PER_MS_MIN: u64 = 250;

/// How long a new connection may take to identify its caller. After this time, another connection can take its seat.
pub(crate) const SEAT_GRACE: Duration = Duration::from_millis(400);

/// While all connections are taken, the gateway checks this often whether one has been silent for too long.
pub const SEAT_PAUSE: Duration = Duration::from_millis(100);

/// Calls of `/api/quota` at the same time. An answer has up to a thousand rows.
pub const QUOTA_READS_MAX: u64 = 512;

/// The first release's journal counts as damaged after the gateway dies this many times in a row while opening it.
pub const JOURNAL_OPENINGS_MAX: u32 = 3;

/// Parts of an answer that may wait for a slow client. After that, the upstream has to wait too.
pub const ANSWER_PARTS_WAITING: usize = 16;

/// Chunks of a stream that have arrived together are joined up to this size: one record of TLS.
pub const GATHERED_BYTES_MAX: usize = 16 << 10;

/// How long the gateway waits for the end of a stream after its last event.
pub const DONE_TIMEOUT: Duration = Duration::from_millis(50);

/// Largest file with a key or a secret, bytes.
pub const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;

/// Shortest pause between two renewals of a hold while its request waits for a slot.
pub const RENEW_PAUSE_MIN: Duration = Duration::from_millis(50);

/// How long the gateway waits for sled to release the first release's journal after closing it.
pub const JOURNAL_RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Memory that sled may use to read the first release's journal, bytes.
pub const JOURNAL_CACHE_BYTES: u64 = 16 << 20;

/// Credentials that the gateway remembers.
pub const CREDENTIALS_CACHED_MAX: usize = 100_000;

/// How long a credential is valid without asking the ledger again. Events report most changes sooner.
pub const CREDENTIAL_TTL: Duration = Duration::from_secs(30);

/// A child key is looked up for each request, since no event reports its removal. Without the ledger, it stays valid until it has
/// been unused for this long. So a removed child whose sandbox has ended does not come back in a later outage.
pub const CHILD_KEY_IDLE: Duration = Duration::from_secs(300);

/// How long an unknown credential is refused without asking the ledger again.
pub const UNKNOWN_CREDENTIAL_TTL: Duration = Duration::from_secs(1);

/// How long a browser keeps a key with which somebody has signed in at the console.
pub const KEY_SESSION_LIFE: Duration = Duration::from_hours(12);

/// How long a node may take to give out a session. It may have to ask the identity provider twice.
pub const SIGN_IN_DEADLINE: Duration = Duration::from_secs(25);

/// The description of the key in a one-time link to the console.
pub const LINK_LABEL: &str = "one-time link to the console";
/// The description of the key that replaces it at the sign-in.
pub const LINK_SESSION_LABEL: &str = "console session from a one-time link";

/// How long somebody may take to sign in at the identity provider.
pub const SIGN_IN_LIFE: Duration = Duration::from_mins(15);

/// Most bytes of the value of one cookie. Browsers take 4 096 with the name.
pub const COOKIE_BYTES_MAX: usize = 4_000;

/// Most cookies of one session: enough for the longest token, with the 16 bytes that encryption adds, in Base64.
pub const SESSION_COOKIES_MAX: usize =
    ((holdfast_oidc::limits::TOKEN_BYTES_MAX + 16).div_ceil(3) * 4).div_ceil(COOKIE_BYTES_MAX);

/// Most bytes of the address to which a browser returns after the sign-in. It must fit into a cookie, as Base64.
pub const RETURN_BYTES_MAX: usize = 2_048;

/// Largest body of a request for a reservation, bytes. The longest names take some 8 KiB if each of their bytes is escaped.
pub const RESERVATION_BODY_BYTES_MAX: usize = 16 << 10;

/// Most calls in one request to `/v1/reservations/calls`.
pub const LISTED_CALLS_MAX: usize = 64;

/// The maximum number of fields of an object in such a body. The largest one has 10.
pub const RESERVATION_FIELDS_MAX: usize = 16;

pub use holdfast_client::limits::KEY_TRIES_MAX;

/// Longest `Idempotency-Key`, bytes.
pub const KEY_BYTES_MAX: usize = 255;

/// Memory for answers to repeated requests with an `Idempotency-Key`, bytes.
pub const REPLAY_BYTES_MAX: u64 = 64 << 20;

/// Largest answer that is kept for repeated requests, bytes.
pub const REPLAY_ANSWER_BYTES_MAX: usize = 1 << 20;

/// Requests without an answer that the gateway remembers, so that it charges them once. An entry takes some 200 bytes.
pub const UNANSWERED_MAX: usize = 100_000;

/// TLS handshakes of one port at the same time. Each takes up to 64 KiB of memory. Past this number, the oldest one ends.
pub const HANDSHAKES_MAX: usize = 512;

/// If the wait is at least this long, the answer tells clients not to retry automatically. The official SDKs ignore such a long
/// `Retry-After` and would retry within seconds.
pub const RETRY_WORTHWHILE: Duration = Duration::from_mins(1);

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

/// How many failing paths and models the gateway remembers for an upstream. Each request searches them.
pub(crate) const UPSTREAM_BREAKERS_MAX: usize = 128;

/// The longest `Retry-After` that the gateway honours. A wrong header must not keep requests away for hours.
pub(crate) const UPSTREAM_WAIT_MAX: Duration = Duration::from_mins(1);

/// How many `Retry-After` waits the gateway remembers for an upstream. Each request searches them.
pub(crate) const UPSTREAM_WAITS_MAX: usize = 64;

/// An upstream with a weight keeps its conversations up to this multiple of its share of the open requests.
pub(crate) const SHARE_FACTOR_MAX: f64 = 1.25;

/// An upstream may exceed that share by this many requests, so that chance moves no conversation at a low load.
pub(crate) const SHARE_EXCESS_MAX: f64 = 8.0;

/// The shortest wait that `upstream_busy` advises, ms.
pub(crate) const BUSY_WAIT_MS_MIN: u64 = 1_000;

/// The wait before a retry if the upstream names none, ms. It is random, so that failed requests do not return together.
pub(crate) const RETRY_WAIT_MS: std::ops::Range<u64> = 250..500;

/// While a request waits for one upstream, it asks for the full ones without a line this often.
pub(crate) const FULL_QUOTA_PAUSE: Duration = Duration::from_secs(1);

/// How often a request gives up its reservation to wait for quotas or for a slot. Each time it uses a name of its idempotency key.
pub(crate) const WAITS_AGAIN_MAX: u32 = 3;

/// How often the gateway reads the files with API keys.
pub(crate) const KEY_FILE_ROUND: Duration = Duration::from_secs(1);

/// How many requests to cancel one object are forwarded although the ledger has refused them: the first, and the two
/// retries of an SDK. After [`CANCEL_PAUSE`], the same number may pass again.
pub(crate) const CANCEL_TRIES_MAX: u32 = 3;
pub(crate) const CANCEL_PAUSE: Duration = Duration::from_mins(1);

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

/// How long the gateway remembers whether an upstream has a list of models.
pub(crate) const LIST_CHECK_AGE_MAX: Duration = Duration::from_mins(1);

/// How long the gateway waits for the list of models of one of several upstreams.
pub const MODELS_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before the gateway asks a provider for the first time whether a background response has ended, ms.
pub const RESPONSE_PAUSE_MS: u64 = 500;

/// Longest pause between two polls of a background response. Each pause is twice as long as the last one.
pub const RESPONSE_PAUSE_MAX: Duration = Duration::from_secs(15);

/// Old work is polled after a quarter of its age, but at least this often. A caller who finds it ended has it settled at once.
pub(crate) const OLD_WORK_PAUSE_MAX: Duration = Duration::from_mins(5);

/// How long the settlement of a response without usage waits for the streams that callers still read.
pub(crate) const STREAMS_WAIT_MAX: Duration = Duration::from_hours(1);

/// How long the provider may take to answer a poll.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the gateway waits for the next bytes of a body that it discards. Then it closes the connection.
pub(crate) const DISCARD_PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a request waits until the provider has told the size of its containers.
pub(crate) const CONTAINER_TIMEOUT: Duration = Duration::from_secs(5);

/// The time that OpenAI's fee for a container pays for.
pub(crate) const CONTAINER_SESSION: Duration = Duration::from_mins(20);

/// How many paid containers a gateway remembers: those of 80 new ones a second, for a session.
pub(crate) const PAID_CONTAINERS_MAX: usize = 100_000;

/// The longest prompt and the longest answer of a model whose price lacks `input_max` or `output_max`, tokens.
pub(crate) const ASSUMED_TOKENS_MAX: u64 = 128_000;

/// The maximum that a request without one gets on a crowded budget, tokens. Few answers are longer, even with their reasoning.
pub const ADDED_MAXIMUM_TOKENS: u64 = 32_768;

/// How many stored answers a gateway remembers the size of. They take about 5 MB.
pub(crate) const STORED_SIZES_MAX: usize = 100_000;

/// How long the gateway waits for the size of a stored response. After that, the request holds the model's longest prompt.
pub(crate) const STORED_SIZE_TIMEOUT: Duration = Duration::from_secs(2);

/// Background responses that the gateway follows at the same time. Each has a task, and takes some kilobytes.
pub const RESPONSES_MAX: u64 = 100_000;

/// Earlier plans that the gateway keeps to price resumed batches and responses.
pub(crate) const EARLIER_PLANS_CACHED_MAX: usize = 4;

/// The maximum number of concurrent polls to one upstream.
pub const RESPONSE_QUESTIONS_MAX: usize = 32;

/// How long the gateway polls a background response. Providers end responses within hours. If a provider does not end one, or
/// refuses the polls, the held amounts are charged after this time. Otherwise they would stay held for ever.
pub const RESPONSE_AGE_MAX: Duration = Duration::from_hours(24);

/// How long the gateway polls a batch. Providers end batches within a day, and some within a week.
pub(crate) const BATCH_AGE_MAX: Duration = Duration::from_hours(8 * 24);

/// How long a caller waits for the settlement of work that it has found ended, or that it wants to delete.
pub(crate) const BATCH_SETTLE_WAIT: Duration = Duration::from_secs(5);

/// Requests of one batch, as at the provider that takes the most.
pub(crate) const BATCH_LINES_MAX: usize = 100_000;

/// How long a batch or an upload stays in its list.
pub(crate) const BATCH_LIST_KEPT_MS: u64 = 30 * 24 * 3_600_000;

/// How long a deleted object keeps its position, so that a caller can continue a list after it.
pub(crate) const DELETED_KEPT_MS: u64 = 120_000;

/// Downloads of results at the same time: from one upstream, and of one tenant. They take no slots of the polls.
pub(crate) const BATCH_DOWNLOADS_MAX: usize = 32;
pub(crate) const BATCH_TENANT_DOWNLOADS_MAX: usize = 4;

/// How long a write to the registry stays valid. The ledger takes at most 5 minutes, and its clock may differ from the gateway's.
pub(crate) const REGISTRY_WRITE_MS: u64 = 120_000;

/// The error share and the latency of an upstream cover this time, and at most so many attempts.
pub(crate) const HEALTH_WINDOW: Duration = Duration::from_mins(15);
pub(crate) const HEALTH_ATTEMPTS_MAX: usize = 1_000;

/// Fewer failures in a row are no outage, unless a probe confirms them.
pub(crate) const OUTAGE_FAILURES_MIN: u32 = 3;

/// The bounds of the pause between two looks at the outages in the registry.
pub(crate) const OUTAGE_ROUND_MIN: Duration = Duration::from_millis(200);
pub(crate) const OUTAGE_ROUND_MAX: Duration = Duration::from_secs(10);

/// How long the registry keeps an outage after its last failure, ms. An upstream that was removed never recovers.
pub(crate) const OUTAGE_KEPT_MS: u64 = 7 * 86_400_000;

/// How long the registry keeps work that nobody renews.
pub(crate) const WORK_KEPT_MS: u64 = 10 * 24 * 3_600_000;
const _: () = assert!(WORK_KEPT_MS as u128 > BATCH_AGE_MAX.as_millis());

/// How long the registry keeps a placeholder for an object whose id the provider has not returned.
pub(crate) const WORK_UNANSWERED_MS: u64 = 3_600_000;

/// What the provider's answer and the claim may add to the entry of running work.
pub(crate) const WORK_GROWTH_BYTES: usize = 4_096;

/// Links that are read in one call. An id has one link, unless a provider uses it twice.
pub(crate) const WORK_LINKS_PAGE: u32 = 4;

/// How often a gateway looks for work to adopt within the shortest usage deadline, and the bounds of the pause.
pub(crate) const ADOPTION_ROUNDS_PER_DEADLINE: u32 = 10;
pub(crate) const ADOPTION_PAUSE_MIN: Duration = Duration::from_millis(500);
pub(crate) const ADOPTION_PAUSE_MAX: Duration = Duration::from_mins(1);

/// The maximum number of lists of batches or files with ids that the ledger does not have yet.
pub(crate) const BATCH_LISTS_MAX: usize = 3_000;
/// The maximum number of these ids in one list.
pub(crate) const BATCH_LIST_IDS_MAX: usize = 200;
/// The maximum number of objects on one page of a list. Each of them takes a request to the provider.
pub(crate) const BATCH_PAGE_MAX: usize = 20;

/// The minimum time for which a restarted gateway polls a response, whatever the age of the response.
pub const RESPONSE_ASKED_MIN: Duration = Duration::from_hours(1);

/// How long the gateway asks for a background response that an emergency shard has admitted. A shard lives for 5 minutes, and the ledger
/// counts all of it as used if its requests take longer.
pub const RESPONSE_ON_SHARD_MAX: Duration = Duration::from_mins(1);

/// The gateway stops polling after the provider says this many times in a row that it does not have the response.
pub const RESPONSE_GONE_TIMES: u32 = 4;

/// Shortest secret that marks ids of stored responses, bytes. Shorter ones, such as `EMPTY`, could be guessed.
pub const IDS_SECRET_BYTES_MIN: usize = 20;

/// If the gateway's clock is off by more than this, `/readyz` says so.
pub const CLOCK_OFF_MAX: Duration = Duration::from_secs(1);

/// Requests that Envoy may let through before the ledger has confirmed them as used: at 10 000 per second, as many as arrive
/// while one call may take.
pub const ENVOY_BOOKING_MAX: usize = 100_000;

/// Envoy's reports of usage that may wait for the check of their credential. Each keeps the headers of its call.
pub(crate) const ENVOY_UNCHECKED_MAX: u64 = 10_000;

/// How many of these reports ask about their credential at a time. If all did, an outage could take all of the gateway's CPU.
pub(crate) const ENVOY_UNCHECKED_ASKING_MAX: usize = 64;

/// Pause between two checks of the credential of such a report.
pub(crate) const ENVOY_UNCHECKED_PAUSE: Duration = Duration::from_secs(1);

/// Largest request of Envoy, bytes. A larger one is an error, and Envoy then lets the caller through. The caller chooses the length
/// of its headers: Envoy can be set to accept 8 MiB, and several descriptors may have a copy of them.
pub const ENVOY_MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Longest time for an answer to Envoy, whatever the configuration says.
pub const ENVOY_DEADLINE_MAX: Duration = Duration::from_mins(1);

/// If no call was answered for this long, the ledger counts as out of reach for Envoy's port. Far longer than a slow commit.
pub const ENVOY_SILENCE: Duration = Duration::from_millis(500);

/// Pause between two checks whether the ledger answers again.
pub const ENVOY_CHECK_PAUSE: Duration = Duration::from_millis(100);

/// Descriptors that the gateway remembers because Envoy has asked about them with 0 hits.
pub const ENVOY_QUESTIONS_MAX: usize = 100_000;

/// The maximum number of concurrent requests of one Envoy connection.
pub const ENVOY_STREAMS_MAX: u32 = 4_096;

/// How long the gateway waits for Envoy's connections to end when it stops. Answers take milliseconds; only a client that
/// watches the health of the port would stay connected.
pub const ENVOY_CLOSING: Duration = Duration::from_secs(1);

/// Hours of traffic in one answer of `/api/usage`. `/api/usage/report` takes any time range.
pub const USAGE_HOURS_MAX: u64 = 48;

/// The maximum number of rows of an answer of `/api/usage`.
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

/// Reservations of callers that the gateway keeps because emergency shards have admitted them. Each has less than a kilobyte.
pub(crate) const ON_SHARDS_MAX: usize = 100_000;

/// Further models that one request may name, such as those to fall back to. Each needs a search of the price book.
pub(crate) const MODELS_PER_REQUEST_MAX: usize = 32;

/// Requests of one user that may hold their likely amount on rates and quotas, at one gateway.
pub(crate) const LIKELY_PER_USER_MAX: u64 = 16;

/// The same for one tenant.
pub(crate) const LIKELY_PER_TENANT_MAX: u64 = 32;

/// Both numbers are right for a limit of this many tokens a minute. For conversations they follow the limit, so the debt that these
/// can cause takes the same time to repay.
pub(crate) const LIKELY_GROWTH_TOKENS_PER_MINUTE: u64 = 500_000;

/// A conversation is long from this estimate of its prompt on. The tools and instructions of a coding agent alone are longer.
pub(crate) const LONG_CONVERSATION_TOKENS: u64 = 8_192;

/// The long conversations of one user that hold their likely amount under any limit. An agent runs ten sub-agents at once.
pub(crate) const LONG_CONVERSATIONS_PER_USER_MIN: u64 = 10;

/// The tenths of a prompt that are likely to be cached, if it contains an earlier answer of the model.
pub(crate) const LIKELY_CACHED_TENTHS: u64 = 9;

/// The most tokens that a document or a sound is likely to have. Its estimate follows its bytes, which are mostly pictures and fonts.
pub(crate) const LIKELY_FILE_TOKENS_MAX: u64 = 4_096;

/// Tokens that are assumed for a conversation that the provider has stored, if a request may not hold its likely amount.
pub(crate) const STORED_CONVERSATION_TOKENS: u64 = 65_536;

/// The most tokens that a request books on a rate or a quota, if its route has no `execution_max`. Few models take more.
pub(crate) const USED_TOKENS_MAX: u64 = 2_000_000;

/// Kinds of usage without a price that get a line in the log. Further ones are only counted and marked.
pub(crate) const UNPRICED_LOGGED_MAX: usize = 1_024;

/// The longest wait that is taken from a provider's error: 31 days.
pub(crate) const PROVIDER_WAIT_MS_MAX: u64 = 31 * 86_400_000;

/// The shortest API key of a provider that is treated as a secret. A shorter one is a placeholder such as `none`, and
/// may be a part of any word.
pub(crate) const SECRET_KEY_BYTES_MIN: usize = 8;

/// Pause between two attempts to move reservations from shards to the ledger.
pub(crate) const HAND_OVER_PAUSE: Duration = Duration::from_secs(1);

/// The deadline of one call that moves a reservation to the ledger. The caller of the reservation has to wait meanwhile.
pub(crate) const HAND_OVER_DEADLINE: Duration = Duration::from_secs(1);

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

/// Errors that a gateway keeps, so that they can be found by their request id.
pub(crate) const RECENT_ERRORS_MAX: usize = 10_000;

/// The most bytes of the path, and of the message, of such an error.
pub(crate) const RECENT_ERROR_TEXT_BYTES_MAX: usize = 400;

/// The pause before the gateway asks the ledger again for the secret that signs ids.
pub const IDS_SECRET_RETRY: Duration = Duration::from_secs(1);

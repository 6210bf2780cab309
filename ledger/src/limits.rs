//! The fixed maximums and the defaults of the ledger, with the reason for each value. These are not the limits on
//! usage, which a plan defines.
//!
//! An *entry* is a Raft log entry, except in the constants of the registry.

/// Longest id: long enough for an e-mail address or a path, short enough for an index key.
pub const NAME_BYTES_MAX: usize = 128;

/// Longest name of a tenant, user, route, model or region: the length that identity providers use for subjects (255), rounded up.
pub const TEXT_NAME_BYTES_MAX: usize = 256;

/// Default id window: the maximum age of a reservation id that the book does not know.
pub const ID_WINDOW_MS: u64 = 15 * 60 * 1000;

/// How far an unknown id may be ahead of the book's clock.
pub const ID_AHEAD_MS: u64 = 5_000;

/// Most revisions, and most events, that a cluster makes in a millisecond: six times what the fastest one did. A book restored
/// from a backup skips this many numbers for each millisecond since the backup.
pub const NUMBERS_PER_MS_MAX: u64 = 1_000;

/// How long EXPIRING lasts before the units come back.
pub const EXPIRING_GRACE_MS: u64 = 1_000;

/// Most commands of one log entry.
pub const COMMANDS_PER_ENTRY_MAX: usize = 1_024;

/// The leader fills an entry up to this [cost](crate::Command::cost) if the book is small. The book also applies entries that cost more.
pub const ENTRY_COST_MAX: usize = COMMANDS_PER_ENTRY_MAX;

/// As [`ENTRY_COST_MAX`], for all other books. There, a cost of 1 stands for up to 35 µs with the timer work that it causes.
pub const SHORT_ENTRY_COST_MAX: usize = 256;

/// Most lineages of a small book. They take 3 MiB, so the processor's cache holds them.
pub const SMALL_BOOK_LINEAGES_MAX: usize = 4_096;

/// Most timers of each kind that one entry serves before rules version 7. See [`EntryWork`] for later versions.
pub const TIMERS_PER_ENTRY_MAX: usize = 4 * COMMANDS_PER_ENTRY_MAX;

/// Most lineages that one entry checks for dropping before rules version 7.
pub const DROPS_PER_ENTRY_MAX: usize = 8 * COMMANDS_PER_ENTRY_MAX;

/// Bounds of the timer work at the beginning of one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryWork {
    /// Timers of reservations, and as many of shards.
    pub timers: usize,
    /// Rows of each kind that are forgotten without a look at an account: tombstones, adjustments, events, statements.
    pub plain_rows: usize,
    /// Lineages that are checked for dropping.
    pub drops: usize,
    /// See [`GENERATIONS_PASSED_PER_ENTRY_MAX`].
    pub generations: usize,
}

impl EntryWork {
    /// The bounds under a rules version. Each of today's stands for a few milliseconds.
    pub const fn under(rules_version: u32) -> EntryWork {
        let today =
            EntryWork { timers: 256, plain_rows: 2 * COMMANDS_PER_ENTRY_MAX, drops: 128, generations: 8_192 };
        if rules_version < crate::rules::SHORT_ENTRIES {
            return EntryWork {
                timers: TIMERS_PER_ENTRY_MAX,
                plain_rows: TIMERS_PER_ENTRY_MAX,
                drops: DROPS_PER_ENTRY_MAX,
                generations: GENERATIONS_PASSED_PER_ENTRY_MAX,
            };
        }
        if rules_version < crate::rules::SHORTER_ENTRIES {
            return EntryWork { timers: 512, drops: 256, generations: 16_384, ..today };
        }
        if rules_version < crate::rules::PACED_ENTRIES {
            return EntryWork { generations: 16_384, ..today };
        }
        today
    }
}

/// Most lineages that one entry touches because time repays their debt or ends a boost: 1 per command.
pub const WAKES_PER_ENTRY_MAX: usize = COMMANDS_PER_ENTRY_MAX;

/// The delay before the book checks again whether it can drop a lineage, if the exact time is unknown.
pub const DROP_AGAIN_MS: u64 = 24 * 3_600_000;

/// Most paths in the cache. Each takes 500 bytes, and shares its hold with the reservations. With half as many and
/// 100 000 tenants, a reservation with its settlement takes the ledger 4 to 9 % more CPU time.
pub const PATHS_MAX: usize = 131_072;

/// The cache drops a path that nobody has asked for during this time.
pub const PATHS_AGE_MS_MAX: u64 = ID_WINDOW_MS;

/// Most paths that one entry drops because of their age.
pub const PATHS_SWEPT_MAX: usize = PATHS_MAX / 64;

/// Most events that the book keeps, whatever their age. At 300 bytes each this is 5 MiB, and a snapshot copies one pointer for
/// each.
pub const EVENTS_KEPT_MAX: usize = 16_384;

/// How long the book keeps an event by default: over a weekend, with some days to notice it.
pub const EVENTS_KEPT_MS: u64 = 7 * 24 * 3_600_000;

/// Shortest time to keep an event: longer than a change of leader, so that a follower of events misses none.
pub const EVENTS_KEPT_MS_MIN: u64 = 60_000;

/// Most statements of single users that the book keeps. At 400 bytes each this is 6 MiB. The oldest ones are added up by tenant,
/// and the history index has them. Before `rules::BOUNDED_WORK`: most statements of all archived accounts.
pub const STATEMENTS_KEPT_MAX: usize = 16_384;

/// Most statements in all: four months of 100 000 tenants with two totals. At 500 bytes each this is 500 MiB.
pub const STATEMENTS_OF_ALL_KEPT_MAX: usize = 1_000_000;

/// How long the book keeps a statement by default: a quarter of a year, with some days to read it.
pub const STATEMENTS_KEPT_MS: u64 = 100 * 24 * 3_600_000;

/// Shortest time to keep a statement, as for events.
pub const STATEMENTS_KEPT_MS_MIN: u64 = EVENTS_KEPT_MS_MIN;

/// Most closed accounts of one lineage that a query for statements reads.
pub const CLOSED_LOOKED_AT_MAX: u32 = 4_096;

/// Most adjustments that the book remembers. A tool that sets a quota for each of 10 000 tenants can run six times within the
/// default id window.
pub const ADJUSTMENTS_KEPT_MAX: usize = 65_536;

/// How long the book remembers an adjustment with an idempotency key. Payment services repeat a notice for days.
pub const ADJUSTMENT_KEYS_KEPT_MS: u64 = 7 * 24 * 3_600_000;

/// Most of these adjustments: over 18 000 a day. They are counted apart, so they never stop an operator's other adjustments.
pub const ADJUSTMENT_KEYS_MAX: usize = 131_072;

/// The maximum of bookings with reversals that the book remembers: 650 a day, if each can be taken back for 100 days.
pub const REVERSED_BOOKINGS_MAX: usize = 65_536;

/// Most partial refunds of one booking. The book remembers each of them.
pub const REVERSALS_IN_PART_MAX: usize = 16;

/// The size at which a space of the registry refuses new entries: 130 000 entries of 500 bytes.
pub const REGISTRY_SPACE_BYTES: usize = 128 << 20;

/// Further room in each space for the acts of operators.
pub const REGISTRY_OPERATOR_BYTES: usize = 8 << 20;

/// What a row counts beside its name and its value, for itself and its indexes.
pub const REGISTRY_ROW_BYTES: usize = 512;

/// Most spaces that have rows.
pub const REGISTRY_SPACES_MAX: usize = 16;

/// Longest name of a space.
pub const REGISTRY_SPACE_NAME_BYTES_MAX: usize = 32;

/// Longest name of an entry: room for a user, an upstream and a provider's id.
pub const REGISTRY_NAME_BYTES_MAX: usize = 1_024;

/// Largest value of an entry.
pub const REGISTRY_VALUE_BYTES_MAX: usize = 32 << 10;

/// How far ahead the deadline of a write may be. A removed entry keeps its row until then.
pub const REGISTRY_DEADLINE_MS_MAX: u64 = 300_000;

/// How often one entry can be created while the deadlines of these writes last.
pub const REGISTRY_CREATIONS_MAX: usize = 16;

/// Most rows of the registry that one log entry forgets.
pub const REGISTRY_FORGOTTEN_PER_ENTRY: usize = 128;

/// Most boosts that run on one lineage at the same time.
pub const BOOSTS_PER_LINEAGE_MAX: usize = 16;

/// Longest boost: as long as any duration of a plan.
pub const BOOST_MS_MAX: u64 = DURATION_MS_MAX;

/// Most plans that the book keeps, besides those that open reservations were admitted under. If there are more, the book brings
/// all lineages to later plans, and drops the oldest plans.
pub const PLANS_KEPT_MAX: usize = 64;

/// The number of newest plans that stay when the others are dropped. Since `rules::BOUNDED_WORK`, [`PLANS_KEPT_MAX`] stay.
pub const PLANS_KEPT_MIN: usize = PLANS_KEPT_MAX / 2;

/// Most plans that are kept only for lineages that have to catch up. The book then refuses new ones. At 1 MiB for the largest
/// plan each this is 1 GiB.
pub const PLANS_WAITING_MAX: usize = 1_024;

/// Most plans that one entry drops: computing the hash of the largest plan takes half a millisecond.
pub const PLANS_DROPPED_PER_ENTRY_MAX: usize = 4;

/// Most superseded versions of tenant records that the book keeps, to advance lineages that nobody touches. If there are more,
/// the book advances the lineages and drops the oldest versions, as it does for plans.
pub const TENANT_VERSIONS_KEPT_MAX: usize = 4_096;

/// Most superseded versions of tenant records, also while lineages have to catch up: one for each tenant with a record. The book
/// then refuses to set records.
pub const TENANT_VERSIONS_WAITING_MAX: usize = TENANTS_MAX;

/// The work that one entry may do to drop old versions of tenant records. A version costs 1, plus 1 for each limit and user in
/// it. The value is twice the number of records that one entry can set.
pub const TENANT_VERSIONS_DROPPED_PER_ENTRY_MAX: usize = 2 * COMMANDS_PER_ENTRY_MAX;

/// Most lineages that one entry brings to the active plan, so that an older one can be dropped. Each may have to pass all plans
/// that are kept, which takes some microseconds.
pub const CATCH_UPS_PER_ENTRY_MAX: usize = COMMANDS_PER_ENTRY_MAX / 2;

/// Once an entry has replayed this many plans and records to bring lineages to the active plan, the remaining lineages wait for
/// the next entry. The same bound applies to lineages that the entry checks for dropping. A tenant's record may have thousands of
/// versions, and each lineage of its users replays them. Since rules version 7, [`EntryWork`] has a lower bound.
pub const GENERATIONS_PASSED_PER_ENTRY_MAX: usize = 131_072;

/// Most tenants whose record was set by a command.
pub const TENANTS_MAX: usize = 1_000_000;

/// Most webhooks: one for each tenant of a large platform. At half a KiB each this is 5 MiB.
pub const WEBHOOKS_MAX: usize = 10_000;

/// Longest address of a webhook: what browsers and proxies take.
pub const WEBHOOK_URL_BYTES_MAX: usize = 2_048;

/// Shortest and longest key of a webhook's signatures, as the Standard Webhooks specification recommends.
pub const WEBHOOK_SECRET_BYTES_MIN: usize = 24;
/// See [`WEBHOOK_SECRET_BYTES_MIN`].
pub const WEBHOOK_SECRET_BYTES_MAX: usize = 64;

/// Most credentials: a million keys, and some more.
pub const CREDENTIALS_MAX: usize = 1 << 20;
/// The same before rules version 10.
pub const CREDENTIALS_MAX_EARLIER: usize = 65_536;

/// Most children of one key. One entry removes them all with their parent.
pub const CHILD_KEYS_MAX: usize = 1_000;
/// How long a child key lives unless its parent says otherwise.
pub const CHILD_KEY_LIFE_MS: u64 = 3_600_000;
/// A child's expiry is lowered, and not refused, if it is at most this much too late. The parent's clock may be ahead.
pub const CHILD_KEY_LEEWAY_MS: u64 = 60_000;
/// Most expired child keys that one entry removes.
pub const CHILD_KEYS_EXPIRED_PER_ENTRY_MAX: usize = 64;
/// Most labels of one plan, besides the built-in one.
pub const LABELS_PER_PLAN_MAX: usize = 16;
/// Longest name of a label.
pub const LABEL_NAME_BYTES_MAX: usize = 63;
/// Most headers that a gateway reads for one label.
pub const HEADERS_PER_LABEL_MAX: usize = 8;
/// Default of the most values of one label that have accounts in one tenant.
pub const LABEL_VALUES_MAX: usize = 100_000;
/// Shortest time after which an unused value ends.
pub const IDLE_MS_MIN: u64 = 1_000;
/// The time after which an unused value ends if the plan no longer has its label. A roll-back within a month finds it as it was.
pub const IDLE_MS_UNDECLARED: u64 = 31 * 24 * 3_600_000;
/// Most lineages of an ended value that are dropped in one step. A value with more ends in parts.
pub const VALUE_LINEAGES_PER_STEP_MAX: usize = 256;
/// Most overrides that `SetAmount` can set, over all subjects: four for each of a million keys.
pub const AMOUNTS_MAX: usize = 4 * CREDENTIALS_MAX;
/// Most hidden changes of each kind that a comparison of plans names.
pub const HIDDEN_SHOWN_MAX: usize = 1_000;
/// Labels, details and other names of this length add 1 to the [cost](crate::Command::cost) of a command, so that an entry stays
/// small.
pub const LABEL_BYTES_PER_COST: usize = 256;

/// Most bytes of the [other names](crate::OtherNames) of a model, with one more for each name: about 100 names of usual length.
pub const OTHER_NAMES_BYTES_MAX: usize = 4_096;

/// Longest label of a credential: a sentence.
pub const CREDENTIAL_LABEL_BYTES_MAX: usize = 256;

/// The suggested wait for a free slot. Concurrency has no reset, and operations take seconds.
pub const SLOT_RETRY_MS: u64 = 1_000;

/// Most legs of one reservation before rules version 10. Since then, every limit of a plan may apply to one request.
pub const LEGS_MAX: usize = 32;

/// Most limits of one plan.
pub const LIMITS_PER_PLAN_MAX: usize = 256;

/// Most thresholds in the `notify` of a ladder. One request can cross them all, and each is an event.
pub const NOTIFY_THRESHOLDS_MAX: usize = 8;

/// Most routes of one plan.
pub const ROUTES_PER_PLAN_MAX: usize = 256;

/// Most models with a price in one plan.
pub const PRICES_PER_PLAN_MAX: usize = 4_096;

/// Largest surcharge of a service tier, percent: ten times the price. The fastest tiers cost six times the price.
pub const SURCHARGE_PERCENT_MAX: u32 = 900;

/// Largest factor of a price, percent.
pub const FACTOR_PERCENT_MAX: u32 = 10_000;

/// Most quantities in one table of a price.
pub const PRICE_QUANTITIES_MAX: usize = 64;

/// Most entries of `when` in one price. Gateways compare them for each request.
pub const PRICE_CONDITIONS_MAX: usize = 256;

/// Most later prices of one model.
pub const PRICE_DATES_MAX: usize = 8;

/// Most lists of allowed models in one plan. Gateways compare them for each request.
pub const MODEL_LISTS_PER_PLAN_MAX: usize = 4_096;

/// Longest name of a service tier, a quantity, an option or its value.
pub const SERVICE_TIER_BYTES_MAX: usize = 64;

/// Most models that one rewrite of a route replaces.
pub const REWRITE_MODELS_MAX: usize = 256;

/// Most fields that one rewrite of a route leaves out.
pub const REWRITE_FIELDS_MAX: usize = 32;

/// Largest weight of a tier. Shares of 1 in 10 000 are precise enough, and the scheduler's sums stay small.
pub const WEIGHT_MAX: u32 = 10_000;

/// Most tiers of one plan.
pub const TIERS_PER_PLAN_MAX: usize = 256;

/// Largest plan or tenant document: 10 000 tenants at 100 bytes each.
pub const PLAN_BYTES_MAX: usize = 1 << 20;

/// Deepest nesting of a document. The format itself needs 9: `prices.models.<m>.when.<c>.above.<n>.each.<q>`.
pub const PLAN_DEPTH_MAX: usize = 12;

/// Most values of a document, keys included. It bounds the memory for a megabyte of tiny values.
pub const PLAN_NODES_MAX: usize = 200_000;

/// Most problems that are reported for one document. If there are more, the last one says so.
pub const PLAN_ERRORS_MAX: usize = 1_000;

/// Only the first problems of a document, up to this number, get a suggested word: each suggestion takes 256 comparisons.
pub const PLAN_HINTS_MAX: usize = 100;

/// Most patterns of one part of a match.
pub const PATTERNS_PER_MATCH_MAX: usize = 64;

/// Longest `unit_name` of a plan.
pub(crate) const UNIT_NAME_BYTES_MAX: usize = 32;

/// Longest `refusal_advice` of a plan. A refusal must fit into a header.
pub(crate) const REFUSAL_ADVICE_BYTES_MAX: usize = 200;

/// Longest duration in a plan: a leap year. Added to a time in ms since 1970, it cannot overflow.
pub const DURATION_MS_MAX: u64 = 366 * 24 * 3_600_000;

/// Longest id window. Every ended reservation is remembered for as long.
pub const ID_WINDOW_MS_MAX: u64 = 24 * 3_600_000;

/// Shortest id window. A client's retries must fit into it.
pub const ID_WINDOW_MS_MIN: u64 = 10_000;

/// Longest EXPIRING.
pub const EXPIRING_GRACE_MS_MAX: u64 = 3_600_000;

/// Default hold TTL of a route.
pub const HOLD_TTL_MS: u64 = 60_000;

/// Default of a route's longest hold TTL (or its hold TTL, if that is longer).
pub const HOLD_TTL_MS_MAX: u64 = 26 * 3_600_000;

/// Default usage deadline of a route.
pub const USAGE_DEADLINE_MS: u64 = 15 * 60_000;

/// Default of a route's longest usage deadline (or its usage deadline, if that is longer).
pub const USAGE_DEADLINE_MS_MAX: u64 = 26 * 3_600_000;

/// Default time in which an estimated settlement can be corrected: reports of usage come within hours.
pub const CORRECTION_WINDOW_MS: u64 = 24 * 3_600_000;

/// Longest correction window: until a monthly bill has come. Each estimated settlement is remembered for as long.
pub const CORRECTION_WINDOW_MS_MAX: u64 = 35 * 24 * 3_600_000;

/// Default life of an emergency shard.
pub const SHARD_TTL_MS: u64 = 5 * 60_000;

/// The default share of the remaining capacity of a total or a cap that shards may hold, percent.
pub const SHARD_SHARE_PERCENT: u8 = 25;

/// Most emergency shards, open and remembered: 100 gateways with 1 024 subjects each, and some more. At 600 bytes each this is
/// 75 MiB.
pub const SHARDS_MAX: usize = 131_072;

/// Most requests with an idempotency key that the close of a shard names.
pub const SHARD_RUNS_MAX: usize = 256;

/// Most keys that shards are signed with: one per member, and some that are being replaced.
pub const SHARD_KEYS_MAX: usize = 64;

/// Most rows of refusals by tenant and limit in the counts of all shadow lanes. At 100 bytes each this is 400 KB, which the first
/// decision after a snapshot copies.
pub const SHADOW_ROWS_MAX: usize = 4_096;

/// Most registered gateways: 1 000 gateways that get a new name each day, over a month.
pub const GATEWAYS_MAX: usize = 32_768;

/// How long a gateway's registration is kept. A gateway that still runs then registers again.
pub const GATEWAY_KEPT_MS: u64 = 30 * 24 * 3_600_000;

/// How long the book keeps an hour of traffic, ms: the running day and the one before it are always whole.
pub const TRAFFIC_KEPT_MS: u64 = 48 * 3_600_000;

/// Most rows of answered requests in one hour, and as many of refused ones. At 150 bytes each, 48 hours are 30 MiB; with the
/// longest names, 120 MiB.
pub const TRAFFIC_ROWS_MAX: usize = 2_000;

/// Once an hour has this many rows, new rows name no model and no limit. This leaves room for tenants that come later.
pub const TRAFFIC_DETAILED_ROWS_MAX: usize = 1_500;

/// Most rows of one report, answered and refused together. Applying them takes less than 1 ms, as a full entry does.
pub const TRAFFIC_ROWS_PER_REPORT_MAX: usize = 1_000;

/// Most gateways whose last report is remembered: 1 000 gateways that start four times in two days, each time under a new name.
pub const TRAFFIC_REPORTERS_MAX: usize = 4_096;

/// Most removed members that the book remembers: one a day, for eleven years. The book then refuses to remove more.
pub const RETIRED_MEMBERS_MAX: usize = 4_096;

/// Longest kind of an act, bytes. It is one column in lists of events.
pub const ACT_KIND_BYTES_MAX: usize = 32;

/// Longest text of an act, bytes. Enough for the three addresses of a member.
pub const ACT_TEXT_BYTES_MAX: usize = 1_024;

/// Most open reservations. The book then refuses new ones; it never evicts.
pub const RESERVATIONS_OPEN_MAX: usize = 4_000_000;

/// Most reservations, open and remembered. The book then refuses new ones. At 166 bytes each this is 10 GiB. With the default id
/// window it is enough for 70 000 reservations a second, for ever.
pub const RESERVATIONS_KEPT_MAX: usize = 64_000_000;

/// The same before `rules::BOUNDED_WORK`.
pub const RESERVATIONS_KEPT_MAX_EARLIER: usize = 16_000_000;

/// Most accounts of the enforced lane. The book then refuses to open new ones.
pub const ACCOUNTS_MAX: usize = 16_000_000;

/// The default part of a ceiling that one tenant may have while more than half of the ceiling is used, percent. So at least five
/// tenants are needed to fill the second half.
pub const TENANT_SHARE_PERCENT: u8 = 10;

/// The lowest value that a plan may give a ceiling. A quarter of it still has room for some rows.
pub const CEILING_MIN: usize = 16;

/// Most disputes of a tenant with one booking each. Further bookings are merged, because no operator would decide on
/// more of them one by one.
pub const DISPUTES_PER_TENANT_MAX: usize = 64;

/// Once a tenant has this many freezes, a breach freezes the whole tenant on the route. Otherwise one API key could
/// cause any number of freezes, by naming new users.
pub const FREEZES_PER_TENANT_MAX: usize = 1_024;

/// The suggested wait for a tenant that has used its share of a ceiling, ms. Rows are removed only as time passes, so a
/// faster retry rarely helps.
pub const SHARE_RETRY_MS: u64 = 1_000;

/// For a total with `carry_over`: the most old plans that are kept because an epoch ended under them. What an idle
/// subject carries depends on earlier epochs only if `carry_over` is more than this many times the total.
pub const CARRY_PLANS_KEPT_MAX: usize = 64;

const _: () = assert!(RESERVATIONS_OPEN_MAX <= RESERVATIONS_KEPT_MAX_EARLIER);
const _: () = assert!(70_000 * (ID_WINDOW_MS + ID_AHEAD_MS) / 1_000 + 500_000 < RESERVATIONS_KEPT_MAX as u64);
const _: () = assert!(TIMERS_PER_ENTRY_MAX >= 2 * COMMANDS_PER_ENTRY_MAX);
const _: () = assert!(ID_AHEAD_MS < ID_WINDOW_MS_MIN);
const _: () = assert!(TRAFFIC_DETAILED_ROWS_MAX < TRAFFIC_ROWS_MAX);
const _: () = assert!(ID_WINDOW_MS_MIN <= ID_WINDOW_MS && ID_WINDOW_MS <= ID_WINDOW_MS_MAX);
const _: () = assert!(EVENTS_KEPT_MS_MIN <= EVENTS_KEPT_MS && EVENTS_KEPT_MS <= DURATION_MS_MAX);
const _: () = assert!(STATEMENTS_KEPT_MS_MIN <= STATEMENTS_KEPT_MS && STATEMENTS_KEPT_MS <= DURATION_MS_MAX);
const _: () = assert!(EXPIRING_GRACE_MS <= EXPIRING_GRACE_MS_MAX);
const _: () = assert!(HOLD_TTL_MS <= HOLD_TTL_MS_MAX && HOLD_TTL_MS_MAX <= DURATION_MS_MAX);
const _: () =
    assert!(CORRECTION_WINDOW_MS <= CORRECTION_WINDOW_MS_MAX && CORRECTION_WINDOW_MS_MAX <= DURATION_MS_MAX);
const _: () = assert!(USAGE_DEADLINE_MS <= USAGE_DEADLINE_MS_MAX && USAGE_DEADLINE_MS_MAX <= DURATION_MS_MAX);

/// Most violations that an audit lists. A wrong book may have millions, and the first ones show the problem.
pub const VIOLATIONS_SHOWN_MAX: usize = 100;

/// The most bytes of the details of one row.
pub const DETAILS_BYTES_MAX: usize = 2_048;

/// The largest `wait_max` of a limit: 10 minutes, after which the SDKs of providers give up.
pub const WAIT_MS_MAX: u64 = 600_000;

/// The `wait_max` of a budget that states none. Most of a hold returns when its request ends, and most requests end within this time.
pub const BUDGET_WAIT_MS: u64 = 30_000;

/// The longest `per` of a [rate](crate::plan::Limit::is_rate), ms.
pub const RATE_PER_MS_MAX: u64 = 60_000;

/// The longest usage deadline of an attempt that holds slots at an upstream, ms. All tenants share these slots, so they
/// must return soon after their gateway is lost.
pub const ATTEMPT_DEADLINE_MS: u64 = 15_000;

/// The largest weight of a class of tokens in `counts`.
pub const TOKEN_WEIGHT_MAX: u64 = 1_000;

/// The most runs in one command.
pub const RUNS_PER_PAGE_MAX: usize = 128;

/// The most gateway processes whose last run is remembered. Only a gateway that could not reach the ledger has runs.
pub const LAST_RUNS_KEPT_MAX: usize = 4_096;

/// A budget that refuses a request has an event only if so many percent of it are spent or held. With more room, the request is too large.
pub(crate) const REFUSING_PERCENT_MIN: u8 = 80;

/// How long holds may fill a budget before its refusals have an event, ms. A route's shorter usage deadline counts instead.
pub(crate) const HELD_FULL_MS_MAX: u64 = 5 * 60_000;

/// How many balances with lasting credits a publish reads for each limit that it would lose.
pub(crate) const CREDITED_READ_MAX: usize = 256;

/// How many phases a balance with lasting credits keeps of one epoch. Beyond that, the oldest two become one.
pub(crate) const PHASES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// Members of different releases must do the same work in an entry, or their books differ.
    #[test]
    fn the_work_of_an_entry_never_changes_for_a_rules_version() {
        let work = |rules_version| {
            let EntryWork { timers, plain_rows, drops, generations } = EntryWork::under(rules_version);
            [timers, plain_rows, drops, generations]
        };
        for rules_version in 1..=6 {
            assert_eq!(work(rules_version), [4_096, 4_096, 8_192, 131_072]);
        }
        assert_eq!(work(7), [512, 2_048, 256, 16_384]);
        assert_eq!(work(8), [256, 2_048, 128, 16_384]);
        assert_eq!(work(9), [256, 2_048, 128, 8_192]);
    }
}

//! The public paths that release 0.4.0 added to the library crates, without the generated messages. The test is that this file builds.
#![allow(unused_imports)]

mod ledger_limits {
    use holdfast_ledger::limits::{REVERSALS_IN_PART_MAX, REVERSED_BOOKINGS_MAX};
}

mod ledger_rules {
    use holdfast_ledger::rules::ONE_BILL;
}

mod ledger_usage_reversal {
    use holdfast_ledger::usage::reversal::{
        Obstacle, OpenEnds, Part, Recorded, RecordedLeg, Reverse, Reversed, ReversedBooking,
    };
}

mod proto {
    use holdfast_proto::documents;
}

mod proto_convert_answers {
    use holdfast_proto::convert::answers::changed_by;
}

mod proto_json {
    use holdfast_proto::json::{
        Adjustment, AdjustmentKind, AmountSource, Audit, AuditedBook, Bare, Blank, Boost, Changed, Corrected,
        Counts, Decimal, Differences, Dispute, Disputed, DisputedAmount, Event, Explained, ExplainedLimit,
        ExplainedRefusal, Finding, Findings, Freeze, Gateway, Hidden, HiddenAmount, HiddenChange,
        HiddenLabel, ID_PATTERN, Instant, Labels, LaneName, Leg, LevelName, Limit, LimitAmount, LimitLoss,
        Members, NAME_PATTERN, NodeAudit, PlanChange, PlanHead, PlanStatus, Receipt, Refusal, RefusedBy,
        Reversal, ReversalNote, RollbackStatus, RouteRollout, ShadowDecision, ShadowRejection, Shard,
        SkippedLimit, Standing, StateName, SubjectNames, SubjectQuota, TierName, Tombstone, UnitAmounts,
        UnitName, Violation, Webhook, Wide, object, put_member, value,
    };
}

mod proto_money {
    use holdfast_proto::money::{MICROS_IN_ONE, decimal, read_decimal, short_decimal};
}

mod proto_times {
    use holdfast_proto::times::{Time, instant_ms, month, out_of_range, range, range_of_month, time};
}

mod proto_usage {
    use holdfast_proto::usage::{
        Calculation, Factor, LineSums, PricedItem, REVERSAL, RequestRow, RequestRows, SumLine, UsageRow,
        adjusted, is_reversal, kind_of_row, reversal_of,
    };
}

mod client {
    use holdfast_client::{IssuedKey, Key, KeyError, new_webhook};
}

mod client_limits {
    use holdfast_client::limits::CLOCK_QUESTION_TIMEOUT;
}

mod client_usage {
    use holdfast_client::usage::{
        Arithmetic, BOOKINGS, CLASSES, COLUMNS, Calculation, Column, ColumnType, Details, Factor, Field,
        LineSums, NO_PRICE, PRODUCT_DIGITS, PricedItem, REVERSAL, RequestRow, RequestRows, RowContext,
        RowSummary, SUMS, Selector, SumLine, Sums, UsageRow, Value, adjusted, billed, check_details, cost_of,
        details, history_event, is, is_reversal, kind_name, kind_of_row, line_sum, lines_csv, parse_filter,
        priced, put_row, put_row_json, read_details, read_row, read_statement, reversal_of, row_json,
    };
}

mod client_usage_export {
    use holdfast_client::usage::export::{Focus, Layout, amount, put_number};
}

mod node {
    use holdfast_node::points;
}

mod node_handle {
    use holdfast_node::handle::NodeHandle;
}

mod node_http {
    use holdfast_node::http::Face;
}

mod node_limits {
    use holdfast_node::limits::BACKUP_ROOM_LEFT;
}

mod node_limits_raft {
    use holdfast_node::limits::raft::{
        ACKNOWLEDGEMENTS_POLL, ACKNOWLEDGEMENTS_SAVE_INTERVAL, APPEND_BYTES_MAX, APPLY_ENTRIES_INLINE_MAX,
        APPLY_ENTRIES_PER_PART, CARE_POLL, CAUGHT_UP_ENTRIES, CHANGE_DEADLINE, CHANGE_POLL, CLOCK_POLL,
        CLOCK_SAMPLE_HEARTBEATS, CLOCK_WAIT, COMMIT_NEWS_WAIT, CONNECT_TIMEOUT, COPY_REPORTED,
        DIGEST_INTERVAL, DIGESTS_KEPT, DISK_FULL_TURN, DISK_SPACE_POLL, ENTRY_BYTES_MAX,
        ENTRY_COMMANDS_ENOUGH, ENTRY_COMMANDS_MAX, ENTRY_GATHER, EPOCH_BOUNDS_PER_ENTRY_MAX, EPOCHS_AHEAD,
        FAILOVER_HEARTBEATS, FOUND_POLL, HAND_OVER_INTERVAL, HAND_OVER_POLL, HAND_OVER_WAIT, HAND_OVERS_MAX,
        HEALTH_CLOCK_MS, HEALTH_LOG_INTERVAL, HEALTH_POLL, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT,
        LARGE_SNAPSHOT_BYTES, LEADER_SILENCE_ELECTIONS, PEER_CALL_TIMEOUT, PEER_HANDSHAKES_MAX,
        PEER_MESSAGE_BYTES_MAX, PRESENCE_POLL, QUIET_COMMANDS_PER_POLL, QUIET_SNAPSHOT_BYTES_PER_COMMAND,
        QUIET_SNAPSHOT_COMMANDS, READS_WAITING_MAX, RECALL_PAUSE_MAX, RECALL_PAUSE_MIN, RECONCILE_POLL,
        REFUSING_SCOPES_MAX, RELENT_AFTER, ROLLBACK_CHECK_PAUSE_MAX, ROLLBACK_CHECK_PAUSE_MIN, ROOM_POLL,
        ROOM_TURN, RULES_WAIT, RUN_RECENT, RUNS_REMEMBERED, SETTLE_MAX, SETTLE_POLL, SNAPSHOT_CHUNK_BYTES,
        SNAPSHOT_IDLE, SNAPSHOT_INSTALL_MAX, SNAPSHOT_PARTS_AHEAD, SNAPSHOT_POLL, SNAPSHOT_RECORDS_PER_STEP,
        STATE_MACHINE_QUEUE_MAX, STREAM_WINDOW_BYTES, TICK_DEADLINE, TICKS_IN_A_ROW_MAX, TIMER_PAUSE_MIN,
        TIMER_POLL, TRANSFER_REMEMBERED, VACANCY_HEARTBEATS, WITNESS_POLL, WITNESS_SAVE_INTERVAL,
    };
}

mod node_membership {
    use holdfast_node::membership::{MemberChange, MembershipError, NewMember};
}

mod node_metrics_counters {
    use holdfast_node::metrics::counters::CounterSnapshot;
}

mod node_raft {
    use holdfast_node::raft::{DiskRoom, cluster, grpc, host, limits, machine, memory, metrics, transport};
}

mod node_start {
    use holdfast_node::start::start;
}

mod node_storage {
    use holdfast_node::storage::{SimDisk, sim_disk, test_disk, witness};
}

mod node_storage_limits {
    use holdfast_node::storage::limits::WITNESS_MEMBERS_MAX;
}

mod gateway_limits {
    use holdfast_gateway::limits::{
        DONE_PATIENCE, JOURNAL_FORGET_PATIENCE, JOURNAL_RELEASE_PATIENCE, MODELS_PATIENCE, REFUSAL_PATIENCE,
        RESPONSE_PATIENCE, SETTLE_PATIENCE, TRAFFIC_LAST_PATIENCE,
    };
}

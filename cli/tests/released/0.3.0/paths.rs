//! Every public path of the library crates in release 0.3.0, without the generated messages. The test is that this file builds.
#![allow(unused_imports)]

mod ledger {
    use holdfast_ledger::{
        Adjust, Adjustment, AdjustmentId, AdjustmentReceipt, Amounts, Answer, AuditReport, Book,
        BookSnapshot, Command, Counts, Details, Dispute, Effect, EntryHeader, EpochStatement, Event, Labels,
        Plan, PublishedPlan, QuotaLine, Receipt, Record, Refusal, Rejection, ReservationId, RestoreError,
        Retained, SentLabels, Shard, ShardId, Top, Unit, UnknownUsage,
    };
}

mod ledger_adjust {
    use holdfast_ledger::adjust::{
        Adjust, Adjustment, AdjustmentReceipt, AdjustmentRow, Boost, Operated, Standing,
    };
}

mod ledger_answer {
    use holdfast_ledger::answer::{
        Answer, Correction, Estimate, Extras, Hold, LegReceipt, Reason, Receipt, Refusal, Rejection, State,
        Tier,
    };
}

mod ledger_book {
    use holdfast_ledger::book::{Book, BookSnapshot, Retained, SetByCommands, StatementDraft, Top};
}

mod ledger_cache {
    use holdfast_ledger::cache::{prefetch, prefetch_shared};
}

mod ledger_command {
    use holdfast_ledger::command::{
        AdvanceWebhook, Command, Correct, EntryHeader, EpochBounds, Freeze, PublishPlan, Release,
        RemoveCredential, Renew, Report, ReportUnknown, Request, Reserve, ResolveUnknown, RollBack, Sender,
        SetCredential, SetKey, SetTenant, SetWebhook, Settle, Start, Unfreeze, UnreadablePlan,
    };
}

mod ledger_credential {
    use holdfast_ledger::credential::{Credential, CredentialRow, Holder, KeyOptions, SecretHash};
}

mod ledger_dispute {
    use holdfast_ledger::dispute::{
        Dispute, DisputeEvent, DisputeStep, DisputedAmount, DisputedLeg, Excess, ResolveDispute, Verdict,
    };
}

mod ledger_event {
    use holdfast_ledger::event::{Act, Effect, Event, EventKind, FORECAST, Progress, Statement};
}

mod ledger_ids {
    use holdfast_ledger::ids::{
        ActorName, AdjustmentId, CredentialId, GatewayName, IdError, IdempotencyKey, LimitId, ModelName,
        OperationId, Quoted, RegionName, ReservationId, RouteName, ShardId, TenantId, TierId, UserId, is_id,
    };
}

mod ledger_labels {
    use holdfast_ledger::labels::{
        AmountSource, AmountVersion, ExplainedLimit, Explanation, HiddenAmount, HiddenChanges, HiddenLabel,
        KEY, LabelError, Labels, LineageId, LiveValue, SentLabels, SetAmount, SetTenantLabels, TenantLabels,
        check_name,
    };
}

mod ledger_limits {
    use holdfast_ledger::limits::{
        ACCOUNTS_MAX, ACT_KIND_BYTES_MAX, ACT_TEXT_BYTES_MAX, ADJUSTMENTS_KEPT_MAX, AMOUNTS_MAX,
        BOOST_MS_MAX, BOOSTS_PER_LINEAGE_MAX, CARRY_PLANS_KEPT_MAX, CATCH_UPS_PER_ENTRY_MAX, CEILING_MIN,
        CLOSED_LOOKED_AT_MAX, COMMANDS_PER_ENTRY_MAX, CORRECTION_WINDOW_MS, CORRECTION_WINDOW_MS_MAX,
        CREDENTIAL_LABEL_BYTES_MAX, CREDENTIALS_MAX, CREDENTIALS_MAX_EARLIER, DETAILS_BYTES_MAX,
        DISPUTES_PER_TENANT_MAX, DROP_AGAIN_MS, DROPS_PER_ENTRY_MAX, DURATION_MS_MAX, ENTRY_COST_MAX,
        EVENTS_KEPT_MAX, EVENTS_KEPT_MS, EVENTS_KEPT_MS_MIN, EXPIRING_GRACE_MS, EXPIRING_GRACE_MS_MAX,
        EntryWork, FACTOR_PERCENT_MAX, FREEZES_PER_TENANT_MAX, GATEWAY_KEPT_MS, GATEWAYS_MAX,
        GENERATIONS_KEPT_MAX, GENERATIONS_PASSED_PER_ENTRY_MAX, HEADERS_PER_LABEL_MAX, HIDDEN_SHOWN_MAX,
        HOLD_TTL_MS, HOLD_TTL_MS_MAX, ID_AHEAD_MS, ID_WINDOW_MS, ID_WINDOW_MS_MAX, ID_WINDOW_MS_MIN,
        IDLE_MS_MIN, IDLE_MS_UNDECLARED, LABEL_BYTES_PER_COST, LABEL_NAME_BYTES_MAX, LABEL_VALUES_MAX,
        LABELS_PER_PLAN_MAX, LAST_RUNS_KEPT_MAX, LEGS_MAX, LIMITS_PER_PLAN_MAX, MODEL_LISTS_PER_PLAN_MAX,
        NAME_BYTES_MAX, NOTIFY_THRESHOLDS_MAX, NUMBERS_PER_MS_MAX, PATHS_AGE_MS_MAX, PATHS_MAX,
        PATHS_SWEPT_MAX, PATTERNS_PER_MATCH_MAX, PLAN_BYTES_MAX, PLAN_DEPTH_MAX, PLAN_ERRORS_MAX,
        PLAN_HINTS_MAX, PLAN_NODES_MAX, PLANS_DROPPED_PER_ENTRY_MAX, PLANS_KEPT_MAX, PLANS_KEPT_MIN,
        PLANS_WAITING_MAX, PRICE_CONDITIONS_MAX, PRICE_QUANTITIES_MAX, PRICES_PER_PLAN_MAX,
        RESERVATIONS_KEPT_MAX, RESERVATIONS_KEPT_MAX_EARLIER, RESERVATIONS_OPEN_MAX, RETIRED_MEMBERS_MAX,
        REWRITE_FIELDS_MAX, REWRITE_MODELS_MAX, ROUTES_PER_PLAN_MAX, RUNS_PER_PAGE_MAX,
        SERVICE_TIER_BYTES_MAX, SHADOW_ACCOUNTS_MAX, SHADOW_ROWS_MAX, SHARD_KEYS_MAX, SHARD_RUNS_MAX,
        SHARD_SHARE_PERCENT, SHARD_TTL_MS, SHARDS_MAX, SHARE_RETRY_MS, SHORT_ENTRY_COST_MAX, SLOT_RETRY_MS,
        SMALL_BOOK_LINEAGES_MAX, STATEMENTS_KEPT_MAX, STATEMENTS_KEPT_MS, STATEMENTS_KEPT_MS_MIN,
        STATEMENTS_OF_ALL_KEPT_MAX, SURCHARGE_PERCENT_MAX, TENANT_SHARE_PERCENT,
        TENANT_VERSIONS_DROPPED_PER_ENTRY_MAX, TENANT_VERSIONS_KEPT_MAX, TENANT_VERSIONS_WAITING_MAX,
        TENANTS_MAX, TEXT_NAME_BYTES_MAX, TIERS_PER_PLAN_MAX, TIMERS_PER_ENTRY_MAX,
        TRAFFIC_DETAILED_ROWS_MAX, TRAFFIC_KEPT_MS, TRAFFIC_REPORTERS_MAX, TRAFFIC_ROWS_MAX,
        TRAFFIC_ROWS_PER_REPORT_MAX, USAGE_DEADLINE_MS, USAGE_DEADLINE_MS_MAX, VALUE_LINEAGES_PER_STEP_MAX,
        VIOLATIONS_SHOWN_MAX, WAKES_PER_ENTRY_MAX, WEBHOOK_SECRET_BYTES_MAX, WEBHOOK_SECRET_BYTES_MIN,
        WEBHOOK_URL_BYTES_MAX, WEBHOOKS_MAX, WEIGHT_MAX,
    };
}

mod ledger_loss {
    use holdfast_ledger::loss::{LimitLoss, LossyChange};
}

mod ledger_member {
    use holdfast_ledger::member::{RetireMember, RetiredMember};
}

mod ledger_plan {
    use holdfast_ledger::plan::{
        Audience, Bill, BillItem, CLASSES, Calendar, Ceilings, Change, Conditions, Degrade, Emergency,
        LABELS_HEADER, Label, LabelSource, Ladder, Level, Limit, Match, Metered, ModelList, Notify,
        OnUnavailable, Override, Overrides, PLAN_SCHEMA, Period, Plan, PlanError, Price, PriceBook,
        RECORD_SCHEMA, Rate, Rewrite, Rollout, RolloutBy, Route, Rule, Scope, Shape, TOKEN_PARTS,
        TOKENS_PER_PRICE, TenantRecord, TokenClasses, UnknownPrice, at_this_pace_ms, did_you_mean,
        pattern_matches, pattern_of, runs_out_ms,
    };
}

mod ledger_query {
    use holdfast_ledger::query::{
        AuditReport, CeilingUse, Counts, Drain, DrainDebt, EpochStatement, PublishedPlan, QuerySubject,
        QuotaLine, RolledBack, TenantVersion, UnknownUsage, ViolatedRule, Violation,
    };
}

mod ledger_record {
    use holdfast_ledger::record::{
        Account, CalendarRow, ClosedAccount, Columns, Ended, Freeze, FreezeCause, FreezeScope, Header, Lane,
        Leg, LimitKind, Lineage, LineageKey, Record, ReservationEnd, ReservationRow, RestoreError, Subject,
        Tombstone,
    };
}

mod ledger_rules {
    use holdfast_ledger::rules::{
        ACCESS_ROLES, BOUNDED_WORK, EMERGENCY_SHARDS, MEMBER_CHANGES, NEIGHBOURS, Need, Needs, PACED_ENTRIES,
        PRICE_CLASSES, RECORD_NEED, RULES_VERSION_FIRST, RULES_VERSION_MAX, SHADOW_BY_TENANT, SHORT_ENTRIES,
        SHORTER_ENTRIES, STATEMENTS_KEPT, TEXT_NAMES, TRAFFIC_REPORTS, need_of_labels,
    };
}

mod ledger_shadow {
    use holdfast_ledger::shadow::{ShadowCounts, ShadowDecision, Undecided};
}

mod ledger_shard {
    use holdfast_ledger::shard::{
        CloseShard, Fence, GatewayRow, IssueShard, RegisterGateway, RunTwice, SetShardKey, Shard,
        ShardCloser, ShardCorrection, ShardEnd, ShardEvent, ShardHolder, ShardKeyId, ShardKeyRow, ShardRun,
        ShardState, ShardStep, ShardSubject, ShardUsage,
    };
}

mod ledger_traffic {
    use holdfast_ledger::traffic::{
        AnsweredKey, AnsweredSums, NamedRefusals, RefusedKey, ReportTraffic, TRAFFIC_HOUR_MS, TrafficHour,
        TrafficReporter,
    };
}

mod ledger_unit {
    use holdfast_ledger::unit::{Amounts, Unit, UnknownUnit};
}

mod ledger_usage {
    use holdfast_ledger::usage::{
        AddRuns, Booked, Booking, BookingKind, Change, Content, Details, LastRun, Named, Row, RowLeg, Rows,
        Run, Who,
    };
}

mod ledger_webhook {
    use holdfast_ledger::webhook::{UrlError, Webhook, WebhookRow, WebhookSecret, WebhookUrl};
}

mod proto {
    use holdfast_proto::{
        ERROR_DOMAIN, ErrorReason, FILE_DESCRIPTOR_SET, Facts, Failure, FieldError, LeaderHint, adjust,
        amounts, answers, commands, credentials, disputes, events, ledger, members, operators, plans,
        queries, receipt, shadow, shards, tenants, traffic, v1, webhooks,
    };
}

mod proto_access {
    use holdfast_proto::access::{
        May, Rights, Role, Rule, STRICT_METADATA, calls_of_admins, gateway_routes, of_gateway_route,
        of_node_route, of_rpc, only, rule_of_gateway_route, rule_of_rpc,
    };
}

mod proto_certificate {
    use holdfast_proto::certificate::Certificate;
}

mod proto_convert_adjust {
    use holdfast_proto::convert::adjust::{decode_adjust, encode_adjusted};
}

mod proto_convert_answers {
    use holdfast_proto::convert::answers::{
        Decided, DigestAt, Done, decode_batched_answer, decode_digest, encode_answer, encode_batched_answer,
        encode_credential_set, encode_digest, encode_frozen, encode_published, encode_unfrozen,
        encode_webhook_set,
    };
}

mod proto_convert_commands {
    use holdfast_proto::convert::commands::{
        decode_batched, decode_correct, decode_report, decode_reserve, decode_sender, decode_settle,
        encode_sender,
    };
}

mod proto_convert_credentials {
    use holdfast_proto::convert::credentials::decode_secret_hash;
}

mod proto_convert_disputes {
    use holdfast_proto::convert::disputes::{encode_dispute, encode_resolved};
}

mod proto_convert_events {
    use holdfast_proto::convert::events::{encode_event, tenant_of};
}

mod proto_convert_labels {
    use holdfast_proto::convert::labels::{decode_labels, decode_sent, encode_labels, subject_flags};
}

mod proto_convert_operators {
    use holdfast_proto::convert::operators::{checked_reason, decode_place};
}

mod proto_convert_plans {
    use holdfast_proto::convert::plans::decode_document;
}

mod proto_convert_queries {
    use holdfast_proto::convert::queries::encode_audit;
}

mod proto_convert_shadow {
    use holdfast_proto::convert::shadow::encode_rollout;
}

mod proto_convert_shards {
    use holdfast_proto::convert::shards::{decode_amounts, decode_key_id, decode_runs, decode_subject};
}

mod proto_convert_webhooks {
    use holdfast_proto::convert::webhooks::{encode_webhook, owner};
}

mod proto_csv {
    use holdfast_proto::csv::put_text;
}

mod proto_failure {
    use holdfast_proto::failure::{Facts, Failure, LeaderHint};
}

mod proto_fast {
    use holdfast_proto::fast::{
        Asked, BytesCodec, COMMANDS_PATH, Changes, CommandRef, Decision, DecodedCommand, Detail, FastAnswer,
        FastDone, Head, Heard, Reply, SERVICE, Want, decided_for, put_command, read_answer, read_command,
        split, write_answers,
    };
}

mod proto_field {
    use holdfast_proto::field::FieldError;
}

mod proto_figures {
    use holdfast_proto::figures::{
        MAIN_UNITS, add_price, compare_lines, has_all, line_order, main_limit, main_line, room,
        used_up_at_ms, why_no_traffic,
    };
}

mod proto_json {
    use holdfast_proto::json::{
        Audited, RECEIPT_SCHEMA, adjustment_document, amounts_document, audit_document, audit_problems,
        change_text, diff_document, dispute_document, event_document, explained_refusal,
        explanation_document, exposed_gateway, exposed_member, findings_document, freeze_document,
        gateway_document, instant, is_loopback, labels_document, lane, override_document, override_in,
        plan_head_document, plan_status_document, published_document, put_hidden, put_labels, put_u64,
        put_wide, quota_document, quota_line_document, receipt_document, refusal_members, removal_of_amount,
        removal_of_label, shard_document, subject_document, tenant_command, tombstone_document,
        webhook_document, webhook_format,
    };
}

mod proto_json_words {
    use holdfast_proto::json::words::{
        argument, bytes_hex, epoch, fraction, grouped_wide, level, reason, role, shard_state, state, tier,
        undecided, unit, with_currency,
    };
}

mod proto_limits {
    use holdfast_proto::limits::{
        BATCH_COMMANDS_MAX, MESSAGE_BYTES_MAX, MESSAGE_PARTS_MAX, MESSAGE_TEXT_BYTES_MAX,
        OVERLOADED_RETRY_MS, REASON_BYTES_MAX, STATUS_PROBLEM_BYTES_MAX,
    };
}

mod proto_log {
    use holdfast_proto::log::{EntryError, decode_entry, encode_entry};
}

mod proto_reasons {
    use holdfast_proto::reasons::{ERROR_DOMAIN, ErrorReason, UnknownReason};
}

mod proto_records {
    use holdfast_proto::records::{decode_record, encode_record};
}

mod proto_unary {
    use holdfast_proto::unary::{Method, UnaryMessage, call_bytes};
}

mod proto_upgrades {
    use holdfast_proto::upgrades::{GATEWAY_METADATA, GATEWAY_PORT_METADATA, GatewayPort, RULES_METADATA};
}

mod proto_usage {
    use holdfast_proto::usage::{
        Arithmetic, BOOKINGS, CLASSES, COLUMNS, Column, ColumnType, Details, Field, NO_PRICE, PRODUCT_DIGITS,
        RowContext, RowSummary, SUMS, Selector, Sums, Value, billed, check_details, cost_of, details,
        history_event, is, kind_name, line_json, line_sum, lines_csv, parse_filter, priced, put_row,
        put_row_json, read_details, read_row, read_statement, request_document, row_json,
    };
}

mod proto_usage_export {
    use holdfast_proto::usage::export::{Focus, Layout, amount, put_number};
}

mod proto_words {
    use holdfast_proto::words::{Word, word};
}

mod client {
    use holdfast_client::{
        Amounts, Backup, Brief, CallError, Certificates, Client, ClientBuilder, Command, Decided, Details,
        DigestAt, Done, ErrorReason, Events, Failure, FieldError, KeptSlot, Labels, LeaderHint, NotGood,
        QueueFull, Receipt, Rejection, Request, Reservation, ReservationId, ReserveLayer, Reserving,
        Scheduler, SentLabels, ShardKeys, Slot, State, TenantId, Tier, TlsError, TlsMode, TlsSettings, Turn,
        Unit, Unknown, UsageRows, Used, Verified, Waited, Waiting, new_secret, new_webhook_secret,
        operation_of, read_webhook_secret, usage, v1,
    };
}

mod client_core {
    use holdfast_client::core::{
        Advice, Asked, Backoff, Call, CommandCall, End, FairQueue, Held, Kind, LedgerClock, LetGo, Life,
        LifeStep, Next, Operation, OperationEnd, OperationStep, QueueFull, Reconcile, ReconcileStep,
        Reconciled, Reply, Routes, Stage, Step, Ticket, Turn, Verdict, advice,
    };
}

mod client_core_keeper {
    use holdfast_client::core::keeper::{Ask, AskAnswer, Keeper, Place, Round, ShardCaps, ShardPlan};
}

mod client_core_wallet {
    use holdfast_client::core::wallet::{
        Columns, Fence, NamedRun, Run, RunId, RunRefusal, RunState, ShardEnd, ShardFigures, ShardId,
        ShardState, ShardSubject, Terms, TermsRefusal, Violation, Wallet, WalletRefusal, used_amounts,
    };
}

mod client_limits {
    use holdfast_client::limits::{
        ABANDONED_AT_ONCE_MAX, ABANDONED_MAX, ABANDONED_PAUSE, ATTEMPT_TIMEOUT, BACKOFF_FIRST_MS,
        BACKOFF_MAX_MS, BATCH_FULL_COMMANDS, CALL_DEADLINE, CONNECT_TIMEOUT, HEADER_BYTES_MAX,
        IN_FLIGHT_COMMANDS_MAX, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MEMBERS_INTERVAL, MEMBERS_MAX,
        MESSAGE_GATHER, MESSAGES_UNANSWERED_MAX, PLACES_SHORT_MAX, PRIORITY_LEAD_MAX, QUEUE_COMMANDS_MAX,
        REDIRECTS_AT_ONCE_MAX, RUNS_ENDED_MAX, RUNS_NAMED_MAX, SHARD_ASKS_MAX, SHARD_EARLY_MS, SHARD_HOLD_MS,
        SHARD_OVERSIZE, SHARD_RETRY_MS, SHARD_ROUND_MS, SHARDS, SHARDS_MAX, STREAM_MESSAGES_MAX,
        SUBJECTS_WATCHED_MAX, TENANT_CHANGE_TRIES_MAX, TENANTS_AHEAD_MAX, TURNS_WAITING_MAX,
        UNRESOLVED_LABELS_MAX, USAGE_POLL, USAGE_SILENCE_MAX,
    };
}

mod node_backup {
    use holdfast_node::backup::{
        BackupError, Contents, Past, Progress, Salvaged, encode_head, inspect, restore, save_stopped, verify,
        why_not_needed,
    };
}

mod node_calendar {
    use holdfast_node::calendar::{CalendarError, bounds_wanted, extend_before_ms, needs_bounds};
}

mod node_clock {
    use holdfast_node::clock::{
        Clock, ClockBounds, ClockFault, ClockSample, RealClock, StampClock, WrongClock,
    };
}

mod node_config {
    use holdfast_node::config::{
        AccessMode, AccessPolicy, Address, BackupPolicy, ConfigProblem, HistoryPolicy, Layer, Listen, Member,
        NodeConfig, Problem, QueueBounds, RaftTiming, SnapshotPolicy, StorageSizes, UsagePolicy,
        WebhookPolicy, env_name, keys, load,
    };
}

mod node_events {
    use holdfast_node::events::{EventBell, EventEar};
}

mod node_failpoints {
    use holdfast_node::failpoints::{Action, EXIST, Point, VARIABLE};
}

mod node_history {
    use holdfast_node::history::{HistorySink, entry, start};
}

mod node_http {
    use holdfast_node::http::{Refused, StatusSource, run};
}

mod node_limits {
    use holdfast_node::limits::{
        ACCEPT_PAUSE, ANSWER_QUOTA_BYTES_MAX, AUDIT_SLOTS_PER_LOOK, BACKUP_AHEAD_S, BACKUP_BLOCK_BYTES,
        BACKUP_DUE_POLL, BACKUP_FREE_BYTES_MIN, BACKUP_IDLE, BACKUP_MESSAGES_WAITING, BACKUP_POLL,
        BACKUP_RECORDS_PER_LOOK, BACKUP_RECORDS_PER_STEP, BACKUP_RETRY_MAX, BACKUP_RETRY_MIN,
        BACKUPS_AT_ONCE_MAX, CLIENT_HANDSHAKES_MAX, CLIENT_KEEPALIVE_INTERVAL, CLIENT_KEEPALIVE_TIMEOUT,
        CLIENT_STREAMS_MAX, CLIENT_THREADS_MAX, CLOCK_CONFIRM_MS_MAX, CLOCK_SLOWER, CLOCK_STEP_MAX,
        CLOCK_STEP_PROOF, CLOCK_UNKNOWN_MAX, CLUSTER_ID_BYTES_MAX, CONNECTION_WINDOW_BYTES,
        CONNECTIONS_CEILING, CREDENTIAL_CHECK, CREDENTIAL_WAIT, DEADLINE_GROUP_FRACTION,
        DEADLINE_HEAD_START_MAX, DEADLINE_MAX, DRAIN_TIMEOUT, ELECTION_MS_CEILING,
        ELECTION_PER_HEARTBEAT_MIN, ENTRIES_UNDER_WAY_CEILING, EVENT_STREAMS_MAX, EVENTS_PER_MESSAGE_MAX,
        EXPIRIES_PAUSE_PER_CREDENTIAL, GATEWAY_REMEMBERED, GATEWAYS_MAX, HAND_OVER_POLL, HEARTBEAT_MS_FLOOR,
        HTTP_CONNECTIONS_MAX, HTTP_HEADER_TIMEOUT, MEMBER_STATUS_TIMEOUT, MEMBERS_MAX, MESSAGE_BYTES_CEILING,
        MESSAGE_BYTES_FLOOR, OPEN_LOOKS_PER_PAGE, OPEN_SLOTS_PER_LOOK, OPERATOR_CONNECTIONS, PAGE_BYTES_MAX,
        PAGE_ENTRIES_MAX, QUEUE_COMMANDS_CEILING, QUOTA_ACCOUNTS_MAX, QUOTA_ACCOUNTS_PER_LOOK,
        QUOTA_FREEZES_MAX, QUOTA_LOOK_BYTES_MAX, REFUSED_FREE, REFUSED_LOG_INTERVAL, REFUSED_PAUSE_MAX,
        REFUSED_PAUSE_MIN, REFUSED_PAUSES_MAX, REFUSED_REMEMBERED, REFUSED_SOURCES_MAX, RUNTIME_STOP_TIMEOUT,
        SEGMENT_BYTES_CEILING, SEGMENT_BYTES_FLOOR, SHARD_ASKS_MAX, SHARD_SECRET_BYTES,
        STREAM_COMMANDS_PER_QUEUED, STREAM_WINDOW_BYTES, TENANT_CALLS_MAX, TENANT_QUOTA_READS_MAX,
        TENANT_REQUEST_BYTES_MAX, TENANT_STREAMS_MAX, TOP_LINES, TOP_LINES_MAX, TOP_SLOTS_PER_LOOK,
        TURNED_AWAY_LIFE, TURNED_AWAY_MAX, USAGE_BLOCK_AGE_MS, USAGE_BLOCK_BYTES, USAGE_BLOCKS_WAITING_MAX,
        USAGE_BYTES_ON_UNKNOWN_DISK, USAGE_COPY_BYTES, USAGE_COPY_TIMEOUT, USAGE_DAY_KEYS_MAX,
        USAGE_DIGESTS_MAX, USAGE_FOLLOW_POLL, USAGE_GAPS_MAX, USAGE_GROUPINGS_MAX, USAGE_HOUR_KEYS_MAX,
        USAGE_HOUR_ROWS_MAX, USAGE_KEEPER_POLL, USAGE_KEYS_REMEMBERED_MAX, USAGE_LINES_MAX,
        USAGE_PAGE_ROWS_MAX, USAGE_PAGE_TIME, USAGE_PROBLEMS_MAX, USAGE_READS_AT_ONCE, USAGE_READS_MAX,
        USAGE_REPORTS_MAX, USAGE_SEGMENT_AGE_MS, USAGE_SEGMENT_BYTES, USAGE_STATEMENTS_MAX,
        USAGE_STREAMS_MAX, WEBHOOK_ANSWER_BYTES_MAX, WEBHOOK_CURSOR_LAG_MAX, WEBHOOK_DEADLINE_MS_CEILING,
        WEBHOOK_EVENTS_WAITING_MAX, WEBHOOK_PAUSE_MS_MAX, WEBHOOK_PAUSE_MS_MIN, WEBHOOK_POLL,
        WEBHOOK_RECORD_PAUSE, WEBHOOK_SLACK_PAUSE_MS, WEBHOOKS_UNDER_WAY_MAX,
    };
}

mod node_metrics {
    use holdfast_node::metrics::{Kind, Metrics, Sample};
}

mod node_metrics_counters {
    use holdfast_node::metrics::counters::{
        HISTOGRAM_BUCKETS, Histogram, HistogramSnapshot, RaftCounters, Ticker, micros,
    };
}

mod node_peers_grpc {
    use holdfast_node::peers::grpc::{GrpcTransport, Service, service};
}

mod node_peers_transport {
    use holdfast_node::peers::transport::{
        AppendRequests, AppendResponses, Lane, Peer, PeerError, Reply, SnapshotParts, Transport,
    };
}

mod node_propose {
    use holdfast_node::propose::{Decision, LeaderAt, ProposeError, Refused, UnknownWhy};
}

mod node_raft {
    use holdfast_node::raft::{
        Attendance, DiskUsage, FoundingMember, LeaderView, Member, MemberChange, MemberRules, MemberStatus,
        MembershipError, NewMember, NoLeader, NodeHandle, NodeId, NodeParts, NodeStatus, Offload,
        RaftSettings, RaftStartMode, ReadError, Role, StartError, SyncDrive, start, write_restored,
    };
}

mod node_raft_limits {
    use holdfast_node::raft::limits::{
        ACKNOWLEDGEMENTS_POLL, ACKNOWLEDGEMENTS_SAVE_INTERVAL, APPEND_BYTES_MAX, APPLY_ENTRIES_INLINE_MAX,
        APPLY_ENTRIES_PER_PART, CAUGHT_UP_ENTRIES, CHANGE_DEADLINE, CHANGE_POLL, CLOCK_POLL,
        CLOCK_SAMPLE_HEARTBEATS, CLOCK_WAIT, COMMIT_NEWS_WAIT, CONNECT_TIMEOUT, COPY_REPORTED,
        DIGEST_INTERVAL, DIGESTS_KEPT, DISK_FULL_TURN, DISK_SPACE_POLL, ENTRY_BYTES_MAX,
        ENTRY_COMMANDS_ENOUGH, ENTRY_COMMANDS_MAX, ENTRY_GATHER, EPOCH_BOUNDS_PER_ENTRY_MAX, EPOCHS_AHEAD,
        FAILOVER_HEARTBEATS, FOUND_POLL, HAND_OVER_INTERVAL, HAND_OVER_POLL, HAND_OVER_WAIT, HAND_OVERS_MAX,
        HEALTH_CLOCK_MS, HEALTH_LOG_INTERVAL, HEALTH_POLL, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT,
        LARGE_SNAPSHOT_BYTES, LEADER_SILENCE_ELECTIONS, PEER_CALL_TIMEOUT, PEER_HANDSHAKES_MAX,
        PEER_MESSAGE_BYTES_MAX, PRESENCE_POLL, QUIET_COMMANDS_PER_POLL, QUIET_SNAPSHOT_BYTES_PER_COMMAND,
        QUIET_SNAPSHOT_COMMANDS, READS_WAITING_MAX, RECONCILE_POLL, REFUSING_SCOPES_MAX, RELENT_AFTER,
        ROLLBACK_CHECK_PAUSE_MAX, ROLLBACK_CHECK_PAUSE_MIN, RULES_WAIT, RUN_RECENT, RUNS_REMEMBERED,
        SETTLE_MAX, SETTLE_POLL, SNAPSHOT_CHUNK_BYTES, SNAPSHOT_IDLE, SNAPSHOT_INSTALL_MAX,
        SNAPSHOT_PARTS_AHEAD, SNAPSHOT_POLL, SNAPSHOT_RECORDS_PER_STEP, STATE_MACHINE_QUEUE_MAX,
        STREAM_WINDOW_BYTES, TICK_DEADLINE, TICKS_IN_A_ROW_MAX, TIMER_PAUSE_MIN, TIMER_POLL,
        TRANSFER_REMEMBERED,
    };
}

mod node_raft_settings {
    use holdfast_node::raft::settings::RaftSettings;
}

mod node_raft_status {
    use holdfast_node::raft::status::{CounterSnapshot, MemberStatus, NodeStatus, Role};
}

mod node_recording {
    use holdfast_node::recording::Recording;
}

mod node_replica {
    use holdfast_node::replica::{AppliedCommands, BookView, EffectSink, EntryDigest, NoEffects, Replica};
}

mod node_serve {
    use holdfast_node::serve::{Addresses, Fatal, Ports, Running, StartMode, StartOptions};
}

mod node_serve_raft_thread {
    use holdfast_node::serve::raft_thread::{RaftThread, TokioNode, bind};
}

mod node_storage {
    use holdfast_node::storage::{
        DirectoryLock, Disk, DiskFile, DiskId, DiskSpace, Identity, IdentityError, LockError, RealDisk,
        SyncFile, SyncedBy, open_to_read, read_secret, uptime, write_secret,
    };
}

mod node_storage_acknowledgements {
    use holdfast_node::storage::acknowledgements::{Acknowledged, load, save};
}

mod node_storage_applied_log {
    use holdfast_node::storage::applied_log::{AppliedLog, AppliedRecord};
}

mod node_storage_clock_note {
    use holdfast_node::storage::clock_note::{load, store};
}

mod node_storage_disk {
    use holdfast_node::storage::disk::{Disk, DiskFile, DiskSpace, is_full, read_up_to, read_whole};
}

mod node_storage_history {
    use holdfast_node::storage::history::{
        HistoryBatch, HistoryConfig, HistoryError, HistoryFeed, HistoryId, HistoryPage, HistoryReader,
        HistoryRecord, HistoryThread, MakeBatch, RETAINED_NUMBER, RetainedPart, TakeRetained, TellRetained,
        spawn_history,
    };
}

mod node_storage_identity {
    use holdfast_node::storage::identity::{DiskId, Identity, IdentityError};
}

mod node_storage_limits {
    use holdfast_node::storage::limits::{
        ACKNOWLEDGEMENTS_MEMBERS_MAX, HISTORY_BYTES_MAX, HISTORY_CACHE_BYTES, HISTORY_FLOOD_FACTOR,
        HISTORY_FLOOD_SLOWDOWN, HISTORY_PAGE_BYTES_MAX, HISTORY_PAGE_RECORDS_MAX, HISTORY_QUEUE_RECORDS_MAX,
        HISTORY_RECORD_BYTES_MAX, HISTORY_RECORDS_PER_SECOND_MAX, HISTORY_REMOVALS_PER_BATCH,
        HISTORY_RETAINED_INTERVAL, HISTORY_RETAINED_PART_RECORDS, HISTORY_RETAINED_RECORDS_MAX,
        HISTORY_WRITE_INTERVAL, HISTORY_WRITE_RECORDS, LOG_CACHE_BYTES, LOG_ENTRY_PAYLOAD_BYTES_MAX,
        LOG_FRAME_PAYLOAD_BYTES, LOG_SEGMENT_BYTES, LOG_SEGMENT_FILE_BYTES_MAX, LOG_UNSYNCED_BYTES_MAX,
        SNAPSHOT_BLOCK_BYTES, SNAPSHOT_MEMBERSHIP_BYTES_MAX, SNAPSHOT_RECORD_BYTES_MAX, SNAPSHOT_SYNC_BYTES,
        SNAPSHOTS_KEPT, USAGE_BLOCK_BYTES_MAX, USAGE_INDEX_CACHE_BYTES, USAGE_INDEX_VALUE_BYTES_MAX,
    };
}

mod node_storage_log {
    use holdfast_node::storage::log::{
        Done, EntryKind, Log, LogBounds, LogConfig, LogEntry, LogOpenError, LogPosition, LogStats, LogVote,
        SyncThread, SyncWorker, spawn_sync_thread,
    };
}

mod node_storage_snapshot {
    use holdfast_node::storage::snapshot::{
        SnapshotError, SnapshotFile, SnapshotMeta, SnapshotReader, SnapshotReceiver, SnapshotStore,
        SnapshotWriter,
    };
}

mod node_storage_usage {
    use holdfast_node::storage::usage::{
        Appender, Block, Numbers, SegmentBounds, Segments, Tree, UsageIndex, without,
    };
}

mod node_testing {
    use holdfast_node::testing::SimDisk;
}

mod node_testing_cluster {
    use holdfast_node::testing::cluster::{
        BEGIN_MS, CLUSTER_ID, Cluster, Dark, SimClock, SimNode, client_address_of,
    };
}

mod node_testing_faulty_disk {
    use holdfast_node::testing::faulty_disk::{TestDisk, VARIABLE};
}

mod node_testing_machine {
    use holdfast_node::testing::machine::{Hosted, Machine, OnMachine};
}

mod node_testing_network {
    use holdfast_node::testing::network::{Delivery, Links, MemoryNetwork, PerfectLinks, address_of};
}

mod node_testing_sim_disk {
    use holdfast_node::testing::sim_disk::{Call, Loss, SimDisk, SplitMix};
}

mod node_usage {
    use holdfast_node::usage::{
        Grouping, Indexer, Lines, Needle, Reader, Retention, RowsError, Scan, UsageRecord, Verifier,
    };
}

mod gateway {
    use holdfast_gateway::{
        Access, AccessMode, CompletionBound, ConfigProblem, Dialect, Envoy, EnvoyCount, EnvoyUnit, Gateway,
        GatewayConfig, JournalError, Ledger, Method, NoReceipts, OperationReceipts, PathRule, Problem,
        Readiness, Reloader, Requests, ServeError, Upstream, estimator_digest, openai, satisfies_estimator,
        stand_in,
    };
}

mod gateway_limits {
    use holdfast_gateway::limits::{
        AGENT_HELD_PAUSE_MS, AGENT_TOKENS_MIN, ANSWER_PARTS_WAITING, BODY_FIELDS_MAX, BODY_ROOM_FACTOR,
        CLOCK_OFF_MAX, COOKIE_BYTES_MAX, CREDENTIAL_TTL, CREDENTIALS_CACHED_MAX, DONE_TIMEOUT, END_DEADLINE,
        ENVOY_BOOKING_MAX, ENVOY_CHARGE_DEADLINE, ENVOY_CHARGE_PAUSE, ENVOY_CHARGES_AT_ONCE,
        ENVOY_CHARGES_MAX, ENVOY_CHECK_PAUSE, ENVOY_CLOSING, ENVOY_DEADLINE_MAX, ENVOY_MESSAGE_BYTES_MAX,
        ENVOY_NOTICE_PAUSE, ENVOY_QUESTIONS_MAX, ENVOY_REPORT_WINDOW_MS, ENVOY_REPORTS_KNOWN_MAX,
        ENVOY_SILENCE, ENVOY_STREAMS_MAX, EVENT_BYTES_MAX, EVENTS_PAUSE, GATHERED_BYTES_MAX, HANDSHAKES_MAX,
        IDS_SECRET_BYTES_MIN, JOURNAL_BUSY_INTERVAL, JOURNAL_CACHE_BYTES, JOURNAL_FORGET_DELAY,
        JOURNAL_FORGOTTEN_BYTES_MAX, JOURNAL_FRAME_BYTES, JOURNAL_KEY_BYTES_MAX, JOURNAL_OPENINGS_MAX,
        JOURNAL_QUEUE_MAX, JOURNAL_RELEASE_TIMEOUT, JOURNAL_SHARE_OF_DEADLINE, JOURNAL_VALUE_BYTES_MAX,
        KEY_BYTES_MAX, KEY_SESSION_LIFE, KEY_TRIES_MAX, LARGE_BODY_BYTES, MEMBERS_FILE_BYTES_MAX,
        MEMBERS_ROUND, METRIC_MODELS_MAX, METRIC_MODELS_NAMED_MAX, MODELS_LOGGED_MAX, MODELS_TIMEOUT,
        OPENING_TIMEOUT, POLICY_CHECK, POLICY_RETRY_MAX, PRICES_CACHED_MAX, QUOTA_READS_MAX,
        RECONCILE_AT_ONCE_MAX, RECONCILE_INTERVAL, REFUSAL_BYTES_MAX, REFUSAL_CHARS_MAX, REFUSAL_TIMEOUT,
        REFUSED_CALLERS, RENEW_PAUSE_MIN, RENEWALS_PER_DEADLINE, REPLAY_ANSWER_BYTES_MAX, REPLAY_BYTES_MAX,
        REPLAY_TTL, REPORT_DEADLINE, REPORT_PAUSE, REPORTS_AT_ONCE, REPORTS_PER_TURN, REPORTS_WAITING_MAX,
        RESERVATION_BODY_BYTES_MAX, RESERVATION_FIELDS_MAX, RESERVATIONS_KNOWN_MAX, RESPONSE_AGE_MAX,
        RESPONSE_ASKED_MIN, RESPONSE_GONE_TIMES, RESPONSE_ON_SHARD_MAX, RESPONSE_PAUSE_MAX,
        RESPONSE_PAUSE_MS, RESPONSE_QUESTIONS_MAX, RESPONSE_TIMEOUT, RESPONSES_MAX, RETRY_WORTHWHILE,
        RETURN_BYTES_MAX, SEAT_PAUSE, SECRET_FILE_BYTES_MAX, SESSION_COOKIES_MAX, SETTLE_TIMEOUT,
        SIGN_IN_LIFE, TENANTS_CHANGED_MAX, TENANTS_READ_AT_ONCE, TRAFFIC_LAST_TIMEOUT, TRAFFIC_PARTS,
        TRAFFIC_REPORT_ROWS, TRAFFIC_ROUND_MS, TRAFFIC_ROWS_MAX, TRAFFIC_UNSUPPORTED_PAUSE,
        TWO_STEPS_AFTER_REFUSAL, UNANSWERED_MAX, UNKNOWN_CREDENTIAL_TTL, UNKNOWN_RETRY_MAX,
        UNUSED_ENDINGS_MAX, UPSTREAM_FAILURES_MAX, UPSTREAM_MODELS_LEARNED_MAX, UPSTREAM_PAUSE,
        USAGE_HOURS_MAX, USAGE_LINES_MAX,
    };
}

mod gateway_llm {
    use holdfast_gateway::llm::{
        Answer, Body, BodyError, Dialect, Estimate, Events, Form, ResponseState, Seen, Usage, ask_for_usage,
        bill_of_answer, bound_completion, bound_of, data_of, degrade, estimate, estimator_digest, is_error,
        read_answer, satisfies_estimator, tokens_of_text,
    };
}

mod gateway_review {
    use holdfast_gateway::review::{Review, problems, with_lookalikes};
}

mod stand_in {
    use holdfast_stand_in::{RequestEnd, Seen, SeenRequest, StandIn};
}

mod ceiling {
    use holdfast_ceiling::{
        Ceiling, Ceilings, Figure, Full, Permit, Recent, Seat, Seats, encode, resident_bytes,
    };
}

mod ceiling_limits {
    use holdfast_ceiling::limits::{SHARE_PERCENT, STRANGER_TIMEOUT, STRANGERS_SPARED};
}

mod config {
    use holdfast_config::{
        ConfigProblem, Configuration, Findings, Layer, LogFormat, Source, Table, Value, decode, env_name,
        from_bytes, from_value, keys, load, lookalike, to_table, validate, values,
    };
}

mod https {
    use holdfast_https::{
        Connector, HttpsClient, Pieces, Pool, PooledBody, Proxy, SendError, Stream, Trust, authorize, client,
        with_causes,
    };
}

mod oidc {
    use holdfast_oidc::{
        ACTOR_PREFIX, Attempt, KEY_PREFIX, Leads, Person, Rule, Settings, SignInError, TokenError, Verifier,
        actor_name, is_token, key_prefix,
    };
}

mod oidc_limits {
    use holdfast_oidc::limits::{
        ANSWER_BYTES_MAX, CLOCK_LEEWAY, KEYS_INTERVAL, KEYS_MAX, KEYS_PAUSE, KEYS_WAIT, PROVIDER_DEADLINE,
        REDEEMING_MAX, TOKEN_BYTES_MAX, TOKENS_CACHED_MAX,
    };
}

mod oidc_testing {
    use holdfast_oidc::testing::{Orders, Provider, part};
}

mod ports {
    use holdfast_ports::HeldPort;
}

mod tls {
    use holdfast_tls::{
        Acceptor, Caller, Callers, Certificates, Connection, Connector, Incoming, Mode, NO_TLS, Peer,
        Protocol, Refused, Role, Server, ServerSettings, Settings, TlsError, check_part, first_cause,
        needs_tls, report_permissions,
    };
}

mod tls_authority {
    use holdfast_tls::authority::{Authority, Issued, Revoked, Validity};
}

mod tls_foreign {
    use holdfast_tls::foreign::{Check, Handshaker, Secured, Stream};
}

mod tls_grpc {
    use holdfast_tls::grpc::{connect, connect_lazy, serve};
}

mod tls_limits {
    use holdfast_tls::limits::{
        ACCEPT_PAUSE, END_NOTICE, END_NOTICE_INTERVAL, FILE_BYTES_MAX, FILES_POLL, GREETING_WAIT,
        HANDSHAKE_TIMEOUT, LIST_BYTES_MAX,
    };
}

mod yaml {
    use holdfast_yaml::{
        At, Duplicate, Entry, Error, Limits, Mark, Node, Problem, Span, Value, read_merged, read_strict,
    };
}

//! The messages that releases 0.2.0 to 0.8.0 had with `Eq` and `Hash`, or with `Copy`. If one loses a trait, this does not build.
//!
//! Never remove a name. A message with `Copy` can gain only numbers and flags; no message can gain a map.

use std::hash::Hash;

use holdfast_proto::v1;

const fn is_hashable<T: Eq + Hash>() {}
const fn is_copy<T: Copy>() {}

macro_rules! each {
    ($check:ident: $($($name:ident)::+,)*) => {
        const _: () = { $($check::<v1::$($name)::+>();)* };
    };
}

each! { is_hashable:
    AcceptClocksRequest, AcceptClocksResponse, Acknowledged, AddMemberRequest, AddRunsResponse, AdjustRequest,
    AdjustResponse, Adjustment, AdjustmentKind, AmountOverride, AnsweredTraffic, AppendEntriesResponse,
    Appended, AuditRequest, BackupMember, BackupProgress, BallotVote, Blank, BookDigest, Boost, Calendar,
    ColumnSum, Conflicting, CopyRowsRequest, CopyRowsResponse, Credential, CredentialEntry, DiffPlansRequest,
    DigestAt, DiskCopy, DisputedAmount, DrainDebt, Envelope, EpochBounds, Event, EventBoostEnded,
    EventBreached, EventCredentialSet, EventCrossed, EventForgiven, EventFrozen, EventGatewayRegistered,
    EventIndebted, EventPlanPublished, EventRepaid, EventRolledBack, EventRulesRaised, EventShardKeySet,
    EventShardRunTwice, EventTenantSet, EventUnfrozen, EventUnknownResolved, EventWebhookSet, Fence,
    FieldViolation, FindCredentialRequest, FindCredentialResponse, FinishUpgradeRequest,
    FinishUpgradeResponse, FreezeInForce, FreezeRequest, FreezeResponse, FreezeScope, GatewayEntry,
    GatewayRules, GetCredentialRequest, GetPlanRequest, GetPlanResponse, GetQuotaRequest,
    GetReservationRequest, GetTenantRequest, HiddenLabel, HistoryEvent, Identity, InstallSnapshotResponse,
    Label, LastAudit, LastAuditRequest, LastAuditResponse, Leader, Leg, LimitAmount, LimitCount, LimitLoss,
    LimitOverride, LimitSubject, ListCredentialsRequest, ListDisputesRequest, ListMembersRequest,
    ListOpenRequest, ListPlansRequest, ListShardKeysRequest, ListShardsRequest, ListStatementsPageRequest,
    ListStatementsRequest, ListTenantLabelsRequest, ListTenantsRequest, ListTopRequest, ListTrafficRequest,
    ListUnknownRequest, ListWebhooksRequest, LogAdjust, LogAdvanceWebhook, LogFreeze, LogId, LogPublishPlan,
    LogRaiseRules, LogRegisterGateway, LogRelease, LogRemoveCredential, LogRenew, LogReportUnknown,
    LogResolveDispute, LogRetireMember, LogRollBack, LogSetCredential, LogSetShardKey, LogSetWebhook,
    LogStart, LogTick, LogUnfreeze, Member, MemberChange, MemberClock, MemberRules, MemberStatus,
    MembershipNode, NamedRefusals, Page, PartlyAppended, PlanChange, PlanHead, PlanRef, PlanStatusRequest,
    PromoteMemberRequest, PublishRequest, PublishResponse, QuotaLine, ReadHistoryRequest, ReadPointRequest,
    ReadPointResponse, RecordStatusRequest, RefusedTraffic, RegisterGatewayRequest, RegisterGatewayResponse,
    Rejection, ReleaseRequest, RemoveCredentialRequest, RemoveMemberRequest, RemoveShardKeyRequest,
    RemoveShardKeyResponse, RenewRequest, ReplaceMemberRequest, ReportTrafficResponse, ReportUnknownRequest,
    ResolveDisputeRequest, ResolveDisputeResponse, RollbackRequest, RowRange, RowsDigest, RunningBoost,
    SaveBackupRequest, SaveBackupResponse, SearchFreezesRequest, SearchKeysRequest, SetCredentialRequest,
    SetCredentialResponse, SetWebhookRequest, SetWebhookResponse, ShadowDecision, ShardHolder, ShardKeyEntry,
    ShardRun, ShardSubject, SignedWide, SkippedLimit, SnapshotBlock, Standing, StartRequest, StatusRequest,
    StoredAccount, StoredAct, StoredAdjustment, StoredBoost, StoredBucket, StoredClosedAccount, StoredColumns,
    StoredConcurrency, StoredCredential, StoredDisputedLeg, StoredFreeze, StoredGateway, StoredHeader,
    StoredLadder, StoredLastRun, StoredLeg, StoredLineageKey, StoredPeriod, StoredPlan, StoredProgress,
    StoredRetiredMember, StoredRule, StoredShardKey, StoredStatement, StoredTombstone, StoredTrafficReporter,
    StoredUnlimited, StoredValue, StoredWebhook, TenantLimitCount, TenantSetting, Tombstone,
    TransferLeaderRequest, TransferLeaderResponse, TransferLeadershipRequest, TransferLeadershipResponse,
    UnfreezeRequest, UnfreezeResponse, UnitAmount, UnknownPlace, Unlimited, UpgradeStatusRequest, UsageCursor,
    UsageFactor, UsageFilter, UsageItem, VerifyUsageRequest, Violation, VoteResponse, VoterSet,
    WatchEventsRequest, Webhook, WebhookEntry, Wide, WideAmount, adjustment_kind::Kind,
    append_entries_response::Outcome, limit_amount::Rule, limit_override::Rule, plan_ref::Plan,
    read_history_request::Of, save_backup_response::Part, shadow_decision::Decision, stored_rule::Rule,
}

// Since 0.4.0.
each! { is_hashable:
    AddRunsRequest, AmountEntry, Amounts, AppendEntriesRequest, AuditResponse, BackupHead, BatchCommand,
    BatchRequest, CloseShardRequest, CloseShardResponse, CommandAnswer, CorrectRequest, Correction,
    DiffPlansResponse, Dispute, Entry, EventDispute, EventShard, EventTenantLabelsSet, ExplainRequest,
    ExplainedLimit, FastCommand, FastRequest, FoundTenant, GetQuotaResponse, GetReservationResponse,
    GetTenantResponse, HeartbeatRequest, HeartbeatResponse, HiddenAmount, IdentifyRequest, IdentifyResponse,
    InstallSnapshotRequest, IssueBudgetRequest, IssueBudgetResponse, IssueShardsRequest, KeyOptions,
    ListAmountsRequest, ListAmountsResponse, ListCredentialsResponse, ListDisputesResponse,
    ListMembersResponse, ListOpenResponse, ListPlansResponse, ListShardKeysResponse, ListShardsResponse,
    ListTenantLabelsResponse, ListTenantsResponse, ListTopResponse, ListTrafficResponse, ListUnknownResponse,
    ListUsageRequest, ListWebhooksResponse, LogBooking, LogCloseShard, LogCommand, LogCorrect, LogEntry,
    LogIssueShard, LogReport, LogReportTraffic, LogReserve, LogResolveUnknown, LogReverse, LogSetAmount,
    LogSetKey, LogSetTenant, LogSetTenantLabels, LogSettle, Membership, PlanStatusResponse, Receipt,
    ReceiptExtras, RecordStatus, ReportRequest, ReportTrafficRequest, Request, ReserveRequest,
    ResolveUnknownRequest, ReversalNote, ReverseRequest, ReverseResponse, RollbackStatus, RouteRollout,
    SearchBalancesRequest, SearchBalancesResponse, SearchFreezesResponse, SearchTenantsRequest,
    SearchTenantsResponse, SetAmountRequest, SetKeyRequest, SetTenantLabelsRequest, SetTenantRequest,
    SettleRequest, ShardAsk, ShardCertificate, ShardEntry, SnapshotHead, SnapshotRecord, StatusResponse,
    StoredDispute, StoredEnd, StoredEvent, StoredLineage, StoredReservation, StoredReversal,
    StoredReversedBooking, StoredShadow, StoredShard, StoredShardCorrection, StoredShardEnd, StoredTenant,
    StoredTenantLabels, TenantEntry, TenantLabelsEntry, TenantRecord, TopLine, TrafficHour, UnknownUsage,
    UpgradeStatusResponse, UsageCheck, UsageDetails, UsageLeg, UsageReportRequest, UsageRun, UsageSelection,
    UserOverrides, VoteRequest, WatchEventsResponse, WatchUsageRequest,
}

each! { is_copy:
    AcceptClocksRequest, AcceptClocksResponse, Acknowledged, AddRunsResponse, AmountOverride, Appended,
    AuditRequest, BackupProgress, BallotVote, Blank, Boost, Conflicting, DiskCopy, Fence,
    FinishUpgradeResponse, FreezeResponse, GetPlanRequest, LastAudit, LastAuditRequest, LastAuditResponse,
    LimitAmount, ListMembersRequest, ListPlansRequest, LogId, LogTick, MemberClock, PartlyAppended,
    PlanStatusRequest, PromoteMemberRequest, PublishResponse, ReadPointResponse, RecordStatusRequest,
    RemoveMemberRequest, RemoveShardKeyResponse, ReportTrafficResponse, ResolveDisputeResponse, RowRange,
    RowsDigest, SaveBackupRequest, SetCredentialResponse, SetWebhookResponse, SignedWide, Standing,
    StatusRequest, StoredAccount, StoredBucket, StoredClosedAccount, StoredColumns, StoredConcurrency,
    StoredDisputedLeg, StoredLadder, StoredLeg, TransferLeaderRequest, UnfreezeResponse, UnitAmount,
    Unlimited, UpgradeStatusRequest, UsageCursor, VerifyUsageRequest, Wide, append_entries_response::Outcome,
    limit_amount::Rule, limit_override::Rule,
}

// Since 0.5.0.
each! { is_hashable:
    EntryKey, EntryValue, FindPersonRequest, GetEntryRequest, GetEntryResponse, GetPersonRequest, LatePeriod,
    ListEntriesRequest, ListPeopleRequest, LogWriteEntry, PersonClaim, PersonSession, PersonStop,
    RegistryEntry, SignInRequest, SignInResponse, SignOutRequest, SignOutResponse, StopPersonRequest,
    UsageCoverage, WriteEntryRequest, WriteEntryResponse, WriteId,
}

// Since 0.5.0.
each! { is_copy:
    SignOutResponse,
}

// Since 0.6.0.
each! { is_hashable:
    TestWebhookRequest, TestWebhookResponse,
}

// Since 0.6.0.
each! { is_copy:
    TestWebhookRequest, TestWebhookResponse,
}

// Since 0.7.0.
each! { is_hashable:
    ReserveOptions, TunnelRequest, TunnelResponse, UpstreamOutage, UsageAttempt,
}

// Since 0.8.0.
each! { is_hashable:
    ActivityInterval, Durations, Election, ExplainedStop, MemberLink, RateUse, SearchRatesRequest, Twin, UnitNameRequest,
    UnitNameResponse, UpstreamAttempt,
}

// Since 0.8.0.
each! { is_copy:
    Durations, MemberLink, UnitNameRequest,
}

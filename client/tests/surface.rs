//! The names that programs use and match on. This file has to compile: no name may go, and no enum that programs match on
//! without a catch-all arm may get another variant.

use std::time::Duration;

use holdfast_client::core::{CommandCall, Next, Reply};
use holdfast_client::{
    Amounts, Backup, Brief, CallError, Client, ClientBuilder, Command, Decided, DigestAt, Done, ErrorReason,
    Events, Failure, FieldError, LeaderHint, QueueFull, Receipt, Rejection, Request, Reservation,
    ReservationId, ReserveLayer, Reserving, Scheduler, Slot, State, TenantId, Tier, Turn, Unit, Unknown,
    Used, Waited, Waiting, operation_of, v1,
};
use holdfast_proto::ledger::command::SetKey;
use holdfast_proto::ledger::command::{Report, Reserve};
use holdfast_proto::ledger::dispute::ResolveDispute;
use holdfast_proto::ledger::ids::OperationId;
use tower::Layer;

fn command(command: &Command) -> Option<ReservationId> {
    match command {
        Command::Reserve(_)
        | Command::Start(_)
        | Command::Settle(_)
        | Command::Release(_)
        | Command::Correct(_)
        | Command::Renew(_)
        | Command::ReportUnknown(_)
        | Command::ResolveUnknown(_)
        | Command::PublishPlan(_)
        | Command::UnreadablePlan(_)
        | Command::RollBack(_)
        | Command::SetTenant(_)
        | Command::Freeze(_)
        | Command::Unfreeze(_)
        | Command::Adjust(_)
        | Command::SetWebhook(_)
        | Command::AdvanceWebhook(_)
        | Command::SetCredential(_)
        | Command::RemoveCredential(_)
        | Command::Tick
        | Command::RaiseRules { rules_version: _ } => command.reservation(),
    }
}

fn error(error: CallError) -> Option<ErrorReason> {
    match error {
        CallError::Rejected(Failure { reason, .. })
        | CallError::Invalid(Failure { reason, .. })
        | CallError::Unavailable(Failure { reason, .. }) => Some(reason),
        CallError::Unknown(unknown) => {
            let Unknown { command: sent, attempts: _, why: _ } = *unknown;
            sent.as_ref().and_then(command).map(|_| ErrorReason::OutcomeUnknown)
        }
    }
}

fn reason(reason: ErrorReason) -> bool {
    use ErrorReason::*;
    match reason {
        Invalid | Unauthenticated | Denied | RejectedFrozen | RejectedNeverFits | RejectedDebt
        | RejectedHeld | RejectedSpent | Conflict | WrongState | NotFound | IdTooOld | IdInFuture
        | GenerationMismatch | Destructive | EpochClosed | EventsGone | WrongIdentity | Unsupported => false,
        Overloaded | NotLeader | NoLeader | NoQuorum | Unreachable | ClockOutOfBounds | ShuttingDown
        | DroppedLate | TimedOut | OutcomeUnknown | NodeFailed => true,
    }
}

fn done(decided: Decided) -> ReservationId {
    let Decided { revision: _, digest: _, done, quota: _ } = decided;
    match done {
        Done::Receipt(receipt) => receipt.id,
        Done::Tombstone(id) => id,
    }
}

/// What a program with its own connections does next.
fn pause_or_revision(next: Next) -> Option<u64> {
    match next {
        Next::Send => None,
        Next::Pause { ms } => Some(ms),
        Next::End(ended) => {
            let ended: Box<Result<Decided, CallError>> = ended;
            ended.ok().map(|decided| decided.revision)
        }
    }
}

fn words(state: State, tier: Tier, unit: Unit) -> [u8; 3] {
    let state = match state {
        State::Reserved | State::Started | State::Settled | State::SettledWithDebt => 0,
        State::Released | State::Expiring | State::Expired | State::UsageUnknown => 1,
    };
    let tier = match tier {
        Tier::Normal | Tier::DegradedLight | Tier::DegradedHeavy => 0,
    };
    let unit = match unit {
        Unit::Requests | Unit::Tokens | Unit::Slots | Unit::Micros => 0,
    };
    [state, tier, unit]
}

/// Calls for programs that keep only ids. Compiled, never run.
#[expect(dead_code, reason = "that it compiles is the test")]
async fn calls_by_id(client: Client, reserve: Reserve) -> Result<(), CallError> {
    let id = reserve.id;
    let operation: OperationId = operation_of(id)?;
    let _: Decided = client.reserve_by_id(reserve, Some(&operation)).await?;
    let _: Decided = client.settle_by_id(id, Amounts::NONE, true).await?;
    let _: Decided = client.correct_by_id(id, Amounts::NONE).await?;
    Ok(())
}

/// Reports, disputed usage, and who sends a command.
#[expect(dead_code, reason = "that it compiles is the test")]
async fn neighbours(
    client: Client,
    tenant: &TenantId,
    commands: (&Report, &ResolveDispute, &SetKey),
) -> Result<(), CallError> {
    let _: Decided = client.as_gateway().for_caller(tenant).report(commands.0).await?;
    let _: v1::ResolveDisputeResponse = client.resolve_dispute(commands.1).await?;
    let _: v1::SetCredentialResponse = client.set_key(commands.2).await?;
    let _: v1::ListDisputesResponse = client.disputes_page("").await?;
    let _: v1::ListOpenResponse = client.open_reservations_page(None, "").await?;
    Ok(())
}

/// The layer for services.
#[expect(dead_code, reason = "that it compiles is the test")]
fn layered<S>(client: &Client, inner: S) -> Reserving<S> {
    let layer = ReserveLayer::new(client, |_| Some(Request::new("t", "r")));
    layer.settle_with(|response| response.extensions.get::<Used>().map(|used| used.0)).layer(inner)
}

/// Everything else that a program can call. Compiled, never run.
#[expect(dead_code, reason = "that it compiles is the test")]
async fn calls(client: Client) -> Result<(), CallError> {
    let builder: ClientBuilder = Client::builder(["127.0.0.1:1"]).batch_max(1).deadline(Duration::ZERO);
    let builder = builder.attempt_timeout(Duration::ZERO).connect_timeout(Duration::ZERO).token("t");
    drop(builder.clone().connect_lazy()?);
    drop(builder.connect().await?);
    let client = client.with_token("t")?;
    let client =
        client.with_deadline(Duration::ZERO).with_stale_reads().with_digests().with_quotas().at("a:1");
    let _: Vec<String> = client.known_members();
    let request =
        Request::new("t", "r").user("u").model("m").region("r").amount(Unit::Slots, 1).tokens(1).micros(1);
    let request = request.at_least(Unit::Tokens, 1).idempotency_key("k").hold_ttl(Duration::ZERO);
    let mut held: Reservation = client.reserve(request).await?;
    let _: (ReservationId, u64, State, Tier, Duration) =
        (held.id(), held.revision(), held.state(), held.tier(), held.hold_left());
    let _: (&[v1::QuotaLine], bool) = (held.quota(), held.shadow().is_some());
    held.start("op").await?;
    held.renew(Duration::ZERO).await?;
    held.settle(Amounts::NONE).await?;
    held.settle_estimated(Amounts::NONE).await?;
    held.correct(Amounts::NONE).await?;
    held.report_unknown().await?;
    held.release().await?;
    let Receipt { id, .. } = held.detach();
    let mut started: Reservation = client.reserve_started(Request::new("t", "r"), "op").await?;
    started.settle(Amounts::NONE).await?;
    let brief: Brief = client.submit_brief(Command::Tick).await?;
    let _: (u64, State, Tier, Amounts) = (brief.revision, brief.state, brief.tier, brief.reserved);
    let _: (ReservationId, u64, Amounts, Vec<v1::QuotaLine>) =
        (brief.id, brief.expires_at_ms, brief.debt, brief.quota);
    let _: Option<DigestAt> = client.release(id).await?.digest;
    client.release_later(id);
    let scheduler = Scheduler::new(1, 1);
    let turn = || Turn { tenant: "t".parse::<TenantId>().expect("a name"), weight: 1, priority: 0, cost: 1 };
    let waiting: Result<Waiting, QueueFull> = scheduler.queue(turn());
    let slot: Slot = waiting.expect("room").slot().await;
    slot.finish(1);
    let _: (fn(Waited), usize, usize) = (|_| {}, scheduler.running(), scheduler.waiting());
    let mut events: Events = client.events(0, true, None);
    let _: (u64, Option<Vec<v1::Event>>) = (events.position(), events.next().await?);
    drop(client.new_events(None).await?);
    let mut backup: Backup = client.backup().await?;
    drop(backup.next().await?);
    let _: Backup = client.backup_with_usage().await?;
    let _: (&v1::BackupProgress, u64) = (backup.progress(), backup.received_bytes());
    let _: v1::ListTopResponse = client.top("l", Some("t"), 20).await?;
    let _: v1::GetQuotaResponse = client.quota_global().await?;
    client.report_traffic(v1::ReportTrafficRequest::default()).await?;
    let _: v1::ListTrafficResponse = client.traffic(0, Some("t")).await?;
    let _: v1::ListTenantsResponse = client.tenants_page("t").await?;
    let _: v1::ListCredentialsResponse = client.credentials_page("c").await?;
    let _: v1::ListWebhooksResponse = client.webhooks_page(None, "t").await?;
    let _: v1::ListShardKeysResponse = client.shard_keys_page("g").await?;
    // Programs name all fields of a request, so it gets no new ones.
    let tenant = "t".to_owned();
    let request =
        v1::ListStatementsRequest { tenant, user: None, limit: None, epoch_start_ms: None, stale: false };
    let _: v1::ListStatementsResponse = client.statements(request.clone()).await?;
    let _: v1::ListStatementsResponse = client.statements_page(request, "s").await?;
    let _: v1::MemberChange = client.add_member(4, "a:1", false).await?;
    let _: v1::MemberChange = client.promote_member(4).await?;
    let _: v1::MemberChange = client.remove_member(4, false).await?;
    let _: v1::MemberChange = client.replace_member(3, 4, "a:1").await?;
    client.close().await;
    Ok(())
}

#[test]
fn everything_that_was_released_can_be_named() {
    let failure = Failure::from(FieldError::new("a", "b"));
    assert!(failure.facts.leader.as_ref().is_none_or(|LeaderHint { node_id, address: _ }| *node_id > 0));
    assert!(failure.facts.rejection.as_ref().is_none_or(|rejection: &Rejection| rejection.generation > 0));
    assert_eq!(error(CallError::Invalid(failure)), Some(ErrorReason::Invalid));
    let own = CallError::Rejected(Failure::new(ErrorReason::Denied, ""));
    assert!(matches!(own.without_access(), CallError::Unavailable(_)));
    assert!(!reason(ErrorReason::Invalid) && reason(ErrorReason::TimedOut));
    let id: ReservationId = "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().expect("an id");
    assert_eq!(done(Decided { revision: 1, digest: None, done: Done::Tombstone(id), quota: Vec::new() }), id);
    assert_eq!(words(State::Reserved, Tier::Normal, Unit::Tokens), [0; 3]);
    assert_eq!(command(&Command::Tick), None);
    let mut call = CommandCall::new(Command::Tick, 9, 0);
    assert_eq!(pause_or_revision(call.resume(0)), None);
    let decided = Decided { revision: 7, digest: None, done: Done::Tombstone(id), quota: Vec::new() };
    assert_eq!(pause_or_revision(call.on_reply(1, Reply::Done, Some(decided), 0)), Some(7));
}

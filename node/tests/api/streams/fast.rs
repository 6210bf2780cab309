//! `FastLedger` tells callers the same as `Ledger.Batch`. Reservations that are started with their reserve.

use std::time::Duration;

use bytes::Bytes;
use holdfast_client::{
    Amounts, CallError, Client, Command, Decided, Done, ErrorReason, Failure, Receipt, Request, Reservation,
    ReservationId, State, Unit,
};
use holdfast_ledger::command::{self, Correct, Release, Renew, ReportUnknown, Reserve, Settle, Start};
use holdfast_proto::convert::answers::decode_batched_answer;
use holdfast_proto::v1::ledger_client::LedgerClient;
use holdfast_proto::{fast, v1};
use prost::Message;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use crate::client::{failure, publish, tokens_of};
use crate::cluster::{Cluster, eventually};

/// No limit depends on the time.
const PLAN: &str = "
schema: admissionBudget.v1
expiring_grace: 1ms
routes:
  - { name: chat.generate, hold_ttl: 1h }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: lifetime } }
";

/// Both streams of one member.
struct Both {
    fast: Client,
    batch: Channel,
}

fn new_id() -> ReservationId {
    crate::client::id().parse().unwrap()
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

fn reserve(tenant: &str, amount: u64) -> Reserve {
    let request = command::Request {
        tenant: tenant.parse().unwrap(),
        user: Some("auth0|5f7c".parse().unwrap()),
        route: "chat.generate".parse().unwrap(),
        model: Some("large".parse().unwrap()),
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: tokens(amount),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    Reserve::new(new_id(), [0; 32], request)
}

fn start(id: ReservationId, operation: &str) -> Command {
    Command::Start(Start::new(id, operation.parse().unwrap()))
}

fn settle(id: ReservationId, actual: Amounts, estimated: bool) -> Command {
    Command::Settle(Settle { estimated, ..Settle::new(id, "op".parse().unwrap(), actual) })
}

/// What does not depend on when the command was sent.
fn lasting(outcome: Result<Decided, CallError>) -> Result<Done, Failure> {
    let mut failure = match outcome {
        Ok(decided) => return Ok(decided.done),
        Err(CallError::Rejected(failure) | CallError::Invalid(failure)) => failure,
        Err(error) => panic!("{error}"),
    };
    let facts = &mut *failure.facts;
    (facts.revision, facts.unlogged_at_ms) = (None, None);
    let waits = [Some(&mut facts.retry_after_ms), facts.rejection.as_mut().map(|no| &mut no.retry_after_ms)];
    for wait in waits.into_iter().flatten() {
        *wait = wait.map(|_| 0);
    }
    Err(failure)
}

impl Both {
    async fn submit_in_batch(&self, command: &Command) -> Result<Decided, CallError> {
        use v1::batch_command::Command as Wire;
        let command = Some(match command {
            Command::Reserve(command) => Wire::Reserve(command.into()),
            Command::Start(command) => Wire::Start(command.into()),
            Command::Settle(command) => Wire::Settle(command.into()),
            Command::Release(command) => Wire::Release(command.into()),
            Command::Correct(command) => Wire::Correct(command.into()),
            Command::Renew(command) => Wire::Renew(command.into()),
            Command::ReportUnknown(command) => Wire::ReportUnknown(command.into()),
            other => panic!("{other:?}"),
        });
        let message = v1::BatchRequest { commands: vec![v1::BatchCommand { command, ..Default::default() }] };
        let messages = tokio_stream::once(message).chain(tokio_stream::pending());
        let mut answers = LedgerClient::new(self.batch.clone()).batch(messages).await.unwrap().into_inner();
        let answer = answers.message().await.unwrap().unwrap().answers.remove(0);
        decode_batched_answer(answer).unwrap().map_err(CallError::Rejected)
    }

    /// Submits a command over one stream, and repeats it over the other. The answers must be the same.
    async fn submit(&self, command: Command) -> Result<Done, Failure> {
        let first = lasting(self.fast.submit(command.clone()).await);
        let again = lasting(self.submit_in_batch(&command).await);
        assert_eq!(first, again, "{command:?}");
        assert_eq!(lasting(self.fast.submit(command.clone()).await), again, "{command:?}");
        let brief = self.fast.submit_brief(command).await;
        match &again {
            Ok(Done::Receipt(receipt)) => {
                let brief = brief.unwrap();
                let told = (brief.state, brief.tier, brief.reserved, brief.expires_at_ms, brief.debt);
                let known =
                    (receipt.state, receipt.tier, receipt.reserved, receipt.expires_at_ms, receipt.debt);
                assert_eq!(told, known);
            }
            Ok(Done::Tombstone(_)) => assert_eq!(brief.unwrap().state, State::Released),
            Err(failure) => assert_eq!(brief.unwrap_err().reason(), Some(failure.reason)),
        }
        again
    }

    async fn receipt(&self, command: Command) -> Receipt {
        match self.submit(command).await {
            Ok(Done::Receipt(receipt)) => *receipt,
            other => panic!("{other:?}"),
        }
    }

    async fn refused(&self, command: Command) -> ErrorReason {
        self.submit(command).await.unwrap_err().reason
    }

    async fn reserved(&self, tenant: &str, amount: u64) -> ReservationId {
        self.receipt(Command::Reserve(reserve(tenant, amount))).await.id
    }

    /// Whether a guard, which got brief answers, has the receipt that the ledger has.
    async fn check(&self, held: &Reservation) {
        let Done::Receipt(known) = self.fast.get(held.id()).await.unwrap().done else { panic!() };
        assert_eq!(held.receipt(), &*known);
    }
}

async fn refusals_and_admissions(both: &Both) {
    let first = reserve("a", 600);
    assert_eq!(both.receipt(Command::Reserve(first.clone())).await.state, State::Reserved);
    let mut other = first.clone();
    other.request.amounts = tokens(601);
    assert_eq!(both.refused(Command::Reserve(other)).await, ErrorReason::Conflict);
    let mut less = reserve("a", 900);
    less.request.minimum = tokens(100);
    assert_eq!(both.receipt(Command::Reserve(less)).await.reserved.get(Unit::Tokens), Some(400));
    let refused = both.submit(Command::Reserve(reserve("a", 5))).await.unwrap_err();
    assert_eq!((refused.reason, refused.facts.rejection.is_some()), (ErrorReason::RejectedHeld, true));
    let invalid = both.submit(Command::Reserve(reserve("a", 0))).await.unwrap_err();
    assert_eq!(invalid.facts.violations[0].field, "reserve.request.amounts.tokens");
    assert_eq!(both.refused(start(new_id(), "op")).await, ErrorReason::NotFound);
    let (mut keyed, mut again) = (reserve("b", 10), reserve("b", 10));
    keyed.key = Some("order-7".parse().unwrap());
    again.key.clone_from(&keyed.key);
    let keyed = both.receipt(Command::Reserve(keyed)).await;
    assert_eq!(both.receipt(Command::Reserve(again)).await, keyed, "the id of the first one");
}

async fn ends(both: &Both) {
    let id = both.reserved("c", 600).await;
    both.receipt(Command::Renew(Renew::new(id, 1))).await;
    assert_eq!(both.receipt(start(id, "op")).await.operation, Some("op".parse().unwrap()));
    assert_eq!(both.refused(start(id, "other")).await, ErrorReason::Conflict);
    assert_eq!(both.refused(Command::Release(Release::new(id))).await, ErrorReason::WrongState);
    assert_eq!(both.receipt(settle(id, tokens(1_200), false)).await.state, State::SettledWithDebt);

    let id = both.reserved("d", 600).await;
    both.receipt(start(id, "op")).await;
    both.receipt(settle(id, Amounts::NONE, true)).await;
    let correct = Correct::new(id, "op".parse().unwrap(), tokens(3));
    assert_eq!(both.receipt(Command::Correct(correct)).await.used().unwrap().get(Unit::Tokens), Some(3));

    let id = both.reserved("d", 100).await;
    both.receipt(start(id, "op")).await;
    let unknown = Command::ReportUnknown(ReportUnknown::new(id, "op".parse().unwrap()));
    assert_eq!(both.receipt(unknown).await.state, State::UsageUnknown);

    let id = both.reserved("d", 100).await;
    assert_eq!(both.receipt(Command::Release(Release::new(id))).await.state, State::Released);
    let never = reserve("d", 1);
    let closed = both.submit(Command::Release(Release::new(never.id))).await;
    assert_eq!(closed, Ok(Done::Tombstone(never.id)));
    assert_eq!(both.refused(Command::Reserve(never)).await, ErrorReason::WrongState);

    let mut short = reserve("d", 1);
    short.request.hold_ttl_ms = Some(1);
    let id = short.id;
    both.fast.submit(Command::Reserve(short.clone())).await.unwrap();
    eventually("the hold has ended", async || {
        let Done::Receipt(receipt) = both.fast.get(id).await.ok()?.done else { return None };
        receipt.ended_at_ms.map(drop)
    })
    .await;
    assert_eq!(both.receipt(Command::Reserve(short)).await.state, State::Expired);
    assert_eq!(both.refused(start(id, "op")).await, ErrorReason::WrongState);
}

async fn guards(both: &Both) {
    let request = || Request::new("e", "chat.generate").tokens(100).at_least(Unit::Tokens, 10);
    let mut held = both.fast.reserve(request().idempotency_key("order-8")).await.unwrap();
    both.check(&held).await;
    held.renew(Duration::from_hours(2)).await.unwrap();
    both.check(&held).await;
    held.start("op").await.unwrap();
    both.check(&held).await;
    held.start("other").await.unwrap_err();
    held.settle_estimated(Amounts::NONE).await.unwrap_err();
    held.start("op").await.unwrap();
    held.settle_estimated(Amounts::NONE).await.unwrap();
    both.check(&held).await;
    held.correct(tokens(7)).await.unwrap();
    both.check(&held).await;

    let mut held = both.fast.reserve(request()).await.unwrap();
    // Another program starts it.
    both.submit_in_batch(&start(held.id(), "op")).await.unwrap();
    held.renew(Duration::from_hours(2)).await.unwrap();
    both.check(&held).await;
    held.start("op").await.unwrap();
    held.report_unknown().await.unwrap();
    both.check(&held).await;
    held.settle(tokens(5_000)).await.unwrap();
    both.check(&held).await;
    assert_eq!(held.state(), State::SettledWithDebt);

    let mut held = both.fast.reserve(Request::new("f", "chat.generate").tokens(100)).await.unwrap();
    held.release().await.unwrap();
    both.check(&held).await;
}

async fn started_at_once(both: &Both) {
    let request = |tenant, amount| Request::new(tenant, "chat.generate").tokens(amount);
    let mut held = both.fast.reserve_started(request("g", 10), "op").await.unwrap();
    assert_eq!((held.state(), held.is_new()), (State::Started, true));
    both.check(&held).await;
    held.settle(tokens(1)).await.unwrap();
    both.check(&held).await;
    // The id belongs to another request, which the refused one must not start.
    let id = new_id();
    let first = both.fast.reserve(request("g", 10).id(id)).await.unwrap();
    let refused = both.fast.reserve_started(request("g", 11).id(id), "op").await.unwrap_err();
    assert_eq!(refused.reason(), Some(ErrorReason::Conflict));
    both.check(&first).await;
    assert_eq!(first.detach().state, State::Reserved);
    let mut again = both.fast.reserve_started(request("g", 10).id(id), "op").await.unwrap();
    assert_eq!(again.state(), State::Started);
    again.settle(tokens(1)).await.unwrap();
    // A refused request starts nothing, whether it is refused in the log or before it.
    for _ in 0..2 {
        let refused = both.fast.reserve_started(request("g", 999), "op").await.unwrap_err();
        assert!(refused.rejection().is_some(), "{refused}");
    }

    // More than fit into one log entry with their starts.
    let mut callers = JoinSet::new();
    for _ in 0..800 {
        let (client, request) = (both.fast.clone(), request("h", 1));
        callers.spawn(async move { client.reserve_started(request, "op").await.unwrap().detach().state });
    }
    assert!(callers.join_all().await.into_iter().all(|state| state == State::Started));
}

/// A stream as another program opens it.
async fn open(channel: Channel) -> (mpsc::Sender<Bytes>, Streaming<Bytes>) {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let (send, receive) = mpsc::channel::<Bytes>(4);
    let path = PathAndQuery::from_static(fast::COMMANDS_PATH);
    let request = tonic::Request::new(ReceiverStream::new(receive));
    (send, grpc.streaming(request, path, fast::BytesCodec).await.unwrap().into_inner())
}

/// The next two answers, by correlation.
async fn two_answers(answers: &mut Streaming<Bytes>) -> Vec<v1::FastAnswer> {
    let mut heard = Vec::new();
    while heard.len() < 2 {
        let message = answers.message().await.unwrap().unwrap();
        heard.extend(v1::FastResponse::decode(message).unwrap().answers);
    }
    heard.sort_by_key(|answer| answer.correlation);
    heard
}

fn message(commands: Vec<v1::FastCommand>) -> Bytes {
    v1::FastRequest { commands }.encode_to_vec().into()
}

/// Two requests with the same id in one message. The second one is refused and must not start the reservation of the first one.
async fn one_id_for_two_requests(channel: Channel, client: &Client) {
    let (send, mut answers) = open(channel).await;
    for (tenant, starts) in [("i", ["", "op"]), ("j", ["op", ""]), ("k", ["op", "op"])] {
        let id = new_id();
        let reserve = |amount: u64, operation: &str| v1::FastCommand {
            correlation: amount,
            kind: v1::FastKind::Reserve.into(),
            id: Bytes::copy_from_slice(&id.0.to_be_bytes()),
            operation: operation.into(),
            attempt: 1,
            request: Some(v1::Request {
                tenant: tenant.into(),
                route: "chat.generate".into(),
                amounts: Some(tokens_of(amount)),
                ..Default::default()
            }),
            ..Default::default()
        };
        send.send(message(vec![reserve(1, starts[0]), reserve(2, starts[1])])).await.unwrap();
        let heard = two_answers(&mut answers).await;
        assert!(heard[0].failure.is_none(), "{heard:?}");
        assert_eq!(heard[1].failure.as_ref().unwrap().reason, "CONFLICT");
        let Done::Receipt(held) = client.get(id).await.unwrap().done else { panic!("{id} is not held") };
        assert_eq!((held.state, held.reserved.get(Unit::Tokens)), (State::Reserved, Some(1)), "{starts:?}");
    }
}

/// Messages as another program writes them.
async fn unreadable_messages(channel: Channel) {
    let (send, mut answers) = open(channel).await;
    let release = |correlation| v1::FastCommand {
        correlation,
        kind: v1::FastKind::Release.into(),
        id: Bytes::copy_from_slice(&new_id().0.to_be_bytes()),
        ..Default::default()
    };
    let unknown = v1::FastCommand { kind: 99, ..release(1) };
    send.send(message(vec![unknown, release(2)])).await.unwrap();
    let heard = two_answers(&mut answers).await;
    assert!(heard[0].failure.as_ref().unwrap().message.starts_with("kind: "), "{heard:?}");
    assert!(heard[1].failure.is_none() && heard[1].revision > 0, "{heard:?}");
    send.send(message((0..1_025).map(release).collect())).await.unwrap();
    let refused = v1::FastResponse::decode(answers.message().await.unwrap().unwrap()).unwrap();
    assert_eq!(refused.answers.len(), 1_025);
    assert!(refused.answers.iter().all(|answer| answer.failure.is_some()));

    // The second part is cut off.
    let mut cut = message(vec![release(3)]).to_vec();
    cut.extend_from_slice(&[0x0a, 9]);
    send.send(cut.into()).await.unwrap();
    let ended = failure(&answers.message().await.unwrap_err());
    assert_eq!((ended.reason, ended.facts.violations[0].field.as_str()), (ErrorReason::Invalid, "message"));
}

#[tokio::test(flavor = "multi_thread")]
async fn both_streams_tell_the_same() {
    let cluster = Cluster::found(1, |_| {});
    let leader = cluster.leader().await;
    publish(cluster.channel(leader), PLAN).await;
    let address = &cluster.configs[leader].client.listen;
    let both = Both { fast: Client::connect([address]).await.unwrap(), batch: cluster.channel(leader) };
    refusals_and_admissions(&both).await;
    ends(&both).await;
    guards(&both).await;
    started_at_once(&both).await;
    one_id_for_two_requests(cluster.channel(leader), &both.fast).await;
    unreadable_messages(cluster.channel(leader)).await;
    both.fast.close().await;
}

//! Refusals from the applied book, without a log entry. Admissible requests are never refused.

use holdfast_ledger::ReservationId;
use holdfast_proto::v1::batch_command::Command;
use holdfast_proto::{ErrorReason, Failure, v1};
use tonic::transport::Channel;

use crate::client::*;
use crate::cluster::Cluster;
use crate::streams::batch::{Stream, command, failed};

/// A plan without time-dependent limits, so that only commands make log entries.
const HUNDRED: &str = "
schema: admissionBudget.v1
routes:
  - { name: chat.generate, hold_ttl: 1h, reservation_max: { tokens: 1000 } }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }
";

async fn full(nodes: u64) -> (Cluster, Channel, String) {
    let cluster = Cluster::found(nodes, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    publish(channel.clone(), HUNDRED).await;
    let held = id();
    Ledger::new(channel.clone()).reserve(reserve(&held, "acme", 100)).await.unwrap();
    (cluster, channel, held)
}

async fn last_index(channel: &Channel) -> u64 {
    let ask = v1::StatusRequest { only_this: true };
    let mut members = v1::members_client::MembersClient::new(channel.clone());
    let status = members.status(ask).await.unwrap().into_inner();
    status.members[0].last_index
}

async fn refused(channel: &Channel, wire: v1::ReserveRequest) -> Failure {
    let refused = failure(&Ledger::new(channel.clone()).reserve(wire).await.unwrap_err());
    assert_eq!(refused.reason, ErrorReason::RejectedHeld);
    refused
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storm_of_refusals_does_not_move_the_logs_end() {
    let (_cluster, channel, _) = full(3).await;
    let first = refused(&channel, reserve(&id(), "acme", 1)).await;
    assert_eq!(first.facts.unlogged_at_ms, None, "the first one of a scope goes through the log");
    let (end, revision) = (last_index(&channel).await, first.facts.revision);
    for _ in 0..50 {
        let refused = refused(&channel, reserve(&id(), "acme", 1)).await;
        assert!(refused.facts.unlogged_at_ms.is_some(), "{refused:?}");
        assert_eq!(refused.facts.revision, revision, "the last one applied");
        assert!(refused.facts.retry_after_ms.is_none() && refused.facts.rejection.is_some());
    }
    let mut stream = Stream::open(channel.clone()).await;
    for message in 0..10 {
        let reserves =
            (0..100).map(|n| command(message * 100 + n, Command::Reserve(reserve(&id(), "acme", 1))));
        stream.say(reserves.collect()).await;
    }
    let (heard, _) = stream.hear(1_000).await;
    assert!(heard.values().all(|outcome| failed(outcome).facts.unlogged_at_ms.is_some()));
    assert_eq!(last_index(&channel).await, end, "1050 refusals made log entries");
}

/// Requests that are refused independently of limits: from clients with a wrong clock, with reused ids, with a route that
/// is not in the plan, and with more tokens than a single reservation may have.
#[tokio::test(flavor = "multi_thread")]
async fn a_storm_of_requests_that_are_wrong_does_not_move_the_logs_end() {
    let (_cluster, channel, held) = full(3).await;
    let now_ms = held.parse::<ReservationId>().unwrap().time_ms();
    let at = |ms: u64, number: u128| ReservationId::from_parts(ms, number).to_string();
    let elsewhere = |mut wire: v1::ReserveRequest| {
        wire.request.as_mut().unwrap().route = "nowhere".to_owned();
        wire
    };
    type Wrong<'a> = Box<dyn Fn(u128) -> v1::ReserveRequest + 'a>;
    let kinds: [(ErrorReason, &str, Wrong); 5] = [
        (ErrorReason::IdTooOld, "late", Box::new(|n| reserve(&at(now_ms - 3_600_000, n), "late", 1))),
        (ErrorReason::IdInFuture, "early", Box::new(|n| reserve(&at(now_ms + 3_600_000, n), "early", 1))),
        (ErrorReason::Conflict, "again", Box::new(|_| reserve(&held, "again", 1))),
        (ErrorReason::Invalid, "lost", Box::new(|_| elsewhere(reserve(&id(), "lost", 1)))),
        (ErrorReason::Invalid, "greedy", Box::new(|_| reserve(&id(), "greedy", 1_001))),
    ];
    for (reason, tenant, wrong) in kinds {
        let ask = async |number| {
            let refused = Ledger::new(channel.clone()).reserve(wrong(number)).await.unwrap_err();
            let refused = failure(&refused);
            assert_eq!(refused.reason, reason, "{tenant}");
            refused.facts.unlogged_at_ms
        };
        assert_eq!(ask(0).await, None, "{tenant}: the first one goes through the log");
        let end = last_index(&channel).await;
        for number in 1..=50 {
            assert!(ask(number).await.is_some(), "{tenant}: the one after {number}");
        }
        assert_eq!(last_index(&channel).await, end, "{tenant} made log entries");
        // A correct request is still admitted.
        Ledger::new(channel.clone()).reserve(reserve(&id(), tenant, 1)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_of_both_kinds_has_all_its_answers() {
    let (_cluster, channel, _) = full(1).await;
    refused(&channel, reserve(&id(), "acme", 1)).await;
    let mut stream = Stream::open(channel).await;
    let of = |n: u64| if n.is_multiple_of(3) { ("acme".to_owned(), 1) } else { (format!("other-{n}"), 1) };
    let commands = (0..90).map(|n| {
        let (tenant, tokens) = of(n);
        command(n, Command::Reserve(reserve(&id(), &tenant, tokens)))
    });
    stream.say(commands.collect()).await;
    let (heard, _) = stream.hear(90).await;
    for (n, outcome) in heard {
        let is_refused = matches!(outcome, v1::batch_answer::Outcome::Failure(_));
        assert_eq!(is_refused, n.is_multiple_of(3), "{n}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_fits_again_is_admitted_at_once() {
    let (_cluster, channel, held) = full(1).await;
    let mut ledger = Ledger::new(channel.clone());
    for _ in 0..3 {
        refused(&channel, reserve(&id(), "acme", 1)).await;
    }
    ledger.release(v1::ReleaseRequest { id: held }).await.unwrap();
    // A first attempt in a scope that refused requests just before.
    ledger.reserve(reserve(&id(), "acme", 100)).await.unwrap();
    assert!(refused(&channel, reserve(&id(), "acme", 1)).await.facts.revision.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_attempt_is_refused_by_the_log_only() {
    let (_cluster, channel, _) = full(1).await;
    refused(&channel, reserve(&id(), "acme", 1)).await;
    let end = last_index(&channel).await;
    let again = v1::ReserveRequest { attempt: 2, ..reserve(&id(), "acme", 1) };
    assert_eq!(refused(&channel, again).await.facts.unlogged_at_ms, None);
    assert_eq!(last_index(&channel).await, end + 1);
}

//! The stream of events.

use holdfast_ledger::limits::{EVENTS_KEPT_MAX, LEGS_MAX};
use holdfast_proto::v1::adjustment_kind::Kind;
use holdfast_proto::{ErrorReason, v1};
use tonic::Streaming;
use tonic::transport::Channel;

use crate::calls::adjusting::adjust;
use crate::client::*;
use crate::cluster::{Cluster, TIMEOUT};

/// A plan with one limit and no rate, and the shortest retention of events.
const SMALL: &str = "
schema: admissionBudget.v1
events_kept: 1m
routes: [{ name: chat.generate }]
limits:
  tenant-tokens-month: { scope: tenant, unit: tokens, period: { limit: 1000, every: month } }
";

async fn watch(
    channel: &Channel,
    from: u64,
    follow: bool,
    tenant: Option<&str>,
) -> Streaming<v1::WatchEventsResponse> {
    let request = v1::WatchEventsRequest { from, follow, tenant: tenant.map(Into::into), new_only: false };
    Quotas::new(channel.clone()).watch_events(request).await.unwrap().into_inner()
}

async fn next(stream: &mut Streaming<v1::WatchEventsResponse>) -> Option<v1::WatchEventsResponse> {
    tokio::time::timeout(TIMEOUT, stream.message()).await.expect("an event should have come").unwrap()
}

/// The next answer with events. A follower that has not applied anything first sends an empty answer.
async fn told(stream: &mut Streaming<v1::WatchEventsResponse>) -> v1::WatchEventsResponse {
    loop {
        let answer = next(stream).await.expect("a stream that follows does not end");
        if !answer.events.is_empty() {
            return answer;
        }
    }
}

/// All events of a stream that ends at the last existing event.
async fn all(channel: &Channel, from: u64, tenant: Option<&str>) -> Vec<v1::Event> {
    let mut stream = watch(channel, from, false, tenant).await;
    let mut events = Vec::new();
    while let Some(answer) = next(&mut stream).await {
        events.extend(answer.events);
    }
    events
}

fn kinds(events: &[v1::Event]) -> Vec<&str> {
    events.iter().map(|event| event.kind.as_str()).collect()
}

async fn use_up(channel: &Channel, tokens: u64) {
    let mut ledger = Ledger::new(channel.clone());
    let id = id();
    ledger.reserve(reserve(&id, "acme", tokens)).await.unwrap();
    ledger.start(start(&id, "op")).await.unwrap();
    ledger.settle(settle(&id, "op", tokens)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_told_in_order_from_any_number_and_as_they_happen() {
    let cluster = Cluster::found(3, |_| {});
    let leader = cluster.leader().await;
    let channel = cluster.channel(leader);
    publish(channel.clone(), SMALL).await;
    // A follower also sends events, from its own book.
    let mut following = watch(&cluster.channel((leader + 1) % 3), 0, true, None).await;
    let first = told(&mut following).await;
    assert_eq!((kinds(&first.events), first.next), (vec!["PLAN_PUBLISHED"], 2));

    // There is one alert for each threshold, even if usage crosses it several times.
    use_up(&channel, 800).await;
    let mut operations = Operations::new(channel.clone());
    operations.adjust(adjust(&id(), Kind::Correct(100))).await.unwrap();
    use_up(&channel, 250).await;
    let mut later = Vec::new();
    while later.len() < 3 {
        later.extend(told(&mut following).await.events);
    }
    assert_eq!(kinds(&later), ["CROSSED", "ADJUSTED", "CROSSED"]);
    assert_eq!((later[0].percent, later[2].percent), (Some(80), Some(95)));
    assert_eq!(later[1].reason.as_deref(), Some("ticket 7"));
    let numbers: Vec<u64> = later.iter().map(|event| event.sequence).collect();
    assert_eq!(numbers, [2, 3, 4]);

    assert_eq!(all(&channel, 0, None).await.len(), 4);
    assert_eq!(all(&channel, 3, None).await, later[1..]);
    assert_eq!(all(&channel, 5, None).await, [], "nothing has happened from there on");
    assert_eq!(all(&channel, 0, Some("acme")).await, later);
    assert_eq!(all(&channel, 0, Some("other")).await, []);
}

/// Events have fields for the shadow lane, forced plans and roll-backs, not only words in their text.
#[tokio::test(flavor = "multi_thread")]
async fn events_of_a_roll_out_and_its_roll_back() {
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    // With a monthly limit, the text of an alert would have a forecast on some days.
    let plan = SMALL.replace("every: month", "every: lifetime");
    publish(
        channel.clone(),
        &plan.replace("{ name: chat.generate }", "{ name: chat.generate, rollout: shadow }"),
    )
    .await;
    use_up(&channel, 850).await;
    publish(channel.clone(), &plan).await;
    use_up(&channel, 850).await;
    Ledger::new(channel.clone()).reserve(reserve(&id(), "acme", 10)).await.unwrap();
    let request = v1::PublishRequest {
        document: plan.replace("scope: tenant,", "scope: tenant+user,"),
        expected_generation: None,
        actor: "test".into(),
        force: true,
    };
    Plans::new(channel.clone()).publish(request).await.unwrap();
    let request = v1::RollbackRequest { generation: 1, expected_generation: None, actor: "test".into() };
    Plans::new(channel.clone()).rollback(request).await.unwrap();

    let events = all(&channel, 0, None).await;
    let wanted = [
        "PLAN_PUBLISHED",
        "CROSSED",
        "PLAN_PUBLISHED",
        "CROSSED",
        "PLAN_PUBLISHED",
        "PLAN_PUBLISHED",
        "ROLLED_BACK",
    ];
    assert_eq!(kinds(&events), wanted, "{events:#?}");
    let marks: Vec<_> = events.iter().map(|event| (event.shadow, event.forced)).collect();
    assert_eq!(marks[..5], [(false, false), (true, false), (false, false), (false, false), (false, true)]);
    assert_eq!(events[1].text, "80 % used, in the shadow lane");
    let back = &events[6];
    assert_eq!((back.generation, back.first_rolled_back, back.restored), (Some(4), Some(2), Some(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_member_ends_its_streams_by_name() {
    let mut cluster = Cluster::found(1, |_| {});
    let leader = cluster.leader().await;
    let channel = cluster.channel(leader);
    publish(channel.clone(), SMALL).await;
    let mut following = watch(&channel, 0, true, None).await;
    next(&mut following).await.unwrap();
    let ending = tokio::spawn(async move { following.message().await });
    cluster.stop(0);
    let status = tokio::time::timeout(TIMEOUT, ending).await.unwrap().unwrap().unwrap_err();
    assert_eq!(failure(&status).reason, ErrorReason::ShuttingDown);
}

/// A caller that wants only new events first gets their first number, and then the next event.
#[tokio::test(flavor = "multi_thread")]
async fn new_events_begin_behind_the_last_one() {
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    publish(channel.clone(), SMALL).await;
    let last = all(&channel, 0, None).await.last().unwrap().sequence;
    let request = v1::WatchEventsRequest { new_only: true, follow: true, ..Default::default() };
    let mut following =
        Quotas::new(channel.clone()).watch_events(request.clone()).await.unwrap().into_inner();
    assert_eq!(
        next(&mut following).await.unwrap(),
        v1::WatchEventsResponse { events: vec![], next: last + 1 }
    );
    use_up(&channel, 900).await;
    assert_eq!(told(&mut following).await.events[0].sequence, last + 1);

    let both = v1::WatchEventsRequest { from: 1, ..request };
    assert_invalid(Quotas::new(channel).watch_events(both).await, "from");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_is_no_name_is_refused() {
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    let request = v1::WatchEventsRequest { tenant: Some(String::new()), ..Default::default() };
    assert_invalid(Quotas::new(channel).watch_events(request).await, "tenant");
}

/// A request for removed events fails with the number of the first event that is kept. The caller can continue there.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn below_the_first_event_kept_its_number_is_told() {
    let cluster = Cluster::found(1, |_| {});
    let channel = cluster.channel(cluster.leader().await);
    // As many limits as a request may have legs. Each request crosses two thresholds of each limit.
    let limit = |at: usize| {
        format!("  total-{at}: {{ scope: user, unit: tokens, period: {{ limit: 100, every: lifetime }} }}\n")
    };
    let limits: String = (0..LEGS_MAX).map(limit).collect();
    let plan = format!("schema: admissionBudget.v1\nroutes: [{{ name: chat.generate }}]\nlimits:\n{limits}");
    publish(channel.clone(), &plan).await;
    let per_request = 2 * LEGS_MAX;
    let mut ledger = Ledger::new(channel.clone());
    for at in 0..EVENTS_KEPT_MAX / per_request + 1 {
        let id = id();
        let mut request = reserve(&id, "acme", 100);
        request.request.as_mut().unwrap().user = Some(format!("u{at}"));
        ledger.reserve(request).await.unwrap();
        ledger.start(start(&id, "op")).await.unwrap();
        ledger.settle(settle(&id, "op", 100)).await.unwrap();
    }
    let request = v1::WatchEventsRequest { from: 1, ..Default::default() };
    let status = Quotas::new(channel.clone()).watch_events(request).await.unwrap_err();
    let gone = failure(&status);
    assert_eq!((gone.reason, status.code()), (ErrorReason::EventsGone, tonic::Code::OutOfRange));
    let first: u64 = gone.facts.metadata["first_kept"].parse().unwrap();
    // The removed events are the published plan and those of one request.
    assert_eq!(first, 2 + per_request as u64);
    let kept = all(&channel, first, None).await;
    assert_eq!((kept.len(), kept[0].sequence), (EVENTS_KEPT_MAX, first));
    let below = v1::WatchEventsRequest { from: first - 1, ..Default::default() };
    let status = Quotas::new(channel.clone()).watch_events(below).await.unwrap_err();
    assert_eq!(failure(&status).reason, ErrorReason::EventsGone);
    assert_eq!(all(&channel, 0, None).await, kept, "0 is the first one kept");
}

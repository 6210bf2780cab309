//! Reservations that are started at once, and brief answers.

use std::assert_matches;

use holdfast_client::v1::batch_command::Command as Wire;
use holdfast_client::{
    Amounts, CallError, Client, Command, ErrorReason, Failure, Request, Reservation, ReservationId, State, v1,
};
use holdfast_proto::ledger::command::{Release, Start};
use tokio::task::JoinHandle;

use crate::support::{Fake, ReceivedCommand, client};

fn request() -> Request {
    Request::new("acme", "chat").tokens(600)
}

fn starting(client: &Client) -> JoinHandle<Result<Reservation, CallError>> {
    let client = client.clone();
    tokio::spawn(async move { client.reserve_started(request(), "op-1").await })
}

fn started() -> Failure {
    let mut failure = Failure::new(ErrorReason::WrongState, "the reservation is STARTED");
    failure.facts.state = Some(State::Started);
    failure
}

fn is_start(received: &ReceivedCommand) -> bool {
    matches!(received.command.command, Some(Wire::Start(_)))
}

#[tokio::test]
async fn a_reservation_is_started_in_one_step_or_in_two_if_the_member_only_reserves() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let held = starting(&client);
    let received = member.next().await;
    assert_eq!(received.start, "op-1");
    received.answer().await;
    let mut reservation = held.await.unwrap().unwrap();
    assert_eq!((reservation.state(), reservation.is_new()), (State::Started, true));
    let settling = tokio::spawn(async move { reservation.settle(Amounts::NONE).await.map(drop) });
    let received = member.next().await;
    assert_matches!(&received.command.command, Some(Wire::Settle(settle)) if settle.operation == "op-1");
    received.answer().await;
    settling.await.unwrap().unwrap();

    let in_two_steps = starting(&client);
    member.next().await.answer_without_start().await;
    let start = member.next().await;
    assert!(is_start(&start));
    start.answer().await;
    assert_eq!(in_two_steps.await.unwrap().unwrap().detach().state, State::Started);

    // If it certainly cannot be started, nothing stays held.
    let refused = starting(&client);
    let received = member.next().await;
    received.answer_without_start().await;
    member.next().await.refuse(Failure::new(ErrorReason::WrongState, "the reservation is EXPIRED")).await;
    assert_matches!(refused.await.unwrap(), Err(CallError::Rejected(_)));
    let release = member.next().await;
    assert!(release.is_release() && release.id() == received.id());
    release.answer().await;
    client.close().await;
}

#[tokio::test]
async fn what_was_started_for_a_caller_that_has_gone_is_settled_as_unused() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let gone = starting(&client);
    let received = member.next().await;
    gone.abort();
    let release = member.next().await;
    assert!(release.is_release() && release.id() == received.id());
    release.refuse(started()).await;
    let settle = member.next().await;
    let Some(Wire::Settle(settlement)) = &settle.command.command else { panic!("{:?}", settle.command) };
    assert_eq!((&settlement.id, settlement.operation.as_str()), (&received.id(), "op-1"));
    assert!(settlement.actual.as_ref().unwrap().amounts.iter().all(|used| used.amount == 0));
    settle.answer().await;
    client.close().await;
}

/// A newer member may answer in a way that this program cannot read. The operation must not run then.
#[tokio::test]
async fn an_answer_without_content_does_not_mean_that_an_operation_is_started() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let id: ReservationId = "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().unwrap();
    let starting = tokio::spawn(async move {
        let operation = "op-1".parse().unwrap();
        client.submit_brief(Command::Start(Start::new(id, operation))).await
    });
    let nothing = v1::CommandAnswer { revision: 1, digest: None, outcome: None };
    member.next().await.answer_with(nothing).await;
    let again = member.next().await;
    assert!(is_start(&again));
    again.answer().await;
    assert_eq!(starting.await.unwrap().map(|brief| (brief.id, brief.state)), Ok((id, State::Started)));
}

#[tokio::test]
async fn a_brief_answer_says_what_was_done() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let id = "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().unwrap();
    let releasing = tokio::spawn(async move {
        let release = || Command::Release(Release::new(id));
        (client.submit_brief(release()).await, client.submit_brief(release()).await)
    });
    member.next().await.tombstone().await;
    member.next().await.refuse(started()).await;
    let (done, refused) = releasing.await.unwrap();
    assert_eq!(done.map(|brief| (brief.state, brief.revision)), Ok((State::Released, 1)));
    assert_eq!(refused, Err(CallError::Rejected(started())));
}

//! Reservations of callers that keep their ids themselves.

use std::assert_matches;
use std::time::Duration;

use holdfast_client::v1::batch_command::Command as Wire;
use holdfast_client::{
    Amounts, CallError, Done, ErrorReason, Failure, ReservationId, State, Unit, operation_of,
};
use holdfast_proto::ledger::command::{Request, Reserve};

use crate::support::{Fake, ReceivedCommand, client};

fn reserve(id: ReservationId) -> Reserve {
    let request = Request {
        tenant: "acme".parse().unwrap(),
        user: None,
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE.with(Unit::Tokens, 600),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    Reserve { attempt: 0, ..Reserve::new(id, [0; 32], request) }
}

/// The operation that a settlement names.
fn settled(received: &ReceivedCommand) -> String {
    match &received.command.command {
        Some(Wire::Settle(settle)) => settle.operation.clone(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_reserve_by_id_is_not_released_when_its_caller_hangs_up() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let id = ReservationId::from_parts(1, 2);
    let reserving = tokio::spawn({
        let client = client.clone();
        async move { client.reserve_by_id(reserve(id), None).await }
    });
    let received = member.next().await;
    reserving.abort();
    assert!(reserving.await.unwrap_err().is_cancelled());
    received.answer().await;
    client.close().await;
    assert!(member.nothing_came(), "the caller may have repeated its request");
}

#[tokio::test]
async fn a_reserve_by_id_starts_in_one_step_or_in_two() {
    for in_one_step in [false, true] {
        let mut member = Fake::spawn().await;
        let client = client(&[&member.address]);
        let id = ReservationId::from_parts(1, 2);
        let reserving = tokio::spawn(async move {
            let operation = operation_of(id).unwrap();
            client.reserve_by_id(reserve(id), Some(&operation)).await
        });
        let received = member.next().await;
        if in_one_step {
            received.answer().await;
        } else {
            received.answer_without_start().await;
            let start = member.next().await;
            assert_matches!(&start.command.command, Some(Wire::Start(start)) if start.operation == id.to_string());
            start.answer().await;
        }
        let Done::Receipt(receipt) = reserving.await.unwrap().unwrap().done else { panic!("a tombstone") };
        assert_eq!((receipt.id, receipt.state), (id, State::Started));
    }
}

#[tokio::test]
async fn a_start_without_an_answer_is_unknown_after_its_reserve() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]).with_deadline(Duration::from_secs(1));
    let id = ReservationId::from_parts(1, 2);
    let reserving = tokio::spawn(async move {
        let operation = operation_of(id).unwrap();
        client.reserve_by_id(reserve(id), Some(&operation)).await
    });
    member.next().await.answer_without_start().await;
    let playing = tokio::spawn(async move {
        // Each of these answers says that the start had no effect. But the reservation is held.
        loop {
            member.next().await.refuse(Failure::not_leader(None)).await;
        }
    });
    let outcome = reserving.await.unwrap();
    playing.abort();
    let Err(CallError::Unknown(unknown)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(unknown.id(), Some(id));
}

/// The credential may have been removed after the reserve.
#[tokio::test]
async fn a_denied_start_is_unknown_after_its_reserve() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let id = ReservationId::from_parts(1, 2);
    let reserving = tokio::spawn(async move {
        let operation = operation_of(id).unwrap();
        client.reserve_by_id(reserve(id), Some(&operation)).await
    });
    member.next().await.answer_without_start().await;
    member.next().await.refuse(Failure::new(ErrorReason::Denied, "no")).await;
    let outcome = reserving.await.unwrap();
    assert_matches!(outcome, Err(CallError::Unknown(_)));
}

#[tokio::test]
async fn the_operation_of_an_id_is_found() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let id = ReservationId::from_parts(1, 2);
    let settle = || {
        let client = client.clone();
        let used = Amounts::NONE.with(Unit::Tokens, 212);
        tokio::spawn(async move { client.settle_by_id(id, used, false, &Default::default()).await })
    };
    let conflict = || Failure::new(ErrorReason::Conflict, "another operation, or other content");

    let settling = settle();
    let usual = member.next().await;
    assert_eq!(settled(&usual), id.to_string());
    usual.answer().await;
    settling.await.unwrap().unwrap();

    // It was started with another operation.
    let mut receipt = usual.receipt();
    receipt.operation = Some("op-7f3a".into());
    member.has_reservation(receipt.clone());
    let settling = settle();
    member.next().await.refuse(conflict()).await;
    let second = member.next().await;
    assert_eq!(settled(&second), "op-7f3a");
    second.answer().await;
    settling.await.unwrap().unwrap();

    // It was settled with other amounts.
    receipt.operation = Some(id.to_string());
    member.has_reservation(receipt);
    let settling = settle();
    member.next().await.refuse(conflict()).await;
    assert_eq!(settling.await.unwrap().unwrap_err().reason(), Some(ErrorReason::Conflict));
    assert!(member.nothing_came());
}

//! Tests the order of the calls to journal, ledger and upstream, and the result of each lost answer.
#![allow(clippy::unwrap_used)]

use std::assert_matches;

use super::*;
use crate::error::Unknown;

const ID: ReservationId = ReservationId(7);

fn unavailable(reason: ErrorReason) -> CallError {
    CallError::Unavailable(Failure::new(reason, ""))
}

fn unknown() -> CallError {
    let start = Command::Start(Start::new(ID, "op".parse().unwrap()));
    CallError::Unknown(Box::new(Unknown { command: Some(start), attempts: 1, why: "lost".into() }))
}

/// An operation whose start was submitted.
fn starting() -> Operation {
    let (mut operation, step) = Operation::begin(ID, "op".parse().unwrap());
    assert_eq!((step, operation.journal()), (OperationStep::Write(None), None));
    let submit = operation.written();
    assert_matches!(submit, OperationStep::Submit(command) if matches!(*command, Command::Start(_)));
    assert_eq!(operation.journal(), Some(None), "a gateway that is killed now has to find it");
    operation
}

#[test]
fn it_is_written_down_started_run_and_settled() {
    let mut operation = starting();
    assert_eq!(operation.on_answer(Ok(())), OperationStep::Run);
    let end = OperationEnd::used(Amounts::NONE.with(Unit::Tokens, 5).with(Unit::Slots, 1));
    assert_eq!(end.actual, Amounts::NONE.with(Unit::Tokens, 5));
    let OperationStep::WriteAndSubmit(written, command) = operation.end(end) else { panic!() };
    assert_matches!(*command, Command::Settle(settle) if settle.actual == end.actual && !settle.estimated);
    assert_eq!((written, operation.journal()), (end, Some(Some(end))));
    assert_eq!(operation.clone().on_answer(Ok(())), OperationStep::Settled);
    assert_eq!(operation.on_answer::<()>(Err(unknown())), OperationStep::NotSettled(unknown()));
}

#[test]
fn what_was_not_confirmed_does_not_run_and_used_nothing() {
    let rejected = CallError::Rejected(Failure::new(ErrorReason::WrongState, ""));
    for (error, out_of_reach) in
        [(rejected, false), (unavailable(ErrorReason::NoLeader), true), (unknown(), true)]
    {
        let mut operation = starting();
        let step = operation.on_answer::<()>(Err(error.clone()));
        assert_eq!(step, OperationStep::Write(Some(OperationEnd::unused())));
        assert_eq!(operation.journal(), Some(Some(OperationEnd::unused())));
        assert_eq!(operation.written(), OperationStep::NotStarted { error, out_of_reach });
    }
}

#[test]
fn only_a_ledger_that_does_not_answer_is_out_of_reach() {
    let of = |error| Asked::<()>::from(Err(error));
    assert_matches!(of(unavailable(ErrorReason::Overloaded)), Asked::Busy(_));
    assert_matches!(of(unavailable(ErrorReason::NoLeader)), Asked::OutOfReach { release: None, .. });
    assert_matches!(of(unknown()), Asked::OutOfReach { release: Some(ID), .. });
    let no_access = CallError::Rejected(Failure::new(ErrorReason::Unauthenticated, ""));
    assert_matches!(of(no_access), Asked::OutOfReach { release: None, .. });
    assert_eq!(Asked::from(Ok(3)), Asked::Held(3));
}

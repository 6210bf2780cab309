//! Tests each path from a journal record to an end that the ledger confirms.
#![allow(clippy::unwrap_used)]

use std::assert_matches;

use holdfast_proto::convert::answers::Done;
use holdfast_proto::ledger::{Refusal, Unit};

use super::*;

const ID: ReservationId = ReservationId(7);

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

fn of(ended: Option<OperationEnd>) -> Reconcile {
    Reconcile::new(ID, "op".parse().unwrap(), ended, true)
}

fn done() -> Result<Decided, CallError> {
    Ok(Decided { revision: 1, digest: None, done: Done::Tombstone(ID), quota: Vec::new() })
}

fn refused(state: State) -> Result<Decided, CallError> {
    let mut failure = Failure::new(ErrorReason::WrongState, "");
    failure.facts.state = Some(state);
    Err(CallError::Rejected(failure))
}

/// The name of a step.
fn word(step: &ReconcileStep) -> String {
    let command = match step {
        ReconcileStep::Submit(command) => command,
        other => return format!("{other:?}"),
    };
    match command.as_ref() {
        Command::Start(_) => "start".to_owned(),
        Command::Settle(settle) if settle.estimated => "settle about".to_owned(),
        Command::Settle(settle) => format!("settle {}", settle.actual.get(Unit::Tokens).unwrap_or(0)),
        Command::Release(_) => "release".to_owned(),
        Command::Correct(correct) => format!("correct {}", correct.actual.get(Unit::Tokens).unwrap_or(0)),
        other => format!("{other:?}"),
    }
}

#[test]
fn what_used_something_is_started_first_and_settled_as_it_was_said() {
    let mut used = of(Some(OperationEnd { actual: tokens(5), estimated: false }));
    assert_eq!(word(&used.begin()), "start");
    assert_eq!(word(&used.on_answer(refused(State::Settled))), "settle 5");
    assert_eq!(used.on_answer(done()), ReconcileStep::End(Reconciled::Over));
}

#[test]
fn who_was_killed_asks_for_a_receipt_and_then_guesses() {
    let mut known = of(None);
    assert_eq!(known.begin(), ReconcileStep::AskReceipt);
    assert_matches!(known.on_receipt(Some(tokens(3).with(Unit::Slots, 1))), ReconcileStep::Write(ended)
        if ended == OperationEnd { actual: tokens(3), estimated: false });
    assert_eq!(word(&known.written()), "settle 3");
    let mut guessed = of(None);
    guessed.begin();
    guessed.on_receipt(None);
    assert_eq!(word(&guessed.written()), "settle about");
    assert_eq!(guessed.on_answer(done()), ReconcileStep::AskReceipt);
    assert_eq!(word(&guessed.on_receipt(Some(tokens(4)))), "correct 4");
    assert_eq!(guessed.on_answer(done()), ReconcileStep::End(Reconciled::Over));
}

#[test]
fn a_start_that_comes_late_is_settled_after_all() {
    let mut unused = of(Some(OperationEnd { actual: tokens(0), estimated: false }));
    assert_eq!(word(&unused.begin()), "settle 0");
    assert_eq!(word(&unused.on_answer(refused(State::Reserved))), "release");
    assert_eq!(word(&unused.on_answer(refused(State::Started))), "settle 0");
    assert_eq!(unused.on_answer(done()), ReconcileStep::End(Reconciled::Over));
}

/// The gateway can still end the operation with another credential.
#[test]
fn a_gateway_without_access_keeps_its_operations() {
    for reason in [ErrorReason::Unauthenticated, ErrorReason::Denied] {
        let mut settling = of(Some(OperationEnd::used(tokens(5))));
        settling.begin();
        let refused = Err(CallError::Rejected(Failure::new(reason, "")));
        assert_eq!(settling.on_answer(refused), ReconcileStep::End(Reconciled::Later));
    }
}

#[test]
fn an_id_whose_reserve_may_still_come_is_closed() {
    let not_found = || Err(CallError::Rejected(Failure::new(ErrorReason::NotFound, "")));
    let releasing = || {
        let mut unused = of(Some(OperationEnd::unused()));
        unused.begin();
        assert_eq!(word(&unused.on_answer(not_found())), "release");
        unused
    };
    assert_eq!(releasing().on_answer(done()), ReconcileStep::End(Reconciled::Over));
    assert_eq!(word(&releasing().on_answer(refused(State::Started))), "settle 0");
    let early = Failure::from(&Refusal::IdInFuture { latest_ms: 0 });
    assert!(!is_soon_valid(ReservationId::from_parts(ID_WINDOW_MS + 1, 0), &early));
    assert_eq!(releasing().on_answer(Err(CallError::Rejected(early))), ReconcileStep::End(Reconciled::Later));
    // The caller of a report may repeat it under the same id.
    let mut reported = of(Some(OperationEnd::used(tokens(5))));
    reported.begin();
    assert_eq!(word(&reported.on_answer(not_found())), "settle 5");
    assert_eq!(reported.on_answer(not_found()), ReconcileStep::End(Reconciled::Over));
}

//! The general answer of an act, and the paths in the errors of conversions that come from a table.

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::command::{Renew, RollBack, SetKey};
use holdfast_ledger::dispute::ResolveDispute;
use holdfast_ledger::{Command, Record, ReservationId};
use holdfast_proto::convert::answers::changed_by;
use holdfast_proto::{FieldError, v1};

fn error<T>(decoded: Result<T, FieldError>) -> FieldError {
    decoded.err().unwrap()
}

#[test]
fn the_answer_to_an_act_says_whether_it_changed_anything() {
    assert_eq!(changed_by(&Answer::Done { changed: true }, 9).ok(), Some(true));
    assert_eq!(changed_by(&Answer::Done { changed: false }, 9).ok(), Some(false));
    assert!(changed_by(&Answer::Refused(Refusal::NotFound), 9).is_err());
}

#[test]
fn an_error_of_a_request_has_the_name_that_the_field_has_on_the_wire() {
    let (id, actor) = (ReservationId(7).to_string(), "kim".to_owned());
    let renew = v1::RenewRequest { id: id.clone(), extend_ms: 0 };
    assert_eq!(error(Renew::try_from(&renew)), FieldError::missing("extend_ms"));
    let back = v1::RollbackRequest { actor: actor.clone(), ..Default::default() };
    assert_eq!(error(RollBack::try_from(&back)), FieldError::missing("generation"));
    let resolve = v1::ResolveDisputeRequest { id, actor, ..Default::default() };
    assert_eq!(error(ResolveDispute::try_from(&resolve)), FieldError::missing("reason"));
    let set = Some(v1::SetCredentialRequest { id: "k".into(), ..Default::default() });
    let key = v1::SetKeyRequest { set, ..Default::default() };
    assert_eq!(error(SetKey::try_from(&key)), FieldError::missing("set.credential"));
}

#[test]
fn an_error_of_stored_data_has_the_whole_path() {
    let release = v1::log_command::Command::Release(v1::LogRelease { id: vec![1; 3].into() });
    let command = v1::LogCommand { command: Some(release), ..Default::default() };
    assert_eq!(error(Command::try_from(&command)).to_string(), "id: has 3 bytes instead of 16");

    let repaid = v1::EventRepaid { lineage: Some(v1::StoredLineageKey::default()) };
    let event = v1::StoredEvent { kind: Some(v1::stored_event::Kind::Repaid(repaid)), ..Default::default() };
    let row = v1::SnapshotRecord { record: Some(v1::snapshot_record::Record::Event(event)) };
    assert_eq!(error(Record::try_from(row)).field, "event.repaid.lineage.limit");
}

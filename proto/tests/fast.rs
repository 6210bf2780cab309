//! The messages of `FastLedger`: the hand-written code gives and reads the bytes of the generated code.

use bytes::Bytes;
use holdfast_ledger::answer::{Answer, Receipt, State};
use holdfast_ledger::command::{Correct, Reserve, Sender, Settle};
use holdfast_ledger::{Amounts, Command, ReservationId};
use holdfast_proto::convert::answers::DigestAt;
use holdfast_proto::fast::{
    Decision, DecodedCommand, Detail, FastAnswer, FastDone, Head, Heard, Reply, Want, put_command,
    read_answer, read_command, split, write_answers,
};
use holdfast_proto::limits::MESSAGE_PARTS_MAX;
use holdfast_proto::v1::batch_command::Command as Wire;
use holdfast_proto::{Failure, v1};
use prost::Message;

use crate::support::{Random, batched};

fn head(random: &mut Random, command: &Command) -> Head {
    let want = Want { receipt: random.flip(), quota: random.flip(), digest: random.flip() };
    let start = match command {
        Command::Reserve(_) => random.maybe(Random::name),
        _ => None,
    };
    Head {
        correlation: random.number(),
        deadline_ms: random.number(),
        want,
        start,
        by: random.maybe(Random::sender),
    }
}

fn generated(head: &Head, command: &Command) -> v1::FastCommand {
    use v1::FastKind as Kind;
    let id = Bytes::copy_from_slice(&command.reservation().unwrap().0.to_be_bytes());
    let of = |kind: Kind| v1::FastCommand {
        correlation: head.correlation,
        kind: kind.into(),
        id: id.clone(),
        deadline_ms: head.deadline_ms,
        want_receipt: head.want.receipt,
        want_quota: head.want.quota,
        want_digest: head.want.digest,
        by_gateway: head.by == Some(Sender::Gateway),
        caller_tenant: match &head.by {
            Some(Sender::Caller(tenant)) => Some(tenant.to_string()),
            _ => None,
        },
        ..Default::default()
    };
    match batched(command) {
        Wire::Reserve(v1::ReserveRequest {
            id: _,
            attempt,
            request,
            idempotency_key,
            labels,
            credential_labels,
            options,
        }) => {
            let operation = head.start.as_ref().map_or(String::new(), ToString::to_string);
            v1::FastCommand {
                operation,
                attempt,
                request,
                idempotency_key,
                labels,
                credential_labels,
                options,
                ..of(Kind::Reserve)
            }
        }
        Wire::Start(v1::StartRequest { id: _, operation }) => {
            v1::FastCommand { operation, ..of(Kind::Start) }
        }
        Wire::Settle(v1::SettleRequest {
            id: _,
            operation,
            actual,
            estimated,
            details: _,
            rate_tokens: _,
        }) => v1::FastCommand { operation, actual, estimated, ..of(Kind::Settle) },
        Wire::Correct(v1::CorrectRequest { id: _, operation, actual, details: _ }) => {
            v1::FastCommand { operation, actual, ..of(Kind::Correct) }
        }
        Wire::Renew(v1::RenewRequest { id: _, extend_ms }) => {
            v1::FastCommand { extend_ms, ..of(Kind::Renew) }
        }
        Wire::Release(_) => of(Kind::Release),
        Wire::ReportUnknown(v1::ReportUnknownRequest { id: _, operation }) => {
            v1::FastCommand { operation, ..of(Kind::ReportUnknown) }
        }
    }
}

#[test]
fn commands_have_the_bytes_of_the_generated_code() {
    for seed in holdfast_seeds::below(3_000) {
        let mut random = Random::new(seed);
        let commands = random.list(4, |random| {
            let command = random.batched();
            (head(random, &command), command)
        });
        let mut message = Vec::new();
        for (head, command) in &commands {
            put_command(&mut message, head, command);
        }
        let expected = v1::FastRequest {
            commands: commands.iter().map(|(head, command)| generated(head, command)).collect(),
        };
        assert_eq!(message, expected.encode_to_vec(), "seed {seed}");
        let read: Vec<_> =
            split(&message).unwrap().into_iter().map(|part| read_command(part).unwrap()).collect();
        let sent: Vec<_> = commands
            .into_iter()
            .map(|(head, command)| DecodedCommand { head, command: Ok(command) })
            .collect();
        assert_eq!(read, sent, "seed {seed}");
    }
}

/// Other writers may put the fields in another order, and newer ones add fields.
#[test]
fn other_forms_of_a_command_are_read_alike() {
    for seed in holdfast_seeds::below(500) {
        let mut random = Random::new(seed);
        let command = random.batched();
        let head = Head { correlation: 7, ..head(&mut random, &command) };
        let bytes = generated(&head, &command).encode_to_vec();
        // The correlation after the other fields, then a number, a text and eight bytes that this version does not know.
        let mut moved = bytes[2..].to_vec();
        moved.extend_from_slice(&bytes[..2]);
        moved.extend_from_slice(&[
            0x98, 0x06, 0x01, 0x9a, 0x06, 0x01, b'x', 0x99, 0x06, 0, 1, 2, 3, 4, 5, 6, 7,
        ]);
        assert_eq!(read_command(&moved), Ok(DecodedCommand { head, command: Ok(command) }), "seed {seed}");
    }
}

/// The command that the generated code reads. `None` if it is not valid.
fn by_generated_code(wire: v1::FastCommand) -> Option<Command> {
    use v1::FastKind as Kind;
    let id = ReservationId(u128::from_be_bytes(wire.id.as_ref().try_into().ok()?)).to_string();
    let v1::FastCommand {
        operation,
        actual,
        request,
        attempt,
        idempotency_key,
        estimated,
        extend_ms,
        labels,
        credential_labels,
        options,
        ..
    } = wire;
    let command = match Kind::try_from(wire.kind).ok()? {
        Kind::Unspecified => return None,
        Kind::Reserve => Wire::Reserve(v1::ReserveRequest {
            id,
            attempt,
            request,
            idempotency_key,
            labels,
            credential_labels,
            options,
        }),
        Kind::Start => Wire::Start(v1::StartRequest { id, operation }),
        Kind::Settle => Wire::Settle(v1::SettleRequest {
            id,
            operation,
            actual,
            estimated,
            details: None,
            rate_tokens: options.and_then(|options| options.rate_tokens),
        }),
        Kind::Release => Wire::Release(v1::ReleaseRequest { id }),
        Kind::Correct => Wire::Correct(v1::CorrectRequest { id, operation, actual, details: None }),
        Kind::Renew => Wire::Renew(v1::RenewRequest { id, extend_ms }),
        Kind::ReportUnknown => Wire::ReportUnknown(v1::ReportUnknownRequest { id, operation }),
    };
    Command::try_from(&command).ok()
}

#[test]
fn damage_is_never_read_as_something_else() {
    let mut random = Random::new(1);
    let check = |bytes: &[u8], offset: usize| {
        let read = read_command(bytes).ok().and_then(|decoded| decoded.command.ok());
        if let (Some(read), Ok(wire)) = (read, v1::FastCommand::decode(bytes)) {
            assert_eq!(Some(read), by_generated_code(wire), "at {offset}");
        }
    };
    for _ in 0..300 {
        let command = random.batched();
        let bytes = generated(&head(&mut random, &command), &command).encode_to_vec();
        for offset in 0..bytes.len() {
            check(&bytes[..offset], offset);
        }
        for offset in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[offset] ^= 1 << (offset % 8);
            check(&flipped, offset);
        }
    }
}

#[test]
fn a_wrong_field_is_an_error_of_its_command_and_is_named_as_in_a_batch() {
    let mut random = Random::new(3);
    let reserve = Command::Reserve(Reserve { key: None, ..random.reserve() });
    let valid = generated(&Head { correlation: 5, ..Head::default() }, &reserve);
    let refused = |change: &dyn Fn(&mut v1::FastCommand)| {
        let mut wire = valid.clone();
        change(&mut wire);
        let DecodedCommand { head, command } = read_command(&wire.encode_to_vec()).unwrap();
        assert_eq!(head.correlation, 5);
        command.unwrap_err().to_string()
    };
    let no_tokens =
        v1::Amounts { amounts: vec![v1::UnitAmount { unit: v1::Unit::Tokens.into(), amount: 0 }] };
    for (error, expected) in [
        (refused(&|wire| wire.kind = 0), "kind: is missing"),
        (refused(&|wire| wire.kind = 99), "kind: has the number 99"),
        (refused(&|wire| wire.id = Bytes::new()), "reserve.id: has 0 bytes"),
        (refused(&|wire| wire.attempt = 0), "reserve.attempt: is missing"),
        (refused(&|wire| wire.request = None), "reserve.request: is missing"),
        (refused(&|wire| wire.operation = "a b".into()), "reserve.operation: has the character"),
        (
            refused(&|wire| wire.request.as_mut().unwrap().tenant.clear()),
            "reserve.request.tenant: must not be empty",
        ),
        (
            refused(&|wire| wire.request.as_mut().unwrap().amounts = Some(no_tokens.clone())),
            "reserve.request.amounts.tokens: must not be 0",
        ),
    ] {
        assert!(error.starts_with(expected), "{error}");
    }
    assert!(read_command(&[0x08]).is_err() && split(&[0x0a, 9]).is_err(), "cut off");
}

#[test]
fn a_small_message_does_not_take_much_memory() {
    let empty = |parts: usize| [0x0a, 0].repeat(parts);
    assert_eq!(split(&empty(MESSAGE_PARTS_MAX)).map(|parts| parts.len()), Ok(MESSAGE_PARTS_MAX));
    let refused = split(&empty(MESSAGE_PARTS_MAX + 1)).unwrap_err();
    assert!(refused.to_string().contains("more than"), "{refused}");
}

/// The fields of a receipt that an answer with this detail has.
fn detailed(receipt: &Receipt, detail: Detail) -> v1::Receipt {
    let whole = v1::Receipt::from(receipt);
    if detail == Detail::Whole {
        return whole;
    }
    v1::Receipt {
        state: whole.state,
        tier: whole.tier,
        reserved: whole.reserved,
        expires_at_ms: whole.expires_at_ms,
        operation: whole.operation.filter(|_| detail == Detail::Changes),
        started_at_ms: whole.started_at_ms,
        actual: whole.actual,
        ended_at_ms: whole.ended_at_ms,
        ended_revision: whole.ended_revision,
        debt: whole.debt,
        extras: whole.extras,
        ..Default::default()
    }
}

#[test]
fn answers_are_those_of_the_generated_code_and_bring_a_receipt_up_to_date() {
    for seed in holdfast_seeds::below(3_000) {
        let mut random = Random::new(seed);
        let (answer, revision, correlation) = (random.answer(), random.number(), random.number());
        let detail = random.one_of(&[Detail::Whole, Detail::Changes, Detail::Unnamed]);
        let digest = random.maybe(|random| DigestAt { revision: random.number(), digest: random.wide() });
        let quota: Vec<_> = random.list(2, Random::quota_line).iter().map(v1::QuotaLine::from).collect();
        let outcome = Ok(Decision { answer: answer.clone(), revision, digest });
        let message = write_answers(vec![Reply { correlation, detail, outcome, quota: quota.clone() }]);

        let failure = match &answer {
            Answer::Refused(refusal) => Some(Failure::from(refusal).at_revision(revision)),
            _ => None,
        };
        let is_done = failure.is_none();
        let expected = v1::FastAnswer {
            correlation,
            revision: if is_done { revision } else { 0 },
            receipt: match &answer {
                Answer::Reservation(receipt) => Some(detailed(receipt, detail)),
                _ => None,
            },
            failure: failure.clone().map(v1::Failure::from),
            quota: quota.clone(),
            digest: digest.filter(|_| is_done).map(v1::BookDigest::from),
        };
        let expected = v1::FastResponse { answers: vec![expected] };
        assert_eq!(v1::FastResponse::decode(message.clone()).as_ref(), Ok(&expected), "seed {seed}");
        // The order of a map's entries may differ.
        if is_done {
            assert_eq!(message, expected.encode_to_vec(), "seed {seed}");
        }

        let heard = read_answer(split(&message).unwrap()[0]).unwrap();
        assert_eq!(heard.correlation, correlation);
        let told = match (heard.outcome.unwrap(), answer, failure) {
            (Err(mut told), _, Some(failure)) => {
                assert_eq!(std::mem::take(&mut told.facts.quota), quota);
                assert_eq!(told, failure, "seed {seed}");
                continue;
            }
            (Ok(FastAnswer { done: FastDone::Tombstone, .. }), Answer::Tombstone { .. }, None) => continue,
            (Ok(told), Answer::Reservation(receipt), None) => (told, receipt),
            other => panic!("{other:?}"),
        };
        let (told, receipt) = told;
        assert_eq!((told.revision, told.digest, told.quota), (revision, digest, quota), "seed {seed}");
        let mut known = Receipt {
            state: State::Reserved,
            expires_at_ms: 1,
            operation: None,
            started_at_ms: Some(2),
            actual: None,
            ended_at_ms: Some(3),
            ended_revision: None,
            debt: Amounts::NONE,
            extras: None,
            ..receipt.as_ref().clone()
        };
        match told.done {
            FastDone::Receipt(whole) => known = *whole,
            FastDone::Changes(changes) => {
                assert_eq!((changes.tier, changes.reserved), (receipt.tier, receipt.reserved));
                changes.apply(&mut known, receipt.operation.clone().filter(|_| detail == Detail::Unnamed));
            }
            FastDone::Tombstone => panic!("a receipt was sent"),
        }
        assert_eq!(known, *receipt, "seed {seed}");
    }
}

#[test]
fn an_answer_that_cannot_be_understood_is_an_error_of_its_command() {
    let newer = v1::Failure { reason: "REJECTED_BY_MOON_PHASE".into(), ..Default::default() };
    let wire = v1::FastAnswer { correlation: 9, failure: Some(newer), ..Default::default() };
    let Heard { correlation, outcome } = read_answer(&wire.encode_to_vec()).unwrap();
    assert_eq!(correlation, 9);
    assert!(outcome.unwrap_err().to_string().starts_with("failure.reason"));
    let receipt = Some(v1::Receipt { state: 99, tier: 1, ..Default::default() });
    let wire = v1::FastAnswer { correlation: 9, receipt, ..Default::default() };
    let outcome = read_answer(&wire.encode_to_vec()).unwrap().outcome;
    assert!(outcome.unwrap_err().to_string().starts_with("receipt.state"));
}

/// The caller of a command gets what it cannot know.
#[test]
fn the_detail_depends_on_the_command() {
    let mut random = Random::new(4);
    let (id, operation) = (random.id(), random.name());
    let settle = Command::Settle(Settle::new(id, operation, Amounts::NONE));
    let correct = Command::Correct(Correct::new(id, random.name(), Amounts::NONE));
    let plain = Command::Reserve(Reserve { key: None, ..random.reserve() });
    let keyed = Command::Reserve(Reserve { key: Some(random.name()), ..random.reserve() });
    let of = |command| Detail::of(Want::default(), command);
    assert_eq!([of(&settle), of(&correct)], [Detail::Unnamed; 2]);
    assert_eq!([of(&plain), of(&keyed)], [Detail::Changes, Detail::Whole]);
    assert_eq!(Detail::of(Want { receipt: true, ..Want::default() }, &settle), Detail::Whole);
}

#[test]
fn the_options_of_a_reserve_arrive_and_the_log_has_no_wait() {
    use holdfast_ledger::capacity::{ReserveOptions, Wait};
    use holdfast_proto::log::{decode_entry, encode_entry};

    let request = Some(v1::Request { tenant: "acme".into(), route: "chat".into(), ..Default::default() });
    let wire =
        v1::ReserveRequest { id: ReservationId(1).to_string(), attempt: 1, request, ..Default::default() };
    let with = |options: ReserveOptions| {
        Command::Reserve(Reserve { options: options.into_shared(), ..(&wire).try_into().unwrap() })
    };
    let wait = Some(Wait { left_ms: 5, place: Some(ReservationId(2)) });
    let waiting = || ReserveOptions { wait, ..ReserveOptions::default() };
    for options in [
        waiting(),
        ReserveOptions { full_rate: true, ..waiting() },
        ReserveOptions { upstream: "azure".parse().ok(), ..waiting() },
        ReserveOptions { key_only: true, ..waiting() },
        ReserveOptions { rate_tokens: Some(0), ..waiting() },
    ] {
        let command = with(options.clone());
        let mut bytes = Vec::new();
        holdfast_proto::fast::put_command(&mut bytes, &Head::default(), &command);
        let sent = v1::FastRequest::decode(&bytes[..]).unwrap().commands.remove(0);
        assert_eq!(
            holdfast_proto::fast::read_command(&sent.encode_to_vec()).unwrap().command.as_ref(),
            Ok(&command)
        );

        let entry = encode_entry(1, &[], [&command]);
        let logged = with(ReserveOptions { wait: None, ..options });
        assert_eq!(decode_entry(entry, 1, 1).unwrap().1, [logged]);
    }
}

#[test]
fn a_next_attempt_arrives_by_both_codecs_and_changes_no_byte_of_the_log() {
    use holdfast_ledger::OtherNames;
    use holdfast_ledger::capacity::{ReserveOptions, UpstreamAttempt};
    use holdfast_proto::log::encode_entry;

    let request = Some(v1::Request { tenant: "acme".into(), route: "chat".into(), ..Default::default() });
    let wire =
        v1::ReserveRequest { id: ReservationId(1).to_string(), attempt: 1, request, ..Default::default() };
    let with = |options: ReserveOptions| {
        Command::Reserve(Reserve { options: options.into_shared(), ..(&wire).try_into().unwrap() })
    };
    let full = UpstreamAttempt {
        upstream: "azure".parse().unwrap(),
        route: "chat".parse().unwrap(),
        model: Some("big".parse().unwrap()),
        other_names: OtherNames::new(["smart"]).unwrap(),
        tokens: 300,
    };
    let bare = UpstreamAttempt { model: None, other_names: OtherNames::NONE, tokens: 0, ..full.clone() };
    // Only with `rate_tokens` does the log have options at all.
    for (attempt, rate_tokens) in [(full, Some(7)), (bare, None)] {
        let logged = ReserveOptions { rate_tokens, ..ReserveOptions::default() };
        let options = ReserveOptions { next_attempt: Some(Box::new(attempt)), ..logged.clone() };

        let command = with(options.clone());
        let mut bytes = Vec::new();
        put_command(&mut bytes, &Head::default(), &command);
        let sent = v1::FastRequest::decode(&bytes[..]).unwrap().commands.remove(0);
        assert_eq!(read_command(&sent.encode_to_vec()).unwrap().command.as_ref(), Ok(&command));

        let bytes = v1::ReserveRequest {
            options: holdfast_proto::convert::commands::encode_options(Some(&options), OtherNames::none()),
            ..wire.clone()
        }
        .encode_to_vec();
        let read =
            Command::try_from(&Wire::Reserve(v1::ReserveRequest::decode(&bytes[..]).unwrap())).unwrap();
        assert_eq!(read.options(), &options);

        let without = with(logged);
        assert_eq!(encode_entry(1, &[], [&read]), encode_entry(1, &[], [&without]));
        assert_eq!(v1::LogCommand::from(&read), v1::LogCommand::from(&without));
    }
}

#[test]
fn a_settlement_takes_only_rate_tokens_from_its_options() {
    let plain = Settle::new(ReservationId(1), "op".parse().unwrap(), Amounts::NONE);
    let settle = Command::Settle(plain.clone());
    let options = v1::ReserveOptions { rate_tokens: Some(0), wait_ms: 5, ..Default::default() };
    let sent = v1::FastCommand { options: Some(options), ..generated(&Head::default(), &settle) };
    let wanted = Command::Settle(Settle { rate_tokens: Some(0), ..plain });
    assert_eq!(read_command(&sent.encode_to_vec()).unwrap().command.as_ref(), Ok(&wanted));

    let Wire::Settle(wire) = batched(&settle) else { panic!() };
    let wire = Wire::Settle(v1::SettleRequest { rate_tokens: Some(0), ..wire });
    assert_eq!(Command::try_from(&wire).unwrap(), wanted);
}

#[test]
fn a_leg_above_the_reserved_tokens_is_lowered_only_with_them() {
    use holdfast_ledger::Unit;
    use holdfast_ledger::answer::LegReceipt;
    use holdfast_proto::fast::Changes;

    let mut random = Random::new(1);
    let amounts = |tokens, micros| Amounts::NONE.with(Unit::Tokens, tokens).with(Unit::Micros, micros);
    let mut receipt = Receipt { reserved: amounts(100, 100), ..random.receipt() };
    let leg = LegReceipt { unit: Unit::Tokens, amount: 500, ..random.leg_receipt() };
    std::sync::Arc::make_mut(&mut receipt.hold).legs = Box::new([leg]);
    for (reserved, held) in [(amounts(100, 5), 500), (amounts(70, 5), 70)] {
        let changes = Changes {
            state: State::Started,
            tier: receipt.tier,
            reserved,
            expires_at_ms: 1,
            operation: None,
            started_at_ms: None,
            actual: None,
            ended_at_ms: None,
            ended_revision: None,
            debt: Amounts::NONE,
            extras: None,
        };
        changes.apply(&mut receipt, None);
        assert_eq!((receipt.reserved, receipt.hold.legs[0].amount), (reserved, held));
    }
}

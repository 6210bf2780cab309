//! Tests of each rule of the wallet. `model.rs` compares it with another implementation over random steps.
#![allow(clippy::unwrap_used)]

mod model;

use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::ledger::ids::IdempotencyKey;

use super::*;
use crate::limits::{RUNS_NAMED_MAX, SHARD_EARLY_MS};

const BOOT: u64 = 7;
const LIVES_MS: u64 = 300_000;

fn amounts(requests: u64, tokens: u64, slots: u64) -> Amounts {
    Amounts::NONE.with(Unit::Requests, requests).with(Unit::Tokens, tokens).with(Unit::Slots, slots)
}

pub(in crate::core) fn subject(tenant: &str) -> ShardSubject {
    ShardSubject {
        tenant: tenant.parse().unwrap(),
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
    }
}

fn terms(id: u128, fence: u64, allocated: Amounts) -> Terms {
    Terms {
        id: ShardId(id),
        subject: subject("acme"),
        allocated,
        tier: Tier::DegradedLight,
        boot_epoch: BOOT,
        fence: Fence { term: 1, index: fence, position: 0 },
        lives_ms: LIVES_MS,
        per_user_max: Amounts::NONE,
    }
}

/// A wallet with one shard for `acme`, asked for at time 0.
fn wallet(allocated: Amounts) -> Wallet {
    let mut wallet = Wallet::new(BOOT);
    wallet.take(terms(1, 1, allocated), &Default::default(), 0).unwrap();
    wallet
}

fn admit(wallet: &mut Wallet, amounts: Amounts) -> Result<RunId, WalletRefusal> {
    wallet.admit(&subject("acme"), None, amounts, 0).map(|run| run.id)
}

fn run(wallet: &mut Wallet, amounts: Amounts) -> RunId {
    let run = admit(wallet, amounts).unwrap();
    wallet.start(run, None, 0).unwrap();
    run
}

fn columns(wallet: &Wallet, unit: Unit) -> Columns {
    wallet.shards(0).next().unwrap().columns[unit as usize]
}

fn named(key: &str) -> Option<NamedRun> {
    Some(NamedRun { key: IdempotencyKey::new(key).unwrap(), request_digest: [1; 32] })
}

/// Starts a run and settles it with `tokens`.
fn settle(wallet: &mut Wallet, run: RunId, tokens: Option<u64>, estimated: bool) {
    let mut actual = Amounts::NONE;
    actual.set(Unit::Tokens, tokens);
    wallet.start(run, None, 0).unwrap();
    wallet.settle(run, &actual, estimated).unwrap();
}

fn lose(wallet: &mut Wallet, run: RunId) {
    wallet.start(run, None, 0).unwrap();
    wallet.lose(run).unwrap();
}

#[test]
fn what_the_end_of_a_run_books() {
    type End = fn(&mut Wallet, RunId);
    // The run holds 600 of 1 000 tokens. Expected: over, available, spent and retired tokens; spent requests; available slots,
    // of 2.
    let ends: [(&str, End, [u128; 4], u128, u128); 9] = [
        ("less", |w, run| settle(w, run, Some(200), false), [0, 800, 200, 0], 1, 2),
        ("nothing said", |w, run| settle(w, run, None, false), [0, 1_000, 0, 0], 1, 2),
        ("a guess", |w, run| settle(w, run, None, true), [0, 400, 600, 0], 1, 2),
        ("more than held", |w, run| settle(w, run, Some(900), false), [0, 100, 900, 0], 1, 2),
        ("more than there is", |w, run| settle(w, run, Some(1_500), false), [500, 0, 1_500, 0], 1, 2),
        ("released", |w, run| w.release(run).unwrap(), [0, 1_000, 0, 0], 0, 2),
        ("lost", lose, [0, 400, 0, 600], 0, 1),
        ("still held", |w, _| assert_eq!(w.expire(SHARD_HOLD_MS - 1), 0), [0, 400, 0, 0], 0, 1),
        ("held too long", |w, _| assert_eq!(w.expire(SHARD_HOLD_MS), 1), [0, 1_000, 0, 0], 0, 2),
    ];
    for (name, end, tokens, requests_spent, slots_available) in ends {
        let mut wallet = wallet(amounts(10, 1_000, 2));
        let run = admit(&mut wallet, amounts(1, 600, 1)).unwrap();
        end(&mut wallet, run);
        let Columns { over, available, spent, retired, .. } = columns(&wallet, Unit::Tokens);
        assert_eq!([over, available, spent, retired], tokens, "{name}");
        assert_eq!(columns(&wallet, Unit::Requests).spent, requests_spent, "{name}");
        assert_eq!(columns(&wallet, Unit::Slots).available, slots_available, "{name}");
        assert_eq!(wallet.check(), None, "{name}");
    }
}

#[test]
fn every_refusal_of_a_request() {
    let ada: UserId = "ada".parse().unwrap();
    let (small, large) = (amounts(1, 100, 1), amounts(1, 700, 1));
    let mut wallet = Wallet::new(BOOT);
    let limited =
        Terms { per_user_max: Amounts::NONE.with(Unit::Tokens, 600), ..terms(1, 1, amounts(4, 1_000, 4)) };
    wallet.take(limited, &Default::default(), 0).unwrap();
    let ask = |wallet: &mut Wallet, tenant, user: Option<&UserId>, amounts, now_ms| {
        wallet.admit(&subject(tenant), user, amounts, now_ms).map(|run| run.id.to_string())
    };
    let first = Ok("00000000000000000000000001-1".to_owned());
    assert_eq!(ask(&mut wallet, "acme", Some(&ada), small, 0), first);
    let last_ms = LIVES_MS - SHARD_EARLY_MS;
    for (tenant, user, amounts, now_ms, refusal) in [
        ("beta", None, small, 0, WalletRefusal::NoShard),
        ("acme", None, small, last_ms, WalletRefusal::Expired),
        ("acme", None, amounts(4, 100, 1), 0, WalletRefusal::UsedUp(Unit::Requests)),
        ("acme", None, small.with(Unit::Micros, 1), 0, WalletRefusal::UsedUp(Unit::Micros)),
        ("acme", Some(&ada), amounts(1, 501, 1), 0, WalletRefusal::UserMax(Unit::Tokens)),
    ] {
        assert_eq!(ask(&mut wallet, tenant, user, amounts, now_ms), Err(refusal));
    }
    assert!(
        ask(&mut wallet, "acme", None, large, last_ms - 1).is_ok(),
        "a request without a user, just in time"
    );
    wallet.fence();
    assert_eq!(ask(&mut wallet, "acme", None, small, 0), Err(WalletRefusal::Fenced));
}

#[test]
fn a_shard_that_was_overdrawn_admits_nothing_until_that_is_covered() {
    let mut wallet = wallet(amounts(10, 1_000, 10));
    let (greedy, other) = (run(&mut wallet, amounts(1, 500, 1)), run(&mut wallet, amounts(1, 500, 1)));
    wallet.settle(greedy, &amounts(1, 700, 0), false).unwrap();
    assert_eq!(admit(&mut wallet, amounts(1, 0, 1)), Err(WalletRefusal::UsedUp(Unit::Tokens)));
    wallet.settle(other, &amounts(1, 299, 0), false).unwrap();
    assert_eq!(columns(&wallet, Unit::Tokens).available, 1);
    let last = run(&mut wallet, amounts(1, 1, 1));
    wallet.settle(last, &amounts(1, 11, 0), false).unwrap();
    wallet.take(terms(1, 2, amounts(10, 1_030, 10)), &Default::default(), 0).unwrap();
    let Columns { over, available, .. } = columns(&wallet, Unit::Tokens);
    assert_eq!((over, available), (0, 20), "new amounts cover it first");
}

#[test]
fn every_refusal_of_a_change_and_every_call_again() {
    let mut wallet = wallet(amounts(100, 10_000, 100));
    let held = admit(&mut wallet, amounts(1, 10, 1)).unwrap();
    let [started, settled, lost, released] = [(); 4].map(|()| admit(&mut wallet, amounts(1, 10, 1)).unwrap());
    let used = amounts(1, 4, 0);
    for _ in 0..2 {
        for run in [started, settled, lost] {
            assert_eq!(wallet.start(run, named("k"), 0), Ok(()));
        }
        assert_eq!(wallet.settle(settled, &amounts(1, 4, 1), false), Ok(used));
        assert_eq!(wallet.settle(settled, &Amounts::NONE.with(Unit::Tokens, 4), false), Ok(used));
        assert_eq!(wallet.lose(lost), Ok(()));
        assert_eq!(wallet.release(released), Ok(()));
    }
    let Columns { reserved, spent, retired, .. } = columns(&wallet, Unit::Tokens);
    assert_eq!([reserved, spent, retired], [20, 4, 10], "nothing is booked twice");

    use RunState::*;
    let wrong = |state| Err(RunRefusal::WrongState(state));
    let unknown = RunId { number: 99, ..held };
    let elsewhere = RunId { shard: ShardId(9), ..held };
    for (run, start, settle, lose, release) in [
        (held, Ok(()), wrong(Held), wrong(Held), Ok(())),
        (started, Ok(()), Ok(()), Ok(()), wrong(Started)),
        (settled, Ok(()), Err(RunRefusal::Conflict), wrong(Settled), wrong(Settled)),
        (lost, Ok(()), wrong(Lost), Ok(()), wrong(Lost)),
        (released, wrong(Released), wrong(Released), wrong(Released), Ok(())),
        (
            unknown,
            Err(RunRefusal::NotFound),
            Err(RunRefusal::NotFound),
            Err(RunRefusal::NotFound),
            Err(RunRefusal::NotFound),
        ),
        (
            elsewhere,
            Err(RunRefusal::NotFound),
            Err(RunRefusal::NotFound),
            Err(RunRefusal::NotFound),
            Err(RunRefusal::NotFound),
        ),
    ] {
        let after =
            |change: fn(&mut Wallet, RunId) -> Result<(), RunRefusal>| change(&mut wallet.clone(), run);
        assert_eq!(after(|wallet, run| wallet.start(run, None, 0)), start, "start {run}");
        assert_eq!(
            after(|wallet, run| wallet.settle(run, &amounts(1, 5, 0), false).map(drop)),
            settle,
            "settle {run}"
        );
        assert_eq!(after(|wallet, run| wallet.lose(run)), lose, "lose {run}");
        assert_eq!(after(|wallet, run| wallet.release(run)), release, "release {run}");
    }
    assert_eq!(
        wallet.settle(settled, &used, true),
        Err(RunRefusal::Conflict),
        "an estimate of the same amounts is another settlement"
    );
    let money = Amounts::NONE.with(Unit::Micros, 1);
    assert_eq!(wallet.settle(started, &money, false), Err(RunRefusal::NotHeld(Unit::Micros)));
    assert_eq!(wallet.start(held, None, SHARD_HOLD_MS), Err(RunRefusal::Expired));
    wallet.fence();
    assert_eq!(wallet.start(held, None, 0), Err(RunRefusal::Fenced));
    assert_eq!(wallet.settle(started, &used, false), Ok(used), "what runs can end");
}

#[test]
fn a_hold_does_not_start_on_a_shard_that_has_expired_since() {
    let mut wallet = wallet(amounts(1, 0, 0));
    let last_ms = LIVES_MS - SHARD_EARLY_MS;
    let run = wallet.admit(&subject("acme"), None, amounts(1, 0, 0), last_ms - 1).unwrap().id;
    assert_eq!(wallet.start(run, None, last_ms), Err(RunRefusal::Expired));
    assert_eq!(wallet.start(run, None, last_ms - 1), Ok(()));
}

#[test]
fn which_terms_are_taken() {
    let known = terms(1, 5, amounts(10, 100, 1));
    let other_subject = Terms { subject: subject("beta"), ..terms(1, 6, known.allocated) };
    let other_boot = Terms { boot_epoch: BOOT - 1, ..terms(2, 6, known.allocated) };
    // Columns: name, terms, when they were asked for. Expected: the answer, the allocated requests, and when the shard ends.
    for (name, terms, asked_at_ms, answer, requests, ends_at_ms) in [
        ("extended", terms(1, 6, amounts(12, 100, 1)), 1_000, Ok(()), 12, LIVES_MS + 1_000),
        ("again", known.clone(), 1_000, Ok(()), 10, LIVES_MS),
        ("older", terms(1, 4, amounts(8, 100, 1)), 1_000, Ok(()), 10, LIVES_MS),
        ("smaller", terms(1, 6, amounts(9, 100, 1)), 1_000, Err(TermsRefusal::Contradiction), 10, LIVES_MS),
        (
            "without a unit",
            terms(1, 6, Amounts::NONE.with(Unit::Requests, 10)),
            1_000,
            Err(TermsRefusal::Contradiction),
            10,
            LIVES_MS,
        ),
        ("of another subject", other_subject, 1_000, Err(TermsRefusal::Contradiction), 10, LIVES_MS),
        ("of another process", other_boot, 1_000, Err(TermsRefusal::OtherBoot), 10, LIVES_MS),
    ] {
        let mut wallet = Wallet::new(BOOT);
        wallet.take(known.clone(), &Default::default(), 0).unwrap();
        assert_eq!(wallet.take(terms, &Default::default(), asked_at_ms), answer, "{name}");
        assert_eq!(columns(&wallet, Unit::Requests).allocated, requests, "{name}");
        let usable = |now_ms| wallet.shards(now_ms).map(|shard| shard.state).collect::<Vec<_>>();
        let last_ms = ends_at_ms - SHARD_EARLY_MS;
        assert_eq!(
            [usable(last_ms - 1), usable(last_ms)],
            [[ShardState::Usable], [ShardState::Spent]],
            "{name}"
        );
    }
    let mut wallet = Wallet::new(BOOT);
    wallet.fence();
    assert_eq!(wallet.take(known, &Default::default(), 0), Err(TermsRefusal::Fenced));
}

#[test]
fn the_latest_shard_of_a_subject_goes_first_and_none_is_split() {
    let mut wallet = wallet(amounts(5, 500, 5));
    wallet.take(terms(2, 2, amounts(2, 200, 2)), &Default::default(), 0).unwrap();
    let shard = |run: Result<RunId, WalletRefusal>| run.map(|run| run.shard.0);
    assert_eq!(shard(admit(&mut wallet, amounts(1, 100, 1))), Ok(2));
    assert_eq!(shard(admit(&mut wallet, amounts(1, 300, 1))), Ok(1));
    assert_eq!(
        shard(admit(&mut wallet, amounts(1, 300, 1))),
        Err(WalletRefusal::UsedUp(Unit::Tokens)),
        "300 are left in two"
    );
    assert_eq!(wallet.close(ShardId(2), 0).unwrap().spent, amounts(0, 0, 0));
    assert_eq!(shard(admit(&mut wallet, amounts(1, 200, 1))), Ok(1));
}

#[test]
fn what_a_closed_shard_tells() {
    let mut wallet = wallet(amounts(10, 1_000, 10));
    let used = run(&mut wallet, amounts(1, 100, 1));
    wallet.settle(used, &amounts(1, 40, 0), false).unwrap();
    let lost = run(&mut wallet, amounts(1, 200, 1));
    wallet.lose(lost).unwrap();
    let (held, running) =
        (admit(&mut wallet, amounts(1, 100, 1)).unwrap(), run(&mut wallet, amounts(1, 300, 1)));
    let figures = wallet.shards(0).next().unwrap();
    assert_eq!((figures.held, figures.running), (1, 1));

    let end = wallet.close(ShardId(1), 0).unwrap();
    assert_eq!((end.spent, end.unknown), (amounts(1, 40, 0), amounts(2, 500, 0)), "slots come back in full");
    assert_eq!(wallet.settle(running, &amounts(1, 1, 0), false), Err(RunRefusal::WrongState(RunState::Lost)));
    assert_eq!(wallet.release(held), Ok(()));
    assert_eq!(wallet.close(ShardId(1), 1), Some(end), "repeating it gives the same");
    assert_eq!(admit(&mut wallet, amounts(1, 1, 1)), Err(WalletRefusal::NoShard));
    assert_eq!(
        wallet.take(terms(1, 9, amounts(20, 1_000, 10)), &Default::default(), 0),
        Err(TermsRefusal::Closed)
    );

    wallet.expire(LIVES_MS - 1);
    assert_eq!(wallet.shards(0).map(|shard| shard.state).collect::<Vec<_>>(), [ShardState::Closed]);
    wallet.expire(LIVES_MS);
    assert_eq!((wallet.shards(0).count(), wallet.close(ShardId(1), 0)), (0, None));
}

#[test]
fn a_closed_shard_tells_of_use_beyond_what_it_had_and_of_units_it_never_had() {
    let mut wallet = wallet(Amounts::NONE.with(Unit::Requests, 1));
    let run = run(&mut wallet, Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 0));
    wallet.settle(run, &Amounts::NONE.with(Unit::Tokens, 30), false).unwrap();
    let spent = Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 30);
    assert_eq!(wallet.close(ShardId(1), 0).unwrap().spent, spent);
}

#[test]
fn runs_that_were_started_with_a_name_are_listed_once_up_to_a_limit() {
    let mut wallet = wallet(amounts(1_000, 0, 1_000));
    admit(&mut wallet, amounts(1, 0, 1)).unwrap();
    for number in 0..=RUNS_NAMED_MAX {
        let run = admit(&mut wallet, amounts(1, 0, 1)).unwrap();
        for _ in 0..2 {
            wallet.start(run, named(&format!("key-{number}")), 0).unwrap();
        }
    }
    let listed = wallet.close(ShardId(1), 0).unwrap().named;
    let expected: Vec<_> = (0..RUNS_NAMED_MAX).filter_map(|number| named(&format!("key-{number}"))).collect();
    assert_eq!(listed, expected);
}

#[test]
fn ended_runs_are_remembered_up_to_a_limit() {
    let mut wallet = wallet(amounts(1, 0, 0));
    let first = admit(&mut wallet, amounts(1, 0, 0)).unwrap();
    wallet.release(first).unwrap();
    for _ in 1..RUNS_ENDED_MAX {
        let run = admit(&mut wallet, amounts(1, 0, 0)).unwrap();
        wallet.release(run).unwrap();
    }
    assert_eq!(wallet.release(first), Ok(()));
    let run = admit(&mut wallet, amounts(1, 0, 0)).unwrap();
    wallet.release(run).unwrap();
    assert_eq!(wallet.release(first), Err(RunRefusal::NotFound));
}

#[test]
fn a_wrong_book_is_noticed() {
    type Tamper = fn(&mut Columns);
    let wrong: [(Tamper, &str); 3] = [
        (|columns| columns.spent += 1, "allocated + over differs"),
        (|columns| (columns.over, columns.available) = (1, columns.available + 1), "an amount is available"),
        (|columns| (columns.reserved, columns.spent) = (0, columns.reserved), "reserved differs"),
    ];
    for (tamper, problem) in wrong {
        let mut wallet = wallet(amounts(10, 100, 1));
        run(&mut wallet, amounts(1, 10, 1));
        tamper(&mut wallet.shards.get_mut(&ShardId(1)).unwrap().columns[Unit::Tokens as usize]);
        let violation = wallet.check().unwrap();
        assert!(violation.unit == Unit::Tokens && violation.problem.starts_with(problem), "{violation}");
    }
}

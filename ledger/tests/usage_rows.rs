//! The rows of requests that ran without the ledger, and the beginning of the record.

use std::sync::Arc;

use holdfast_ledger::adjust::{Adjust, Adjustment};
use holdfast_ledger::command::{Command, EntryHeader, PublishPlan, Request};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::shard::{
    CloseShard, IssueShard, RegisterGateway, SetShardKey, ShardCloser, ShardHolder, ShardKeyId, ShardSubject,
};
use holdfast_ledger::usage::{AddRuns, BookingKind, Content, Run};
use holdfast_ledger::{
    AdjustmentId, Amounts, Answer, Book, Details, Labels, OtherNames, Plan, ReservationId, ShardId, Unit,
};

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: strict, match: { route: chat, model: smart } }
  - name: chat
    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 50 }, total_max: { tokens: 50 }, share: 50% }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }
";
const NOW_MS: u64 = 1_800_000_000_000;
const BOOT: SecretHash = SecretHash([7; 32]);

fn shard() -> ShardId {
    ShardId::from_parts(NOW_MS, 9)
}

fn tokens(amount: u64) -> Amounts {
    Amounts::NONE.with(Unit::Tokens, amount)
}

/// Applies commands to a book that has just been restored. Returns the kind, the tokens and the legs' tokens of each booking.
fn apply(book: &mut Book, commands: &[Command]) -> Vec<(&'static str, i128, i128)> {
    if book.revision() > 0 {
        *book = Book::restore(book.snapshot().records()).unwrap();
    }
    let header = EntryHeader {
        index: book.applied().0 + 1,
        term: 1,
        stamp_ms: NOW_MS,
        epoch_bounds: Vec::new(),
        rules_version: None,
    };
    let answers = book.apply_entry(&header, commands);
    assert!(
        !answers.iter().any(|answer| matches!(answer, Answer::Refused(_))) && book.audit().ok,
        "{answers:?}"
    );
    let mut found = Vec::new();
    for row in &book.rows().rows {
        let kind = match &row.content {
            Content::Beginning { .. } => "beginning",
            Content::Booking(booking) if booking.kind == BookingKind::Shard => "shard",
            Content::Booking(_) => "run",
            _ => continue,
        };
        let of = |amounts: Amounts| i128::from(amounts.get(Unit::Tokens).unwrap_or(0));
        let legs = book.rows().legs[row.legs.clone()].iter();
        let on_legs =
            legs.map(|leg| leg.change + i128::from(leg.to_shard) - i128::from(leg.from_shard)).sum();
        found.push((kind, of(row.change.used) - of(row.change.returned), on_legs));
    }
    found
}

/// A gateway got a shard of 40 tokens before the upgrade.
fn upgraded() -> Book {
    let (mut book, name, key) = (Book::new(), || "g1".parse().unwrap(), ShardKeyId([1; 8]));
    let (actor, plan) = (|| "test".parse().unwrap(), Arc::new(Plan::parse(PLAN).unwrap()));
    let subject = ShardSubject {
        tenant: "acme".parse().unwrap(),
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
    };
    let holder = ShardHolder::Gateway { name: name(), boot: BOOT };
    let issue = IssueShard {
        id: shard(),
        holder,
        subject,
        other_names: Default::default(),
        amounts: tokens(40),
        minimum: Amounts::NONE,
        ttl_ms: None,
        key: Some(key),
    };
    let before = [
        Command::RaiseRules { rules_version: 9, actor: None },
        Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            document: PLAN.into(),
            plan,
            actor: actor(),
        }),
        Command::SetShardKey(SetShardKey { id: key, public: Some([2; 32]), actor: actor() }),
        Command::RegisterGateway(RegisterGateway { name: name(), boot: BOOT, before: 0 }),
        Command::IssueShard(Box::new(issue)),
    ];
    assert_eq!((apply(&mut book, &before), book.last_row()), (vec![], 0));
    assert_eq!(
        apply(&mut book, &[Command::RaiseRules { rules_version: 10, actor: None }]),
        [("beginning", 0, 0)]
    );
    book
}

/// A page of runs: the sequence number and the tokens of each.
fn runs(boot_epoch: u64, shard: Option<ShardId>, runs: &[(u64, u64)]) -> Command {
    let run = |&(sequence, used): &(u64, u64)| Run {
        sequence,
        // Far older than the ledger accepts for a reservation.
        id: ReservationId::from_parts(1, sequence.into()),
        shard,
        request: Request {
            tenant: "acme".parse().unwrap(),
            user: None,
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: tokens(used),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        },
        labels: Labels::NONE,
        started_at_ms: 1,
        ended_at_ms: 2,
        details: Details::NONE,
    };
    Command::AddRuns(AddRuns {
        gateway: "g1".parse().unwrap(),
        boot_epoch,
        runs: runs.iter().map(run).collect(),
    })
}

fn close(spent: u64, unknown: u64) -> Command {
    let by = ShardCloser::Gateway { boot: BOOT, journal: None };
    Command::CloseShard(Box::new(CloseShard {
        id: shard(),
        by,
        spent: tokens(spent),
        unknown: tokens(unknown),
        runs: Vec::new(),
    }))
}

#[test]
fn the_row_of_a_shard_has_what_its_runs_lack() {
    let book = &mut upgraded();
    assert_eq!(apply(book, &[runs(1, Some(shard()), &[(1, 5), (2, 7)])]), [("run", 5, 0), ("run", 7, 0)]);
    assert_eq!(apply(book, &[close(12, 3), close(12, 3)]), [("shard", 3, 15)]);
}

#[test]
fn runs_that_come_after_the_close_are_not_counted_twice() {
    let book = &mut upgraded();
    assert_eq!(apply(book, &[close(12, 0)]), [("shard", 12, 12)]);
    assert_eq!(
        apply(book, &[runs(1, Some(shard()), &[(1, 5), (2, 7)])]),
        [("run", 5, 0), ("run", 7, 0), ("shard", -12, 0)]
    );
    let forgotten = ShardId::from_parts(1, 1);
    assert_eq!(apply(book, &[runs(1, Some(forgotten), &[(3, 4)])]), [("run", 4, 0), ("shard", -4, 0)]);
}

#[test]
fn a_run_is_known_by_its_boot_epoch_and_its_number() {
    let book = &mut upgraded();
    assert_eq!(apply(book, &[runs(1, None, &[(1, 5), (3, 7)])]).len(), 2);
    assert_eq!(apply(book, &[runs(2, None, &[(1, 9)])]), [("run", 9, 0)]);
    assert_eq!(apply(book, &[runs(1, None, &[(1, 5), (3, 7), (4, 8)])]), [("run", 8, 0)]);
}

#[test]
fn a_run_gets_the_route_of_any_name_of_its_model() {
    let book = &mut upgraded();
    let Command::AddRuns(mut add) = runs(1, None, &[(1, 5), (2, 7)]) else { unreachable!() };
    for run in &mut add.runs {
        run.request.model = Some("big".parse().unwrap());
    }
    add.runs[1].request.other_names = OtherNames::new(["smart"]).unwrap();
    let add = Command::AddRuns(add);
    assert_eq!(add.need_beyond(14).unwrap().rules_version, 15);

    apply(book, &[Command::RaiseRules { rules_version: 15, actor: None }, add]);
    let routes = book.rows().rows.iter().filter_map(|row| match &row.content {
        Content::Booking(booking) => booking.who.route.as_ref().map(|route| route.as_str()),
        _ => None,
    });
    assert_eq!(routes.collect::<Vec<_>>(), ["chat", "strict"]);
}

#[test]
fn the_bill_gets_the_whole_correction_of_a_shard_whose_usage_an_operator_removed() {
    let book = &mut upgraded();
    let actor = || "test".parse().unwrap();
    let lineage = LineageKey {
        limit: "tokens".parse().unwrap(),
        tenant: Some("acme".parse().unwrap()),
        user: None,
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    };
    let adjust = Adjust {
        id: AdjustmentId::from_parts(NOW_MS, 1),
        lineage: Arc::new(lineage),
        epoch_start_ms: None,
        what: Adjustment::SetUsed(5),
        actor: actor(),
        reason: "an outage".into(),
        labels: Default::default(),
    };
    apply(
        book,
        &[
            Command::RaiseRules { rules_version: 16, actor: None },
            close(0, 40),
            Command::Adjust(adjust.into()),
        ],
    );

    let Command::CloseShard(mut correction) = close(10, 0) else { unreachable!() };
    correction.by = ShardCloser::Operator { actor: actor(), reason: "the provider's log".into() };
    correction.unknown = Amounts::NONE;
    assert_eq!(apply(book, &[Command::CloseShard(correction)]), [("shard", -30, -5)]);
}

#[test]
fn an_unused_shard_has_no_row() {
    assert_eq!(apply(&mut upgraded(), &[close(0, 0)]), []);
}

#[test]
fn a_restored_cluster_begins_again_with_the_next_number() {
    let book = &mut upgraded();
    let last = book.last_row();
    book.begin_new_cluster(NOW_MS);
    assert_eq!(apply(book, &[Command::Tick])[0], ("beginning", 0, 0));
    assert_eq!(book.rows().rows[0].number, last + 1);
}

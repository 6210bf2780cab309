//! A new cluster that begins with the book of a backup repeats and continues nothing of the old one.

use std::assert_matches;
use std::sync::Arc;

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::command::{Command, EntryHeader, PublishPlan, Request, Reserve};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::limits::ID_AHEAD_MS;
use holdfast_ledger::record::Record;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::shard::{
    CloseShard, Fence, IssueShard, RegisterGateway, SetShardKey, ShardCloser, ShardHolder, ShardKeyId,
    ShardState, ShardSubject,
};
use holdfast_ledger::{Amounts, Book, Plan, ReservationId, ShardId, Unit};

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - name: chat
    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 50 }, total_max: { tokens: 50 }, share: 50% }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }
";

const NOW_MS: u64 = 1_800_000_000_000;
const BACKUP_MS: u64 = NOW_MS + 1_000;
const RESTORE_MS: u64 = NOW_MS + 20_000;

fn apply(book: &mut Book, stamp_ms: u64, commands: &[Command]) -> Vec<Answer> {
    let index = book.applied().0 + 1;
    let rules_version = Some(RULES_VERSION_MAX);
    let header = EntryHeader { index, term: 1, stamp_ms, epoch_bounds: Vec::new(), rules_version };
    book.apply_entry(&header, commands)
}

fn publish() -> Command {
    Command::PublishPlan(PublishPlan {
        expected_generation: None,
        force: false,
        document: PLAN.into(),
        plan: Arc::new(Plan::parse(PLAN).unwrap()),
        actor: "test".parse().unwrap(),
    })
}

fn reserve(time_ms: u64, tokens: u64) -> Command {
    let request = Request {
        tenant: "acme".parse().unwrap(),
        user: None,
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE.with(Unit::Tokens, tokens),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    let request_digest = request.digest();
    let id = ReservationId::from_parts(time_ms, 1);
    Command::Reserve(Reserve::new(id, request_digest, request))
}

const BOOT: SecretHash = SecretHash([7; 32]);
const LATER_BOOT: SecretHash = SecretHash([8; 32]);
const KEY: ShardKeyId = ShardKeyId([1; 8]);

fn shard_id() -> ShardId {
    ShardId::from_parts(NOW_MS, 9)
}

fn register(boot: SecretHash, before: u64) -> Command {
    Command::RegisterGateway(RegisterGateway { name: "g1".parse().unwrap(), boot, before })
}

fn set_key() -> Command {
    Command::SetShardKey(SetShardKey { id: KEY, public: Some([2; 32]), actor: "node-1".parse().unwrap() })
}

fn issue() -> Command {
    Command::IssueShard(Box::new(IssueShard {
        id: shard_id(),
        holder: ShardHolder::Gateway { name: "g1".parse().unwrap(), boot: BOOT },
        subject: ShardSubject {
            tenant: "acme".parse().unwrap(),
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
        },
        other_names: Default::default(),
        amounts: Amounts::NONE.with(Unit::Tokens, 10),
        minimum: Amounts::NONE,
        ttl_ms: None,
        key: Some(KEY),
    }))
}

fn close(boot: SecretHash, journal: Option<Fence>, tokens: u64) -> Command {
    Command::CloseShard(Box::new(CloseShard {
        id: shard_id(),
        by: ShardCloser::Gateway { boot, journal },
        spent: Amounts::NONE.with(Unit::Tokens, tokens),
        unknown: Amounts::NONE,
        runs: Vec::new(),
    }))
}

/// The book of a backup: 20 tokens are held, and 10 are in a shard.
fn backup() -> Vec<Record> {
    let mut book = Book::new();
    let commands = [publish(), set_key(), register(BOOT, 0), issue(), reserve(NOW_MS, 20)];
    let answers = apply(&mut book, BACKUP_MS, &commands);
    assert!(!answers.iter().any(|answer| matches!(answer, Answer::Refused(_))), "{answers:?}");
    book.snapshot().records().collect()
}

fn restored() -> Book {
    let mut book = Book::restore(backup().into_iter()).unwrap();
    book.begin_new_cluster(RESTORE_MS);
    book
}

#[test]
fn ids_that_the_old_cluster_can_have_admitted_are_refused() {
    let mut book = restored();
    let last_ms = RESTORE_MS + ID_AHEAD_MS;
    let answers =
        apply(&mut book, last_ms, &[reserve(BACKUP_MS + 1, 5), reserve(last_ms, 5), reserve(NOW_MS, 20)]);
    let too_old = |answer: &Answer| matches!(answer, Answer::Refused(Refusal::IdTooOld { .. }));
    assert!(too_old(&answers[0]) && too_old(&answers[1]), "{answers:?}");
    assert_matches!(answers[2], Answer::Reservation(_), "the backup has this one: {answers:?}");
    let newer = apply(&mut book, last_ms + 1, &[reserve(last_ms + 1, 5)]);
    assert_matches!(newer[0], Answer::Reservation(_), "{newer:?}");
}

#[test]
fn shards_of_the_old_cluster_are_lost_and_its_gateways_register_again() {
    let mut book = restored();
    let known = book.gateway(&"g1".parse().unwrap()).unwrap().boot_epoch;
    // The new leader adds its own key.
    let answers = apply(
        &mut book,
        RESTORE_MS,
        &[set_key(), issue(), close(LATER_BOOT, None, 1), register(LATER_BOOT, 0)],
    );
    assert_eq!(answers[0], Answer::ShardKey { changed: true });
    assert_eq!(answers[1], Answer::Refused(Refusal::Fenced { boot_epoch: known }));
    assert_eq!(answers[2], Answer::Refused(Refusal::ForeignShard));
    assert_eq!(answers[3], Answer::Refused(Refusal::Fenced { boot_epoch: known }));
    let shard = book.shard(shard_id()).unwrap();
    assert_eq!(shard.state, ShardState::Lost);
    assert!(shard.end.as_ref().unwrap().back.is_empty(), "{shard:?}");
    let again = apply(&mut book, RESTORE_MS, &[register(LATER_BOOT, known)]);
    assert_matches!(&again[0], Answer::Gateway(row) if row.boot_epoch > known, "{again:?}");
    let report = book.audit();
    assert!(report.ok, "{report:?}");
}

#[test]
fn a_lost_shard_is_closed_once_and_not_from_a_journal_older_than_the_backup() {
    let fence = restored().shard(shard_id()).unwrap().fence;
    let earlier = Fence { index: fence.index - 1, ..fence };
    let later = Fence { index: fence.index + 1, ..fence };
    let conflict = |state| Answer::Refused(Refusal::ShardConflict { state });
    // The limit is 100, and a reservation holds 20. The old cluster may have filled up the shard of 10.
    for (journal, tokens, left) in [(None, 0, 80), (Some(fence), 4, 76), (Some(later), 25, 55)] {
        let mut book = restored();
        let now_ms = RESTORE_MS + ID_AHEAD_MS + 1;
        let commands = [
            close(BOOT, Some(earlier), 0),
            close(BOOT, journal, tokens),
            close(BOOT, journal, tokens),
            close(BOOT, journal, 1),
            reserve(now_ms, left + 1),
            reserve(now_ms + 1, left),
        ];
        let answers = apply(&mut book, now_ms, &commands);
        assert_eq!(answers[0], conflict(ShardState::Lost));
        assert_matches!(answers[1], Answer::Shard(_), "{answers:?}");
        assert_eq!(answers[2], answers[1]);
        assert_eq!(answers[3], conflict(ShardState::Closed));
        assert_matches!(answers[4], Answer::Refused(_), "{answers:?}");
        assert_matches!(answers[5], Answer::Reservation(_), "{answers:?}");
        let report = book.audit();
        assert!(report.ok, "{report:?}");
    }
}

#[test]
fn numbers_of_the_old_cluster_are_not_used_again_and_other_members_get_the_same_book() {
    let before = Book::restore(backup().into_iter()).unwrap();
    let mut book = restored();
    assert!(book.revision() > before.revision() + (RESTORE_MS - BACKUP_MS));
    assert!(book.first_event() > before.last_event() + (RESTORE_MS - BACKUP_MS));
    let events: Vec<u64> = book.events_from(0).map(|event| event.sequence).collect();
    assert_eq!(events, (book.first_event()..=book.last_event()).collect::<Vec<_>>());
    assert_eq!(events.len(), before.events_from(0).count());

    let records: Vec<Record> = book.snapshot().records().collect();
    let mut other = Book::restore(records.into_iter()).unwrap();
    let commands = [reserve(RESTORE_MS, 5), set_key()];
    assert_eq!(apply(&mut book, RESTORE_MS, &commands), apply(&mut other, RESTORE_MS, &commands));
    assert_eq!(book.digest(), other.digest());
}

#[test]
fn an_empty_book_still_gets_its_rules_version_with_the_first_entry() {
    let mut book = Book::new();
    book.begin_new_cluster(RESTORE_MS);
    assert_eq!(book.revision(), 0);
    apply(&mut book, RESTORE_MS, &[publish()]);
    assert_eq!(book.rules_version(), RULES_VERSION_MAX);
}

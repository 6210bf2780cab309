//! Reports, searches and checks on a month of rows, with and without the index.

use std::sync::Arc;

use holdfast_ledger::rules::{ROWS_IN_COLUMNS, RULES_VERSION_MAX};
use holdfast_ledger::{Book, Record};
use holdfast_node::replica::Replica;
use holdfast_node::storage::usage::{Format, Tree, UsageIndex};
use holdfast_node::usage::{Grouping, Indexer, Lines, Reader, RowsError, Scan, UsageRecord, Verifier};
use holdfast_proto::usage::{FieldSet, Selector, Sums, is, parse_filter, read_row};
use holdfast_proto::v1;

#[path = "../../examples/usage_figures/month.rs"]
mod month;
use month::{DAY_MS, START_MS};

const REQUESTS: u64 = 3_000;
const END_MS: u64 = START_MS + 30 * DAY_MS;

fn month(
    dir: &std::path::Path,
    requests: u64,
    users: u64,
) -> Result<(Replica, Arc<UsageRecord>), month::Error> {
    let record = month::open_record(dir, 0)?;
    Ok((month::month(&record, requests, users, RULES_VERSION_MAX)?, record))
}

fn indexed(dir: &std::path::Path, record: &Arc<UsageRecord>) -> Arc<UsageIndex> {
    let index = Arc::new(UsageIndex::new(&dir.join("usage-index")));
    let mut indexer = Indexer::new(record.clone(), index.clone());
    while indexer.step() {}
    index
}

type Report = Result<Vec<(Vec<String>, String, Sums)>, RowsError>;

fn report(
    mut reader: Reader<'_>,
    (from_ms, until_ms): (u64, u64),
    by: &[&str],
    zone: &str,
    filter: &str,
) -> Report {
    let selector = Selector::new(&[parse_filter(filter).unwrap()]).unwrap();
    let grouping = Grouping::new(by, zone).unwrap();
    let (mut report, _) = Lines::between(&mut reader, (from_ms, until_ms), END_MS, selector, grouping)?;
    while report.step(&mut reader)? {}
    Ok(report.finish())
}

#[test]
fn the_index_changes_no_answer() {
    let dir = tempfile::tempdir().unwrap();
    let (_, record) = month(dir.path(), REQUESTS, 30).unwrap();
    let index = indexed(dir.path(), &record);
    assert!(index.range_from(Tree::Days, 1_000).is_some_and(|day| day.end - day.start > 100));
    let part = (START_MS + DAY_MS + 1_234_567, START_MS + 9 * DAY_MS + 7_654_321);
    for (times, by, zone, filter) in [
        ((0, 0), &["tenant", "model", "cost-centre"][..], "", "tenant!=nobody"),
        (part, &["user", "day"], "Asia/Kolkata", "model=model-1"),
        (part, &["hour"], "America/St_Johns", "key=key-3"),
        (part, &["minute"], "Asia/Kolkata", "model=model-1"),
        ((0, 0), &["month", "status"], "America/New_York", "tokens>=30000"),
    ] {
        let found = report(Reader::new(&record, Some(&index)), times, by, zone, filter).unwrap();
        assert!(!found.is_empty());
        assert_eq!(found, report(Reader::new(&record, None), times, by, zone, filter).unwrap());
    }
    let days = report(Reader::new(&record, Some(&index)), (0, 0), &["day"], "", "kind=settlement").unwrap();
    assert_eq!((days.len(), &days[29].0[0], &days[29].1), (30, &"2026-11-30".to_owned(), &"USD".to_owned()));
    assert!(days.iter().all(|(.., sums)| sums[1] == 100 && sums[2] == sums[5..].iter().sum()), "{days:?}");

    // No two rows are in one minute.
    let minutes =
        report(Reader::new(&record, Some(&index)), (0, 0), &["minute"], "", "kind=settlement").unwrap();
    assert_eq!((minutes.len(), minutes[0].0[0].as_str()), (3_000, "2026-11-01T00:00+00:00"));

    let mut reader = Reader::new(&record, Some(&index));
    let mut read = |numbers, filter: &str| {
        let selector = Selector::new(&[parse_filter(filter).unwrap()]).unwrap();
        let mut scan = Scan::of(numbers, &selector);
        let mut rows = Vec::new();
        let mut take = |number, bytes: &[u8]| {
            rows.push(read_row(bytes, number, false)?);
            Ok(true)
        };
        while reader.step(&mut scan, FieldSet::BRIEF, &mut take)? {}
        Ok::<_, RowsError>(rows)
    };
    let row = read(2_000..2_100, "kind=settlement").unwrap().remove(0);
    // A search reads no block that lacks its value, so it does not miss the first segment.
    let first = dir.path().join("usage").read_dir().unwrap().map(|file| file.unwrap().path()).min().unwrap();
    std::fs::remove_file(first).unwrap();
    for filter in
        [format!("provider_id={}", row.details.as_ref().unwrap().provider_id), format!("id={}", row.id)]
    {
        assert_eq!(read(record.kept(), &filter).unwrap(), std::slice::from_ref(&row));
    }
    assert!(read(record.kept(), "user=nobody").unwrap().is_empty());
    assert!(matches!(read(record.kept(), "route=chat"), Err(RowsError::Lacks(_))));
}

#[test]
fn a_report_can_keep_only_the_latest_period() {
    let dir = tempfile::tempdir().unwrap();
    let (_, record) = month(dir.path(), 600, 30).unwrap();
    let index = indexed(dir.path(), &record);
    let by = ["key", "day"];
    let mut latest = report(Reader::new(&record, None), (0, 0), &by, "", "kind=settlement").unwrap();
    latest.reverse();
    latest.dedup_by_key(|(values, ..)| values[0].clone());
    latest.reverse();
    assert!(latest.len() == 30 && latest.iter().any(|(values, ..)| values[1] != "2026-11-30"));
    for index in [None, Some(&*index)] {
        let mut reader = Reader::new(&record, index);
        let selector = Selector::new(&[is("kind", ["settlement"])]).unwrap();
        let mut lines = Lines::new(reader.kept.clone(), selector, Grouping::new(&by, "").unwrap());
        lines.keep_only_latest_period();
        while lines.step(&mut reader).unwrap() {}
        assert_eq!(lines.finish(), latest);
    }
}

#[test]
fn the_index_keeps_no_value_in_memory_and_is_built_again_after_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (_, record) = month(dir.path(), 600, 30).unwrap();
    let of_earlier_release = dir.path().join("usage-index/db");
    std::fs::create_dir_all(of_earlier_release.join("blobs")).unwrap();
    let index = indexed(dir.path(), &record);
    assert!(!of_earlier_release.exists());
    let day = index.range_from(Tree::Days, 100).unwrap();
    let sums = index.get(Tree::Days, &day).unwrap();
    let read_report = || report(Reader::new(&record, Some(&index)), (0, 0), &["user"], "", "kind=settlement");
    let before = read_report().unwrap();

    for file in dir.path().join("usage-index/values-2").read_dir().unwrap() {
        std::fs::write(file.unwrap().path(), b"damaged").unwrap();
    }
    assert_eq!(read_report().unwrap(), before);
    assert_eq!(index.get(Tree::Days, &day), None);

    let mut indexer = Indexer::new(record.clone(), index.clone());
    while indexer.step() {}
    assert_eq!(index.get(Tree::Days, &day), Some(sums));
}

#[test]
fn rows_are_in_columns_only_if_the_rules_allow_it_and_reports_are_the_same() {
    let reports = [(ROWS_IN_COLUMNS - 1, Format::Messages), (ROWS_IN_COLUMNS, Format::Columns)].map(
        |(rules, format)| {
            let dir = tempfile::tempdir().unwrap();
            let record = month::open_record(dir.path(), 0).unwrap();
            month::month(&record, 200, 30, rules).unwrap();
            assert!(
                record
                    .kept()
                    .step_by(7)
                    .all(|number| record.block(number).unwrap().unwrap().format() == format)
            );
            report(Reader::new(&record, None), (0, 0), &["day", "key", "status"], "", "tokens>=30000")
                .unwrap()
        },
    );
    assert!(reports[0].len() > 50 && reports[0] == reports[1]);
}

#[test]
fn a_bill_outlives_the_rows_that_a_full_record_removes() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (_, whole) = month(dirs[0].path(), 1_200, 3).unwrap();
    let full = month::open_record(dirs[1].path(), whole.bytes() / 2).unwrap();
    month::month(&full, 1_200, 3, RULES_VERSION_MAX).unwrap();
    full.remove_old(END_MS).unwrap();
    let first_ms = Reader::new(&full, None).row(full.kept().start).unwrap().at_ms;
    assert!(first_ms > START_MS + 14 * DAY_MS && full.bytes() <= full.bytes_max());

    let days = |first: u64, end: u64| (START_MS + first * DAY_MS, START_MS + end * DAY_MS);
    for (times, by, zone, filter) in [
        (days(0, 30), &["tenant", "user", "key", "model", "day"][..], "", "lane=enforced"),
        (days(2, 5), &["month", "kind"], "Europe/Berlin", "key=key-1"),
        ((0, 0), &["user"], "", "model!=model-1"),
        ((days(9, 9).0, first_ms + DAY_MS + 1_234), &["answered_model"], "", "tenant=team-0"),
    ] {
        let found = report(Reader::new(&full, None), times, by, zone, filter).unwrap();
        assert!(!found.is_empty());
        assert_eq!(found, report(Reader::new(&whole, None), times, by, zone, filter).unwrap(), "{by:?}");
    }
    let by_nothing = Grouping::new(&[""; 0], "").unwrap();
    let (_, coverage) =
        Lines::between(&mut Reader::new(&full, None), days(0, 30), END_MS, Selector::default(), by_nothing)
            .unwrap();
    assert_eq!((coverage.from_ms, coverage.warning()), (START_MS, None));
    assert!((first_ms - DAY_MS..=first_ms + 1).contains(&coverage.daily_sums_until_ms));

    // Sums never give a figure that differs from that of the rows.
    let is_gone = |times, by: &[&str], zone, filter| {
        matches!(report(Reader::new(&full, None), times, by, zone, filter), Err(RowsError::Gone(_)))
    };
    assert!(is_gone(days(0, 30), &["cost-centre"], "", "user=user-1"));
    assert!(is_gone(days(0, 30), &["user"], "", "status=200"));
    assert!(is_gone(days(0, 30), &["day"], "Asia/Kolkata", "user=user-1"));
    assert!(is_gone((START_MS + DAY_MS / 2, END_MS), &["user"], "", "user=user-1"));
    assert!(is_gone((START_MS, START_MS + DAY_MS / 2), &["user"], "", "user=user-1"));
    let oldest =
        dirs[1].path().join("usage-sums").read_dir().unwrap().map(|file| file.unwrap().path()).min().unwrap();
    let mut bytes = std::fs::read(&oldest).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(oldest, bytes).unwrap();
    assert!(
        is_gone(days(0, 30), &["user"], "", "user=user-1")
            && !is_gone(days(1, 30), &["user"], "", "user=user-1")
    );
}

fn verify(mut book: Book, record: &UsageRecord, first: u64) -> v1::UsageCheck {
    let (mut verifier, mut reader) =
        (Verifier::new(book.snapshot(), first, 1..100), Reader::new(record, None));
    while verifier.step(&mut reader).unwrap() {}
    verifier.finish().0
}

#[test]
fn a_check_passes_from_any_row_on_and_finds_rows_of_another_book() {
    let (dir, other_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (replica, record) = month(dir.path(), 600, 30).unwrap();
    let records: Vec<Record> = replica.begin_snapshot().records().collect();
    let book = || Book::restore(records.iter().cloned()).unwrap();
    let whole = verify(book(), &record, 1);
    assert_eq!((whole.problems, whole.opened, whole.accounts > 400), (vec![], 0, true));
    let cut = verify(book(), &record, 500);
    assert_eq!((cut.problems, cut.opened > 0), (vec![], true));

    let (_, other) = month(other_dir.path(), 900, 30).unwrap();
    let wrong = verify(book(), &other, 1);
    assert!(
        wrong.problems.iter().any(|problem| problem.starts_with("the rows of team-month tenant=team-0")),
        "{wrong:?}"
    );
    assert_ne!(wrong.digests, whole.digests);
}

//! Readers take only some fields of a row, and get what the whole row would give.

use std::sync::Arc;

use holdfast_node::storage::RealDisk;
use holdfast_node::storage::usage::{Appender, Block, SegmentBounds, Segments};
use holdfast_node::usage::{Grouping, Lines, Reader, Retention, Scan, UsageRecord};
use holdfast_proto::usage::{
    CLASSES, COLUMNS, Field, FieldSet, SUMS, Selector, Value, adjusted, parse_filter, read_row,
};
use holdfast_proto::v1::{self, UsageKind};
use prost::Message;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const ROWS: u64 = 400;

fn any_text(dice: &mut ChaCha8Rng) -> String {
    ["", "a", "b"].choose(dice).unwrap().to_string()
}

fn any_amounts(dice: &mut ChaCha8Rng) -> Option<v1::Amounts> {
    let units = [v1::Unit::Requests, v1::Unit::Tokens, v1::Unit::Micros, v1::Unit::Slots];
    let mut amounts = Vec::from_iter(units.map(|unit| v1::UnitAmount {
        unit: unit.into(),
        amount: *[0, 3, 70, u64::MAX].choose(dice).unwrap(),
    }));
    amounts.retain(|_| dice.random());
    dice.random_bool(0.8).then_some(v1::Amounts { amounts })
}

fn any_details(dice: &mut ChaCha8Rng) -> v1::UsageDetails {
    let mut names = [&CLASSES[..], &["other", ""]].concat();
    names.shuffle(dice);
    let mut items = Vec::from_iter(names.iter().map(|name| v1::UsageItem {
        name: name.to_string(),
        quantity: dice.random_range(0..4),
        price: dice.random::<bool>().then_some(2),
    }));
    items.retain(|_| dice.random());
    let attempt = v1::UsageAttempt { outcome: any_text(dice), duration_ms: 9, ..Default::default() };
    v1::UsageDetails {
        gateway: any_text(dice),
        model: any_text(dice),
        upstream: any_text(dice),
        status: *[0, 200, 500].choose(dice).unwrap(),
        fees: items[..items.len() / 3].to_vec(),
        tokens: items,
        factors: Vec::new(),
        price_generation: dice.random_range(0..2),
        provider_id: any_text(dice),
        trace_id: any_text(dice),
        free_attempts: dice.random_range(0..2),
        asked_model: any_text(dice),
        attempts: vec![attempt; dice.random_range(0..3)],
        marks: vec![
            ["lost", "failed", "passed_on"].choose(dice).unwrap().to_string();
            dice.random_range(0..2)
        ],
        waited_ms: dice.random_range(0..3),
        waited_for: any_text(dice),
    }
}

/// Each row has a minute of its own.
fn any_row(dice: &mut ChaCha8Rng, number: u64) -> v1::UsageRow {
    let kind = UsageKind::try_from(dice.random_range(1..17)).unwrap();
    let reason = any_text(dice);
    let labels = ["key", "team"].map(|name| v1::Label { name: name.into(), value: any_text(dice) });
    v1::UsageRow {
        kind: kind.into(),
        tenant: any_text(dice),
        user: any_text(dice),
        labels: labels[dice.random_range(0..3)..].to_vec(),
        route: any_text(dice),
        model: any_text(dice),
        region: any_text(dice),
        currency: any_text(dice),
        shadow: dice.random(),
        used: any_amounts(dice),
        returned: any_amounts(dice),
        details: dice.random_bool(0.8).then(|| any_details(dice)),
        legs: Vec::new(),
        receipt: None,
        at_ms: number * 60_000,
        number,
        record: 7,
        revision: number,
        id: any_text(dice),
        started_at_ms: dice.random_range(0..5),
        ended_at_ms: dice.random_range(0..20),
        generation: dice.random_range(0..2),
        gateway: any_text(dice),
        shard: any_text(dice),
        actor: any_text(dice),
        limit: any_text(dice),
        refused: dice.random_range(0..2),
        disputed: None,
        event: dice
            .random::<bool>()
            .then(|| v1::HistoryEvent { kind: "crossed".into(), ..Default::default() }),
        statement: None,
        reversal: kind == UsageKind::Correction && !reason.is_empty() && dice.random(),
        reason,
        tier: any_text(dice),
    }
}

fn any_block() -> (Block, Vec<v1::UsageRow>) {
    let mut dice = ChaCha8Rng::seed_from_u64(1);
    let rows = Vec::from_iter((1..=ROWS).map(|number| any_row(&mut dice, number)));
    let mut block = Block::at(1);
    for row in &rows {
        block.push_message(row.at_ms, |out| v1::UsageRow { number: 0, ..row.clone() }.encode(out).unwrap());
    }
    (block, rows)
}

fn record_with(block: &Block, dir: &tempfile::TempDir) -> UsageRecord {
    let disk = Arc::new(RealDisk::new(dir.path()).unwrap());
    let segments = Arc::new(Segments::open(disk.clone()).unwrap());
    Appender::new(segments, SegmentBounds { bytes: u64::MAX, age_ms: u64::MAX }).append(block).unwrap();
    UsageRecord::open(disk, "test", Retention::default()).unwrap()
}

#[test]
fn each_column_names_the_fields_that_it_reads() {
    let (block, rows) = any_block();
    for name in COLUMNS.iter().map(|column| column.name).chain(["total_ms", "request_failed", "label:team"]) {
        let column = Field::named("by", name).unwrap();
        let view = block.view(column.stored_fields()).unwrap();
        for whole in &rows {
            let part = read_row(view.encode_row(whole.number, &mut Vec::new()), whole.number, true).unwrap();
            assert_eq!(column.value(&part), column.value(whole), "{name} of {whole:?}");
        }
    }
}

#[test]
fn a_scan_has_the_rows_that_pass_its_filter() {
    let (block, rows) = any_block();
    let dir = tempfile::tempdir().unwrap();
    let record = record_with(&block, &dir);
    for filter in ["tenant=a", "kind=reversal", "number>=390", "total_ms>=9", "marks!=lost", "team="] {
        let selector = Selector::new(&[parse_filter(filter).unwrap()]).unwrap();
        let mut scan = Scan::of(5..ROWS, &selector).with_order(true);
        let mut found = Vec::new();
        let mut take = |number, _: &[u8]| {
            found.insert(0, number);
            Ok(found.len() % 7 != 0)
        };
        while !scan.numbers.is_empty() {
            Reader::new(&record, None).step(&mut scan, FieldSet::BRIEF, &mut take).unwrap();
        }
        let expected =
            rows[4..rows.len() - 1].iter().filter(|row| selector.admits(row)).map(|row| row.number);
        assert!(!found.is_empty() && expected.eq(found), "{filter}");
    }
}

#[test]
fn the_sums_of_a_report_agree_with_the_columns_of_an_export() {
    let (block, mut rows) = any_block();
    let dir = tempfile::tempdir().unwrap();
    let record = record_with(&block, &dir);
    let mut report =
        Lines::new(block.numbers(), Selector::default(), Grouping::new(&["minute"], "").unwrap());
    while report.step(&mut Reader::new(&record, None)).unwrap() {}
    assert!(!report.adjustments().is_empty() && rows.iter().any(|row| adjusted(row).is_some()));

    let left_out = [UsageKind::Adjustment, UsageKind::Event, UsageKind::Statement, UsageKind::Beginning];
    rows.retain(|row| !left_out.contains(&row.kind()));
    let read_sums = |row: &v1::UsageRow| {
        SUMS.map(|sum| match Field::named("by", &sum.replace("micros", "cost")).unwrap().value(row) {
            Value::Number(number) => number,
            _ => (sum == "rows").into(),
        })
    };
    let expected = rows.iter().map(read_sums).filter(|sums| sums[1..].iter().any(|sum| *sum != 0));
    assert_eq!(Vec::from_iter(report.finish().into_iter().map(|(.., sums)| sums)), Vec::from_iter(expected));
}
